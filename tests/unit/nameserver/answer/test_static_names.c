/* Tests responses from zone files: additional records, referrals, chains, wildcards and the limits on their size. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/c/heap.h"
#include "tests/unit/nameserver/answer/exchange.h"

#define NXDOMAIN "NXDOMAIN aa\nns t. 5 SOA\n"
#define NODATA   "NOERROR aa\nns t. 5 SOA\n"
#define LABEL_60 "abcdefghijabcdefghijabcdefghijabcdefghijabcdefghijabcdefghij"

static struct dns_fixture f;
static long live_before;
static char zone[200000];

static int teardown(void **state)
{
    dns_fixture_fini(&f);
    zone[0] = '\0';
    assert_int_equal(heap_live(), live_before);
    return 0;
}

static void PRINTF_LIKE(1, 2) add_to_zone(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    size_t len = strlen(zone);
    vsnprintf(zone + len, sizeof(zone) - len, format, arguments);
    va_end(arguments);
}

/* Serves the domain "t" from the records that were added to the zone, and these. */
static void serve(const char *records)
{
    add_to_zone("%s", records);
    live_before = heap_live();
    dns_fixture_init(&f, &(struct dns_fixture_options){.domains = {"t"}, .zones = {zone}});
}

static void add_instance(const char *service, const struct test_instance *i)
{
    dns_fixture_add(&f, service, i);
    assert_int_equal(dns_fixture_flush(&f), 0);
}

static const char *resolve(const char *name, uint16_t type)
{
    return exchange_text(&f, name, type);
}

static struct outcome over_udp(const char *name, uint16_t type, uint16_t size)
{
    const struct exchange x = {.query = {.name = name, .type = type, .has_edns = true, .udp_size = size}};
    struct outcome out = exchange_run(&f, &x);
    assert_true(out.len <= size);
    return out;
}

static struct outcome over_tcp(const char *name, uint16_t type)
{
    return exchange_run(&f, &(struct exchange){.query = {.name = name, .type = type, .is_tcp = true}});
}

static const char *with_recursion(const char *name, uint16_t type, bool no_rd)
{
    const struct exchange x = {.query = {.name = name, .type = type, .no_rd = no_rd},
                               .out_of_zone = OUT_OF_ZONE_FORWARDED};
    return exchange_run(&f, &x).text;
}

/* ── additional records ── */

static void targets_get_their_addresses_once(void **state)
{
    serve("m MX 1 Host\nm MX 2 host\nm MX 3 alias\nm MX 4 missing\nm MX 5 mx.example.\nm MX 6 glue.sub\nm MX 7 v6\n"
          "host A 192.0.2.1\nhost AAAA 2001:db8::1\nalias CNAME host\nv6 AAAA 2001:db8::2\n"
          "sub NS glue.sub\nglue.sub A 192.0.2.9\n");
    assert_string_equal(strstr(resolve("m.t", DNS_MX), "ar "),
                        "ar Host.t. 300 A 192.0.2.1\nar Host.t. 300 AAAA 2001:db8::1\nar v6.t. 300 AAAA 2001:db8::2\n");
}

static void static_targets_keep_their_order_and_rotation(void **state)
{
    serve("m MX 1 host\nhost A 192.0.2.1\nhost A 192.0.2.2\nhost A 192.0.2.3\n");
    char seen[4][256];
    for (int i = 0; i < 4; i++) {
        strcpy(seen[i], resolve("host.t", DNS_A));
        assert_string_equal(strstr(resolve("m.t", DNS_MX), "ar "),
                            "ar host.t. 300 A 192.0.2.1\nar host.t. 300 A 192.0.2.2\nar host.t. 300 A 192.0.2.3\n");
    }
    assert_string_not_equal(seen[0], seen[1]);
    assert_string_not_equal(seen[0], seen[2]);
    assert_string_equal(seen[0], seen[3]);
}

