/* Tests the host name cache on virtual time. The test plays the role of the resolver. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/must.h"
#include "nameserver/hostnames/cache.h"
#include "tests/lib/c/heap.h"

#define T0 UINT64_C(1000000)

struct subscriber {
    struct host_subscriber f;
    struct host_cache *cache;
    int n_callbacks;
    const char *next_name; /* If set, the callback unsubscribes, then subscribes to this name unless it is "". */
};

static void on_update(struct host_subscriber *f)
{
    struct subscriber *u = CONTAINER_OF(f, struct subscriber, f);
    u->n_callbacks++;
    if (u->next_name != NULL)
        host_cache_unsubscribe(u->cache, f);
    if (u->next_name != NULL && u->next_name[0] != '\0')
        host_cache_subscribe(u->cache, u->next_name, T0, f);
}

static struct host_cache *make_cache(void)
{
    return host_cache_new(1, T0);
}

static void subscribe(struct host_cache *h, struct subscriber *u, const char *name, uint64_t now_ms)
{
    u->cache = h;
    u->f.on_update = on_update;
    host_cache_subscribe(h, name, now_ms, &u->f);
}

/* Asserts that the only lookup due is for `name`, and returns its cache entry. */
static struct host *expect_due(struct host_cache *h, uint64_t now_ms, const char *name)
{
    struct host *due[2];
    assert_int_equal(host_cache_due(h, now_ms, due, 2), 1);
    assert_string_equal(host_cache_name(due[0]), name);
    return due[0];
}

static struct host_answer make_result(uint32_t ttl_s, uint8_t last)
{
    struct host_answer a = {.ttl_s = ttl_s};
    host_addresses_add(&a.addresses, false, (const uint8_t[]){10, 0, 0, last});
    return a;
}

static const struct host_answer nxdomain = {.reason = "host name not found"};
static const struct host_answer no_response = {
    .is_v4_unknown = true, .is_v6_unknown = true, .reason = "no usable response from any name server"};

static void test_subscribers_share_one_lookup(void **state)
{
    struct host_cache *h = make_cache();
    struct subscriber a = {0}, b = {0}, late = {0};
    struct host_answer one_address = make_result(30, 1);
    subscribe(h, &a, "DB.example.com", T0);
    subscribe(h, &b, "db.example.com", T0);
    assert_int_equal(host_cache_next_ms(h), 0);
    struct host *host = expect_due(h, T0, "db.example.com");
    subscribe(h, &late, "db.example.com", T0); /* Subscribe while the lookup is in progress. */
    assert_true(late.f.is_waiting);
    assert_int_equal(host_cache_done(h, host, &one_address, T0), HOST_UNCHANGED);
    assert_int_equal(a.n_callbacks + b.n_callbacks + late.n_callbacks, 3);
    assert_int_equal(host_cache_addresses(&a.f)->n_v4, 1);
    assert_int_equal(host_cache_addresses(&a.f)->v4[0][3], 1);
    host_cache_free(h);
}

/* Completes the next lookup with the fallback 127.0.1.1. Returns the first byte of the only IPv4 address, or 0. */
static uint8_t answer_with_fallback(struct subscriber *u, struct host_answer a, uint64_t *now_ms)
{
    *now_ms += HOST_CACHE_BACKOFF_MAX_MS;
    host_addresses_add(&a.fallback, false, (const uint8_t[]){127, 0, 1, 1});
    host_cache_done(u->cache, expect_due(u->cache, *now_ms, "own.example"), &a, *now_ms);
    const struct host_addresses *result = host_cache_addresses(&u->f);
    assert_in_range(result->n_v4, 0, 1);
    return result->n_v4 > 0 ? result->v4[0][0] : 0;
}

