/* Describes the fields of each DNS record type, and validates the wire format that response building and clients rely
 * on. The fields come from ldns, with a few corrections. Unknown types are accepted as opaque data.
 *
 * The reference is what BIND and NSD agree on, with deliberate exceptions: the obsolete NXT needs the generic syntax,
 * WKS numbers cannot have a plus sign, and the contents of X25 addresses, NAPTR expressions, URI targets and signatures
 * are not checked. */
#include "dns/zone_type.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <ldns/ldns.h>
#include <strings.h>

#include "base/array.h"
#include "base/compat.h"
#include "dns/name.h"
#include "dns/proto.h"
#include "dns/wire.h"

static const struct {
    uint16_t type;
    const char *text;
} examples[] = {
    {DNS_A, "10.0.0.5"},
    {DNS_AAAA, "2001:db8::5"},
    {DNS_CNAME, "www"},
    {DNS_DNAME, "example.com."},
    {DNS_NS, "ns1.example.com."},
    {DNS_PTR, "host.example.com."},
    {DNS_MX, "10 mail"},
    {DNS_TXT, "\"v=spf1 -all\""},
    {DNS_SRV, "0 1 8080 host"},
    {DNS_CAA, "0 issue \"ca.example.net\""},
    {DNS_SOA, "ns hostmaster 1 1h 10m 7d 5"},
    {64, "1 host alpn=h2"},
    {65, "1 . alpn=h2 port=8443"},
};

#define FIELDS_MAX 5
#define F(name)    LDNS_RDF_TYPE_##name

/* Types for which the description in ldns differs from what BIND and NSD accept. */
static const struct layout {
    uint16_t type;
    size_t min_fields;
    ldns_rdf_type fields[FIELDS_MAX];
} layouts[] = {
    {LDNS_RR_TYPE_NSAP_PTR, 1, {F(DNAME)}},
    {LDNS_RR_TYPE_KEY, 4, {F(INT16), F(INT8), F(ALG), F(B64)}},
    {LDNS_RR_TYPE_SINK, 3, {F(INT8), F(INT8), F(INT8), F(B64)}},
    {LDNS_RR_TYPE_IPSECKEY, 4, {F(INT8), F(INT8), F(INT8), F(IPSECKEY), F(B64)}},
    {LDNS_RR_TYPE_TLSA, 4, {F(INT8), F(INT8), F(INT8), F(HEX)}},
    {LDNS_RR_TYPE_SMIMEA, 4, {F(INT8), F(INT8), F(INT8), F(HEX)}},
    {LDNS_RR_TYPE_CSYNC, 2, {F(INT32), F(INT16), F(NSEC)}},
};

/* Returns our correction of the ldns field list of a type, or NULL if that of ldns applies. */
static const struct layout *find_layout(uint16_t type)
{
    for (size_t i = 0; i < ARRAY_LEN(layouts); i++)
        if (layouts[i].type == type)
            return &layouts[i];
    return NULL;
}

uint16_t zone_type_by_name(const char *name)
{
    if (strcasecmp(name, "AVC") == 0) /* AVC is a build option of ldns. */
        return LDNS_RR_TYPE_AVC;
    return (uint16_t)ldns_get_rr_type_by_name(name);
}

const char *zone_type_example(uint16_t type)
{
    for (size_t i = 0; i < ARRAY_LEN(examples); i++)
        if (examples[i].type == type)
            return examples[i].text;
    return "";
}

unsigned zone_type_field(uint16_t type, size_t index)
{
    const struct layout *layout = find_layout(type);
    if (layout != NULL)
        return index < FIELDS_MAX ? layout->fields[index] : F(NONE);
    if (type == LDNS_RR_TYPE_AVC)
        type = DNS_TXT;
    const ldns_rr_descriptor *descriptor = ldns_rr_descript(type);
    if (index >= ldns_rr_descriptor_maximum(descriptor))
        return F(NONE);
    return ldns_rr_descriptor_field_type(descriptor, index);
}

