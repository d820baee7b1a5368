/* Tests load balancing. With one worker, k instances of equal weight and n*k queries, each instance is listed first
 * exactly n times. Weighted rotation is exact, and random order passes a chi-square test. This must hold for any number
 * of instances, regardless of other queries, and across registry changes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"

#define INSTANCES_MAX 5000

static struct dns_fixture fixture;
static unsigned firsts[65536]; /* How often each instance was listed first, by instance number. */
static unsigned seen[65536];

static const struct service_policy rotate = {.ttl_s = 5, .max_answers = 8, .answer = ANSWER_ALL, .order = ORDER_ROTATE};

/* Registers instance i. Its number is encoded in the low two bytes of both addresses, and its port is i + 1. */
static void add(unsigned i, unsigned weight, unsigned priority)
{
    char id[16], address[64];
    snprintf(id, sizeof(id), "n%u", i);
    snprintf(address, sizeof(address), "10.0.%u.%u,2001:db8::%x", i >> 8, i & 255, i);
    dns_fixture_add(
        &fixture, "web",
        &(struct test_instance){.id = id, .address = address, .port = i + 1, .weight = weight, .priority = priority});
}

static void add_equal(unsigned k)
{
    for (unsigned i = 0; i < k; i++)
        add(i, 1, 0);
    assert_int_equal(dns_fixture_flush(&fixture), 0);
}

static void reset_counts(void)
{
    memset(firsts, 0, sizeof(firsts));
    memset(seen, 0, sizeof(seen));
}

static void setup(const struct service_policy *policy)
{
    reset_counts();
    dns_fixture_init(&fixture, &(struct dns_fixture_options){.policy = *policy});
}

/* Returns the instance number encoded in the record at offset `at`. The owner name must be a compression pointer. */
static unsigned number_at(size_t at)
{
    const uint8_t *rdata = fixture.packet + at + 12;
    switch (wire_get16(fixture.packet + at + 2)) {
    case DNS_A:
        return wire_get16(rdata + 2);
    case DNS_AAAA:
        return wire_get16(rdata + 14);
    default:
        return wire_get16(rdata + 4) - 1u;
    }
}

/* Sends one query and updates `firsts` and `seen`. Returns the number of the instance that is listed first. */
static unsigned query_once(uint16_t type, bool is_tcp, unsigned reader)
{
    struct test_query q = {.name = "web.service.local",
                           .type = type,
                           .has_edns = true,
                           .udp_size = 1232,
                           .is_tcp = is_tcp,
                           .reader = reader};
    assert_int_not_equal(dns_fixture_query(&fixture, &q), 0);
    unsigned n = test_header_parse(fixture.packet).an;
    assert_int_not_equal(n, 0);
    size_t at = DNS_HEADER_LEN + 19 + 4;
    unsigned first = number_at(at);
    firsts[first]++;
    for (unsigned i = 0; i < n; i++) {
        seen[number_at(at)]++;
        at += 12 + (size_t)wire_get16(fixture.packet + at + 10);
    }
    return first;
}

static void query_times(uint16_t type, unsigned times)
{
    for (unsigned i = 0; i < times; i++)
        query_once(type, false, 0);
}

static void expect_each(const unsigned *counts, unsigned k, unsigned times)
{
    for (unsigned i = 0; i < k; i++)
        assert_int_equal(counts[i], times);
}

static const unsigned sizes[] = {1, 2, 3, 10, 100, 5000};
static const uint16_t types[] = {DNS_A, DNS_AAAA, DNS_SRV};

static void equal_weights_rotate_evenly(void **state)
{
    for (size_t s = 0; s < sizeof(sizes) / sizeof(sizes[0]); s++) {
        unsigned k = sizes[s], times = k > 1000 ? 1 : 7;
        setup(&rotate);
        add_equal(k);
        for (size_t t = 0; t < 3; t++) {
            reset_counts();
            query_times(types[t], times * k);
            expect_each(firsts, k, times);
            if (types[t] != DNS_SRV) /* Each instance is in the returned subset equally often. */
                expect_each(seen, k, times * (k < 8 ? k : 8));
        }
        dns_fixture_fini(&fixture);
    }
}

