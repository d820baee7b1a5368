/* Decodes the parts of a service file that only a backup has, such as overrides and tokens.
 *
 * A backup lists each override as `rollcall ls --overrides --json` does:
 *
 *     {"service": "web", "id": "a", "weight": 7, "priority": 2}
 *     {"service": "web", "answer": "balanced"}
 *     {"host": "10.0.0.5", "reason": "kernel update", "author": "ops", "time_us": 1798761600000000}
 *     {"service": "web", "tag": "canary", "share": 10}
 *     {"region": "eu"}
 *
 * The list "drains" has the same form, and says who has drained the instances that are marked as draining, and why.
 *
 * It lists each stored token with the hash of its secret:
 *
 *     {"name": "shop", "hash": "9f86...", "rights": "read=* write=web"}
 *     {"name": "old", "hash": "60303...", "revoked": true} */
#include "config.h" /* _GNU_SOURCE */

#include "control/servicefile/backup.h"

#include <string.h>

#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "model/access/access.h"

/* Nodes that write at the same time can take a cluster somewhat above its limits. */
#define BACKUP_OVERRIDES_MAX (2 * OVERRIDES_MAX)
#define BACKUP_TOKENS_MAX    (2 * STORED_TOKENS_MAX)

int backup_check_version(struct decoder *d, const struct field_value *v, void *target)
{
    const json_t *version = json_object_get(v->pos.value, "version");
    d->is_backup = json_integer_value(version) == BACKUP_VERSION;
    if (d->is_backup)
        return 0;
    if (!json_is_integer(version))
        return decoder_error(d, &v->pos, "expected an object with \"version\": %d; use the rollcall that wrote it",
                             BACKUP_VERSION);
    return decoder_error(d, &v->pos,
                         "unknown version %lld: this rollcall reads only version %d; use the one that wrote it",
                         (long long)json_integer_value(version), BACKUP_VERSION);
}

int backup_skip_invalid(struct decoder *d, const struct service_file_options *o, const char *kind, const json_t *record,
                        int rc)
{
    static const char *const name_keys[] = {"name", "service", "host"};
    bool may_skip = d->is_backup && o->on_invalid != NULL;
    if (rc == 0 || rc == ERR_NOMEM || !may_skip)
        return rc;
    const char *name = NULL;
    for (size_t i = 0; name == NULL && i < ARRAY_LEN(name_keys); i++)
        name = json_string_value(json_object_get(record, name_keys[i]));
    const char *id = json_string_value(json_object_get(record, "id"));
    o->on_invalid(o->arg, &(struct invalid_record){kind, cstr_or_empty(name), cstr_or_empty(id), d->text.err->text});
    return 0;
}

/* Returns true if the text from `first` on has one object per line, and then BACKUP_END. */
static bool has_object_per_line(const char *first, const char *text_end, bool needs_commas)
{
    const char *end = text_end - strlen(BACKUP_END);
    if (end < first || memcmp(end, BACKUP_END, strlen(BACKUP_END)) != 0)
        return false;

    for (const char *line = first; line < end;) {
        const char *newline = memchr(line, '\n', (size_t)(end - line));
        if (newline == NULL || strncmp(line, "  {", 3) != 0)
            return false;
        bool has_comma = newline[-1] == ',';
        bool is_last = newline + 1 == end;
        bool ends_object = newline[has_comma ? -2 : -1] == '}';
        bool has_valid_separator = is_last ? !has_comma : has_comma;
        if (!ends_object || (needs_commas && !has_valid_separator))
            return false;
        line = newline + 1;
    }
    return true;
}

const char *backup_find_instances(const char *text, size_t len)
{
    static const char start[] = "{\"backup\": ";
    static const char list[] = "\n \"services\": [\n";
    if (len < strlen(start) || memcmp(text, start, strlen(start)) != 0)
        return NULL;

    const char *first = memmem(text, len, list, strlen(list));
    if (first == NULL)
        return NULL;
    first += strlen(list);
    return has_object_per_line(first, text + len, false) ? first : NULL;
}

