/* Tests malformed and unusual queries. Each must get the response that its RFC specifies, or be dropped. The fuzz test
 * places its buffers next to a guard page so that an overrun crashes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>
#include <ldns/ldns.h>

#include "base/rng.h"
#include "dns/header.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"

static struct dns_fixture fixture;
static uint8_t query[512];
static size_t query_len;

static int setup(void **state)
{
    dns_fixture_init(&fixture, &(struct dns_fixture_options){0});
    dns_fixture_add(&fixture, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1,2001:db8::1"});
    dns_fixture_flush(&fixture);
    return 0;
}

static int teardown(void **state)
{
    dns_fixture_fini(&fixture);
    return 0;
}

static void build_web_query(bool has_edns)
{
    query_len = test_query_encode(
        query,
        &(struct test_query){.name = "web.service.local", .type = DNS_A, .has_edns = has_edns, .udp_size = 1232});
}

static size_t send_with(const struct answer_request *rq, bool is_refused)
{
    memcpy(fixture.packet, query, query_len);
    struct answer_item item = {.packet = fixture.packet,
                               .len = query_len,
                               .cap = rq->is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX,
                               .is_refused = is_refused};
    answer_batch(answer_db_reader(fixture.answer_db, 0), rq, &item, 1);
    return item.len;
}

static size_t send_udp(void)
{
    return send_with(&(struct answer_request){.now_ms = fixture.now_ms + DNS_FIXTURE_LAG_MS}, false);
}

static unsigned rcode(void)
{
    return test_header_parse(fixture.packet).flags & DNS_RCODE_MASK;
}

static void append(const void *data, size_t len)
{
    memcpy(query + query_len, data, len);
    query_len += len;
}

static void set_count(size_t at, uint16_t n)
{
    wire_put16(query + at, n);
}

static void expect_formerr(bool has_question)
{
    size_t len = send_udp();
    assert_int_equal(rcode(), DNS_FORMERR);
    assert_int_equal(test_header_parse(fixture.packet).qd, has_question);
    assert_int_equal(test_header_parse(fixture.packet).an, 0);
    assert_int_equal(test_header_parse(fixture.packet).id, 0xbeef);
    assert_true(len >= DNS_HEADER_LEN);
}

static void responses_and_short_packets_are_dropped(void **state)
{
    build_web_query(false);
    query[2] |= 0x80;
    assert_int_equal(send_udp(), 0);
    build_web_query(false);
    for (query_len = 0; query_len < DNS_HEADER_LEN; query_len++)
        assert_int_equal(send_udp(), 0);
}

static void invalid_qdcount_is_formerr(void **state)
{
    build_web_query(false);
    set_count(4, 0);
    expect_formerr(false);
    build_web_query(false);
    set_count(4, 2);
    expect_formerr(false);
}

static void malformed_name_is_formerr(void **state)
{
    build_web_query(false);
    query[12] = 0xc0; /* Compression pointer in the query name. */
    query[13] = 12;
    expect_formerr(false);
    build_web_query(false);
    query[12] = 0x41; /* Unsupported extended label type. */
    expect_formerr(false);
    build_web_query(false); /* Name longer than 255 bytes. */
    query_len = DNS_HEADER_LEN;
    for (int i = 0; i < 5; i++) {
        uint8_t label[64] = {63};
        memset(label + 1, 'a', 63);
        append(label, 64);
    }
    append("\0\0\1\0\1", 5);
    expect_formerr(false);
}

static void truncated_query_is_formerr(void **state)
{
    build_web_query(true);
    size_t full_len = query_len;
    for (size_t n = DNS_HEADER_LEN; n < full_len; n++) {
        build_web_query(true);
        query_len = n;
        expect_formerr(n >= DNS_HEADER_LEN + 19 + 4);
    }
}

static void trailing_bytes_are_formerr(void **state)
{
    build_web_query(true);
    append("x", 1);
    expect_formerr(true);
    build_web_query(false);
    append("x", 1);
    expect_formerr(true);
}