static void test_fallback_applies_only_without_other_addresses(void **state)
{
    struct host_cache *h = make_cache();
    struct subscriber u = {0};
    uint64_t now_ms = T0;
    subscribe(h, &u, "own.example", now_ms);
    assert_int_equal(answer_with_fallback(&u, no_response, &now_ms), 127);
    assert_string_equal(host_cache_error(&u.f), "");
    assert_int_equal(answer_with_fallback(&u, make_result(30, 1), &now_ms), 10);
    assert_int_equal(answer_with_fallback(&u, no_response, &now_ms), 10);
    now_ms += HOST_CACHE_STALE_MS;
    assert_int_equal(answer_with_fallback(&u, no_response, &now_ms), 127);

    struct host_answer denied = nxdomain;
    denied.ttl_s = UINT32_MAX;
    assert_int_equal(answer_with_fallback(&u, make_result(30, 1), &now_ms), 10);
    assert_int_equal(answer_with_fallback(&u, denied, &now_ms), 127);

    const struct host_answer only_v6 = {.addresses = {.n_v6 = 1, .v6 = {{0xfd, 1}}}, .is_v4_unknown = true};
    assert_int_equal(answer_with_fallback(&u, only_v6, &now_ms), 0);
    host_cache_free(h);
}

static void test_refresh_follows_ttl(void **state)
{
    struct host_cache *h = make_cache();
    struct subscriber u = {0}, second = {0};
    struct host *none[1];
    struct host_answer first = make_result(30, 1), other = make_result(0, 2), forever = make_result(UINT32_MAX, 2);
    subscribe(h, &u, "db", T0);
    host_cache_done(h, expect_due(h, T0, "db"), &first, T0);
    assert_int_equal(host_cache_due(h, T0 + 29000, none, 1), 0);
    assert_in_range(host_cache_next_ms(h), T0 + 29000, T0 + 30008);
    host_cache_done(h, expect_due(h, T0 + 30008, "db"), &first, T0 + 30008);
    assert_int_equal(u.n_callbacks, 1); /* Unchanged addresses cause no callback. */
    subscribe(h, &second, "db", T0 + 40000);
    assert_false(second.f.is_waiting); /* A fresh cached result is available immediately. */
    host_cache_done(h, expect_due(h, T0 + 70000, "db"), &other, T0 + 70000);
    assert_int_equal(u.n_callbacks, 2);
    assert_int_equal(host_cache_due(h, T0 + 70000 + HOST_CACHE_TTL_MIN_MS - 1, none, 1), 0);
    host_cache_done(h, expect_due(h, T0 + 75008, "db"), &forever, T0 + 75008);
    assert_int_equal(host_cache_due(h, T0 + 75000 + HOST_CACHE_TTL_MAX_MS, none, 1), 0);
    expect_due(h, T0 + 75016 + HOST_CACHE_TTL_MAX_MS, "db");
    host_cache_free(h);
}

static void test_failure_keeps_addresses_and_backs_off(void **state)
{
    struct host_cache *h = make_cache();
    struct subscriber u = {0};
    struct host_answer first = make_result(30, 1);
    uint64_t now = T0, backoff_ms = HOST_CACHE_TTL_MIN_MS;
    subscribe(h, &u, "db", now);
    assert_int_equal(host_cache_done(h, expect_due(h, now, "db"), &no_response, now), HOST_STARTED_FAILING);
    assert_int_equal(u.n_callbacks, 1); /* A failed first lookup also triggers the callback. */
    assert_string_equal(host_cache_error(&u.f), "no usable response from any name server");
    assert_int_equal(host_cache_addresses(&u.f)->n_v4, 0);
    now += backoff_ms + 8;
    assert_int_equal(host_cache_done(h, expect_due(h, now, "db"), &first, now), HOST_RECOVERED);
    assert_string_equal(host_cache_error(&u.f), "");
    now += 30008;
    for (int i = 0; i < 6; i++) {
        struct host *none[1];
        assert_int_equal(host_cache_done(h, expect_due(h, now, "db"), &no_response, now),
                         i == 0 ? HOST_STARTED_FAILING : HOST_UNCHANGED);
        assert_int_equal(host_cache_due(h, now + backoff_ms - 1, none, 1), 0);
        now += backoff_ms + 8;
        backoff_ms = 2 * backoff_ms < HOST_CACHE_BACKOFF_MAX_MS ? 2 * backoff_ms : HOST_CACHE_BACKOFF_MAX_MS;
    }
    assert_int_equal(u.n_callbacks, 2);
    assert_int_equal(host_cache_addresses(&u.f)->n_v4, 1);
    host_cache_free(h);
}