static void a_and_aaaa_rotate_independently(void **state)
{
    setup(&rotate);
    add_equal(4);
    /* Alternate A and AAAA queries as getaddrinfo() does. Each type rotates independently. */
    for (unsigned i = 0; i < 8; i++) {
        query_times(DNS_A, 1);
        query_times(DNS_AAAA, 1);
    }
    expect_each(firsts, 4, 4);
    dns_fixture_fini(&fixture);
}

static void weights_are_exact(void **state)
{
    static const unsigned weights[] = {3, 1, 6, 2, 1};
    setup(&rotate);
    for (unsigned i = 0; i < 5; i++)
        add(i, weights[i] * 10, 0);
    dns_fixture_flush(&fixture);
    for (size_t t = 0; t < 3; t++) {
        reset_counts();
        query_times(types[t], 3 * 13);
        for (unsigned i = 0; i < 5; i++)
            assert_int_equal(firsts[i], 3 * weights[i]);
    }
    dns_fixture_fini(&fixture);
}

static void weights_are_exact_in_subsets(void **state)
{
    setup(&rotate);
    for (unsigned i = 0; i < 20; i++)
        add(i, i % 2 == 0 ? 3 : 1, 0);
    dns_fixture_flush(&fixture);
    query_times(DNS_A, 2 * 40);
    for (unsigned i = 0; i < 20; i++)
        assert_int_equal(firsts[i], i % 2 == 0 ? 6 : 2);
    dns_fixture_fini(&fixture);
}

static void best_priority_is_listed_first_by_weight(void **state)
{
    setup(&rotate);
    for (unsigned i = 0; i < 4; i++)
        add(i, 1, 10);
    add(4, 3, 5);
    add(5, 1, 5);
    dns_fixture_flush(&fixture);
    query_times(DNS_SRV, 40);
    assert_int_equal(firsts[4], 30);
    assert_int_equal(firsts[5], 10);
    expect_each(seen, 6, 40);
    dns_fixture_fini(&fixture);
}

static void backups_rotate_behind_single_primary(void **state)
{
    setup(&rotate);
    add(0, 1, 0);
    add(1, 1, 1);
    add(2, 1, 1);
    dns_fixture_flush(&fixture);
    for (unsigned i = 0; i < 10; i++) {
        query_once(DNS_SRV, false, 0);
        size_t second = DNS_HEADER_LEN + 19 + 4;
        second += 12 + (size_t)wire_get16(fixture.packet + second + 10);
        seen[1000 + number_at(second)]++;
    }
    assert_int_equal(seen[1001], 5);
    assert_int_equal(seen[1002], 5);
    reset_counts();
    dns_fixture_fini(&fixture);
}

static void shared_address_gets_summed_weight(void **state)
{
    setup(&rotate);
    reset_counts();
    for (unsigned i = 0; i < 3; i++) {
        char id[8];
        snprintf(id, sizeof(id), "s%u", i);
        dns_fixture_add(&fixture, "web", &(struct test_instance){.id = id, .address = "10.0.0.7", .port = 1000 + i});
    }
    add(1, 1, 0);
    dns_fixture_flush(&fixture);
    query_times(DNS_A, 40);
    assert_int_equal(test_header_parse(fixture.packet).an, 2);
    assert_int_equal(firsts[7], 30);
    assert_int_equal(firsts[1], 10);
    dns_fixture_fini(&fixture);
}

