/* Driver that runs test_etcd.c against a real etcd server, using the real client. */
#include "tests/conformance/etcd_driver.h"

#include <ev.h>
#include <stdlib.h>

#include "base/must.h"
#include "platform/etcd/io/client.h"
#include "tests/conformance/etcd_members.h"

struct fixture {
    struct ev_loop *loop;
    struct etcd_members *members;
    struct etcd *client;
    bool has_timed_out;
};

static void *driver_open(struct etcd **client)
{
    struct etcd_members *members = etcd_members_new(1, NULL);
    if (members == NULL)
        return NULL;
    struct fixture *b = calloc(1, sizeof(*b));
    must(b != NULL);
    b->members = members;
    b->loop = ev_loop_new(EVFLAG_AUTO);
    const char *endpoint = etcd_members_endpoint(members, 0);
    struct etcd_client_options o = {.loop = b->loop, .endpoints = &endpoint, .n_endpoints = 1, .seed = 1};
    must(etcd_client_new(&o, &b->client, NULL) == 0);
    *client = b->client;
    return b;
}

static void on_timeout(struct ev_loop *loop, ev_timer *timer, int events)
{
    ((struct fixture *)timer->data)->has_timed_out = true;
}

static bool driver_run(void *fixture, bool (*is_done)(void *arg), void *arg, uint32_t timeout_ms)
{
    struct fixture *b = fixture;
    struct ev_timer timeout;
    ev_timer_init(&timeout, on_timeout, timeout_ms / 1e3, 0.);
    timeout.data = b;
    b->has_timed_out = false;
    ev_now_update(b->loop);
    ev_timer_start(b->loop, &timeout);
    bool done;
    while (!(done = is_done(arg)) && !b->has_timed_out)
        ev_run(b->loop, EVRUN_ONCE);
    ev_timer_stop(b->loop, &timeout);
    return done;
}

static void driver_close(void *fixture)
{
    struct fixture *b = fixture;
    etcd_client_free(b->client);
    etcd_members_free(b->members);
    ev_loop_destroy(b->loop);
    free(b);
}

const struct etcd_driver etcd_driver = {
    .name = "etcd-server", .open = driver_open, .run = driver_run, .close = driver_close};
