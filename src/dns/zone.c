/* The zone file parser. zone_text.c splits a file into logical lines, each a directive or a record. This file handles
 * the directives and a record's owner, TTL and class, and zone_rdata.c converts the RDATA. zone_set.c then checks the
 * records for consistency and groups them into RRsets. */
#include "dns/zone.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/buf.h"
#include "dns/zone_rdata.h"
#include "dns/zone_record.h"
#include "dns/zone_text.h"
#include "dns/zone_type.h"

#define INCLUDE_DEPTH_MAX 16
#define INCLUDES_MAX      10000 /* Files that include others repeatedly could otherwise take exponential time. */

struct zone_parser {
    const struct zone_source *source;
    const char *file_name;             /* The current file; owned by `records`. */
    size_t depth, n_includes, n_bytes; /* Nesting of $INCLUDE, and totals of all files so far. */
    struct err *e;
    size_t line;          /* Line number of the current record. */
    struct dns_name apex; /* In lower case. */
    struct dns_name origin;
    struct dns_name owner; /* Owner name of the most recent record. */
    bool has_owner;
    uint32_t ttl_s; /* Default for records without a TTL. */
    struct zone_records records;
};

#define PARSE_ERROR(l, ...) zone_error((l)->e, (l)->file_name, (l)->line, __VA_ARGS__)

static int no_memory(const struct zone_parser *l)
{
    return err_set(l->e, ERR_NOMEM, "%.80s: %s", l->source->file_name, err_string(ERR_NOMEM));
}

/* Adds the file and line to the result of a function from zone_rdata.h. */
static int locate(const struct zone_parser *l, int rc, const struct err *reason)
{
    if (rc == ERR_NOMEM)
        return no_memory(l);
    return rc != 0 ? PARSE_ERROR(l, "%s", reason->text) : 0;
}

static int read_name(const struct zone_parser *l, const struct zone_word *w, struct dns_name *out)
{
    struct err reason;
    return locate(l, zone_name_parse(w, &l->origin, out, &reason), &reason);
}

static int read_type(const struct zone_parser *l, const struct zone_word *w, uint16_t *type)
{
    struct err reason;
    if (zone_type_parse(w, type, &reason) != 0)
        return PARSE_ERROR(l, "%s; the syntax is: [name] [TTL] [IN] TYPE data", reason.text);
    if (zone_type_is_meta(*type))
        return PARSE_ERROR(l, "type '%.*s' is only valid in queries, not in zone data", WORD_ARGS(w));
    return 0;
}

static int read_ttl(const struct zone_parser *l, const struct zone_word *w, uint32_t *ttl_s)
{
    if (zone_word_ttl(w, ttl_s) != 0)
        return PARSE_ERROR(l, "invalid TTL '%.*s': expected 0 to 2147483647 seconds, or a duration such as 1h30m",
                           WORD_ARGS(w));
    if (*ttl_s > INT32_MAX)
        *ttl_s = 0; /* RFC 2181 section 8 */
    return 0;
}

static int check_owner_name(const struct zone_parser *l, uint16_t type)
{
    char text[DNS_NAME_TEXT_MAX], apex[DNS_NAME_TEXT_MAX];
    struct dns_name owner = l->owner;
    dns_name_fold_exact(&owner);
    dns_name_text(l->owner.wire, text);
    if (!dns_name_is_under(&owner, &l->apex))
        return PARSE_ERROR(l, "'%.80s' is outside the zone '%.80s'; omit the final dot for a relative name", text,
                           dns_name_text(l->apex.wire, apex));
    bool is_apex = dns_name_is_equal(&owner, &l->apex);
    if (type == DNS_NS && owner.wire[0] == 1 && owner.wire[1] == '*') /* RFC 4592 section 4.2 */
        return PARSE_ERROR(l, "cannot delegate the wildcard '%.80s'; delegate each name", text);
    if (type == DNS_DS && is_apex)
        return PARSE_ERROR(l, "the DS record of '%.80s' belongs in the parent zone", text);
    if (type == DNS_SOA && !is_apex)
        return PARSE_ERROR(l, "the SOA record must be at the apex '%.80s', not at '%.80s'",
                           dns_name_text(l->apex.wire, apex), text);
    return 0;
}

