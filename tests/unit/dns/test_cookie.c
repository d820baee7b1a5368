/* Tests DNS cookies: the test vectors of RFC 9018 appendix A, cookies in responses, and the rate limit exemption for
 * clients with a valid cookie. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <arpa/inet.h>
#include <cmocka.h>

#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"

#define NOW_S 1559731985

static size_t from_hex(const char *hex, uint8_t *out)
{
    size_t n = strlen(hex) / 2;
    for (size_t i = 0; i < n; i++)
        assert_int_equal(sscanf(hex + 2 * i, "%2hhx", &out[i]), 1);
    return n;
}

/* ── Cookie generation and validation ── */

struct vector {
    const char *secrets, *address;
    uint32_t now_s;
    const char *received; /* Cookie in the query, or "" if it had only the client cookie. */
    uint32_t received_s;  /* A time at which `received` was still valid. */
    const char *generated;
};

static struct cookie_client client_of(const struct cookies *c, const char *address, uint8_t bytes[16])
{
    bool is_v6 = strchr(address, ':') != NULL;
    assert_int_equal(inet_pton(is_v6 ? AF_INET6 : AF_INET, address, bytes), 1);
    return (struct cookie_client){c, bytes, is_v6 ? 16 : 4};
}

static void cookies_match_rfc_9018_vectors(void **state)
{
    static const struct vector vectors[] = {
        {"e5e973e5a6b2a43f48e7dc849e37bfcf", "198.51.100.100", 1559731985, "", 0,
         "2464c4abcf10c957010000005cf79f111f8130c3eee29480"},
        {"e5e973e5a6b2a43f48e7dc849e37bfcf", "198.51.100.100", 1559734385,
         "2464c4abcf10c957010000005cf79f111f8130c3eee29480", 1559734385,
         "2464c4abcf10c957010000005cf7a871d4a564a1442aca77"},
        {"e5e973e5a6b2a43f48e7dc849e37bfcf", "203.0.113.203", 1559734700,
         "fc93fc62807ddb8601abcdef5cf78f71a314227b6679ebf5", 1559727985,
         "fc93fc62807ddb86010000005cf7a9acf73a7810aca2381e"},
        {"445536bcd2513298075a5d379663c962\ndd3bdf9344b678b185a6f5cb60fca715\n", "2001:db8:220:1:59de:d0f4:8769:82b8",
         1559741961, "22681ab97d52c298010000005cf7c57926556bd0934c72f8", 1559741961,
         "22681ab97d52c298010000005cf7c609a6bb79d16625507a"},
    };
    for (size_t i = 0; i < sizeof(vectors) / sizeof(vectors[0]); i++) {
        const struct vector *v = &vectors[i];
        struct cookies c = {.now_s = v->now_s};
        uint8_t address[16], expected[COOKIE_LEN], received[COOKIE_LEN], option[COOKIE_OPTION_LEN];
        assert_int_equal(cookie_secrets_parse(v->secrets, &c.secrets, NULL), 0);
        struct cookie_client client = client_of(&c, v->address, address);
        from_hex(v->generated, expected);
        cookie_write_option(&client, expected, option);
        assert_memory_equal(option, "\0\12\0\30", 4);
        assert_memory_equal(option + 4, expected, COOKIE_LEN);
        if (v->received[0] == '\0')
            continue;
        from_hex(v->received, received);
        c.now_s = v->received_s;
        assert_true(cookie_is_valid(&client, received));
        received[COOKIE_LEN - 1]++;
        assert_false(cookie_is_valid(&client, received));
    }
}

static void cookie_is_valid_for_one_client_for_an_hour(void **state)
{
    /* Start just before the 32-bit timestamp wraps around in 2106. */
    struct cookies c = {.secrets = {.n = 1}, .now_s = UINT32_MAX - 10};
    uint8_t address[16], option[COOKIE_OPTION_LEN], *cookie = option + 4;
    struct cookie_client client = client_of(&c, "192.0.2.1", address);
    cookie_write_option(&client, (const uint8_t *)"12345678", option);
    for (int32_t age_s = -1000; age_s <= 5000; age_s += 50) {
        c.now_s = UINT32_MAX - 10 + (uint32_t)age_s;
        assert_int_equal(cookie_is_valid(&client, cookie), age_s >= -300 && age_s <= 3600);
    }
    c.now_s = 0;
    assert_true(cookie_is_valid(&client, cookie));
    address[3]++;
    assert_false(cookie_is_valid(&client, cookie));
    address[3]--;
    cookie[0]++;
    assert_false(cookie_is_valid(&client, cookie));
}

