/* ldns describes the fields of each type and converts them, one field at a time. Its parser for whole records is not
 * used, because it splits words differently from BIND and NSD.
 *
 * ldns is too permissive: it wraps large numbers (`MX 70000` becomes 4464), ignores trailing text and pads an odd
 * number of hexadecimal digits. The text of a field is therefore validated first, and the wire format afterwards. */
#include "dns/zone_rdata.h"

#include <ldns/ldns.h>
#include <regex.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/text/ascii.h"
#include "dns/proto.h"
#include "dns/wire.h"
#include "dns/zone_type.h"

#define RDATA_MAX 65535

static bool is_absolute(const char *text, size_t len)
{
    size_t n_backslashes = 0;
    if (len == 0 || text[len - 1] != '.')
        return false;
    while (n_backslashes + 1 < len && text[len - 2 - n_backslashes] == '\\')
        n_backslashes++;
    return n_backslashes % 2 == 0;
}

int zone_name_parse(const struct zone_word *w, const struct dns_name *origin, struct dns_name *out, struct err *e)
{
    char text[DNS_NAME_TEXT_MAX];
    struct dns_name name;
    if (zone_word_is(w, "@")) {
        *out = *origin;
        return 0;
    }
    size_t len = 0;
    const struct zone_word bare = zone_word_unquote(*w);
    for (size_t i = 0; i < bare.len; i++) {
        if (len + 3 > sizeof(text))
            return err_set(e, ERR_FORMAT, "the name exceeds 255 bytes");
        if (bare.at[i] == ' ' || bare.at[i] == '\\') /* A quoted name may contain unescaped spaces. */
            text[len++] = '\\';
        i += bare.at[i] == '\\';
        text[len++] = bare.at[i];
    }
    text[len] = '\0';
    if (dns_name_parse(text, &name, e) != 0)
        return ERR_FORMAT;
    if (!is_absolute(text, len)) {
        size_t head = (size_t)name.len - 1;
        if (head + origin->len > DNS_NAME_MAX)
            return err_set(e, ERR_FORMAT, "name '%.*s' with its origin exceeds 255 bytes", WORD_ARGS(w));
        memcpy(name.wire + head, origin->wire, origin->len);
        name.len = (uint8_t)(head + origin->len);
    }
    *out = name;
    return 0;
}

int zone_type_parse(const struct zone_word *w, uint16_t *type, struct err *e)
{
    char text[32] = "";
    uint64_t number = 0;
    if (w->len < sizeof(text))
        memcpy(text, w->at, w->len);
    if (strncasecmp(text, "TYPE", 4) != 0)
        number = zone_type_by_name(text);
    else if (zone_word_number(&(struct zone_word){w->at + 4, w->len - 4}, UINT16_MAX, &number) != 0)
        return err_set(e, ERR_FORMAT, "invalid record type '%.*s': expected TYPE1 to TYPE65535", WORD_ARGS(w));
    *type = (uint16_t)number;
    return number != 0 ? 0 : err_set(e, ERR_FORMAT, "unknown record type '%.*s'", WORD_ARGS(w));
}

/* ── fields ── */

struct rdata_parser {
    const char *at;        /* The text after `word`. */
    struct zone_word word; /* The first word of the current field. */
    const struct dns_name *origin;
    struct buf text; /* The current field, as it is passed to ldns. */
    struct buf *out;
    struct err reason;
};

#define FIELD_ERROR(p, ...) err_set(&(p)->reason, ERR_FORMAT, __VA_ARGS__)

#define ANGLE(below, max) "(0*" below " 0*[0-5]?[0-9] 0*[0-5]?[0-9](\\.[0-9]{0,3})?|" max " 0+ 0+(\\.0*)?)"
#define METERS            "[0-9]{1,8}(\\.[0-9]{0,2})?m?"

