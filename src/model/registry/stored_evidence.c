#include "model/registry/stored_evidence.h"

#include <string.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/text/ascii.h"

#define OUTCOME_MASK   ((UINT64_C(1) << OUTCOME_BITS) - 1)
#define OVERDUE_SUFFIX ",overdue"
#define SYNS_PREFIX    ",syn="

static const char *const outcome_names[] = {"passing", "warning",  "critical", "timeout",
                                            "error",   "no_reply", "refused",  "none"};

static size_t shift_of(size_t k)
{
    return OUTCOME_BITS * MIN(k, (size_t)OUTCOMES_MAX - 1);
}

enum check_outcome stored_outcome(struct stored_evidence s, size_t k)
{
    return (enum check_outcome)((uint64_t)s.outcomes >> shift_of(k) & OUTCOME_MASK);
}

enum check_outcome certain_outcome(struct stored_evidence s, size_t k)
{
    enum check_outcome outcome = stored_outcome(s, k);
    return s.is_recorded || outcome == CHECK_OUTCOME_PASSING ? outcome : CHECK_OUTCOME_NONE;
}

void stored_outcome_add(struct stored_evidence *s, size_t k, enum check_outcome outcome)
{
    if (k >= OUTCOMES_MAX - 1 && outcome >= CHECK_OUTCOME_CRITICAL)
        outcome = CHECK_OUTCOME_NONE;
    if (outcome <= stored_outcome(*s, k))
        return;
    s->outcomes &= ~(OUTCOME_MASK << shift_of(k));
    s->outcomes |= (uint64_t)outcome << shift_of(k);
}

bool stored_evidence_is_new(struct stored_evidence s, struct stored_evidence old)
{
    if (!s.is_recorded)
        return false;
    bool has_same_checks = s.outcomes == old.outcomes && s.is_overdue == old.is_overdue;
    return !old.is_recorded || !has_same_checks || s.syns != old.syns;
}

const char *stored_evidence_format(struct stored_evidence s, char out[STORED_EVIDENCE_TEXT_SIZE])
{
    if (!s.is_recorded)
        return NULL;
    char *end = stpcpy(out, outcome_names[stored_outcome(s, 0)]);
    for (uint64_t rest = (uint64_t)s.outcomes >> OUTCOME_BITS; rest != 0; rest >>= OUTCOME_BITS) {
        *end++ = ',';
        end = stpcpy(end, outcome_names[rest & OUTCOME_MASK]);
    }
    if (s.is_overdue)
        end = stpcpy(end, OVERDUE_SUFFIX);
    if (s.syns != 0)
        syns_format(s.syns, stpcpy(end, SYNS_PREFIX));
    return out;
}

/* Adds the outcome that `text` begins with. Returns the text after it, or NULL if there is no such outcome. */
static const char *parse_outcome(const char *text, size_t k, struct stored_evidence *s)
{
    size_t len = strcspn(text, ",");
    for (size_t outcome = 0; outcome < ARRAY_LEN(outcome_names); outcome++) {
        if (strlen(outcome_names[outcome]) == len && memcmp(text, outcome_names[outcome], len) == 0) {
            stored_outcome_add(s, k, (enum check_outcome)outcome);
            return text + len;
        }
    }
    return NULL;
}

/* Reads what follows the outcomes. Returns false if `text` is anything else. */
static bool parse_end(const char *text, struct stored_evidence *s)
{
    s->is_overdue = ascii_has_prefix(text, OVERDUE_SUFFIX);
    if (s->is_overdue)
        text += strlen(OVERDUE_SUFFIX);
    s->syns = ascii_has_prefix(text, SYNS_PREFIX) ? syns_parse(text + strlen(SYNS_PREFIX)) : 0;
    return text[0] == '\0' || s->syns != 0;
}

struct stored_evidence stored_evidence_parse(const char *text)
{
    struct stored_evidence s = {.is_recorded = true};
    for (size_t k = 0; text != NULL && k < OUTCOMES_MAX; k++) {
        const char *rest = parse_outcome(text, k, &s);
        if (rest == NULL)
            break;
        if (parse_end(rest, &s))
            return s;
        text = rest + 1;
    }
    return (struct stored_evidence){.is_recorded = false};
}
