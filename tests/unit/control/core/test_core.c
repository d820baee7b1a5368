/* Tests the order in which the core executes effects, and how it handles failing dependencies. Fakes replace the
 * registry, publisher, health scheduler and changelog at link time and record their calls in a trace. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "control/core/core.h"
#include "model/registry/override/override.h"

#define TRACE_MAX      4096
#define BACKLOG_TICKET UINT64_C(999999)

static struct core_fixture {
    char trace[TRACE_MAX];
    int step_rc; /* Return code of the fake registry_step(). */
    int flush_rc, submit_rc, health_rc, resync_rc;
    bool is_stalled;
    uint64_t next_ms; /* The fake registry's next deadline. */
    uint64_t next_ticket;
    uint64_t submitted[2048];
    size_t n_submitted;
    size_t backlog; /* Number of extra no-op completions queued in the fake store. */
    struct core *core;
    uint64_t feed_on_reply; /* Request ID that the reply callback submits once, or 0 for none. */
    size_t n_replies;
    struct instance *changed;               /* Instance that EVENT_DRAIN reports as changed, or NULL. */
    const char *file;                       /* Service file that defines `changed`, or NULL. */
    struct store_op saved_state;            /* The last STORE_HEALTH operation submitted. */
    const struct store_update *next_update; /* Update that the fake store returns from its next poll. */
} w;

static const struct loop_time now = {.now_ms = 1000, .mono_ms = 5000, .wall_us = 7};

static void append_trace(const char *fmt, ...) PRINTF_LIKE(1, 2);
static void append_trace(const char *fmt, ...)
{
    size_t at = strlen(w.trace);
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(w.trace + at, sizeof(w.trace) - at, fmt, ap);
    va_end(ap);
}

/* Asserts that the trace recorded since the last call equals `text`, then clears it. */
static void expect(const char *text)
{
    assert_string_equal(w.trace, text);
    w.trace[0] = '\0';
}

/* ── Fakes ── */

static struct effect *effect_add(struct effects *x, enum effect_type type)
{
    if (x->n == x->cap) {
        x->cap = x->cap == 0 ? 8 : x->cap * 2;
        x->items = realloc(x->items, x->cap * sizeof(*x->items));
    }
    struct effect *e = &x->items[x->n++];
    memset(e, 0, sizeof(*e));
    e->type = type;
    return e;
}

/* Instance spec in the latest reply. Each step releases it, as the real registry does. */
static struct instance_spec *last_spec;

static void set_last_spec(int n)
{
    if (last_spec != NULL && last_spec->refs == 1)
        memset(last_spec->id, 'x', strlen(last_spec->id));
    spec_unref(last_spec);
    last_spec = NULL;
    if (n == 0)
        return;
    last_spec = calloc(1, sizeof(*last_spec) + 8);
    last_spec->refs = 1;
    snprintf(last_spec->id, 8, "id%d", n);
}

/* Fake registry. REGISTER emits a store write whose ticket is the request ID, and its commit emits a change and a
 * reply. RENEW emits a lease update and an immediate reply. */
int registry_step(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    set_last_spec(0);
    if (w.step_rc != 0) {
        append_trace("step-fails ");
        return w.step_rc;
    }
    switch (ev->type) {
    case EVENT_REGISTER:
        effect_add(out, EFFECT_PERSIST)->u.persist.ticket = ev->request;
        break;
    case EVENT_RENEW:
        effect_add(out, EFFECT_LEASE);
        effect_add(out, EFFECT_REPLY)->u.reply.request = ev->request;
        break;
    case EVENT_STORE: {
        if (ev->u.update->kind == UPDATE_REPLICATED) {
            effect_add(out, EFFECT_CHANGE)->u.change.is_quiet = true;
            break;
        }
        if (ev->u.update->kind == UPDATE_RESUMED) {
            effect_add(out, EFFECT_GAP);
            break;
        }
        bool ok = ev->u.update->kind == UPDATE_DONE;
        uint64_t ticket = ev->u.update->ticket;
        if (ticket == BACKLOG_TICKET)
            break;
        append_trace("%s(%d) ", ok ? "committed" : "failed", (int)ticket);
        if (ok)
            effect_add(out, EFFECT_CHANGE);
        struct effect *e = effect_add(out, EFFECT_REPLY);
        e->u.reply.request = ticket;
        e->u.reply.code = ok ? 0 : ERR_UNAVAILABLE;
        set_last_spec((int)ticket);
        e->u.reply.spec = ok ? last_spec : NULL;
        break;
    }
    case EVENT_TIME:
        append_trace("time ");
        w.next_ms = UINT64_MAX;
        effect_add(out, EFFECT_PERSIST)->u.persist.ticket = ++w.next_ticket;
        break;
    case EVENT_SESSION_CLOSED:
        append_trace("closed(%d) ", (int)ev->u.closed.session);
        break;
    case EVENT_DRAIN: {
        struct effect *e = effect_add(out, EFFECT_CHANGE);
        e->u.change.instance = w.changed;
        e->u.change.new_state = STATE_DRAINING;
        break;
    }
    default:
        break;
    }
    return 0;
}