static void invalid_opt_is_rejected(void **state)
{
    static const uint8_t opt[11] = {0, 0, 41, 4, 0xd0};
    build_web_query(true); /* Two OPT records. */
    append(opt, 11);
    set_count(10, 2);
    expect_formerr(true);
    build_web_query(false); /* OPT record whose owner is not the root. */
    append("\1x", 2);
    append(opt, 11);
    set_count(10, 1);
    expect_formerr(true);
    build_web_query(false); /* OPT record in the answer section. */
    append(opt, 11);
    set_count(6, 1);
    expect_formerr(true);
    build_web_query(true); /* EDNS option that extends past the end of the OPT record. */
    query[query_len - 1] = 4;
    append("\0\1\0\1", 4);
    expect_formerr(true);
    build_web_query(true); /* Unsupported EDNS version 1. */
    query[query_len - 5] = 1;
    size_t len = send_udp();
    assert_int_equal(rcode(), DNS_BADVERS & 0xf);
    assert_int_equal(fixture.packet[len - 6], DNS_BADVERS >> 4);
    assert_int_equal(fixture.packet[len - 5], 0);
    assert_int_equal(test_header_parse(fixture.packet).an, 0);
}

static void extra_records_are_ignored(void **state)
{
    static const uint8_t a[] = {0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 1, 2, 3, 4};
    build_web_query(false);
    append(a, sizeof(a));
    append(a, sizeof(a));
    set_count(6, 1);
    set_count(10, 1);
    send_udp();
    assert_int_equal(rcode(), DNS_NOERROR);
    assert_int_equal(test_header_parse(fixture.packet).an, 1);
}

static void other_opcodes_are_notimp(void **state)
{
    for (unsigned opcode = 1; opcode < 16; opcode++) {
        build_web_query(true);
        query[2] = (uint8_t)(opcode << 3 | 1);
        assert_true(send_udp() > 0);
        assert_int_equal(rcode(), DNS_NOTIMP);
        assert_int_equal(fixture.packet[2], 0x80 | opcode << 3 | 1);
        assert_int_equal(test_header_parse(fixture.packet).qd, 1);
    }
    build_web_query(false); /* A DNS Stateful Operations message (RFC 8490) has no question section. */
    query[2] = 6 << 3;
    set_count(4, 0);
    query_len = DNS_HEADER_LEN;
    assert_int_equal(send_udp(), DNS_HEADER_LEN);
    assert_int_equal(rcode(), DNS_NOTIMP);
}

static void other_classes_and_transfers_are_refused(void **state)
{
    static const struct {
        uint16_t type, class;
    } rows[] = {{DNS_AXFR, DNS_IN}, {DNS_IXFR, DNS_IN}, {DNS_A, DNS_ANY_CLASS}, {DNS_A, 4}, {DNS_A, DNS_CH}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        query_len = test_query_encode(
            query, &(struct test_query){.name = "web.service.local", .type = rows[i].type, .class = rows[i].class});
        send_udp();
        assert_int_equal(rcode(), DNS_REFUSED);
        assert_int_equal(test_header_parse(fixture.packet).flags & DNS_AA, 0);
    }
}

static void tsig_is_rejected(void **state)
{
    static const uint8_t tsig[] = {3,  'k', 'e', 'y', 0,   0,    250, 0,   255,  0,    0,   0,   0, 0, 29,
                                   11, 'h', 'm', 'a', 'c', '-',  's', 'h', 'a',  '2',  '5', '6', 0, 0, 0,
                                   1,  2,   3,   4,   1,   0x2c, 0,   0,   0xbe, 0xef, 0,   0,   0, 0};
    build_web_query(true);
    append(tsig, sizeof(tsig));
    set_count(10, 2);
    size_t len = send_udp();
    assert_int_equal(rcode(), DNS_NOTAUTH);
    ldns_pkt *p = NULL;
    assert_int_equal(ldns_wire2pkt(&p, fixture.packet, len), LDNS_STATUS_OK);
    assert_int_equal(test_header_parse(fixture.packet).ar, 2);
    assert_non_null(ldns_pkt_tsig(p));
    assert_true(ldns_pkt_edns(p));
    assert_int_equal(ldns_rdf2native_int16(ldns_rr_rdf(ldns_pkt_tsig(p), 5)), DNS_BADKEY);
    /* The MAC is empty: the error response is unsigned. */
    assert_int_equal(ldns_rdf_size(ldns_rr_rdf(ldns_pkt_tsig(p), 3)), 2);
    ldns_pkt_free(p);
    build_web_query(false); /* TSIG record that is not the last record. */
    append(tsig, sizeof(tsig));
    append("\0\0\51\4\xd0\0\0\0\0\0\0", 11);
    set_count(10, 2);
    expect_formerr(true);
    build_web_query(false); /* TSIG record with truncated RDATA. */
    append(tsig, sizeof(tsig));
    query[query_len - 1] = 9;
    set_count(10, 1);
    expect_formerr(true);
}

