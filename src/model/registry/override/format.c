/* Parses an operator's override, such as a weight or the drain of a host, and converts it to and from its stored text.
 *
 * A stored value has one line per field that is set, so that operators can read it with sqlite3 or etcdctl:
 *
 *     weight 7
 *     priority 2
 *     token deploy
 *
 * The reason may contain newlines, so it comes last and extends to the end of the value. A stored setting is validated
 * by the same code as a request.
 *
 * The services of a host's drain follow the machine, as in "machine 0 2 db web". */
#include "model/registry/override/override.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/writer.h"

static const char *const target_names[] = {
    [OVERRIDE_INSTANCE] = "instance", [OVERRIDE_SERVICE] = "service", [OVERRIDE_HOST] = "host"};

/* ── for clients ── */

void override_write_fields(struct writer *w, const struct override *o)
{
    if (o->target == OVERRIDE_HOST)
        writer_text(w, "host", o->host);
    else
        writer_text(w, "service", o->service);
    if (o->target == OVERRIDE_INSTANCE)
        writer_text(w, "id", o->id);
    if (o->has_weight)
        writer_number(w, "weight", o->weight);
    if (o->has_priority)
        writer_number(w, "priority", o->priority);
    if (o->has_answer)
        writer_text(w, "answer", answer_mode_names[o->answer]);
    if (o->has_reason)
        writer_text(w, "reason", o->reason);
}

const char *override_event_name(const struct override *o, bool is_deleted)
{
    if (o->target == OVERRIDE_HOST)
        return is_deleted ? "host_undrained" : "host_drained";
    return is_deleted ? "override_reset" : "override_set";
}

/* ── requests ── */

/* Parses a decimal number from `min` to UINT16_MAX. `what` names it in the error. */
static int parse_number(const char *text, const char *what, uint16_t min, uint16_t *out, struct err *e)
{
    if (!number_parse_u16(text, min, out))
        return err_set(e, ERR_BADARG, "invalid %s \"%.32s\": expected a number from %u to %u", what, text, min,
                       UINT16_MAX);
    return 0;
}

static int parse_answer(const char *text, enum answer_mode *out, struct err *e)
{
    for (enum answer_mode mode = 0; answer_mode_names[mode] != NULL; mode++) {
        if (strcasecmp(text, answer_mode_names[mode]) == 0) {
            *out = mode;
            return 0;
        }
    }
    return err_set(e, ERR_BADARG, "invalid answer \"%.32s\": expected auto, balanced, all or one", text);
}

/* Validates an override of an instance into `out`. It must have a weight, a priority or both, or else be a reset. */
static int parse_for_instance(const char *id, const struct override_request *q, struct override *out, struct err *e)
{
    int rc = instance_id_check(id, e);
    if (rc != 0)
        return rc;
    out->target = OVERRIDE_INSTANCE;
    label_fold(id, out->id);
    if (q->answer != NULL)
        return err_set(e, ERR_BADARG, "invalid override: the answer mode is for a whole service; omit the instance ID");
    out->has_weight = q->weight != NULL;
    out->has_priority = q->priority != NULL;
    bool has_value = out->has_weight || out->has_priority;
    if (has_value == q->is_off)
        return err_set(e, ERR_BADARG, "invalid override: give a weight, a priority or both, or only reset");
    if (out->has_weight)
        rc = parse_number(q->weight, "WEIGHT", 1, &out->weight, e);
    if (rc == 0 && out->has_priority)
        rc = parse_number(q->priority, "PRIORITY", 0, &out->priority, e);
    return rc;
}

/* Validates an override of a service into `out`. It must have an answer mode, or else be a reset. */
static int parse_for_service(const struct override_request *q, struct override *out, struct err *e)
{
    out->target = OVERRIDE_SERVICE;
    if (q->weight != NULL || q->priority != NULL)
        return err_set(e, ERR_BADARG, "invalid override: a weight or a priority needs an instance ID");
    out->has_answer = q->answer != NULL;
    if (out->has_answer == q->is_off)
        return err_set(e, ERR_BADARG, "invalid override: give either an answer mode or reset");
    if (q->is_off)
        return 0;
    return parse_answer(q->answer, &out->answer, e);
}

