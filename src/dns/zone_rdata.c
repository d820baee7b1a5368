/* Converts the names, types and RDATA in a zone file from text to wire format.
 *
 * ldns describes the fields of each type and converts them, one field at a time. Its parser for whole records is not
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

#include "base/array.h"
#include "base/compat.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/number.h"
#include "base/text/typed.h"
#include "base/text/visible.h"
#include "dns/proto.h"
#include "dns/wire.h"
#include "dns/zone_type.h"

#define RDATA_MAX    65535
#define BASE64_GROUP 4 /* Base64 text is padded to a multiple of this length. */

/* Returns true if the name ends with a dot that is not escaped. */
static bool is_absolute(const char *text, size_t len)
{
    size_t n_backslashes = 0;
    if (len == 0 || text[len - 1] != '.')
        return false;
    while (n_backslashes + 1 < len && text[len - 2 - n_backslashes] == '\\')
        n_backslashes++;
    return n_backslashes % 2 == 0;
}

/* Other name servers load any bytes, so only what is hardly meant is refused: invisible and look-alike characters, and
 * the punctuation of a list. The first label of a DNS-SD instance is free text (RFC 6763 section 4.1.1). */
static int vet_name(const char *text, struct err *e)
{
    char shown[DNS_NAME_TEXT_MAX];
    struct err reason;
    const char *dot = strchr(text, '.');
    if (dot != NULL && dot[1] == '_' && text[0] != '_')
        text = dot;
    visible_copy(shown, sizeof(shown), text);
    bool has_stray = strcmp(shown, text) != 0 || strpbrk(text, ",'") != NULL;
    if (!has_stray || typed_name_check(text, strlen(text), "\\*/=:+@$", "name", &reason) == 0)
        return 0;
    return err_set(e, ERR_FORMAT, "%s; if it is meant, write it as \\DDD", reason.text);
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
        if (len + 3 > sizeof(text)) /* A backslash, a character and the final NUL must fit. */
            return err_set(e, ERR_FORMAT, "the name exceeds 255 bytes");
        if (bare.at[i] == '\\') /* Copy an escape as it is. */
            text[len++] = bare.at[i++];
        else if (bare.at[i] == ' ') /* A quoted name may contain unescaped spaces. */
            text[len++] = '\\';
        text[len++] = bare.at[i];
    }
    text[len] = '\0';
    if (dns_name_parse(text, &name, e) != 0 || vet_name(text, e) != 0)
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
    const size_t prefix_len = strlen("TYPE");
    if (strncasecmp(text, "TYPE", prefix_len) == 0) {
        const struct zone_word digits = {w->at + prefix_len, w->len - prefix_len};
        if (!number_parse_bytes(digits.at, digits.len, 0, UINT16_MAX, &number))
            return err_set(e, ERR_FORMAT, "invalid record type '%.*s': expected TYPE1 to TYPE65535", WORD_ARGS(w));
    } else {
        number = zone_type_by_name(text);
    }
    *type = (uint16_t)number;
    if (number == 0)
        return err_set(e, ERR_FORMAT, "unknown record type '%.*s'", WORD_ARGS(w));
    return 0;
}

/* ── fields: a read_ function appends one field to p->out, and returns 0, ERR_NOMEM, or ERR_FORMAT with p->reason ── */

struct rdata_parser {
    const char *at;        /* The text after `word`. */
    struct zone_word word; /* The first word of the current field. */
    const struct dns_name *origin;
    struct buf text; /* The current field, as it is passed to ldns. */
    struct buf *out;
    struct err reason;
};

#define FIELD_ERROR(p, ...) err_set(&(p)->reason, ERR_FORMAT, __VA_ARGS__)

/* Moves on to the next word. Returns false at the end of the line. */
static bool next_word(struct rdata_parser *p)
{
    return zone_word_next(&p->at, &p->word);
}

/* Decimal numbers from 0 to a limit, with any leading zeros. */
#define UP_TO_32  "0*([12]?[0-9]|3[0-2])"
#define UP_TO_59  "0*[0-5]?[0-9]"
#define UP_TO_89  "0*[0-8]?[0-9]"
#define UP_TO_128 "0*((1[01]|[0-9])?[0-9]|12[0-8])"
#define UP_TO_179 "0*(1[0-7]|[0-9])?[0-9]"