static void chaos_queries_identify_server(void **state)
{
    static const struct {
        const char *name, *text;
    } rows[] = {{"version.bind", "rollcall 0"},
                {"VERSION.server", "rollcall 0"},
                {"hostname.bind", "node1"},
                {"id.server", "node1"}};
    for (size_t i = 0; i < 4; i++) {
        query_len =
            test_query_encode(query, &(struct test_query){.name = rows[i].name, .type = DNS_TXT, .class = DNS_CH});
        size_t len = send_udp();
        assert_int_equal(rcode(), DNS_NOERROR);
        assert_memory_equal(fixture.packet + len - strlen(rows[i].text), rows[i].text, strlen(rows[i].text));
    }
    dns_fixture_configure(&fixture, &(struct dns_fixture_options){.no_chaos = true});
    send_udp();
    assert_int_equal(rcode(), DNS_REFUSED);
}

static void refusal_includes_ede(void **state)
{
    build_web_query(true);
    size_t len = send_with(&(struct answer_request){.now_ms = fixture.now_ms + DNS_FIXTURE_LAG_MS}, true);
    assert_int_equal(rcode(), DNS_REFUSED);
    assert_memory_equal(fixture.packet + len - 6, "\0\17\0\2\0\22", 6); /* EDE 18: Prohibited. */
    query_len = test_query_encode(query, &(struct test_query){.name = "example.org", .type = DNS_A, .has_edns = true});
    len = send_udp();
    assert_int_equal(rcode(), DNS_REFUSED);
    assert_memory_equal(fixture.packet + len - 6, "\0\17\0\2\0\24", 6); /* EDE 20: Not Authoritative. */
}

/* Submits one A query with the given policy for out-of-zone names. Returns the processed batch item. */
static struct answer_item send_with_policy(const char *name, enum answer_out_of_zone policy)
{
    struct answer_request rq = {.now_ms = fixture.now_ms + DNS_FIXTURE_LAG_MS};
    query_len =
        test_query_encode(query, &(struct test_query){.name = name, .type = DNS_A, .has_edns = true, .udp_size = 1232});
    memcpy(fixture.packet, query, query_len);
    struct answer_item item = {
        .packet = fixture.packet, .len = query_len, .cap = DNS_UDP_MAX, .out_of_zone = (uint8_t)policy};
    answer_batch(answer_db_reader(fixture.answer_db, 0), &rq, &item, 1);
    return item;
}

static void out_of_zone_query_follows_policy(void **state)
{
    const struct answer_counters *c = answer_reader_counters(answer_db_reader(fixture.answer_db, 0));
    struct answer_item item = send_with_policy("www.example", OUT_OF_ZONE_REFUSED);
    assert_int_equal(rcode(), DNS_REFUSED);
    assert_int_equal(fixture.packet[item.len - 1], EDE_NOT_AUTHORITATIVE);
    item = send_with_policy("www.example", OUT_OF_ZONE_PROHIBITED);
    assert_int_equal(rcode(), DNS_REFUSED);
    assert_int_equal(fixture.packet[item.len - 1], EDE_PROHIBITED);
    uint64_t queries = c->queries;
    item = send_with_policy("www.example", OUT_OF_ZONE_FORWARDED);
    assert_true(item.len == 0 && item.forward_len == query_len);
    assert_memory_equal(fixture.packet, query, query_len);
    assert_int_equal(c->queries, queries); /* Forwarded queries are counted by the forwarder. */
    item = send_with_policy("nobody.service.local", OUT_OF_ZONE_FORWARDED);
    assert_true(item.forward_len == 0 && rcode() == DNS_NXDOMAIN && (fixture.packet[3] & DNS_RA) != 0);
    item = send_with_policy("nobody.service.local", OUT_OF_ZONE_PROHIBITED);
    assert_true((fixture.packet[3] & DNS_RA) == 0);
}

static void response_flags_are_correct(void **state)
{
    build_web_query(false);
    query[2] = 0x05; /* Set RD, and AA, which the server must not copy from the query. */
    query[3] = 0x30; /* Set AD and CD. Only CD is copied to the response. */
    send_udp();
    assert_int_equal(test_header_parse(fixture.packet).flags, DNS_QR | DNS_AA | DNS_RD | DNS_CD);
    dns_fixture_configure(&fixture, &(struct dns_fixture_options){.has_ra = true});
    build_web_query(false);
    send_udp();
    assert_int_equal(test_header_parse(fixture.packet).flags, DNS_QR | DNS_AA | DNS_RD | DNS_RA);
}