/* Returns the POSIX extended regular expression for a field whose syntax ldns does not check, otherwise NULL. */
static const char *pattern_of(ldns_rdf_type field)
{
    switch (field) {
    case LDNS_RDF_TYPE_LOC: /* RFC 1876 section 3 */
        return "^" ANGLE("[0-8]?[0-9]", "90") " [NS] " ANGLE("(1[0-7]|[0-9])?[0-9]", "180") " [EW] [-+]?" METERS
                                                                                            "( " METERS "){0,3}$";
    case LDNS_RDF_TYPE_NSAP: /* RFC 1706 section 7 */
        return "^0x((\\.*[0-9a-fA-F]){2})+\\.*$";
    case LDNS_RDF_TYPE_APL: /* RFC 3123 section 5 */
        return "^!?(1:[0-9.]+/0*([12]?[0-9]|3[0-2])|2:[0-9a-fA-F:.]+/0*((1[01]|[0-9])?[0-9]|12[0-8]))$";
    default:
        return NULL;
    }
}

static int check_pattern(const char *pattern, const char *text)
{
    regex_t compiled;
    if (regcomp(&compiled, pattern, REG_EXTENDED | REG_NOSUB) != 0)
        return ERR_NOMEM;
    int rc = regexec(&compiled, text, 0, NULL, 0) == 0 ? 0 : ERR_FORMAT;
    regfree(&compiled);
    return rc;
}

/* Converts p->text with ldns. */
static int convert(struct rdata_parser *p, ldns_rdf_type field)
{
    const char *text = buf_cstr(&p->text), *pattern = pattern_of(field);
    int rc = pattern != NULL ? check_pattern(pattern, text) : 0;
    if (rc == ERR_NOMEM || p->text.failed)
        return ERR_NOMEM;
    if (field == LDNS_RDF_TYPE_B64 && p->text.len % 4 != 0)
        rc = ERR_FORMAT;
    ldns_rdf *rdf = rc == 0 ? ldns_rdf_new_frm_str(field, text) : NULL;
    if (rdf == NULL && field == LDNS_RDF_TYPE_STR && p->text.len > UINT8_MAX)
        return FIELD_ERROR(p, "a string exceeds 255 bytes; split it into several quoted strings");
    if (rdf == NULL)
        return FIELD_ERROR(p, "invalid value '%.60s'", text);
    if (ldns_rdf_size(rdf) > 0)
        buf_append(p->out, ldns_rdf_data(rdf), ldns_rdf_size(rdf));
    ldns_rdf_deep_free(rdf);
    return 0;
}

static int read_word(struct rdata_parser *p, ldns_rdf_type field, struct zone_word w)
{
    buf_append(&p->text, w.at, w.len);
    return convert(p, field);
}

static int check_number(struct rdata_parser *p, struct zone_word w, uint64_t max)
{
    uint64_t number;
    if (zone_word_number(&w, max, &number) != 0)
        return FIELD_ERROR(p, "invalid number '%.*s': expected 0 to %llu", WORD_ARGS(&w), (unsigned long long)max);
    return 0;
}

/* Reads a number, or a mnemonic if the field has any. */
static int read_number(struct rdata_parser *p, ldns_rdf_type field, ldns_rdf_type integer, uint64_t max)
{
    if (field != integer && ascii_is_letter(p->word.at[0]))
        return read_word(p, field, p->word);
    return check_number(p, p->word, max) != 0 ? ERR_FORMAT : read_word(p, integer, p->word);
}

static int read_period(struct rdata_parser *p)
{
    uint32_t period_s;
    if (zone_word_ttl(&p->word, &period_s) != 0)
        return FIELD_ERROR(p, "invalid time '%.*s': expected seconds, or a duration such as 1h30m",
                           WORD_ARGS(&p->word));
    buf_printf(&p->text, "%u", period_s);
    return convert(p, LDNS_RDF_TYPE_INT32);
}

static int read_name(struct rdata_parser *p)
{
    struct dns_name name = {.len = 0};
    int rc = zone_name_parse(&p->word, p->origin, &name, &p->reason);
    buf_append(p->out, name.wire, name.len);
    return rc;
}

