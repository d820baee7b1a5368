/* Enumerates the inputs of the two functions that decide what a name contains. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/array.h"
#include "base/minmax.h"
#include "model/registry/grade/choice.h"

#define SHORT_MS 9999
#define LONG_MS  GRADE_PATIENCE_MS
#define NEVER    UINT32_MAX

static enum grade grade_of(const struct evidence *ev)
{
    return finding_rules[grade_instance(ev)].grade;
}

/* Takes the next digit of a number whose digits have different bases. */
static unsigned take(unsigned *number, unsigned base)
{
    unsigned digit = *number % base;
    *number /= base;
    return digit;
}

static struct observation take_observation(unsigned *number)
{
    static const uint32_t durations_ms[] = {LONG_MS - 1, LONG_MS, FAILING_FINAL};
    unsigned k = take(number, 2 + 4 * ARRAY_LEN(durations_ms));
    if (k < 2)
        return (struct observation){.sign = k == 0 ? SIGN_ABSENT : SIGN_SUCCESS};
    return (struct observation){SIGN_UNKNOWN + (k - 2) % 4, durations_ms[(k - 2) / 4]};
}

/* Calls `test` with all the evidence that a server can have. */
static void for_all_evidence(void (*test)(struct evidence ev))
{
    static const uint32_t sighted_ms[] = {0, SHORT_MS, SHORT_MS + 1, NEVER};
    for (unsigned n = 0;; n++) {
        unsigned digits = n;
        struct evidence ev = {.previous = take(&digits, N_FINDINGS)};
        ev.has_passed = take(&digits, 2);
        ev.sighted_ms = sighted_ms[take(&digits, ARRAY_LEN(sighted_ms))];
        ev.probed = take_observation(&digits);
        ev.reported = take_observation(&digits);
        ev.port = take_observation(&digits);
        ev.is_silent = take(&digits, 2);
        ev.is_reused = take(&digits, 2);
        unsigned reply = take(&digits, 3);
        ev.is_unanswered = reply == 0;
        ev.silent_ms = GRADE_VACANCY_MS;
        ev.replying_ms = reply == 0 ? 0 : SHORT_MS + reply - 1;
        if (digits != 0)
            return;
        bool has_two_probes = ev.probed.sign != SIGN_ABSENT && ev.port.sign != SIGN_ABSENT;
        bool is_odd_port =
            ev.port.sign == SIGN_UNKNOWN || ev.port.sign == SIGN_ERROR || ev.port.failing_ms == FAILING_FINAL;
        if (!has_two_probes && !is_odd_port && ev.reported.sign != SIGN_NO_REPLY)
            test(ev);
    }
}

