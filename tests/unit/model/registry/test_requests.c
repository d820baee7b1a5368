/* Tests requests whose effects the transcripts in tests/sim/registry do not show: who is recorded as their author, what
 * a replaced client receives, what a paused node keeps, and how the holders of a tag affect each other. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "model/registry/backlog.h"
#include "model/registry/served.h"
#include "model/registry/setting/value.h"
#include "model/spec/attribute.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/registry_fixture.h"

#define WEB_A "web a 10.0.0.1 80"

static struct registry_fixture f;
static long live_before;

static int setup(void **state)
{
    live_before = heap_live();
    registry_fixture_init(&f);
    return 0;
}

static int teardown(void **state)
{
    registry_fixture_fini(&f);
    assert_int_equal(heap_live(), live_before);
    return 0;
}

/* Runs a command of the fixture and returns its output. */
static const char *run(const char *line)
{
    buf_reset(&f.out);
    registry_fixture_command(&f, line);
    return buf_cstr(&f.out);
}

#define assert_output(line, part)    check_output(line, part, true, __LINE__)
#define assert_no_output(line, part) check_output(line, part, false, __LINE__)
static void check_output(const char *line, const char *part, bool is_expected, int number)
{
    bool is_found = strstr(run(line), part) != NULL;
    if (is_found != is_expected)
        fail_msg("line %d: \"%s\" %s \"%s\"", number, buf_cstr(&f.out), is_found ? "contains" : "lacks", part);
}

static struct instance *instance(const char *id)
{
    const struct instance *i = registry_find(f.registry, "web", id);
    assert_non_null(i);
    return (struct instance *)(uintptr_t)i;
}

static void join_cluster(void)
{
    run("shared");
    run("resume");
}

/* ── backlogs ── */

static void flood_of_handshakes_delays_an_expiry_by_30_s_at_most(void **state)
{
    for (uint64_t delay_ms = 0; delay_ms < 30000; delay_ms += 1000) {
        uint64_t registered_ms = f.now_ms;
        run("register " WEB_A " ttl=30s");
        while (registry_find(f.registry, "web", "a") != NULL) {
            char command[32];
            snprintf(command, sizeof(command), "at %llums", (unsigned long long)f.now_ms + 100);
            run(command);
            registry_note_busy_loop(f.registry, registered_ms + delay_ms, f.now_ms);
            assert_in_range(f.now_ms - registered_ms, 0, 60000);
        }
        assert_true(delay_ms != 28000 || f.now_ms - registered_ms > 45000);
        f.now_ms += 60000;
    }
}

/* ── authors ── */

static void change_names_the_client_that_requested_it(void **state)
{
    assert_output("register " WEB_A " by=\"ops 10.1.1.1 http\"", "passing, by ops 10.1.1.1 http,");
    assert_output("drain web a by=ops", "draining, by ops,");
    assert_output("deregister web a crashed=yes by=ops", "crashed web/a draining -> none, by ops,");
    join_cluster();
    assert_output("replicate " WEB_A " owner=north by=far", ", by far,");
}

static void only_a_token_makes_an_actor_named(void **state)
{
    assert_false(actor_is_named(NULL));
    assert_false(actor_is_named(&(struct actor){.token = ""}));
    assert_false(actor_is_named(&(struct actor){.token = ACTOR_ANONYMOUS}));
    assert_true(actor_is_named(&(struct actor){.token = "ops"}));
}

static void assert_drained_by(const char *line, const char *token)
{
    run(line);
    assert_int_equal(instance("a")->verdict.state, STATE_DRAINING);
    assert_int_equal(instance("a")->drains & DRAIN_AUTHOR, drain_author(token));
}

static void drain_that_two_tokens_have_requested_has_no_author(void **state)
{
    run("register " WEB_A);
    assert_drained_by("drain web a by=ann", "ann");
    assert_drained_by("drain web a by=ann", "ann");
    assert_drained_by("drain web a by=bob", "");
}