static void rotation_continues_across_changes(void **state)
{
    setup(&rotate);
    add_equal(5);
    reset_counts();
    /* The rotation continues even though an instance's port changes after each query. */
    for (unsigned i = 0; i < 15; i++) {
        query_times(DNS_A, 1);
        dns_fixture_add(&fixture, "web",
                        &(struct test_instance){.id = "n0", .address = "10.0.0.0,2001:db8::", .port = 9000 + i});
        dns_fixture_flush(&fixture);
    }
    expect_each(firsts, 5, 3);
    reset_counts();
    for (unsigned i = 0; i < 10; i++) { /* The rotation also continues across reloads. */
        query_times(DNS_A, 1);
        dns_fixture_configure(&fixture, &(struct dns_fixture_options){.policy = rotate});
        dns_fixture_flush(&fixture);
    }
    expect_each(firsts, 5, 2);
    dns_fixture_remove(&fixture, "web", "n3");
    dns_fixture_flush(&fixture);
    reset_counts();
    query_times(DNS_A, 8);
    assert_int_equal(firsts[3], 0);
    assert_int_equal(firsts[0] + firsts[1] + firsts[2] + firsts[4], 8);
    assert_int_equal(firsts[0], 2);
    dns_fixture_fini(&fixture);
}

static void workers_rotate_independently(void **state)
{
    setup(&rotate);
    add_equal(3);
    reset_counts();
    for (unsigned i = 0; i < 30; i++)
        query_once(DNS_A, false, i % 2);
    expect_each(firsts, 3, 10);
    unsigned before = query_once(DNS_A, false, 0); /* Queries to worker 1 must not advance worker 0's rotation. */
    for (unsigned i = 0; i < 4; i++)
        query_once(DNS_A, false, 1);
    assert_int_equal(query_once(DNS_A, false, 0), (before + 1) % 3);
    dns_fixture_fini(&fixture);
}

static void answer_mode_sets_record_count(void **state)
{
    struct service_policy policy = rotate;
    policy.answer = ANSWER_ONE;
    setup(&policy);
    add_equal(5);
    reset_counts();
    query_times(DNS_A, 10);
    assert_int_equal(test_header_parse(fixture.packet).an, 1);
    expect_each(seen, 5, 2);
    query_times(DNS_SRV, 1);
    assert_int_equal(test_header_parse(fixture.packet).an, 5);
    dns_fixture_fini(&fixture);
    policy.answer = ANSWER_ALL;
    policy.max_answers = 0;
    setup(&policy);
    add_equal(30);
    query_times(DNS_A, 1);
    assert_int_equal(test_header_parse(fixture.packet).an, 30);
    dns_fixture_fini(&fixture);
}

/* Returns the chi-square statistic of how often each instance was listed first, relative to its weight. The 99.9 %
 * critical value for 9 degrees of freedom is 27.9. The random generator has a fixed seed. */
static double chi_square(const unsigned *weights, unsigned k, unsigned sum, unsigned times)
{
    double chi = 0;
    for (unsigned i = 0; i < k; i++) {
        double expected = (double)times * weights[i] / sum;
        chi += (firsts[i] - expected) * (firsts[i] - expected) / expected;
    }
    return chi;
}

static void random_order_follows_weights(void **state)
{
    struct service_policy policy = rotate;
    policy.order = ORDER_RANDOM;
    unsigned weights[10], sum = 0;
    setup(&policy);
    for (unsigned i = 0; i < 10; i++) {
        weights[i] = 1 + i;
        sum += weights[i];
        add(i, weights[i], 0);
    }
    dns_fixture_flush(&fixture);
    for (size_t t = 0; t < 3; t++) {
        reset_counts();
        query_times(types[t], 20000);
        double chi = chi_square(weights, 10, sum, 20000);
        assert_true(chi < 27.9);
        assert_true(chi > 0.5); /* A near-perfect fit would indicate rotation, not random order. */
    }
    dns_fixture_fini(&fixture);
}

/* In random order every position is drawn separately: the second record is not always the successor of the first. */
static void random_order_shuffles_every_position(void **state)
{
    struct service_policy policy = rotate;
    policy.order = ORDER_RANDOM;
    setup(&policy);
    add_equal(4);
    unsigned n_consecutive = 0;
    for (unsigned i = 0; i < 3000; i++) {
        unsigned first = query_once(DNS_A, false, 0), second = number_at(DNS_HEADER_LEN + 19 + 4 + 16);
        n_consecutive += second == (first + 1) % 4;
    }
    assert_in_range(n_consecutive, 900, 1100);
    dns_fixture_fini(&fixture);
}

