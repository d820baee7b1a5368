/* The zone file parser. zone_text.c splits a file into logical lines, each a directive or a record. This file handles
 * the directives and a record's owner, TTL and class, and zone_rdata.c converts the RDATA. zone_set.c then checks the
 * records for consistency and groups them into RRsets. */
#include "dns/zone.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/array.h"
#include "base/text/ascii.h"
#include "base/text/saved.h"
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
    size_t n_skipped; /* See struct zone. */
    struct err first_skipped;
    struct buf filled_files, blank_files; /* See struct zone. */
    struct buf files;                     /* See note_file. */
};

#define PARSE_ERROR(parser, ...) zone_error((parser)->e, (parser)->file_name, (parser)->line, __VA_ARGS__)

/* Takes the result of a function from zone_rdata.h and sets parser->e for a failure, with the file and line in front of
 * `reason`. Returns 0, ERR_NOMEM, or ERR_FORMAT for any other error. */
static int add_location(const struct zone_parser *parser, int rc, const struct err *reason)
{
    if (rc == ERR_NOMEM)
        return err_set(parser->e, rc, "%.80s: %s", parser->source->file_name, err_string(rc));
    if (rc == 0)
        return 0;
    if (reason->os_errno == 0)
        return PARSE_ERROR(parser, "%s", reason->text);

    struct err located; /* The fault lies with an included file. */
    zone_error(&located, parser->file_name, parser->line, "%s", reason->text);
    return err_in_file(parser->e, ERR_FORMAT, reason->file, reason->os_errno, "%s", located.text);
}

static int read_name(struct zone_parser *parser, const struct zone_word *w, struct dns_name *out)
{
    struct err reason;
    int rc = zone_name_parse(w, &parser->origin, out, &reason);
    return add_location(parser, rc, &reason);
}

/* Parses a record type. Returns ERR_FORMAT if it is unknown or is valid only in queries. */
static int read_type(const struct zone_parser *parser, const struct zone_word *w, uint16_t *type)
{
    struct err reason;
    if (zone_type_parse(w, type, &reason) != 0)
        return PARSE_ERROR(parser, "%s; the syntax is: [name] [TTL] [IN] TYPE data", reason.text);
    if (zone_type_is_meta(*type))
        return PARSE_ERROR(parser, "type '%.*s' is only valid in queries, not in zone data", WORD_ARGS(w));
    return 0;
}

/* Parses a TTL, or returns ERR_FORMAT. A value above 2^31 - 1 becomes 0. */
static int read_ttl(const struct zone_parser *parser, const struct zone_word *w, uint32_t *ttl_s)
{
    if (zone_word_ttl(w, ttl_s) != 0)
        return PARSE_ERROR(parser, "invalid TTL '%.*s': expected 0 to 2147483647 seconds, or a duration such as 1h30m",
                           WORD_ARGS(w));
    if (*ttl_s > INT32_MAX)
        *ttl_s = 0; /* RFC 2181 section 8 */
    return 0;
}

static bool is_owner_in_zone(const struct zone_parser *parser)
{
    struct dns_name owner = parser->owner;
    dns_name_fold_exact(&owner);
    return dns_name_is_under(&owner, &parser->apex);
}

/* Counts a record outside the zone, and describes it if it is the first. */
static void skip_record(struct zone_parser *parser)
{
    char owner[DNS_NAME_TEXT_MAX], apex[DNS_NAME_TEXT_MAX];
    parser->n_skipped++;
    if (parser->n_skipped == 1)
        (void)zone_error(&parser->first_skipped, parser->file_name, parser->line,
                         "'%.80s' is outside the zone '%.80s'; omit the final dot for a relative name",
                         dns_name_text(parser->owner.wire, owner), dns_name_text(parser->apex.wire, apex));
}

/* Checks that the current owner name may have a record of `type`. */
static int check_owner_name(const struct zone_parser *parser, uint16_t type)
{
    char text[DNS_NAME_TEXT_MAX], apex[DNS_NAME_TEXT_MAX];
    struct dns_name owner = parser->owner;
    dns_name_fold_exact(&owner);
    dns_name_text(parser->owner.wire, text);
    bool is_apex = dns_name_is_equal(&owner, &parser->apex);
    bool is_wildcard = owner.wire[0] == 1 && owner.wire[1] == '*';
    if (type == DNS_NS && is_wildcard) /* RFC 4592 section 4.2 */
        return PARSE_ERROR(parser, "cannot delegate the wildcard '%.80s'; delegate each name", text);
    if (type == DNS_DS && is_apex)
        return PARSE_ERROR(parser, "the DS record of '%.80s' belongs in the parent zone", text);
    if (type == DNS_SOA && !is_apex)
        return PARSE_ERROR(parser, "the SOA record must be at the apex '%.80s', not at '%.80s'",
                           dns_name_text(parser->apex.wire, apex), text);
    return 0;
}

