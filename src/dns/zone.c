/* The zone file parser. zone_text.c splits the file into logical lines, each a directive or a record. This file parses
 * the owner, TTL, class and type, and passes the RDATA to ldns. zone_set.c then checks the records for consistency and
 * groups them into RRsets.
 *
 * ldns is too permissive: it wraps large numbers (`MX 70000` becomes 4464), treats quotes as part of a name and
 * truncates data of the wrong length. The fields are therefore validated before ldns parses them, and the wire format
 * afterwards. The generic RDATA syntax of RFC 3597 (`\# 4 0a000001`) is parsed without ldns. */
#include "dns/zone.h"

#include <ldns/ldns.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "dns/zone_record.h"
#include "dns/zone_text.h"
#include "dns/zone_type.h"

#define RDATA_MAX     65535
#define LDNS_TEXT_MAX 65000 /* ldns silently truncates longer input at LDNS_MAX_PACKETLEN. */
#define WORD_ARGS(w)  (int)((w)->len < 60 ? (w)->len : 60), (w)->at /* Arguments for "%.*s". */

struct zone_parser {
    const char *file_name;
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
    return err_set(l->e, ERR_NOMEM, "%.80s: %s", l->file_name, err_string(ERR_NOMEM));
}

/* ── names ── */

static bool is_absolute(const char *text, size_t len)
{
    size_t n_backslashes = 0;
    if (len == 0 || text[len - 1] != '.')
        return false;
    while (n_backslashes + 1 < len && text[len - 2 - n_backslashes] == '\\')
        n_backslashes++;
    return n_backslashes % 2 == 0;
}

/* Parses a name: `@`, absolute with a final dot, or relative to the origin. */
static int read_name(const struct zone_parser *l, const struct zone_word *w, struct dns_name *out)
{
    char text[DNS_NAME_TEXT_MAX];
    struct err reason;
    if (zone_word_is(w, "@")) {
        *out = l->origin;
        return 0;
    }
    if (w->len >= sizeof(text))
        return PARSE_ERROR(l, "the name exceeds 255 bytes");
    if (w->at[0] == '"')
        return PARSE_ERROR(l, "a domain name must not be quoted: %.*s", WORD_ARGS(w));
    memcpy(text, w->at, w->len);
    text[w->len] = '\0';
    if (dns_name_parse(text, out, &reason) != 0)
        return PARSE_ERROR(l, "%s", reason.text);
    if (is_absolute(text, w->len))
        return 0;
    size_t head = (size_t)out->len - 1;
    if (head + l->origin.len > DNS_NAME_MAX)
        return PARSE_ERROR(l, "name '%.*s' with its origin exceeds 255 bytes", WORD_ARGS(w));
    memcpy(out->wire + head, l->origin.wire, l->origin.len);
    out->len = (uint8_t)(head + l->origin.len);
    return 0;
}

/* ── types ── */

static int read_type(const struct zone_parser *l, const struct zone_word *w, uint16_t *type)
{
    char text[32] = "";
    uint64_t number = 0;
    if (w->len < sizeof(text))
        memcpy(text, w->at, w->len);
    struct zone_word digits = {w->at + 4, w->len > 4 ? w->len - 4 : 0};
    if (strncasecmp(text, "TYPE", 4) == 0 && zone_word_number(&digits, UINT16_MAX, &number) != 0)
        return PARSE_ERROR(l, "invalid record type '%.*s': expected TYPE0 to TYPE65535", WORD_ARGS(w));
    *type = digits.len > 0 && number != 0 ? (uint16_t)number : (uint16_t)ldns_get_rr_type_by_name(text);
    if (*type == 0)
        return PARSE_ERROR(l, "unknown record type '%.*s'; the syntax is: [name] [TTL] [IN] TYPE data", WORD_ARGS(w));
    if (zone_type_is_meta(*type))
        return PARSE_ERROR(l, "type '%.*s' is only valid in queries, not in zone data", WORD_ARGS(w));
    const struct zone_type *row = zone_type_find(*type);
    return row != NULL && row->error != NULL ? PARSE_ERROR(l, "%s", row->error) : 0;
}

/* ── RDATA ── */