static void tcp_response_has_keepalive_option(void **state)
{
    query_len = test_query_encode(
        query, &(struct test_query){
                   .name = "web.service.local", .type = DNS_A, .has_edns = true, .option = DNS_OPTION_KEEPALIVE});
    size_t len = send_with(&(struct answer_request){.is_tcp = true, .tcp_keepalive = 100}, false);
    assert_memory_equal(fixture.packet + len - 6, "\0\13\0\2\0\144", 6);
    send_udp();
    assert_int_equal(test_header_parse(fixture.packet).ar, 1);
    assert_int_equal(rcode(), DNS_NOERROR);
}

/* ── Fuzzing with a guard page after the buffer ── */

static uint8_t *guarded_end(void)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE), room = 2 * 65536;
    uint8_t *m = mmap(NULL, room + page, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    assert_true(m != MAP_FAILED);
    assert_int_equal(mprotect(m + room, page, PROT_NONE), 0);
    return m + room;
}

/* Writes either a slightly mutated valid query or random bytes to `out`. Returns the length. */
static size_t fuzzed_query(struct rng *rng, uint8_t *out)
{
    if (rng_below(rng, 4) == 0) {
        size_t len = rng_below(rng, 300);
        for (size_t i = 0; i < len; i++)
            out[i] = (uint8_t)rng_u64(rng);
        if (len > 12 && rng_below(rng, 2) == 0)
            memcpy(out + 2, "\1\0\0\1\0\0\0\0\0\1", 10);
        return len;
    }
    build_web_query(rng_below(rng, 2) == 0);
    memcpy(out, query, query_len);
    for (uint32_t n = 1 + rng_below(rng, 4); n > 0; n--)
        out[rng_below(rng, (uint32_t)query_len)] =
            (uint8_t)(rng_below(rng, 2) == 0 ? rng_below(rng, 64) : rng_u64(rng));
    return query_len - (rng_below(rng, 4) == 0 ? rng_below(rng, (uint32_t)query_len) : 0);
}

static void fuzzed_queries_get_valid_responses(void **state)
{
    uint8_t *edge = guarded_end(), packet[512];
    struct rng rng = {.state = 99};
    struct answer_reader *reader = answer_db_reader(fixture.answer_db, 0);
    for (int i = 0; i < 60000; i++) {
        size_t len = fuzzed_query(&rng, packet);
        bool is_tcp = rng_below(&rng, 3) == 0;
        size_t cap = is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX;
        uint8_t *at = edge - cap;
        memcpy(at, packet, len);
        struct answer_request rq = {.is_tcp = is_tcp};
        struct answer_item item = {.packet = at, .len = len, .cap = cap};
        answer_batch(reader, &rq, &item, 1);
        size_t n = item.len;
        assert_true(n <= cap);
        bool is_dropped = len < DNS_HEADER_LEN || (packet[2] & 0x80) != 0;
        assert_int_equal(n == 0, is_dropped);
        if (n == 0)
            continue;
        assert_memory_equal(at, packet, 2);
        assert_true((at[2] & 0x80) != 0);
        ldns_pkt *p = NULL;
        ldns_status status = ldns_wire2pkt(&p, at, n);
        ldns_pkt_free(p);
        assert_int_equal(status, LDNS_STATUS_OK);
        build_web_query(
            false); /* A query that ends exactly at the guard page must be parsed without reading past its end. */
        at = edge - query_len;
        memcpy(at, packet, len < query_len ? len : query_len);
        item = (struct answer_item){.packet = at, .len = query_len, .cap = query_len};
        if (len >= query_len)
            answer_batch(reader, &rq, &item, 1); /* The name is already cached, so no retry is needed. */
    }
}

/* Returns true if the last EDNS option of the response is the Extended DNS Error `code`. */
static bool has_ede(size_t len, uint8_t code)
{
    const uint8_t option[] = {0, DNS_OPTION_EDE, 0, 2, 0, code};
    return memcmp(fixture.packet + len - sizeof(option), option, sizeof(option)) == 0;
}

