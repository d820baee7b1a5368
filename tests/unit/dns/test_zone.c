/* Tests the zone file parser: RDATA of every type, grouping into RRsets, and every error with its line number. The
 * expected wire formats were generated with an independent implementation, dnspython. */
#include "dns/zone.h"

#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <cmocka.h>
#include <ldns/ldns.h>

#include "base/compat.h"
#include "dns/io/zone_file.h"
#include "dns/proto.h"

static struct dns_name name_of(const char *text)
{
    struct dns_name n;
    assert_int_equal(dns_name_parse(text, &n, NULL), 0);
    return n;
}

static int parse(const char *text, struct zone **out, struct err *e)
{
    struct dns_name apex = name_of("service.local");
    return zone_parse(&(struct zone_source){text, strlen(text), "z", NULL}, &apex, 300, out, e);
}

static struct zone *zone_of(const char *text)
{
    struct zone *z = NULL;
    struct err e = {.text = ""};
    if (parse(text, &z, &e) != 0)
        fail_msg("%s", e.text);
    return z;
}

static const struct zone_rrset *find(const struct zone *z, const char *owner, uint16_t type)
{
    struct dns_name n = name_of(owner);
    dns_name_fold_exact(&n);
    return zone_find(z, &n, type);
}

static void hex_of(const struct zone_rdata *r, char *out)
{
    *out = '\0';
    for (size_t i = 0; i < r->len; i++)
        out += sprintf(out, "%02x", r->wire[i]);
}