/* Validates the numbers and names in RDATA text, up to the first field that may span several words. */
static int check_fields(const struct zone_parser *l, const ldns_rr_descriptor *d, const char *data)
{
    struct zone_word w;
    uint64_t number;
    uint32_t period_s;
    for (size_t i = 0; i < ldns_rr_descriptor_maximum(d) && zone_word_next(&data, &w); i++) {
        uint64_t max = 0;
        switch (ldns_rr_descriptor_field_type(d, i)) {
        case LDNS_RDF_TYPE_INT8:
            max = UINT8_MAX;
            break;
        case LDNS_RDF_TYPE_INT16:
            max = UINT16_MAX;
            break;
        case LDNS_RDF_TYPE_INT32:
            max = UINT32_MAX;
            break;
        case LDNS_RDF_TYPE_PERIOD:
            if (zone_word_ttl(&w, &period_s) != 0)
                return PARSE_ERROR(l,
                                   "invalid time '%.*s': expected 0 to 2147483647 seconds, or a duration such as 1h30m",
                                   WORD_ARGS(&w));
            break;
        case LDNS_RDF_TYPE_DNAME:
            if (w.at[0] == '"')
                return PARSE_ERROR(l, "a domain name must not be quoted: %.*s", WORD_ARGS(&w));
            break;
        case LDNS_RDF_TYPE_STR:
        case LDNS_RDF_TYPE_TAG:
        case LDNS_RDF_TYPE_A:
        case LDNS_RDF_TYPE_AAAA:
        case LDNS_RDF_TYPE_CERT_ALG:
        case LDNS_RDF_TYPE_ALG:
            break;
        default:
            return 0; /* This field may span several words, so later fields cannot be located. */
        }
        if (max != 0 && zone_word_number(&w, max, &number) != 0)
            return PARSE_ERROR(l, "invalid number '%.*s': expected 0 to %llu", WORD_ARGS(&w), (unsigned long long)max);
    }
    return 0;
}

/* Parses generic RDATA (RFC 3597 section 5): a length and hexadecimal bytes. `data` starts after the `\#`. */
static int read_generic(const struct zone_parser *l, const char *data, struct buf *rdata)
{
    struct zone_word w;
    uint64_t len;
    if (!zone_word_next(&data, &w) || zone_word_number(&w, RDATA_MAX, &len) != 0)
        return PARSE_ERROR(l, "\\# must be followed by the RDATA length, 0 to 65535");
    unsigned byte = 1; /* Accumulates hex digits after a sentinel bit, which exceeds 0xff after two digits. */
    for (; *data != '\0'; data++) {
        static const char hex[] = "0123456789abcdef";
        const char *digit = strchr(hex, *data >= 'A' && *data <= 'F' ? *data | 0x20 : *data);
        if (*data == ' ')
            continue;
        if (digit == NULL)
            return PARSE_ERROR(l, "invalid hexadecimal digit '%c'", *data);
        byte = byte << 4 | (unsigned)(digit - hex);
        if (byte > 0xff) {
            buf_putc(rdata, (char)byte);
            byte = 1;
        }
    }
    if (!rdata->failed && (rdata->len != len || byte != 1))
        return PARSE_ERROR(l, "\\# declares %llu bytes, but the data has %zu%s", (unsigned long long)len, rdata->len,
                           byte != 1 ? " and a half" : "");
    return 0;
}

static int rdata_error(const struct zone_parser *l, uint16_t type, const char *reason)
{
    const struct zone_type *row = zone_type_find(type);
    char name[16];
    snprintf(name, sizeof(name), "TYPE%u", type);
    const ldns_rr_descriptor *d = ldns_rr_descript(type);
    const char *type_name = d->_name != NULL ? d->_name : name;
    if (row != NULL)
        return PARSE_ERROR(l, "invalid %s record data (%s); example: %s", type_name, reason, row->example);
    return PARSE_ERROR(l, "invalid %s record data: %s", type_name, reason);
}

/* Parses RDATA with ldns, by wrapping it in a record with a dummy owner, TTL and class. */
static ldns_status parse_data(const struct zone_parser *l, uint16_t type, const char *data, ldns_rr **rr)
{
    struct buf text;
    ldns_rdf *origin = ldns_rdf_new_frm_data(LDNS_RDF_TYPE_DNAME, l->origin.len, l->origin.wire);
    ldns_status status = LDNS_STATUS_MEM_ERR;
    buf_init(&text, 0);
    buf_printf(&text, ". 0 IN TYPE%u %s", type, data);
    if (origin != NULL && !text.failed)
        status = ldns_rr_new_frm_str(rr, buf_cstr(&text), 0, origin, NULL);
    ldns_rdf_deep_free(origin);
    buf_fini(&text);
    return status;
}

