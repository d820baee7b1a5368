/* A test blocks a server that has no second worker until `wait_ms` has passed, so tests are rare: a leaky bucket allows
 * a few in a row, and then one a minute. A connection that cannot be tested is released. The regular replacement of a
 * held connection needs no test, because the old connection is its predecessor. */
#include "config.h" /* _GNU_SOURCE */
#include "control/health/io/hold.h"

#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/hash.h"
#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/list.h"

#define WAIT_MIN_MS     100 /* A second connection may take this much longer than the first, plus a quarter. */
#define RESPONSE_MAX_MS 600 /* With a slower target, a test could delay the next probe by more than its timeout. */
#define TEST_RARITY     600 /* Tests may block a target for one part in this many of the time. */
#define TEST_GAP_MS     (TEST_RARITY * WAIT_MIN_MS)
#define TEST_BURST      3
#define UNUSED_S        120. /* After this time without a probe, the endpoint's checks are probably gone. */

struct held_socket {
    struct map_node node; /* in holds->by_fd */
    struct list link;
    int fd;
};

struct hold {
    struct map_node node; /* in holds->by_endpoint, whose hash is the endpoint */
    struct holds *owner;
    struct list held;   /* at most one socket, from an earlier transfer */
    struct list opened; /* sockets of the running transfer, which may try several addresses */
    enum { STAGE_IDLE, STAGE_PROBE, STAGE_TEST } stage;
    uint64_t wait_ms;         /* how long `held` stays open while a new connection has no response */
    uint64_t bucket_empty_ms; /* of the rate limit for tests */
    ev_timer wait, expiry;
};

static struct ev_loop *loop_of(const struct hold *h)
{
    return h->owner->connections->loop;
}

/* ── sockets ── */

static uint64_t fd_hash(int fd)
{
    return hash_mix((uint64_t)fd, UINT64_C(0x9e3779b97f4a7c15));
}

static void socket_free(struct holds *all, struct held_socket *s)
{
    map_remove(&all->by_fd, &s->node);
    list_remove(&s->link);
    free(s);
}

void holds_forget_socket(struct holds *all, int fd)
{
    MAP_FOR_EACH_HASH (struct held_socket, s, &all->by_fd, node, fd_hash(fd)) {
        if (s->fd == fd) {
            socket_free(all, s);
            return;
        }
    }
}

/* Ends the connections in one of the hold's lists, without reporting a hangup. */
static void release(struct hold *h, struct list *sockets)
{
    LIST_WHILE_FIRST (struct held_socket, s, sockets, link) {
        idle_unwatch(h->owner->connections, s->fd);
        shutdown(s->fd, SHUT_RDWR);
        socket_free(h->owner, s);
    }
}

/* Returns whether the hold has a connection that the target has not closed. */
static bool is_connected(const struct hold *h)
{
    if (list_is_empty(&h->held))
        return false;
    struct pollfd hangup = {.fd = CONTAINER_OF(h->held.next, struct held_socket, link)->fd, .events = POLLRDHUP};
    return poll(&hangup, 1, 0) == 0;
}

/* ── holds ── */

static void hold_free(struct hold *h)
{
    release(h, &h->held);
    release(h, &h->opened);
    ev_timer_stop(loop_of(h), &h->wait);
    ev_timer_stop(loop_of(h), &h->expiry);
    map_remove(&h->owner->by_endpoint, &h->node);
    free(h);
}

static void on_wait_over(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct hold *h = timer->data;
    release(h, &h->held);
}

static void on_expiry(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct hold *h = timer->data;
    if (h->stage == STAGE_IDLE)
        hold_free(h);
}

/* Returns NULL if out of memory. */
static struct hold *find_or_add(struct holds *all, uint64_t endpoint)
{
    struct hold *h = map_entry(map_first(&all->by_endpoint, endpoint), offsetof(struct hold, node));
    if (h != NULL)
        return h;
    h = calloc(1, sizeof(*h));
    if (h == NULL)
        return NULL;
    h->owner = all;
    list_init(&h->held);
    list_init(&h->opened);
    ev_init(&h->wait, on_wait_over);
    ev_set_priority(&h->wait, EV_MINPRI); /* After a stall, a pending response must win. */
    ev_timer_init(&h->expiry, on_expiry, 0., UNUSED_S);
    h->wait.data = h->expiry.data = h;
    map_insert(&all->by_endpoint, &h->node, endpoint);
    return h;
}

