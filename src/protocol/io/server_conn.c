/* One connection of the rollcall protocol.
 *
 * Complete requests run directly from the read buffer, without copying. Writes become core events, and their replies
 * are sent together at the end of the event loop iteration. An idle connection holds almost no buffer memory.
 *
 * The server stops reading from a connection, so that TCP applies backpressure, while:
 * - a read command waits for the connection's earlier writes, which it must observe;
 * - a CONSISTENT read waits for this node to catch up with the cluster;
 * - REPLY_FIFO_MAX requests are outstanding, or CONN_OUTPUT_SOFT bytes are unsent;
 * - the iteration's time budget for requests is used up.
 *
 * Processing resumes in a later iteration (conn_resume), never within the flush that unblocked it.
 *
 * After a framing error, the server sends an error and closes the connection. It lingers until the client stops
 * sending, because closing with unread data would reset the connection and lose the error. A connection is also dropped
 * if memory runs out, or if its watch falls behind the change log. */
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/log.h"
#include "net/acl.h"
#include "protocol/io/server_private.h"
#include "protocol/listing.h"

#define AUTH_QUIET_MS   1000 /* minimum interval between log lines about failed authentication */
#define UNKNOWN_MAX     4096 /* request size limit before authentication; enough for AUTH or HELLO */
#define LOOK_EVERY      32   /* check the time budget after this many requests, and after each read command */
#define ERROR_ROOM      1024 /* extra output bytes for the error that replaces an oversized reply */
#define WRITE_REPLY_MAX 320  /* maximum size of the reply to a write command, in bytes */

static void on_ready(struct ev_loop *loop, ev_io *io, int events);

/* Records the client's IP address, from which PICK determines its region. */
static void note_address(struct command_client *client, int fd)
{
    struct sockaddr_storage peer = {0};
    socklen_t len = sizeof(peer);

    if (getpeername(fd, (struct sockaddr *)&peer, &len) != 0 ||
        (peer.ss_family != AF_INET && peer.ss_family != AF_INET6))
        return;
    struct cookie_client from = acl_client(&peer, NULL);
    memcpy(client->address, from.address, from.len);
    client->address_len = (uint8_t)from.len;
}

struct conn *conn_new(struct control *control, int fd, uint32_t seat)
{
    struct conn *c = calloc(1, sizeof(*c));

    if (c == NULL)
        return NULL;
    c->control = control;
    c->seat = seat;
    list_init(&c->touched);
    list_init(&c->resuming);
    list_init(&c->watching);
    list_init(&c->closing);
    list_init(&c->unknown);
    if (control->server.password != NULL)
        list_push(&control->unknown, &c->unknown);
    buf_init(&c->in, 0);
    buf_init(&c->out, control->limits.output_max + CONTROL_OUTPUT_SOFT);
    reply_fifo_init(&c->owed);
    command_client_init(&c->client, ++control->last_client);
    note_address(&c->client, fd);
    ev_io_init(&c->io, on_ready, fd, EV_READ);
    ev_io_start(control->loop, &c->io);
    return c;
}

void conn_free(struct conn *c)
{
    list_remove(&c->touched);
    list_remove(&c->resuming);
    list_remove(&c->watching);
    list_remove(&c->closing);
    list_remove(&c->unknown);
    ev_io_stop(c->control->loop, &c->io);
    close(c->io.fd);
    buf_fini(&c->in);
    buf_fini(&c->out);
    reply_fifo_fini(&c->owed);
    command_client_fini(&c->client);
    free(c);
}

void conn_touch(struct conn *c)
{
    if (list_is_empty(&c->touched))
        list_push(&c->control->touched, &c->touched);
}

