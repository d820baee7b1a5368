/* Tests which requests a lease plans, and what it makes of their replies. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "client/lease.h"

enum round { CHANGES, RENEWAL };

static void assert_plan(struct lease *l, enum round round, const char *expected)
{
    static const char *const names[] = {
        [SEND_REGISTER] = "register",
        [SEND_RENEW] = "renew",
        [SEND_FAILURES] = "failures",
        [SEND_REPORTS] = "reports",
        [SEND_DRAIN] = "drain",
        [SEND_DEREGISTER] = "deregister",
        [SEND_DEREGISTER_CRASHED] = "deregister-crashed",
    };
    struct buf text = {0};
    const struct lease_plan plan = lease_plan(l, round == RENEWAL);
    for (size_t i = 0; i < plan.n; i++)
        buf_printf(&text, "%s%s", i > 0 ? " " : "", names[plan.requests[i]]);
    assert_string_equal(buf_cstr(&text), expected);
    buf_fini(&text);
}

static enum lease_outcome succeed(struct lease *l, enum lease_request request)
{
    return lease_on_reply(l, request, &(struct reply){.type = REPLY_NUMBER, .number = 1});
}

static enum lease_outcome reject(struct lease *l, enum lease_request request, const char *error)
{
    char text[64];
    strcpy(text, error);
    return lease_on_reply(l, request, &(struct reply){.type = REPLY_ERROR, .text = text, .len = strlen(text)});
}

static enum lease_outcome grant(struct lease *l, int lease_s)
{
    char id[] = "a";
    struct reply items[] = {
        {.type = REPLY_TEXT, .text = id}, {.type = REPLY_NUMBER, .number = lease_s}, {.type = REPLY_NUMBER}};
    return lease_on_reply(l, SEND_REGISTER, &(struct reply){.type = REPLY_LIST, .items = items, .n = 3});
}

static struct lease registered(int lease_s)
{
    struct lease l = {.service = "web", .goal = LEASE_SERVED};
    assert_plan(&l, CHANGES, "register reports");
    assert_int_equal(grant(&l, lease_s), OUTCOME_REGISTERED);
    assert_string_equal(l.id, "a");
    return l;
}

/* A lease of 30 s is renewed at the same interval at which a permanent instance is registered again. */
static void test_only_permanent_instances_register_again(void **state)
{
    for (int lease_s = 15; lease_s <= 45; lease_s += 15) {
        struct lease l = registered(lease_s);
        assert_plan(&l, CHANGES, "");
        assert_plan(&l, RENEWAL, "failures renew reports");
    }
    struct lease l = registered(0);
    assert_plan(&l, RENEWAL, "failures register reports");
    assert_int_equal(grant(&l, 0), OUTCOME_DONE);
}

static void test_interval(void **state)
{
    assert_int_equal(lease_interval_ms(&(struct lease){.lease_s = 0}), 10000);
    assert_int_equal(lease_interval_ms(&(struct lease){.lease_s = 60}), 20000);
    assert_int_equal(lease_interval_ms(&(struct lease){.lease_s = 30, .renew_timeout_s = 10}), 2500);
    assert_int_equal(lease_interval_ms(&(struct lease){.lease_s = 3, .renew_timeout_s = 10}), 1000);
}

static void test_changes_are_sent_at_once(void **state)
{
    struct lease l = registered(30);
    l.has_new_reports = true;
    assert_plan(&l, CHANGES, "reports");
    assert_plan(&l, CHANGES, "");
    l.has_new_spec = true;
    assert_plan(&l, CHANGES, "failures register reports");
    assert_int_equal(grant(&l, 30), OUTCOME_REGISTERED);
    assert_plan(&l, CHANGES, "");
}

static void test_lost_lease_is_registered_at_once(void **state)
{
    struct lease l = registered(30);
    assert_int_equal(reject(&l, SEND_RENEW, "NOLEASE no instance"), OUTCOME_IGNORED);
    assert_plan(&l, CHANGES, "register reports");
}

static void test_failure_waits_for_the_next_renewal(void **state)
{
    static const struct {
        const char *error;
        enum lease_outcome outcome;
    } rows[] = {{"NOPERM x", OUTCOME_REFUSED}, {"NOAUTH x", OUTCOME_NOAUTH}, {"UNAVAILABLE x", OUTCOME_UNAVAILABLE}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct lease l = registered(30);
        assert_int_equal(reject(&l, SEND_FAILURES, rows[i].error), OUTCOME_IGNORED);
        assert_int_equal(reject(&l, SEND_RENEW, rows[i].error), rows[i].outcome);
        assert_int_equal(reject(&l, SEND_REPORTS, rows[i].error), OUTCOME_IGNORED);
        assert_plan(&l, CHANGES, "");
        assert_plan(&l, RENEWAL, "failures register reports");
        assert_int_equal(succeed(&l, SEND_REGISTER), OUTCOME_MALFORMED);
        assert_plan(&l, CHANGES, "");
    }
}

static struct lease stopping(void)
{
    struct lease l = registered(30);
    l.goal = LEASE_DRAINED;
    assert_plan(&l, CHANGES, "drain reports");
    assert_int_equal(succeed(&l, SEND_DRAIN), OUTCOME_DRAINED);
    return l;
}

static void test_drained_instance_is_never_registered(void **state)
{
    struct lease l = stopping();
    l.is_registered = false; /* a new connection */
    l.has_new_spec = true;
    assert_plan(&l, CHANGES, "");
    assert_plan(&l, RENEWAL, "drain renew reports");
    (void)reject(&l, SEND_DRAIN, "NOLEASE no instance");
    assert_plan(&l, RENEWAL, "");
}