static void operator_is_the_author_of_a_drain_rather_than_the_client(void **state)
{
    run("register " WEB_A " holder=h");
    assert_drained_by("drain web a holder=h by=client", "client");
    assert_drained_by("drain web a by=ann", "ann");
    assert_drained_by("register " WEB_A " holder=h by=client", "ann");
    assert_drained_by("drain web a holder=h by=client", "ann");
}

/* Submits a request for web/a, completes its write, and returns whether that write was forced. */
static bool is_write_forced(struct event ev)
{
    ev.request = ++f.next_request;
    ev.service = "web";
    ev.id = "a";
    ev.actor = &(struct actor){.token = "ann"};
    registry_step(f.registry, &ev, f.now_ms, &f.effects);
    const struct effect *last = &f.effects.items[f.effects.n - 1];
    assert_int_equal(last->type, EFFECT_PERSIST);
    const struct store_op op = last->u.persist;
    assert_string_equal(actor_token(op.actor), ev.type == EVENT_TIME ? "" : "ann");
    effects_clear(&f.effects);
    const struct store_update done = {
        .kind = UPDATE_DONE, .ticket = op.ticket, .revision = registry_revision(f.registry) + 1};
    const struct event completion = {.type = EVENT_STORE, .u.update = &done};
    registry_step(f.registry, &completion, f.now_ms, &f.effects);
    effects_clear(&f.effects);
    return op.is_forced;
}

static void store_learns_the_actor_and_that_health_and_expiry_are_forced(void **state)
{
    join_cluster();
    run("register " WEB_A " check=\"ttl 1h\"");
    assert_true(is_write_forced((struct event){.type = EVENT_REPORT, .u.report.status = CHECK_PASSING}));
    assert_false(is_write_forced((struct event){.type = EVENT_DRAIN}));
    run("at 29s");
    f.now_ms += 2000;
    assert_true(is_write_forced((struct event){.type = EVENT_TIME}));
}

/* ── re-registration blocks ── */

static void count_hold(void *arg, const char *service, const char *id)
{
    unsigned *n = arg;
    (*n)++;
}

static unsigned n_holds_by(const char *token)
{
    unsigned n = 0;
    registry_each_hold(f.registry, drain_author(token), f.now_ms, count_hold, &n);
    return n;
}

static void block_is_listed_for_its_author_until_it_ends(void **state)
{
    run("register " WEB_A);
    run("register web b 10.0.0.2 80");
    run("deregister web a hold=10s by=ann");
    assert_int_equal(n_holds_by("ann"), 1);
    assert_int_equal(n_holds_by(""), 0);
    f.now_ms = 10000; /* before the timer has freed the entry */
    assert_int_equal(n_holds_by("ann"), 0);
    assert_no_output("deregister web a unhold=yes", "removed");
}

static void ending_a_block_frees_the_id_and_removes_no_instance(void **state)
{
    run("register " WEB_A);
    assert_no_output("deregister web a unhold=yes", "removed");
    run("deregister web a hold=1h");
    assert_no_output("deregister web a", "removed");
    assert_output("register " WEB_A, "is blocked");
    assert_output("deregister web a unhold=yes", "ok, removed");
    assert_output("register " WEB_A, ": ok");
}

/* ── imported instances and limits ── */

static void only_its_importer_changes_an_instance_from_consul(void **state)
{
    assert_output("register " WEB_A " meta=consul-import=1", "change the instance in Consul");
    assert_output("register " WEB_A " meta=etcd-key=k", "edit the etcd key");
    assert_output("register " WEB_A " meta=consul-import=1 imported=yes", ": ok");
    assert_output("deregister web a", "deregister it in Consul");
    assert_output("drain web a", ": ok");
    assert_output("renew web a", ": ok");
    assert_output("deregister web a unhold=yes", ": ok");
    assert_non_null(instance("a"));
}