const char *conn_peer(const struct conn *c, char out[CONN_PEER_MAX])
{
    struct sockaddr_storage addr;
    socklen_t len = sizeof(addr);
    char host[48], port[8];

    if (getpeername(c->io.fd, (struct sockaddr *)&addr, &len) != 0 || addr.ss_family == AF_UNIX ||
        getnameinfo((struct sockaddr *)&addr, len, host, sizeof(host), port, sizeof(port),
                    NI_NUMERICHOST | NI_NUMERICSERV) != 0)
        return strcpy(out, "unix");
    (void)snprintf(out, CONN_PEER_MAX, addr.ss_family == AF_INET6 ? "[%s]:%s" : "%s:%s", host, port);
    return out;
}

/* Discards all output and closes the connection at the next flush, because replies would be missing or misordered. */
static void doom(struct conn *c)
{
    buf_reset(&c->out);
    c->sent = 0;
    reply_fifo_fini(&c->owed);
    c->n_passed = 0;
    listing_free(c->client.listing);
    c->client.listing = NULL;
    c->is_ending = c->is_eof = true;
    c->has_frames = false;
    conn_touch(c);
}

/* ── requests ── */

/* If the reply that starts at offset `mark` overflowed the buffer, replaces it with an error reply. */
static void settle_reply(struct conn *c, struct buf *out, size_t mark)
{
    struct resp_writer w = conn_writer(c, out);

    if (!out->failed)
        return;
    out->len = mark;
    out->failed = false;
    out->limit += ERROR_ROOM;
    resp_error(&w, err_word(ERR_LIMIT), "the reply exceeds the output buffer limit (output_max)");
    out->limit -= ERROR_ROOM;
}

/* Returns the buffer for an immediate reply: the output, or a scratch buffer if earlier replies are still pending. */
static struct buf *reply_begin(struct conn *c, size_t *mark)
{
    struct buf *out = reply_fifo_is_empty(&c->owed) ? &c->out : &c->control->aside;

    if (out == &c->control->aside) {
        buf_reset(out);
        out->limit = c->control->limits.output_max;
    }
    *mark = out->len;
    return out;
}

static void reply_end(struct conn *c, struct buf *out, size_t mark)
{
    settle_reply(c, out, mark);
    if (out->failed || (out != &c->out && reply_fifo_push_ready(&c->owed, out->data, out->len) != 0))
        doom(c);
    conn_touch(c);
}

static void reply_error(struct conn *c, const struct err *e)
{
    size_t mark;
    struct buf *out = reply_begin(c, &mark);
    struct resp_writer w = conn_writer(c, out);

    resp_error(&w, err_word(e->code), e->text);
    reply_end(c, out, mark);
}

/* Submits the batched renewals to the core. Call before submitting any other event, to preserve request order. */
static void run_renewals(struct control *control)
{
    size_t n = control->n_renewals;

    control->n_renewals = 0;
    if (n > 0)
        core_renewals(control->core, control->renewals, n, control->server.time);
}

/* Reserves a position in the reply queue. A proxied request uses the peer's number instead. Returns 0 or ERR_NOMEM. */
static int owe_reply(struct conn *c, const struct event *ev, uint32_t *seq)
{
    if (!ev->is_passed)
        return reply_fifo_push(&c->owed, ev->type, seq);
    *seq = (uint32_t)ev->request;
    c->n_passed++;
    return 0;
}

static uint64_t request_number(const struct conn *c, uint32_t seq)
{
    return c->control->request_tag | ((uint64_t)c->seat << (GENERATION_BITS + REPLY_SEQ_BITS)) |
           ((uint64_t)c->control->seats[c->seat].generation << REPLY_SEQ_BITS) | seq;
}

static void run_event(struct conn *c, struct event *ev)
{
    struct control *control = c->control;
    uint32_t seq;

    if (ev->type != EVENT_RENEW || control->n_renewals == CONTROL_RENEWALS)
        run_renewals(control);
    if (owe_reply(c, ev, &seq) != 0) {
        doom(c);
    } else {
        ev->request = request_number(c, seq);
        if (ev->type == EVENT_RENEW)
            control->renewals[control->n_renewals++] = *ev; /* a plain copy is safe: RENEW holds no references */
        else
            core_event(control->core, ev, control->server.time);
    }
    command_event_release(ev);
}

