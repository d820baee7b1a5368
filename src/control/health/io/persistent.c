/* Keeps an HTTP connection open between health probes if a test shows that the target can serve a second one.
 *
 * A test blocks a server that has no second worker until `wait_ms` has passed, so tests are rare: a leaky bucket allows
 * a few in a row, and then one a minute. A connection that cannot be tested is released. The regular replacement of a
 * persistent connection needs no test, because the old connection is its predecessor.
 *
 * The proof applies to one connection and not to the endpoint, because a second prober could obtain it while the first
 * reconnects. */
#include "config.h" /* _GNU_SOURCE */
#include "control/health/io/persistent.h"

#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/hash.h"
#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/list.h"
#include "base/xalloc.h"

#define WAIT_MIN_MS     100 /* A second connection may take this much longer than the first, plus a quarter. */
#define RESPONSE_MAX_MS 600 /* With a slower target, a test could delay the next probe by more than its timeout. */
#define TEST_RARITY     600 /* Tests may block a target for one part in this many of the time. */
#define TEST_GAP_MS     (TEST_RARITY * WAIT_MIN_MS)
#define TEST_BURST      3
#define UNUSED_S        120. /* After this time without a probe, the endpoint's checks are probably gone. */

struct pooled_socket {
    struct map_node node; /* in pool->by_fd */
    struct list link;
    int fd;
};

struct persistent_entry {
    struct map_node node; /* in pool->by_endpoint, whose hash is the endpoint */
    struct persistent_pool *pool;
    struct list kept;   /* at most one socket, from an earlier transfer */
    struct list opened; /* sockets of the running transfer, which may try several addresses */
    enum { STAGE_IDLE, STAGE_PROBE, STAGE_TEST } stage;
    uint64_t wait_ms;         /* how long `kept` stays open while a new connection has no response */
    uint64_t bucket_empty_ms; /* of the rate limit for tests */
    ev_timer wait, expiry;
};

static struct ev_loop *loop_of(const struct persistent_entry *entry)
{
    return entry->pool->connections->loop;
}

/* ── sockets ── */

static uint64_t fd_hash(int fd)
{
    return hash_mix((uint64_t)fd, UINT64_C(0x9e3779b97f4a7c15));
}

static void socket_free(struct persistent_pool *pool, struct pooled_socket *s)
{
    map_remove(&pool->by_fd, &s->node);
    list_remove(&s->link);
    free(s);
}

void persistent_pool_forget_socket(struct persistent_pool *pool, int fd)
{
    MAP_FOR_EACH_HASH (struct pooled_socket, s, &pool->by_fd, node, fd_hash(fd)) {
        if (s->fd == fd) {
            socket_free(pool, s);
            return;
        }
    }
}

/* Ends the connections in one of the entry's lists, without reporting a hangup. */
static void release(struct persistent_entry *entry, struct list *sockets)
{
    LIST_WHILE_FIRST (struct pooled_socket, s, sockets, link) {
        idle_unwatch(entry->pool->connections, s->fd);
        shutdown(s->fd, SHUT_RDWR);
        socket_free(entry->pool, s);
    }
}

/* Returns whether the entry has a connection that the target has not closed. */
static bool is_connected(const struct persistent_entry *entry)
{
    if (list_is_empty(&entry->kept))
        return false;
    struct pollfd hangup = {.fd = CONTAINER_OF(entry->kept.next, struct pooled_socket, link)->fd, .events = POLLRDHUP};
    return poll(&hangup, 1, 0) == 0;
}

/* ── entries ── */

static void pool_entry_free(struct persistent_entry *entry)
{
    release(entry, &entry->kept);
    release(entry, &entry->opened);
    ev_timer_stop(loop_of(entry), &entry->wait);
    ev_timer_stop(loop_of(entry), &entry->expiry);
    map_remove(&entry->pool->by_endpoint, &entry->node);
    free(entry);
}

static void on_wait_over(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct persistent_entry *entry = timer->data;
    release(entry, &entry->kept);
}

static void on_expiry(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct persistent_entry *entry = timer->data;
    if (entry->stage == STAGE_IDLE)
        pool_entry_free(entry);
}

static struct persistent_entry *find_or_add(struct persistent_pool *pool, uint64_t endpoint)
{
    struct persistent_entry *entry =
        map_entry(map_first(&pool->by_endpoint, endpoint), offsetof(struct persistent_entry, node));
    if (entry != NULL)
        return entry;
    entry = xcalloc(1, sizeof(*entry));
    entry->pool = pool;
    list_init(&entry->kept);
    list_init(&entry->opened);
    ev_init(&entry->wait, on_wait_over);
    ev_set_priority(&entry->wait, EV_MINPRI); /* After a stall, a pending response must win. */
    ev_timer_init(&entry->expiry, on_expiry, 0., UNUSED_S);
    entry->wait.data = entry->expiry.data = entry;
    map_insert(&pool->by_endpoint, &entry->node, endpoint);
    return entry;
}

