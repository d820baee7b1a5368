/* Accepts protocol connections, routes replies to them, and flushes them after each event loop iteration.
 *
 * Each connection occupies a slot. The request ID passed to the core encodes the slot, its generation and a sequence
 * number, so a reply finds its connection in O(1), and a reply for a closed connection is dropped:
 *
 *     63    62 61      42 41            24 23           0
 *     [tag: 2] [slot: 20] [generation: 18] [sequence: 24]    never 0, because generations start at 1
 *
 * Each active connection is flushed once per iteration, after the core has run. Work that a flush unblocks (waiting
 * requests, more of a snapshot) therefore runs in the next iteration, which a zero-delay timer triggers.
 *
 * For fairness, requests get RUN_MS per iteration. The core also limits the number of writes, because most of their
 * cost comes later. Connections with requests left over queue in `resuming`, which is served in order before new input.
 *
 * When the client limit is reached or file descriptors run out, a new client receives an error and is disconnected; the
 * latter case uses a spare descriptor. At the client limit, the oldest unauthenticated connection is evicted first, so
 * that an attacker cannot occupy all slots. */
#include "config.h" /* _GNU_SOURCE */

#include "protocol/io/server.h"

#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "net/sockopt.h"
#include "notify/io/module.h"
#include "protocol/io/server_private.h"

#define SEATS_MIN       16
#define NO_SEAT         UINT32_MAX
#define RUN_MS          10 /* request time budget per loop iteration; bounds the delay of lease expiry and other work */
#define SEQ_MASK        ((1ULL << REPLY_SEQ_BITS) - 1)
#define GENERATION_MASK ((1ULL << GENERATION_BITS) - 1)

/* ── metrics ── */

void control_counts(const struct control *c, struct control_counts *out)
{
    *out = c->counts;
    out->open = c->n_conns;
    out->max_open = c->limits.clients;
    out->watching = c->n_watching;
}

/* ── connection slots ── */

static int more_seats(struct control *c)
{
    uint32_t n = c->n_seats == 0 ? SEATS_MIN : c->n_seats * 2;
    struct seat *seats = reallocarray(c->seats, n, sizeof(*seats));

    if (seats == NULL)
        return ERR_NOMEM;
    c->seats = seats;
    for (uint32_t i = c->n_seats; i < n; i++)
        seats[i] = (struct seat){.generation = 1, .next_free = i + 1 < n ? i + 1 : NO_SEAT};
    c->free_seat = c->n_seats;
    c->n_seats = n;
    return 0;
}

/* Creates a connection in a free slot. On success, the connection owns `fd`. */
static int seat_client(struct control *c, int fd)
{
    uint32_t seat;
    struct conn *conn;

    if (c->free_seat == NO_SEAT && more_seats(c) != 0)
        return ERR_NOMEM;
    seat = c->free_seat;
    conn = conn_new(c, fd, seat);
    if (conn == NULL)
        return ERR_NOMEM;
    c->free_seat = c->seats[seat].next_free;
    c->seats[seat].conn = conn;
    c->n_conns++;
    c->counts.accepted++;
    return 0;
}

/* Frees the connection and its slot without reporting the end of its session to the core. */
static void leave_seat(struct conn *conn)
{
    struct control *c = conn->control;
    struct seat *s = &c->seats[conn->seat];

    s->conn = NULL;
    s->generation = (s->generation + 1) & GENERATION_MASK;
    s->generation += s->generation == 0;
    s->next_free = c->free_seat;
    c->free_seat = conn->seat;
    c->n_conns--;
    c->n_watching -= !list_is_empty(&conn->watching);
    c->n_streaming -= conn->is_streaming;
    conn_free(conn);
}

void control_release(struct conn *conn)
{
    struct control *c = conn->control;
    struct event ev = {.type = EVENT_SESSION_CLOSED, .u.closed.session = conn->client.id};
    bool has_session = conn->client.has_session;

    leave_seat(conn);
    if (has_session) {
        core_event(c->core, &ev, c->server.time);
        control_again(c);
    }
}