/* LOC (RFC 1876 section 3), such as "52 22 23.000 N 4 53 32.000 E -2.00m 1m 10000m 10m". */
#define ARC_FRACTION  " " UP_TO_59 " " UP_TO_59 "(\\.[0-9]{0,3})?" /* Minutes and seconds. */
#define ZERO_FRACTION " 0+ 0+(\\.0*)?"
#define LATITUDE      "(" UP_TO_89 ARC_FRACTION "|90" ZERO_FRACTION ") [NS]"
#define LONGITUDE     "(" UP_TO_179 ARC_FRACTION "|180" ZERO_FRACTION ") [EW]"
#define METERS        "[0-9]{1,8}(\\.[0-9]{0,2})?m?"
#define ALTITUDE      "[-+]?" METERS
#define PRECISIONS    "( " METERS "){0,3}" /* The size, and the horizontal and vertical precision. */

/* NSAP (RFC 1706 section 7), such as "0x47.0005.80": whole bytes, with dots anywhere. */
#define NSAP_BYTE "(\\.*[0-9a-fA-F]){2}"

/* APL (RFC 3123 section 5), such as "!1:192.0.2.0/24". ldns checks the addresses. */
#define APL_V4 "1:[0-9.]+/" UP_TO_32
#define APL_V6 "2:[0-9a-fA-F:.]+/" UP_TO_128

/* Returns the POSIX extended regular expression for a field whose syntax ldns does not check, otherwise NULL. */
static const char *pattern_of(ldns_rdf_type field)
{
    switch (field) {
    case LDNS_RDF_TYPE_LOC:
        return "^" LATITUDE " " LONGITUDE " " ALTITUDE PRECISIONS "$";
    case LDNS_RDF_TYPE_NSAP:
        return "^0x(" NSAP_BYTE ")+\\.*$";
    case LDNS_RDF_TYPE_APL:
        return "^!?(" APL_V4 "|" APL_V6 ")$";
    default:
        return NULL;
    }
}

/* Checks what ldns would not check in the text of a field. Returns 0, ERR_FORMAT or ERR_NOMEM. */
static int check_syntax(ldns_rdf_type field, const char *text)
{
    if (field == LDNS_RDF_TYPE_B64 && strlen(text) % BASE64_GROUP != 0)
        return ERR_FORMAT;
    const char *pattern = pattern_of(field);
    if (pattern == NULL)
        return 0;
    regex_t compiled;
    if (regcomp(&compiled, pattern, REG_EXTENDED | REG_NOSUB) != 0)
        return ERR_NOMEM;
    bool is_match = regexec(&compiled, text, 0, NULL, 0) == 0;
    regfree(&compiled);
    return is_match ? 0 : ERR_FORMAT;
}

/* Converts p->text with ldns, and appends the result to p->out. Returns 0, ERR_NOMEM, or ERR_FORMAT with p->reason. */
static int append_converted(struct rdata_parser *p, ldns_rdf_type field)
{
    const char *text = buf_cstr(&p->text);
    int rc = check_syntax(field, text);
    if (rc == ERR_NOMEM)
        return rc;
    ldns_rdf *rdf = NULL;
    if (rc == 0)
        rdf = ldns_rdf_new_frm_str(field, text);
    if (rdf == NULL) {
        if (field == LDNS_RDF_TYPE_STR && p->text.len > UINT8_MAX)
            return FIELD_ERROR(p, "a string exceeds 255 bytes; split it into several quoted strings");
        return FIELD_ERROR(p, "invalid value '%.60s'", text);
    }
    if (ldns_rdf_size(rdf) > 0)
        buf_append(p->out, ldns_rdf_data(rdf), ldns_rdf_size(rdf));
    ldns_rdf_deep_free(rdf);
    return 0;
}

/* Converts the word `w` as a field of this format, and appends its wire form to p->out. The scratch buffer p->text must
 * be empty. Returns 0, ERR_NOMEM, or ERR_FORMAT with p->reason. */
static int read_word(struct rdata_parser *p, ldns_rdf_type field, struct zone_word w)
{
    buf_append(&p->text, w.at, w.len);
    return append_converted(p, field);
}

/* Returns 0 if the word is a decimal number up to `max`, or else ERR_FORMAT with p->reason. */
static int check_number(struct rdata_parser *p, struct zone_word w, uint64_t max)
{
    uint64_t number;
    if (!number_parse_bytes(w.at, w.len, 0, max, &number))
        return FIELD_ERROR(p, "invalid number '%.*s': expected 0 to %llu", WORD_ARGS(&w), (unsigned long long)max);
    return 0;
}

