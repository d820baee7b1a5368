/* Tests the EDNS options of responses, rate limiting, and the counters that responses update. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "tests/unit/answer/exchange.h"

#define ANSWER "NOERROR aa\nan web.t. 5 A 10.0.0.1\n"

static struct dns_fixture f;
static const struct cookies cookies = {.secrets = {.n = 1, .bytes = {{7}}}, .now_s = 1000000};
static const struct test_query web = {
    .name = "web.t", .type = DNS_A, .has_edns = true, .udp_size = 1232, .from = "192.0.2.1"};

static const uint8_t nsid[] = {0, DNS_OPTION_NSID, 0, 0};
static const uint8_t keepalive[] = {0, DNS_OPTION_KEEPALIVE, 0, 0};
static const uint8_t client_cookie[] = {0, DNS_OPTION_COOKIE, 0, 8, 1, 2, 3, 4, 5, 6, 7, 8};
#define OPTIONS(bytes) .options = (bytes), .options_len = sizeof(bytes)

static int setup(void **state)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){.domains = {"t"}, .zones = {"sub NS ns.example.\n"}});
    dns_fixture_policy(&f, &(struct service_policy){.ttl_s = 5, .answer = ANSWER_ALL}, NULL, 0);
    dns_fixture_add(&f, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    for (int i = 0; i < 100; i++) {
        char address[32];
        snprintf(address, sizeof(address), "10.0.1.%d", i);
        dns_fixture_add(&f, "big", &(struct test_instance){.address = address});
    }
    return dns_fixture_flush(&f);
}

static int teardown(void **state)
{
    dns_fixture_fini(&f);
    return 0;
}

static const char *run(const struct exchange *x)
{
    return exchange_run(&f, x).text;
}

/* Makes 192.0.2.0/24 a region and a trusted resolver, so that its Client Subnet is echoed. */
static void trust_client(void)
{
    static const struct config_region region = {
        .name = "eu", .subnets = {{.prefix_len = 24, .address = {192, 0, 2}}}, .n_subnets = 1};
    const struct regions_options regions = {
        .regions = &region, .n = 1, .threshold = 50, .resolvers = region.subnets, .n_resolvers = 1};
    assert_int_equal(dns_fixture_configure(&f, &(struct dns_fixture_options){.domains = {"t"}, .regions = regions}), 0);
}

/* ── options ── */

static void nsid_identifies_the_server_to_permitted_clients(void **state)
{
    struct exchange x = {.query = web, OPTIONS(nsid)};
    assert_string_equal(run(&x), ANSWER "opt nsid node1\n");
    x.cap = exchange_run(&f, &x).len;
    assert_string_equal(run(&x), ANSWER "opt nsid node1\n");
    x.cap--;
    assert_string_equal(run(&x), ANSWER);
    x.cap = 0;
    x.query.is_refused = true;
    assert_string_equal(run(&x), "REFUSED\nopt ede 18\n");
    x.query.is_refused = false;
    assert_int_equal(dns_fixture_configure(&f, &(struct dns_fixture_options){.domains = {"t"}, .no_chaos = true}), 0);
    assert_string_equal(run(&x), ANSWER);
}

static void keepalive_is_advertised_on_request_over_tcp(void **state)
{
    struct exchange x = {.query = web, OPTIONS(keepalive)};
    assert_string_equal(run(&x), ANSWER);
    x.query.is_tcp = true;
    assert_string_equal(run(&x), ANSWER "opt keepalive 100\n");
    assert_string_equal(run(&(struct exchange){.query = x.query, OPTIONS(nsid)}), ANSWER "opt nsid node1\n");
}

static void cookie_is_returned_if_the_server_has_a_secret(void **state)
{
    assert_string_equal(run(&(struct exchange){.query = web, OPTIONS(client_cookie)}), ANSWER);
    assert_string_equal(run(&(struct exchange){.query = web, .cookies = &cookies}), ANSWER);
    assert_string_equal(run(&(struct exchange){.query = web, OPTIONS(client_cookie), .cookies = &cookies}),
                        ANSWER "opt cookie\n");
}

static void subnet_is_echoed_to_trusted_resolvers(void **state)
{
    struct exchange x = {.query = web};
    x.query.subnet = "10.1.2.0/24";
    assert_string_equal(run(&x), ANSWER);
    trust_client();
    assert_string_equal(run(&x), ANSWER "opt subnet /24 scope 0\n");
    x.query.from = "192.0.3.1";
    assert_string_equal(run(&x), ANSWER);
}

static void records_make_room_for_the_required_options(void **state)
{
    static const uint8_t both[] = {0, DNS_OPTION_COOKIE, 0, 8, 1, 2, 3, 4, 5, 6, 7, 8, 0, DNS_OPTION_KEEPALIVE, 0, 0};
    trust_client();
    struct exchange x = {.query = web, OPTIONS(both), .cookies = &cookies};
    x.query.name = "big.t";
    x.query.subnet = "10.1.2.0/24";
    x.query.is_tcp = true;
    size_t fixed_len = DNS_HEADER_LEN + 7 + 4 + DNS_OPT_LEN + COOKIE_OPTION_LEN + 6 + 11;
    for (x.cap = 600; x.cap < 616; x.cap++) {
        struct outcome out = exchange_run(&f, &x);
        assert_int_equal(out.n_answers, (x.cap - fixed_len) / 16);
        assert_string_equal(strstr(out.text, "opt"), "opt cookie\nopt keepalive 100\nopt subnet /24 scope 0\n");
    }
}