static bool is_class(const struct zone_word *w)
{
    static const char *const others[] = {"CH", "HS", "CS", "NONE", "ANY"};
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++)
        if (zone_word_is(w, others[i]))
            return true;
    return zone_word_is(w, "IN") || (w->len > 5 && strncasecmp(w->at, "CLASS", 5) == 0);
}

/* Parses the optional TTL and class, in either order, and then the type. Advances `*at` past the type. */
static int read_head(const struct zone_parser *l, const char **at, uint32_t *ttl_s, uint16_t *type)
{
    struct zone_word w;
    bool has_ttl = false, has_class = false;
    while (zone_word_next(at, &w)) {
        if (!has_class && is_class(&w)) {
            if (!zone_word_is(&w, "IN") && !zone_word_is(&w, "CLASS1"))
                return PARSE_ERROR(l, "class %.*s is not supported; use IN", WORD_ARGS(&w));
            has_class = true;
        } else if (!has_ttl && w.at[0] >= '0' && w.at[0] <= '9') {
            if (read_ttl(l, &w, ttl_s) != 0)
                return ERR_FORMAT;
            has_ttl = true;
        } else {
            return read_type(l, &w, type);
        }
    }
    return PARSE_ERROR(l, "missing record type; the syntax is: [name] [TTL] [IN] TYPE data");
}

static int read_record(struct zone_parser *l, const char *text)
{
    struct zone_word w;
    const char *at = text;
    if (*at != ' ') {
        zone_word_next(&at, &w);
        int rc = read_name(l, &w, &l->owner);
        if (rc != 0)
            return rc;
        l->has_owner = true;
    } else if (!l->has_owner) {
        return PARSE_ERROR(l, "the first record needs an owner name ('@' is the zone apex)");
    }

    struct zone_record record = {.owner = l->owner, .ttl_s = l->ttl_s, .file = l->file_name, .line = l->line};
    int rc = read_head(l, &at, &record.ttl_s, &record.type);
    if (rc == 0)
        rc = check_owner_name(l, record.type);
    if (rc != 0)
        return rc;

    struct buf rdata;
    struct err reason;
    buf_init(&rdata, 0);
    rc = locate(l, zone_rdata_parse(record.type, at, &l->origin, &rdata, &reason), &reason);
    record.len = (uint16_t)rdata.len;
    if (rc == 0 && zone_records_add(&l->records, &record, buf_cstr(&rdata)) != 0)
        rc = no_memory(l);
    buf_fini(&rdata);
    return rc;
}

static int read_file(struct zone_parser *l, const char *name, const char *text, size_t len);

/* Reads the file `name`, which is absolute or relative to the directory of the file `base`. */
static int fetch(const struct zone_parser *l, const char *base, struct zone_word name, char path[PATH_MAX],
                 struct buf *text, struct err *e)
{
    const char *slash = name.at[0] != '/' ? strrchr(base, '/') : NULL;
    int directory_len = slash != NULL ? (int)(slash + 1 - base) : 0;
    if (snprintf(path, PATH_MAX, "%.*s%.*s", directory_len, base, (int)name.len, name.at) >= PATH_MAX)
        return err_set(e, ERR_LIMIT, "the path is too long");
    return l->source->read(path, text, e);
}

/* BIND and NSD resolve all relative paths against one directory, and Knot DNS against that of the including file. */
static int include_file(struct zone_parser *l, struct zone_word name)
{
    char path[PATH_MAX];
    struct buf text;
    struct err reason;
    buf_init(&text, ZONE_TEXT_MAX);
    int rc = fetch(l, l->source->file_name, name, path, &text, &reason);
    if (rc == ERR_NOTFOUND)
        rc = fetch(l, l->file_name, name, path, &text, &reason);
    if (rc == 0 && (++l->n_includes > INCLUDES_MAX || l->n_bytes + text.len > ZONE_TEXT_MAX))
        rc = err_set(&reason, ERR_LIMIT, "the zone exceeds %d included files or 64 MiB", INCLUDES_MAX);
    rc = rc == 0 ? read_file(l, path, buf_cstr(&text), text.len) : locate(l, rc, &reason);
    buf_fini(&text);
    return rc;
}