static void token_may_create_half_of_the_services_that_others_leave(void **state)
{
    run("options services=6");
    assert_output("register one a 10.0.0.1 80 author=remote:bob", ": ok");
    assert_output("register two a 10.0.0.1 80 author=remote:bob", ": ok");
    assert_output("register three a 10.0.0.1 80 author=remote:ann", ": ok");
    assert_output("register four a 10.0.0.1 80 author=remote:ann", ": ok");
    assert_output("register five a 10.0.0.1 80 author=remote:ann", "token \"ann\" has used its share");
    assert_null(registry_service(f.registry, "five"));
    assert_output("register five a 10.0.0.1 80", ": ok");
    assert_output("register six a 10.0.0.1 80", ": ok");
    assert_output("register seven a 10.0.0.1 80", "the limit of 6 services");
}

static void imported_instance_may_have_any_lease(void **state)
{
    run("options permanent=0");
    assert_output("register " WEB_A " ttl=0", "not allowed");
    assert_output("register " WEB_A " ttl=0 imported=yes", ": ok");
}

/* ── holders ── */

static void assert_replaced_client_gets(int code)
{
    char expected[64];
    snprintf(expected, sizeof(expected), "-%s another client", err_prefix(code));
    assert_output("renew web a holder=old", expected);
}

static void id_may_be_taken_back_from_a_holder_that_is_stopping_or_overdue(void **state)
{
    run("register web b 10.0.0.2 80 ttl=0");
    run("register " WEB_A " holder=new renew_timeout=10");
    assert_replaced_client_gets(ERR_BLOCKED);
    run("at 11s");
    assert_replaced_client_gets(ERR_NOLEASE);
    run("renew web a holder=new");
    run("drain web a");
    assert_replaced_client_gets(ERR_BLOCKED);
    run("drain web a holder=new");
    assert_replaced_client_gets(ERR_NOLEASE);
}

static void id_without_a_holder_may_be_taken_back_only_once_it_is_lost(void **state)
{
    run("register web b 10.0.0.2 80 ttl=0");
    run("register " WEB_A " renew_timeout=10");
    run("at 11s");
    assert_replaced_client_gets(ERR_BLOCKED);
    run("store failing");
    run("at 31s");
    assert_replaced_client_gets(ERR_NOLEASE);
}

static void holder_of_a_removed_instance_must_register_again(void **state)
{
    join_cluster();
    assert_output("renew web a holder=h", "register again");
}

static void restart_ends_the_drain_of_a_static_instance_that_a_client_repeats(void **state)
{
    run("add-static " WEB_A " file=web.json");
    assert_drained_by("drain web a holder=h", "");
    assert_output("register web a 10.0.0.1 81 holder=h", "web.json");
    assert_int_equal(instance("a")->verdict.state, STATE_DRAINING);
    assert_output("register " WEB_A " holder=h", "ok, id a");
    assert_int_equal(instance("a")->verdict.state, STATE_PASSING);
    assert_output("show", "permanent; file web.json");
}

static void last_instance_waits_for_its_clients_if_they_can_fail_over(void **state)
{
    f.policy.failover[0] = 1;
    run("section web");
    run("register " WEB_A " holder=h");
    assert_output("drain web a holder=h", "safe in");
}

static void report_keeps_the_drain(void **state)
{
    run("register " WEB_A " check=\"ttl 10s tag=primary\"");
    run("drain web a by=ann");
    assert_drained_by("report web a passing", "ann");
    assert_drained_by("at 11s", "ann");
}

static void drain_does_not_restore_a_lost_instance(void **state)
{
    run("register " WEB_A);
    run("store failing");
    run("at 30500ms");
    run("store ok");
    assert_output("drain web a", "expired web/a lost -> none");
}

static void amendment_does_not_lose_the_holder(void **state)
{
    run("register " WEB_A " holder=new");
    assert_output("register " WEB_A " weight=2", ": ok");
    assert_string_equal(attribute_text(instance("a")->spec, ATTRIBUTE_HOLDER), "new");
    assert_replaced_client_gets(ERR_BLOCKED);
}

static void amendment_that_waits_for_a_successor_keeps_the_new_holder(void **state)
{
    run("register " WEB_A " holder=old");
    run("store holding");
    run("register " WEB_A " holder=new");
    run("register " WEB_A " weight=2");
    run("commit 2");
    assert_int_equal(instance("a")->spec->weight, 2);
    assert_replaced_client_gets(ERR_BLOCKED);
}