/* ── accepting ── */

static void refuse(struct control *c, int fd, const char *why)
{
    char early[1024];

    /* Drain pending input first: closing with unread data resets the connection before the client reads the error. */
    (void)!recv(fd, early, sizeof(early), MSG_DONTWAIT);
    (void)!send(fd, why, strlen(why), MSG_NOSIGNAL | MSG_DONTWAIT);
    close(fd);
    c->counts.refused++;
}

static void on_refused(void *control, int fd, int kind)
{
    refuse(control, fd, "-LIMIT the server has no more file descriptors; try again later\r\n");
}

static void on_accepted(void *control, int fd, const struct sockaddr_storage *from, socklen_t len, int kind)
{
    struct control *c = control;

    tune_connection(fd);
    if (c->n_conns >= c->limits.clients && !list_is_empty(&c->unknown))
        control_release(CONTAINER_OF(c->unknown.next, struct conn, unknown));
    if (c->n_conns >= c->limits.clients)
        refuse(c, fd, "-LIMIT too many clients; the limit is set by [registry] clients\r\n");
    else if (seat_client(c, fd) != 0)
        refuse(c, fd, "-UNAVAILABLE out of memory\r\n");
}

int control_listen(struct control *c, int fd)
{
    return listeners_add(&c->listeners, fd, 0);
}

/* ── event loop iterations ── */

bool control_is_over(struct control *c)
{
    if (c->has_run && !c->is_over)
        c->is_over = core_is_full(c->core) || clock_mono_ms() - c->server.time->mono_ms >= RUN_MS;
    return c->is_over;
}

void control_again(struct control *c)
{
    if (ev_is_active(&c->again))
        return;
    ev_timer_set(&c->again, 0., 0.);
    ev_timer_start(c->loop, &c->again);
}

static void on_again(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct control *c = CONTAINER_OF(timer, struct control, again);

    while (!list_is_empty(&c->resuming) && !control_is_over(c)) {
        struct list *first = c->resuming.next;
        list_remove(first);
        conn_resume(CONTAINER_OF(first, struct conn, resuming));
    }
    if (!list_is_empty(&c->resuming))
        control_again(c); /* the remaining connections keep their order and run first next time */
}

void control_linger(struct control *c)
{
    if (ev_is_active(&c->linger))
        return;
    ev_timer_set(&c->linger, CONTROL_LINGER_MS / 1000., 0.);
    ev_timer_start(c->loop, &c->linger);
}

/* Closes the connections whose linger time has expired. The list is ordered by deadline. */
static void on_linger(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct control *c = CONTAINER_OF(timer, struct control, linger);

    while (!list_is_empty(&c->lingering)) {
        struct conn *first = CONTAINER_OF(c->lingering.next, struct conn, closing);
        if (first->linger_until_ms > c->server.time->mono_ms) {
            control_linger(c);
            return;
        }
        control_release(first);
    }
}

/* Returns the connection that sent the request, or NULL if it has been closed. */
static struct conn *find_conn(const struct control *c, uint64_t request)
{
    uint64_t seat = (request & ~c->request_tag) >> (GENERATION_BITS + REPLY_SEQ_BITS);
    uint64_t generation = (request >> REPLY_SEQ_BITS) & GENERATION_MASK;

    return seat < c->n_seats && c->seats[seat].generation == generation ? c->seats[seat].conn : NULL;
}

static void on_reply(void *control, const struct effect *reply)
{
    uint64_t request = reply->u.reply.request;
    struct conn *conn = find_conn(control, request);

    if (conn != NULL)
        conn_reply(conn, (uint32_t)(request & SEQ_MASK), reply);
}