static void service_targets_start_at_random_instances(void **state)
{
    serve("m MX 1 web\nn MX 1 a.web\n");
    add_instance("web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    add_instance("web", &(struct test_instance){.id = "b", .address = "10.0.0.2"});
    size_t n_first = 0;
    for (int i = 0; i < 100; i++)
        n_first += count_occurrences(resolve("m.t", DNS_MX), "10.0.0.1\nar web.t. 5 A 10.0.0.2");
    assert_in_range(n_first, 30, 70);
    assert_string_equal(resolve("n.t", DNS_MX), "NOERROR aa\nan n.t. 300 MX 1 a.web.t.\nar a.web.t. 5 A 10.0.0.1\n");
}

static void balanced_target_is_not_explained(void **state)
{
    serve("m MX 1 web\n");
    dns_fixture_policy(&f, &(struct service_policy){.ttl_s = 5, .answer = ANSWER_ONE}, NULL, 0);
    add_instance("web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    add_instance("web", &(struct test_instance){.id = "b", .address = "10.0.0.2"});
    size_t n_first = 0;
    for (int i = 0; i < 100; i++) {
        struct outcome out = over_udp("m.t", DNS_MX, 1232);
        assert_int_equal(out.n_additional, 1);
        assert_null(strstr(out.text, "opt"));
        n_first += count_occurrences(out.text, "10.0.0.1");
    }
    assert_in_range(n_first, 30, 70);
}

static void target_that_fails_over_gets_no_addresses(void **state)
{
    serve("m MX 1 web\n");
    dns_fixture_policy(&f, &(struct service_policy){.ttl_s = 5, .on_empty = ON_EMPTY_ALL, .failover = {2}}, NULL, 0);
    add_instance("web", &(struct test_instance){.id = "a", .address = "10.0.0.1", .check = "ttl 1h"});
    assert_string_equal(resolve("m.t", DNS_MX), "NOERROR aa\nan m.t. 300 MX 1 web.t.\n");
}

static void target_gets_all_addresses_or_none(void **state)
{
    for (int i = 1; i <= 20; i++)
        add_to_zone("many6 AAAA 2001:db8::%d\nmany4 A 192.0.2.%d\nmany4 A 192.0.3.%d\n", i, i, i);
    serve("m MX 1 many6\nm MX 2 many4\nm MX 3 small\nmany6 A 192.0.2.1\nmany4 AAAA ::2\nsmall A 192.0.2.99\n");
    struct outcome out = over_udp("m.t", DNS_MX, 512);
    assert_false(out.is_truncated);
    assert_int_equal(out.n_answers, 3);
    assert_string_equal(strstr(out.text, "ar "), "ar small.t. 300 A 192.0.2.99\n");
    assert_int_equal(over_tcp("m.t", DNS_MX).n_additional, 21 + 41 + 1);
}

static void at_most_128_targets_are_examined(void **state)
{
    for (int i = 0; i < 130; i++)
        add_to_zone("m MX 1 h%d\nh%d A 192.0.2.%d\n", i, i, i);
    serve("");
    struct outcome out = over_tcp("m.t", DNS_MX);
    assert_int_equal(out.n_answers, 130);
    assert_int_equal(out.n_additional, 128);
    assert_non_null(strstr(out.text, "ar h127.t. 300 A 192.0.2.127\n"));
}

/* A compression pointer reaches only the first 16 kB of a message. */
static void targets_beyond_the_pointer_range_get_no_addresses(void **state)
{
    for (int i = 0; i < 120; i++)
        add_to_zone("s SRV 0 0 1 h%03d." LABEL_60 "." LABEL_60 "\nh%03d." LABEL_60 "." LABEL_60 " A 192.0.2.1\n", i, i);
    serve("");
    struct outcome out = over_tcp("s.t", DNS_SRV);
    size_t first_target_at = DNS_HEADER_LEN + 5 + 4 + RR_FIXED + 6;
    size_t record_len = RR_FIXED + 6 + 5 + 61 + 61 + 3;
    assert_int_equal(out.n_answers, 120);
    assert_int_equal(out.n_additional, (DNS_POINTER_MAX - first_target_at) / record_len + 1);
}

/* ── referrals ── */

static void delegation_hides_the_names_below_it(void **state)
{
    static const char referral[] = "NOERROR\nns sub.t. 300 NS glue.sub.t.\nar glue.sub.t. 300 A 192.0.2.9\n";
    serve("sub NS glue.sub\nglue.sub A 192.0.2.9\nwww CNAME x.sub\nhost A 192.0.2.1\n");
    assert_string_equal(resolve("sub.t", DNS_A), referral);
    assert_string_equal(resolve("sub.t", DNS_NS), referral);
    assert_string_equal(resolve("glue.sub.t", DNS_A), referral);
    assert_string_equal(resolve("x.y.sub.t", DNS_A), referral);
    assert_string_equal(resolve("glue.sub.t", DNS_DS), referral);
    assert_string_equal(resolve("sub.t", DNS_DS), NODATA);
    assert_string_equal(resolve("host.t", DNS_A), "NOERROR aa\nan host.t. 300 A 192.0.2.1\n");
    assert_string_equal(resolve("www.t", DNS_A), "NOERROR aa\nan www.t. 300 CNAME x.sub.t.\n"
                                                 "ns sub.t. 300 NS glue.sub.t.\nar glue.sub.t. 300 A 192.0.2.9\n");
    assert_string_equal(with_recursion("x.sub.t", DNS_A, false), "forward partial ra\n");
    assert_memory_equal(with_recursion("x.sub.t", DNS_A, true), "NOERROR ra\nns sub.t.", 20);
}

static void only_missing_in_domain_glue_sets_tc(void **state)
{
    for (int i = 1; i <= 40; i++)
        add_to_zone("glue.in A 192.0.2.%d\nsibling A 192.0.2.%d\nglue.m A 192.0.2.%d\n", i, i, i);
    serve("@ NS sibling\nin NS glue.in\nout NS sibling\nm MX 1 glue.m\nwww CNAME in\n");
    assert_string_equal(over_udp("in.t", DNS_A, 512).text, "NOERROR tc\nns in.t. 300 NS glue.in.t.\n");
    assert_string_equal(over_udp("out.t", DNS_A, 512).text, "NOERROR\nns out.t. 300 NS sibling.t.\n");
    assert_string_equal(over_udp("t", DNS_NS, 512).text, "NOERROR aa\nan t. 300 NS sibling.t.\n");
    assert_string_equal(over_udp("m.t", DNS_MX, 512).text, "NOERROR aa\nan m.t. 300 MX 1 glue.m.t.\n");
    assert_non_null(strstr(over_udp("www.t", DNS_A, 512).text, "NOERROR aa tc\n"));
    assert_false(over_udp("in.t", DNS_A, 1232).is_truncated);
    const struct exchange short_tcp = {.query = {.name = "in.t", .type = DNS_A, .is_tcp = true}, .cap = 512};
    assert_false(exchange_run(&f, &short_tcp).is_truncated);
}

/* ── CNAME and DNAME ── */

static void dname_rewrites_the_names_below_it(void **state)
{
    serve("old DNAME new\nold A 192.0.2.7\nx.old A 192.0.2.8\nx.new A 192.0.2.1\ny.new CNAME x.old\n");
#define REWRITTEN "NOERROR aa\nan old.t. 300 DNAME new.t.\nan x.old.t. 300 CNAME x.new.t.\n"
    assert_string_equal(resolve("x.old.t", DNS_A), REWRITTEN "an x.new.t. 300 A 192.0.2.1\n");
    assert_string_equal(resolve("x.old.t", DNS_CNAME), REWRITTEN);
    assert_string_equal(resolve("x.old.t", DNS_ANY), REWRITTEN);
    assert_string_equal(resolve("old.t", DNS_A), "NOERROR aa\nan old.t. 300 A 192.0.2.7\n");
    assert_string_equal(
        resolve("y.old.t", DNS_A), /* The DNAME applies twice, and appears once. */
        "NOERROR aa\nan old.t. 300 DNAME new.t.\nan y.old.t. 300 CNAME y.new.t.\n"
        "an y.new.t. 300 CNAME x.old.t.\nan x.old.t. 300 CNAME x.new.t.\nan x.new.t. 300 A 192.0.2.1\n");
}

static void dname_must_not_exceed_the_name_limit(void **state)
{
    serve("d DNAME " LABEL_60 "." LABEL_60 "." LABEL_60 "." LABEL_60 ".x.\n"); /* 247 bytes. */
    struct outcome out = over_udp("seven77.d.t", DNS_A, 1232);
    assert_memory_equal(out.text, "NOERROR aa\n", 11);
    assert_int_equal(out.n_answers, 2);
    out = over_udp("eight888.d.t", DNS_A, 1232);
    assert_memory_equal(out.text, "YXDOMAIN aa\n", 12);
    assert_int_equal(out.n_answers, 1);
    assert_int_equal(answer_reader_counters(answer_db_reader(f.answer_db, 0))->yxdomain, 1);
}

static void synthesised_cname_that_does_not_fit_sets_tc(void **state)
{
    serve("d DNAME " LABEL_60 "." LABEL_60 ".x.\n");
    struct outcome out = over_udp(LABEL_60 "." LABEL_60 ".d.t", DNS_A, 512);
    assert_non_null(strstr(out.text, "NOERROR aa tc\n"));
    assert_int_equal(out.n_answers, 1);
}

static void chains_end_after_sixteen_links(void **state)
{
    for (int i = 0; i < 17; i++)
        add_to_zone("c%d CNAME c%d\nd%d DNAME d%d\n", i, i + 1, i, i + 1);
    serve("c17 A 192.0.2.1\nx.d17 A 192.0.2.1\n");
    assert_int_equal(over_tcp("c1.t", DNS_A).n_answers, 16 + 1);
    assert_int_equal(count_occurrences(over_tcp("c1.t", DNS_A).text, "192.0.2.1"), 1);
    assert_int_equal(over_tcp("c0.t", DNS_A).n_answers, 16);
    assert_int_equal(over_tcp("x.d1.t", DNS_A).n_answers, 2 * 16 + 1);
    assert_int_equal(over_tcp("x.d0.t", DNS_A).n_answers, 2 * 16);
}

static void chain_stops_at_the_link_that_does_not_fit(void **state)
{
    for (int i = 0; i < 10; i++)
        add_to_zone("%d" LABEL_60 " CNAME %d" LABEL_60 "\n", i, i + 1);
    serve("");
    struct outcome out = over_udp("0" LABEL_60 ".t", DNS_A, 512);
    assert_true(out.is_truncated);
    assert_int_equal(out.n_answers, 5);
    assert_int_equal(out.n_authority, 0);
    out = exchange_run(
        &f, &(struct exchange){.query = {.name = "0" LABEL_60 ".t", .type = DNS_A, .is_tcp = true}, .cap = 512});
    assert_false(out.is_truncated);
    assert_int_equal(out.n_answers, 5);
    assert_int_equal(out.n_authority, 0);
}

static void chain_ends_in_a_denial_or_at_the_forwarder(void **state)
{
    serve("gone CNAME a.b.missing\nhalf CNAME host\nhost A 192.0.2.1\nfar CNAME www.example.\n");
    assert_string_equal(resolve("gone.t", DNS_A), "NXDOMAIN aa\nan gone.t. 300 CNAME a.b.missing.t.\nns t. 5 SOA\n");
    assert_string_equal(resolve("half.t", DNS_MX), "NOERROR aa\nan half.t. 300 CNAME host.t.\nns t. 5 SOA\n");
    assert_string_equal(resolve("half.t", DNS_CNAME), "NOERROR aa\nan half.t. 300 CNAME host.t.\n");
    assert_string_equal(resolve("far.t", DNS_A), "NOERROR aa\nan far.t. 300 CNAME www.example.\n");
    assert_string_equal(with_recursion("far.t", DNS_A, false), "forward partial ra\n");
    assert_string_equal(with_recursion("far.t", DNS_A, true), "NOERROR aa ra\nan far.t. 300 CNAME www.example.\n");
}

/* ── compression and size limits ── */

static void names_are_compressed_against_earlier_ones(void **state)
{
    serve("m MX 1 one.example.\nm MX 2 two.example.\nm MX 3 two.example.\nm MX 4 x.m\nm MX 5 two.EXAMPLE.\n");
    struct outcome out = over_tcp("m.t", DNS_MX);
    size_t names_len = 13 + (4 + 2) + 2 + (2 + 2) + 13;
    assert_int_equal(out.len, DNS_HEADER_LEN + 5 + 4 + 5 * (RR_FIXED + 2) + names_len);
    assert_non_null(strstr(out.text, "MX 3 two.example.\nan m.t. 300 MX 4 x.m.t.\nan m.t. 300 MX 5 two.EXAMPLE.\n"));
}

static void compressed_rrset_is_truncated_at_a_record(void **state)
{
    for (int i = 0; i < 10; i++)
        add_to_zone("m MX 1 %d" LABEL_60 ".example.\n", i);
    serve("");
    size_t full_len = over_udp("m.t", DNS_MX, 1232).len;
    assert_false(over_udp("m.t", DNS_MX, (uint16_t)full_len).is_truncated);
    struct outcome out = over_udp("m.t", DNS_MX, (uint16_t)(full_len - 1));
    assert_true(out.is_truncated);
    assert_int_equal(out.n_answers, 9);
}

static void rrset_of_varying_lengths_is_truncated_at_a_record(void **state)
{
    for (int i = 0; i < 12; i++)
        add_to_zone("x TXT " LABEL_60 "%0*d\n", i + 1, 0);
    serve("");
    size_t full_len = over_udp("x.t", DNS_TXT, 1232).len;
    assert_int_equal(over_udp("x.t", DNS_TXT, (uint16_t)full_len).n_answers, 12);
    struct outcome out = over_udp("x.t", DNS_TXT, (uint16_t)(full_len - 1));
    assert_true(out.is_truncated);
    assert_int_equal(out.n_answers, 11);
    assert_int_equal(over_udp("x.t", DNS_TXT, (uint16_t)out.len).n_answers, 11);
    assert_int_equal(over_udp("x.t", DNS_TXT, (uint16_t)(out.len - 1)).n_answers, 10);
}

static void single_record_that_does_not_fit_sets_tc(void **state)
{
    serve("host A 192.0.2.1\n");
    const struct test_query queries[] = {{.name = "host.t", .type = DNS_ANY}, {.name = "missing.t", .type = DNS_A}};
    for (size_t i = 0; i < 2; i++) {
        size_t len = exchange_run(&f, &(struct exchange){.query = queries[i]}).len;
        assert_false(exchange_run(&f, &(struct exchange){.query = queries[i], .cap = len}).is_truncated);
        struct outcome out = exchange_run(&f, &(struct exchange){.query = queries[i], .cap = len - 1});
        assert_non_null(strstr(out.text, " aa tc\n"));
        assert_int_equal(out.n_answers + out.n_authority, 0);
    }
}

/* ── wildcards ── */

static void wildcard_covers_only_missing_names(void **state)
{
    serve("* A 192.0.2.1\nhost A 192.0.2.2\nx.empty A 192.0.2.3\n*.web A 192.0.2.4\n");
    add_instance("web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    assert_string_equal(resolve("x.y.t", DNS_A), "NOERROR aa\nan x.y.t. 300 A 192.0.2.1\n");
    assert_string_equal(resolve("x.y.t", DNS_MX), NODATA);
    assert_string_equal(resolve("x.host.t", DNS_A), NXDOMAIN);
    assert_string_equal(resolve("empty.t", DNS_A), NODATA);
    assert_string_equal(resolve("empty.t", DNS_ANY), NODATA);
    assert_string_equal(resolve("b.web.t", DNS_A), "NOERROR aa\nan b.web.t. 300 A 192.0.2.4\n");
    assert_string_equal(resolve("a.web.t", DNS_A), "NOERROR aa\nan a.web.t. 5 A 10.0.0.1\n");
    assert_string_equal(resolve("x.a.web.t", DNS_A), NXDOMAIN);
}

static void wildcard_does_not_cover_the_aliases_of_a_service(void **state)
{
    serve("* TXT any\nhost A 192.0.2.2\n");
    add_instance("web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    assert_string_equal(resolve("_web._v1.t", DNS_TXT), NXDOMAIN);
    static const char *const covered[] = {"_db._v1.t", "_host._v1.t", "xweb._v1.t", "_web.v1.t", "_web._v1.x.t"};
    for (size_t i = 0; i < sizeof(covered) / sizeof(covered[0]); i++)
        assert_int_equal(over_tcp(covered[i], DNS_TXT).n_answers, 1);
}

static bool is_marked_as_synthesised(const char *name, bool no_rd)
{
    const struct exchange x = {.query = {.name = name, .type = DNS_A, .has_edns = true, .no_rd = no_rd}};
    struct outcome out = exchange_run(&f, &x);
    assert_int_equal(out.n_answers, 1);
    return strstr(out.text, "opt ede 29\n") != NULL;
}

/* A cluster that fails over queries without RD, and must be able to distinguish a wildcard from the service. */
static void wildcard_for_a_possible_service_is_marked(void **state)
{
    serve("* A 192.0.2.1\n*.zone A 192.0.2.2\nhost A 192.0.2.3\n");
    assert_true(is_marked_as_synthesised("db.t", true));
    assert_true(is_marked_as_synthesised("v1.db.t", true));
    assert_true(is_marked_as_synthesised("_db._tcp.t", true));
    assert_false(is_marked_as_synthesised("db.t", false));
    assert_false(is_marked_as_synthesised("x.zone.t", true));
    assert_false(is_marked_as_synthesised("host.t", true));
}

/* ── while the registry is loading ── */

#define NOT_READY "SERVFAIL\nopt ede 14\n"

static void only_static_names_are_answered_without_a_registry(void **state)
{
    serve("host A 192.0.2.1\nx A 192.0.2.2\n\\*x A 192.0.2.3\n*.any A 192.0.2.4\nx.empty A 192.0.2.5\n"
          "www CNAME web\nsub NS ns.example.\nfar CNAME www.example.\n");
    add_instance("web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    answer_db_set_view(f.answer_db, VIEW_NONE);
    assert_string_equal(resolve("host.t", DNS_A), "NOERROR aa\nan host.t. 300 A 192.0.2.1\n");
    assert_string_equal(resolve("x.t", DNS_A), "NOERROR aa\nan x.t. 300 A 192.0.2.2\n");
    assert_string_equal(resolve("*x.t", DNS_AAAA), NODATA);
    assert_string_equal(resolve("x.sub.t", DNS_A), "NOERROR\nns sub.t. 300 NS ns.example.\n");
    static const char *const unknown[] = {"web.t", "a.web.t", "www.t", "missing.t", "empty.t", "x.any.t"};
    for (size_t i = 0; i < sizeof(unknown) / sizeof(unknown[0]); i++)
        assert_string_equal(resolve(unknown[i], DNS_A), NOT_READY);
    assert_string_equal(resolve("1.0.0.10.in-addr.arpa", DNS_PTR), NOT_READY);
    assert_string_equal(resolve("example.org", DNS_A), "REFUSED\nopt ede 20\n");
    assert_string_equal(with_recursion("example.org", DNS_A, false), "forward ra\n");
    assert_string_equal(with_recursion("9.0.0.10.in-addr.arpa", DNS_PTR, false), "forward ra\n");
    assert_string_equal(with_recursion("far.t", DNS_A, false), "forward partial ra\n");
    const struct exchange chaos = {.query = {.name = "host.t", .type = DNS_A, .class = DNS_CH}};
    assert_string_equal(exchange_run(&f, &chaos).text, "REFUSED\n");
}

static void saved_and_stale_answers_are_marked(void **state)
{
    serve("");
    add_instance("web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    add_instance("down", &(struct test_instance){.id = "a", .address = "10.0.0.2", .check = "ttl 1h"});
    answer_db_set_view(f.answer_db, VIEW_SAVED);
    assert_string_equal(resolve("web.t", DNS_A), "NOERROR aa\nan web.t. 5 A 10.0.0.1\nopt ede 3\n");
    assert_string_equal(resolve("web.t", DNS_AAAA), NODATA "opt ede 3\n");
    assert_string_equal(resolve("down.t", DNS_A), NOT_READY);
    assert_string_equal(resolve("missing.t", DNS_A), NOT_READY);
    answer_db_set_view(f.answer_db, VIEW_STALE);
    assert_string_equal(resolve("missing.t", DNS_A), NXDOMAIN "opt ede 3\n");
    assert_string_equal(resolve("example.org", DNS_A), "REFUSED\nopt ede 20\n");
}

/* ── long responses ── */

/* Serves an RRset in which a name first occurs at packet offset `first_at`. Returns the length of its repetition. */
static size_t repeated_name_len(size_t first_at)
{
    size_t fixed = DNS_HEADER_LEN + 5 + 4 + (RR_FIXED + 2) + (RR_FIXED + 2 + 1 + 2);
    size_t filler_len = RR_FIXED + 2 + 2;
    size_t n_fillers = (first_at - fixed - 1) / filler_len;
    int label_len = (int)(first_at - fixed - n_fillers * filler_len);
    add_to_zone("m MX 0 %.*s.m\n", label_len, LABEL_60);
    for (size_t i = 0; i < n_fillers; i++)
        add_to_zone("m MX %zu m\n", i);
    serve("m MX 1 example.\nm MX 2 example.\n");
    struct outcome out = over_tcp("m.t", DNS_MX);
    assert_non_null(strstr(out.text, "MX 1 example.\nan m.t. 300 MX 2 example.\n"));
    return out.len - first_at - sizeof("\7example") - (RR_FIXED + 2);
}

static void last_reachable_name_is_a_compression_target(void **state)
{
    assert_int_equal(repeated_name_len(DNS_POINTER_MAX), 2);
}

static void unreachable_name_is_repeated_in_full(void **state)
{
    assert_int_equal(repeated_name_len(DNS_POINTER_MAX + 1), sizeof("\7example"));
}

static void number_of_compression_targets_is_bounded(void **state)
{
    for (int i = 0; i < 70; i++)
        add_to_zone("m MX 1 h%02d.\n", i);
    serve("m MX 2 h61.\nm MX 2 h62.\n"); /* The QNAME takes two of the 64 targets. */
    size_t names_len = 70 * 5 + 2 + 5;
    assert_int_equal(over_tcp("m.t", DNS_MX).len, DNS_HEADER_LEN + 5 + 4 + 72 * (RR_FIXED + 2) + names_len);
}

static void negative_soa_is_compressed_only_within_the_zone(void **state)
{
    serve("@ SOA Primary.T. admin.example. 1 2 3 4 5\n");
    size_t soa_len = RR_FIXED + (8 + 2) + sizeof("\5admin\7example") + SOA_NUMBERS_LEN;
    struct outcome out = over_tcp("x.t", DNS_A);
    assert_string_equal(out.text, NXDOMAIN);
    assert_int_equal(out.len, DNS_HEADER_LEN + 5 + 4 + soa_len);
    assert_memory_equal(f.packet + DNS_HEADER_LEN + 5 + 4 + RR_FIXED, "\7Primary\300\16\5admin", 16);
}

static void ds_query_for_the_apex_goes_to_the_parent(void **state)
{
    serve("www A 10.0.0.1\nr CNAME t.\n");
    assert_string_equal(with_recursion("t", DNS_DS, false), "forward partial ra\n");
    assert_string_equal(resolve("t", DNS_DS), NODATA);
    assert_null(strstr(with_recursion("t", DNS_TXT, false), "forward"));
    assert_null(strstr(with_recursion("www.t", DNS_DS, false), "forward"));
    assert_null(strstr(with_recursion("r.t", DNS_DS, false), "forward"));
}

static void domain_below_a_private_top_level_domain_has_no_parent(void **state)
{
    static const struct {
        const char *domain;
        bool has_parent;
    } cases[] = {
        {"service.local", false}, {"a.b.internal", false}, {"consul", false},
        {"local.example", true},  {"a.locale", true},
    };
    serve("");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        dns_fixture_configure(&f, &(struct dns_fixture_options){.domains = {cases[i].domain}});
        assert_int_equal(dns_fixture_flush(&f), 0);
        bool is_forwarded = strstr(with_recursion(cases[i].domain, DNS_DS, false), "forward") != NULL;
        assert_int_equal(is_forwarded, cases[i].has_parent);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(targets_get_their_addresses_once, teardown),
        cmocka_unit_test_teardown(static_targets_keep_their_order_and_rotation, teardown),
        cmocka_unit_test_teardown(service_targets_start_at_random_instances, teardown),
        cmocka_unit_test_teardown(balanced_target_is_not_explained, teardown),
        cmocka_unit_test_teardown(target_that_fails_over_gets_no_addresses, teardown),
        cmocka_unit_test_teardown(target_gets_all_addresses_or_none, teardown),
        cmocka_unit_test_teardown(at_most_128_targets_are_examined, teardown),
        cmocka_unit_test_teardown(targets_beyond_the_pointer_range_get_no_addresses, teardown),
        cmocka_unit_test_teardown(delegation_hides_the_names_below_it, teardown),
        cmocka_unit_test_teardown(only_missing_in_domain_glue_sets_tc, teardown),
        cmocka_unit_test_teardown(dname_rewrites_the_names_below_it, teardown),
        cmocka_unit_test_teardown(dname_must_not_exceed_the_name_limit, teardown),
        cmocka_unit_test_teardown(synthesised_cname_that_does_not_fit_sets_tc, teardown),
        cmocka_unit_test_teardown(chains_end_after_sixteen_links, teardown),
        cmocka_unit_test_teardown(chain_stops_at_the_link_that_does_not_fit, teardown),
        cmocka_unit_test_teardown(chain_ends_in_a_denial_or_at_the_forwarder, teardown),
        cmocka_unit_test_teardown(names_are_compressed_against_earlier_ones, teardown),
        cmocka_unit_test_teardown(compressed_rrset_is_truncated_at_a_record, teardown),
        cmocka_unit_test_teardown(rrset_of_varying_lengths_is_truncated_at_a_record, teardown),
        cmocka_unit_test_teardown(single_record_that_does_not_fit_sets_tc, teardown),
        cmocka_unit_test_teardown(wildcard_covers_only_missing_names, teardown),
        cmocka_unit_test_teardown(wildcard_does_not_cover_the_aliases_of_a_service, teardown),
        cmocka_unit_test_teardown(wildcard_for_a_possible_service_is_marked, teardown),
        cmocka_unit_test_teardown(only_static_names_are_answered_without_a_registry, teardown),
        cmocka_unit_test_teardown(saved_and_stale_answers_are_marked, teardown),
        cmocka_unit_test_teardown(last_reachable_name_is_a_compression_target, teardown),
        cmocka_unit_test_teardown(unreachable_name_is_repeated_in_full, teardown),
        cmocka_unit_test_teardown(number_of_compression_targets_is_bounded, teardown),
        cmocka_unit_test_teardown(negative_soa_is_compressed_only_within_the_zone, teardown),
        cmocka_unit_test_teardown(ds_query_for_the_apex_goes_to_the_parent, teardown),
        cmocka_unit_test_teardown(domain_below_a_private_top_level_domain_has_no_parent, teardown),
    };
    return cmocka_run_group_tests_name("static names", tests, NULL, NULL);
}
