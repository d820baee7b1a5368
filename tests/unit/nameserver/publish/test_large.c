/* Tests services that are too large for one chunk of a member list, or for one template. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/window.h"
#include "base/rng.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"

#define N_MAX 10000

static struct dns_fixture f;

/* ── member lists ── */

#define LIST_MEMBERS 1500

static void expect_list(const struct member_list *list, const member_slot *model)
{
    struct member_cursor at = {.list = list};
    uint32_t n = 0, n_healthy = 0;
    for (size_t k = 0; k < LIST_MEMBERS; k++) {
        if (model[k] == 0)
            continue;
        assert_true(member_next(&at, (struct member_filter){.members = EVERY_MEMBER}) == model[k]);
        n++;
        n_healthy += slot_flags(model[k]) == MEMBER_UP;
    }
    assert_true(member_next(&at, (struct member_filter){.members = EVERY_MEMBER}) == 0);
    assert_true(list->n == n && list->tally.n[GRADE_UP] == n_healthy && list->weight == 3 * n);
    assert_true(list->n_chunks <= 2 + n / 32); /* Small chunks are merged. */
}

/* Edits a draft at random. The published list must not change meanwhile. */
static void test_list_matches_model(void **state)
{
    static struct instance_spec spec = {.weight = 3};
    static member_slot model[LIST_MEMBERS], published_model[LIST_MEMBERS];
    struct member *members = calloc(LIST_MEMBERS, sizeof(*members));
    struct member_list *published = member_list_draft(NULL);
    struct retire_batch replaced = {0};
    struct rng rng = {.state = 11};
    for (int round = 0; round < 1200; round++) {
        struct member_list *draft = member_list_draft(published);
        for (uint32_t n = rng_below(&rng, 100); n > 0; n--) {
            uint32_t k = rng_below(&rng, LIST_MEMBERS);
            uint8_t flags = rng_below(&rng, 2) == 0 ? MEMBER_UP : MEMBER_DOWN;
            member_slot slot = round / 150 % 2 == 0 ? member_slot_new(&members[k], flags, 0) : 0;
            members[k].spec = &spec;
            members[k].order = k;
            assert_true(member_find(draft, k) == model[k]);
            if (slot == model[k])
                continue;
            member_list_set(&draft, k, slot, &replaced);
            model[k] = slot;
        }
        expect_list(published, published_model);
        expect_list(draft, model);
        memcpy(published_model, model, sizeof(model));
        retire_free_all(&replaced);
        free(published);
        published = draft;
    }
    member_list_retire_chunks(published, &replaced);
    retire_free_all(&replaced);
    free(published);
    free(members);
}

/* ── windows ── */

static void setup(enum answer_mode answer, enum answer_order order)
{
    dns_fixture_init(
        &f, &(struct dns_fixture_options){.policy = {.ttl_s = 5, .max_answers = 8, .answer = answer, .order = order}});
}

/* Registers instance i with the port i + 1 and the address 10.0.0.0 + `host`. */
static void add(unsigned i, unsigned host, struct test_instance instance)
{
    char id[16], address[32];
    snprintf(id, sizeof(id), "n%u", i);
    snprintf(address, sizeof(address), "10.0.%u.%u", host >> 8, host & 255);
    instance.id = id;
    instance.address = address;
    instance.port = i + 1;
    dns_fixture_add(&f, "web", &instance);
}

/* The hosts of the A records, or the instances of the SRV records, in the latest response. */
static unsigned found[N_MAX];

static unsigned query(const char *name, uint16_t type, bool is_tcp)
{
    dns_fixture_query(&f, &(struct test_query){.name = name, .type = type, .is_tcp = is_tcp, .from = "192.0.2.1"});
    const uint8_t *at = f.packet + DNS_HEADER_LEN + strlen(name) + 2 + 4;
    unsigned n = test_header_parse(f.packet).an;
    for (unsigned i = 0; i < n; i++, at += RR_FIXED + wire_get16(at + RR_LEN_AT))
        found[i] = type == DNS_A ? wire_get16(at + RR_FIXED + 2) : wire_get16(at + RR_FIXED + 4) - 1U;
    return n;
}

static unsigned counts[N_MAX];

/* Counts how often each host comes first in n queries. If `period` is not 0, the service changes that often. */
static void count_firsts(unsigned n, unsigned period)
{
    memset(counts, 0, sizeof(counts));
    assert_int_equal(dns_fixture_flush(&f), 0);
    for (unsigned i = 0; i < n; i++) {
        if (period != 0 && i % period == 0) {
            add(N_MAX - 1, N_MAX - 1, (struct test_instance){.check = "ttl 1h", .weight = 1 + i / period % 2});
            assert_int_equal(dns_fixture_flush(&f), 0);
        }
        assert_in_range(query("web.service.local", DNS_A, false), 1, 8);
        counts[found[0]]++;
    }
}