/* Appends the current word to p->out as a number up to `max` in the ldns format `integer`. If `field` is another
 * format, such as an algorithm, its mnemonics are accepted too. */
static int read_number(struct rdata_parser *p, ldns_rdf_type field, ldns_rdf_type integer, uint64_t max)
{
    if (field != integer && ascii_is_letter(p->word.at[0]))
        return read_word(p, field, p->word);
    if (check_number(p, p->word, max) != 0)
        return ERR_FORMAT;
    return read_word(p, integer, p->word);
}

/* Appends the current word, a time in seconds or a duration such as 1h30m, to p->out as 32-bit seconds. The scratch
 * buffer p->text must be empty. Returns 0, ERR_NOMEM, or ERR_FORMAT with p->reason. */
static int read_period(struct rdata_parser *p)
{
    uint32_t period_s;
    if (zone_word_ttl(&p->word, &period_s) != 0)
        return FIELD_ERROR(p, "invalid time '%.*s': expected seconds, or a duration such as 1h30m",
                           WORD_ARGS(&p->word));
    buf_printf(&p->text, "%u", period_s);
    return append_converted(p, LDNS_RDF_TYPE_INT32);
}

/* Appends the current word to p->out as an uncompressed name. A relative name gets the origin. */
static int read_name(struct rdata_parser *p)
{
    struct dns_name name = {.len = 0};
    int rc = zone_name_parse(&p->word, p->origin, &name, &p->reason);
    buf_append(p->out, name.wire, name.len);
    return rc;
}

/* Decodes the hexadecimal digits from `at` to the end of the line, ignoring spaces, and appends the bytes to p->out. */
static int read_hex(struct rdata_parser *p, const char *at)
{
    int high = -1; /* The first digit of the current byte, once it has been read. */
    for (p->at = at; *p->at != '\0'; p->at++) {
        if (*p->at == ' ')
            continue;
        int digit = ascii_hex_value(*p->at);
        if (digit < 0)
            return FIELD_ERROR(p, "invalid hexadecimal digit '%c'", *p->at);
        if (high < 0) {
            high = digit;
        } else {
            buf_putc(p->out, (char)(high << 4 | digit));
            high = -1;
        }
    }
    if (high >= 0)
        return FIELD_ERROR(p, "odd number of hexadecimal digits");
    return 0;
}

/* Appends the current word, `n` hexadecimal groups of `size` bytes (1 or 2) as in a MAC address, to p->out. ldns would
 * require leading zeros. Returns 0 or ERR_FORMAT. */
static int read_groups(struct rdata_parser *p, size_t n, size_t size, char separator)
{
    const char *at = p->word.at;
    const char *word_end = at + p->word.len;
    for (size_t i = 0; i < n; i++) {
        size_t n_digits = strspn(at, "0123456789abcdefABCDEF");
        const char *group_end = at + n_digits;
        bool is_last = i + 1 == n;
        bool is_terminated = is_last ? group_end == word_end : *group_end == separator;
        if (n_digits == 0 || n_digits > 2 * size || !is_terminated)
            return FIELD_ERROR(p, "invalid value '%.*s'", WORD_ARGS(&p->word));
        uint8_t wire[2];
        wire_put16(wire, (uint16_t)strtoul(at, NULL, 16));
        buf_append(p->out, wire + sizeof(wire) - size, size);
        at = group_end + 1;
    }
    return 0;
}

/* Appends the current word to p->out as a record type or, for LDNS_RDF_TYPE_NSEC, all remaining words as a type bitmap.
 * The scratch buffer p->text must be empty. Returns 0, ERR_NOMEM or ERR_FORMAT. */
static int read_types(struct rdata_parser *p, ldns_rdf_type field)
{
    do {
        uint16_t type = 0;
        if (zone_type_parse(&p->word, &type, &p->reason) != 0)
            return ERR_FORMAT;
        buf_separate(&p->text, " ");
        buf_printf(&p->text, "TYPE%u", type);
    } while (field == LDNS_RDF_TYPE_NSEC && next_word(p));
    return append_converted(p, field);
}

/* Returns the length of the escaped backslash at `at`, which is \\ or \092. Returns 0 if there is none, or if nothing
 * follows it before `end`. */