/* When a response holds a subset of the instances, weights apply to every position, not only the first. */
static void weights_apply_to_every_position(void **state)
{
    struct service_policy policy = rotate;
    policy.max_answers = 2;
    static const unsigned weights[] = {4, 4, 1, 1};
    setup(&policy);
    for (unsigned i = 0; i < 4; i++)
        add(i, weights[i], 0);
    dns_fixture_flush(&fixture);
    reset_counts();
    query_times(DNS_A, 100);
    assert_true(seen[0] > 2 * seen[2]);
    assert_true(seen[1] > 2 * seen[3]);
    dns_fixture_fini(&fixture);
}

static void fixed_order_does_not_rotate(void **state)
{
    struct service_policy policy = rotate;
    policy.order = ORDER_FIXED;
    setup(&policy);
    for (unsigned i = 0; i < 12; i++)
        add(i, 1 + 7 * (i == 5), 0);
    dns_fixture_flush(&fixture);
    reset_counts();
    query_times(DNS_A, 5);
    assert_int_equal(firsts[0], 5);
    for (unsigned i = 0; i < 12; i++)
        assert_int_equal(seen[i], i < 8 ? 5 : 0);
    dns_fixture_fini(&fixture);
}

/* The PICK command honors weights and priorities in the same way as DNS responses. */
static void pick_honors_weights_and_priorities(void **state)
{
    setup(&rotate);
    static const unsigned weights[] = {3, 1, 2};
    for (unsigned i = 0; i < 3; i++)
        add(i, weights[i], 0);
    add(3, 50, 1);
    dns_fixture_flush(&fixture);
    reset_counts();
    struct err e;
    for (unsigned i = 0; i < 18; i++) {
        struct publish_pick pick;
        assert_int_equal(publish_pick(fixture.publisher, &(struct pick_request){.service = "web"}, &pick, &e), 0);
        firsts[pick.port - 1]++;
    }
    assert_int_equal(firsts[0], 9);
    assert_int_equal(firsts[1], 3);
    assert_int_equal(firsts[2], 6);
    struct publish_pick pick;
    assert_int_equal(
        publish_pick(fixture.publisher, &(struct pick_request){.service = "web", .tag = "no-such-tag"}, &pick, &e),
        ERR_NOTFOUND);
    assert_int_equal(publish_pick(fixture.publisher, &(struct pick_request){.service = "nobody"}, &pick, &e),
                     ERR_NOTFOUND);
    assert_non_null(strstr(e.text, "nobody"));
    for (unsigned i = 0; i < 4; i++) {
        char id[8];
        snprintf(id, sizeof(id), "n%u", i);
        dns_fixture_drain(&fixture, "web", id, false);
    }
    dns_fixture_flush(&fixture);
    assert_int_equal(publish_pick(fixture.publisher, &(struct pick_request){.service = "web"}, &pick, &e),
                     ERR_NOTFOUND);
    assert_non_null(strstr(e.text, "4 registered, 0 served"));
    dns_fixture_fini(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(equal_weights_rotate_evenly),
        cmocka_unit_test(a_and_aaaa_rotate_independently),
        cmocka_unit_test(weights_are_exact),
        cmocka_unit_test(weights_are_exact_in_subsets),
        cmocka_unit_test(best_priority_is_listed_first_by_weight),
        cmocka_unit_test(backups_rotate_behind_single_primary),
        cmocka_unit_test(shared_address_gets_summed_weight),
        cmocka_unit_test(rotation_continues_across_changes),
        cmocka_unit_test(workers_rotate_independently),
        cmocka_unit_test(answer_mode_sets_record_count),
        cmocka_unit_test(random_order_follows_weights),
        cmocka_unit_test(random_order_shuffles_every_position),
        cmocka_unit_test(weights_apply_to_every_position),
        cmocka_unit_test(fixed_order_does_not_rotate),
        cmocka_unit_test(pick_honors_weights_and_priorities),
    };
    return cmocka_run_group_tests_name("answer_balance", tests, NULL, NULL);
}
