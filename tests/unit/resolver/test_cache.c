/* Tests the host name cache on virtual time. The test plays the role of the resolver. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/must.h"
#include "resolver/cache.h"
#include "tests/lib/c/heap.h"

#define T0 UINT64_C(1000000)

struct user {
    struct host_follower f;
    struct hosts *hosts;
    int told;
    const char *then; /* If set, the callback unsubscribes, then subscribes to this name unless it is "". */
};

static void on_told(struct host_follower *f)
{
    struct user *u = CONTAINER_OF(f, struct user, f);
    u->told++;
    if (u->then != NULL)
        hosts_leave(u->hosts, f);
    if (u->then != NULL && u->then[0] != '\0')
        assert_int_equal(hosts_follow(u->hosts, u->then, T0, f), 0);
}

static struct hosts *make(void)
{
    struct hosts *h;
    assert_int_equal(hosts_new(1, T0, &h), 0);
    return h;
}

static void follow(struct hosts *h, struct user *u, const char *name, uint64_t now_ms)
{
    u->hosts = h;
    u->f.told = on_told;
    assert_int_equal(hosts_follow(h, name, now_ms, &u->f), 0);
}

/* Asserts that the only lookup due is for `name`, and returns its cache entry. */
static struct host *one(struct hosts *h, uint64_t now_ms, const char *name)
{
    struct host *due[2];
    assert_int_equal(hosts_due(h, now_ms, due, 2), 1);
    assert_string_equal(hosts_name(due[0]), name);
    return due[0];
}

static struct host_answer answer(uint32_t ttl_s, uint8_t last)
{
    struct host_answer a = {.ttl_s = ttl_s};
    host_addresses_add(&a.addresses, false, (const uint8_t[]){10, 0, 0, last});
    return a;
}

static const struct host_answer unknown = {.why = "host name not found"};
static const struct host_answer silence = {
    .lacks_v4 = true, .lacks_v6 = true, .why = "no usable response from any name server"};

static void test_one_lookup_for_all(void **state)
{
    struct hosts *h = make();
    struct user a = {0}, b = {0}, late = {0};
    struct host_answer one_address = answer(30, 1);
    follow(h, &a, "DB.example.com", T0);
    follow(h, &b, "db.example.com", T0);
    assert_int_equal(hosts_next_ms(h), 0);
    struct host *host = one(h, T0, "db.example.com");
    follow(h, &late, "db.example.com", T0); /* Subscribe while the lookup is in progress. */
    assert_false(hosts_is_settled(&late.f));
    assert_int_equal(hosts_done(h, host, &one_address, T0), HOST_GOES_ON);
    assert_int_equal(a.told + b.told + late.told, 3);
    assert_int_equal(hosts_addresses(&a.f)->n_v4, 1);
    assert_int_equal(hosts_addresses(&a.f)->v4[0][3], 1);
    hosts_free(h);
}

static void test_follows_by_ttl(void **state)
{
    struct hosts *h = make();
    struct user u = {0}, second = {0};
    struct host *none[1];
    struct host_answer first = answer(30, 1), other = answer(0, 2), forever = answer(UINT32_MAX, 2);
    follow(h, &u, "db", T0);
    hosts_done(h, one(h, T0, "db"), &first, T0);
    assert_int_equal(hosts_due(h, T0 + 29000, none, 1), 0);
    assert_in_range(hosts_next_ms(h), T0 + 29000, T0 + 30008);
    hosts_done(h, one(h, T0 + 30008, "db"), &first, T0 + 30008);
    assert_int_equal(u.told, 1); /* Unchanged addresses cause no callback. */
    follow(h, &second, "db", T0 + 40000);
    assert_true(hosts_is_settled(&second.f)); /* A fresh cached result is available immediately. */
    hosts_done(h, one(h, T0 + 70000, "db"), &other, T0 + 70000);
    assert_int_equal(u.told, 2);
    assert_int_equal(hosts_due(h, T0 + 70000 + HOSTS_TTL_MIN_MS - 1, none, 1), 0);
    hosts_done(h, one(h, T0 + 75008, "db"), &forever, T0 + 75008);
    assert_int_equal(hosts_due(h, T0 + 75000 + HOSTS_TTL_MAX_MS, none, 1), 0);
    one(h, T0 + 75016 + HOSTS_TTL_MAX_MS, "db");
    hosts_free(h);
}

