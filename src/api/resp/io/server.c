/* Accepts client connections for the rollcall protocol (RESP), routes replies to them, and flushes them after each
 * event loop iteration.
 *
 * Each connection occupies a slot. The request ID passed to the core encodes the slot, its generation and a sequence
 * number, so a reply finds its connection in O(1), and a reply for a closed connection is dropped:
 *
 *     63    62 61      42 41            24 23           0
 *     [tag: 2] [slot: 20] [generation: 18] [sequence: 24]    never 0, because generations start at 1
 *
 * Each active connection is flushed once per iteration, after the core has run. Requests that a flush unblocks
 * therefore run in the next iteration. Requests and long replies take turns with those of other clients
 * (platform/sys/slices.h).
 *
 * When file descriptors run out, a spare one is used to send a new client an error. At the client limit,
 * platform/net/admission.h chooses a connection to evict. */
#include "config.h" /* _GNU_SOURCE */

#include "api/resp/io/server.h"

#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/period.h"
#include "base/xalloc.h"
#include "model/registry/host.h"
#include "platform/net/sockopt.h"
#include "base/minmax.h"
#include "api/resp/io/server_private.h"
#include "api/resp/listing.h"
#include "api/resp/watch.h"

#define SLOTS_MIN       16
#define CLIENTS_MAX     ((7U << CONN_SLOT_BITS) / 8) /* leaves slots for ADMISSION_RESERVE */
#define NO_SLOT         UINT32_MAX
#define SEQ_MASK        ((1ULL << REPLY_SEQ_BITS) - 1)
#define GENERATION_MASK ((1ULL << GENERATION_BITS) - 1)

/* ── metrics ── */

void protocol_server_counts(const struct protocol_server *c, struct protocol_counts *out)
{
    *out = c->counts;
    out->max_open = c->admission.limit;
    out->buffered = c->admission.bytes;
}

/* ── connection slots ── */

/* Doubles the array of connection slots, and makes the new ones the free list, which must be empty. */
static void grow_slots(struct protocol_server *c)
{
    uint32_t n = c->n_slots == 0 ? SLOTS_MIN : c->n_slots * 2;

    c->slots = xreallocarray(c->slots, n, sizeof(*c->slots));
    for (uint32_t i = c->n_slots; i < n; i++)
        c->slots[i] = (struct conn_slot){.generation = 1, .next_free = i + 1 < n ? i + 1 : NO_SLOT};
    c->free_slot = c->n_slots;
    c->n_slots = n;
}

/* Creates a connection in a free slot, which may evict another. The connection owns `fd`. */
static void add_client(struct protocol_server *c, int fd, bool is_unix)
{
    if (c->free_slot == NO_SLOT)
        grow_slots(c);
    uint32_t slot = c->free_slot;
    struct conn *conn = conn_new(c, fd, slot);
    c->free_slot = c->slots[slot].next_free;
    c->slots[slot].conn = conn;
    c->counts.open++;
    c->counts.accepted++;
    conn->is_unix = is_unix;
    registry_note_connection(c->shared.registry, conn->client.access.address);
    admission_add(&c->admission, &conn->admission, conn->client.access.address);
}

/* Frees the connection and its slot without reporting the disconnect. */
static void release_slot(struct conn *conn)
{
    struct protocol_server *c = conn->server;
    struct conn_slot *s = &c->slots[conn->slot];

    s->conn = NULL;
    s->generation = (s->generation + 1) & GENERATION_MASK;
    if (s->generation == 0)
        s->generation = 1;
    s->next_free = c->free_slot;
    c->free_slot = conn->slot;
    c->counts.open--;
    if (conn->is_cleartext && !conn->is_unix)
        c->counts.cleartext--;
    if (!list_is_empty(&conn->watching))
        c->counts.watching--;
    conn_free(conn);
}

void conn_release(struct conn *conn)
{
    struct protocol_server *c = conn->server;

    if (conn->client.heartbeat_key != 0)
        suspicions_disconnected(c->shared.suspicions, registry_client(c->shared.registry, conn->client.heartbeat_key));
    release_slot(conn);
}

/* ── accepting ── */

/* Called with a new connection when the process has run out of file descriptors. Sends an error and closes it. */
static void on_refused(void *server, int fd, int kind)
{
    static const char reply[] = "-LIMIT the server has no more file descriptors; try again later\r\n";
    struct protocol_server *c = server;
    char discarded[1024];

    /* Drain pending input first: closing with unread data resets the connection before the client reads the error. */
    (void)!recv(fd, discarded, sizeof(discarded), MSG_DONTWAIT);
    (void)!send(fd, reply, strlen(reply), MSG_NOSIGNAL | MSG_DONTWAIT);
    close(fd);
    c->counts.refused++;
}