/* Starts NOTIFY TEST. The reply arrives through conn_reply_with, possibly seconds later. */
static void run_test(struct conn *c, const char *name)
{
    const struct command_notifiers *n = c->control->server.notifiers;
    uint32_t seq;

    if (reply_fifo_push(&c->owed, EVENT_SYNC, &seq) != 0)
        doom(c);
    else
        n->test(n->arg, name, request_number(c, seq));
}

/* Logs at most one failure per second, so that an unauthenticated client cannot fill the disk. */
static void log_auth_failure(struct conn *c)
{
    struct control *control = c->control;
    uint64_t now_ms = control->server.time->mono_ms;
    char peer[CONN_PEER_MAX];

    if (c->client.auth_failures == c->auth_failures)
        return;
    control->counts.auth_failures++;
    c->auth_failures = c->client.auth_failures;
    if (now_ms < control->auth_quiet_until_ms)
        return;
    control->auth_quiet_until_ms = now_ms + AUTH_QUIET_MS;
    log_event(LOG_LEVEL_WARN, "auth_failed", "client", conn_peer(c, peer), "count",
              LOG_NUM((long long)control->counts.auth_failures), NULL);
}

/* Updates the server's list of watchers after a request has started, replaced or ended a watch. */
static void follow_watch(struct conn *c)
{
    struct control *control = c->control;
    bool is_listed = !list_is_empty(&c->watching);

    if (c->client.watch != NULL && !is_listed) {
        list_push(&control->watching, &c->watching);
        control->n_watching++;
    } else if (c->client.watch == NULL && is_listed) {
        list_remove(&c->watching);
        control->n_watching--;
    }
}

static void run_request(struct conn *c, const struct command *cmd, const struct resp_request *rq)
{
    size_t mark;
    struct buf *out = reply_begin(c, &mark);
    struct watch *watch = c->client.watch;
    struct command_call call;
    enum command_outcome outcome;

    call.server = &c->control->server;
    call.client = &c->client;
    call.argv = rq->args;
    call.argc = rq->n;
    call.reply = conn_writer(c, out);
    c->control->counts.requests++;
    outcome = command_run(cmd, &call);
    if (outcome == COMMAND_EVENT) {
        run_event(c, &call.event);
        return;
    }
    if (outcome == COMMAND_TEST) {
        run_test(c, call.argv[2].text);
        return;
    }
    reply_end(c, out, mark);
    c->is_ending |= outcome == COMMAND_CLOSE;
    log_auth_failure(c);
    if (c->client.is_authenticated || c->client.is_node)
        list_remove(&c->unknown);
    if (c->client.watch != watch)
        follow_watch(c);
    if (c->client.watch != watch || c->client.listing != NULL)
        conn_follow_streams(c);
}

/* Returns true if the server is paused, or the connection has too many outstanding requests or too much output. */
static bool must_wait(const struct conn *c)
{
    uint32_t n = reply_fifo_len(&c->owed) + c->n_passed;

    return c->control->is_paused || n >= REPLY_FIFO_MAX || c->client.listing != NULL ||
           conn_unsent(c) + c->owed.kept > CONTROL_OUTPUT_SOFT ||
           (size_t)n * WRITE_REPLY_MAX > c->control->limits.output_max;
}

/* After a framing error the start of the next request is unknown, so the connection must close. */
static void lose_framing(struct conn *c)
{
    c->control->counts.framing_errors++;
    c->is_ending = true;
}

/* Returns true if a read command must wait for the replies to earlier requests. A CONSISTENT read then submits an
 * EVENT_SYNC and waits for that too. */