/* Validates the drain of the host `text` into `out`. Its only value is an optional reason. */
static int parse_for_host(const char *text, const struct override_request *q, struct override *out, struct err *e)
{
    struct override_host host;
    int rc = override_host_parse(text, &host, e);
    if (rc != 0)
        return rc;
    out->target = OVERRIDE_HOST;
    strcpy(out->host, host.text);
    out->machine = q->machine;
    if (q->weight != NULL || q->priority != NULL || q->answer != NULL)
        return err_set(e, ERR_BADARG, "invalid override: a host drain has only a reason");
    if (q->reason == NULL)
        return 0;
    if (strlen(q->reason) > OVERRIDE_REASON_MAX)
        return err_set(e, ERR_BADARG, "the reason exceeds %d bytes", OVERRIDE_REASON_MAX);
    out->has_reason = true;
    strcpy(out->reason, q->reason);
    return 0;
}

int override_parse(const char *service, const char *id, const struct override_request *q, struct override *out,
                   struct err *e)
{
    *out = (struct override){0};
    if (service == NULL)
        return parse_for_host(id, q, out, e);
    int rc = stored_service_name_check(service, e);
    if (rc != 0)
        return rc;
    label_fold(service, out->service);
    if (q->reason != NULL)
        return err_set(e, ERR_BADARG, "invalid override: only a host drain has a reason");
    if (id == NULL)
        return parse_for_service(q, out, e);
    return parse_for_instance(id, q, out, e);
}

/* ── the services of a host's drain ── */

int drained_services_format(const struct drained_services *s, char *out, size_t size)
{
    if (s->n == 0)
        return 0;
    int len = sprintf(out, " %u", s->n);
    size_t end = strnlen(s->names, size - 1 - (size_t)len);
    while (end > 0 && s->names[end] != '\0' && s->names[end] != ' ')
        end--;
    return len + sprintf(out + len, "%.*s", (int)end, s->names);
}

struct drained_services drained_services_parse(const char *text)
{
    struct drained_services s = {0};
    uint64_t n;
    text += strspn(text, " ");
    if (number_scan(&text, UINT16_MAX, &n)) {
        s.n = (uint16_t)n;
        CSTR_COPY(s.names, text);
    }
    return s;
}

/* The `len` bytes of `name` include the space before it. */
static bool has_name(const struct drained_services *s, const char *name, size_t len)
{
    for (const char *at = s->names; *at != '\0'; at++)
        if (strncmp(at, name, len) == 0 && (at[len] == ' ' || at[len] == '\0'))
            return true;
    return false;
}

void drained_services_merge(struct drained_services *to, const struct drained_services *from)
{
    for (const char *name = from->names; *name == ' ';) {
        size_t len = 1 + strcspn(name + 1, " ");
        if (!has_name(to, name, len) && strlen(to->names) + len < sizeof(to->names))
            strncat(to->names, name, len);
        name += len;
    }
    uint16_t n_named = 0;
    for (const char *at = to->names; *at != '\0'; at++)
        n_named += *at == ' ';
    to->n = MAX(to->n, MAX(from->n, n_named));
}

/* ── encoding ── */

void override_key(enum override_target target, const char *name, const char *id, char out[SETTING_KEY_MAX + 1])
{
    if (target == OVERRIDE_INSTANCE)
        snprintf(out, SETTING_KEY_MAX + 1, "%s/%.*s/%.*s", target_names[target], SERVICE_NAME_MAX, name,
                 INSTANCE_ID_MAX, id);
    else
        snprintf(out, SETTING_KEY_MAX + 1, "%s/%.*s", target_names[target], ADDRESS_TEXT_MAX, name);
}

static void key_of(const struct override *o, char out[SETTING_KEY_MAX + 1])
{
    const char *name = o->target == OVERRIDE_HOST ? o->host : o->service;
    override_key(o->target, name, o->id, out);
}

/* Writes the line "machine" with as many services as the other fields leave room for, and returns its length. */
static int encode_machine(const struct override *o, char *out)
{
    int len = sprintf(out, "machine %" PRIu64, o->machine);
    size_t room = OVERRIDE_VALUE_SIZE - strlen("\ntoken \nreason ") - strlen(o->token) - strlen(o->reason);
    len += drained_services_format(&o->services, out + len, room - (size_t)len);
    return len + sprintf(out + len, "\n");
}

struct registry_setting override_encode(const struct override *o, struct override_encoding *buffers)
{
    enum { FIXED_BYTES_MAX = 110 }; /* the names of all fields, their separators, four numbers and an answer mode */
    _Static_assert(FIXED_BYTES_MAX + OVERRIDE_TOKEN_MAX + OVERRIDE_REASON_MAX < OVERRIDE_VALUE_SIZE, "a value fits");
    key_of(o, buffers->key);