static void extended_error_is_omitted_if_it_does_not_fit(void **state)
{
    answer_db_set_view(f.answer_db, VIEW_STALE);
    struct exchange x = {.query = web};
    x.cap = exchange_run(&f, &x).len;
    assert_string_equal(run(&x), ANSWER "opt ede 3\n");
    x.cap--;
    assert_string_equal(run(&x), ANSWER);
}

/* The buffer breaks the documented minimum, and has room only for the query. */
static void response_never_exceeds_the_buffer(void **state)
{
    trust_client();
    struct exchange x = {.query = web, OPTIONS(client_cookie), .cookies = &cookies};
    x.cap = DNS_HEADER_LEN + 7 + 4 + DNS_OPT_LEN + sizeof(client_cookie);
    assert_string_equal(run(&x), "NOERROR aa tc\n");
    x.cap += COOKIE_OPTION_LEN - sizeof(client_cookie);
    assert_string_equal(run(&x), "NOERROR aa tc\nopt cookie\n");
    x.query.subnet = "10.1.2.0/24";
    assert_string_equal(run(&x), "NOERROR aa tc\nopt cookie\n");
}

static void queries_get_servfail_before_the_first_configuration(void **state)
{
    struct answer_db *configured = f.answer_db;
    assert_int_equal(answer_db_new(1, 1, &f.answer_db), 0);
    struct exchange x = {.query = web, OPTIONS(nsid)};
    x.query.subnet = "10.1.2.0/24";
    assert_string_equal(run(&x), "SERVFAIL\nopt ede 14\n");
    assert_int_equal(answer_reader_counters(answer_db_reader(f.answer_db, 0))->servfail, 1);
    assert_string_equal(run(&(struct exchange){.query = {.name = "id.server", .type = DNS_TXT, .class = DNS_CH}}),
                        "REFUSED\n");
    answer_db_free(f.answer_db);
    f.answer_db = configured;
}

/* ── rate limiting ── */

static void limited_client_must_prove_its_address(void **state)
{
    struct rrl_networks limited = {0};
    struct rrl *rrl;
    assert_int_equal(rrl_new(1, &limited, &rrl), 0);
    struct exchange x = {.query = web, .cookies = &cookies, .rrl = rrl, OPTIONS(nsid)};
    assert_string_equal(run(&x), ANSWER "opt nsid node1\n");
    assert_string_equal(run(&x), "NOERROR tc\n");

    x.options = client_cookie;
    x.options_len = sizeof(client_cookie);
    struct outcome out = exchange_run(&f, &x);
    assert_string_equal(out.text, "BADCOOKIE\nopt cookie\n");
    uint8_t full_cookie[COOKIE_OPTION_LEN];
    memcpy(full_cookie, f.packet + out.len - sizeof(full_cookie), sizeof(full_cookie));
    x.options = full_cookie;
    x.options_len = sizeof(full_cookie);
    assert_string_equal(run(&x), ANSWER "opt cookie\n");
    x.query.from = "192.0.2.2";
    assert_string_equal(run(&x), "BADCOOKIE\nopt cookie\n");

    const struct answer_counters *counters = answer_reader_counters(answer_db_reader(f.answer_db, 0));
    assert_int_equal(counters->limited, 3);
    assert_int_equal(counters->badcookie, 2);
    assert_int_equal(counters->nodata, 0);
    rrl_free(rrl);
}

/* ── counters ── */

static void send_header(uint16_t flags)
{
    memset(f.packet, 0, DNS_HEADER_LEN);
    wire_put16(f.packet + 2, flags);
    struct answer_item item = {.packet = f.packet, .len = DNS_HEADER_LEN, .cap = DNS_UDP_MAX};
    answer_batch(answer_db_reader(f.answer_db, 0), &(struct answer_request){.now_ms = 1}, &item, 1);
}

static void assert_has_lines(struct buf *text, const char *const *lines)
{
    for (; *lines != NULL; lines++)
        if (strstr(buf_cstr(text), *lines) == NULL)
            fail_msg("\"%s\" is missing from\n%s", *lines, buf_cstr(text));
}