static void rdata_of_every_type_is_encoded(void **state)
{
    static const struct {
        const char *data;
        uint16_t type;
        const char *hex;
    } rows[] = {
        {"A 10.0.0.1", 1, "0a000001"},
        {"AAAA 2001:db8::1", 28, "20010db8000000000000000000000001"},
        {"TXT \"a (b\" \"c;d\" plain \"q\\\"x\" \"\\040\\041\" \"\"", 16,
         "046120286203633b6405706c61696e0371227802282900"},
        {"MX 10 mail", 15, "000a046d61696c0773657276696365056c6f63616c00"},
        {"MX 65535 @", 15, "ffff0773657276696365056c6f63616c00"},
        {"PTR Www.Example.com.", 12, "03577777074578616d706c6503636f6d00"},
        {"SRV 1 2 8080 h.x.", 33, "000100021f900168017800"},
        {"CAA 0 issue \"ca.example.net; x=(y)\"", 257, "0005697373756563612e6578616d706c652e6e65743b20783d287929"},
        {"CAA 128 iodef \"mailto:a@b.c\"", 257, "8005696f6465666d61696c746f3a6140622e63"},
        {"CNAME user_service", 5, "0c757365725f736572766963650773657276696365056c6f63616c00"},
        {"NS ns1.example.", 2, "036e7331076578616d706c6500"},
        {"SOA ns hostmaster 4294967295 3600 600 604800 5", 6,
         "026e730773657276696365056c6f63616c000a686f73746d61737465720773657276696365056c6f63616c00ffffffff00000e1000000"
         "25800093a8000000005"},
        {"NAPTR 100 10 \"U\" \"E2U+sip\" \"!^.*$!sip:info@example.com!\" .", 35,
         "0064000a0155074532552b7369701b215e2e2a24217369703a696e666f406578616d706c652e636f6d2100"},
        {"SSHFP 4 2 0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", 44,
         "04020123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"},
        {"TLSA 3 1 1 d2abde240d7cd3ee6b4b28c54df034b9 7983a1d16e8a410e4561cb106618e971", 52,
         "030101d2abde240d7cd3ee6b4b28c54df034b97983a1d16e8a410e4561cb106618e971"},
#if HAS_SVCB_SYNTAX
        {"HTTPS 1 . alpn=\"h2,h3\" port=8443 ipv4hint=10.0.0.1", 65,
         "000100000100060268320268330003000220fb000400040a000001"},
        {"SVCB 2 svc alpn=h2", 64, "0002037376630773657276696365056c6f63616c0000010003026832"},
#endif
        {"TYPE65 \\# 3 000100", 65, "000100"},
        {"LOC 52 22 23.000 N 4 53 32.000 E -2.00m 0.00m 10000m 10m", 29, "000016138b3cf018810cbce0009895b8"},
        {"HINFO x \"y z\"", 13, "01780379207a"},
        {"URI 10 1 \"ftp://example.com/p\"", 256, "000a00016674703a2f2f6578616d706c652e636f6d2f70"},
        {"OPENPGPKEY AQID", 61, "010203"},
        {"TYPE65280 \\# 3 ab cdef", 65280, "abcdef"},
        {"TYPE65280 \\# 0", 65280, ""},
        {"A \\# 4 0A000001", 1, "0a000001"},
        {"TYPE28 \\# 16 20010db8000000000000000000000001", 28, "20010db8000000000000000000000001"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char line[400], hex[400];
        bool is_apex = rows[i].type == DNS_SOA || rows[i].type == DNS_NS;
        snprintf(line, sizeof(line), "%s %s\n", is_apex ? "@" : "x", rows[i].data);
        struct zone *z = zone_of(line);
        assert_int_equal(z->n, 1);
        const struct zone_rrset *set = find(z, is_apex ? "service.local" : "x.service.local", rows[i].type);
        assert_non_null(set);
        assert_int_equal(set->n, 1);
        assert_int_equal(set->ttl, 300);
        hex_of(&set->rdata[0], hex);
        assert_string_equal(hex, rows[i].hex);
        zone_free(z);
    }
}

/* Covers zone file syntax: owner names, TTLs, classes, $ORIGIN, comments and parentheses. */
static void presentation_format_is_parsed(void **state)
{
    struct zone *z = zone_of("; a comment\n"
                             "\n"
                             "$TTL 1h30m ; another\n"
                             "WWW A 10.0.0.1\n"
                             "    IN 60 A 10.0.0.2 ; same owner\n"
                             "\t2m\tin\tA\t10.0.0.3\r\n"
                             "$ORIGIN sub\n"
                             "a.b ( AAAA ; one\n"
                             "   ::1 ) ; two\n"
                             "$origin service.LOCAL.\n"
                             "c.service.local. class1 TXT \"; no comment (\" ( \"b\"\n"
                             ") c\n"
                             "@ A 10.0.0.9\n"
                             "d\\.e A 10.0.0.4\n"
                             "f\\. A 10.0.0.5");
    assert_int_equal(z->n, 6);
    const struct zone_rrset *www = find(z, "www.service.local", DNS_A);
    assert_non_null(www);
    assert_int_equal(www->n, 3);
    assert_int_equal(www->ttl, 60);
    assert_memory_equal(www->owner.wire, "\3WWW", 4);
    for (size_t i = 0; i < 3; i++) /* Records keep their order from the file. */
        assert_int_equal(www->rdata[i].wire[3], i + 1);
    const struct zone_rrset *ab = find(z, "a.b.sub.service.local", DNS_AAAA);
    assert_non_null(ab);
    assert_int_equal(ab->ttl, 5400);
    const struct zone_rrset *c = find(z, "c.service.local", DNS_TXT);
    assert_non_null(c);
    assert_memory_equal(c->rdata[0].wire, "\16; no comment (\1b\1c", 19);
    assert_non_null(find(z, "service.local", DNS_A));
    assert_non_null(find(z, "d\\.e.service.local", DNS_A));
    assert_non_null(find(z, "f\\..service.local", DNS_A)); /* An escaped trailing dot does not make a name absolute. */
    assert_null(find(z, "www.service.local", DNS_AAAA));
    assert_null(find(z, "nope.service.local", DNS_A));
    assert_memory_equal(z->apex.wire, "\7service\5local", 15);
    zone_free(z);
}

static void empty_files_are_valid(void **state)
{
    static const char *const texts[] = {"", "\n", "; nothing", "  \n\t\r\n", "$TTL 5\n"};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        struct zone *z = zone_of(texts[i]);
        assert_int_equal(z->n, 0);
        assert_null(find(z, "service.local", DNS_SOA));
        zone_free(z);
    }
    zone_free(NULL);
}