int registry_restore(struct registry *r, const struct store_record *rec, uint64_t now_ms, struct effects *out)
{
    if (w.step_rc == 0)
        effect_add(out, EFFECT_CHANGE);
    return w.step_rc;
}

void registry_prefetch(const struct registry *r, struct event *renewals, size_t n)
{
    append_trace("ahead(%zu) ", n);
}

struct address_set *registry_addresses(const struct registry *r, const struct instance *i)
{
    return NULL;
}

const char *registry_file(const struct registry *r, const struct instance *i)
{
    return w.file;
}

int overrides_apply(struct registry *r, const struct actor *actor, uint64_t now_ms, struct effects *out)
{
    return 0;
}

uint64_t registry_next_ms(const struct registry *r)
{
    return w.next_ms;
}

bool registry_is_idle(const struct registry *r)
{
    return w.n_submitted == 0;
}

void registry_set_names(struct registry *r, registry_names_fn *fn, const void *arg)
{
}

bool publish_would_choose(const void *publisher, const struct instance *i, enum grade grade)
{
    return false;
}

void publish_effect(struct publisher *p, const struct effect *x)
{
    append_trace(x->type == EFFECT_LEASE ? "mark-lease " : "mark ");
}

int publish_flush(struct publisher *p, uint64_t now_ms, uint64_t mono_ms)
{
    append_trace(w.flush_rc == 0 ? "flush " : "flush-fails ");
    return w.flush_rc;
}

uint64_t publish_next_ms(const struct publisher *p)
{
    return 3000;
}

int health_effect(struct health *h, const struct effect *x, uint64_t now_ms)
{
    append_trace("plan ");
    return w.health_rc;
}

int health_resync(struct health *h, const struct registry *r)
{
    append_trace("resync ");
    return w.resync_rc;
}

/* Stubs: these tests register no instances by host name. */
int host_instances_change(struct host_instances *r, const struct registry_change *x)
{
    return 0;
}

int host_instances_resync(struct host_instances *r, const struct registry *registry)
{
    return 0;
}

bool host_instances_has_work(const struct host_instances *r)
{
    return false;
}

int host_instances_resolve(struct host_instances *r, uint64_t now_ms)
{
    return 0;
}

bool host_instances_peek(const struct host_instances *r, struct event *ev)
{
    return false;
}

void host_instances_pop(struct host_instances *r)
{
}

size_t health_due(struct health *h, uint64_t now_ms, struct probe_job *out, size_t cap)
{
    return 0;
}

bool health_done(struct health *h, uint64_t probe, const struct probe_result *result, uint64_t now_ms, struct event *ev)
{
    *ev = (struct event){.type = EVENT_RENEW, .request = 99};
    return probe != 0;
}

uint64_t health_next_ms(const struct health *h)
{
    return 2000;
}

void changelog_record(struct changelog *c, const struct effect *x, uint64_t wall_us)
{
    append_trace("history ");
}

void changelog_reset(struct changelog *c, uint64_t revision)
{
    append_trace("restart ");
}

static int fake_submit(struct store *s, const struct store_op *op)
{
    if (op->kind == STORE_HEALTH)
        w.saved_state = *op;
    append_trace("submit(%d) ", (int)op->ticket);
    if (w.submit_rc == 0)
        w.submitted[w.n_submitted++] = op->ticket;
    return w.submit_rc;
}