/* Returns true if the word names a DNS class, supported or not, by its mnemonic or with the prefix CLASS. */
static bool is_class(const struct zone_word *w)
{
    static const char *const others[] = {"CH", "HS", "CS", "NONE", "ANY"};
    for (size_t i = 0; i < ARRAY_LEN(others); i++)
        if (zone_word_is(w, others[i]))
            return true;
    return zone_word_is(w, "IN") || (w->len > 5 && strncasecmp(w->at, "CLASS", 5) == 0);
}

/* Parses the optional TTL and class, in either order, and then the type. Advances `*at` past the type. */
static int read_head(const struct zone_parser *parser, const char **at, uint32_t *ttl_s, uint16_t *type)
{
    struct zone_word w;
    bool has_ttl = false;
    bool has_class = false;
    while (zone_word_next(at, &w)) {
        if (!has_class && is_class(&w)) {
            if (!zone_word_is(&w, "IN") && !zone_word_is(&w, "CLASS1"))
                return PARSE_ERROR(parser, "class %.*s is not supported; use IN", WORD_ARGS(&w));
            has_class = true;
        } else if (!has_ttl && ascii_is_digit(w.at[0])) {
            if (read_ttl(parser, &w, ttl_s) != 0)
                return ERR_FORMAT;
            has_ttl = true;
        } else {
            return read_type(parser, &w, type);
        }
    }
    return PARSE_ERROR(parser, "missing record type; the syntax is: [name] [TTL] [IN] TYPE data");
}

/* Completes a record with the RDATA in `text`, and adds it to the zone. */
static int add_record(struct zone_parser *parser, struct zone_record *record, const char *text)
{
    struct buf rdata = {0};
    struct err reason;
    int rc = zone_rdata_parse(record->type, text, &parser->origin, &rdata, &reason);
    if (rc == 0) {
        record->len = (uint16_t)rdata.len;
        zone_records_add(&parser->records, record, buf_cstr(&rdata));
    }
    buf_fini(&rdata);
    return add_location(parser, rc, &reason);
}

/* Parses a logical line as a record and adds it to the zone. Its owner name becomes the default for later records.
 * Returns 0, ERR_FORMAT or ERR_NOMEM. */
static int read_record(struct zone_parser *parser, const char *text)
{
    struct zone_word w;
    const char *at = text;
    if (*at != ' ') { /* A line that begins with white space has the previous owner. */
        zone_word_next(&at, &w);
        int rc = read_name(parser, &w, &parser->owner);
        if (rc != 0)
            return rc;
        parser->has_owner = true;
    } else if (!parser->has_owner) {
        return PARSE_ERROR(parser, "the first record needs an owner name ('@' is the zone apex)");
    }

    struct zone_record record = {
        .owner = parser->owner, .ttl_s = parser->ttl_s, .file = parser->file_name, .line = parser->line};
    int rc = read_head(parser, &at, &record.ttl_s, &record.type);
    if (rc != 0)
        return rc;
    if (record.type != DNS_SOA && !is_owner_in_zone(parser)) {
        skip_record(parser);
        return 0;
    }

    rc = check_owner_name(parser, record.type);
    if (rc != 0)
        return rc;
    return add_record(parser, &record, at);
}

static int read_file(struct zone_parser *parser, const char *name, const char *text, size_t len);

/* Appends the path with its NUL, the length and the text. A file that does not exist has a NULL `text`. */
static void note_file(struct buf *files, const char *path, const char *text, size_t len)
{
    size_t noted_len = text != NULL ? len : SIZE_MAX;
    buf_append(files, path, strlen(path) + 1);
    buf_append(files, &noted_len, sizeof(noted_len));
    if (text != NULL)
        buf_append(files, text, len);
}

/* Reads the file `name`, which is absolute or relative to the directory of the file `base`, into `text`. Outputs its
 * full name in `path`. Returns ERR_LIMIT if that is too long, or else the result of the source's `read`. */