static int read_data(const struct zone_parser *l, uint16_t type, const char *data, struct buf *rdata)
{
    struct zone_word w;
    const char *rest = data;
    if (zone_word_next(&rest, &w) && zone_word_is(&w, "\\#"))
        return read_generic(l, rest, rdata);
    if (strlen(data) > LDNS_TEXT_MAX)
        return rdata_error(l, type, "over 65000 characters");
    int rc = check_fields(l, ldns_rr_descript(type), data);
    if (rc != 0)
        return rc;
    ldns_rr *rr = NULL;
    ldns_status status = parse_data(l, type, data, &rr);
    if (status == LDNS_STATUS_MEM_ERR)
        return no_memory(l);
    if (status != LDNS_STATUS_OK)
        return rdata_error(l, type, ldns_get_errorstr_by_id(status));
    for (size_t i = 0; i < ldns_rr_rd_count(rr); i++)
        buf_append(rdata, ldns_rdf_data(ldns_rr_rdf(rr, i)), ldns_rdf_size(ldns_rr_rdf(rr, i)));
    ldns_rr_free(rr);
    return 0;
}

/* ── lines ── */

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
            if (zone_word_ttl(&w, ttl_s) != 0)
                return PARSE_ERROR(l,
                                   "invalid TTL '%.*s': expected 0 to 2147483647 seconds, or a duration such as 1h30m",
                                   WORD_ARGS(&w));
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

    struct zone_record record = {.owner = l->owner, .ttl_s = l->ttl_s, .line = l->line};
    int rc = read_head(l, &at, &record.ttl_s, &record.type);
    if (rc == 0)
        rc = check_owner_name(l, record.type);
    if (rc != 0)
        return rc;

    struct buf rdata;
    buf_init(&rdata, RDATA_MAX);
    rc = read_data(l, record.type, at, &rdata);
    if (rc == 0 && rdata.failed)
        rc = rdata.len == RDATA_MAX ? rdata_error(l, record.type, "over 65535 bytes") : no_memory(l);
    const uint8_t *wire = (const uint8_t *)buf_cstr(&rdata);
    if (rc == 0 && !zone_rdata_is_valid(record.type, wire, rdata.len))
        rc = rdata_error(l, record.type, "inconsistent lengths or a duplicate key");
    record.len = (uint16_t)rdata.len;
    if (rc == 0 && zone_records_add(&l->records, &record, wire) != 0)
        rc = no_memory(l);
    buf_fini(&rdata);
    return rc;
}

static int read_directive(struct zone_parser *l, const char *at)
{
    struct zone_word name, value, more;
    zone_word_next(&at, &name);
    if (zone_word_is(&name, "$INCLUDE"))
        return PARSE_ERROR(l, "$INCLUDE is not supported; put the records into this file");
    if (zone_word_is(&name, "$GENERATE"))
        return PARSE_ERROR(l, "$GENERATE is not supported; list each record");
    bool is_ttl = zone_word_is(&name, "$TTL");
    if (!is_ttl && !zone_word_is(&name, "$ORIGIN"))
        return PARSE_ERROR(l, "unknown directive %.*s; only $TTL and $ORIGIN are supported", WORD_ARGS(&name));
    if (!zone_word_next(&at, &value) || zone_word_next(&at, &more))
        return PARSE_ERROR(l, "%.*s requires exactly one value", WORD_ARGS(&name));
    if (!is_ttl) {
        struct dns_name origin;
        int rc = read_name(l, &value, &origin);
        if (rc == 0)
            l->origin = origin;
        return rc;
    }
    if (zone_word_ttl(&value, &l->ttl_s) != 0)
        return PARSE_ERROR(l, "invalid TTL '%.*s': expected 0 to 2147483647 seconds, or a duration such as 1h30m",
                           WORD_ARGS(&value));
    return 0;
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

int zone_parse(const char *text, size_t len, const char *file_name, const struct dns_name *apex, uint32_t default_ttl,
               struct zone **out, struct err *e)
{
    struct zone_text t;
    struct zone_parser *l = calloc(1, sizeof(*l));
    if (l == NULL)
        return err_set(e, ERR_NOMEM, "%.80s: %s", file_name, err_string(ERR_NOMEM));
    *l = (struct zone_parser){.file_name = file_name, .e = e, .apex = *apex, .origin = *apex, .ttl_s = default_ttl};
    dns_name_fold_exact(&l->apex);
    zone_records_init(&l->records);
    zone_text_init(&t, text, len);
    int rc = read_lines(l, &t);
    if (rc == 0)
        rc = zone_records_build(&l->records, &l->apex, file_name, out, e);
    zone_text_fini(&t);
    zone_records_fini(&l->records);
    free(l);
    return rc;
}