static size_t fake_poll(struct store *s, struct store_update *out, size_t cap)
{
    size_t n = w.n_submitted < cap ? w.n_submitted : cap;
    if (w.next_update != NULL) {
        out[0] = *w.next_update;
        w.next_update = NULL;
        return 1;
    }
    if (w.backlog > 0) {
        n = w.backlog < cap ? w.backlog : cap;
        for (size_t i = 0; i < n; i++)
            out[i] = (struct store_update){.kind = UPDATE_DONE, .ticket = BACKLOG_TICKET};
        w.backlog -= n;
        return n;
    }
    for (size_t i = 0; i < n; i++)
        out[i] = (struct store_update){.kind = UPDATE_DONE, .ticket = w.submitted[i]};
    memmove(w.submitted, w.submitted + n, (w.n_submitted - n) * sizeof(w.submitted[0]));
    w.n_submitted -= n;
    return n;
}

static void on_reply(void *arg, const struct effect *x)
{
    const struct effect *e = x;
    w.n_replies++;
    append_trace("reply(%d,%s) ", (int)e->u.reply.request,
                 e->u.reply.code != 0      ? "no"
                 : e->u.reply.spec != NULL ? e->u.reply.spec->id
                                           : "ok");
    if (w.feed_on_reply != 0) {
        struct event ev = {.type = EVENT_RENEW, .request = w.feed_on_reply};
        w.feed_on_reply = 0;
        core_event(w.core, &ev, &now);
    }
}

static void on_probe(void *arg, const struct probe_job *job)
{
    append_trace("probe ");
}

static void on_changed(void *arg)
{
    append_trace("wake ");
}

static bool is_stalled(void *arg)
{
    return w.is_stalled;
}

static int setup_with(const struct store_vtable *vtable)
{
    memset(&w, 0, sizeof(w));
    w.next_ms = UINT64_MAX;
    struct core_deps deps = {.store_vtable = vtable};
    struct core_callbacks callbacks = {.probe = on_probe, .changed = on_changed, .is_stalled = is_stalled};
    int rc = core_new(&deps, &callbacks, &w.core);
    if (rc == 0)
        core_add_reply_handler(w.core, on_reply, NULL);
    return rc;
}

static int setup(void **state)
{
    static const struct store_vtable vtable = {.is_durable = true, .submit = fake_submit, .poll = fake_poll};
    return setup_with(&vtable);
}

static int setup_shared(void **state)
{
    static const struct store_vtable vtable = {.is_shared = true, .submit = fake_submit, .poll = fake_poll};
    return setup_with(&vtable);
}

static int teardown(void **state)
{
    core_free(w.core);
    set_last_spec(0);
    return 0;
}

static void feed(enum event_type type, uint64_t request)
{
    struct event ev = {.type = type, .request = request};
    if (type == EVENT_SESSION_CLOSED) {
        ev.u.closed.session = request;
        ev.request = 0;
    }
    core_event(w.core, &ev, &now);
}

/* ── Tests ── */

static void reply_follows_publication(void **state)
{
    feed(EVENT_REGISTER, 1);
    feed(EVENT_RENEW, 2);
    expect("submit(1) mark-lease ");
    core_tick(w.core, &now);
    expect("committed(1) mark plan history flush reply(2,ok) reply(1,id1) wake ");
    core_tick(w.core, &now);
    expect("flush ");
}

static void on_other_reply(void *name, const struct effect *x)
{
    append_trace("%s(%d) ", (const char *)name, (int)x->u.reply.request);
}

static void replies_go_to_the_handler_that_the_tag_selects(void **state)
{
    char names[][2] = {"a", "b", "c"};
    for (int i = 0; i < 3; i++)
        feed(EVENT_RENEW, core_add_reply_handler(w.core, on_other_reply, names[i]) | 7);
    feed(EVENT_RENEW, 7);
    expect("mark-lease mark-lease mark-lease mark-lease ");
    core_tick(w.core, &now);
    expect("flush a(7) b(7) c(7) reply(7,ok) ");
}

static void store_is_replaced_once_idle(void **state)
{
    static const struct store_vtable other = {.is_durable = true, .submit = fake_submit, .poll = fake_poll};
    feed(EVENT_REGISTER, 1);
    assert_false(core_is_idle(w.core)); /* The write is still pending in the store. */
    w.flush_rc = ERR_NOMEM;
    core_tick(w.core, &now);
    assert_false(core_is_idle(w.core)); /* The reply has not been sent yet. */
    w.flush_rc = 0;
    core_tick(w.core, &now);
    assert_true(core_is_idle(w.core));
    core_set_store(w.core, &other, NULL);
    assert_ptr_equal(core_deps(w.core)->store_vtable, &other);
}