static void test_failure_keeps_what_was_known(void **state)
{
    struct hosts *h = make();
    struct user u = {0};
    struct host_answer first = answer(30, 1);
    uint64_t now = T0, pause = HOSTS_TTL_MIN_MS;
    follow(h, &u, "db", now);
    assert_int_equal(hosts_done(h, one(h, now, "db"), &silence, now), HOST_BEGINS_TO_FAIL);
    assert_int_equal(u.told, 1); /* A failed first lookup also triggers the callback. */
    assert_string_equal(hosts_why(&u.f), "no usable response from any name server");
    assert_int_equal(hosts_addresses(&u.f)->n_v4, 0);
    now += pause + 8;
    assert_int_equal(hosts_done(h, one(h, now, "db"), &first, now), HOST_IS_WELL_AGAIN);
    assert_string_equal(hosts_why(&u.f), "");
    now += 30008;
    for (int i = 0; i < 6; i++) {
        struct host *none[1];
        assert_int_equal(hosts_done(h, one(h, now, "db"), &silence, now), i == 0 ? HOST_BEGINS_TO_FAIL : HOST_GOES_ON);
        assert_int_equal(hosts_due(h, now + pause - 1, none, 1), 0);
        now += pause + 8;
        pause = 2 * pause < HOSTS_PAUSE_MAX_MS ? 2 * pause : HOSTS_PAUSE_MAX_MS;
    }
    assert_int_equal(u.told, 2);
    assert_int_equal(hosts_addresses(&u.f)->n_v4, 1);
    hosts_free(h);
}

static void test_nobody_knows_about_one_family(void **state)
{
    struct hosts *h = make();
    struct user u = {0};
    struct host_answer both = answer(5, 1), half = answer(5, 2);
    host_addresses_add(&both.addresses, true, (const uint8_t[16]){0x20, 1});
    half.lacks_v6 = true;
    follow(h, &u, "db", T0);
    hosts_done(h, one(h, T0, "db"), &both, T0);
    hosts_done(h, one(h, T0 + 5008, "db"), &half, T0 + 5008);
    assert_int_equal(hosts_addresses(&u.f)->v4[0][3], 2);
    assert_int_equal(hosts_addresses(&u.f)->n_v6, 1); /* The AAAA lookup failed, so the old address stays. */
    half.lacks_v6 = false;
    hosts_done(h, one(h, T0 + 10016, "db"), &half, T0 + 10016);
    assert_int_equal(hosts_addresses(&u.f)->n_v6, 0);
    hosts_free(h);
}

static void test_what_is_known_ends(void **state)
{
    struct hosts *h = make();
    struct user u = {0};
    struct host_answer first = answer(5, 1);
    uint64_t now = T0;
    follow(h, &u, "db", now);
    hosts_done(h, one(h, now, "db"), &first, now);
    while (hosts_addresses(&u.f)->n_v4 > 0) {
        now += HOSTS_PAUSE_MAX_MS + 8;
        hosts_done(h, one(h, now, "db"), &silence, now);
    }
    assert_in_range(now - T0, HOSTS_KEPT_MS, HOSTS_KEPT_MS + HOSTS_PAUSE_MAX_MS + 100);
    assert_int_equal(u.told, 2);
    now += HOSTS_PAUSE_MAX_MS + 8;
    hosts_done(h, one(h, now, "db"), &first, now);
    now += HOSTS_PAUSE_MAX_MS + 8;
    hosts_done(h, one(h, now, "db"), &unknown, now); /* NXDOMAIN removes the addresses immediately. */
    assert_int_equal(hosts_addresses(&u.f)->n_v4, 0);
    assert_int_equal(u.told, 4);
    hosts_free(h);
}

static void test_many_in_line(void **state)
{
    enum { N = 3 * HOSTS_RUNNING_MAX };
    static struct user all[N];
    struct hosts *h = make();
    struct host *due[N];
    struct host_answer first = answer(30, 1);
    struct hosts_counts n;
    memset(all, 0, sizeof(all));
    for (int i = 0; i < N; i++) {
        char name[16];
        snprintf(name, sizeof(name), "db%d", i);
        follow(h, &all[i], name, T0);
    }
    assert_int_equal(hosts_due(h, T0, due, N), HOSTS_RUNNING_MAX);
    assert_int_equal(hosts_next_ms(h), UINT64_MAX); /* Nothing is due until a running lookup completes. */
    struct user probe = {.f.is_urgent = true}, last = {.f.is_urgent = true};
    follow(h, &probe, "probe", T0);
    follow(h, &last, "db383", T0); /* An urgent subscriber promotes the last name in the queue. */
    struct host *urgent[3];
    assert_int_equal(hosts_due(h, T0, urgent, 3), 2);
    assert_string_equal(hosts_name(urgent[0]), "probe");
    assert_string_equal(hosts_name(urgent[1]), "db383");
    hosts_again(h, urgent[0]);
    one(h, T0, "probe");
    for (int i = 0; i < 3; i++)
        hosts_done(h, due[i], &first, T0);
    one(h, T0, "db128");
    hosts_counts(h, &n);
    assert_int_equal(n.names, N + 1);
    hosts_free(h);
}