static bool must_wait_for_replies(struct conn *c, const struct command *cmd, const struct resp_request *rq)
{
    if (cmd == NULL || (cmd->flags & COMMAND_READS) == 0)
        return false;
    const struct command_call call = {
        .server = &c->control->server, .client = &c->client, .argv = rq->args, .argc = rq->n};
    if (reply_fifo_is_empty(&c->owed) && c->sync == SYNC_NONE && command_is_consistent(cmd, &call)) {
        struct event ev = {.type = EVENT_SYNC};
        c->sync = SYNC_ASKED;
        run_event(c, &ev);
    }
    return !reply_fifo_is_empty(&c->owed);
}

/* Resets the sync state. Returns false if a CONSISTENT read failed to sync; the error reply is already written. */
static bool has_synced(struct conn *c)
{
    bool has = c->sync != SYNC_FAILED;

    c->sync = SYNC_NONE;
    return has;
}

/* Returns the request size limit, which is lower before authentication to bound memory use. */
static size_t request_max(const struct conn *c)
{
    size_t max = c->control->limits.line_max;

    return list_is_empty(&c->unknown) || max < UNKNOWN_MAX ? max : UNKNOWN_MAX;
}

/* Parses and runs requests, and returns the bytes consumed. The caller must submit the remaining batched renewals. */
static size_t take_requests(struct conn *c, char *data, size_t len)
{
    struct resp_request *rq = &c->control->request;
    size_t at = 0, n = 0;
    bool looks = false; /* the first request always runs, regardless of the time budget */

    c->is_waiting = c->waits_for_replies = false;
    while (at < len && !c->is_ending) {
        const struct command *cmd = NULL;
        struct err e;
        int r;

        if (must_wait(c) || (looks && control_is_over(c->control))) {
            c->is_waiting = true;
            return at;
        }
        r = resp_parse(&c->progress, data + at, len - at, request_max(c), rq, &e);
        if (r == ERR_MORE)
            return at;
        if (r == 0 && rq->n > 0) {
            cmd = command_find(&rq->args[0]);
            if (must_wait_for_replies(c, cmd, rq)) {
                c->is_waiting = c->waits_for_replies = true;
                return at;
            }
            r = resp_terminate(rq, command_takes_text(cmd), &e);
            if (r == 0 && has_synced(c))
                run_request(c, cmd, rq);
            if (rq->is_inline)
                run_renewals(c->control); /* the next inline request would overwrite the arguments */
        }
        if (r != 0)
            reply_error(c, &e);
        if (r != 0 && rq->consumed == 0)
            lose_framing(c);
        at += rq->consumed;
        c->control->has_run = true;
        looks = ++n % LOOK_EVERY == 0 || (cmd != NULL && (cmd->flags & COMMAND_READS) != 0);
    }
    return c->is_ending ? len : at;
}

/* Runs the requests in data[0..len). Returns the number of bytes consumed. */
static size_t run_requests(struct conn *c, char *data, size_t len)
{
    size_t done = take_requests(c, data, len);

    run_renewals(c->control);
    return done;
}

/* ── reading ── */

/* Runs the requests in the connection's input buffer, and frees the buffer once it is empty. */
static void run_kept(struct conn *c)
{
    size_t done = run_requests(c, (char *)c->in.data, c->in.len);

    if (done == c->in.len)
        buf_fini(&c->in);
    else
        buf_consume(&c->in, done);
}

static void take_bytes(struct conn *c, char *data, size_t len)
{
    bool has_kept = c->in.len > 0, is_over = control_is_over(c->control);
    size_t done = has_kept || is_over ? 0 : run_requests(c, data, len);

    if (done == len)
        return;
    buf_append(&c->in, data + done, len - done);
    if (c->in.failed)
        doom(c);
    else if (is_over)
        c->is_waiting = true;
    else if (has_kept)
        run_kept(c);
}

void conn_finish(struct conn *c)
{
    buf_fini(&c->in);
    c->is_waiting = false;
    c->is_ending = true;
    conn_touch(c);
}

void conn_resume(struct conn *c)
{
    run_kept(c);
    conn_touch(c);
}

