#include "tests/conformance/etcd_bench.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/must.h"

#define BENCH_MOST_S 300 /* SIGALRM kills the test program if a fixture stays open this long. */

bool bench_can_run(void)
{
    struct etcd_members *m = etcd_members_new(0, NULL);
    if (m == NULL)
        printf("skipped: there is no etcd-server on this host\n");
    etcd_members_free(m);
    return m != NULL;
}

static void open_client(struct etcd_bench *b, const struct etcd_bench_options *o)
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

struct etcd_bench *bench_open(const struct etcd_bench_options *o)
{
    alarm(BENCH_MOST_S);
    struct etcd_bench *b = calloc(1, sizeof(*b));
    must(b != NULL);
    b->members = etcd_members_new(o->n, o->arguments);
    must(b->members != NULL);
    b->loop = ev_loop_new(EVFLAG_AUTO);
    open_client(b, o);
    return b;
}

void bench_reopen(struct etcd_bench *b, const struct etcd_bench_options *o)
{
    etcd_client_free(b->client);
    open_client(b, o);
}

void bench_close(struct etcd_bench *b)
{
    if (b == NULL)
        return;
    etcd_client_free(b->client);
    etcd_members_free(b->members);
    ev_loop_destroy(b->loop);
    free(b);
    alarm(0);
}

static void on_late(struct ev_loop *loop, ev_timer *timer, int events)
{
    *(bool *)timer->data = true;
}

/* Runs the event loop until *is_done is true, and aborts if that takes longer than `ms`. If is_done is NULL, simply
 * runs for `ms`. */
static void run(struct etcd_bench *b, const bool *is_there, uint32_t ms)
{
    bool is_late = false;
    ev_timer late;
    ev_timer_init(&late, on_late, ms / 1e3, 0.);
    late.data = &is_late;
    ev_now_update(b->loop);
    ev_timer_start(b->loop, &late);
    while (!is_late && (is_there == NULL || !*is_there))
        ev_run(b->loop, EVRUN_ONCE);
    ev_timer_stop(b->loop, &late);
    must(is_there == NULL || *is_there);
}

void bench_pass(struct etcd_bench *b, uint32_t ms)
{
    run(b, NULL, ms);
}

/* ── blocking calls ── */

static struct bench_answer *begin(struct etcd_bench *b)
{
    memset(&b->answer, 0, sizeof(b->answer));
    return &b->answer;
}

static const struct bench_answer *await(struct etcd_bench *b)
{
    run(b, &b->answer.is_there, 2 * BENCH_WAIT_MS); /* Wait longer than the call's own timeout. */
    return &b->answer;
}

static void take(struct bench_answer *a, int code, const char *why, const struct etcd_header *h)
{
    must(!a->is_there);
    a->is_there = true;
    a->code = code;
    snprintf(a->why, sizeof(a->why), "%s", why);
    if (h != NULL) {
        a->member = h->member;
        a->revision = h->revision;
    }
}

static void on_txn(void *arg, int code, const char *why, const struct etcd_txn_result *r)
{
    take(arg, code, why, r != NULL ? &r->header : NULL);
}

static void on_range(void *arg, int code, const char *why, const struct etcd_range_result *r)
{
    struct bench_answer *a = arg;
    take(a, code, why, r != NULL ? &r->header : NULL);
    if (r != NULL && r->n > 0)
        snprintf(a->value, sizeof(a->value), "%.*s", (int)r->kvs[0].value_len, r->kvs[0].value);
}

static void on_status(void *arg, int code, const char *why, const struct etcd_status *s)
{
    struct bench_answer *a = arg;
    take(a, code, why, s != NULL ? &s->header : NULL);
    if (s != NULL) {
        a->leader = s->leader;
        a->has_no_space = s->has_no_space;
    }
}

const struct bench_answer *bench_put(struct etcd_bench *b, const char *key, const char *value, uint32_t timeout_ms)
{
    struct etcd_op op = {ETCD_PUT, key, strlen(key), value, strlen(value), 0, NULL};
    b->client->vtable->txn(b->client, &(struct etcd_txn){.then = &op, .n_then = 1}, timeout_ms, on_txn, begin(b));
    return await(b);
}