size_t zone_type_min_fields(uint16_t type)
{
    const struct layout *layout = find_layout(type);
    if (layout != NULL)
        return layout->min_fields;
    if (zone_type_field(type, 0) == F(UNKNOWN))
        return 1;
    return ldns_rr_descriptor_minimum(ldns_rr_descript(type));
}

bool zone_type_is_meta(uint16_t type)
{
    return type == 0 || type == DNS_OPT || (type >= 128 && type <= 255);
}

/* ── SvcParams (RFC 9460 sections 2.2, 7 and 8) ── */

enum svc_key { MANDATORY, ALPN, NO_DEFAULT_ALPN, PORT, IPV4HINT, ECH, IPV6HINT };

static bool has_more(const struct wire_reader *r)
{
    return !r->failed && r->at < r->end;
}

/* Returns true if the wire-format SvcParams contain the key. */
static bool has_key(struct wire_reader params, int32_t key)
{
    while (has_more(&params)) {
        if (wire_u16(&params) == key)
            return true;
        uint16_t value_len = wire_u16(&params);
        wire_take(&params, value_len);
    }
    return false;
}

/* Checks the value of the SvcParam "mandatory". The list must be in ascending order, and name only other keys that
 * `params` contains. */
static bool is_valid_mandatory(struct wire_reader params, struct wire_reader list)
{
    int32_t previous = MANDATORY;
    while (has_more(&list)) {
        int32_t key = wire_u16(&list);
        if (key <= previous || !has_key(params, key))
            return false;
        previous = key;
    }
    return !list.failed;
}

/* Checks the value of the SvcParam "alpn". Each item has a length byte, and must not be empty. */
static bool is_valid_alpn(struct wire_reader list)
{
    while (has_more(&list)) {
        uint8_t item_len = wire_u8(&list);
        if (item_len == 0)
            return false;
        wire_take(&list, item_len);
    }
    return !list.failed;
}

/* Checks the value of one of the parameters in `params`. Unknown keys may have any value. */
static bool is_valid_param(struct wire_reader params, int32_t key, const uint8_t *value, size_t len)
{
    switch (key) {
    case MANDATORY:
        return len > 0 && is_valid_mandatory(params, wire_reader(value, len));
    case ALPN:
        return len > 0 && is_valid_alpn(wire_reader(value, len));
    case NO_DEFAULT_ALPN:
        return len == 0 && has_key(params, ALPN);
    case PORT:
        return len == 2;
    case IPV4HINT:
        return len > 0 && len % 4 == 0;
    case IPV6HINT:
        return len > 0 && len % 16 == 0;
    default:
        return true;
    }
}

/* Returns NULL if the parameters are valid, otherwise a static message. */
static const char *check_params(struct wire_reader params)
{
    struct wire_reader r = params;
    int32_t previous = -1;
    while (has_more(&r)) {
        int32_t key = wire_u16(&r);
        size_t len = wire_u16(&r);
        const uint8_t *value = wire_take(&r, len);
        if (r.failed || !is_valid_param(params, key, value, len))
            return "a parameter has an invalid value or requires another parameter";
        if (key <= previous)
            return "a parameter is repeated or out of order";
        previous = key;
    }
    return NULL;
}

/* ── fields ── */

/* Returns the length of the uncompressed name at `at`, or SIZE_MAX if it is invalid or exceeds `left` bytes. */
static size_t name_field_len(const uint8_t *at, size_t left)
{
    size_t len = dns_name_len(at, left);
    return len != 0 ? len : SIZE_MAX;
}

