/* Driver that runs test_etcd.c against a real etcd server, using the real client. */
#include "tests/conformance/etcd_driver.h"

#include <ev.h>
#include <stdlib.h>

#include "base/must.h"
#include "etcd/io/client.h"
#include "tests/conformance/etcd_members.h"

struct bench {
    struct ev_loop *loop;
    struct etcd_members *members;
    struct etcd *client;
    bool is_late;
};

static void *bench_open(struct etcd **client)
{
    struct etcd_members *members = etcd_members_new(1, NULL);
    if (members == NULL)
        return NULL;
    struct bench *b = calloc(1, sizeof(*b));
    must(b != NULL);
    b->members = members;
    b->loop = ev_loop_new(EVFLAG_AUTO);
    const char *endpoint = etcd_members_endpoint(members, 0);
    struct etcd_client_options o = {.loop = b->loop, .endpoints = &endpoint, .n_endpoints = 1, .seed = 1};
    must(etcd_client_new(&o, &b->client, NULL) == 0);
    *client = b->client;
    return b;
}

static void on_late(struct ev_loop *loop, ev_timer *timer, int events)
{
    ((struct bench *)timer->data)->is_late = true;
}

static bool bench_run(void *bench, bool (*is_done)(void *arg), void *arg, uint32_t most_ms)
{
    struct bench *b = bench;
    struct ev_timer late;
    ev_timer_init(&late, on_late, most_ms / 1e3, 0.);
    late.data = b;
    b->is_late = false;
    ev_now_update(b->loop);
    ev_timer_start(b->loop, &late);
    bool is_there;
    while (!(is_there = is_done(arg)) && !b->is_late)
        ev_run(b->loop, EVRUN_ONCE);
    ev_timer_stop(b->loop, &late);
    return is_there;
}

static void bench_close(void *bench)
{
    struct bench *b = bench;
    etcd_client_free(b->client);
    etcd_members_free(b->members);
    ev_loop_destroy(b->loop);
    free(b);
}

const struct etcd_driver etcd_driver = {
    .name = "etcd-server", .open = bench_open, .run = bench_run, .close = bench_close};
