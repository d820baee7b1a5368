#include "config.h" /* _GNU_SOURCE */
#include "tests/unit/control/health/probe_fixture.h"

#include <dirent.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/text/ascii.h"
#include "control/health/guard.h"

#define WAIT_TIMEOUT_S 30.0

static void on_done(void *arg, uint64_t probe, const struct probe_result *result)
{
    struct probe_fixture *f = arg;
    assert_false(f->is_starting);
    assert_true(f->n < FIXTURE_RESULTS_MAX);
    struct fixture_result *r = &f->results[f->n++];
    r->probe = probe;
    r->status = result->status;
    r->kind = result->kind;
    r->timeout = result->timeout;
    r->response_ms = result->response_ms;
    r->round_trip_ms = result->round_trip_ms;
    bool has_detail = result->detail != NULL && result->detail[0] != '\0';
    snprintf(r->output, sizeof(r->output), "%s%s%s", result->summary, has_detail ? ": " : "",
             has_detail ? result->detail : "");
    if (f->n == f->n_expected)
        ev_break(f->loop, EVBREAK_ALL);
}

static void on_closed(void *arg, uint64_t endpoint)
{
    struct probe_fixture *f = arg;
    assert_int_equal(endpoint, f->last_endpoint);
    f->n_closed++;
}

static void on_cost(void *arg, uint64_t probe, enum probe_cost cost)
{
    struct probe_fixture *f = arg;
    f->reported_cost += cost;
}

void fixture_init(struct probe_fixture *f, struct prober_options o)
{
    *f = (struct probe_fixture){.loop = ev_loop_new(0)};
    f->spec = calloc(1, sizeof(*f->spec) + sizeof("w1"));
    assert_non_null(f->spec);
    *f->spec = (struct instance_spec){
        .refs = 1, .more = &f->more, .port = 1, .has_v4 = true, .v4 = {127, 0, 0, 1}, .is_by_admin = true};
    strcpy(f->spec->id, "w1");
    static const struct guard guard;
    o.guard = &guard;
    o.loop = f->loop;
    o.done = on_done;
    o.closed = on_closed;
    o.cost = on_cost;
    o.arg = f;
    struct err e;
    if (prober_new(&o, &f->prober, &e) != 0)
        fail_msg("%s", e.text);
}

void fixture_fini(struct probe_fixture *f)
{
    prober_free(f->prober);
    ev_loop_destroy(f->loop);
    free(f->spec);
}

uint64_t fixture_start(struct probe_fixture *f, struct check_spec spec)
{
    uint64_t probe = ++f->last_probe;
    assert_true(probe < FIXTURE_RESULTS_MAX);
    if (spec.timeout_ms == 0 && spec.type != CHECK_SCRIPT)
        spec.timeout_ms = 20000;
    if (spec.text == NULL)
        spec.text = "";
    if (spec.host == NULL)
        spec.host = "";
    f->specs[probe] = spec;
    f->last_endpoint = f->spec->port;
    struct probe_job job = {.probe = probe,
                            .check_spec = &f->specs[probe],
                            .spec = f->spec,
                            .service = "web",
                            .id = f->spec->id,
                            .resolved = f->resolved,
                            .endpoint = f->last_endpoint,
                            .connect_timeout_ms = f->connect_timeout_ms};
    struct err e;
    f->is_starting = true;
    if (prober_start(f->prober, &job, &e) != 0)
        fail_msg("%s", e.text);
    f->is_starting = false;
    return probe;
}

static void on_timeout(struct ev_loop *loop, ev_timer *t, int revents)
{
    ev_break(loop, EVBREAK_ALL);
}

void fixture_wait_closed(struct probe_fixture *f)
{
    ev_timer timeout;
    ev_timer_init(&timeout, on_timeout, WAIT_TIMEOUT_S, 0.);
    ev_now_update(f->loop);
    ev_timer_start(f->loop, &timeout);
    while (f->n_closed == 0 && ev_is_active(&timeout))
        ev_run(f->loop, EVRUN_ONCE);
    ev_timer_stop(f->loop, &timeout);
    assert_int_equal(f->n_closed, 1);
}

void fixture_wait(struct probe_fixture *f, unsigned n)
{
    ev_timer timeout;
    ev_timer_init(&timeout, on_timeout, WAIT_TIMEOUT_S, 0.);
    ev_now_update(f->loop);
    ev_timer_start(f->loop, &timeout);
    f->n_expected = f->n + n;
    ev_run(f->loop, 0);
    ev_timer_stop(f->loop, &timeout);
    assert_int_equal(f->n, f->n_expected);
}

const struct fixture_result *fixture_probe(struct probe_fixture *f, struct check_spec spec)
{
    uint64_t probe = fixture_start(f, spec);
    fixture_wait(f, 1);
    const struct fixture_result *r = &f->results[f->n - 1];
    assert_int_equal(r->probe, probe);
    return r;
}

static enum failure_kind expected_kind(enum check_status status, const char *output)
{
    if (status != CHECK_CRITICAL)
        return FAILURE_NONE;
    if (strcmp(output, "connection refused") == 0)
        return FAILURE_REFUSED;
    if (ascii_has_prefix(output, "timeout ") || ascii_has_prefix(output, "cannot resolve "))
        return FAILURE_TIMEOUT;
    return FAILURE_ERROR;
}

void fixture_expect(struct probe_fixture *f, struct check_spec spec, enum check_status status, const char *output)
{
    const struct fixture_result *r = fixture_probe(f, spec);
    assert_string_equal(r->output, output);
    assert_int_equal(r->status, status);
    assert_int_equal(r->kind, expected_kind(status, output));
    if (strcmp(output, "timeout while connecting") == 0)
        assert_int_equal(r->timeout, TIMEOUT_CONNECT);
    else if (ascii_has_prefix(output, "timeout after ") && spec.type != CHECK_TCP)
        assert_int_equal(r->timeout, TIMEOUT_RESPONSE);
}

unsigned fixture_open_fds(void)
{
    unsigned n = 0;
    DIR *d = opendir("/proc/self/fd");
    assert_non_null(d);
    while (readdir(d) != NULL)
        n++;
    closedir(d);
    return n - 3; /* Exclude ".", ".." and the descriptor opened by opendir(). */
}