static void stale_view_adds_ede(void **state)
{
    build_web_query(true);
    size_t len = send_udp();
    answer_db_set_view(fixture.answer_db, VIEW_STALE);
    assert_int_equal(send_udp(), len + 6);
    assert_true(has_ede(len + 6, EDE_STALE));
    assert_int_equal(test_header_parse(fixture.packet).an, 1);
    build_web_query(false);
    len = send_udp();
    assert_int_equal(test_header_parse(fixture.packet).ar, 0);
    query_len =
        test_query_encode(query, &(struct test_query){.name = "no.service.local", .type = DNS_A, .has_edns = true});
    assert_true(has_ede(send_udp(), EDE_STALE));
    query_len = test_query_encode(query, &(struct test_query){.name = "example.org", .type = DNS_A, .has_edns = true});
    /* Stale data does not change the error for an out-of-zone name. */
    assert_true(has_ede(send_udp(), EDE_NOT_AUTHORITATIVE));
    answer_db_set_view(fixture.answer_db, VIEW_CURRENT);
    build_web_query(true);
    assert_false(has_ede(send_udp(), EDE_STALE));
}

/* Resolvers take a response without the option for a current one, so even a full response has it. */
static void stale_ede_displaces_one_record_at_most(void **state)
{
    unsigned n_displaced = 0;
    for (int i = 0; i < 20; i++) {
        char id[16], address[32];
        /* Equal-length IDs keep the response size constant as the records rotate. */
        snprintf(id, sizeof(id), "i%02d", i);
        snprintf(address, sizeof(address), "10.1.0.%d", i);
        dns_fixture_add(&fixture, "many", &(struct test_instance){.id = id, .address = address});
    }
    dns_fixture_flush(&fixture);
    for (uint16_t size = 700; size < 760; size++) {
        const struct test_query q = {.name = "many.service.local", .type = DNS_SRV, .has_edns = true, .udp_size = size};
        query_len = test_query_encode(query, &q);
        answer_db_set_view(fixture.answer_db, VIEW_CURRENT);
        size_t len = send_udp();
        uint32_t n_records = dns_record_count(fixture.packet);
        answer_db_set_view(fixture.answer_db, VIEW_STALE);
        size_t stale_len = send_udp();
        assert_true(stale_len <= size && has_ede(stale_len, EDE_STALE));
        bool has_room = len + 6 <= size;
        assert_int_equal(dns_record_count(fixture.packet), has_room ? n_records : n_records - 1);
        n_displaced += !has_room;
    }
    assert_true(n_displaced > 0);
}

static void unsynced_node_returns_servfail(void **state)
{
    answer_db_set_view(fixture.answer_db, VIEW_NONE);
    build_web_query(true);
    assert_true(has_ede(send_udp(), EDE_NOT_READY));
    assert_int_equal(rcode(), DNS_SERVFAIL);
    assert_true(send_with_policy("5.0.0.10.in-addr.arpa", OUT_OF_ZONE_FORWARDED).forward_len > 0);
    (void)send_with_policy("5.0.0.10.in-addr.arpa", OUT_OF_ZONE_PROHIBITED);
    assert_int_equal(rcode(), DNS_SERVFAIL);
    struct answer_item item = send_with_policy("www.example.com", OUT_OF_ZONE_FORWARDED);
    assert_int_equal(item.forward_len, query_len);
    build_web_query(true);
    answer_db_set_view(fixture.answer_db, VIEW_CURRENT);
    (void)send_udp();
    assert_int_equal(rcode(), DNS_NOERROR);
}

int main(void)
{
#define ROW(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        ROW(responses_and_short_packets_are_dropped),
        ROW(invalid_qdcount_is_formerr),
        ROW(malformed_name_is_formerr),
        ROW(truncated_query_is_formerr),
        ROW(trailing_bytes_are_formerr),
        ROW(invalid_opt_is_rejected),
        ROW(other_opcodes_are_notimp),
        ROW(extra_records_are_ignored),
        ROW(tsig_is_rejected),
        ROW(other_classes_and_transfers_are_refused),
        ROW(chaos_queries_identify_server),
        ROW(refusal_includes_ede),
        ROW(out_of_zone_query_follows_policy),
        ROW(response_flags_are_correct),
        ROW(tcp_response_has_keepalive_option),
        ROW(stale_view_adds_ede),
        ROW(stale_ede_displaces_one_record_at_most),
        ROW(unsynced_node_returns_servfail),
        ROW(fuzzed_queries_get_valid_responses),
    };
    return cmocka_run_group_tests_name("answer_odd", tests, NULL, NULL);
}