void control_answer(struct control *c, uint64_t request, void (*write)(struct resp_writer *w, const void *arg),
                    const void *arg)
{
    struct conn *conn = find_conn(c, request);

    if (conn != NULL)
        conn_answer(conn, (uint32_t)(request & SEQ_MASK), write, arg);
}

void control_changed(void *control)
{
    struct control *c = control;

    LIST_FOR_EACH (struct conn, conn, &c->watching, watching) {
        conn->has_frames = true;
        conn_touch(conn);
    }
}

void control_flush(struct control *c)
{
    struct list now;

    c->has_run = c->is_over = false;
    if (list_is_empty(&c->touched))
        return;
    /* Detach the list, so that connections queued again during the flush wait for the next iteration. */
    now = c->touched;
    now.next->prev = now.prev->next = &now;
    list_init(&c->touched);
    while (!list_is_empty(&now)) {
        struct conn *conn = CONTAINER_OF(now.next, struct conn, touched);
        list_remove(&conn->touched);
        conn_flush(conn);
    }
}

/* ── lifecycle ── */

int control_new(struct module_env *env, const struct command_notifiers *notifiers, struct control **out)
{
    const struct core_parts *parts = core_parts(env->core);
    struct control *c = calloc(1, sizeof(*c));

    if (c == NULL)
        return ERR_NOMEM;
    c->loop = env->loop;
    c->core = env->core;
    c->request_tag = core_add_reply_handler(env->core, on_reply, c);
    c->server = (struct command_server){
        .registry = parts->registry,
        .residents = parts->residents,
        .publisher = parts->publisher,
        .changes = parts->changes,
        .time = env->time,
        .version = PACKAGE_VERSION,
        .collect = env->collect,
        .collect_arg = env,
        .cluster = env->cluster,
        .notifiers = notifiers,
        .notices = env->alerting->notices,
        .notify = env->alerting->notify,
        .is_starting = env->cluster != NULL,
    };
    c->free_seat = NO_SEAT;
    list_init(&c->touched);
    list_init(&c->resuming);
    list_init(&c->watching);
    list_init(&c->lingering);
    list_init(&c->unknown);
    listeners_init(&c->listeners, c->loop,
                   &(struct listeners_hooks){.accepted = on_accepted, .refused = on_refused, .arg = c});
    ev_timer_init(&c->again, on_again, 0., 0.);
    ev_timer_init(&c->linger, on_linger, 0., 0.);
    resp_request_init(&c->request);
    buf_init(&c->aside, 0);
    *out = c;
    return 0;
}

void control_free(struct control *c)
{
    if (c == NULL)
        return;
    for (uint32_t i = 0; i < c->n_seats; i++)
        if (c->seats[i].conn != NULL)
            leave_seat(c->seats[i].conn);
    ev_timer_stop(c->loop, &c->again);
    ev_timer_stop(c->loop, &c->linger);
    listeners_fini(&c->listeners);
    resp_request_fini(&c->request);
    buf_fini(&c->aside);
    free(c->seats);
    free(c);
}

void control_configure(struct control *c, const struct control_limits *limits, const struct registry_options *registry,
                       const char *password)
{
    c->limits = *limits;
    if (c->limits.clients > 1U << SEAT_BITS)
        c->limits.clients = 1U << SEAT_BITS;
    c->server.options = registry;
    c->server.password = password;
}

void control_pause(struct control *c, bool is_paused)
{
    c->is_paused = is_paused;
    listeners_pause(&c->listeners, is_paused);
    for (uint32_t i = 0; !is_paused && i < c->n_seats; i++)
        if (c->seats[i].conn != NULL)
            conn_touch(c->seats[i].conn); /* the flush resumes requests received during the pause */
    control_again(c);
}

void control_finish(struct control *c)
{
    for (uint32_t i = 0; i < c->n_seats; i++)
        if (c->seats[i].conn != NULL)
            conn_finish(c->seats[i].conn);
    control_again(c);
}

void control_set_starting(struct control *c, bool is_starting)
{
    c->server.is_starting = is_starting;
}
