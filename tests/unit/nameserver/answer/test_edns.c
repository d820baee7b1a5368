/* Tests the EDNS options of responses, rate limiting, and the counters that responses update. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "tests/unit/nameserver/answer/exchange.h"

#define ANSWER "NOERROR aa\nan web.t. 5 A 10.0.0.1\n"

static struct dns_fixture f;
static const struct cookies cookies = {.secrets = {.n = 1, .bytes = {{7}}}, .now_s = 1000000};
static const struct test_query web = {
    .name = "web.t", .type = DNS_A, .has_edns = true, .udp_size = 1232, .from = "192.0.2.1"};

static const uint8_t nsid[] = {0, DNS_OPTION_NSID, 0, 0};
static const uint8_t keepalive[] = {0, DNS_OPTION_KEEPALIVE, 0, 0};
static const uint8_t old_cookie[4 + COOKIE_MIN] = {0, DNS_OPTION_COOKIE, 0, COOKIE_MIN, 1, 2, 3};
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
    dns_fixture_configure(&f, &(struct dns_fixture_options){.domains = {"t"}, .regions = regions});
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
    assert_string_equal(run(&(struct exchange){.query = {.name = "id.server", .type = DNS_ANY, .class = DNS_CH}}),
                        "NOERROR\nan id.server. 0 TXT \"node1\"\n");
    dns_fixture_configure(&f, &(struct dns_fixture_options){.domains = {"t"}, .no_chaos = true});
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
    assert_string_equal(run(&(struct exchange){.query = web, OPTIONS(old_cookie)}), ANSWER);
    assert_string_equal(run(&(struct exchange){.query = web, .cookies = &cookies}), ANSWER);
    assert_string_equal(run(&(struct exchange){.query = web, OPTIONS(old_cookie), .cookies = &cookies}),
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
    static const uint8_t both[8 + COOKIE_MIN] = {0, DNS_OPTION_KEEPALIVE, 0, 0, 0, DNS_OPTION_COOKIE, 0, COOKIE_MIN};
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

static void stale_mark_is_kept_if_the_records_do_not_fit(void **state)
{
    answer_db_set_view(f.answer_db, VIEW_STALE);
    struct exchange x = {.query = web};
    x.cap = exchange_run(&f, &x).len;
    assert_string_equal(run(&x), ANSWER "opt ede 3\n");
    x.cap--;
    assert_string_equal(run(&x), "NOERROR aa tc\nopt ede 3\n");
}

/* The buffer breaks the documented minimum, and has room only for the query. */
static void response_never_exceeds_the_buffer(void **state)
{
    trust_client();
    struct exchange x = {.query = web, OPTIONS(old_cookie), .cookies = &cookies};
    x.cap = DNS_HEADER_LEN + 7 + 4 + DNS_OPT_LEN + sizeof(old_cookie);
    assert_string_equal(run(&x), "NOERROR aa tc\n");
    x.cap += COOKIE_OPTION_LEN - sizeof(old_cookie);
    assert_string_equal(run(&x), "NOERROR aa tc\nopt cookie\n");
    x.query.subnet = "10.1.2.0/24";
    assert_string_equal(run(&x), "NOERROR aa tc\nopt cookie\n");
}