/* Reads hexadecimal digits from `at` to the end of the line. */
static int read_hex(struct rdata_parser *p, const char *at)
{
    unsigned byte = 1; /* Accumulates digits after a sentinel bit, which exceeds 0xff after two digits. */
    for (p->at = at; *p->at != '\0'; p->at++) {
        if (*p->at == ' ')
            continue;
        if (ascii_hex_value(*p->at) < 0)
            return FIELD_ERROR(p, "invalid hexadecimal digit '%c'", *p->at);
        byte = byte << 4 | (unsigned)ascii_hex_value(*p->at);
        if (byte > 0xff) {
            buf_putc(p->out, (char)byte);
            byte = 1;
        }
    }
    return byte == 1 ? 0 : FIELD_ERROR(p, "odd number of hexadecimal digits");
}

/* Reads `n` hexadecimal groups of `size` bytes, such as a MAC address. ldns would require leading zeros. */
static int read_groups(struct rdata_parser *p, size_t n, size_t size, char separator)
{
    for (const char *at = p->word.at; n-- > 0; at++) {
        uint8_t wire[2];
        size_t digits = strspn(at, "0123456789abcdefABCDEF");
        wire_put16(wire, (uint16_t)strtoul(at, NULL, 16));
        at += digits;
        if (digits == 0 || digits > 2 * size || (n > 0 ? *at != separator : at != p->word.at + p->word.len))
            return FIELD_ERROR(p, "invalid value '%.*s'", WORD_ARGS(&p->word));
        buf_append(p->out, wire + 2 - size, size);
    }
    return 0;
}

/* Reads one type, or all remaining words as a type bitmap. */
static int read_types(struct rdata_parser *p, ldns_rdf_type field)
{
    do {
        uint16_t type = 0;
        if (zone_type_parse(&p->word, &type, &p->reason) != 0)
            return ERR_FORMAT;
        buf_printf(&p->text, "%sTYPE%u", p->text.len > 0 ? " " : "", type);
    } while (field == LDNS_RDF_TYPE_NSEC && zone_word_next(&p->at, &p->word));
    return convert(p, field);
}

/* Appends the value of alpn=, which is escaped twice (RFC 9460 appendix A.1), with the one level that ldns expects. */
static void append_alpn(struct buf *text, struct zone_word w)
{
    for (const char *at = w.at, *end = at + w.len; at < end; at++) {
        size_t outer = strncmp(at, "\\\\", 2) == 0 ? 2 : strncmp(at, "\\092", 4) == 0 ? 4 : 0;
        at += at + outer < end ? outer : 0;
        if (*at == '\\' ? *++at != ',' || outer > 0 : *at == ',' && outer > 0)
            buf_putc(text, '\\');
        buf_putc(text, *at);
    }
}

static int read_params(struct rdata_parser *p)
{
    size_t n_mandatory = 0, start = p->out->len;
    do {
        struct zone_word w = p->word;
        size_t key_len = strcspn(w.at, "= "), skip = key_len + (key_len < w.len);
        const struct zone_word key = {w.at, key_len},
                               value = zone_word_unquote((struct zone_word){w.at + skip, w.len - skip});
        w = value.len == 0 && key.len > 0 ? key : w; /* ldns accepts an empty value only without the "=". */
        if (zone_word_is(&key, "ech") && value.len % 4 != 0)
            return FIELD_ERROR(p, "invalid base64 in '%.*s'", WORD_ARGS(&w));
        if ((zone_word_is(&key, "port") || zone_word_is(&key, "key3")) && check_number(p, value, UINT16_MAX) != 0)
            return ERR_FORMAT;
        for (size_t i = 0; zone_word_is(&key, "mandatory") && i < w.len; i++)
            n_mandatory += i == 0 || w.at[i] == ',';
        buf_puts(&p->text, p->text.len > 0 ? " " : "");
        if (zone_word_is(&key, "alpn"))
            append_alpn(&p->text, w);
        else
            buf_append(&p->text, w.at, w.len);
    } while (zone_word_next(&p->at, &p->word));
    int rc = convert(p, LDNS_RDF_TYPE_SVCPARAMS);
    /* ldns removes duplicates from the list, which is the first parameter in wire format. */
    if (n_mandatory > 0 && p->out->len >= start + 4 && wire_get16(p->out->data + start + 2) != 2 * n_mandatory)
        return FIELD_ERROR(p, "mandatory= must list each key once");
    return rc;
}

