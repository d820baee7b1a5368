/* Converts an operator's override, such as a weight or the drain of a host, to and from its stored text.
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
 * The time and the services of a host's drain follow the machine, as in "machine 0,1798761600 2 db web". A node of 4.0
 * would discard a drain with an unknown field, but it reads that line. */
#include "model/registry/override/override.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"

static const char *const target_names[] = {
    [OVERRIDE_INSTANCE] = "instance", [OVERRIDE_SERVICE] = "service", [OVERRIDE_HOST] = "host",
    [OVERRIDE_TAG] = "tag",           [OVERRIDE_REGION] = "region",   [OVERRIDE_SHARE] = "share",
};

/* ── the services of a drain ── */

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

/* ── encoding ── */

void override_key(enum override_target target, const char *name, const char *id, char out[SETTING_KEY_MAX + 1])
{
    /* The drain of a region may be for all services, so the region comes first. */
    const char *first = target == OVERRIDE_REGION ? id : name;
    const char *second = target == OVERRIDE_REGION ? name : id;
    char *end = stpcpy(out, target_names[target]);
    end = stpcpy(stpcpy(end, "/"), first);
    if (second[0] != '\0')
        strcpy(stpcpy(end, "/"), second);
}

static void key_of(const struct override *o, char out[SETTING_KEY_MAX + 1])
{
    _Static_assert(sizeof("instance/") + sizeof(o->host) <= SETTING_KEY_MAX, "a key fits");
    bool is_group_drain = o->target == OVERRIDE_TAG || o->target == OVERRIDE_REGION;
    const char *name = o->target == OVERRIDE_HOST ? o->host : o->service;
    override_key(o->target, name, is_group_drain ? o->group : o->id, out);
}

/* Ends a line with as many services as the other fields leave room for. The value begins at `value`, and has been
 * written up to `end`. Returns its new end. */
static char *encode_services(const struct override *o, const char *value, char *end)
{
    size_t n_later = strlen("\ntoken \nreason ") + strlen(o->token) + strlen(o->reason);
    end += drained_services_format(&o->services, end, OVERRIDE_VALUE_SIZE - n_later - (size_t)(end - value));
    return stpcpy(end, "\n");
}

static char *encode_machine(const struct override *o, const char *value, char *end)
{
    end += sprintf(end, "machine %" PRIu64, o->machine);
    if (o->time_s != 0)
        end += sprintf(end, ",%" PRIu64, o->time_s);
    return encode_services(o, value, end);
}

struct registry_setting override_encode(const struct override *o, struct override_encoding *buffers)
{
    enum { FIXED_BYTES_MAX = 65 }; /* the names of a target's fields, their separators and its numbers */
    enum { TEXT_BYTES_MAX = OVERRIDE_GROUP_MAX + OVERRIDE_TOKEN_MAX + OVERRIDE_REASON_MAX };
    _Static_assert(FIXED_BYTES_MAX + TEXT_BYTES_MAX < OVERRIDE_VALUE_SIZE, "a value fits");
    key_of(o, buffers->key);

    char *end = buffers->value;
    if (o->has_weight)
        end += sprintf(end, "weight %u\n", o->weight);
    if (o->has_priority)
        end += sprintf(end, "priority %u\n", o->priority);
    if (o->has_answer)
        end += sprintf(end, "answer %s\n", answer_mode_names[o->answer]);
    if (o->target == OVERRIDE_SHARE)
        end += sprintf(end, "tag %s\nshare %u\n", o->group, o->share);
    if (override_is_for_group(o) && o->time_s != 0)
        end += sprintf(end, "time %" PRIu64 "\n", o->time_s);
    bool has_machine_line = o->machine != 0 || o->time_s != 0 || o->services.n > 0;
    if (o->target == OVERRIDE_HOST && has_machine_line)
        end = encode_machine(o, buffers->value, end);
    else if (o->services.n > 0)
        end = encode_services(o, buffers->value, stpcpy(end, "services"));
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

/* The fields of a stored value that no request has. */
struct stored_fields {
    const char *token, *services;
};

/* Reads a value such as "0,1798761600 2 db web". */
static void split_machine(const char *text, struct override_request *q, struct stored_fields *out)
{
    const char *after_number = text + strcspn(text, ", ");
    q->machine = number_at_start(text);
    if (*after_number == ',')
        q->origin.time_s = number_at_start(after_number + 1);
    out->services = text + strcspn(text, " ");
}

/* Splits a stored value into the strings of `q` and `out`, in place. */
static int split_value(char *text, struct override_request *q, struct stored_fields *out, struct err *e)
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
        else if (strcmp(name, "tag") == 0)
            q->tag = value;
        else if (strcmp(name, "share") == 0)
            q->share = value;
        else if (strcmp(name, "time") == 0)
            q->origin.time_s = number_at_start(value);
        else if (strcmp(name, "machine") == 0)
            split_machine(value, q, out);
        else if (strcmp(name, "services") == 0)
            out->services = value;
        else if (strcmp(name, "token") == 0)
            out->token = value;
        else
            return err_set(e, ERR_FORMAT, "unknown field \"%.32s\"", name);
    }
    return 0;
}