static void duplicate_records_are_merged(void **state)
{
    struct zone *z = zone_of("a 50 A 10.0.0.2\n"
                             "a 70 A 10.0.0.1\n"
                             "A 20 A 10.0.0.2\n"
                             "@ SOA a b 1 1 1 1 1\n"
                             "@ SOA a b 1 1 1 1 1\n"
                             "c CNAME a\n"
                             "c CNAME a\n");
    const struct zone_rrset *a = find(z, "a.service.local", DNS_A);
    assert_int_equal(a->n, 2);
    assert_int_equal(a->ttl, 20);
    assert_int_equal(a->rdata[0].wire[3], 2);
    assert_int_equal(find(z, "service.local", DNS_SOA)->n, 1);
    assert_int_equal(find(z, "c.service.local", DNS_CNAME)->n, 1);
    zone_free(z);
}

static void apex_is_case_insensitive(void **state)
{
    static const char text[] = "@ A 10.0.0.1\nwww.SERVICE.local. A 10.0.0.1\n";
    struct dns_name apex = name_of("Service.Local");
    struct zone *z = NULL;
    assert_int_equal(zone_parse(&(struct zone_source){text, strlen(text), "z", NULL}, &apex, 5, &z, NULL), 0);
    assert_memory_equal(z->apex.wire, "\7service\5local", 15);
    assert_non_null(find(z, "service.local", DNS_A));
    assert_non_null(find(z, "www.service.local", DNS_A));
    zone_free(z);
}