/* Supplies omitted minutes and seconds, because ldns would copy them from the latitude to the longitude. */
static int read_location(struct rdata_parser *p)
{
    size_t n = 0;
    do {
        for (; n < 8 && n % 4 != 0 && n % 4 != 3 && ascii_is_letter(p->word.at[0]); n++)
            buf_puts(&p->text, " 0");
        buf_printf(&p->text, "%s%.*s", n++ > 0 ? " " : "", (int)p->word.len, p->word.at);
    } while (zone_word_next(&p->at, &p->word));
    return convert(p, LDNS_RDF_TYPE_LOC);
}

/* Reads the protocol and ports of a WKS record. ldns converts an unknown name to 0. */
static int read_services(struct rdata_parser *p)
{
    bool has_zero = false;
    do {
        if (!ascii_is_letter(p->word.at[0]) && check_number(p, p->word, p->text.len == 0 ? UINT8_MAX : UINT16_MAX) != 0)
            return ERR_FORMAT;
        has_zero |= p->word.at[0] == '0';
        buf_printf(&p->text, "%.*s ", (int)p->word.len, p->word.at);
    } while (zone_word_next(&p->at, &p->word));
    int rc = convert(p, LDNS_RDF_TYPE_WKS);
    if (!has_zero && p->out->len > 5 && (p->out->data[4] == 0 || (p->out->data[5] & 0x80) != 0))
        return FIELD_ERROR(p, "unknown protocol or service in '%.60s'; use numbers", buf_cstr(&p->text));
    return rc;
}

static int read_string(struct rdata_parser *p, ldns_rdf_type field)
{
    for (size_t i = 1; p->word.at[0] != '"' && i < p->word.len; i++) {
        if (p->word.at[i - 1] == '=' && p->word.at[i] == '"') { /* Outside SvcParams, key="value" is two strings. */
            p->word.len = i;
            p->at = p->word.at + i;
        }
    }
    return read_word(p, field, zone_word_unquote(p->word));
}

/* Reads a field of up to `n_words` words. */
static int read_words(struct rdata_parser *p, ldns_rdf_type field, const char *separator, size_t n_words)
{
    do {
        buf_printf(&p->text, "%s%.*s", p->text.len > 0 ? separator : "", (int)p->word.len, p->word.at);
    } while (--n_words > 0 && zone_word_next(&p->at, &p->word));
    return convert(p, field);
}

/* Reads the gateway of an IPSECKEY record, whose second field gives its format (RFC 4025 section 2.3). */
static int read_gateway(struct rdata_parser *p)
{
    uint8_t format = p->out->data[1];
    if (format == 1 || format == 2)
        return read_word(p, format == 1 ? LDNS_RDF_TYPE_A : LDNS_RDF_TYPE_AAAA, p->word);
    if (format == 3)
        return read_name(p);
    return format == 0 && zone_word_is(&p->word, ".") ? 0 : FIELD_ERROR(p, "invalid gateway for type %u", format);
}