static size_t escaped_backslash_len(const char *at, const char *end)
{
    static const char *const spellings[] = {"\\\\", "\\092"};
    for (size_t i = 0; i < ARRAY_LEN(spellings); i++) {
        size_t len = strlen(spellings[i]);
        if (len < (size_t)(end - at) && memcmp(at, spellings[i], len) == 0)
            return len;
    }
    return 0;
}

/* Appends an alpn= parameter in the form that ldns expects. Its value is escaped twice (RFC 9460 appendix A.1), as a
 * comma-separated list and then as a string, but ldns removes only one level of escapes:
 *
 *     zone file      ldns   meaning
 *     ,  or  \,      ,      the separator of the list
 *     \\,  or  \\\,  \,     a comma within an item
 *     \\\\           \\     a backslash within an item */
static void append_alpn(struct buf *text, struct zone_word w)
{
    const char *end = w.at + w.len;
    for (const char *at = w.at; at < end; at++) {
        size_t list_escape_len = escaped_backslash_len(at, end);
        at += list_escape_len;
        bool has_list_escape = list_escape_len > 0;
        bool has_string_escape = *at == '\\';
        if (has_string_escape)
            at++;
        bool needs_escape = *at == ',' ? has_list_escape : has_string_escape;
        if (needs_escape)
            buf_putc(text, '\\');
        buf_putc(text, *at);
    }
}

/* A SvcParam in presentation format: key, key=value or key="value". */
struct svc_param {
    struct zone_word key;
    struct zone_word value; /* Without quotes. */
};

static struct svc_param split_param(struct zone_word w)
{
    size_t key_len = strcspn(w.at, "= ");
    size_t value_at = MIN(key_len + 1, w.len);
    const struct zone_word value = {w.at + value_at, w.len - value_at};
    return (struct svc_param){.key = {w.at, key_len}, .value = zone_word_unquote(value)};
}

/* Checks the SvcParam in p->word, and appends it to p->text. */
static int append_param(struct rdata_parser *p, const struct svc_param *param)
{
    if (zone_word_is(&param->key, "ech") && param->value.len % BASE64_GROUP != 0)
        return FIELD_ERROR(p, "invalid base64 in '%.*s'", WORD_ARGS(&p->word));
    bool is_port = zone_word_is(&param->key, "port") || zone_word_is(&param->key, "key3");
    if (is_port && check_number(p, param->value, UINT16_MAX) != 0)
        return ERR_FORMAT;
    buf_separate(&p->text, " ");
    if (param->value.len == 0 && param->key.len > 0) /* ldns accepts an empty value only without the "=". */
        buf_append(&p->text, param->key.at, param->key.len);
    else if (zone_word_is(&param->key, "alpn"))
        append_alpn(&p->text, p->word);
    else
        buf_append(&p->text, p->word.at, p->word.len);
    return 0;
}

/* Returns the number of comma-separated items, which is 1 for an empty word. */
static size_t count_list_items(struct zone_word list)
{
    size_t n = 1;
    for (size_t i = 0; i < list.len; i++)
        if (list.at[i] == ',')
            n++;
    return n;
}

/* Appends the remaining words to p->out as the SvcParams of an SVCB or HTTPS record. Returns 0, ERR_NOMEM, or
 * ERR_FORMAT for an invalid parameter or a key that mandatory= lists twice. */
static int read_params(struct rdata_parser *p)
{
    size_t n_mandatory = 0;
    do {
        const struct svc_param param = split_param(p->word);
        if (append_param(p, &param) != 0)
            return ERR_FORMAT;
        if (zone_word_is(&param.key, "mandatory"))
            n_mandatory += count_list_items(param.value);
    } while (next_word(p));

    size_t start = p->out->len;
    int rc = append_converted(p, LDNS_RDF_TYPE_SVCPARAMS);
    /* ldns removes duplicates from the list. In wire format it is the first parameter: its key, its length, and then
     * the keys that it lists, two bytes each. */
    if (n_mandatory > 0 && p->out->len >= start + 4) {
        size_t list_len = wire_get16(p->out->data + start + 2);
        if (list_len != 2 * n_mandatory)
            return FIELD_ERROR(p, "mandatory= must list each key once");
    }
    return rc;
}

/* Returns true if word number `n` of a LOC record, counted from 0, holds minutes or seconds. */
static bool is_minutes_or_seconds(size_t n)
{
    enum { DEGREES, MINUTES, SECONDS, HEMISPHERE, ANGLE_WORDS };
    if (n >= 2 * ANGLE_WORDS)
        return false;
    return n % ANGLE_WORDS == MINUTES || n % ANGLE_WORDS == SECONDS;
}