static void rejected_write_is_reported_to_registry(void **state)
{
    w.submit_rc = ERR_UNAVAILABLE;
    feed(EVENT_REGISTER, 1);
    feed(EVENT_RENEW, 2);
    feed(EVENT_REGISTER, 3);
    expect("submit(1) mark-lease submit(3) ");
    core_tick(w.core, &now);
    expect("failed(1) failed(3) flush reply(2,ok) reply(1,no) reply(3,no) ");
    assert_int_equal(core_next_ms(w.core), 2000);
}

static void request_gets_error_when_out_of_memory(void **state)
{
    w.step_rc = ERR_NOMEM;
    feed(EVENT_REGISTER, 1);
    expect("step-fails ");
    w.step_rc = 0;
    core_tick(w.core, &now);
    expect("flush reply(1,no) ");
}

static void completions_survive_lack_of_memory(void **state)
{
    feed(EVENT_REGISTER, 1);
    feed(EVENT_REGISTER, 2);
    expect("submit(1) submit(2) ");
    w.step_rc = ERR_NOMEM;
    core_tick(w.core, &now);
    expect("step-fails flush ");
    /* The retry is delayed to avoid a busy loop. */
    assert_in_range(core_next_ms(w.core), now.now_ms + 1, now.now_ms + 100);
    w.step_rc = 0;
    core_tick(w.core, &now);
    expect("committed(1) mark plan history committed(2) mark plan history flush reply(1,id1) reply(2,id2) wake ");
}

static void closed_session_survives_lack_of_memory(void **state)
{
    w.step_rc = ERR_NOMEM;
    feed(EVENT_SESSION_CLOSED, 8);
    core_tick(w.core, &now);
    expect("step-fails step-fails flush ");
    w.step_rc = 0;
    core_tick(w.core, &now);
    expect("closed(8) flush ");
}

static void replies_wait_for_failed_publication(void **state)
{
    w.flush_rc = ERR_NOMEM;
    feed(EVENT_REGISTER, 1);
    core_tick(w.core, &now);
    expect("submit(1) committed(1) mark plan history flush-fails wake ");
    assert_in_range(core_next_ms(w.core), now.now_ms + 1, now.now_ms + 100);
    w.flush_rc = 0;
    core_tick(w.core, &now);
    expect("flush reply(1,id1) ");
}

static void due_deadlines_are_processed(void **state)
{
    w.next_ms = 1000;
    assert_int_equal(core_next_ms(w.core), 1000);
    core_tick(w.core, &now);
    expect("time submit(1) committed(1) mark plan history flush reply(1,id1) wake ");
    assert_int_equal(core_next_ms(w.core), 2000);
}

static void deadlines_do_not_wait_for_a_backlog(void **state)
{
    w.next_ms = 1000;
    w.backlog = 100000; /* More completions than one iteration processes. */
    core_tick(w.core, &now);
    assert_true(w.backlog > 0);
    assert_non_null(strstr(w.trace, "time "));
    assert_int_equal(core_next_ms(w.core), 0);
    w.backlog = 0;
    w.trace[0] = '\0';
}

static void request_from_reply_callback_completes_next_iteration(void **state)
{
    w.feed_on_reply = 7;
    feed(EVENT_RENEW, 1);
    feed(EVENT_RENEW, 2);
    core_tick(w.core, &now);
    expect("mark-lease mark-lease flush reply(1,ok) mark-lease reply(2,ok) ");
    assert_int_equal(core_next_ms(w.core), 0);
    core_tick(w.core, &now);
    expect("flush reply(7,ok) ");
}

static void health_scheduler_resyncs_after_out_of_memory(void **state)
{
    w.health_rc = w.resync_rc = ERR_NOMEM;
    feed(EVENT_REGISTER, 1);
    core_tick(w.core, &now);
    expect("submit(1) committed(1) mark plan history flush reply(1,id1) wake ");
    core_tick(w.core, &now);
    expect("flush resync ");
    w.resync_rc = 0;
    core_tick(w.core, &now);
    expect("flush resync ");
    core_tick(w.core, &now);
    expect("flush ");
}

static void obsolete_probe_result_is_dropped(void **state)
{
    core_probe_done(w.core, 0, &(struct probe_result){.status = CHECK_PASSING, .summary = ""}, &now);
    expect("");
    core_probe_done(w.core, 1, &(struct probe_result){.status = CHECK_PASSING, .summary = ""}, &now);
    core_tick(w.core, &now);
    expect("mark-lease flush reply(99,ok) ");
}