static void secrets_are_lines_of_hexadecimal_digits(void **state)
{
    static const char *const bad[] = {"",
                                      "\n",
                                      "e5e973e5a6b2a43f48e7dc849e37bfc",
                                      "e5e973e5a6b2a43f48e7dc849e37bfcg",
                                      "e5e973e5a6b2a43f48e7dc849e37bfcfa",
                                      "e5e973e5a6b2a43f48e7dc849e37bfcfe5e973e5a6b2a43f48e7dc849e37bfcf",
                                      "e5e973e5a6b2a43f48e7dc849e37bfcf\nabc",
                                      ("00000000000000000000000000000000 00000000000000000000000000000000\n"
                                       "00000000000000000000000000000000")};
    struct cookie_secrets s;
    struct err e;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_int_equal(cookie_secrets_parse(bad[i], &s, &e), ERR_BADARG);
    assert_int_equal(cookie_secrets_parse("\n E5E973E5a6b2a43f48e7dc849e37bfcf \r\n\n", &s, &e), 0);
    assert_int_equal(s.n, 1);
    assert_memory_equal(s.bytes[0], "\xe5\xe9\x73\xe5", 4);
}

/* ── Cookies in responses ── */

static struct dns_fixture fixture;
static struct cookies cookies = {.secrets = {.n = 1}, .now_s = NOW_S};
static struct rrl_networks limited;
static struct rrl *rrl;
static uint8_t address[] = {192, 0, 2, 1};
static uint8_t cookie[COOKIE_MAX + 1] = "12345678";