static void failed_write_of_a_silent_mark_is_retried_after_a_second(void **state)
{
    run("register " WEB_A " renew_timeout=10 holder=h keeper=t@h1");
    run("store failing");
    assert_output("at 6500ms", "6.000  store: put");
    assert_string_equal(run("at 6999ms"), "");
    run("store ok");
    run("at 7100ms");
    assert_true(instance("a")->is_silent);
}

/* ── clusters ── */

static void assert_refused(const char *line, bool is_sign_of_life)
{
    assert_output(line, err_prefix(ERR_UNAVAILABLE));
    assert_int_equal(instance_take_heard(instance("a")), is_sign_of_life);
    assert_false(instance_take_heard(instance("a")));
}

static void paused_node_remembers_the_renewals_that_it_refuses(void **state)
{
    join_cluster();
    run("register " WEB_A " holder=h");
    run("pause");
    assert_refused("renew web a holder=h", true);
    assert_refused("renew web a holder=old", false);
    assert_refused("register " WEB_A " holder=next", true);
    assert_refused("register web a 10.0.0.1 81 holder=h", false);
    assert_refused("drain web a", false);
    assert_output("register web b 10.0.0.2 80", err_prefix(ERR_UNAVAILABLE));
}

static void refused_renewal_is_no_longer_overdue(void **state)
{
    join_cluster();
    run("register web b 10.0.0.2 80 ttl=0");
    run("register " WEB_A " renew_timeout=10");
    assert_output("at 11s", "passing -> critical");
    run("pause");
    run("renew web a");
    assert_false(instance_evidence(instance("a"), f.now_ms).is_silent);
}

static void reply_that_writes_nothing_waits_for_a_current_replica(void **state)
{
    join_cluster();
    run("replicate " WEB_A " owner=north holder=new draining=yes state=draining");
    run("store holding");
    assert_output("renew web a holder=old", "store: sync");
    assert_output("commit 1", "another client");
    assert_output("drain web a", "store: sync");
    assert_output("commit 1", ": ok");
    assert_output("undrain web a", "store: state");
    run("commit 1");
}

static void report_for_another_node_waits_two_seconds_at_most(void **state)
{
    join_cluster();
    run("replicate " WEB_A " owner=north check=\"ttl 1h\"");
    run("store holding");
    run("renew web a");
    run("report web a warning");
    run("at 1ms");
    run("report web a critical");
    run("renew web a");
    run("at 2001ms");
    assert_output("commit 1", "reply 2: -UNAVAILABLE");
    assert_non_null(strstr(buf_cstr(&f.out), "critical to north"));
    run("at 5001ms");
    assert_output("commit 1", "renewal to north");
    run("commit 1");
}

static void queued_report_for_an_own_instance_waits_longer_and_keeps_its_text(void **state)
{
    join_cluster();
    run("register " WEB_A " check=\"ttl 1h\" check=\"ttl 2h\"");
    run("store holding");
    run("drain web a");
    run("report web a warning slow check=2");
    run("report web b critical another check=1");
    run("at 5s");
    assert_no_output("store ok", "UNAVAILABLE");
    assert_output("show", "ttl 2h: warning since 5.000, slow");
}

static void renewal_through_the_store_keeps_the_drain(void **state)
{
    join_cluster();
    run("replicate " WEB_A " owner=north check=tcp:// draining=yes state=draining");
    f.owners[0].is_live = true;
    run("owners away");
    run("store holding");
    assert_output("renew web a", "renewal to north");
    assert_output("commit 1", "store: state web/a draining (draining)");
    assert_output("commit 1", ": ok");
}

static void repeated_block_corrects_its_end(void **state)
{
    join_cluster();
    run("replicate web a held hold=60s revision=200");
    run("at 5s");
    run("replicate web a held hold=10s revision=200");
    assert_output("register " WEB_A, "for 10s more");
    run("replicate web a gone revision=200");
    assert_output("register " WEB_A, "for 10s more");
    run("replicate web a held hold=40s revision=199");
    assert_output("register " WEB_A, "for 10s more");
}