static void test_leave_while_told(void **state)
{
    struct hosts *h = make();
    struct user leaves = {.then = ""}, changes = {.then = "other"}, returns = {.then = "db"}, stays = {0};
    struct host_answer first = answer(30, 1);
    struct hosts_counts n;
    follow(h, &leaves, "db", T0);
    follow(h, &changes, "db", T0);
    follow(h, &returns, "db", T0);
    follow(h, &stays, "db", T0);
    hosts_done(h, one(h, T0, "db"), &first, T0);
    assert_int_equal(leaves.told + changes.told + returns.told + stays.told, 4);
    assert_true(hosts_is_settled(&returns.f));
    hosts_leave(h, &stays.f);
    hosts_leave(h, &returns.f);
    hosts_leave(h, &returns.f); /* Unsubscribing twice is allowed. */
    changes.then = NULL;
    /* "db" is not refreshed, because it has no subscribers. */
    hosts_done(h, one(h, T0 + 40000, "other"), &first, T0 + 40000);
    hosts_counts(h, &n);
    assert_int_equal(n.names, 1);
    follow(h, &stays, "db", T0 + 40000);
    /* The entry is stale, and only serves as a fallback if the new lookup fails. */
    assert_false(hosts_is_settled(&stays.f));
    hosts_done(h, one(h, T0 + 40000, "db"), &silence, T0 + 40000);
    assert_int_equal(hosts_addresses(&stays.f)->n_v4, 1);
    hosts_free(h);
}

static void test_what_another_server_knew(void **state)
{
    struct hosts *h = make();
    struct user u = {0}, leaves = {.then = ""}, nobody = {0};
    struct host_answer known = answer(30, 1), other = answer(30, 2);
    follow(h, &u, "db", T0);
    follow(h, &leaves, "gone", T0);
    assert_null(hosts_each(h, NULL)); /* No name has addresses yet. */
    hosts_learn(h, "DB", &known.addresses, T0);
    hosts_learn(h, "gone", &known.addresses, T0);
    hosts_learn(h, "never", &known.addresses, T0);
    assert_int_equal(u.told + leaves.told, 2);
    assert_int_equal(hosts_addresses(&u.f)->v4[0][3], 1);
    hosts_learn(h, "db", &other.addresses, T0); /* Ignored, because the name already has addresses. */
    assert_int_equal(hosts_addresses(&u.f)->v4[0][3], 1);
    hosts_done(h, one(h, T0, "db"), &silence, T0); /* A name with imported addresses is still looked up. */
    assert_int_equal(hosts_addresses(&u.f)->n_v4, 1);
    hosts_done(h, one(h, T0 + HOSTS_TTL_MIN_MS + 8, "db"), &other, T0 + HOSTS_TTL_MIN_MS + 8);
    assert_int_equal(hosts_addresses(&u.f)->v4[0][3], 2);
    hosts_leave(h, &u.f);
    hosts_learn(h, "db", &known.addresses, T0); /* Also ignored when the name has no subscribers. */
    follow(h, &nobody, "db", T0 + HOSTS_TTL_MIN_MS + 8);
    assert_int_equal(hosts_addresses(&nobody.f)->v4[0][3], 2);
    hosts_free(h);
}

static void test_names_left_are_bounded(void **state)
{
    struct hosts *h = make();
    struct host_answer first = answer(30, 1);
    size_t before = heap_live();
    for (int i = 0; i < 4 * HOSTS_IDLE_MAX; i++) {
        struct user u = {0};
        char name[16];
        snprintf(name, sizeof(name), "db%d", i);
        follow(h, &u, name, T0);
        if (i % 2 == 0)
            hosts_done(h, one(h, T0, name), &first, T0);
        hosts_leave(h, &u.f);
    }
    assert_in_range(heap_live() - before, 1, HOSTS_IDLE_MAX);
    hosts_free(h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_one_lookup_for_all),
        cmocka_unit_test(test_follows_by_ttl),
        cmocka_unit_test(test_failure_keeps_what_was_known),
        cmocka_unit_test(test_nobody_knows_about_one_family),
        cmocka_unit_test(test_many_in_line),
        cmocka_unit_test(test_leave_while_told),
        cmocka_unit_test(test_what_another_server_knew),
        cmocka_unit_test(test_names_left_are_bounded),
        cmocka_unit_test(test_what_is_known_ends),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