/* Appends the remaining words to p->out as the data of a LOC record. Supplies omitted minutes and seconds, because ldns
 * would copy them from the latitude to the longitude. Returns 0, ERR_NOMEM or ERR_FORMAT. */
static int read_location(struct rdata_parser *p)
{
    size_t n_words = 0;
    do {
        bool is_hemisphere = ascii_is_letter(p->word.at[0]);
        for (; is_hemisphere && is_minutes_or_seconds(n_words); n_words++)
            buf_puts(&p->text, " 0");
        buf_separate(&p->text, " ");
        buf_append(&p->text, p->word.at, p->word.len);
        n_words++;
    } while (next_word(p));
    return append_converted(p, LDNS_RDF_TYPE_LOC);
}

/* Returns true if the RDATA of a WKS record has protocol 0 or lists port 0 (RFC 1035 section 3.4.2). */
static bool has_zero_service(const struct buf *rdata)
{
    enum { PROTOCOL_AT = 4, BITMAP_AT = 5, PORT_0_BIT = 0x80 };
    if (rdata->len <= BITMAP_AT)
        return false;
    return rdata->data[PROTOCOL_AT] == 0 || (rdata->data[BITMAP_AT] & PORT_0_BIT) != 0;
}

/* Appends the remaining words to p->out as the protocol and ports of a WKS record. ldns converts an unknown name to 0,
 * so a 0 that the text does not have is an error. p->text must be empty. Returns 0, ERR_NOMEM or ERR_FORMAT. */
static int read_services(struct rdata_parser *p)
{
    bool text_has_zero = false;
    do {
        bool is_protocol = p->text.len == 0;
        uint64_t max = is_protocol ? UINT8_MAX : UINT16_MAX;
        if (!ascii_is_letter(p->word.at[0]) && check_number(p, p->word, max) != 0)
            return ERR_FORMAT;
        text_has_zero |= p->word.at[0] == '0';
        buf_printf(&p->text, "%.*s ", (int)p->word.len, p->word.at);
    } while (next_word(p));
    int rc = append_converted(p, LDNS_RDF_TYPE_WKS);
    if (!text_has_zero && has_zero_service(p->out))
        return FIELD_ERROR(p, "unknown protocol or service in '%.60s'; use numbers", buf_cstr(&p->text));
    return rc;
}

/* Appends the current word to p->out as a character string. Outside SvcParams, key="value" is two strings, so the word
 * is cut before the quote, and the parser moves back to read the rest as the next word. */
static int read_string(struct rdata_parser *p, ldns_rdf_type field)
{
    bool is_quoted = p->word.at[0] == '"';
    for (size_t i = 1; !is_quoted && i < p->word.len; i++) {
        if (p->word.at[i - 1] == '=' && p->word.at[i] == '"') {
            p->word.len = i;
            p->at = p->word.at + i;
            break;
        }
    }
    return read_word(p, field, zone_word_unquote(p->word));
}

/* Joins the current word and those after it, at most `n_words` (at least 1) in all, with `separator`. Converts them as
 * one field and appends that to p->out. They are joined in p->text, which must be empty. Returns 0, ERR_NOMEM, or
 * ERR_FORMAT with p->reason. */
static int read_words(struct rdata_parser *p, ldns_rdf_type field, const char *separator, size_t n_words)
{
    do {
        buf_separate(&p->text, separator);
        buf_append(&p->text, p->word.at, p->word.len);
        n_words--;
    } while (n_words > 0 && next_word(p));
    return append_converted(p, field);
}

/* Appends the current word to p->out as the gateway of an IPSECKEY record. The second byte in p->out gives its format
 * (RFC 4025 section 2.3); "no gateway" appends nothing. Returns 0, ERR_NOMEM or ERR_FORMAT. */
static int read_gateway(struct rdata_parser *p)
{
    enum { GATEWAY_NONE, GATEWAY_V4, GATEWAY_V6, GATEWAY_NAME };
    uint8_t format = p->out->data[1];
    if (format == GATEWAY_NONE && zone_word_is(&p->word, "."))
        return 0;
    if (format == GATEWAY_V4)
        return read_word(p, LDNS_RDF_TYPE_A, p->word);
    if (format == GATEWAY_V6)
        return read_word(p, LDNS_RDF_TYPE_AAAA, p->word);
    if (format == GATEWAY_NAME)
        return read_name(p);
    return FIELD_ERROR(p, "invalid gateway for type %u", format);
}