/* ── check tags and results ── */

static void new_holder_of_a_tag_shortens_the_claims_of_agents_to_that_tag(void **state)
{
    run("register " WEB_A " ttl=0 check=\"agent:role tag=primary\"");
    run("register web b 10.0.0.2 80 ttl=0 check=\"agent:role tag=primary\"");
    run("register web c 10.0.0.3 80 ttl=0 check=\"agent:role tag=replica\" check=agent:health");
    run("register web d 10.0.0.4 80 ttl=0 check=\"ttl 1h tag=primary\"");
    run("report web d passing");
    run("report web c passing ok check=1");
    run("report web c passing ok check=2");
    run("report web a passing ok check=1");
    run("report web b passing ok check=1");
    assert_string_equal(run("at 3499ms"), "");
    assert_output("at 3600ms", "web/a");
    assert_int_equal(instance("a")->spec->n_check_tags, 0);
    assert_int_equal(instance("b")->spec->n_check_tags, 1);
    assert_int_equal(instance("c")->spec->n_check_tags, 1);
    assert_int_equal(instance("c")->verdict.state, STATE_PASSING);
    assert_int_equal(instance("d")->spec->n_check_tags, 1);
}

static void holder_that_times_out_loses_its_tag_to_a_new_one_at_once(void **state)
{
    join_cluster();
    run("register " WEB_A " ttl=0 check=\"http://:80/ tag=primary\"");
    run("replicate web b 10.0.0.2 80 owner=north check=\"http://:80/ tag=primary\"");
    run("probe web a 0 passing");
    run("at 1s");
    run("probe web a 0 critical timeout");
    assert_int_equal(instance("a")->spec->n_check_tags, 1);
    run("at 2s");
    run("replicate web b 10.0.0.2 80 owner=north check=\"http://:80/ tag=primary\" check_tags=primary");
    assert_int_equal(instance("a")->spec->n_check_tags, 0);
    assert_output("show", "tag=primary: critical since 2.000");
}

static void only_passing_checks_of_a_gained_tag_must_confirm_it(void **state)
{
    run("register " WEB_A " check=\"http://:80/ tag=primary\"");
    run("register web b 10.0.0.2 80 check=\"http://:80/ tag=primary\"");
    run("register web c 10.0.0.3 80 check=\"http://:80/ tag=primary\"");
    run("probe web a 0 passing");
    run("probe web c 0 passing");
    assert_true(instance("a")->checks->states[0].must_confirm_tag);
    assert_false(instance("b")->checks->states[0].must_confirm_tag);
    assert_false(instance("c")->checks->states[0].must_confirm_tag);
}

static void lend_primary(void *arg, const struct instance *i, const struct instance_spec *spec,
                         char tags[CHECK_TAGS_SIZE])
{
    const char *borrower = arg;
    if (strcmp(spec->id, borrower) == 0)
        strcpy(tags, "primary");
}

static void lent_tags_follow_the_lender(void **state)
{
    static char borrower[] = "a";
    run("register " WEB_A " ttl=0");
    registry_set_tag_lender(f.registry, lend_primary, borrower, f.now_ms);
    assert_output("at 1s", "[primary]");
    assert_output("register " WEB_A " ttl=0 weight=2", "[primary]");
    registry_set_tag_lender(f.registry, NULL, NULL, f.now_ms);
    run("at 2s");
    assert_int_equal(instance("a")->spec->n_check_tags, 0);
}

static void rate_limit_says_nothing_about_a_tag(void **state)
{
    run("register " WEB_A " check=\"http://:80/ tag=primary\" check=http://:80/");
    struct event ev = {.u.probe.result = {.status = CHECK_WARNING, .is_rate_limited = true}};
    assert_true(instance_probe_result(instance("a"), &ev).is_inconclusive);
    ev.u.probe.check = 1;
    assert_false(instance_probe_result(instance("a"), &ev).is_inconclusive);
    ev = (struct event){.u.probe.result = {.status = CHECK_WARNING}};
    assert_false(instance_probe_result(instance("a"), &ev).is_inconclusive);
}