static void test_failed_family_keeps_its_addresses(void **state)
{
    struct host_cache *h = make_cache();
    struct subscriber u = {0};
    struct host_answer both = make_result(5, 1), half = make_result(5, 2);
    host_addresses_add(&both.addresses, true, (const uint8_t[16]){0x20, 1});
    half.is_v6_unknown = true;
    subscribe(h, &u, "db", T0);
    host_cache_done(h, expect_due(h, T0, "db"), &both, T0);
    host_cache_done(h, expect_due(h, T0 + 5008, "db"), &half, T0 + 5008);
    assert_int_equal(host_cache_addresses(&u.f)->v4[0][3], 2);
    assert_int_equal(host_cache_addresses(&u.f)->n_v6, 1); /* The AAAA lookup failed, so the old address stays. */
    half.is_v6_unknown = false;
    host_cache_done(h, expect_due(h, T0 + 10016, "db"), &half, T0 + 10016);
    assert_int_equal(host_cache_addresses(&u.f)->n_v6, 0);
    host_cache_free(h);
}

static void test_stale_addresses_expire(void **state)
{
    struct host_cache *h = make_cache();
    struct subscriber u = {0};
    struct host_answer first = make_result(5, 1);
    uint64_t now = T0;
    subscribe(h, &u, "db", now);
    host_cache_done(h, expect_due(h, now, "db"), &first, now);
    while (host_cache_addresses(&u.f)->n_v4 > 0) {
        now += HOST_CACHE_BACKOFF_MAX_MS + 8;
        host_cache_done(h, expect_due(h, now, "db"), &no_response, now);
    }
    assert_in_range(now - T0, HOST_CACHE_STALE_MS, HOST_CACHE_STALE_MS + HOST_CACHE_BACKOFF_MAX_MS + 100);
    assert_int_equal(u.n_callbacks, 2);
    now += HOST_CACHE_BACKOFF_MAX_MS + 8;
    host_cache_done(h, expect_due(h, now, "db"), &first, now);
    now += HOST_CACHE_BACKOFF_MAX_MS + 8;
    host_cache_done(h, expect_due(h, now, "db"), &nxdomain, now); /* NXDOMAIN removes the addresses immediately. */
    assert_int_equal(host_cache_addresses(&u.f)->n_v4, 0);
    assert_int_equal(u.n_callbacks, 4);
    host_cache_free(h);
}

static void test_lookups_are_queued_by_urgency(void **state)
{
    enum { N = 3 * HOST_CACHE_RUNNING_MAX };
    static struct subscriber all[N];
    struct host_cache *h = make_cache();
    struct host *due[N];
    struct host_answer first = make_result(30, 1);
    struct host_cache_counts n;
    memset(all, 0, sizeof(all));
    for (int i = 0; i < N; i++) {
        char name[16];
        snprintf(name, sizeof(name), "db%d", i);
        subscribe(h, &all[i], name, T0);
    }
    assert_int_equal(host_cache_due(h, T0, due, N), 84); /* the share of one service */
    assert_int_equal(host_cache_next_ms(h), UINT64_MAX); /* Nothing is due until a running lookup completes. */
    struct subscriber probe = {.f.is_urgent = true}, last = {.f.is_urgent = true};
    subscribe(h, &probe, "probe", T0);
    subscribe(h, &last, "db383", T0); /* An urgent subscriber promotes the last name in the queue. */
    struct host *urgent[3];
    assert_int_equal(host_cache_due(h, T0, urgent, 3), 2);
    assert_string_equal(host_cache_name(urgent[0]), "probe");
    assert_string_equal(host_cache_name(urgent[1]), "db383");
    host_cache_requeue(h, urgent[0]);
    expect_due(h, T0, "probe");
    for (int i = 0; i < 3; i++)
        host_cache_done(h, due[i], &first, T0);
    expect_due(h, T0, "db84");
    struct subscriber other = {.f.token = "other"};
    subscribe(h, &other, "other", T0);
    expect_due(h, T0, "other");
    host_cache_counts(h, &n);
    assert_int_equal(n.names, N + 2);
    host_cache_free(h);
}