static int setup(void **state)
{
    dns_fixture_init(&fixture, &(struct dns_fixture_options){0});
    dns_fixture_add(&fixture, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    dns_fixture_flush(&fixture);
    rrl = rrl_new(4711, &limited);
    return 0;
}

static int teardown(void **state)
{
    rrl_free(rrl);
    dns_fixture_fini(&fixture);
    return 0;
}

struct cookie_query {
    const char *name; /* Query name, or NULL to omit the question section. */
    size_t n, len;    /* Number of COOKIE options, and the length of each in bytes. */
    bool is_tcp, is_unverified;
};

/* Submits the query and returns the length of the response, which is left in fixture.packet. */
static size_t send_query(const struct cookie_query *a)
{
    uint8_t query[512];
    size_t len = test_query_encode(query, &(struct test_query){.name = a->name != NULL ? a->name : ".", .type = DNS_A});
    len = a->name != NULL ? len : DNS_HEADER_LEN;
    wire_put16(query + 4, a->name != NULL);
    wire_put16(query + 10, 1);
    struct wire_writer w = wire_writer(query + len, sizeof(query) - len);
    wire_write(&w, "\0\0\51\4\320\0\0\0\0", 9);
    wire_write_u16(&w, (uint16_t)(a->n * (4 + a->len)));
    for (size_t i = 0; i < a->n; i++) {
        wire_write_u16(&w, DNS_OPTION_COOKIE);
        wire_write_u16(&w, (uint16_t)a->len);
        wire_write(&w, cookie, a->len);
    }
    assert_false(w.failed);
    len = (size_t)(w.at - query);
    struct answer_request rq = {.now_ms = fixture.now_ms + DNS_FIXTURE_LAG_MS, .is_tcp = a->is_tcp, .rrl = rrl};
    struct answer_item item = {.packet = fixture.packet,
                               .len = len,
                               .cap = a->is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX,
                               .is_unverified = a->is_unverified,
                               .client = {&cookies, address, sizeof(address)}};
    memcpy(fixture.packet, query, len);
    answer_batch(answer_db_reader(fixture.answer_db, 0), &rq, &item, 1);
    item.is_unverified = false;
    return item.len;
}

static unsigned rcode(void)
{
    return fixture.packet[3] & DNS_RCODE_MASK;
}

/* Returns true if the response's OPT record ends with a valid cookie, and saves that cookie for the next query. */
static bool ends_with_cookie(size_t len)
{
    const uint8_t *option = fixture.packet + len - COOKIE_OPTION_LEN;
    struct cookie_client client = {&cookies, address, sizeof(address)};
    if (len < DNS_HEADER_LEN + DNS_OPT_LEN + COOKIE_OPTION_LEN || memcmp(option - 2, "\0\34\0\12\0\30", 6) != 0 ||
        memcmp(option + 4, cookie, COOKIE_CLIENT_LEN) != 0 || !cookie_is_valid(&client, option + 4))
        return false;
    memcpy(cookie, option + 4, COOKIE_LEN);
    return true;
}

static void server_cookie_is_renewed(void **state)
{
    static const char *const names[] = {"web.service.local", "nobody.service.local", "www.example"};
    for (size_t i = 0; i < 3; i++) {
        for (int is_tcp = 0; is_tcp < 2; is_tcp++) {
            assert_true(ends_with_cookie(send_query(
                            &(struct cookie_query){.name = names[i], .n = 1, .len = 24, .is_tcp = is_tcp})) ||
                        i == 2);
            assert_int_equal(rcode(), i == 0 ? DNS_NOERROR : i == 1 ? DNS_NXDOMAIN : DNS_REFUSED);
        }
    }
    assert_false(ends_with_cookie(send_query(&(struct cookie_query){.name = "web.service.local"})));
}

/* The first query for a name builds its response template, which must not disturb the cookie. */
static void first_query_keeps_its_cookie(void **state)
{
    dns_fixture_add(&fixture, "cold", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    dns_fixture_flush(&fixture);
    assert_true(ends_with_cookie(send_query(&(struct cookie_query){.name = "cold.service.local", .n = 1, .len = 24})));
    assert_int_equal(wire_get16(fixture.packet + 6), 1);
}

static void invalid_cookie_length_is_formerr(void **state)
{
    for (size_t len = 0; len <= COOKIE_MAX + 1; len++) {
        bool is_valid = len == 8 || (len >= 16 && len <= 40);
        size_t n = send_query(&(struct cookie_query){.name = "web.service.local", .n = 1, .len = len});
        assert_int_equal(rcode(), is_valid ? DNS_NOERROR : DNS_FORMERR);
        assert_int_equal(ends_with_cookie(n), is_valid && len > 8);
    }
}

static void only_the_first_cookie_counts(void **state)
{
    assert_true(ends_with_cookie(send_query(&(struct cookie_query){.name = "web.service.local", .n = 3, .len = 24})));
}

/* A truncated response holds as many addresses as fit while leaving room for the cookie. */
static void truncated_response_includes_cookie(void **state)
{
    dns_fixture_policy(&fixture, &(struct service_policy){.ttl_s = 5, .answer = ANSWER_ALL}, NULL, 0);
    for (int i = 0; i < 200; i++) {
        char id[16], at[16];
        snprintf(id, sizeof(id), "i%d", i);
        snprintf(at, sizeof(at), "10.1.0.%d", i);
        dns_fixture_add(&fixture, "many", &(struct test_instance){.id = id, .address = at});
    }
    dns_fixture_flush(&fixture);
    size_t len = send_query(&(struct cookie_query){.name = "many.service.local", .n = 1, .len = 24});
    assert_true(ends_with_cookie(len));
    assert_in_range(len, DNS_UDP_MAX - 15, DNS_UDP_MAX);
    assert_true((fixture.packet[2] & DNS_TC >> 8) != 0);
}

/* RFC 7873 section 5.4: a client may request a server cookie with an empty question section. */
static void query_without_question_gets_cookie(void **state)
{
    assert_true(ends_with_cookie(send_query(&(struct cookie_query){.n = 1, .len = 8, .is_unverified = true})));
    assert_int_equal(rcode(), DNS_NOERROR);
    assert_int_equal(wire_get16(fixture.packet + 4), 0);
    assert_true(ends_with_cookie(send_query(&(struct cookie_query){.n = 1, .len = 24})));
    assert_int_equal(rcode(), DNS_NOERROR);
    cookie[23]++;
    size_t len = send_query(&(struct cookie_query){.n = 1, .len = 24});
    assert_int_equal(rcode() | fixture.packet[17] << 4, DNS_BADCOOKIE);
    assert_true(ends_with_cookie(len));
    assert_int_equal(send_query(&(struct cookie_query){.n = 0}), DNS_HEADER_LEN);
    assert_int_equal(rcode(), DNS_FORMERR);
    assert_int_equal(send_query(&(struct cookie_query){.n = 1, .len = 9}), DNS_HEADER_LEN);
    assert_int_equal(rcode(), DNS_FORMERR);
}

/* The rate limit in this test is one response per second. */
static void valid_cookie_bypasses_rate_limit(void **state)
{
    const struct cookie_query plain = {.name = "web.service.local", .is_unverified = true};
    assert_true(send_query(&plain) > 0 && wire_get16(fixture.packet + 6) == 1);
    size_t len = send_query(&plain);
    assert_int_equal(wire_get16(fixture.packet + 6), 0);
    assert_true((fixture.packet[2] & DNS_TC >> 8) != 0 && rcode() == DNS_NOERROR && len < 60);
    len = send_query(&(struct cookie_query){.name = "web.service.local", .n = 1, .len = 8, .is_unverified = true});
    assert_int_equal(wire_get16(fixture.packet + 6), 0);
    assert_int_equal(rcode(), DNS_BADCOOKIE & DNS_RCODE_MASK);
    assert_true(ends_with_cookie(len));
    for (int i = 0; i < 100; i++) {
        assert_true(ends_with_cookie(
            send_query(&(struct cookie_query){.name = "web.service.local", .n = 1, .len = 24, .is_unverified = true})));
        assert_int_equal(wire_get16(fixture.packet + 6), 1);
    }
    send_query(&plain);
    assert_int_equal(wire_get16(fixture.packet + 6), 0);
    const struct answer_counters *c = answer_reader_counters(answer_db_reader(fixture.answer_db, 0));
    assert_int_equal(atomic_load(&c->limited), 3);
    assert_int_equal(atomic_load(&c->badcookie), 1);
}

int main(void)
{
#define ROW(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(cookies_match_rfc_9018_vectors),
        cmocka_unit_test(cookie_is_valid_for_one_client_for_an_hour),
        cmocka_unit_test(secrets_are_lines_of_hexadecimal_digits),
        ROW(server_cookie_is_renewed),
        ROW(first_query_keeps_its_cookie),
        ROW(invalid_cookie_length_is_formerr),
        ROW(only_the_first_cookie_counts),
        ROW(truncated_response_includes_cookie),
        ROW(query_without_question_gets_cookie),
        ROW(valid_cookie_bypasses_rate_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