static void test_equal_weights_rotate_over_all_windows(void **state)
{
    enum { N = 3000, CYCLES = 10 };
    for (int k = 0; k < 4; k++) {
        setup(k % 2 == 0 ? ANSWER_BALANCED : ANSWER_ALL, ORDER_ROTATE);
        for (unsigned i = 0; i < N; i++)
            add(i, i * 7 % N, (struct test_instance){0});
        count_firsts(N * CYCLES, k < 2 ? 0 : 97);
        for (unsigned i = 0; i < N; i++)
            assert_int_equal(counts[i], CYCLES);
        dns_fixture_fini(&f);
    }
}

/* The heavy instances are registered together, so the list is uneven, and the others alternate. */
static void test_weights_apply_across_windows(void **state)
{
    enum { N = 2400, EACH = 50 };
    setup(ANSWER_BALANCED, ORDER_ROTATE);
    unsigned total = 0, weights[N], by_weight[10] = {0}, n_by_weight[10] = {0};
    for (unsigned i = 0; i < N; i++) {
        total += weights[i] = i < N / 3 ? 9 : 1 + i % 2 * 2;
        add(i, i, (struct test_instance){.weight = weights[i]});
    }
    count_firsts(total * EACH, 0);
    for (unsigned i = 0; i < N; i++) {
        by_weight[weights[i]] += counts[i];
        n_by_weight[weights[i]]++;
        assert_in_range(counts[i], weights[i] * EACH / 2, weights[i] * EACH * 3 / 2);
    }
    for (unsigned w = 1; w < 10; w *= 3)
        assert_in_range(by_weight[w], n_by_weight[w] * w * EACH * 98 / 100, n_by_weight[w] * w * EACH * 102 / 100);
    dns_fixture_fini(&f);
}

/* Returns how often the hosts below `n` came first in the latest count_firsts. */
static unsigned count_below(unsigned n)
{
    unsigned sum = 0;
    for (unsigned i = 0; i < n; i++)
        sum += counts[i];
    return sum;
}

/* Instances that registered together, such as canaries or the ports of a host, are spread over all windows. */
static void test_each_window_is_a_sample_of_the_service(void **state)
{
    for (int k = 0; k < 3; k++) {
        setup(ANSWER_BALANCED, k == 0 ? ORDER_RANDOM : ORDER_ROTATE);
        for (unsigned i = 0; i < 5000; i++)
            add(i, k == 0 ? i : k == 1 ? i / 50 : i % 100, (struct test_instance){0});
        for (int round = 0; round < 12; round++) {
            count_firsts(500, 0);
            assert_in_range(count_below(k == 0 ? 500 : 10), 25, 80); /* A tenth of the instances. */
        }
        dns_fixture_fini(&f);
    }
}

/* The weights of instances that are not served must affect neither the shares nor how often windows are built. */
static void test_standby_weights_do_not_matter(void **state)
{
    setup(ANSWER_BALANCED, ORDER_ROTATE);
    for (unsigned i = 0; i < 5500; i++)
        add(i, i, (struct test_instance){.weight = i < 2500 ? 1 : i < 5000 ? 9 : 65535, .priority = i >= 5000});
    count_firsts(50000, 0);
    assert_in_range(count_below(2500), 4700, 5300);
    assert_in_range(answer_db_reader(f.answer_db, 0)->counters.cache_misses, 50, 150);
    dns_fixture_fini(&f);
}

/* Almost all instances have an IPv4 address only for the clients of one region, so most windows are empty for
 * others. */
static void test_window_without_addresses_is_extended(void **state)
{
    static const struct config_region us = {.name = "us"};
    dns_fixture_init(&f, &(struct dns_fixture_options){.regions = {.regions = &us, .n = 1, .threshold = 70}});
    add(0, 7, (struct test_instance){0});
    for (unsigned i = 1; i < 9000; i++) {
        char id[16];
        snprintf(id, sizeof(id), "n%u", i);
        dns_fixture_add(
            &f, "web",
            &(struct test_instance){.id = id, .address = "2001:db8::1", .region_addresses = {{"us", "10.1.0.1"}}});
    }
    dns_fixture_flush(&f);
    for (int i = 0; i < 20000; i++)
        assert_true(query("web.service.local", DNS_A, false) == 1 && found[0] == 7);
    dns_fixture_fini(&f);
}