/* Returns the length of the field at `at`. The result exceeds `left`, the remaining length, if the field is invalid. */
static size_t field_len(unsigned field, const uint8_t *at, size_t left)
{
    static const uint8_t fixed[] = {
        [F(INT8)] = 1,  [F(ALG)] = 1,    [F(INT16)] = 2,  [F(CERT_ALG)] = 2, [F(TYPE)] = 2,
        [F(INT32)] = 4, [F(TIME)] = 4,   [F(PERIOD)] = 4, [F(A)] = 4,        [F(EUI48)] = 6,
        [F(EUI64)] = 8, [F(ILNP64)] = 8, [F(AAAA)] = 16,  [F(LOC)] = 16,
    };
    switch (field) {
    case F(NONE):
        return SIZE_MAX;
    case F(DNAME):
        return name_field_len(at, left);
    case F(STR):
    case F(NSEC3_SALT):
        if (left == 0)
            return SIZE_MAX;
        return 1U + at[0];
    case F(TAG):
    case F(NSEC3_NEXT_OWNER): /* These must not be empty. */
        if (left == 0 || at[0] == 0)
            return SIZE_MAX;
        return 1U + at[0];
    case F(APL): /* Family (2 bytes), prefix, negation bit and address length, address (RFC 3123 section 4). */
        if (left < 4)
            return SIZE_MAX;
        return 4U + (at[3] & 0x7f);
    default:
        if (field < sizeof(fixed) && fixed[field] != 0)
            return fixed[field];
        return left; /* The other formats extend to the end of the RDATA. */
    }
}

const char *zone_rdata_check(uint16_t type, const uint8_t *wire, size_t len)
{
    for (size_t i = 0; len > 0 || i < zone_type_min_fields(type); i++) {
        unsigned field = zone_type_field(type, i);
        if (field == F(SVCPARAMS))
            return check_params(wire_reader(wire, len));
        size_t n = field_len(field, wire, len);
        if (n > len)
            return "the length does not match the fields of the type";
        wire += n;
        len -= n;
    }
    return NULL;
}

int zone_rdata_compare(uint16_t type, const uint8_t *a, const uint8_t *b, size_t len)
{
    size_t at = 0;
    for (size_t i = 0; at < len; i++) {
        unsigned field = zone_type_field(type, i);
        size_t field_end = at + field_len(field, a + at, len - at);
        for (; at < field_end; at++) {
            int order = a[at] - b[at];
            if (field == F(DNAME))
                order = tolower(a[at]) - tolower(b[at]);
            if (order != 0)
                return order;
        }
    }
    return 0;
}

/* Appends the RDATA of a type that consists of addresses, 16-bit numbers, names and character-strings. */
static void format_fields(uint16_t type, const uint8_t *wire, size_t len, struct buf *out)
{
    char text[DNS_NAME_TEXT_MAX];
    if (type == DNS_A || type == DNS_AAAA) {
        buf_puts(out, inet_ntop(type == DNS_A ? AF_INET : AF_INET6, wire, text, sizeof(text)));
        return;
    }

    if (type != DNS_TXT) {
        for (size_t i = 0; zone_type_field(type, i) == LDNS_RDF_TYPE_INT16; i++, wire += 2)
            buf_printf(out, "%u ", wire_get16(wire));
        buf_puts(out, dns_name_text(wire, text));
        return;
    }

    for (size_t at = 0; at < len; at += 1U + wire[at]) {
        buf_puts(out, at == 0 ? "\"" : " \"");
        for (const uint8_t *c = wire + at + 1; c <= wire + at + wire[at]; c++)
            if (*c < ' ' || *c > '~' || *c == '"' || *c == '\\')
                buf_printf(out, "\\%03u", *c);
            else
                buf_putc(out, (char)*c);
        buf_putc(out, '"');
    }
}

void zone_rdata_format(uint16_t type, const uint8_t *wire, size_t len, struct buf *out)
{
    static const uint16_t common[] = {DNS_A, DNS_NS, DNS_CNAME, DNS_PTR, DNS_MX, DNS_TXT, DNS_AAAA, DNS_SRV, DNS_DNAME};
    for (size_t i = 0; i < ARRAY_LEN(common); i++) {
        if (type == common[i]) {
            buf_printf(out, "%s\t", ldns_rr_descript(type)->_name);
            format_fields(type, wire, len, out);
            return;
        }
    }
    buf_printf(out, "TYPE%u\t\\# %zu ", type, len);
    for (size_t i = 0; i < len; i++)
        buf_printf(out, "%02x", wire[i]);
}
