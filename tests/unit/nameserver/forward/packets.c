#include "tests/unit/nameserver/forward/packets.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>

#include <cmocka.h>
#include <ldns/ldns.h>

#include "base/array.h"
#include "base/buf.h"
#include "dns/message.h"

#define RESULTS  4
#define TEXT_MAX 200000
#define TTL_S    60
#define BARE_SOA " . . 1 1 1 1 60"

static const char *const rcodes[] = {"NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED", "YXDOMAIN"};
static const struct {
    const char *word;
    uint16_t bit;
} flags[] = {{"aa", DNS_AA}, {"tc", DNS_TC}, {"rd", DNS_RD}, {"ra", DNS_RA}, {"ad", DNS_AD}, {"cd", DNS_CD}};

struct dns_name packet_name(const char *text)
{
    struct dns_name name = {0};
    assert_int_equal(dns_name_parse(text, &name, NULL), 0);
    return name;
}

uint8_t *packet_guarded(const uint8_t *bytes, size_t len)
{
    enum { SIZE = 2 * 65536 }; /* A multiple of any page size, and larger than any message. */
    static uint8_t *memory;
    if (memory == NULL) {
        memory = mmap(NULL, 2 * SIZE, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        assert_int_equal(mprotect(memory, SIZE, PROT_READ | PROT_WRITE), 0);
    }
    return memcpy(memory + SIZE - len, bytes, len);
}

/* ── from text ── */

/* Returns the text after `word` if a word before the first section is `word`, or is `word` with a value. Else NULL. */
static const char *find_word(const char *text, const char *word)
{
    size_t len = strlen(word);
    for (const char *at = text; *at != '\0' && *at != '|'; at += strspn(at, " ")) {
        if (strncmp(at, word, len) == 0 && strchr(" =", at[len]) != NULL)
            return at + len;
        at += strcspn(at, " ");
    }
    return NULL;
}

static bool has_word(const char *text, const char *word)
{
    return find_word(text, word) != NULL;
}

static uint16_t flags_of(const char *text)
{
    uint16_t bits = 0;
    for (size_t i = 0; i < ARRAY_LEN(flags); i++)
        if (has_word(text, flags[i].word))
            bits |= flags[i].bit;
    for (uint16_t rcode = 0; rcode < ARRAY_LEN(rcodes); rcode++)
        if (has_word(text, rcodes[rcode]))
            bits |= rcode;
    return bits;
}

static void count_record(struct packet *p, size_t count_at)
{
    wire_put16(p->bytes + count_at, wire_get16(p->bytes + count_at) + 1);
}

/* Appends an OPT record if a word of `text` calls for one. */
static void write_opt(struct packet *p, struct wire_writer *w, const char *text)
{
    uint8_t options[64];
    struct wire_writer o = wire_writer(options, sizeof(options));
    if (has_word(text, "nsid"))
        wire_write(&o, "\0\3\0\0", 4);
    if (has_word(text, "cookie"))
        wire_write(&o, "\0\12\0\10abcdefgh", 12);
    if (has_word(text, "subnet"))
        wire_write(&o, PACKET_SUBNET, sizeof(PACKET_SUBNET) - 1);
    if (has_word(text, "ede")) {
        wire_write(&o, "\0\17\0\2", 4);
        wire_write_u16(&o, (uint16_t)atoi(find_word(text, "ede") + 1));
    }
    size_t options_len = (size_t)(o.at - options);
    const char *size = find_word(text, "size");
    bool has_fields = has_word(text, "opt") || has_word(text, "do") || size != NULL;
    if (options_len == 0 && !has_fields)
        return;
    wire_write_u8(w, 0);
    wire_write_u16(w, DNS_OPT);
    wire_write_u16(w, size != NULL ? (uint16_t)atoi(size + 1) : DNS_UDP_MAX);
    wire_write_u32(w, has_word(text, "do") ? DNS_EDNS_DO : 0);
    wire_write_u16(w, (uint16_t)options_len);
    wire_write(w, options, options_len);
    count_record(p, DNS_ARCOUNT_AT);
}

struct packet *packet_query(const char *text)
{
    static struct packet results[RESULTS];
    static size_t n;
    struct packet *p = &results[n++ % RESULTS];
    char name_text[256], type[16];
    int words_at = 0;
    assert_int_equal(sscanf(text, "%255s %15s %n", name_text, type, &words_at), 2);
    const char *words = text + words_at;
    const struct dns_name name = packet_name(name_text);
    struct wire_writer w = wire_writer(p->bytes, sizeof(p->bytes));
    wire_write_u16(&w, 0x1234);
    wire_write_u16(&w, flags_of(words) | (has_word(words, "nord") ? 0 : DNS_RD));
    wire_write(&w, "\0\1\0\0\0\0\0\0", 8);
    wire_write(&w, name.wire, name.len);
    wire_write_u16(&w, message_type(type));
    wire_write_u16(&w, DNS_IN);
    p->question_end = (size_t)(w.at - p->bytes);
    write_opt(p, &w, words);
    p->len = (size_t)(w.at - p->bytes);
    return p;
}

/* Like a real server, compresses an owner that is the query name. */
static void write_record(const struct packet *p, struct wire_writer *w, const char *text)
{
    char line[1024 + sizeof(BARE_SOA)];
    bool is_bare_soa = strlen(text) > 4 && strcmp(text + strlen(text) - 4, " SOA") == 0;
    snprintf(line, sizeof(line), "%s%s", text, is_bare_soa ? BARE_SOA : "");
    ldns_rr *rr;
    uint8_t *wire;
    size_t len;
    if (ldns_rr_new_frm_str(&rr, line, TTL_S, NULL, NULL) != LDNS_STATUS_OK)
        fail_msg("invalid record: %s", line);
    assert_int_equal(ldns_rr2wire(&wire, rr, LDNS_SECTION_ANSWER, &len), LDNS_STATUS_OK);
    size_t owner_len = dns_name_len(wire, len);
    size_t name_len = p->question_end - DNS_HEADER_LEN - DNS_QUESTION_FIXED;
    if (owner_len == name_len && memcmp(wire, p->bytes + DNS_HEADER_LEN, name_len) == 0)
        wire_write_u16(w, DNS_POINTER_FLAG | DNS_HEADER_LEN);
    else
        wire_write(w, wire, owner_len);
    wire_write(w, wire + owner_len, len - owner_len);
    free(wire);
    ldns_rr_free(rr);
}

struct packet *packet_respond(const uint8_t *query, const char *text)
{
    static struct packet results[RESULTS];
    static size_t n;
    struct packet *p = &results[n++ % RESULTS];
    p->question_end = DNS_HEADER_LEN + dns_name_len(query + DNS_HEADER_LEN, DNS_NAME_MAX) + DNS_QUESTION_FIXED;
    struct wire_writer w = wire_writer(p->bytes, sizeof(p->bytes));
    wire_write(&w, query, p->question_end);
    wire_put16(p->bytes + DNS_FLAGS_AT, DNS_QR | flags_of(text));
    memset(p->bytes + DNS_ANCOUNT_AT, 0, DNS_HEADER_LEN - DNS_ANCOUNT_AT);
    size_t count_at = DNS_QDCOUNT_AT;
    for (const char *at = text + strcspn(text, "|"); *at != '\0';) {
        if (*at == '|')
            count_at += sizeof(uint16_t);
        at += 1 + strspn(at + 1, " ");
        size_t len = strcspn(at, ",|");
        char record[1024];
        snprintf(record, sizeof(record), "%.*s", (int)len - (at[len] == '|' && len > 0), at);
        if (len > 0) {
            write_record(p, &w, record);
            count_record(p, count_at);
        }
        at += len;
    }
    write_opt(p, &w, text);
    assert_false(w.failed);
    p->len = (size_t)(w.at - p->bytes);
    return p;
}

struct packet *packet_response(const char *query, const char *text)
{
    return packet_respond(packet_query(query)->bytes, text);
}

struct forward_query packet_upstream_query(const char *text)
{
    const struct packet *p = packet_query(text);
    struct parsed_query parsed;
    struct forward_query q;
    query_parse(&parsed, p->bytes, p->len, sizeof(p->bytes));
    memset(&q, 0xff, sizeof(q)); /* forward_query_make must not rely on zeros. */
    forward_query_make(&q, &parsed, p->bytes, false);
    return q;
}

/* ── to text ── */

/* Moves the text from `b` to static memory. */
static const char *finish(struct buf *b)
{
    static char results[3 * RESULTS][TEXT_MAX];
    static size_t n;
    char *text = results[n++ % ARRAY_LEN(results)];
    assert_true(!b->failed && b->len < TEXT_MAX);
    strcpy(text, buf_cstr(b));
    buf_fini(b);
    return text;
}

const char *packet_repeat(const char *head, const char *record, unsigned n)
{
    struct buf b;
    buf_init(&b, 0);
    buf_puts(&b, head);
    for (unsigned i = 1; i <= n; i++) {
        buf_puts(&b, i > 1 ? ", " : " ");
        for (const char *at = record; *at != '\0'; at++)
            if (*at == '#')
                buf_printf(&b, "%u", i);
            else
                buf_putc(&b, *at);
    }
    return finish(&b);
}

static void put_field(struct buf *b, const ldns_rdf *field)
{
    char *text = ldns_rdf2str(field);
    size_t len = strlen(text);
    if (ldns_rdf_get_type(field) == LDNS_RDF_TYPE_DNAME && len > 1)
        len--;
    buf_append(b, text, len);
    free(text);
}

static void put_type(struct buf *b, uint16_t type)
{
    char *text = ldns_rr_type2str(type);
    buf_printf(b, " %s", text);
    free(text);
}

static void put_record(struct buf *b, const uint8_t *bytes, size_t len, size_t at)
{
    ldns_rr *rr;
    assert_int_equal(ldns_wire2rr(&rr, bytes, len, &at, LDNS_SECTION_ANSWER), LDNS_STATUS_OK);
    assert_int_equal(at, len);
    assert_int_equal(ldns_rr_get_class(rr), LDNS_RR_CLASS_IN);
    put_field(b, ldns_rr_owner(rr));
    if (ldns_rr_ttl(rr) != TTL_S)
        buf_printf(b, " %u", ldns_rr_ttl(rr));
    put_type(b, ldns_rr_get_type(rr));
    size_t rdata_at = b->len;
    for (size_t i = 0; i < ldns_rr_rd_count(rr); i++) {
        buf_putc(b, ' ');
        put_field(b, ldns_rr_rdf(rr, i));
    }
    if (strcmp(buf_cstr(b) + rdata_at, BARE_SOA) == 0)
        b->len = rdata_at;
    ldns_rr_free(rr);
}

static void put_opt(struct buf *b, const struct dns_records *r)
{
    const uint8_t *rdata = dns_records_rdata(r);
    assert_true(r->section == DNS_SECTION_ADDITIONAL && r->owner.len == 1);
    buf_puts(b, wire_get32(rdata - DNS_RR_FIXED + DNS_RR_TTL_AT) == DNS_EDNS_DO ? " do" : " opt");
    struct wire_reader options = wire_reader(rdata, r->rdata_len);
    while (options.at < options.end) {
        uint16_t code = wire_u16(&options);
        uint16_t len = wire_u16(&options);
        const uint8_t *value = wire_take(&options, len);
        assert_non_null(value);
        if (code == DNS_OPTION_EDE) {
            buf_printf(b, " ede=%u", wire_get16(value));
            if (len > 2)
                buf_printf(b, " (%.*s)", len - 2, (const char *)value + 2);
        } else if (code == DNS_OPTION_NSID) {
            buf_puts(b, " nsid");
        } else if (code == DNS_OPTION_COOKIE) {
            assert_memory_equal(value, "abcdefgh", COOKIE_CLIENT_LEN);
            buf_puts(b, " cookie");
        } else {
            assert_memory_equal(value - 4, PACKET_SUBNET, sizeof(PACKET_SUBNET) - 1);
            buf_puts(b, " subnet");
        }
    }
}

/* Appends the flags other than `omitted`, the EDNS state, and the sections. */
static void put_message(struct buf *b, const uint8_t *bytes, size_t len, uint16_t omitted)
{
    for (size_t i = 0; i < ARRAY_LEN(flags); i++)
        if (dns_has_flag(bytes, flags[i].bit & ~omitted))
            buf_printf(b, " %s", flags[i].word);
    assert_int_equal(dns_question_count(bytes), 1);
    size_t at = DNS_HEADER_LEN + dns_name_len(bytes + DNS_HEADER_LEN, len - DNS_HEADER_LEN) + DNS_QUESTION_FIXED;
    assert_int_equal(wire_get16(bytes + at - 2), DNS_IN);
    struct dns_records r = {.packet = bytes, .len = len, .at = at};
    struct buf sections;
    buf_init(&sections, 0);
    unsigned n_sections = 0;
    for (; dns_records_next(&r); at = r.at) {
        if (r.type == DNS_OPT) {
            put_opt(b, &r);
            continue;
        }
        if (n_sections > r.section)
            buf_putc(&sections, ',');
        for (; n_sections <= r.section; n_sections++)
            buf_puts(&sections, " |");
        buf_putc(&sections, ' ');
        put_record(&sections, bytes, r.at, at);
    }
    assert_int_equal(r.n, dns_record_count(bytes));
    assert_int_equal(r.at, len);
    buf_puts(b, buf_cstr(&sections));
    buf_fini(&sections);
}

const char *packet_text(const uint8_t *bytes, size_t len)
{
    struct buf b;
    buf_init(&b, 0);
    assert_true(len > DNS_HEADER_LEN && dns_has_flag(bytes, DNS_QR) && dns_rcode(bytes) < ARRAY_LEN(rcodes));
    buf_puts(&b, rcodes[dns_rcode(bytes)]);
    put_message(&b, bytes, len, 0);
    return finish(&b);
}

const char *packet_query_text(const uint8_t *bytes, size_t len)
{
    char name[DNS_NAME_TEXT_MAX];
    struct buf b;
    buf_init(&b, 0);
    assert_false(dns_has_flag(bytes, DNS_QR | DNS_OPCODE_MASK | DNS_RCODE_MASK));
    dns_name_text(bytes + DNS_HEADER_LEN, name);
    buf_append(&b, name, strlen(name) - 1);
    put_type(&b, wire_get16(bytes + DNS_HEADER_LEN + dns_name_len(bytes + DNS_HEADER_LEN, DNS_NAME_MAX)));
    if (!dns_has_flag(bytes, DNS_RD))
        buf_puts(&b, " nord");
    put_message(&b, bytes, len, DNS_RD);
    return finish(&b);
}