const char *export_find_instances(const char *text, size_t len)
{
    static const char start[] = "{\"services\": [\n";
    if (len < strlen(start) || memcmp(text, start, strlen(start)) != 0)
        return NULL;
    const char *first = text + strlen(start);
    return has_object_per_line(first, text + len, true) ? first : NULL;
}

/* If *text, which is from `p`, has U+FFFD, this warns, points *text to a copy with '?' instead, and returns true. */
static bool shorten_text(struct decoder *d, const struct json_pos *p, const char **text)
{
    if (strstr(*text, UTF8_REPLACEMENT) == NULL)
        return false;
    char *copy = arena_copy(&d->arena, *text, strlen(*text));
    *text = copy;
    json_pos_warn(&d->text, p, "the backup has lost bytes that were not UTF-8; each becomes \"?\"");
    return utf8_shorten_replacements(copy);
}

bool backup_fit_text(struct decoder *d, struct definition *def)
{
    bool has_changed = false;
    for (enum attribute_id id = 0; id < N_REGISTER_OPTIONS; id++)
        for (struct definition_item *item = def->first[id]; item != NULL; item = item->next)
            if (item->pos.value != NULL) /* Otherwise the decoder has added it. */
                has_changed |= shorten_text(d, &item->pos, &item->value);
    return has_changed;
}

struct override_fields {
    struct field_value service, id, host, tag, region, weight, priority, answer, share, draining, reason, author,
        time_us;
};

#define AT(member) .arg = offsetof(struct override_fields, member)
static const struct field override_rows[] = {
    {"service", FIELD_STRING, AT(service)},   {"id", FIELD_STRING, AT(id)},
    {"host", FIELD_STRING, AT(host)},         {"weight", FIELD_NUMBER, AT(weight)},
    {"priority", FIELD_NUMBER, AT(priority)}, {"answer", FIELD_STRING, AT(answer)},
    {"reason", FIELD_STRING, AT(reason)},     {"tag", FIELD_STRING, AT(tag)},
    {"region", FIELD_STRING, AT(region)},     {"share", FIELD_NUMBER, AT(share)},
    {"draining", FIELD_FLAG, AT(draining)},   {"author", FIELD_STRING, AT(author)},
    {"time_us", FIELD_NUMBER, AT(time_us)},
};
static const struct field_table override_table = {"an override", override_rows, ARRAY_LEN(override_rows)};

/* Decodes and validates one element of a backup's list of overrides. */
static int read_override(struct decoder *d, const struct json_pos *p, struct override *out)
{
    struct override_fields f = {0};
    int rc = fields_decode(d, p, &override_table, &f);
    if (rc != 0)
        return rc;
    bool is_for_host = f.host.text != NULL && f.service.text == NULL && f.id.text == NULL;
    bool is_for_service = f.host.text == NULL && f.service.text != NULL;
    bool is_for_region = f.host.text == NULL && f.region.text != NULL;
    if (!is_for_host && !is_for_service && !is_for_region)
        return decoder_error(d, p, "expected either \"service\", with or without \"id\", or \"host\", or \"region\"");
    if (f.reason.text != NULL && strlen(f.reason.text) > OVERRIDE_REASON_MAX)
        shorten_text(d, &f.reason.pos, &f.reason.text);
    uint64_t time_us = 0;
    if (f.time_us.text != NULL && !number_parse(f.time_us.text, 0, UINT64_MAX, &time_us))
        return decoder_error(d, &f.time_us.pos, "expected the microseconds since 1970");

    const struct override_request q = {.weight = f.weight.text,
                                       .priority = f.priority.text,
                                       .answer = f.answer.text,
                                       .reason = f.reason.text,
                                       .tag = f.tag.text,
                                       .region = f.region.text,
                                       .share = f.share.text,
                                       .origin = {.author = f.author.text, .time_s = time_us / 1000000},
                                       .is_share = f.share.text != NULL,
                                       .is_instance_drain = f.draining.text != NULL};
    struct err cause;
    if (override_parse(f.service.text, is_for_host ? f.host.text : f.id.text, &q, out, &cause) != 0)
        return decoder_error(d, p, "%s", cause.text);
    return 0;
}