static bool may_test(const struct persistent_entry *entry)
{
    return entry->bucket_empty_ms <= clock_mono_ms() + (TEST_BURST - 1) * TEST_GAP_MS;
}

static void count_test(struct persistent_entry *entry, uint64_t cost_ms)
{
    uint64_t now_ms = clock_mono_ms();
    if (entry->bucket_empty_ms < now_ms)
        entry->bucket_empty_ms = now_ms;
    entry->bucket_empty_ms += cost_ms;
}

struct persistent_entry *persistent_begin(struct persistent_pool *pool, uint64_t endpoint)
{
    struct persistent_entry *entry = find_or_add(pool, endpoint);
    ev_timer_again(loop_of(entry), &entry->expiry);
    if (entry->stage != STAGE_IDLE)
        return NULL;
    if (list_is_empty(&entry->kept) && !may_test(entry))
        return NULL;
    entry->stage = STAGE_PROBE;
    return entry;
}

static void start_waiting(struct persistent_entry *entry)
{
    if (list_is_empty(&entry->kept) || ev_is_active(&entry->wait))
        return;
    timer_restart_from_now(loop_of(entry), &entry->wait, entry->wait_ms);
}

void persistent_add_socket(struct persistent_entry *entry, int fd)
{
    struct pooled_socket *s = xmalloc(sizeof(*s));
    s->fd = fd;
    list_push(&entry->opened, &s->link);
    map_insert(&entry->pool->by_fd, &s->node, fd_hash(fd));
    idle_watch(entry->pool->connections, fd, entry->node.hash);
    start_waiting(entry);
}

/* Puts the connection that the transfer has left open in the place of the kept one. Returns true if it needs a test,
 * and releases it if it has failed one or cannot have one. */
static bool replace_connection(struct persistent_entry *entry, uint64_t elapsed_ms)
{
    bool is_concurrent = is_connected(entry);
    if (is_concurrent && entry->stage == STAGE_TEST) /* It has not blocked the target, so its length does not count. */
        entry->bucket_empty_ms -= TEST_RARITY * (entry->wait_ms - WAIT_MIN_MS);
    release(entry, &entry->kept);
    list_splice(&entry->kept, &entry->opened);
    entry->wait_ms = WAIT_MIN_MS + elapsed_ms + elapsed_ms / 4;

    if (is_concurrent)
        return false;
    if (entry->stage == STAGE_TEST || !may_test(entry)) {
        release(entry, &entry->kept);
        return false;
    }
    if (elapsed_ms > RESPONSE_MAX_MS) {
        count_test(entry, TEST_GAP_MS); /* Most of the next probes then close their connections themselves. */
        release(entry, &entry->kept);
        return false;
    }
    count_test(entry, TEST_RARITY * entry->wait_ms);
    return true;
}

/* Makes the entry available to the next probe, or frees it if it has nothing to remember. */
static void become_idle(struct persistent_entry *entry)
{
    ev_timer_stop(loop_of(entry), &entry->wait);
    entry->stage = STAGE_IDLE;
    if (list_is_empty(&entry->kept) && entry->bucket_empty_ms == 0)
        pool_entry_free(entry);
}

void persistent_cancel(struct persistent_entry *entry)
{
    release(entry, &entry->kept);
    release(entry, &entry->opened);
    become_idle(entry);
}

bool persistent_end(struct persistent_entry *entry, enum persistent_outcome outcome, uint64_t elapsed_ms)
{
    if (outcome == PERSISTENT_REFUSED)
        entry->bucket_empty_ms = 0;
    bool has_new_connection = !list_is_empty(&entry->opened);
    bool has_lost_new_connection = !has_new_connection && ev_is_active(&entry->wait);
    if (outcome != PERSISTENT_RESPONDED || has_lost_new_connection) {
        persistent_cancel(entry);
        return false;
    }
    ev_timer_stop(loop_of(entry), &entry->wait);
    if (has_new_connection && replace_connection(entry, elapsed_ms)) {
        entry->stage = STAGE_TEST;
        start_waiting(entry);
        return true;
    }
    become_idle(entry);
    return false;
}

void persistent_pool_init(struct persistent_pool *pool, struct idle_connections *connections)
{
    *pool = (struct persistent_pool){.connections = connections};
}

void persistent_pool_fini(struct persistent_pool *pool)
{
    MAP_FOR_EACH_SAFE (struct persistent_entry, entry, &pool->by_endpoint, node)
        pool_entry_free(entry);
    map_fini(&pool->by_endpoint);
    map_fini(&pool->by_fd);
}
