#include "tests/conformance/etcd_fixture.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/must.h"

#define WATCHDOG_S 300 /* SIGALRM kills the test program if a fixture stays open this long. */

bool fixture_can_run(void)
{
    struct etcd_members *m = etcd_members_new(0, NULL);
    if (m == NULL)
        printf("skipped: there is no etcd-server on this host\n");
    etcd_members_free(m);
    return m != NULL;
}

static void open_client(struct etcd_fixture *b, const struct etcd_fixture_options *o)
{
    const char *endpoints[ETCD_MEMBERS_MAX];
    struct err e = {.text = ""};
    for (unsigned i = 0; i < o->n; i++)
        endpoints[i] = etcd_members_endpoint(b->members, i);
    struct etcd_client_options c = {.loop = b->loop,
                                    .endpoints = endpoints,
                                    .n_endpoints = o->n,
                                    .tls = o->tls,
                                    .server_name = o->server_name,
                                    .user = o->user,
                                    .password = o->password,
                                    .seed = 1};
    if (etcd_client_new(&c, &b->client, &e) != 0) {
        fprintf(stderr, "%s\n", e.text);
        abort();
    }
}

struct etcd_fixture *fixture_open(const struct etcd_fixture_options *o)
{
    alarm(WATCHDOG_S);
    struct etcd_fixture *b = calloc(1, sizeof(*b));
    must(b != NULL);
    b->members = etcd_members_new(o->n, o->arguments);
    must(b->members != NULL);
    b->loop = ev_loop_new(EVFLAG_AUTO);
    open_client(b, o);
    return b;
}

void fixture_reopen(struct etcd_fixture *b, const struct etcd_fixture_options *o)
{
    etcd_client_free(b->client);
    open_client(b, o);
}

void fixture_close(struct etcd_fixture *b)
{
    if (b == NULL)
        return;
    etcd_client_free(b->client);
    etcd_members_free(b->members);
    ev_loop_destroy(b->loop);
    free(b);
    alarm(0);
}

static void on_timeout(struct ev_loop *loop, ev_timer *timer, int events)
{
    *(bool *)timer->data = true;
}

/* Runs the event loop until *is_done is true, and aborts if that takes longer than `ms`. If is_done is NULL, simply
 * runs for `ms`. */
static void run(struct etcd_fixture *b, const bool *is_done, uint32_t ms)
{
    bool has_timed_out = false;
    ev_timer timeout;
    ev_timer_init(&timeout, on_timeout, ms / 1e3, 0.);
    timeout.data = &has_timed_out;
    ev_now_update(b->loop);
    ev_timer_start(b->loop, &timeout);
    while (!has_timed_out && (is_done == NULL || !*is_done))
        ev_run(b->loop, EVRUN_ONCE);
    ev_timer_stop(b->loop, &timeout);
    must(is_done == NULL || *is_done);
}

void fixture_run_for(struct etcd_fixture *b, uint32_t ms)
{
    run(b, NULL, ms);
}

/* ── blocking calls ── */

static struct fixture_result *reset_result(struct etcd_fixture *b)
{
    memset(&b->result, 0, sizeof(b->result));
    return &b->result;
}

static const struct fixture_result *await(struct etcd_fixture *b)
{
    run(b, &b->result.is_done, 2 * FIXTURE_WAIT_MS); /* Wait longer than the call's own timeout. */
    return &b->result;
}

static void save_result(struct fixture_result *a, int code, const char *reason, const struct etcd_header *h)
{
    must(!a->is_done);
    a->is_done = true;
    a->code = code;
    snprintf(a->reason, sizeof(a->reason), "%s", reason);
    if (h != NULL) {
        a->member = h->member;
        a->revision = h->revision;
    }
}

static void on_txn(void *arg, int code, const char *reason, const struct etcd_txn_result *r)
{
    save_result(arg, code, reason, r != NULL ? &r->header : NULL);
}

static void on_range(void *arg, int code, const char *reason, const struct etcd_range_result *r)
{
    struct fixture_result *a = arg;
    save_result(a, code, reason, r != NULL ? &r->header : NULL);
    if (r != NULL && r->n > 0)
        snprintf(a->value, sizeof(a->value), "%.*s", (int)r->kvs[0].value_len, r->kvs[0].value);
}

static void on_status(void *arg, int code, const char *reason, const struct etcd_status *s)
{
    struct fixture_result *a = arg;
    save_result(a, code, reason, s != NULL ? &s->header : NULL);
    if (s != NULL) {
        a->leader = s->leader;
        a->has_no_space = s->has_no_space;
    }
}