static void only_a_new_output_counts_as_a_change_of_a_check(void **state)
{
    run("register " WEB_A " check=\"ttl 1h\"");
    run("report web a passing one");
    uint64_t before = instance("a")->service->check_changes;
    run("report web a passing one");
    assert_int_equal(instance("a")->service->check_changes, before);
    run("report web a passing two");
    assert_int_equal(instance("a")->service->check_changes, before + 1);
}

static void report_to_an_unknown_check_names_it(void **state)
{
    run("register " WEB_A " check=tcp://");
    assert_output("report web a passing ok check=disk", "has no ttl check \"disk\"");
    assert_output("report web a passing", "has no ttl check to report to");
}

/* ── why an instance is served ── */

static void first_reason_that_applies_is_given(void **state)
{
    static const struct {
        enum instance_state state;
        bool is_unresolved;
        struct served_name name;
        enum served_reason reason;
    } cases[] = {
        {STATE_PASSING, false, {.is_hidden = true, .is_outranked = true}, REASON_HIDDEN},
        {STATE_PASSING, false, {.is_outranked = true}, REASON_STANDBY},
        {STATE_PASSING, false, {.ignores_health = true}, REASON_PASSING},
        {STATE_WARNING, false, {.is_hidden = false}, REASON_WARNING},
        {STATE_CRITICAL, false, {.ignores_health = true, .is_fallback = true}, REASON_ANY_STATE},
        {STATE_CRITICAL, false, {.is_fallback = true}, REASON_ON_EMPTY},
        {STATE_CRITICAL, false, {.is_hidden = true, .is_fallback = true}, REASON_CRITICAL},
        {STATE_DRAINING, true, {.is_hidden = false}, REASON_DRAINING},
        {STATE_MAINTENANCE, true, {.is_hidden = false}, REASON_MAINTENANCE},
        {STATE_LOST, true, {.is_hidden = false}, REASON_LOST},
        {STATE_SUPPRESSED, true, {.is_hidden = false}, REASON_SUPPRESSED},
        {STATE_PASSING, true, {.ignores_health = true}, REASON_UNRESOLVED},
        {STATE_STARTING, false, {.is_hidden = false}, REASON_STARTING},
    };
    struct service service = {0};
    struct instance_spec spec = {0};
    for (size_t k = 0; k < ARRAY_LEN(cases); k++) {
        const struct instance i = {.service = &service,
                                   .spec = &spec,
                                   .verdict = plain_verdict(cases[k].state),
                                   .is_unresolved = cases[k].is_unresolved};
        assert_int_equal(instance_reason(&i, cases[k].name), cases[k].reason);
    }
}

static void warning_weight_applies_in_the_warning_state_and_is_at_least_one(void **state)
{
    run("register " WEB_A " weight=9 meta=consul-warning-weight=3 check=\"ttl 1h\"");
    run("register web b 10.0.0.2 80 weight=9 meta=consul-warning-weight=0 check=\"ttl 1h\"");
    run("report web a passing");
    assert_int_equal(instance_srv_weight(instance("a")), 9);
    run("report web a warning");
    assert_int_equal(instance_srv_weight(instance("a")), 3);
    run("report web b warning");
    assert_int_equal(instance_srv_weight(instance("b")), 1);
}

/* ── policies and settings ── */

static void reload_announces_each_change_of_a_policy(void **state)
{
    run("section web");
    assert_no_output("section web", "web");
    f.policy.ttl_s++;
    assert_output("section web", "web");
    f.policy.answer++;
    assert_output("section web", "web");
    f.policy.max_answers++;
    assert_output("section web", "web");
    f.policy.order++;
    assert_output("section web", "web");
    f.policy.on_empty++;
    assert_output("section web", "web");
    f.policy.failover[FAILOVER_MAX - 1]++;
    assert_output("section web", "web");
    f.policy.min_instances++;
    assert_output("section web", "web");
    f.policy.virtual_hash++;
    assert_output("section web", "web");
}