/* Frees a connection that the admission control has removed. First sends the encoded error `reply`, if that is safe. */
static void evict(struct admission_entry *entry, const char *reply)
{
    struct conn *conn = CONTAINER_OF(entry, struct conn, admission);

    /* The client must not mistake the error for the reply to a request that has run. */
    bool expects_output = conn->out.len > 0 || !reply_fifo_is_empty(&conn->pending) || conn_is_streaming(conn);
    if (!expects_output && !handshake_is_waiting(&conn->handshake))
        (void)!transport_write(conn->io.fd, conn->tls, reply, strlen(reply), NULL);
    conn_release(conn);
}

/* Called when the admission control evicts a connection at the connection limit. */
static void on_evicted(struct admission_entry *entry)
{
    CONTAINER_OF(entry, struct conn, admission)->server->counts.refused++;
    evict(entry, "-LIMIT too many clients; the limit is set by [registry] clients\r\n");
}

void conn_charge_buffers(struct conn *conn)
{
    struct protocol_server *c = conn->server;
    size_t bytes = conn->in.cap + conn->out.len + conn->pending.buffered + watch_bytes(conn->client.watch);

    bytes += listing_bytes(conn->client.listing) + tls_extra_bytes(conn->tls);
    admission_charge(&c->admission, &conn->admission, bytes - MIN(bytes, CONN_BYTES_FREE));
    for (;;) {
        struct admission_entry *victim = admission_take_excess(&c->admission);
        if (victim == NULL)
            return;
        c->counts.over_memory++;
        evict(victim, "-LIMIT too many incomplete requests or unread replies from this client\r\n");
    }
}

/* Called with each new connection. Adds it to the server, which may evict another. */
static void on_accepted(void *server, int fd, const struct sockaddr_storage *from, socklen_t len, int kind)
{
    tune_connection(fd);
    add_client(server, fd, from->ss_family == AF_UNIX);
}

void protocol_server_listen(struct protocol_server *c, int fd)
{
    listeners_add(&c->listeners, fd, 0);
}

/* ── event loop iterations ── */

void protocol_arm_linger(struct protocol_server *c)
{
    if (ev_is_active(&c->linger))
        return;
    ev_timer_set(&c->linger, CONN_LINGER_MS / 1000., 0.);
    ev_timer_start(c->loop, &c->linger);
}

/* Closes the connections whose linger time has expired. The list is ordered by deadline. */
static void on_linger(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct protocol_server *c = CONTAINER_OF(timer, struct protocol_server, linger);

    LIST_WHILE_FIRST (struct conn, first, &c->lingering, closing) {
        if (first->linger_until_ms > c->shared.time->mono_ms) {
            protocol_arm_linger(c);
            return;
        }
        conn_release(first);
    }
}

/* Returns the connection that sent the request, or NULL if it has been closed. */
static struct conn *find_conn(const struct protocol_server *c, uint64_t request)
{
    uint64_t slot = (request & ~c->request_tag) >> (GENERATION_BITS + REPLY_SEQ_BITS);
    uint64_t generation = (request >> REPLY_SEQ_BITS) & GENERATION_MASK;

    if (slot >= c->n_slots || c->slots[slot].generation != generation)
        return NULL;
    return c->slots[slot].conn;
}

/* Called with the core's result of an event. Passes it to the connection that sent the request, if that is still
 * open. */
static void on_reply(void *server, const struct effect *reply)
{
    uint64_t request = reply->u.reply.request;
    struct conn *conn = find_conn(server, request);

    if (conn != NULL)
        conn_reply(conn, (uint32_t)(request & SEQ_MASK), reply);
}

void protocol_server_reply(struct protocol_server *c, uint64_t request,
                           void (*write)(struct resp_writer *w, const void *arg), const void *arg)
{
    struct conn *conn = find_conn(c, request);

    if (conn != NULL)
        conn_reply_with(conn, (uint32_t)(request & SEQ_MASK), write, arg);
}

void protocol_server_changed(void *server)
{
    struct protocol_server *c = server;

    LIST_FOR_EACH (struct conn, conn, &c->watching, watching) {
        conn->has_more_output = true;
        conn_mark_dirty(conn);
    }
}

void protocol_server_flush(struct protocol_server *c)
{
    LIST_WHILE_FIRST (struct conn, conn, &c->dirty, dirty) {
        list_remove(&conn->dirty);
        conn_flush(conn, false);
    }
}

/* ── lifecycle ── */