const struct fixture_result *fixture_put(struct etcd_fixture *b, const char *key, const char *value,
                                         uint32_t timeout_ms)
{
    struct etcd_op op = {ETCD_PUT, key, strlen(key), value, strlen(value), 0, NULL};
    b->client->vtable->txn(b->client, &(struct etcd_txn){.then = &op, .n_then = 1}, timeout_ms, on_txn,
                           reset_result(b));
    return await(b);
}

const struct fixture_result *fixture_write(struct etcd_fixture *b, const char *key, const char *value)
{
    uint64_t end_ms = clock_mono_ms() + FIXTURE_WAIT_MS;
    const struct fixture_result *a;
    do
        a = fixture_put(b, key, value, FIXTURE_WAIT_MS);
    while (a->code == ERR_UNAVAILABLE && clock_mono_ms() < end_ms);
    return a;
}

static const struct fixture_result *read_key(struct etcd_fixture *b, const char *key, bool is_local,
                                             uint32_t timeout_ms)
{
    struct etcd_range r = {.key = key, .key_len = strlen(key), .is_serializable = is_local};
    b->client->vtable->range(b->client, &r, timeout_ms, on_range, reset_result(b));
    return await(b);
}

const struct fixture_result *fixture_read(struct etcd_fixture *b, const char *key, uint32_t timeout_ms)
{
    return read_key(b, key, false, timeout_ms);
}

const struct fixture_result *fixture_read_local(struct etcd_fixture *b, const char *key, uint32_t timeout_ms)
{
    return read_key(b, key, true, timeout_ms);
}

const struct fixture_result *fixture_status(struct etcd_fixture *b, unsigned i)
{
    b->client->vtable->status(b->client, i, 10000, on_status, reset_result(b));
    return await(b);
}

/* ── watches ── */

static void on_events(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n)
{
    struct fixture_watch *w = arg;
    w->n += (unsigned)n;
    w->revision = events[n - 1].kv.mod_revision;
    w->next = w->revision + 1;
}

static void on_ended(void *arg, int code, const char *reason)
{
    struct fixture_watch *w = arg;
    w->has_ended = true;
    w->code = code;
    snprintf(w->reason, sizeof(w->reason), "%s", reason);
}

static void begin_watch(struct fixture_watch *w)
{
    char end[64] = {0};
    size_t len = strlen(w->key);
    struct etcd_watch watch = {
        .key = len > 0 ? w->key : "\0", .key_len = len > 0 ? len : 1, .end = end, .end_len = 1, .from = w->next};
    if (len > 0)
        watch.end_len = etcd_prefix_end(w->key, len, end);
    struct etcd_watch_handler h = {.arg = w, .events = on_events, .ended = on_ended};
    w->has_ended = false;
    w->watcher = w->fixture->client->vtable->watch(w->fixture->client, &watch, &h);
    must(w->watcher != NULL);
}

static void poll_watch(struct fixture_watch *w)
{
    fixture_run_for(w->fixture, 20);
    if (w->has_ended && w->code == ERR_UNAVAILABLE)
        begin_watch(w);
}

struct fixture_watch *fixture_watch(struct etcd_fixture *b, const char *key, int64_t from)
{
    struct fixture_watch *w = calloc(1, sizeof(*w));
    must(w != NULL);
    *w = (struct fixture_watch){.fixture = b, .key = key, .next = from};
    begin_watch(w);
    if (from == 0) { /* Write a probe key until an event proves that the watch is established. */
        char probe[80];
        snprintf(probe, sizeof(probe), "%sprobe", key);
        do {
            must(fixture_write(b, probe, "probe")->code == 0);
            poll_watch(w);
        } while (w->n == 0);
        w->n = 0;
    }
    return w;
}

void fixture_await_revision(struct fixture_watch *w, int64_t revision)
{
    uint64_t end_ms = clock_mono_ms() + FIXTURE_WAIT_MS;
    while (w->revision < revision) {
        poll_watch(w);
        if (w->has_ended || clock_mono_ms() > end_ms) {
            fprintf(stderr, "the watch is at revision %lld after %u events, and ended: %d %s\n", (long long)w->revision,
                    w->n, w->code, w->reason);
            abort();
        }
    }
}

int fixture_await_end(struct fixture_watch *w)
{
    run(w->fixture, &w->has_ended, FIXTURE_WAIT_MS);
    int code = w->code;
    free(w);
    return code;
}

void fixture_unwatch(struct etcd_fixture *b, struct fixture_watch *w)
{
    if (!w->has_ended)
        b->client->vtable->cancel(w->watcher);
    free(w);
}