static int decode_silence(const char *key, size_t len)
{
    static const char text[OPAQUE_VALUE_MAX + 1] = "";
    const struct registry_setting s = {.kind = SETTING_SILENCE, .key = key, .value = text, .len = len};
    union setting_value value;
    return setting_decode(&s, &value, NULL);
}

static void opaque_setting_has_a_pattern_as_its_key_and_a_bounded_value(void **state)
{
    char key[SERVICE_NAME_MAX + 2] = "";
    assert_int_equal(decode_silence("web-*.eu", OPAQUE_VALUE_MAX), 0);
    assert_int_equal(decode_silence("web", OPAQUE_VALUE_MAX + 1), ERR_FORMAT);
    assert_int_equal(decode_silence("", 1), ERR_FORMAT);
    assert_int_equal(decode_silence("web/a", 1), ERR_FORMAT);
    memset(key, 'a', SERVICE_NAME_MAX);
    assert_int_equal(decode_silence(key, 1), 0);
    key[SERVICE_NAME_MAX] = 'a';
    assert_int_equal(decode_silence(key, 1), ERR_FORMAT);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(change_names_the_client_that_requested_it),
        TEST(only_a_token_makes_an_actor_named),
        TEST(drain_that_two_tokens_have_requested_has_no_author),
        TEST(operator_is_the_author_of_a_drain_rather_than_the_client),
        TEST(store_learns_the_actor_and_that_health_and_expiry_are_forced),
        TEST(block_is_listed_for_its_author_until_it_ends),
        TEST(ending_a_block_frees_the_id_and_removes_no_instance),
        TEST(only_its_importer_changes_an_instance_from_consul),
        TEST(token_may_create_half_of_the_services_that_others_leave),
        TEST(imported_instance_may_have_any_lease),
        TEST(id_may_be_taken_back_from_a_holder_that_is_stopping_or_overdue),
        TEST(id_without_a_holder_may_be_taken_back_only_once_it_is_lost),
        TEST(holder_of_a_removed_instance_must_register_again),
        TEST(restart_ends_the_drain_of_a_static_instance_that_a_client_repeats),
        TEST(last_instance_waits_for_its_clients_if_they_can_fail_over),
        TEST(report_keeps_the_drain),
        TEST(drain_does_not_restore_a_lost_instance),
        TEST(amendment_does_not_lose_the_holder),
        TEST(amendment_that_waits_for_a_successor_keeps_the_new_holder),
        TEST(failed_write_of_a_silent_mark_is_retried_after_a_second),
        TEST(paused_node_remembers_the_renewals_that_it_refuses),
        TEST(flood_of_handshakes_delays_an_expiry_by_30_s_at_most),
        TEST(refused_renewal_is_no_longer_overdue),
        TEST(reply_that_writes_nothing_waits_for_a_current_replica),
        TEST(report_for_another_node_waits_two_seconds_at_most),
        TEST(queued_report_for_an_own_instance_waits_longer_and_keeps_its_text),
        TEST(renewal_through_the_store_keeps_the_drain),
        TEST(repeated_block_corrects_its_end),
        TEST(new_holder_of_a_tag_shortens_the_claims_of_agents_to_that_tag),
        TEST(holder_that_times_out_loses_its_tag_to_a_new_one_at_once),
        TEST(only_passing_checks_of_a_gained_tag_must_confirm_it),
        TEST(lent_tags_follow_the_lender),
        TEST(rate_limit_says_nothing_about_a_tag),
        TEST(only_a_new_output_counts_as_a_change_of_a_check),
        TEST(report_to_an_unknown_check_names_it),
        TEST(first_reason_that_applies_is_given),
        TEST(warning_weight_applies_in_the_warning_state_and_is_at_least_one),
        TEST(reload_announces_each_change_of_a_policy),
        TEST(opaque_setting_has_a_pattern_as_its_key_and_a_bounded_value),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