static void burst_is_answered_in_one_iteration(void **state)
{
    for (uint64_t i = 1; i <= 10000; i++) {
        feed(EVENT_RENEW, i);
        w.trace[0] = '\0';
    }
    core_tick(w.core, &now);
    assert_int_equal(w.n_replies, 10000);
}

/* Submits requests until the core reaches its per-iteration limit, up to `limit` requests. Returns how many were
 * submitted. */
static size_t feed_until_full(enum event_type type, size_t limit)
{
    size_t n = 0;
    while (n < limit && !core_is_full(w.core)) {
        feed(type, ++n);
        w.trace[0] = '\0';
    }
    return n;
}

static void writes_per_iteration_are_limited(void **state)
{
    assert_int_equal(feed_until_full(EVENT_RENEW, 10000), 10000);
    core_tick(w.core, &now);
    for (int iteration = 0; iteration < 3; iteration++) {
        assert_in_range(feed_until_full(EVENT_REGISTER, 2000), 125, 499);
        w.backlog = w.n_submitted; /* Substitute no-op completions to keep the trace empty. */
        w.n_submitted = 0;
        core_tick(w.core, &now);
        assert_int_equal(w.backlog, 0); /* All accepted writes complete in the same iteration. */
        assert_false(core_is_full(w.core));
    }
}

/* An instance defined in a service file is not stored, but its health state is saved for the next start. No request
 * waits for that write, and a failure is ignored. */
static void static_instance_state_is_saved(void **state)
{
    struct instance_spec *d = calloc(1, sizeof(*d) + 2);
    struct service service = {.name = "web"};
    struct instance i = {.service = &service, .spec = d, .state = STATE_DRAINING, .drains = DRAIN_PLAIN};
    const struct event drain = {.type = EVENT_DRAIN};
    strcpy(d->id, "a");
    w.changed = &i;
    core_event(w.core, &drain, &now);
    expect("mark plan history ");
    w.file = "web.json";
    core_event(w.core, &drain, &now);
    expect("mark plan submit(0) history ");
    assert_true(w.saved_state.kind == STORE_HEALTH && w.saved_state.state == STATE_DRAINING && w.saved_state.drains);
    assert_string_equal(w.saved_state.service, "web");
    assert_string_equal(w.saved_state.id, "a");
    core_tick(w.core, &now); /* The write's completion produces no reply. */
    expect("flush wake ");
    w.submit_rc = ERR_UNAVAILABLE;
    core_event(w.core, &drain, &now);
    expect("mark plan submit(0) history ");
    core_tick(w.core, &now);
    expect("flush wake ");
    free(d);
}

/* For a batch of renewals, the core first prefetches all instances, then processes the renewals in order. */
static void batched_renewals_are_prefetched(void **state)
{
    struct event renewals[3] = {
        {.type = EVENT_RENEW, .request = 5}, {.type = EVENT_RENEW, .request = 6}, {.type = EVENT_RENEW, .request = 7}};
    core_renewals(w.core, renewals, 3, &now);
    expect("ahead(3) mark-lease mark-lease mark-lease ");
    core_tick(w.core, &now);
    expect("flush reply(5,ok) reply(6,ok) reply(7,ok) ");
}

/* Instances restored from the store are published and probed, but they do not enter the changelog or wake watchers. */
static void restored_instances_skip_changelog(void **state)
{
    struct store_record rec = {.service = "web", .id = "a"};
    assert_int_equal(core_restore(w.core, &rec, &now), 0);
    assert_int_equal(core_restore(w.core, &rec, &now), 0);
    expect("mark plan mark plan ");
    w.step_rc = ERR_BADARG;
    assert_int_equal(core_restore(w.core, &rec, &now), ERR_BADARG);
    w.step_rc = 0;
    expect("");
    core_tick(w.core, &now);
    expect("flush ");
}

/* ── Shared (cluster) store ── */

static void shared_store_is_polled_before_requests(void **state)
{
    feed(EVENT_REGISTER, 1);
    expect("submit(1) ");
    core_begin(w.core, &now);
    expect("committed(1) mark plan history ");
    feed(EVENT_RENEW, 2);
    core_tick(w.core, &now);
    expect("mark-lease flush reply(1,id1) reply(2,ok) wake ");
}