#define FOR_ALL_EVIDENCE(name)                                                                                         \
    static void check_##name(struct evidence ev);                                                                      \
    static void name(void **state)                                                                                     \
    {                                                                                                                  \
        for_all_evidence(check_##name);                                                                                \
    }                                                                                                                  \
    static void check_##name(struct evidence ev)

static bool fails(struct observation o)
{
    return o.sign > SIGN_SUCCESS;
}

static bool has_failed(struct observation o, bool is_blind)
{
    return fails(o) && o.failing_ms >= LONG_MS && !(is_blind && o.sign == SIGN_NO_REPLY);
}

/* ── the grade ── */

FOR_ALL_EVIDENCE(lowest_row_of_the_table_counts)
{
    ev.previous = FINDING_NONE;
    ev.is_reused = false;
    if (!ev.is_silent)
        ev.port = (struct observation){.sign = SIGN_ABSENT};
    bool has_restarted = ev.has_passed && ev.reported.sign == SIGN_REFUSED && ev.port.sign == SIGN_SUCCESS &&
                         ev.reported.failing_ms != FAILING_FINAL;
    const struct observation reported = has_restarted ? (struct observation){.sign = SIGN_SUCCESS} : ev.reported;
    enum sign probe = MAX(ev.probed.sign, ev.port.sign);
    bool is_blind = ev.sighted_ms < LONG_MS;

    enum grade expected = GRADE_UP;
    bool is_singled_out = ev.is_silent && ev.probed.sign == SIGN_ABSENT && ev.sighted_ms > SHORT_MS;
    if (fails(ev.probed) || fails(reported) || is_singled_out)
        expected = GRADE_DOUBTFUL;
    if (probe == SIGN_REFUSED || reported.sign == SIGN_REFUSED)
        expected = GRADE_LAST_RESORT;
    if (ev.is_silent && (probe == SIGN_NO_REPLY || ev.is_unanswered || probe == SIGN_ABSENT || fails(reported)))
        expected = GRADE_LAST_RESORT;
    if (probe == SIGN_NO_REPLY && MAX(ev.probed.failing_ms, ev.port.failing_ms) >= LONG_MS)
        expected = GRADE_LAST_RESORT;
    if (has_failed(ev.probed, is_blind) || has_failed(reported, is_blind) || has_failed(ev.port, is_blind))
        expected = GRADE_DOWN;
    assert_int_equal(grade_of(&ev), expected);
}

FOR_ALL_EVIDENCE(only_a_success_raises_a_grade)
{
    if (grade_of(&ev) >= finding_rules[ev.previous].grade)
        return;
    assert_false(fails(ev.probed));
    if (ev.is_silent)
        assert_true(ev.probed.sign == SIGN_SUCCESS || ev.port.sign == SIGN_SUCCESS);
    else
        assert_false(fails(ev.reported));
}

FOR_ALL_EVIDENCE(heard_client_with_passing_checks_is_up_whatever_was_before)
{
    if (!ev.is_silent && !fails(ev.probed) && !fails(ev.reported))
        assert_int_equal(grade_instance(&ev), FINDING_NONE);
}

FOR_ALL_EVIDENCE(blind_server_never_takes_an_address_for_vacant)
{
    bool was_vacant = ev.previous == FINDING_VACANT || ev.previous == FINDING_GONE;
    if (ev.sighted_ms > SHORT_MS || was_vacant || ev.is_reused)
        return;
    assert_int_not_equal(grade_instance(&ev), FINDING_VACANT);
    assert_int_not_equal(grade_instance(&ev), FINDING_GONE);
}

FOR_ALL_EVIDENCE(stranger_at_a_vacant_address_is_a_last_resort_for_10_s_at_most)
{
    bool is_vacant = ev.is_unanswered && ev.sighted_ms > SHORT_MS;
    if (!ev.is_silent || !is_vacant)
        return;
    struct evidence stranger = {.previous = grade_instance(&ev), .is_silent = true, .has_passed = true};
    stranger.probed.sign = SIGN_SUCCESS;
    stranger.replying_ms = SHORT_MS;
    assert_true(grade_of(&stranger) >= GRADE_LAST_RESORT);
    stranger.previous = grade_instance(&stranger);
    stranger.replying_ms++;
    assert_int_equal(grade_of(&stranger), GRADE_DOWN);
}

FOR_ALL_EVIDENCE(claimed_address_of_a_silent_client_is_down)
{
    if (ev.is_silent && ev.is_reused)
        assert_int_equal(grade_of(&ev), GRADE_DOWN);
}

FOR_ALL_EVIDENCE(timeout_after_an_error_response_gains_no_vote)
{
    if (ev.previous == FINDING_ERROR)
        assert_int_not_equal(grade_instance(&ev), FINDING_FAILING);
}

/* Each change is a write, so the same evidence must not cause them for ever. */
FOR_ALL_EVIDENCE(finding_settles)
{
    ev.previous = grade_instance(&ev);
    ev.previous = grade_instance(&ev);
    assert_int_equal(grade_instance(&ev), ev.previous);
}

static void pending_result_raises_nothing(void **state)
{
    for (enum finding previous = FINDING_UNHEARD; previous < N_FINDINGS; previous++) {
        const struct evidence ev = {.previous = previous, .is_silent = true, .port.sign = SIGN_PENDING};
        assert_int_equal(grade_of(&ev), finding_rules[previous].grade);
    }
    assert_int_equal(grade_of(&(struct evidence){.probed.sign = SIGN_PENDING}), GRADE_DOWN);
}

static void findings_are_read_back_by_name(void **state)
{
    for (enum finding f = FINDING_NONE; f < N_FINDINGS; f++)
        assert_int_equal(finding_parse(finding_rules[f].name), f);
    assert_int_equal(finding_parse("from a later release"), FINDING_NONE);
}

static void findings_keep_the_numbers_that_peers_know(void **state)
{
    static const char *const names[N_FINDINGS] = {
        "none",    "unheard", "suspected", "silent", "failing",  "unprobed", "last_report", "no_reply",
        "refused", "vacant",  "failed",    "gone",   "unsteady", "error",    "closed",      "unverified"};
    for (size_t number = 0; number < N_FINDINGS; number++)
        assert_string_equal(finding_rules[finding_of_number(number)].name, names[number]);
    assert_int_equal(finding_of_number(N_FINDINGS), FINDING_NONE);
}

/* ── the choice ── */

#define N_INSTANCES  5
#define N_PRIORITIES 3

struct candidate {
    enum finding finding;
    enum grade grade;
    uint16_t priority;
};

static bool is_expected(const struct candidate *all, struct candidate c)
{
    unsigned n[GRADE_DOWN + 1] = {0}, with[N_FINDINGS] = {0};
    bool displaces_all = true;
    for (const struct candidate *other = all; other < all + N_INSTANCES; other++) {
        n[other->grade]++;
        with[other->finding]++;
        if (other->grade == GRADE_UP && other->priority <= c.priority)
            displaces_all = false;
    }
    bool are_most_unreachable = with[FINDING_FAILING] > n[GRADE_UP];
    bool do_survivors_fail = with[FINDING_ERROR] > 0 && with[FINDING_UNSTEADY] >= with[FINDING_NONE];
    if (c.grade == GRADE_DOUBTFUL)
        return n[GRADE_UP] == 0 || ((are_most_unreachable || do_survivors_fail) && !displaces_all);
    if (c.grade == GRADE_LAST_RESORT)
        return n[GRADE_UP] + n[GRADE_DOUBTFUL] == 0;
    return c.grade == GRADE_UP;
}

static struct instance_spec *spec_on_host(unsigned host, unsigned port)
{
    char address[ADDRESS_TEXT_MAX], port_text[sizeof("65535")];
    snprintf(address, sizeof(address), "10.0.0.%u", host);
    snprintf(port_text, sizeof(port_text), "%u", port);
    struct instance_spec *d;
    assert_int_equal(
        spec_new(&(struct spec_input){.address = address, .port = port_text}, &spec_default_limits, &d, NULL), 0);
    return d;
}

static void every_name_of_five_instances_follows_the_three_steps(void **state)
{
    static const enum finding findings[] = {FINDING_NONE,  FINDING_UNSTEADY, FINDING_FAILING,
                                            FINDING_ERROR, FINDING_REFUSED,  FINDING_FAILED};
    struct instance_spec *specs[N_INSTANCES];
    for (unsigned k = 0; k < N_INSTANCES; k++)
        specs[k] = spec_on_host(k + 1, 80);
    for (unsigned n = 0;; n++) {
        unsigned digits = n;
        struct candidate all[N_INSTANCES];
        struct name_tally tally = {.up_priority = UINT16_MAX};
        for (struct candidate *c = all; c < all + N_INSTANCES; c++) {
            c->finding = findings[take(&digits, ARRAY_LEN(findings))];
            c->grade = finding_rules[c->finding].grade;
            c->priority = (uint16_t)take(&digits, N_PRIORITIES);
            name_count(&tally, specs[c - all], c->finding, 1);
            if (c->grade == GRADE_UP)
                tally.up_priority = MIN(tally.up_priority, c->priority);
        }
        if (digits != 0)
            break;
        for (const struct candidate *c = all; c < all + N_INSTANCES; c++)
            assert_int_equal(name_has(name_choose(&tally), c->grade, c->priority), is_expected(all, *c));
    }
    for (unsigned k = 0; k < N_INSTANCES; k++)
        spec_unref(specs[k]);
}

static void most_needs_two_hosts_or_a_silent_client(void **state)
{
    struct instance_spec *up = spec_on_host(1, 80), *a = spec_on_host(2, 80), *b = spec_on_host(2, 81),
                         *other = spec_on_host(3, 80);
    struct name_tally tally = {.up_priority = 0};
    name_count(&tally, up, FINDING_NONE, 1);
    name_count(&tally, a, FINDING_SUSPECTED, 1);
    name_count(&tally, b, FINDING_FAILING, 1);
    assert_false(name_seems_overloaded(&tally));
    assert_true(name_would_have(tally, b, FINDING_FAILING, FINDING_SILENT, 0));

    name_count(&tally, other, FINDING_SUSPECTED, 1);
    assert_true(name_seems_overloaded(&tally));
    assert_false(name_would_have(tally, b, FINDING_FAILING, FINDING_CLOSED, 0));
    name_count(&tally, other, FINDING_SUSPECTED, -1);
    assert_false(name_seems_overloaded(&tally));
    spec_unref(up);
    spec_unref(a);
    spec_unref(b);
    spec_unref(other);
}

FOR_ALL_EVIDENCE(closed_port_makes_a_last_resort_of_what_would_be_served)
{
    enum grade open = grade_of(&ev);
    assert_int_not_equal(grade_instance(&ev), FINDING_CLOSED);
    ev.is_closed = true;
    assert_int_equal(grade_of(&ev), MAX(open, GRADE_LAST_RESORT));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lowest_row_of_the_table_counts),
        cmocka_unit_test(only_a_success_raises_a_grade),
        cmocka_unit_test(heard_client_with_passing_checks_is_up_whatever_was_before),
        cmocka_unit_test(blind_server_never_takes_an_address_for_vacant),
        cmocka_unit_test(stranger_at_a_vacant_address_is_a_last_resort_for_10_s_at_most),
        cmocka_unit_test(claimed_address_of_a_silent_client_is_down),
        cmocka_unit_test(timeout_after_an_error_response_gains_no_vote),
        cmocka_unit_test(finding_settles),
        cmocka_unit_test(pending_result_raises_nothing),
        cmocka_unit_test(findings_are_read_back_by_name),
        cmocka_unit_test(findings_keep_the_numbers_that_peers_know),
        cmocka_unit_test(every_name_of_five_instances_follows_the_three_steps),
        cmocka_unit_test(most_needs_two_hosts_or_a_silent_client),
        cmocka_unit_test(closed_port_makes_a_last_resort_of_what_would_be_served),
    };
    return cmocka_run_group_tests_name("grade", tests, NULL, NULL);
}