/* The origin and the owner name are restored afterwards (RFC 1035 section 5.1), but $TTL stays in effect. */
static int read_include(struct zone_parser *l, const char *at)
{
    struct zone_word name, origin, more;
    const struct zone_parser outer = *l;
    if (!zone_word_next(&at, &name) || (zone_word_next(&at, &origin) && zone_word_next(&at, &more)))
        return PARSE_ERROR(l, "the syntax is: $INCLUDE file [origin]");
    if (l->source->read == NULL)
        return PARSE_ERROR(l, "$INCLUDE is only allowed in files");
    if (l->depth++ == INCLUDE_DEPTH_MAX)
        return PARSE_ERROR(l, "$INCLUDE %.*s forms a loop or is nested more than %d levels deep", WORD_ARGS(&name),
                           INCLUDE_DEPTH_MAX);
    int rc = origin.len > 0 ? read_name(l, &origin, &l->origin) : 0;
    if (rc == 0)
        rc = include_file(l, zone_word_unquote(name));
    l->depth = outer.depth;
    l->file_name = outer.file_name;
    l->origin = outer.origin;
    if (outer.has_owner)
        l->owner = outer.owner;
    return rc;
}

static int read_directive(struct zone_parser *l, const char *at)
{
    char apex[DNS_NAME_TEXT_MAX];
    struct zone_word name, value, more;
    zone_word_next(&at, &name);
    if (zone_word_is(&name, "$INCLUDE"))
        return read_include(l, at);
    if (zone_word_is(&name, "$GENERATE"))
        return PARSE_ERROR(
            l,
            "$GENERATE is not supported; expand it with: named-compilezone -k ignore -i none -o NEW_FILE %s ZONE_FILE",
            dns_name_text(l->apex.wire, apex));
    bool is_ttl = zone_word_is(&name, "$TTL");
    if (!is_ttl && !zone_word_is(&name, "$ORIGIN"))
        return PARSE_ERROR(l, "unknown directive %.*s; only $TTL, $ORIGIN and $INCLUDE are supported",
                           WORD_ARGS(&name));
    if (!zone_word_next(&at, &value) || zone_word_next(&at, &more))
        return PARSE_ERROR(l, "%.*s requires exactly one value", WORD_ARGS(&name));
    return is_ttl ? read_ttl(l, &value, &l->ttl_s) : read_name(l, &value, &l->origin);
}

static int read_lines(struct zone_parser *l, struct zone_text *t)
{
    int rc;
    while ((rc = zone_text_next(t)) == 1) {
        const char *text = buf_cstr(&t->record);
        l->line = t->record_line;
        rc = *text == '$' ? read_directive(l, text) : read_record(l, text);
        if (rc != 0)
            return rc;
    }
    if (rc == ERR_NOMEM)
        return no_memory(l);
    return rc != 0 ? zone_error(l->e, l->file_name, t->error_line, "%s", t->error) : 0;
}

static int read_file(struct zone_parser *l, const char *name, const char *text, size_t len)
{
    struct zone_text t;
    l->file_name = zone_records_add_file(&l->records, name);
    if (l->file_name == NULL)
        return no_memory(l);
    l->n_bytes += len;
    zone_text_init(&t, text, len);
    int rc = read_lines(l, &t);
    zone_text_fini(&t);
    return rc;
}

int zone_parse(const struct zone_source *source, const struct dns_name *apex, uint32_t default_ttl, struct zone **out,
               struct err *e)
{
    struct zone_parser l = {.source = source, .e = e, .apex = *apex, .origin = *apex, .ttl_s = default_ttl};
    dns_name_fold_exact(&l.apex);
    zone_records_init(&l.records);
    int rc = read_file(&l, source->file_name, source->text, source->len);
    if (rc == 0)
        rc = zone_records_build(&l.records, &l.apex, source->file_name, out, e);
    zone_records_fini(&l.records);
    return rc;
}