struct protocol_server *protocol_server_new(const struct protocol_module_deps *deps, const struct command_tasks *tasks)
{
    const struct core_deps *parts = core_deps(deps->core);
    struct protocol_server *c = xcalloc(1, sizeof(*c));

    admission_init(&c->admission, on_evicted);
    c->loop = deps->loop;
    c->main_loop = deps->main_loop;
    c->requests = main_loop_slices(deps->main_loop, SLICES_REQUEST);
    c->output = main_loop_slices(deps->main_loop, SLICES_OUTPUT);
    c->core = deps->core;
    c->operators = deps->daemon.operators;
    c->request_tag = core_add_reply_handler(deps->core, on_reply, c);

    c->shared = (struct command_server){
        .registry = parts->registry,
        .host_instances = parts->host_instances,
        .publisher = parts->publisher,
        .suspicions = core_suspicions(deps->core),
        .changelog = parts->changelog,
        .time = deps->time,
        .parse_period = period_parse,
        .version = PACKAGE_VERSION,
        .local_client_address = deps->local_client_address,
        .collect = deps->daemon.collect,
        .each_client = deps->daemon.each_client,
        .daemon = deps->daemon.arg,
        .cluster = deps->cluster,
        .tasks = tasks,
        .shared_settings = deps->shared_settings,
        .alerts = deps->alerting->tracker,
        .host_reports = deps->alerting->host_reports,
        .querylog = deps->querylog,
        .notify = deps->alerting->notify,
        .is_starting = deps->cluster != NULL,
    };

    c->free_slot = NO_SLOT;
    list_init(&c->dirty);
    list_init(&c->watching);
    list_init(&c->lingering);
    c->handshakes = (struct handshakes){c->loop, main_loop_slices(deps->main_loop, SLICES_HANDSHAKE), conn_handshake};
    c->node_handshakes = (struct handshakes){c->loop, c->output, conn_handshake};
    listeners_init(&c->listeners, c->loop,
                   &(struct listeners_callbacks){.accepted = on_accepted, .refused = on_refused, .arg = c});
    ev_timer_init(&c->linger, on_linger, 0., 0.);
    resp_request_init(&c->request);
    return c;
}

void protocol_server_free(struct protocol_server *c)
{
    if (c == NULL)
        return;
    for (uint32_t i = 0; i < c->n_slots; i++)
        if (c->slots[i].conn != NULL)
            release_slot(c->slots[i].conn);
    ev_timer_stop(c->loop, &c->linger);
    admission_fini(&c->admission);
    listeners_fini(&c->listeners);
    resp_request_fini(&c->request);
    buf_fini(&c->scratch);
    free(c->slots);
    free(c);
}

void protocol_server_configure(struct protocol_server *c, uint32_t max_clients, const struct registry_options *registry)
{
    c->admission.limit = MIN(max_clients, CLIENTS_MAX);
    c->shared.options = registry;
}

void protocol_server_each_client(const struct protocol_server *c, access_client_fn *visit, void *arg)
{
    enum { AHEAD = 8 }; /* Idle connections are not in the CPU's cache. */
    for (uint32_t i = 0; i < c->n_slots; i++) {
        if (i + AHEAD < c->n_slots && c->slots[i + AHEAD].conn != NULL) {
            __builtin_prefetch(&c->slots[i + AHEAD].conn->client.is_node);
            __builtin_prefetch(&c->slots[i + AHEAD].conn->client.access.fd);
        }
        if (c->slots[i].conn != NULL && !c->slots[i].conn->client.is_node)
            visit(arg, &c->slots[i].conn->client.access);
    }
}

void protocol_server_set_tokens(struct protocol_server *c, const struct access_tokens *tokens)
{
    c->shared.tokens = tokens;
    for (uint32_t i = 0; i < c->n_slots; i++)
        if (c->slots[i].conn != NULL)
            conn_reauthorize(c->slots[i].conn);
}

void protocol_server_pause(struct protocol_server *c, bool is_paused)
{
    c->is_paused = is_paused;
    listeners_pause(&c->listeners, is_paused);
    for (uint32_t i = 0; !is_paused && i < c->n_slots; i++)
        if (c->slots[i].conn != NULL)
            conn_mark_dirty(c->slots[i].conn); /* the flush resumes requests received during the pause */
    main_loop_wake(c->main_loop);
}

void protocol_server_finish(struct protocol_server *c)
{
    for (uint32_t i = 0; i < c->n_slots; i++)
        if (c->slots[i].conn != NULL)
            conn_finish(c->slots[i].conn);
    main_loop_wake(c->main_loop);
}

void protocol_server_set_starting(struct protocol_server *c, bool is_starting)
{
    c->shared.is_starting = is_starting;
}