int backup_read_overrides(struct decoder *d, const struct json_pos *list, const struct service_file_options *o,
                          struct override **items, size_t *n_items)
{
    size_t n = json_array_size(list->value);
    if (!json_is_array(list->value) || n > BACKUP_OVERRIDES_MAX)
        return decoder_error(d, list, "expected a list of at most %d overrides", BACKUP_OVERRIDES_MAX);
    *items = xcalloc(n, sizeof(**items));
    struct json_pos_iter iter = json_pos_iter(list);
    for (struct json_pos p; json_pos_next(&iter, &p);) {
        int rc = read_override(d, &p, &(*items)[*n_items]);
        if (rc == 0)
            (*n_items)++;
        else if (backup_skip_invalid(d, o, "override", p.value, rc) != 0)
            return rc;
    }
    return 0;
}

struct token_fields {
    struct field_value name, hash, rights, revoked;
};

static const struct field token_rows[] = {
    {"name", FIELD_STRING, .arg = offsetof(struct token_fields, name)},
    {"hash", FIELD_STRING, .arg = offsetof(struct token_fields, hash)},
    {"rights", FIELD_STRING, .arg = offsetof(struct token_fields, rights)},
    {"revoked", FIELD_FLAG, .arg = offsetof(struct token_fields, revoked)},
};
static const struct field_table token_table = {"a token", token_rows, ARRAY_LEN(token_rows)};

static int read_rights(struct decoder *d, const struct field_value *v, struct backup_token *out)
{
    struct err cause;
    bool is_admin;
    if (strlen(v->text) > TOKEN_RIGHTS_MAX)
        return decoder_error(d, &v->pos, "more than %d bytes", TOKEN_RIGHTS_MAX);
    if (access_rights_check(v->text, &is_admin, &cause) != 0)
        return decoder_error(d, &v->pos, "%s", cause.text);
    strcpy(out->rights, v->text);
    return 0;
}

/* Decodes and validates one element of a backup's list of tokens into `out`. */
static int read_token(struct decoder *d, const struct json_pos *p, struct backup_token *out)
{
    struct token_fields f = {0};
    struct err cause;
    int rc = fields_decode(d, p, &token_table, &f);
    if (rc != 0)
        return rc;
    bool is_revoked = f.revoked.text != NULL;
    bool has_rights = f.rights.text != NULL;
    if (f.name.text == NULL || f.hash.text == NULL || is_revoked == has_rights)
        return decoder_error(d, p, "expected \"name\", \"hash\", and either \"rights\" or \"revoked\": true");
    if (token_name_check(f.name.text, &cause) != 0)
        return decoder_error(d, &f.name.pos, "%s", cause.text);
    if (!token_hash_is_valid(f.hash.text, strlen(f.hash.text)))
        return decoder_error(d, &f.hash.pos, "expected %d lower-case hexadecimal digits", TOKEN_HASH_LEN);
    *out = (struct backup_token){.rights = ""};
    strcpy(out->name, f.name.text);
    strcpy(out->hash, f.hash.text);
    return is_revoked ? 0 : read_rights(d, &f.rights, out);
}

int backup_read_tokens(struct decoder *d, const struct json_pos *list, const struct service_file_options *o,
                       struct service_file *file)
{
    size_t n = json_array_size(list->value);
    if (!json_is_array(list->value) || n > BACKUP_TOKENS_MAX)
        return decoder_error(d, list, "expected a list of at most %d tokens", BACKUP_TOKENS_MAX);
    file->tokens = xcalloc(n, sizeof(*file->tokens));
    struct json_pos_iter iter = json_pos_iter(list);
    for (struct json_pos p; json_pos_next(&iter, &p);) {
        int rc = read_token(d, &p, &file->tokens[file->n_tokens]);
        if (rc == 0)
            file->n_tokens++;
        else if (backup_skip_invalid(d, o, "token", p.value, rc) != 0)
            return rc;
    }
    return 0;
}