    char *end = buffers->value;
    if (o->has_weight)
        end += sprintf(end, "weight %u\n", o->weight);
    if (o->has_priority)
        end += sprintf(end, "priority %u\n", o->priority);
    if (o->has_answer)
        end += sprintf(end, "answer %s\n", answer_mode_names[o->answer]);
    if (o->machine != 0 || o->services.n > 0)
        end += encode_machine(o, end);
    if (o->token[0] != '\0')
        end += sprintf(end, "token %s\n", o->token);
    if (o->has_reason)
        end += sprintf(end, "reason %s", o->reason);

    return (struct registry_setting){
        .kind = SETTING_OVERRIDE, .key = buffers->key, .value = buffers->value, .len = (size_t)(end - buffers->value)};
}

/* ── decoding ── */

/* Splits `text` at the first `separator`, which it overwrites. Returns the rest, or NULL if there is no separator. */
static char *cut(char *text, char separator)
{
    char *at = strchr(text, separator);
    if (at == NULL)
        return NULL;
    *at = '\0';
    return at + 1;
}

/* Splits a stored value into the strings of `q`, *token and *machine, in place. */
static int split_value(char *text, struct override_request *q, const char **token, const char **machine, struct err *e)
{
    while (text != NULL && text[0] != '\0') {
        const char *name = text;
        char *value = cut(text, ' ');
        if (value == NULL)
            return err_set(e, ERR_FORMAT, "the field \"%.32s\" has no value", name);
        if (strcmp(name, "reason") == 0) {
            q->reason = value;
            return 0;
        }

        text = cut(value, '\n');
        if (strcmp(name, "weight") == 0)
            q->weight = value;
        else if (strcmp(name, "priority") == 0)
            q->priority = value;
        else if (strcmp(name, "answer") == 0)
            q->answer = value;
        else if (strcmp(name, "machine") == 0)
            *machine = value;
        else if (strcmp(name, "token") == 0)
            *token = value;
        else
            return err_set(e, ERR_FORMAT, "unknown field \"%.32s\"", name);
    }
    return 0;
}

/* Parses `q` as a request for the target that `key` names. The key must be spelled as override_key would. */
static int parse_with_key(const char *key, const struct override_request *q, struct override *out, struct err *e)
{
    char target[SETTING_KEY_MAX + 1];
    CSTR_COPY(target, key);
    char *name = cut(target, '/');
    if (name == NULL)
        return err_set(e, ERR_FORMAT, "invalid key");
    const char *id = cut(name, '/');

    int rc;
    if (strcmp(target, target_names[OVERRIDE_HOST]) == 0)
        rc = override_parse(NULL, name, q, out, e);
    else
        rc = override_parse(name, id, q, out, e);
    if (rc != 0)
        return ERR_FORMAT;

    char canonical[SETTING_KEY_MAX + 1];
    key_of(out, canonical);
    if (strcmp(key, canonical) != 0)
        return err_set(e, ERR_FORMAT, "invalid key: expected \"%.128s\"", canonical);
    return 0;
}

bool override_is_malformed_drain(const struct registry_setting *s)
{
    const char *name = ascii_after_prefix(s->key, "host/");
    struct override_host host;
    if (s->kind != SETTING_OVERRIDE || name == NULL || override_host_parse(name, &host, NULL) != 0)
        return false;
    return strcmp(name, host.text) != 0;
}

int override_decode(const struct registry_setting *s, struct override *out, struct err *e)
{
    if (s->value == NULL)
        return parse_with_key(s->key, &(struct override_request){.is_off = true}, out, e);

    char text[OVERRIDE_VALUE_SIZE];
    if (s->len >= sizeof(text) || memchr(s->value, '\0', s->len) != NULL)
        return err_set(e, ERR_FORMAT, "the value is too long or contains a NUL byte");
    memcpy(text, s->value, s->len);
    text[s->len] = '\0';

    struct override_request q = {0};
    const char *token = "", *machine = "";
    int rc = split_value(text, &q, &token, &machine, e);
    if (rc != 0)
        return rc;
    q.machine = number_at_start(machine);
    rc = parse_with_key(s->key, &q, out, e);
    if (rc != 0)
        return rc;

    if (strlen(token) > OVERRIDE_TOKEN_MAX)
        return err_set(e, ERR_FORMAT, "the token name exceeds %d bytes", OVERRIDE_TOKEN_MAX);
    strcpy(out->token, token);

    if (out->target == OVERRIDE_HOST)
        out->services = drained_services_parse(machine + strcspn(machine, " "));
    return 0;
}