static void queries_get_servfail_before_the_first_configuration(void **state)
{
    struct answer_db *configured = f.answer_db;
    f.answer_db = answer_db_new(1, 1);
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
    struct rrl *rrl = rrl_new(1, &limited);
    struct exchange x = {.query = web, .cookies = &cookies, .rrl = rrl, OPTIONS(nsid)};
    assert_string_equal(run(&x), ANSWER "opt nsid node1\n");
    assert_string_equal(run(&x), "NOERROR tc\n");

    x.options = old_cookie;
    x.options_len = sizeof(old_cookie);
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

/* ── queries that only request a cookie (RFC 7873 section 5.4) ── */

/* Sends a query without a question, with the first `len` bytes of `cookie`, which receives the server's. Returns the
 * extended RCODE. */
static unsigned request_cookie(uint8_t cookie[COOKIE_LEN], uint16_t len, struct rrl *rrl)
{
    static const uint8_t head[] = {[11] = 1, 0, 0, DNS_OPT, 4, 208, 0, 0, 0, 0};
    struct wire_writer w = wire_writer(f.packet, DNS_UDP_MAX);
    wire_write(&w, head, sizeof(head));
    wire_write_u16(&w, (uint16_t)(4 + len));
    wire_write_u16(&w, DNS_OPTION_COOKIE);
    wire_write_u16(&w, len);
    wire_write(&w, cookie, len);
    struct answer_item item = {.packet = f.packet,
                               .len = (size_t)(w.at - f.packet),
                               .cap = DNS_UDP_MAX,
                               .is_unverified = rrl != NULL,
                               .client = {&cookies, (const uint8_t[]){192, 0, 2, 1}, 4}};
    answer_batch(answer_db_reader(f.answer_db, 0), &(struct answer_request){.now_ms = 5000, .rrl = rrl}, &item, 1);
    assert_int_equal(item.len, DNS_HEADER_LEN + DNS_OPT_LEN + COOKIE_OPTION_LEN);
    assert_int_equal(test_header_parse(f.packet).qd, 0);
    memcpy(cookie, f.packet + item.len - COOKIE_LEN, COOKIE_LEN);
    return (unsigned)f.packet[DNS_HEADER_LEN + 5] << 4 | (f.packet[3] & DNS_RCODE_MASK);
}

static void cookie_request_fails_only_with_a_wrong_server_cookie(void **state)
{
    uint8_t cookie[COOKIE_LEN] = {1, 2, 3};
    assert_int_equal(request_cookie(cookie, COOKIE_LEN, NULL), DNS_BADCOOKIE);
    assert_int_equal(request_cookie(cookie, COOKIE_LEN, NULL), DNS_NOERROR);
    assert_int_equal(request_cookie(cookie, COOKIE_MIN, NULL), DNS_BADCOOKIE);
    cookie[COOKIE_LEN - 1]++;
    assert_int_equal(request_cookie(cookie, COOKIE_LEN, NULL), DNS_BADCOOKIE);

    struct rrl_networks limited = {0};
    struct rrl *rrl = rrl_new(1, &limited);
    for (int i = 0; i < 3; i++) /* A limited client must be able to obtain its cookie. */
        assert_int_equal(request_cookie(cookie, COOKIE_CLIENT_LEN, rrl), DNS_NOERROR);
    rrl_free(rrl);
}

/* ── small buffers, and options that are turned off ── */

static void each_option_is_written_if_it_fits_exactly(void **state)
{
    trust_client();
    size_t query_len = DNS_HEADER_LEN + 7 + 4 + DNS_OPT_LEN;
    struct outcome out = exchange_run(&f, &(struct exchange){.query = web, .cap = query_len});
    assert_int_equal(out.len, query_len);

    struct exchange x = {.query = web, OPTIONS(keepalive), .cap = query_len + 6};
    x.query.is_tcp = true;
    assert_string_equal(run(&x), "NOERROR aa\nopt keepalive 100\n");
    x.cap--;
    assert_string_equal(run(&x), "NOERROR aa\n");

    x = (struct exchange){.query = web, .cap = query_len + 11};
    x.query.subnet = "10.1.2.0/24";
    assert_string_equal(run(&x), "NOERROR aa tc\nopt subnet /24 scope 0\n");
}

static void keepalive_is_omitted_without_a_timeout(void **state)
{
    const struct test_query q = {.name = "web.t", .type = DNS_A, .has_edns = true};
    size_t query_len = test_query_encode(f.packet, &q);
    f.packet[query_len - 1] = sizeof(keepalive);
    memcpy(f.packet + query_len, keepalive, sizeof(keepalive));
    struct answer_item item = {.packet = f.packet, .len = query_len + sizeof(keepalive), .cap = DNS_TCP_MAX};
    answer_batch(answer_db_reader(f.answer_db, 0), &(struct answer_request){.now_ms = 1, .is_tcp = true}, &item, 1);
    assert_int_equal(item.len, query_len + 16);
}

static void forwarded_query_has_ra_only_for_clients_that_may_recurse(void **state)
{
    struct dns_fixture_options o = {.domains = {"t"}, .cluster = "dc2.t"};
    dns_fixture_configure(&f, &o);
    assert_string_equal(exchange_text(&f, "web.dc2.t", DNS_A), "forward\n");
    o.has_ra = true;
    dns_fixture_configure(&f, &o);
    assert_string_equal(exchange_text(&f, "web.dc2.t", DNS_A), "forward ra\n");
}

static void rare_errors_are_counted(void **state)
{
    size_t len = test_query_encode(f.packet, &web);
    f.packet[len - 5] = 1; /* The EDNS version. */
    struct answer_item item = {.packet = f.packet, .len = len, .cap = DNS_UDP_MAX};
    struct answer_reader *r = answer_db_reader(f.answer_db, 0);
    answer_batch(r, &(struct answer_request){.now_ms = 1}, &item, 1);
    assert_int_equal(r->counters.badvers, 1);

    static const uint8_t tsig[] = {0, 0, DNS_TSIG, 0, DNS_ANY_CLASS, 0, 0, 0, 0, 0, 1 + TSIG_FIXED, [27] = 0};
    len = test_query_encode(f.packet, &(struct test_query){.name = "web.t", .type = DNS_A});
    f.packet[11] = 1;
    memcpy(f.packet + len, tsig, sizeof(tsig));
    item.len = len + sizeof(tsig);
    item.cap = item.len;
    answer_batch(r, &(struct answer_request){.now_ms = 1}, &item, 1);
    assert_int_equal(item.len, item.cap); /* The TSIG record of the response just fits. */
    assert_int_equal(r->counters.refused, 1);
    assert_int_equal(r->counters.noerror, 0);
}

static void server_options_do_not_displace_requested_ones(void **state)
{
    dns_fixture_configure(&f, &(struct dns_fixture_options){.domains = {"t"}, .zones = {"* A 192.0.2.9"}});
    dns_fixture_policy(&f, &(struct service_policy){.ttl_s = 5, .answer = ANSWER_ONE}, NULL, 0);
    assert_int_equal(dns_fixture_flush(&f), 0);
    answer_db_set_view(f.answer_db, VIEW_STALE);
    struct exchange x = {.query = web, OPTIONS(nsid)};
    x.query.subnet = "10.1.2.0/24";
    x.query.no_rd = true;
    x.query.name = "unknown.t";
    assert_string_equal(strstr(run(&x), "opt"), "opt ede 3\nopt ede 29\nopt nsid node1\n");
    x.query.name = "big.t";
    assert_string_equal(strstr(run(&x), "opt"), "opt ede 3\nopt nsid node1\nopt ede 0 balanced subset of all.big.t.\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(nsid_identifies_the_server_to_permitted_clients, setup, teardown),
        cmocka_unit_test_setup_teardown(keepalive_is_advertised_on_request_over_tcp, setup, teardown),
        cmocka_unit_test_setup_teardown(cookie_is_returned_if_the_server_has_a_secret, setup, teardown),
        cmocka_unit_test_setup_teardown(subnet_is_echoed_to_trusted_resolvers, setup, teardown),
        cmocka_unit_test_setup_teardown(records_make_room_for_the_required_options, setup, teardown),
        cmocka_unit_test_setup_teardown(stale_mark_is_kept_if_the_records_do_not_fit, setup, teardown),
        cmocka_unit_test_setup_teardown(response_never_exceeds_the_buffer, setup, teardown),
        cmocka_unit_test_setup_teardown(queries_get_servfail_before_the_first_configuration, setup, teardown),
        cmocka_unit_test_setup_teardown(limited_client_must_prove_its_address, setup, teardown),
        cmocka_unit_test_setup_teardown(metrics_sum_the_responses_of_all_workers, setup, teardown),
        cmocka_unit_test_setup_teardown(counters_add_up_within_a_batch, setup, teardown),
        cmocka_unit_test_setup_teardown(cookie_request_fails_only_with_a_wrong_server_cookie, setup, teardown),
        cmocka_unit_test_setup_teardown(each_option_is_written_if_it_fits_exactly, setup, teardown),
        cmocka_unit_test_setup_teardown(keepalive_is_omitted_without_a_timeout, setup, teardown),
        cmocka_unit_test_setup_teardown(forwarded_query_has_ra_only_for_clients_that_may_recurse, setup, teardown),
        cmocka_unit_test_setup_teardown(rare_errors_are_counted, setup, teardown),
        cmocka_unit_test_setup_teardown(server_options_do_not_displace_requested_ones, setup, teardown),
    };
    return cmocka_run_group_tests_name("edns", tests, NULL, NULL);
}