static void on_ready(struct ev_loop *loop, ev_io *io, int events)
{
    struct conn *c = CONTAINER_OF(io, struct conn, io);
    struct control *control = c->control;
    ssize_t n;

    conn_touch(c);
    if ((events & EV_READ) == 0)
        return;
    n = recv(io->fd, control->read_buffer, sizeof(control->read_buffer), 0);
    if (n > 0 && !c->is_ending)
        take_bytes(c, control->read_buffer, (size_t)n);
    else if (n == 0)
        c->is_eof = true;
    else if (n < 0 && errno != EAGAIN && errno != EINTR)
        doom(c);
}

/* ── replies ── */

void conn_reply(struct conn *c, uint32_t seq, const struct effect *reply)
{
    struct resp_writer w = conn_writer(c, &c->out);

    if (c->n_passed > 0) {
        c->n_passed--;
        command_pass_reply(seq, reply, &w);
        if (c->out.failed)
            doom(c);
        conn_touch(c);
        return;
    }
    if (c->sync == SYNC_ASKED) /* the sync is the only outstanding request, so this is its reply */
        c->sync = reply->u.reply.code == 0 ? SYNC_DONE : SYNC_FAILED;
    if (reply_fifo_fill(&c->owed, seq, reply, &w) != 0 || c->out.failed)
        doom(c);
    conn_touch(c);
}

void conn_answer(struct conn *c, uint32_t seq, void (*write)(struct resp_writer *w, const void *arg), const void *arg)
{
    struct buf text;
    struct resp_writer w = conn_writer(c, &text), out = conn_writer(c, &c->out);

    buf_init(&text, c->control->limits.output_max);
    write(&w, arg);
    if (text.failed || reply_fifo_fill_ready(&c->owed, seq, text.data, text.len, &out) != 0 || c->out.failed)
        doom(c);
    buf_fini(&text);
    conn_touch(c);
}

static void want_events(struct conn *c)
{
    bool is_lingering = !list_is_empty(&c->closing);
    bool reads = !c->is_eof && !c->is_waiting && (!c->is_ending || is_lingering);
    int events = (reads ? EV_READ : 0) | (conn_unsent(c) > 0 ? EV_WRITE : 0);

    if (events == (c->io.events & (EV_READ | EV_WRITE)) && (events == 0) == !ev_is_active(&c->io))
        return;
    ev_io_stop(c->control->loop, &c->io);
    ev_io_set(&c->io, c->io.fd, events);
    if (events != 0)
        ev_io_start(c->control->loop, &c->io);
}

/* Called once all output is sent. Closes the connection, or lets it linger until the client stops sending. */
static void end(struct conn *c)
{
    struct control *control = c->control;

    if (c->is_eof || shutdown(c->io.fd, SHUT_WR) != 0) {
        control_release(c);
        return;
    }
    if (list_is_empty(&c->closing)) {
        c->linger_until_ms = control->server.time->mono_ms + CONTROL_LINGER_MS;
        list_push(&control->lingering, &c->closing);
        buf_fini(&c->in);
        buf_fini(&c->out);
        control_linger(control);
    }
    want_events(c);
}

void conn_flush(struct conn *c)
{
    if (!conn_write(c)) {
        control_release(c);
        return;
    }
    if (c->is_waiting && !must_wait(c) && list_is_empty(&c->resuming) &&
        (reply_fifo_is_empty(&c->owed) || !c->waits_for_replies)) {
        list_push(&c->control->resuming, &c->resuming);
        control_again(c->control);
    }
    if (conn_unsent(c) == 0 && reply_fifo_is_empty(&c->owed) && c->n_passed == 0 && c->client.listing == NULL &&
        (c->is_ending || (c->is_eof && !c->is_waiting))) {
        end(c);
        return;
    }
    if (c->has_frames && conn_unsent(c) < CONTROL_OUTPUT_SOFT) {
        conn_touch(c);
        control_again(c->control);
    }
    want_events(c);
}