static void test_unsubscribe_in_callback(void **state)
{
    struct host_cache *h = make_cache();
    struct subscriber leaves = {.next_name = ""}, changes = {.next_name = "other"}, returns = {.next_name = "db"},
                      stays = {0};
    struct host_answer first = make_result(30, 1);
    struct host_cache_counts n;
    subscribe(h, &leaves, "db", T0);
    subscribe(h, &changes, "db", T0);
    subscribe(h, &returns, "db", T0);
    subscribe(h, &stays, "db", T0);
    host_cache_done(h, expect_due(h, T0, "db"), &first, T0);
    assert_int_equal(leaves.n_callbacks + changes.n_callbacks + returns.n_callbacks + stays.n_callbacks, 4);
    assert_false(returns.f.is_waiting);
    host_cache_unsubscribe(h, &stays.f);
    host_cache_unsubscribe(h, &returns.f);
    host_cache_unsubscribe(h, &returns.f); /* Unsubscribing twice is allowed. */
    changes.next_name = NULL;
    /* "db" is not refreshed, because it has no subscribers. */
    host_cache_done(h, expect_due(h, T0 + 40000, "other"), &first, T0 + 40000);
    host_cache_counts(h, &n);
    assert_int_equal(n.names, 1);
    subscribe(h, &stays, "db", T0 + 40000);
    /* The entry is stale, and only serves as a fallback if the new lookup fails. */
    assert_true(stays.f.is_waiting);
    host_cache_done(h, expect_due(h, T0 + 40000, "db"), &no_response, T0 + 40000);
    assert_int_equal(host_cache_addresses(&stays.f)->n_v4, 1);
    host_cache_free(h);
}

static void test_imported_addresses_seed_the_cache(void **state)
{
    struct host_cache *h = make_cache();
    struct subscriber u = {0}, leaves = {.next_name = ""}, late = {0};
    struct host_answer known = make_result(30, 1), other = make_result(30, 2);
    subscribe(h, &u, "db", T0);
    subscribe(h, &leaves, "gone", T0);
    assert_null(host_cache_each(h, NULL)); /* No name has addresses yet. */
    host_cache_restore(h, "DB", &known.addresses, T0);
    host_cache_restore(h, "gone", &known.addresses, T0);
    host_cache_restore(h, "never", &known.addresses, T0);
    assert_int_equal(u.n_callbacks + leaves.n_callbacks, 2);
    assert_int_equal(host_cache_addresses(&u.f)->v4[0][3], 1);
    host_cache_restore(h, "db", &other.addresses, T0); /* Ignored, because the name already has addresses. */
    assert_int_equal(host_cache_addresses(&u.f)->v4[0][3], 1);
    host_cache_done(h, expect_due(h, T0, "db"), &no_response,
                    T0); /* A name with imported addresses is still looked up. */
    assert_int_equal(host_cache_addresses(&u.f)->n_v4, 1);
    host_cache_done(h, expect_due(h, T0 + HOST_CACHE_TTL_MIN_MS + 8, "db"), &other, T0 + HOST_CACHE_TTL_MIN_MS + 8);
    assert_int_equal(host_cache_addresses(&u.f)->v4[0][3], 2);
    host_cache_unsubscribe(h, &u.f);
    host_cache_restore(h, "db", &known.addresses, T0); /* Also ignored when the name has no subscribers. */
    subscribe(h, &late, "db", T0 + HOST_CACHE_TTL_MIN_MS + 8);
    assert_int_equal(host_cache_addresses(&late.f)->v4[0][3], 2);
    host_cache_free(h);
}