static int read_field(struct rdata_parser *p, ldns_rdf_type field)
{
    switch (field) {
    case LDNS_RDF_TYPE_NONE:
        return FIELD_ERROR(p, "unexpected '%.*s' after the last field", WORD_ARGS(&p->word));
    case LDNS_RDF_TYPE_UNKNOWN:
        return FIELD_ERROR(p, "this type requires the syntax \\# LENGTH HEX");
    case LDNS_RDF_TYPE_PERIOD:
        return read_period(p);
    case LDNS_RDF_TYPE_DNAME:
        return read_name(p);
    case LDNS_RDF_TYPE_STR:
    case LDNS_RDF_TYPE_LONG_STR:
        return read_string(p, field);
    case LDNS_RDF_TYPE_HEX:
        return read_hex(p, p->word.at);
    case LDNS_RDF_TYPE_TYPE:
    case LDNS_RDF_TYPE_NSEC:
        return read_types(p, field);
    case LDNS_RDF_TYPE_B64:
        return read_words(p, field, "", SIZE_MAX);
    case LDNS_RDF_TYPE_LOC:
        return read_location(p);
    case LDNS_RDF_TYPE_WKS:
        return read_services(p);
    case LDNS_RDF_TYPE_SVCPARAMS:
        return read_params(p);
    case LDNS_RDF_TYPE_EUI48:
    case LDNS_RDF_TYPE_EUI64:
        return read_groups(p, field == LDNS_RDF_TYPE_EUI48 ? 6 : 8, 1, '-');
    case LDNS_RDF_TYPE_ILNP64:
        return read_groups(p, 4, 2, ':');
    case LDNS_RDF_TYPE_HIP:
        return read_words(p, field, " ", 3);
    case LDNS_RDF_TYPE_IPSECKEY:
        return read_gateway(p);
    case LDNS_RDF_TYPE_INT8:
    case LDNS_RDF_TYPE_ALG:
        return read_number(p, field, LDNS_RDF_TYPE_INT8, UINT8_MAX);
    case LDNS_RDF_TYPE_INT16:
    case LDNS_RDF_TYPE_CERT_ALG:
        return read_number(p, field, LDNS_RDF_TYPE_INT16, UINT16_MAX);
    case LDNS_RDF_TYPE_INT32:
        return read_number(p, field, field, UINT32_MAX);
    case LDNS_RDF_TYPE_TIME: /* Seconds or a date (RFC 4034 section 3.2). */
        if (check_number(p, p->word, p->word.len == strlen("YYYYMMDDHHmmSS") ? 99991231235959 : UINT32_MAX) != 0)
            return ERR_FORMAT;
        return read_word(p, field, p->word);
    default:
        return read_word(p, field, p->word);
    }
}

/* ── RDATA ── */

/* Parses generic RDATA (RFC 3597 section 5): a length and hexadecimal bytes after the `\#`. */
static int read_generic(struct rdata_parser *p)
{
    uint64_t len;
    if (!zone_word_next(&p->at, &p->word) || zone_word_number(&p->word, RDATA_MAX, &len) != 0)
        return FIELD_ERROR(p, "\\# must be followed by the RDATA length, 0 to 65535");
    int rc = read_hex(p, p->at);
    if (rc == 0 && p->out->len != len)
        return FIELD_ERROR(p, "\\# declares %llu bytes, but the data has %zu", (unsigned long long)len, p->out->len);
    return rc;
}

static int read_fields(struct rdata_parser *p, uint16_t type)
{
    size_t n = 0;
    for (; !p->out->failed && zone_word_next(&p->at, &p->word); n++) {
        if (n == 0 && zone_word_is(&p->word, "\\#") && (type != DNS_TXT || ascii_is_digit(p->at[strspn(p->at, " ")])))
            return read_generic(p);
        buf_reset(&p->text);
        int rc = read_field(p, zone_type_field(type, n));
        if (rc != 0)
            return rc;
    }
    if (p->out->len > RDATA_MAX)
        return FIELD_ERROR(p, "the data exceeds 65535 bytes");
    return n < zone_type_min_fields(type) ? FIELD_ERROR(p, "field %zu is missing", n + 1) : 0;
}

int zone_rdata_parse(uint16_t type, const char *text, const struct dns_name *origin, struct buf *out, struct err *e)
{
    struct rdata_parser p = {.at = text, .origin = origin, .out = out};
    buf_init(&p.text, 0);
    int rc = read_fields(&p, type);
    buf_fini(&p.text);
    const uint8_t *wire = (const uint8_t *)buf_cstr(out);
    if (rc == ERR_NOMEM || out->failed)
        return ERR_NOMEM;
    const char *reason = rc != 0 ? p.reason.text : zone_rdata_check(type, wire, out->len);
    if (reason == NULL)
        return 0;
    const char *example = zone_type_example(type);
    char *name = ldns_rr_type2str(type);
    rc = name == NULL ? ERR_NOMEM
                      : err_set(e, ERR_FORMAT, "invalid %s record data: %s%s%s", name, reason,
                                example[0] != '\0' ? "; example: " : "", example);
    free(name);
    return rc;
}