static void test_own_drain_ends_without_drain_off(void **state)
{
    struct lease l = stopping();
    l.goal = LEASE_SERVED;
    assert_plan(&l, CHANGES, "failures register reports");
    l.goal = LEASE_REMOVED; /* The reply was lost. */
    assert_plan(&l, CHANGES, "deregister");
}

static void test_removal(void **state)
{
    struct lease l = stopping();
    l.goal = LEASE_REMOVED;
    assert_plan(&l, CHANGES, "deregister");
    assert_true(l.names_holder);
    assert_plan(&l, CHANGES, "");
    assert_plan(&l, RENEWAL, "deregister");
    l.goal = LEASE_CRASHED;
    assert_plan(&l, CHANGES, "deregister-crashed");
    assert_int_equal(succeed(&l, SEND_DEREGISTER_CRASHED), OUTCOME_REMOVED);
    assert_plan(&l, RENEWAL, "");
}

static void test_instance_without_an_id_is_not_removed(void **state)
{
    struct lease l = {.service = "web", .goal = LEASE_SERVED};
    assert_plan(&l, CHANGES, "register reports");
    l.goal = LEASE_REMOVED;
    assert_plan(&l, RENEWAL, "");
}

static void test_superseded_lease_waits_for_the_other(void **state)
{
    struct lease l = registered(30);
    assert_int_equal(reject(&l, SEND_RENEW, "BLOCKED x"), OUTCOME_REFUSED);
    l.has_new_spec = l.has_new_reports = true;
    assert_plan(&l, CHANGES, "");
    assert_plan(&l, RENEWAL, "renew");
    (void)reject(&l, SEND_RENEW, "NOLEASE no instance");
    assert_plan(&l, CHANGES, "register reports");
}

static void test_predecessors_instance(void **state)
{
    struct lease l = {.service = "web", .id = "a", .may_be_on_server = true};
    assert_plan(&l, RENEWAL, "");
    l.goal = LEASE_KEPT;
    assert_plan(&l, CHANGES, "");
    assert_plan(&l, RENEWAL, "renew");
    (void)reject(&l, SEND_RENEW, "NOLEASE another token has registered it");
    l.goal = LEASE_REMOVED;
    assert_plan(&l, CHANGES, "deregister");
}

static void test_instance_is_removed_if_the_reply_to_register_was_lost(void **state)
{
    struct lease l = {.service = "web", .id = "a", .goal = LEASE_SERVED};
    assert_plan(&l, CHANGES, "register reports");
    l.goal = LEASE_REMOVED;
    assert_plan(&l, CHANGES, "deregister");
}

static void test_predecessors_instance_gets_a_holder_before_its_drain(void **state)
{
    struct lease l = {.service = "web", .id = "a", .may_be_on_server = true};
    l.goal = LEASE_DRAINED;
    assert_plan(&l, CHANGES, "failures register drain reports");
    assert_true(l.names_holder);
    (void)grant(&l, 30);
    assert_plan(&l, RENEWAL, "drain renew reports");
}

static void test_only_a_refused_registration_is_repeated(void **state)
{
    struct lease l = registered(30);
    assert_int_equal(reject(&l, SEND_REPORTS, "NOPERM x"), OUTCOME_REFUSED);
    assert_plan(&l, RENEWAL, "failures renew reports");
    l = registered(0);
    assert_int_equal(reject(&l, SEND_REGISTER, "NOPERM x"), OUTCOME_REFUSED);
    assert_plan(&l, RENEWAL, "failures register reports");
    assert_int_equal(grant(&l, 0), OUTCOME_REGISTERED);
}

static void test_reply_to_register_needs_an_id_and_three_items(void **state)
{
    char id[] = "a";
    struct reply items[4] = {{.type = REPLY_TEXT, .text = id}};
    struct reply too_short = {.type = REPLY_LIST, .items = items, .n = 2};
    struct reply without_id = {.type = REPLY_LIST, .items = items + 1, .n = 3};
    struct lease l = {.service = "web", .goal = LEASE_SERVED};
    assert_int_equal(lease_on_reply(&l, SEND_REGISTER, &too_short), OUTCOME_MALFORMED);
    assert_int_equal(lease_on_reply(&l, SEND_REGISTER, &without_id), OUTCOME_MALFORMED);
}

static void test_accepted_renewal_ends_the_wait_for_the_other(void **state)
{
    struct lease l = registered(30);
    (void)reject(&l, SEND_RENEW, "BLOCKED x");
    assert_plan(&l, RENEWAL, "renew");
    assert_int_equal(succeed(&l, SEND_RENEW), OUTCOME_DONE);
    assert_plan(&l, CHANGES, "failures register reports");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_permanent_instances_register_again),
        cmocka_unit_test(test_interval),
        cmocka_unit_test(test_changes_are_sent_at_once),
        cmocka_unit_test(test_lost_lease_is_registered_at_once),
        cmocka_unit_test(test_failure_waits_for_the_next_renewal),
        cmocka_unit_test(test_drained_instance_is_never_registered),
        cmocka_unit_test(test_own_drain_ends_without_drain_off),
        cmocka_unit_test(test_removal),
        cmocka_unit_test(test_instance_without_an_id_is_not_removed),
        cmocka_unit_test(test_superseded_lease_waits_for_the_other),
        cmocka_unit_test(test_predecessors_instance),
        cmocka_unit_test(test_instance_is_removed_if_the_reply_to_register_was_lost),
        cmocka_unit_test(test_predecessors_instance_gets_a_holder_before_its_drain),
        cmocka_unit_test(test_only_a_refused_registration_is_repeated),
        cmocka_unit_test(test_reply_to_register_needs_an_id_and_three_items),
        cmocka_unit_test(test_accepted_renewal_ends_the_wait_for_the_other),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