const struct bench_answer *bench_write(struct etcd_bench *b, const char *key, const char *value)
{
    uint64_t end_ms = clock_mono_ms() + BENCH_WAIT_MS;
    const struct bench_answer *a;
    do
        a = bench_put(b, key, value, BENCH_WAIT_MS);
    while (a->code == ERR_UNAVAILABLE && clock_mono_ms() < end_ms);
    return a;
}

static const struct bench_answer *read_key(struct etcd_bench *b, const char *key, bool is_local, uint32_t timeout_ms)
{
    struct etcd_range r = {.key = key, .key_len = strlen(key), .is_serializable = is_local};
    b->client->vtable->range(b->client, &r, timeout_ms, on_range, begin(b));
    return await(b);
}

const struct bench_answer *bench_read(struct etcd_bench *b, const char *key, uint32_t timeout_ms)
{
    return read_key(b, key, false, timeout_ms);
}

const struct bench_answer *bench_read_local(struct etcd_bench *b, const char *key, uint32_t timeout_ms)
{
    return read_key(b, key, true, timeout_ms);
}

const struct bench_answer *bench_status(struct etcd_bench *b, unsigned i)
{
    b->client->vtable->status(b->client, i, 10000, on_status, begin(b));
    return await(b);
}

/* ── watches ── */

static void on_events(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n)
{
    struct bench_watch *w = arg;
    w->n += (unsigned)n;
    w->revision = events[n - 1].kv.mod_revision;
    w->next = w->revision + 1;
}

static void on_ended(void *arg, int code, const char *why)
{
    struct bench_watch *w = arg;
    w->has_ended = true;
    w->code = code;
    snprintf(w->why, sizeof(w->why), "%s", why);
}

static void begin_watch(struct bench_watch *w)
{
    char end[64] = {0};
    size_t len = strlen(w->key);
    struct etcd_watch watch = {
        .key = len > 0 ? w->key : "\0", .key_len = len > 0 ? len : 1, .end = end, .end_len = 1, .from = w->next};
    if (len > 0)
        watch.end_len = etcd_prefix_end(w->key, len, end);
    struct etcd_watch_handler h = {.arg = w, .events = on_events, .ended = on_ended};
    w->has_ended = false;
    w->watcher = w->bench->client->vtable->watch(w->bench->client, &watch, &h);
    must(w->watcher != NULL);
}

static void pass_and_go_on(struct bench_watch *w)
{
    bench_pass(w->bench, 20);
    if (w->has_ended && w->code == ERR_UNAVAILABLE)
        begin_watch(w);
}

struct bench_watch *bench_watch(struct etcd_bench *b, const char *key, int64_t from)
{
    struct bench_watch *w = calloc(1, sizeof(*w));
    must(w != NULL);
    *w = (struct bench_watch){.bench = b, .key = key, .next = from};
    begin_watch(w);
    if (from == 0) { /* Write a probe key until an event proves that the watch is established. */
        char probe[80];
        snprintf(probe, sizeof(probe), "%sprobe", key);
        do {
            must(bench_write(b, probe, "probe")->code == 0);
            pass_and_go_on(w);
        } while (w->n == 0);
        w->n = 0;
    }
    return w;
}

void bench_await_revision(struct bench_watch *w, int64_t revision)
{
    uint64_t end_ms = clock_mono_ms() + BENCH_WAIT_MS;
    while (w->revision < revision) {
        pass_and_go_on(w);
        if (w->has_ended || clock_mono_ms() > end_ms) {
            fprintf(stderr, "the watch is at revision %lld after %u events, and ended: %d %s\n", (long long)w->revision,
                    w->n, w->code, w->why);
            abort();
        }
    }
}

int bench_await_end(struct bench_watch *w)
{
    run(w->bench, &w->has_ended, BENCH_WAIT_MS);
    int code = w->code;
    free(w);
    return code;
}

void bench_unwatch(struct etcd_bench *b, struct bench_watch *w)
{
    if (!w->has_ended)
        b->client->vtable->cancel(w->watcher);
    free(w);
}