/* Appends the current word, a time in seconds or a date (RFC 4034 section 3.2), to p->out as a 32-bit time. */
static int read_time(struct rdata_parser *p)
{
    bool is_date = p->word.len == strlen("YYYYMMDDHHmmSS");
    if (check_number(p, p->word, is_date ? 99991231235959 : UINT32_MAX) != 0)
        return ERR_FORMAT;
    return read_word(p, LDNS_RDF_TYPE_TIME, p->word);
}

/* Appends one RDATA field of this format to p->out. It starts at the current word and may consume further ones. Returns
 * 0, ERR_NOMEM, or ERR_FORMAT with p->reason. The scratch buffer p->text must be empty. */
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
        return read_groups(p, 6, 1, '-');
    case LDNS_RDF_TYPE_EUI64:
        return read_groups(p, 8, 1, '-');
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
    case LDNS_RDF_TYPE_TIME:
        return read_time(p);
    default:
        return read_word(p, field, p->word);
    }
}

/* ── RDATA ── */

/* Parses generic RDATA (RFC 3597 section 5): a length and hexadecimal bytes after the `\#`. */
static int read_generic(struct rdata_parser *p)
{
    uint64_t len;
    next_word(p); /* A missing word is empty, which is not a number. */
    if (!number_parse_bytes(p->word.at, p->word.len, 0, RDATA_MAX, &len))
        return FIELD_ERROR(p, "\\# must be followed by the RDATA length, 0 to 65535");
    int rc = read_hex(p, p->at);
    if (rc == 0 && p->out->len != len)
        return FIELD_ERROR(p, "\\# declares %llu bytes, but the data has %zu", (unsigned long long)len, p->out->len);
    return rc;
}

/* Returns true if the first word introduces generic RDATA. In a TXT record, \# without a length is just a string. */
static bool is_generic(const struct rdata_parser *p, uint16_t type)
{
    if (!zone_word_is(&p->word, "\\#"))
        return false;
    const char *next = p->at + strspn(p->at, " ");
    return type != DNS_TXT || ascii_is_digit(*next);
}

/* Converts the rest of the line into the RDATA of `type` in p->out, from its fields or from the generic \# syntax.
 * Returns 0, ERR_NOMEM, or ERR_FORMAT with p->reason. */
static int read_fields(struct rdata_parser *p, uint16_t type)
{
    size_t n_fields = 0;
    while (next_word(p)) {
        if (n_fields == 0 && is_generic(p, type))
            return read_generic(p);
        buf_reset(&p->text);
        int rc = read_field(p, zone_type_field(type, n_fields));
        if (rc != 0)
            return rc;
        n_fields++;
    }
    if (p->out->len > RDATA_MAX)
        return FIELD_ERROR(p, "the data exceeds 65535 bytes");
    if (n_fields < zone_type_min_fields(type))
        return FIELD_ERROR(p, "field %zu is missing", n_fields + 1);
    return 0;
}

/* Sets `e` to a message with the type, the reason and an example. Returns ERR_FORMAT or ERR_NOMEM. */
static int rdata_error(uint16_t type, const char *reason, struct err *e)
{
    char *name = ldns_rr_type2str(type);
    if (name == NULL)
        return ERR_NOMEM;
    const char *example = zone_type_example(type);
    const char *label = example[0] != '\0' ? "; example: " : "";
    int rc = err_set(e, ERR_FORMAT, "invalid %s record data: %s%s%s", name, reason, label, example);
    free(name);
    return rc;
}

int zone_rdata_parse(uint16_t type, const char *text, const struct dns_name *origin, struct buf *out, struct err *e)
{
    struct rdata_parser p = {.at = text, .origin = origin, .out = out};
    int rc = read_fields(&p, type);
    buf_fini(&p.text);
    const uint8_t *wire = (const uint8_t *)buf_cstr(out);
    if (rc == ERR_NOMEM)
        return rc;
    if (rc != 0)
        return rdata_error(type, p.reason.text, e);
    const char *reason = zone_rdata_check(type, wire, out->len);
    if (reason != NULL)
        return rdata_error(type, reason, e);
    return 0;
}