static void metrics_sum_the_responses_of_all_workers(void **state)
{
    for (unsigned reader = 0; reader < 2; reader++)
        for (int i = 0; i < 2; i++)
            run(&(struct exchange){.query = {.name = "web.t", .type = DNS_A, .reader = reader}});
    run(&(struct exchange){.query = {.name = "big.t", .type = DNS_A}});
    run(&(struct exchange){.query = {.name = "x.sub.t", .type = DNS_A}});
    run(&(struct exchange){.query = {.name = "t", .type = DNS_AAAA, .is_tcp = true}});
    run(&(struct exchange){.query = {.name = "t", .type = 65}});
    run(&(struct exchange){.query = {.name = "t", .type = 66}});
    run(&(struct exchange){.query = {.name = "missing.t", .type = 44}});
    run(&(struct exchange){.query = {.name = "example.org", .type = DNS_MX}});
    run(&(struct exchange){.query = {.name = "example.org", .type = DNS_NS}, .out_of_zone = OUT_OF_ZONE_FORWARDED});
    send_header(DNS_QR);
    send_header(0);
    send_header(DNS_OPCODE_UPDATE << 11);

    struct buf text;
    buf_init(&text, 0);
    answer_db_collect(f.answer_db, 2, &(struct metric_sink){.prometheus = &text});
    assert_has_lines(&text, (const char *const[]){
                                "{transport=\"udp\",type=\"A\"} 6\n",
                                "{transport=\"udp\",type=\"MX\"} 1\n",
                                "{transport=\"udp\",type=\"TYPE44\"} 1\n",
                                "{transport=\"udp\",type=\"HTTPS\"} 1\n",
                                "{transport=\"udp\",type=\"other\"} 3\n",
                                "{transport=\"tcp\",type=\"A\"} 0\n",
                                "{transport=\"tcp\",type=\"AAAA\"} 1\n",
                                "{rcode=\"NOERROR\"} 9\n",
                                "{rcode=\"NXDOMAIN\"} 1\n",
                                "{rcode=\"REFUSED\"} 1\n",
                                "{rcode=\"FORMERR\"} 1\n",
                                "{rcode=\"NOTIMP\"} 1\n",
                                "\nrollcall_dns_nodata_total 3\n",
                                "\nrollcall_dns_truncated_total 1\n",
                                "\nrollcall_dns_cache_misses_total 5\n",
                                "\nrollcall_dns_cache_entries 2\n",
                                NULL,
                            });
    assert_int_equal(count_occurrences(buf_cstr(&text), "{transport="), 7);
    char cache_bytes[64];
    uint64_t bytes_of_one = answer_db_reader(f.answer_db, 1)->cache.bytes;
    snprintf(cache_bytes, sizeof(cache_bytes), "\nrollcall_dns_cache_bytes %u\n", (unsigned)(2 * bytes_of_one));
    assert_has_lines(&text, (const char *const[]){cache_bytes, NULL});
    buf_fini(&text);

    const struct answer_counters *counters = answer_reader_counters(answer_db_reader(f.answer_db, 0));
    assert_int_equal(counters->queries, 12); /* The forwarder counts its own. */
    assert_int_equal(counters->dropped, 1);
}

static void counters_add_up_within_a_batch(void **state)
{
    static const struct test_query queries[] = {{.name = "t", .type = DNS_MX},
                                                {.name = "big.t", .type = DNS_A},
                                                {.name = "missing.t", .type = DNS_A},
                                                {.name = "example.org", .type = DNS_A}};
    static uint8_t packets[12][DNS_UDP_MAX];
    struct answer_item items[12];
    for (size_t i = 0; i < 12; i++)
        items[i] = (struct answer_item){.packet = packets[i],
                                        .len = test_query_encode(packets[i], &queries[i % 4]),
                                        .cap = DNS_UDP_MAX,
                                        .out_of_zone = OUT_OF_ZONE_FORWARDED};
    struct answer_reader *r = answer_db_reader(f.answer_db, 0);
    answer_batch(r, &(struct answer_request){.now_ms = f.now_ms + DNS_FIXTURE_LAG_MS}, items, 12);
    const struct answer_counters *counters = answer_reader_counters(r);
    assert_int_equal(counters->queries, 9);
    assert_int_equal(counters->noerror, 3);
    assert_int_equal(counters->nodata, 3);
    assert_int_equal(counters->truncated, 3);
    assert_int_equal(counters->nxdomain, 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(nsid_identifies_the_server_to_permitted_clients, setup, teardown),
        cmocka_unit_test_setup_teardown(keepalive_is_advertised_on_request_over_tcp, setup, teardown),
        cmocka_unit_test_setup_teardown(cookie_is_returned_if_the_server_has_a_secret, setup, teardown),
        cmocka_unit_test_setup_teardown(subnet_is_echoed_to_trusted_resolvers, setup, teardown),
        cmocka_unit_test_setup_teardown(records_make_room_for_the_required_options, setup, teardown),
        cmocka_unit_test_setup_teardown(extended_error_is_omitted_if_it_does_not_fit, setup, teardown),
        cmocka_unit_test_setup_teardown(response_never_exceeds_the_buffer, setup, teardown),
        cmocka_unit_test_setup_teardown(queries_get_servfail_before_the_first_configuration, setup, teardown),
        cmocka_unit_test_setup_teardown(limited_client_must_prove_its_address, setup, teardown),
        cmocka_unit_test_setup_teardown(metrics_sum_the_responses_of_all_workers, setup, teardown),
        cmocka_unit_test_setup_teardown(counters_add_up_within_a_batch, setup, teardown),
    };
    return cmocka_run_group_tests_name("edns", tests, NULL, NULL);
}
