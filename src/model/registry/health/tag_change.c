#include "model/registry/health/tag_change.h"

#include "base/minmax.h"
#include "base/must.h"
#include "model/registry/health/check_tags.h"
#include "model/registry/lease/timer.h"

/* An old holder may still pass its check after a new one has gained the tag, so a later 429 can end their overlap. That
 * is expected for long only after a promotion, and not when several holders of a shared tag start together. */
#define OVERLAP_MS           5000
#define PROMOTION_OVERLAP_MS 300000

/* Casts doubt on a passing check, whose tag another instance has gained. If its target has stopped responding, it fails
 * at once, because the running probe may take 10 s. An agent gets CHECK_TAG_CONFIRM_MS to report the tag again. */
static void require_confirmation(struct check_state *c, const struct check_spec *check, uint64_t now_ms)
{
    c->must_confirm_tag = true;
    c->keeps_tag = false;
    if (c->kind == FAILURE_TIMEOUT) {
        c->status = CHECK_CRITICAL;
        c->since_ms = now_ms;
    } else if (check->is_delegated) {
        c->expiry_ms = MIN(c->expiry_ms, now_ms + CHECK_TAG_CONFIRM_MS);
    }
}

/* Returns whether the check had denied the tag before. Call it before the gain is applied. */
static bool is_promotion(const struct instance *gainer, const char *tag)
{
    int check = check_tags_find_check(gainer, tag);
    return check >= 0 && stored_outcome(gainer->stored.evidence, (size_t)check) != CHECK_OUTCOME_NONE;
}

/* Makes the tag's other holders confirm it. Every node sees the gain, and handles the holders that it owns. The
 * scheduler also probes them early. */
static void recheck_other_holders(struct registry *r, const struct entry *gainer, const char *tag, uint64_t now_ms)
{
    char text[CHECK_SPEC_TEXT_MAX];
    uint64_t overlap_until_ms = now_ms + (is_promotion(&gainer->pub, tag) ? PROMOTION_OVERLAP_MS : OVERLAP_MS);
    LIST_FOR_EACH (struct instance, i, &gainer->pub.service->ordered, link) {
        if (i->checks != NULL) /* The gainer too may be the one that steps down. */
            i->checks->overlap_until_ms = MAX(i->checks->overlap_until_ms, overlap_until_ms);
        if (i == &gainer->pub || i->remote_owner != NULL)
            continue;
        for (size_t k = 0; k < instance_n_checks(i); k++) {
            const struct check_spec *check = &i->checks->specs[k];
            struct check_state *c = &i->checks->states[k];
            bool grants_tag = check->has_tag && check_grants_tag(c);
            if (!grants_tag || !label_equal(check_tag(check, text), tag))
                continue;
            require_confirmation(c, check, now_ms);
            entry_arm(r, entry_of(i), now_ms);
        }
    }
}

void check_tags_install(struct registry *r, struct entry *e, struct instance_spec *spec, uint64_t now_ms)
{
    must(r->dead_spec == NULL);
    for (size_t k = spec_n_registered_tags(spec); k < spec->n_tags; k++)
        if (!spec_has_check_tag(e->pub.spec, spec->more->tags[k]))
            recheck_other_holders(r, e, spec->more->tags[k], now_ms);
    if (spec->is_demoted)
        e->owes_tag_answer = false;
    else if (spec->n_check_tags < e->pub.spec->n_check_tags)
        e->owes_tag_answer = true;
    entry_set_spec(r, e, spec);
}