static bool may_test(const struct hold *h)
{
    return h->bucket_empty_ms <= clock_mono_ms() + (TEST_BURST - 1) * TEST_GAP_MS;
}

static void count_test(struct hold *h, uint64_t cost_ms)
{
    uint64_t now_ms = clock_mono_ms();
    if (h->bucket_empty_ms < now_ms)
        h->bucket_empty_ms = now_ms;
    h->bucket_empty_ms += cost_ms;
}

struct hold *hold_begin(struct holds *all, uint64_t endpoint)
{
    struct hold *h = find_or_add(all, endpoint);
    if (h == NULL)
        return NULL;
    ev_timer_again(loop_of(h), &h->expiry);
    if (h->stage != STAGE_IDLE)
        return NULL;
    if (list_is_empty(&h->held) && !may_test(h))
        return NULL;
    h->stage = STAGE_PROBE;
    return h;
}

static void start_waiting(struct hold *h)
{
    if (list_is_empty(&h->held) || ev_is_active(&h->wait))
        return;
    timer_restart_from_now(loop_of(h), &h->wait, h->wait_ms);
}

int hold_add_socket(struct hold *h, int fd)
{
    struct held_socket *s = malloc(sizeof(*s));
    if (s == NULL)
        return ERR_NOMEM;
    s->fd = fd;
    list_push(&h->opened, &s->link);
    map_insert(&h->owner->by_fd, &s->node, fd_hash(fd));
    idle_watch(h->owner->connections, fd, h->node.hash);
    start_waiting(h);
    return 0;
}

/* Puts the connection that the transfer has left open in the place of the held one. Returns true if it needs a test,
 * and releases it if it has failed one or cannot have one. */
static bool replace_connection(struct hold *h, uint64_t elapsed_ms)
{
    bool is_concurrent = is_connected(h);
    release(h, &h->held);
    list_splice(&h->held, &h->opened);
    h->wait_ms = WAIT_MIN_MS + elapsed_ms + elapsed_ms / 4;
    if (is_concurrent)
        return false;
    if (h->stage == STAGE_TEST || !may_test(h)) {
        release(h, &h->held);
        return false;
    }
    if (elapsed_ms > RESPONSE_MAX_MS) {
        count_test(h, TEST_GAP_MS); /* Most of the next probes then close their connections themselves. */
        release(h, &h->held);
        return false;
    }
    count_test(h, TEST_RARITY * h->wait_ms);
    return true;
}

/* Makes the hold available to the next probe, or frees it if it has nothing to remember. */
static void become_idle(struct hold *h)
{
    ev_timer_stop(loop_of(h), &h->wait);
    h->stage = STAGE_IDLE;
    if (list_is_empty(&h->held) && h->bucket_empty_ms == 0)
        hold_free(h);
}

void hold_cancel(struct hold *h)
{
    release(h, &h->held);
    release(h, &h->opened);
    become_idle(h);
}

bool hold_end(struct hold *h, enum hold_outcome outcome, uint64_t elapsed_ms)
{
    if (outcome == HOLD_REFUSED)
        h->bucket_empty_ms = 0;
    bool has_new_connection = !list_is_empty(&h->opened);
    bool has_lost_new_connection = !has_new_connection && ev_is_active(&h->wait);
    if (outcome != HOLD_RESPONDED || has_lost_new_connection) {
        hold_cancel(h);
        return false;
    }
    ev_timer_stop(loop_of(h), &h->wait);
    if (has_new_connection && replace_connection(h, elapsed_ms)) {
        h->stage = STAGE_TEST;
        start_waiting(h);
        return true;
    }
    become_idle(h);
    return false;
}

void holds_init(struct holds *all, struct idle_connections *connections)
{
    *all = (struct holds){.connections = connections};
}

void holds_fini(struct holds *all)
{
    MAP_FOR_EACH_SAFE (struct hold, h, &all->by_endpoint, node)
        hold_free(h);
    map_fini(&all->by_endpoint);
    map_fini(&all->by_fd);
}