static void test_windows_serve_only_the_active_priority(void **state)
{
    enum { N = 4000 };
    for (unsigned step = 4; step <= 400; step *= 100) { /* The active instances need several windows, or fit in one. */
        setup(ANSWER_BALANCED, ORDER_ROTATE);
        for (unsigned i = 0; i < N; i++)
            add(i, i, (struct test_instance){.priority = i % step == 3 ? 1 : 2});
        count_firsts(10000, 0);
        for (unsigned i = 0; i < N; i++)
            assert_in_range(counts[i], i % step == 3 ? 10000 * step / N - 1 : 0,
                            i % step == 3 ? 10000 * step / N + 1 : 0);
        unsigned n = query("web.service.local", DNS_SRV, true);
        assert_true(n > N / step);
        for (unsigned i = 0; i < n; i++)
            assert_int_equal(found[i] % step == 3, i < N / step);
        dns_fixture_fini(&f);
    }
}

static void expect_distinct(unsigned n)
{
    memset(counts, 0, sizeof(counts));
    for (unsigned i = 0; i < n; i++)
        assert_int_equal(counts[found[i]]++, 0);
}

/* A window never makes a response look complete: over UDP it is truncated, and over TCP it is full or has
 * everything. */
static void test_complete_responses_are_not_cut_to_a_window(void **state)
{
    static const struct {
        unsigned instances, hosts;
    } rows[] = {{1200, 1200}, {4000, 4000}, {9000, 9000}, {9000, 3000}, {9000, 9}};
    for (size_t k = 0; k < sizeof(rows) / sizeof(rows[0]); k++) {
        setup(ANSWER_BALANCED, ORDER_ROTATE);
        for (unsigned i = 0; i < rows[k].instances; i++)
            add(i, i / (rows[k].instances / rows[k].hosts), (struct test_instance){0});
        dns_fixture_flush(&f);
        for (int i = 0; i < 4; i++) {
            bool is_tcp = i % 2 == 1;
            unsigned n = query("all.web.service.local", DNS_A, is_tcp), room = is_tcp ? 4093 : 29;
            assert_int_equal(n, rows[k].hosts < room ? rows[k].hosts : room);
            assert_int_equal((test_header_parse(f.packet).flags & DNS_TC) != 0, !is_tcp && rows[k].hosts > room);
            expect_distinct(n);
            n = query("web.service.local", DNS_SRV, is_tcp);
            assert_true(!is_tcp || n == rows[k].instances || n > 1500);
            assert_int_equal((test_header_parse(f.packet).flags & DNS_TC) != 0, !is_tcp);
            expect_distinct(n);
        }
        dns_fixture_fini(&f);
    }
}

static void test_fixed_order_keeps_the_first_window(void **state)
{
    setup(ANSWER_ALL, ORDER_FIXED);
    for (unsigned i = 0; i < 2000; i++)
        add(i, i, (struct test_instance){0});
    count_firsts(3000, 0);
    assert_int_equal(counts[0], 3000);
    dns_fixture_fini(&f);
}

/* ── cost of a change ── */

/* Neither the publisher nor a worker handles more of a name than one chunk or one window, whatever was queried. */
static void test_change_cost_is_independent_of_size_and_tags(void **state)
{
    const struct test_instance tagged = {.tags = {"t0", "t1", "t2", "t3", "t4", "t5", "t6", "t7"}};
    struct answer_reader *reader;
    setup(ANSWER_BALANCED, ORDER_ROTATE);
    reader = answer_db_reader(f.answer_db, 0);
    for (unsigned i = 0; i < 9900; i++)
        add(i, i, tagged);
    for (unsigned round = 0; round < 3; round++) {
        answer_reader_online(reader); /* Keeps what the change has replaced. */
        add(9900 + round, 9900 + round, tagged);
        assert_int_equal(dns_fixture_flush(&f), 0);
        assert_true(round == 0 || answer_db_retired(f.answer_db) < 9 * 3000);
        answer_reader_offline(reader);
        assert_int_equal(dns_fixture_flush(&f), 0);
        for (unsigned k = 0; k < 16; k++) {
            char name[64];
            snprintf(name, sizeof(name), "t%u.web.service.local", k / 2);
            assert_true(query(name, k % 2 == 0 ? DNS_A : DNS_SRV, false) >= 8);
            assert_in_range(reader->scratch.source.n_rrs, WINDOW_MIN, 2 * WINDOW_MIN);
        }
    }
    dns_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_list_matches_model),
        cmocka_unit_test(test_equal_weights_rotate_over_all_windows),
        cmocka_unit_test(test_weights_apply_across_windows),
        cmocka_unit_test(test_each_window_is_a_sample_of_the_service),
        cmocka_unit_test(test_standby_weights_do_not_matter),
        cmocka_unit_test(test_window_without_addresses_is_extended),
        cmocka_unit_test(test_windows_serve_only_the_active_priority),
        cmocka_unit_test(test_complete_responses_are_not_cut_to_a_window),
        cmocka_unit_test(test_fixed_order_keeps_the_first_window),
        cmocka_unit_test(test_change_cost_is_independent_of_size_and_tags),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
