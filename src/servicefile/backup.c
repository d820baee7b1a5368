/* A backup lists each override as `rollcall ls --overrides --json` does:
 *
 *     {"service": "web", "id": "a", "weight": 7, "priority": 2}
 *     {"service": "web", "answer": "balanced"}
 *     {"host": "10.0.0.5", "reason": "kernel update"} */
#include "servicefile/backup.h"

#include <stdlib.h>

/* Nodes that write at the same time can take a cluster somewhat above OVERRIDES_MAX. */
#define BACKUP_OVERRIDES_MAX (2 * OVERRIDES_MAX)

int backup_check_version(struct decoder *d, const struct field_value *v, void *target)
{
    const json_t *version = json_object_get(v->pos.value, "version");
    if (json_integer_value(version) == BACKUP_VERSION)
        return 0;
    if (!json_is_integer(version))
        return decoder_error(d, &v->pos, "expected an object with \"version\": %d; use the rollcall that wrote it",
                             BACKUP_VERSION);
    return decoder_error(d, &v->pos,
                         "unknown version %lld: this rollcall reads only version %d; use the one that wrote it",
                         (long long)json_integer_value(version), BACKUP_VERSION);
}

struct override_fields {
    struct field_value service, id, host, weight, priority, answer, reason;
};

#define AT(member) .arg = offsetof(struct override_fields, member)
static const struct field override_rows[] = {
    {"service", FIELD_STRING, AT(service)},   {"id", FIELD_STRING, AT(id)},
    {"host", FIELD_STRING, AT(host)},         {"weight", FIELD_NUMBER, AT(weight)},
    {"priority", FIELD_NUMBER, AT(priority)}, {"answer", FIELD_STRING, AT(answer)},
    {"reason", FIELD_STRING, AT(reason)},
};
static const struct field_table override_table = {"an override", override_rows, FIELD_COUNT(override_rows)};

/* Decodes and validates one element of a backup's list of overrides. */
static int read_override(struct decoder *d, const struct json_pos *p, struct override *out)
{
    struct override_fields f = {0};
    int rc = fields_decode(d, p, &override_table, &f);
    if (rc != 0)
        return rc;
    bool is_for_host = f.host.text != NULL && f.service.text == NULL && f.id.text == NULL;
    bool is_for_service = f.host.text == NULL && f.service.text != NULL;
    if (!is_for_host && !is_for_service)
        return decoder_error(d, p, "expected either \"service\", with or without \"id\", or \"host\"");
    const struct override_request q = {
        .weight = f.weight.text, .priority = f.priority.text, .answer = f.answer.text, .reason = f.reason.text};
    struct err cause;
    if (override_parse(f.service.text, is_for_host ? f.host.text : f.id.text, &q, out, &cause) != 0)
        return decoder_error(d, p, "%s", cause.text);
    return 0;
}

int backup_read_overrides(struct decoder *d, const struct json_pos *list, struct service_file *file)
{
    size_t n = json_array_size(list->value);
    if (!json_is_array(list->value) || n > BACKUP_OVERRIDES_MAX)
        return decoder_error(d, list, "expected a list of at most %d overrides", BACKUP_OVERRIDES_MAX);
    file->overrides = calloc(n + 1, sizeof(*file->overrides));
    if (file->overrides == NULL)
        return decoder_nomem(d);
    struct json_pos_iter iter = json_pos_iter(list);
    for (struct json_pos p; json_pos_next(&iter, &p);) {
        int rc = read_override(d, &p, &file->overrides[file->n_overrides]);
        if (rc != 0)
            return rc;
        file->n_overrides++;
    }
    return 0;
}