/* Parses `q` as a request for the target that `key` names. The key must be spelled as override_key would. */
static int parse_with_key(const char *key, struct override_request q, struct override *out, struct err *e)
{
    char target[SETTING_KEY_MAX + 1];
    CSTR_COPY(target, key);
    char *name = cut(target, '/');
    if (name == NULL)
        return err_set(e, ERR_FORMAT, "invalid key");
    const char *rest = cut(name, '/');

    const char *service = name, *id = NULL;
    q.is_share = strcmp(target, target_names[OVERRIDE_SHARE]) == 0;
    if (strcmp(target, target_names[OVERRIDE_HOST]) == 0) {
        service = NULL;
        id = name;
    } else if (strcmp(target, target_names[OVERRIDE_REGION]) == 0) {
        service = rest;
        q.region = name;
    } else if (strcmp(target, target_names[OVERRIDE_TAG]) == 0) {
        q.tag = rest;
    } else {
        id = rest;
    }
    if (override_parse(service, id, &q, out, e) != 0)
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
        return parse_with_key(s->key, (struct override_request){.is_off = true}, out, e);

    char text[OVERRIDE_VALUE_SIZE];
    if (s->len >= sizeof(text) || memchr(s->value, '\0', s->len) != NULL)
        return err_set(e, ERR_FORMAT, "the value is too long or contains a NUL byte");
    memcpy(text, s->value, s->len);
    text[s->len] = '\0';

    struct override_request q = {0};
    struct stored_fields stored = {.token = "", .services = ""};
    int rc = split_value(text, &q, &stored, e);
    if (rc == 0)
        rc = parse_with_key(s->key, q, out, e);
    if (rc != 0)
        return rc;

    if (strlen(stored.token) > OVERRIDE_TOKEN_MAX)
        return err_set(e, ERR_FORMAT, "the token name exceeds %d bytes", OVERRIDE_TOKEN_MAX);
    strcpy(out->token, stored.token);

    if (out->service[0] == '\0')
        out->services = drained_services_parse(stored.services);
    return 0;
}

/* ── the note of an instance's drain ── */

char *drain_note_format(const struct override *drain, char out[DRAIN_NOTE_SIZE])
{
    int len = sprintf(out, "%" PRIu64 " %s", drain->time_s, drain->token);
    if (drain->has_reason)
        sprintf(out + len, " %s", drain->reason);
    for (char *newline = out; (newline = strchr(newline, '\n')) != NULL;)
        *newline = ' ';
    return out;
}

const char *drain_note_reason(const char *note)
{
    const char *after_time = strchr(cstr_or_empty(note), ' ');
    const char *after_author = after_time != NULL ? strchr(after_time + 1, ' ') : NULL;
    return after_author != NULL ? after_author + 1 : NULL;
}

void drain_note_parse(const char *note, struct override *drain)
{
    const char *rest = cstr_or_empty(note);
    uint64_t time_s;
    if (!number_scan(&rest, UINT32_MAX, &time_s) || *rest != ' ')
        return;
    drain->time_s = time_s;
    CSTR_COPY_UNTIL(drain->token, rest + 1, " ");

    const char *reason = drain_note_reason(note);
    drain->has_reason = reason != NULL;
    CSTR_COPY(drain->reason, cstr_or_empty(reason));
}