static int fetch(struct zone_parser *parser, const char *base, struct zone_word name, char path[PATH_MAX],
                 struct buf *text, struct err *e)
{
    const char *slash = strrchr(base, '/');
    int directory_len = 0;
    if (name.at[0] != '/' && slash != NULL)
        directory_len = (int)(slash + 1 - base);
    int path_len = snprintf(path, PATH_MAX, "%.*s%.*s", directory_len, base, (int)name.len, name.at);
    if (path_len >= PATH_MAX)
        return err_set(e, ERR_LIMIT, "the path is too long");
    int rc = parser->source->read(path, text, e);
    note_file(&parser->files, path, rc == 0 ? buf_cstr(text) : NULL, text->len);
    return rc;
}

/* Reads and parses an included file. BIND and NSD resolve all relative paths against one directory, and Knot DNS
 * against that of the including file. Both are tried: first the directory of the main file. Returns 0, ERR_FORMAT or
 * ERR_NOMEM. */
static int include_file(struct zone_parser *parser, struct zone_word name)
{
    char path[PATH_MAX];
    struct buf text;
    struct err reason;
    buf_init(&text, ZONE_TEXT_MAX);
    int rc = fetch(parser, parser->source->file_name, name, path, &text, &reason);
    if (rc == ERR_NOTFOUND)
        rc = fetch(parser, parser->file_name, name, path, &text, &reason);
    parser->n_includes++;
    bool is_too_large = parser->n_includes > INCLUDES_MAX || parser->n_bytes + text.len > ZONE_TEXT_MAX;
    if (rc == 0 && is_too_large)
        rc = err_set(&reason, ERR_LIMIT, "the zone exceeds %d included files or 64 MiB", INCLUDES_MAX);
    if (rc == 0)
        rc = read_file(parser, path, buf_cstr(&text), text.len);
    else
        rc = add_location(parser, rc, &reason);
    buf_fini(&text);
    return rc;
}

/* Handles $INCLUDE, whose arguments start at `at`, by parsing that file. The origin and the owner name are restored
 * afterwards (RFC 1035 section 5.1), but $TTL stays in effect. */
static int read_include(struct zone_parser *parser, const char *at)
{
    struct zone_word name, origin, more;
    const struct zone_parser outer = *parser;
    bool has_name = zone_word_next(&at, &name);
    bool has_origin = zone_word_next(&at, &origin);
    bool has_more = zone_word_next(&at, &more);
    if (!has_name || has_more)
        return PARSE_ERROR(parser, "the syntax is: $INCLUDE file [origin]");
    if (parser->source->read == NULL)
        return PARSE_ERROR(parser, "$INCLUDE is only allowed in files");
    if (parser->depth == INCLUDE_DEPTH_MAX)
        return PARSE_ERROR(parser, "$INCLUDE %.*s forms a loop or is nested more than %d levels deep", WORD_ARGS(&name),
                           INCLUDE_DEPTH_MAX);

    if (has_origin) {
        int rc = read_name(parser, &origin, &parser->origin);
        if (rc != 0)
            return rc;
    }

    parser->depth++;
    int rc = include_file(parser, zone_word_unquote(name));

    parser->depth = outer.depth;
    parser->file_name = outer.file_name;
    parser->origin = outer.origin;
    if (outer.has_owner)
        parser->owner = outer.owner;
    return rc;
}

/* Applies a $TTL, $ORIGIN or $INCLUDE line. Any other directive is an error. */
static int read_directive(struct zone_parser *parser, const char *at)
{
    char apex[DNS_NAME_TEXT_MAX];
    struct zone_word name, value, more;
    zone_word_next(&at, &name);
    if (zone_word_is(&name, "$INCLUDE"))
        return read_include(parser, at);
    if (zone_word_is(&name, "$GENERATE"))
        return PARSE_ERROR(
            parser,
            "$GENERATE is not supported; expand it with: named-compilezone -k ignore -i none -o NEW_FILE %s ZONE_FILE",
            dns_name_text(parser->apex.wire, apex));

    bool is_ttl = zone_word_is(&name, "$TTL");
    if (!is_ttl && !zone_word_is(&name, "$ORIGIN"))
        return PARSE_ERROR(parser, "unknown directive %.*s; only $TTL, $ORIGIN and $INCLUDE are supported",
                           WORD_ARGS(&name));
    bool has_value = zone_word_next(&at, &value);
    bool has_more = zone_word_next(&at, &more);
    if (!has_value || has_more)
        return PARSE_ERROR(parser, "%.*s requires exactly one value", WORD_ARGS(&name));

    if (is_ttl)
        return read_ttl(parser, &value, &parser->ttl_s);
    return read_name(parser, &value, &parser->origin);
}