static void test_idle_entries_are_bounded(void **state)
{
    struct host_cache *h = make_cache();
    struct host_answer first = make_result(30, 1);
    size_t before = heap_live();
    for (int i = 0; i < 4 * HOST_CACHE_IDLE_MAX; i++) {
        struct subscriber u = {0};
        char name[16];
        snprintf(name, sizeof(name), "db%d", i);
        subscribe(h, &u, name, T0);
        if (i % 2 == 0)
            host_cache_done(h, expect_due(h, T0, name), &first, T0);
        host_cache_unsubscribe(h, &u.f);
    }
    assert_in_range(heap_live() - before, 1, HOST_CACHE_IDLE_MAX + 3); /* and two shares and the buckets */
    host_cache_free(h);
}

static void test_expired_domain_is_looked_up_again(void **state)
{
    struct host_cache *h = make_cache();
    struct subscriber inside = {0}, outside = {0}, idle = {0};
    struct host_answer result = make_result(600, 1);
    struct host *due[3];
    struct dns_name domain;
    subscribe(h, &inside, "db.example", T0);
    subscribe(h, &outside, "db.myexample", T0);
    subscribe(h, &idle, "idle.example", T0);
    assert_int_equal(host_cache_due(h, T0, due, 3), 3);
    for (size_t i = 0; i < 3; i++)
        host_cache_done(h, due[i], &result, T0);
    host_cache_unsubscribe(h, &idle.f);

    assert_int_equal(dns_name_parse("example", &domain, NULL), 0);
    host_cache_expire(h, &domain, T0 + 1);
    assert_int_equal(host_cache_addresses(&inside.f)->n_v4, 1);
    expect_due(h, T0 + 1, "db.example");
    subscribe(h, &idle, "idle.example", T0 + 1);
    expect_due(h, T0 + 1, "idle.example");

    assert_int_equal(dns_name_parse(".", &domain, NULL), 0);
    host_cache_expire(h, &domain, T0 + 2);
    expect_due(h, T0 + 2, "db.myexample"); /* The other two lookups are running. */
    host_cache_free(h);
}

/* The other token subscribes first, and keeps or drops the name. Its own lookups never end. */
static void test_name_does_not_wait_behind_those_of_another_token(void **state)
{
    enum { N = 200 };
    for (int is_kept = 0; is_kept < 2; is_kept++) {
        static struct subscriber greedy[N];
        struct subscriber u = {.f = {.token = "app", .service = "web"}};
        struct host_cache *h = make_cache();
        struct host *due[N];
        char name[16];
        for (int i = 0; i < N; i++) {
            greedy[i] = (struct subscriber){.f = {.token = "greedy", .service = "greedy"}};
            snprintf(name, sizeof(name), "h%d", i);
            subscribe(h, &greedy[i], name, T0);
        }
        assert_in_range(host_cache_due(h, T0, due, N), 1, N - 1);
        if (!is_kept)
            host_cache_unsubscribe(h, &greedy[N - 1].f);
        subscribe(h, &u, name, T0);
        struct host *host = expect_due(h, T0, name);
        host_cache_unsubscribe(h, &u.f);
        subscribe(h, &u, "h0", T0); /* Its running lookup still releases the slot that it has taken. */
        host_cache_done(h, host, &nxdomain, T0);
        host_cache_done(h, due[0], &nxdomain, T0);
        assert_int_equal(host_cache_due(h, T0, due, N), 1);
        host_cache_free(h);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_subscribers_share_one_lookup),
        cmocka_unit_test(test_fallback_applies_only_without_other_addresses),
        cmocka_unit_test(test_refresh_follows_ttl),
        cmocka_unit_test(test_failure_keeps_addresses_and_backs_off),
        cmocka_unit_test(test_failed_family_keeps_its_addresses),
        cmocka_unit_test(test_lookups_are_queued_by_urgency),
        cmocka_unit_test(test_unsubscribe_in_callback),
        cmocka_unit_test(test_imported_addresses_seed_the_cache),
        cmocka_unit_test(test_idle_entries_are_bounded),
        cmocka_unit_test(test_stale_addresses_expire),
        cmocka_unit_test(test_expired_domain_is_looked_up_again),
        cmocka_unit_test(test_name_does_not_wait_behind_those_of_another_token),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