static void local_store_is_polled_at_end_of_iteration(void **state)
{
    feed(EVENT_REGISTER, 1);
    core_begin(w.core, &now);
    expect("submit(1) ");
}

/* If the process stalls during an iteration, its pending replies may be outdated, so they are turned into errors. */
static void stalled_iteration_fails_pending_replies(void **state)
{
    feed(EVENT_RENEW, 1);
    w.is_stalled = true;
    expect("mark-lease ");
    core_tick(w.core, &now);
    expect("flush reply(1,no) ");
    w.is_stalled = false;
    feed(EVENT_RENEW, 2);
    core_tick(w.core, &now);
    expect("mark-lease flush reply(2,ok) ");
}

/* While store updates cannot be applied, requests are rejected because they would be decided on stale state. */
static void requests_are_rejected_while_updates_are_unapplied(void **state)
{
    const struct store_update replicated = {.kind = UPDATE_REPLICATED};
    w.next_update = &replicated;
    w.step_rc = ERR_NOMEM;
    core_begin(w.core, &now);
    w.step_rc = 0;
    expect("step-fails ");
    feed(EVENT_RENEW, 1);
    feed(EVENT_SESSION_CLOSED, 7);
    core_tick(w.core, &now);
    expect("closed(7) mark plan flush reply(1,no) ");
    core_begin(w.core, &now);
    feed(EVENT_RENEW, 2);
    core_tick(w.core, &now);
    expect("mark-lease flush reply(2,ok) ");
}

/* Changes marked as quiet are published and probed without waking watchers. When the store resumes, the changelog
 * restarts so that all watchers resync. */
static void quiet_changes_restart_changelog_on_resume(void **state)
{
    const struct store_update replicated = {.kind = UPDATE_REPLICATED}, resumed = {.kind = UPDATE_RESUMED};
    w.next_update = &replicated;
    core_begin(w.core, &now);
    core_tick(w.core, &now);
    expect("mark plan flush ");
    w.next_update = &resumed;
    core_begin(w.core, &now);
    core_tick(w.core, &now);
    expect("restart flush wake ");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(reply_follows_publication, setup, teardown),
        cmocka_unit_test_setup_teardown(replies_go_to_the_handler_that_the_tag_selects, setup, teardown),
        cmocka_unit_test_setup_teardown(store_is_replaced_once_idle, setup, teardown),
        cmocka_unit_test_setup_teardown(rejected_write_is_reported_to_registry, setup, teardown),
        cmocka_unit_test_setup_teardown(request_gets_error_when_out_of_memory, setup, teardown),
        cmocka_unit_test_setup_teardown(completions_survive_lack_of_memory, setup, teardown),
        cmocka_unit_test_setup_teardown(closed_session_survives_lack_of_memory, setup, teardown),
        cmocka_unit_test_setup_teardown(replies_wait_for_failed_publication, setup, teardown),
        cmocka_unit_test_setup_teardown(due_deadlines_are_processed, setup, teardown),
        cmocka_unit_test_setup_teardown(deadlines_do_not_wait_for_a_backlog, setup, teardown),
        cmocka_unit_test_setup_teardown(request_from_reply_callback_completes_next_iteration, setup, teardown),
        cmocka_unit_test_setup_teardown(health_scheduler_resyncs_after_out_of_memory, setup, teardown),
        cmocka_unit_test_setup_teardown(obsolete_probe_result_is_dropped, setup, teardown),
        cmocka_unit_test_setup_teardown(burst_is_answered_in_one_iteration, setup, teardown),
        cmocka_unit_test_setup_teardown(writes_per_iteration_are_limited, setup, teardown),
        cmocka_unit_test_setup_teardown(restored_instances_skip_changelog, setup, teardown),
        cmocka_unit_test_setup_teardown(batched_renewals_are_prefetched, setup, teardown),
        cmocka_unit_test_setup_teardown(static_instance_state_is_saved, setup, teardown),
        cmocka_unit_test_setup_teardown(shared_store_is_polled_before_requests, setup_shared, teardown),
        cmocka_unit_test_setup_teardown(local_store_is_polled_at_end_of_iteration, setup, teardown),
        cmocka_unit_test_setup_teardown(requests_are_rejected_while_updates_are_unapplied, setup_shared, teardown),
        cmocka_unit_test_setup_teardown(quiet_changes_restart_changelog_on_resume, setup_shared, teardown),
        cmocka_unit_test_setup_teardown(stalled_iteration_fails_pending_replies, setup_shared, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