/* Applies each logical line of a file as a directive or a record. Returns 0, or the first ERR_FORMAT or ERR_NOMEM. */
static int read_lines(struct zone_parser *parser, struct zone_text *t)
{
    for (;;) {
        int rc = zone_text_next(t);
        if (rc == 0) /* The end of the file. */
            return 0;
        if (rc < 0)
            return zone_error(parser->e, parser->file_name, t->error_line, "%s", t->error);
        const char *text = buf_cstr(&t->record);
        parser->line = t->record_line;
        if (*text == '$')
            rc = read_directive(parser, text);
        else
            rc = read_record(parser, text);
        if (rc != 0)
            return saved_blame_encoding(rc, text, t->record.len, parser->e);
    }
}

/* Parses `text`, the contents of the file `name`, and adds its records. `name` becomes the current file for error
 * messages. */
static int read_file(struct zone_parser *parser, const char *name, const char *text, size_t len)
{
    struct zone_text t;
    size_t n_records_before = parser->records.n;
    parser->file_name = zone_records_add_file(&parser->records, name);
    parser->n_bytes += len;
    zone_text_init(&t, text, len);
    int rc = read_lines(parser, &t);
    zone_text_fini(&t);

    if (parser->records.n > n_records_before)
        buf_append(&parser->filled_files, name, strlen(name) + 1);
    else if (saved_is_blank(text, len))
        buf_append(&parser->blank_files, name, strlen(name) + 1);
    return rc;
}

int zone_parse(const struct zone_source *source, const struct dns_name *apex, uint32_t default_ttl, struct zone **out,
               struct err *e)
{
    struct zone_parser parser = {.source = source, .e = e, .apex = *apex, .origin = *apex, .ttl_s = default_ttl};
    dns_name_fold_exact(&parser.apex);
    zone_records_init(&parser.records);
    note_file(&parser.files, source->file_name, source->text, source->len);
    int rc = read_file(&parser, source->file_name, source->text, source->len);
    if (rc == 0 && parser.n_skipped > 0 && parser.records.n == 0) /* The file is for another zone. */
        rc = err_in_file(e, ERR_FORMAT, source->file_name, 0, "%s", parser.first_skipped.text);
    if (rc == 0)
        rc = zone_records_build(&parser.records, &parser.apex, out, e);
    if (rc == 0) {
        (*out)->n_skipped = parser.n_skipped;
        (*out)->first_skipped = parser.first_skipped;
        (*out)->default_ttl = default_ttl;
        (*out)->filled_files = parser.filled_files;
        (*out)->blank_files = parser.blank_files;
        (*out)->files = parser.files;
    } else {
        buf_fini(&parser.filled_files);
        buf_fini(&parser.blank_files);
        buf_fini(&parser.files);
    }
    zone_records_fini(&parser.records);
    return rc;
}

static bool has_path(const struct buf *paths, const char *path)
{
    for (size_t at = 0; at < paths->len; at += strlen((const char *)paths->data + at) + 1)
        if (strcmp((const char *)paths->data + at, path) == 0)
            return true;
    return false;
}

const char *zone_find_emptied_file(const struct zone *current, const struct zone *next)
{
    const struct buf *blank = &next->blank_files;
    for (size_t at = 0; at < blank->len;) {
        const char *path = (const char *)blank->data + at;
        if (has_path(&current->filled_files, path))
            return path;
        at += strlen(path) + 1;
    }
    return NULL;
}

/* Compares the files byte for byte, because sizes and modification times are unreliable, and a collision of a hash
 * would keep old data in service. */
bool zone_is_current(const struct zone *z, const struct zone_source *source, const struct dns_name *apex,
                     uint32_t default_ttl)
{
    struct buf noted = {0}, text = {.limit = ZONE_TEXT_MAX};
    bool is_same = z->default_ttl == default_ttl && dns_name_is_equal(&z->apex, apex);
    note_file(&noted, source->file_name, source->text, source->len);
    for (size_t at = 0; is_same;) {
        is_same = noted.len <= z->files.len - at && memcmp(z->files.data + at, noted.data, noted.len) == 0;
        at += noted.len;
        if (!is_same || at == z->files.len)
            break;
        const char *path = (const char *)z->files.data + at;
        buf_reset(&text);
        buf_reset(&noted);
        int rc = source->read(path, &text, NULL);
        note_file(&noted, path, rc == 0 ? buf_cstr(&text) : NULL, text.len);
        is_same = rc == 0 || rc == ERR_NOTFOUND;
    }
    buf_fini(&noted);
    buf_fini(&text);
    return is_same;
}