static void invalid_zones_are_rejected(void **state)
{
    static const struct {
        const char *text;
        const char *message;
    } rows[] = {
        /* Lexical errors. */
        {"a A 10.0.0.1\nb TXT ( \"x\"\nc A 10.0.0.2\n", "z:2: a parenthesis is opened"},
        {"a TXT (\n( x\n", "z:1: a parenthesis is opened"},
        {"a A (\n10.0.0.1 ))\n", "z:2: unmatched closing parenthesis"},
        {"a TXT \"open\nb A 10.0.0.1\n", "z:1: a quoted string is not closed"},
        {"a TXT \"open", "z:1: a quoted string is not closed"},
        {"a TXT x\\\n", "z:1: a line ends with a backslash"},
        {"a TXT \"x\\", "z:1: a line ends with a backslash"},
        /* Invalid directives. */
        {"$INCLUDE other.zone\n", "z:1: $INCLUDE is only allowed in files"},
        {"$GENERATE 1-9 a A 10.0.0.$\n", "z:1: $GENERATE is not supported; expand it with"},
        {"$FOO 1\n", "z:1: unknown directive $FOO; only"},
        {"$TTL\n", "z:1: $TTL requires exactly one value"},
        {"$TTL 1 2\n", "z:1: $TTL requires exactly one value"},
        {"$TTL x\n", "z:1: invalid TTL 'x': expected"},
        {"$TTL 4294967296\n", "z:1: invalid TTL '4294967296': expected 0 to 2147483647"},
        {"$TTL 8000w\n", "z:1: invalid TTL '8000w': expected 0 to 2147483647"},
        {"$ORIGIN a..b\n", "z:1: invalid name 'a..b': empty label"},
        /* Invalid owner, TTL, class or type. */
        {"  A 10.0.0.1\n", "z:1: the first record needs an owner name"},
        {"a\n", "z:1: missing record type"},
        {"a 300 IN\n", "z:1: missing record type"},
        {"a FOO 1\n", "z:1: unknown record type 'FOO'; the syntax is"},
        {"a TYPE65536 \\# 0\n", "z:1: invalid record type 'TYPE65536': expected"},
        {"a TYPE0 \\# 0\n", "z:1: unknown record type 'TYPE0'"},
        {"a ANY x\n", "z:1: class ANY is not supported; use IN"},
        {"a OPT x\n", "z:1: type 'OPT' is only valid in queries"},
        {"a AXFR x\n", "z:1: type 'AXFR' is only valid in queries"},
        {"a TYPE255 \\# 0\n", "z:1: type 'TYPE255' is only valid in queries"},
        {"a CH TXT x\n", "z:1: class CH is not supported; use IN"},
        {"a CLASS3 TXT x\n", "z:1: class CLASS3 is not supported; use IN"},
        {"a 4294967296 A 10.0.0.1\n", "z:1: invalid TTL '4294967296': expected 0 to 2147483647"},
        {"a 1x A 10.0.0.1\n", "z:1: invalid TTL '1x': expected"},
        {"a 1 2 A 10.0.0.1\n", "z:1: unknown record type '2'"},
        {"a..b A 10.0.0.1\n", "z:1: invalid name 'a..b': empty label"},
        /* Records at owner names where they are not allowed. */
        {"www.example.com. A 10.0.0.1\n", "z:1: 'www.example.com.' is outside the zone 'service.local.'"},
        {"local. A 10.0.0.1\n", "z:1: 'local.' is outside"},
        {"xservice.local. A 10.0.0.1\n", "z:1: 'xservice.local.' is outside"},
        {"other. SOA ns h 1 1 1 1 1\na A 10.0.0.1\n", "z:1: the SOA record must be at the apex"},
        {"a SOA ns h 1 1 1 1 1\n", "z:1: the SOA record must be at the apex 'service.local.'"},
        {"@ SOA ns h 1 1 1 1 1\na A 10.0.0.1\n@ SOA ns h 2 1 1 1 1\n",
         "z:3: duplicate SOA record (the first is on line 1)"},
        {"* NS a\n", "z:1: cannot delegate the wildcard"},
        {"@ DS 1 13 2 aabb\n", "belongs in the parent zone"},
        {"a DNAME b\na DNAME c\n", "z:2: duplicate DNAME record"},
        /* Invalid RDATA. */
        {"a A\n", "z:1: invalid A record data"},
        {"a A 10.0.0\n", "example: 10.0.0.5"},
        {"a A 10.0.0.1 10.0.0.2\n", "example: 10.0.0.5"},
        {"a AAAA 10.0.0.1\n", "example: 2001:db8::5"},
        {"a MX mail\n", "record data: invalid number 'mail': expected 0 to 65535"},
        {"a MX 70000 mail\n", "record data: invalid number '70000': expected 0 to 65535"},
        {"a MX -1 mail\n", "record data: invalid number '-1': expected 0 to 65535"},
        {"a MX 10\n", "example: 10 mail"},
        {"a SRV 0 1 65536 h\n", "record data: invalid number '65536': expected 0 to 65535"},
        {"a SRV 0 1 80\n", "example: 0 1 8080 host"},
        {"a CAA 256 issue \"x\"\n", "record data: invalid number '256': expected 0 to 255"},
        {"a CNAME b..c\n", "z:1: invalid CNAME record data"},
        {"a CNAME b c\n", "z:1: invalid CNAME record data"},
        {"a TXT\n", "z:1: invalid TXT record data"},
        {"@ SOA ns h 4294967296 1 1 1 1\n", "record data: invalid number '4294967296': expected 0 to 4294967295"},
        {"@ SOA ns h 1 1 1 1 4294967296\n", "record data: invalid time '4294967296': expected"},
        {"@ SOA ns h 1 1 1 1\n", "example: ns hostmaster"},
        {"a NULL x\n", "z:1: invalid NULL record data"},
#if HAS_SVCB_SYNTAX
        {"a SVCB 1 b alpn=h2 alpn=h3\n", "z:1: invalid SVCB record data"},
#endif
        /* Invalid RDATA in the generic \# format. */
        {"a TYPE65280 \\#\n", "record data: \\# must be followed by the RDATA length"},
        {"a TYPE65280 \\# x\n", "record data: \\# must be followed by the RDATA length"},
        {"a TYPE65280 \\# 65536 00\n", "record data: \\# must be followed by the RDATA length"},
        {"a TYPE65280 \\# 2 abc\n", "record data: odd number of hexadecimal digits"},
        {"a TYPE65280 \\# 1 abc\n", "record data: odd number of hexadecimal digits"},
        {"a TYPE65280 \\# 1 abcd\n", "record data: \\# declares 1 bytes, but the data has 2"},
        {"a TYPE65280 \\# 1 xy\n", "record data: invalid hexadecimal digit 'x'"},
        {"a A \\# 3 0a0000\n", "example: 10.0.0.5"},
        {"a TYPE5 \\# 5 0161000000\n", "z:1: invalid CNAME record data"},
        {"a TXT \\# 0\n", "z:1: invalid TXT record data"},
        {"a TXT \\# 2 0561\n", "z:1: invalid TXT record data"},
        {"a CAA \\# 2 0001\n", "z:1: invalid CAA record data"},
        {"a CAA \\# 3 000061\n", "z:1: invalid CAA record data"},
        {"a MX \\# 2 0001\n", "z:1: invalid MX record data"},
        {"a SRV \\# 9 000000000000c00c00\n", "z:1: invalid SRV record data"},
        {"@ SOA \\# 3 000000\n", "z:1: invalid SOA record data"},
        /* Conflicts between records. */
        {"a CNAME b\nc A 10.0.0.1\nA TXT x\n", "z:3: 'a.service.local.' has a CNAME and other data (lines 1 and 3)"},
        {"a A 10.0.0.1\na CNAME b\n", "z:2: 'a.service.local.' has a CNAME and other data"},
        {"a CNAME b\na CNAME c\n", "z:2: 'a.service.local.' has a CNAME and other data"},
        {"@ CNAME b\n", "z:1: a CNAME is not allowed at the zone apex"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct zone *z = NULL;
        struct err e = {.text = ""};
        if (parse(rows[i].text, &z, &e) != ERR_FORMAT)
            fail_msg("taken: %s", rows[i].text);
        assert_null(z);
        assert_int_equal(e.code, ERR_FORMAT);
        if (strstr(e.text, rows[i].message) == NULL)
            fail_msg("for: %swant: %s\ngot:  %s", rows[i].text, rows[i].message, e.text);
        assert_int_equal(parse(rows[i].text, &z, NULL), ERR_FORMAT);
    }
}

static void errors_handle_long_names_and_paths(void **state)
{
    struct dns_name apex = name_of("service.local");
    struct zone *z = NULL;
    struct err e;
    char text[600], label[300];
    memset(label, 'd', sizeof(label));
    memcpy(label + sizeof(label) - 8, "/x.zone", 8);
    memset(text, 'a', 64);
    strcpy(text + 64, " A 10.0.0.1\n");
    assert_int_equal(zone_parse(&(struct zone_source){text, strlen(text), label, NULL}, &apex, 5, &z, &e), ERR_FORMAT);
    assert_memory_equal(e.text, "...ddd", 6);
    assert_non_null(strstr(e.text, "/x.zone:1: invalid name 'aaa"));
    text[0] = '\0';
    for (int i = 0; i < 122; i++)
        strcat(text, "a.");
    strcat(text, "a A 10.0.0.1\n"); /* 123 one-byte labels (246 bytes) plus the origin (15 bytes) exceed 255 bytes. */
    assert_int_equal(zone_parse(&(struct zone_source){text, strlen(text), "z", NULL}, &apex, 5, &z, &e), ERR_FORMAT);
    assert_non_null(strstr(e.text, "with its origin exceeds 255 bytes"));
}

static void record_size_is_limited(void **state)
{
    /* Maximum RDATA: the message size minus the header, longest question, OPT record and the record's own header. */
    size_t longest = 65535 - 12 - (255 + 4) - 11 - 12;
    char *text = malloc(400000);
    assert_non_null(text);
    for (size_t n_bytes = longest; n_bytes <= longest + 1; n_bytes++) {
        struct zone *z = NULL;
        struct err e;
        int len = sprintf(text, "a TYPE65280 \\# %zu ", n_bytes);
        memset(text + len, 'f', 2 * n_bytes);
        text[(size_t)len + 2 * n_bytes] = '\0';
        assert_int_equal(parse(text, &z, &e), n_bytes == longest ? 0 : ERR_FORMAT);
        if (n_bytes == longest)
            assert_int_equal(z->rrsets[0].rdata[0].len, longest);
        else
            assert_string_equal(e.text, "z:1: RRset too large: 'a.service.local.' needs 65254 bytes for type 65280, "
                                        "but a DNS message has room for 65253");
        zone_free(z);
    }
    strcpy(text, "a TXT");
    memset(text + 5, 't', 300 * 256);
    for (int i = 0; i < 300; i++)
        text[5 + i * 256] = ' '; /* Split the data into 300 strings of 255 bytes. */
    text[5 + 300 * 256] = '\0';
    struct zone *none = NULL;
    struct err size_error;
    assert_int_equal(parse(text, &none, &size_error), ERR_FORMAT);
    assert_non_null(strstr(size_error.text, "exceeds 65535 bytes"));
    memset(text, 'a', 399999);
    text[399999] = '\0';
    struct zone *z = NULL;
    struct err e;
    assert_int_equal(parse(text, &z, &e), ERR_FORMAT);
    assert_non_null(strstr(e.text, "too long"));
    free(text);
}

/* An RRset must fit in one DNS message. The error names the line of the first record that exceeds the limit. */
static void rrset_size_is_limited(void **state)
{
    const unsigned max_records = 65253 / 16;
    char *text = malloc((max_records + 2) * sizeof("big A 10.0.255.255\n"));
    assert_non_null(text);
    for (unsigned n = max_records; n <= max_records + 1; n++) {
        struct zone *z = NULL;
        struct err e;
        size_t len = (size_t)sprintf(text, "small A 10.0.0.1\n");
        for (unsigned i = 0; i < n; i++)
            len += (size_t)sprintf(text + len, "big A 10.0.%u.%u\n", i >> 8, i & 255);
        assert_int_equal(parse(text, &z, &e), n == max_records ? 0 : ERR_FORMAT);
        if (n > max_records) {
            char prefix[32];
            snprintf(prefix, sizeof(prefix), "z:%u: RRset too large: 'big.", n + 1);
            assert_non_null(strstr(e.text, prefix));
        }
        zone_free(z);
    }
    free(text);
}

static void types_of_a_name_are_limited(void **state)
{
    static const struct {
        const char *owner;
        unsigned n_types;
        const char *error;
    } rows[] = {
        {"a", ZONE_TYPES_MAX, ""},
        {"a", ZONE_TYPES_MAX + 1, "z:66: 'a.service.local.' has more than 64 record types"},
        {"@", ZONE_TYPES_MAX - 2, ""}, /* SOA and NS count once, whether or not the file has them. */
        {"@", ZONE_TYPES_MAX - 1, "z:64: 'service.local.' has more than 64 record types"},
    };
    for (size_t k = 0; k < sizeof(rows) / sizeof(rows[0]); k++) {
        struct buf text = {0};
        buf_puts(&text, "@ NS ns\n");
        for (unsigned i = 0; i < rows[k].n_types; i++)
            buf_printf(&text, "%s TYPE%u \\# 1 00\n", rows[k].owner, 65280 + i);
        struct zone *z = NULL;
        struct err e = {.text = ""};
        assert_int_equal(parse(buf_cstr(&text), &z, &e), rows[k].error[0] == '\0' ? 0 : ERR_FORMAT);
        assert_string_equal(e.text, rows[k].error);
        zone_free(z);
        buf_fini(&text);
    }
}

static void large_zone_parses_quickly(void **state)
{
    enum { N = 20000 };
    char *text = malloc(N * 40);
    size_t len = 0;
    assert_non_null(text);
    for (int i = 0; i < N; i++)
        len += (size_t)sprintf(text + len, "h%d A 10.%d.%d.1\n", i / 2, i % 2, i % 200);
    struct dns_name apex = name_of("service.local");
    struct zone *z = NULL;
    clock_t start = clock(); /* Measure CPU time, because the machine may be busy. */
    assert_int_equal(zone_parse(&(struct zone_source){text, len, "z", NULL}, &apex, 5, &z, NULL), 0);
    assert_int_equal(z->n, N / 2);
    assert_int_equal(find(z, "h777.service.local", DNS_A)->n, 2);
    assert_true(clock() - start < 5 * CLOCKS_PER_SEC); /* Typically takes about 60 ms. */
    zone_free(z);
    free(text);
}

static void files_load_or_report_io_errors(void **state)
{
    struct dns_name apex = name_of("service.local");
    struct zone *z = NULL;
    struct err e = {.text = ""};
    char path[4096];
    const char *srcdir = getenv("srcdir");
    snprintf(path, sizeof(path), "%s/zones/service.local.zone", srcdir != NULL ? srcdir : ".");
    if (zone_load(path, &apex, 5, &z, &e) != 0)
        fail_msg("%s", e.text);
    assert_non_null(find(z, "service.local", DNS_SOA));
    assert_non_null(find(z, "_postgresql._tcp.service.local", DNS_SRV));
    zone_free(z);
    z = NULL;
    assert_int_equal(zone_load("/nonexistent/z", &apex, 5, &z, &e), ERR_IO);
    assert_non_null(strstr(e.text, "/nonexistent/z: No such file"));
    assert_int_equal(zone_load("/", &apex, 5, &z, &e), ERR_IO);
    assert_non_null(strstr(e.text, "directory"));
    assert_null(z);
}

static void records_outside_the_zone_are_skipped_and_counted(void **state)
{
    struct zone *z = zone_of("a A 10.0.0.1\nwww.example. A 10.0.0.2\nftp.example. A 10.0.0.3\n");
    assert_non_null(find(z, "a.service.local", DNS_A));
    assert_null(find(z, "www.example", DNS_A));
    assert_int_equal(z->n_skipped, 2);
    assert_non_null(strstr(z->first_skipped.text, "z:2: 'www.example.' is outside the zone"));
    zone_free(z);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rdata_of_every_type_is_encoded),
        cmocka_unit_test(presentation_format_is_parsed),
        cmocka_unit_test(empty_files_are_valid),
        cmocka_unit_test(duplicate_records_are_merged),
        cmocka_unit_test(apex_is_case_insensitive),
        cmocka_unit_test(invalid_zones_are_rejected),
        cmocka_unit_test(errors_handle_long_names_and_paths),
        cmocka_unit_test(record_size_is_limited),
        cmocka_unit_test(rrset_size_is_limited),
        cmocka_unit_test(types_of_a_name_are_limited),
        cmocka_unit_test(large_zone_parses_quickly),
        cmocka_unit_test(files_load_or_report_io_errors),
        cmocka_unit_test(records_outside_the_zone_are_skipped_and_counted),
    };
    return cmocka_run_group_tests_name("zone", tests, NULL, NULL);
}
