/* One connection of the rollcall protocol.
 *
 * Complete requests run directly from the read buffer, without copying. Writes become core events, and their replies
 * are sent together at the end of the event loop iteration. An idle connection holds almost no buffer memory.
 *
 * The server stops reading from a connection, so that TCP applies backpressure, while:
 * - a read command waits for the connection's earlier writes, which it must observe;
 * - a CONSISTENT read waits for this node to catch up with the cluster;
 * - REPLY_FIFO_MAX requests are outstanding, or CONN_OUTPUT_SOFT bytes are unsent;
 * - its next requests wait for their turn (sys/slices.h).
 *
 * Processing resumes in a later iteration, never within the flush that unblocked it.
 *
 * After a framing error, the server sends an error and closes the connection. It lingers until the client stops
 * sending, because closing with unread data would reset the connection and lose the error. A connection is also dropped
 * if memory runs out, or if its watch falls behind the change log. */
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

#define AUTH_LOG_MS    1000 /* minimum interval between log lines about failed authentication */
#define PRE_AUTH_MAX   4096 /* request size limit before authentication; enough for AUTH or HELLO */
#define SLICE_REQUESTS 32   /* requests per slice; a read command ends the slice */
#define ERROR_ROOM     1024 /* extra output bytes for the error that replaces an oversized reply */

static void on_ready(struct ev_loop *loop, ev_io *io, int events);
static void on_resume(struct slice *slice);

/* Records the client's IP address, from which PICK determines its region. */
static void record_address(struct command_client *client, int fd)
{
    struct sockaddr_storage peer = {0};
    socklen_t len = sizeof(peer);

    if (getpeername(fd, (struct sockaddr *)&peer, &len) != 0)
        return;
    if (peer.ss_family != AF_INET && peer.ss_family != AF_INET6)
        return;
    struct cookie_client from = acl_client(&peer, NULL);
    memcpy(client->address, from.address, from.len);
    client->address_len = (uint8_t)from.len;
}

struct conn *conn_new(struct protocol_server *server, int fd, uint32_t slot)
{
    struct conn *c = calloc(1, sizeof(*c));

    if (c == NULL)
        return NULL;
    c->server = server;
    c->slot = slot;
    list_init(&c->dirty);
    list_init(&c->watching);
    list_init(&c->closing);
    buf_init(&c->in, 0);
    buf_init(&c->out, PROTOCOL_REPLY_MAX + CONN_OUTPUT_SOFT);
    reply_fifo_init(&c->pending);
    command_client_init(&c->client, ++server->last_client);
    record_address(&c->client, fd);
    acl_identify(fd, &c->client.access);
    access_login(&c->client.access, server->shared.tokens, NULL);
    ev_io_init(&c->io, on_ready, fd, EV_READ);
    ev_io_start(server->loop, &c->io);
    return c;
}

void conn_free(struct conn *c)
{
    list_remove(&c->dirty);
    slice_cancel(&c->resuming);
    slice_cancel(&c->writing);
    list_remove(&c->watching);
    list_remove(&c->closing);
    admission_remove(&c->server->admission, &c->admission);
    handshake_cancel(&c->handshake);
    tls_close(c->tls);
    ev_io_stop(c->server->loop, &c->io);
    close(c->io.fd);
    buf_fini(&c->in);
    buf_fini(&c->out);
    reply_fifo_fini(&c->pending);
    command_client_fini(&c->client);
    free(c);
}

void conn_mark_dirty(struct conn *c)
{
    if (list_is_empty(&c->dirty))
        list_push(&c->server->dirty, &c->dirty);
}

const char *conn_peer(const struct conn *c, char out[CONN_PEER_MAX])
{
    struct sockaddr_storage addr;
    socklen_t len = sizeof(addr);
    char host[48], port[8];

    strcpy(out, "unix");
    int rc = getpeername(c->io.fd, (struct sockaddr *)&addr, &len);
    if (rc != 0 || addr.ss_family == AF_UNIX)
        return out;
    rc = getnameinfo((struct sockaddr *)&addr, len, host, sizeof(host), port, sizeof(port),
                     NI_NUMERICHOST | NI_NUMERICSERV);
    if (rc == 0)
        (void)snprintf(out, CONN_PEER_MAX, addr.ss_family == AF_INET6 ? "[%s]:%s" : "%s:%s", host, port);
    return out;
}

/* Discards all output and closes the connection at the next flush, because replies would be missing or misordered. */
static void conn_abort(struct conn *c)
{
    buf_reset(&c->out);
    c->sent = 0;
    reply_fifo_fini(&c->pending);
    c->n_proxied = 0;
    listing_free(c->client.listing);
    c->client.listing = NULL;
    c->is_ending = true;
    c->is_eof = true;
    c->has_more_output = false;
    conn_mark_dirty(c);
}

void conn_reauthorize(struct conn *c)
{
    bool has_same_rights = access_reload(&c->client.access, c->server->shared.tokens);

    if (has_same_rights || c->client.is_node)
        return;
    c->has_written = false;
    admission_demote(&c->server->admission, &c->admission);
    if (conn_is_streaming(c))
        conn_abort(c);
}

/* ── requests ── */

/* If the reply that starts at offset `mark` overflowed the buffer, replaces it with an error reply. */
static void replace_oversized_reply(struct conn *c, struct buf *out, size_t mark)
{
    struct resp_writer w = conn_writer(c, out);

    if (!out->failed)
        return;
    out->len = mark;
    out->failed = false;
    out->limit += ERROR_ROOM; /* The error must fit even if earlier replies fill the buffer. */
    resp_error(&w, err_prefix(ERR_LIMIT), "the reply exceeds the output buffer limit of 8 MiB");
    out->limit -= ERROR_ROOM;
}

/* Returns the buffer for an immediate reply: the output, or a scratch buffer if earlier replies are still pending. Sets
 * *mark to the offset at which the reply starts. */
static struct buf *reply_begin(struct conn *c, size_t *mark)
{
    struct buf *out = reply_fifo_is_empty(&c->pending) ? &c->out : &c->server->scratch;

    if (out == &c->server->scratch) {
        buf_reset(out);
        out->limit = PROTOCOL_REPLY_MAX;
    }
    *mark = out->len;
    return out;
}

/* Completes the reply that starts at offset `mark` of the buffer from reply_begin. A reply in the scratch buffer is
 * queued behind the pending ones. Schedules a flush, and aborts the connection if memory runs out. */
static void reply_end(struct conn *c, struct buf *out, size_t mark)
{
    bool must_queue = out != &c->out;

    replace_oversized_reply(c, out, mark);
    if (out->failed) {
        conn_abort(c);
    } else if (must_queue) {
        if (reply_fifo_push_ready(&c->pending, out->data, out->len) != 0)
            conn_abort(c);
    }
    conn_mark_dirty(c);
}

static void reply_error(struct conn *c, const struct err *e)
{
    size_t mark;
    struct buf *out = reply_begin(c, &mark);
    struct resp_writer w = conn_writer(c, out);

    resp_error(&w, err_prefix(e->code), e->text);
    reply_end(c, out, mark);
}

/* Submits the batched renewals to the core. Call before submitting any other event, to preserve request order. */
static void run_renewals(struct protocol_server *server)
{
    size_t n = server->n_renewals;

    server->n_renewals = 0;
    if (n > 0)
        core_renewals(server->core, server->renewals, n, server->shared.time);
}

/* Reserves a position in the reply queue and sets *seq to it. A proxied request is only counted, and *seq becomes the
 * peer's request number. Returns 0 or ERR_NOMEM. */
static int reserve_reply(struct conn *c, const struct event *ev, uint32_t *seq)
{
    if (!ev->is_proxied)
        return reply_fifo_push(&c->pending, ev->type, seq);
    *seq = (uint32_t)ev->request;
    c->n_proxied++;
    return 0;
}

/* Returns the request ID for the core, which encodes the connection's slot, its generation and `seq`. */
static uint64_t request_number(const struct conn *c, uint32_t seq)
{
    return c->server->request_tag | ((uint64_t)c->slot << (GENERATION_BITS + REPLY_SEQ_BITS)) |
           ((uint64_t)c->server->slots[c->slot].generation << REPLY_SEQ_BITS) | seq;
}

/* Reserves the event's reply, submits the event to the core and releases its references. A renewal only joins the batch
 * for run_renewals; any other event submits that batch first. Aborts the connection if memory runs out. */
static void run_event(struct conn *c, struct event *ev)
{
    struct protocol_server *server = c->server;
    uint32_t seq;

    if (ev->type != EVENT_RENEW || server->n_renewals == RENEWAL_BATCH)
        run_renewals(server);
    if (reserve_reply(c, ev, &seq) != 0) {
        conn_abort(c);
    } else {
        ev->request = request_number(c, seq);
        if (ev->type == EVENT_RENEW)
            server->renewals[server->n_renewals++] = *ev; /* a plain copy is safe: RENEW holds no references */
        else
            core_event(server->core, ev, server->shared.time);
    }
    command_event_release(ev);
}

/* Starts NOTIFY TEST or FLUSH. The reply arrives through conn_reply_with, possibly seconds later. */
static void run_task(struct conn *c, enum command_outcome outcome, const struct command_call *call)
{
    const struct command_tasks *tasks = c->server->shared.tasks;
    uint32_t seq;

    if (reply_fifo_push(&c->pending, EVENT_SYNC, &seq) != 0) /* The type is unused, as the reply arrives encoded. */
        conn_abort(c);
    else if (outcome == COMMAND_TEST)
        tasks->test(tasks->arg, call->argv[2].text, request_number(c, seq));
    else
        tasks->flush(tasks->arg, &call->domain, c->client.access.actor, request_number(c, seq));
}

/* Counts an authentication failure if the last request caused one. Logs at most one failure per second for the whole
 * server, so that an unauthenticated client cannot fill the disk. */
static void count_auth_failure(struct conn *c)
{
    struct protocol_server *server = c->server;
    uint64_t now_ms = server->shared.time->mono_ms;
    char peer[CONN_PEER_MAX];

    if (c->client.auth_failures == c->auth_failures)
        return;
    server->counts.auth_failures++;
    c->auth_failures = c->client.auth_failures;
    if (now_ms < server->next_auth_log_ms)
        return;
    server->next_auth_log_ms = now_ms + AUTH_LOG_MS;
    log_event(LOG_LEVEL_WARN, "auth_failed", "client", conn_peer(c, peer), "count",
              LOG_NUM((long long)server->counts.auth_failures), NULL);
}

/* Updates the server's list of watchers after a request has started, replaced or ended a watch. */
static void update_watchers(struct conn *c)
{
    struct protocol_server *server = c->server;
    bool is_listed = !list_is_empty(&c->watching);

    if (c->client.watch != NULL && !is_listed) {
        list_push(&server->watching, &c->watching);
        server->n_watching++;
    } else if (c->client.watch == NULL && is_listed) {
        list_remove(&c->watching);
        server->n_watching--;
    }
}

/* Runs one command, which is NULL if unknown, and acts on its outcome: submits its event, starts its task, or
 * queues its reply. After a reply, also updates the connection's state for QUIT, a changed watch or a long listing. */
static void run_request(struct conn *c, const struct command *cmd, const struct resp_request *rq)
{
    size_t mark;
    struct buf *out = reply_begin(c, &mark);
    struct watch *watch = c->client.watch;
    struct command_call call;
    enum command_outcome outcome;

    call.server = &c->server->shared;
    call.client = &c->client;
    call.argv = rq->args;
    call.argc = rq->n;
    call.reply = conn_writer(c, out);
    c->server->counts.requests++;
    outcome = command_run(cmd, &call);
    if (outcome == COMMAND_EVENT) {
        c->has_written = true;
        run_event(c, &call.event);
        return;
    }
    if (outcome == COMMAND_TEST || outcome == COMMAND_FLUSH) {
        run_task(c, outcome, &call);
        return;
    }
    reply_end(c, out, mark);
    if (outcome == COMMAND_CLOSE)
        c->is_ending = true;
    if (outcome == COMMAND_SILENCED) {
        const struct actor_fields by = actor_split(c->client.access.actor);
        log_event(LOG_LEVEL_INFO, "silenced", "service", call.argv[1].text, "duration", call.argv[2].text,
                  ACTOR_LOG(by), NULL);
    }
    count_auth_failure(c);
    if (c->client.watch != watch)
        update_watchers(c);
    if (c->client.watch != watch || c->client.listing != NULL)
        c->has_more_output = conn_is_streaming(c);
}

/* Returns true if the server is paused, or the connection has too many outstanding requests or too much output. */
static bool is_input_blocked(const struct conn *c)
{
    bool has_too_many_requests = reply_fifo_len(&c->pending) + c->n_proxied >= REPLY_FIFO_MAX;
    bool has_too_much_output = c->client.listing != NULL || conn_unsent(c) + c->pending.buffered > CONN_OUTPUT_SOFT;

    return c->server->is_paused || has_too_many_requests || has_too_much_output;
}

/* After a framing error the start of the next request is unknown, so the connection must close. */
static void end_after_framing_error(struct conn *c)
{
    c->server->counts.framing_errors++;
    c->is_ending = true;
}

/* Returns true if a COMMAND_READS command must wait for pending replies. When none is pending, a command that needs a
 * current registry (command_must_sync) first submits an EVENT_SYNC here, and waits for its reply too. */
static bool hold_back_read(struct conn *c, const struct command *cmd, const struct resp_request *rq)
{
    if (cmd == NULL || (cmd->flags & COMMAND_READS) == 0)
        return false;
    const struct command_call call = {
        .server = &c->server->shared, .client = &c->client, .argv = rq->args, .argc = rq->n};
    if (reply_fifo_is_empty(&c->pending) && c->sync == SYNC_NONE && command_must_sync(cmd, &call)) {
        struct event ev = {.type = EVENT_SYNC};
        c->sync = SYNC_REQUESTED;
        run_event(c, &ev);
    }
    return !reply_fifo_is_empty(&c->pending);
}

/* Resets the sync state. Returns false if a CONSISTENT read failed to sync; the error reply is already written. */
static bool finish_sync(struct conn *c)
{
    bool is_synced = c->sync != SYNC_FAILED;

    c->sync = SYNC_NONE;
    return is_synced;
}

/* Returns the request size limit, which is lower before authentication to bound memory use. */
static size_t request_max(const struct conn *c)
{
    bool is_authenticated = c->client.access.token != NULL || c->client.is_node;
    return is_authenticated ? PROTOCOL_REQUEST_MAX : PRE_AUTH_MAX;
}

/* The requests of one connection that run in one go. */
struct request_run {
    size_t n_requests; /* parsed so far */
    unsigned credit;   /* requests left in the current slice */
};

/* Shares the event loop among clients. Requests run in slices of SLICE_REQUESTS, and a read uses up its slice. Returns
 * true if this request may run now, or false after queueing the connection because the time budget allows no new slice.
 * Renewals and check results among the first SLICE_REQUESTS requests always run. */
static bool take_turn(struct conn *c, const struct command *cmd, struct request_run *run)
{
    unsigned flags = cmd != NULL ? cmd->flags : 0;

    if ((flags & COMMAND_URGENT) != 0 && run->n_requests < SLICE_REQUESTS)
        return true;
    if (run->credit == 0) {
        if (!slices_admit(c->server->requests)) {
            slices_defer(c->server->requests, &c->resuming, on_resume, c->admission.source);
            return false;
        }
        run->credit = SLICE_REQUESTS;
    }
    if ((flags & COMMAND_READS) != 0)
        run->credit = 0;
    else
        run->credit--;
    return true;
}

/* Reports an invalid request. One of unknown length closes the connection. */
static void reject_request(struct conn *c, const struct resp_request *rq, const struct err *e)
{
    reply_error(c, e);
    if (rq->consumed == 0)
        end_after_framing_error(c);
}

/* Runs a parsed request that is not empty, or replies with an error. Returns false if it must wait for earlier replies
 * or for its turn; it is then parsed again later. */
static bool try_request(struct conn *c, struct resp_request *rq, struct request_run *run)
{
    const struct command *cmd = command_find(&rq->args[0]);
    struct err e;

    c->waits_for_replies = hold_back_read(c, cmd, rq);
    if (c->waits_for_replies)
        return false;
    if (!take_turn(c, cmd, run))
        return false;
    if (resp_terminate(rq, command_takes_text(cmd), &e) != 0)
        reject_request(c, rq, &e);
    else if (finish_sync(c))
        run_request(c, cmd, rq);
    if (rq->is_inline)
        run_renewals(c->server); /* the next inline request would overwrite the arguments */
    return true;
}

/* Runs the requests in data[0..len) until one is incomplete or must wait (c->is_waiting). Returns the bytes consumed,
 * which is `len` if the connection is ending. `has_turn` grants the first slice without consulting the time budget. The
 * caller must submit the remaining batched renewals. */
static size_t process_requests(struct conn *c, char *data, size_t len, bool has_turn)
{
    struct resp_request *rq = &c->server->request;
    struct request_run run = {.credit = has_turn ? SLICE_REQUESTS : 0};
    size_t at = 0;

    c->is_waiting = false;
    c->waits_for_replies = false;
    for (; at < len && !c->is_ending; run.n_requests++) {
        struct err e;

        c->is_waiting = is_input_blocked(c);
        if (c->is_waiting)
            return at;
        int rc = resp_parse(&c->progress, data + at, len - at, request_max(c), rq, &e);
        if (rc == ERR_MORE)
            return at;
        if (rc != 0) {
            reject_request(c, rq, &e);
        } else if (rq->n > 0) {
            c->is_waiting = !try_request(c, rq, &run);
            if (c->is_waiting)
                return at;
        }
        at += rq->consumed;
    }
    return c->is_ending ? len : at;
}

/* Tells the admission control how valuable the connection is. One without any rights stays the first to be evicted. */
static void update_rank(struct conn *c)
{
    const struct access_client *client = &c->client.access;
    struct admission *admission = &c->server->admission;

    if (c->client.is_node)
        admission_use(admission, &c->admission, RANK_TRUSTED, "cluster nodes");
    else if (access_is_authenticated(client))
        admission_use(admission, &c->admission, RANK_TRUSTED, access_name(client));
    else if (access_allows(client, RIGHT_ANY, NULL))
        admission_use(admission, &c->admission, c->has_written ? RANK_TRUSTED : RANK_READER, NULL);
}

/* Runs the requests in data[0..len) as far as possible, submits their batched renewals, and updates the connection's
 * eviction rank. Returns the number of bytes consumed. */
static size_t run_requests(struct conn *c, char *data, size_t len, bool has_turn)
{
    size_t done = process_requests(c, data, len, has_turn);

    run_renewals(c->server);
    if (done > 0)
        update_rank(c);
    return done;
}

/* ── reading ── */

/* Runs the requests in the connection's input buffer, and frees the buffer once it is empty. */
static void run_buffered(struct conn *c, bool has_turn)
{
    size_t done = run_requests(c, (char *)c->in.data, c->in.len, has_turn);

    if (done == c->in.len)
        buf_fini(&c->in);
    else
        buf_consume(&c->in, done);
}

/* Runs newly received requests from the shared read buffer if possible, and keeps the rest in the connection's own. */
static void handle_input(struct conn *c, char *data, size_t len)
{
    bool has_buffered = c->in.len > 0;
    size_t done = 0;

    if (!has_buffered)
        done = run_requests(c, data, len, false);
    if (done == len)
        return;
    buf_append(&c->in, data + done, len - done);
    if (c->in.failed)
        conn_abort(c);
    else if (has_buffered)
        run_buffered(c, false);
}

void conn_finish(struct conn *c)
{
    buf_fini(&c->in);
    c->is_waiting = false;
    c->is_ending = true;
    conn_mark_dirty(c);
}

void conn_refuse(struct conn *c, const char *reply)
{
    buf_puts(&c->out, reply);
    conn_finish(c);
}

/* Called when it is the connection's turn to run the requests that it has buffered. */
static void on_resume(struct slice *slice)
{
    struct conn *c = CONTAINER_OF(slice, struct conn, resuming);

    run_buffered(c, true);
    conn_mark_dirty(c);
}

/* Called when the socket is readable or writable. Schedules a flush, which does the writing, and reads and runs
 * requests. An ending connection discards its input. May free the connection. */
static void on_ready(struct ev_loop *loop, ev_io *io, int events)
{
    struct conn *c = CONTAINER_OF(io, struct conn, io);
    struct protocol_server *server = c->server;
    ssize_t n;

    conn_mark_dirty(c);
    if ((events & EV_READ) == 0)
        return;
    bool is_first_byte = !c->is_cleartext && c->tls == NULL && !c->is_ending;
    if (is_first_byte) {
        if (!conn_detect_tls(c))
            return;
    }
    /* The buffer holds a whole TLS record, so no input remains in OpenSSL, where the event loop would miss it. */
    n = transport_read(io->fd, c->tls, server->read_buffer, sizeof(server->read_buffer), NULL);
    if (n > 0 && !c->is_ending)
        handle_input(c, server->read_buffer, (size_t)n);
    else if (n == ERR_MORE) /* transport_read reports the end of the input this way. */
        c->is_eof = true;
    else if (n < 0)
        conn_abort(c);
}

/* ── replies ── */

void conn_reply(struct conn *c, uint32_t seq, const struct effect *reply)
{
    struct resp_writer w = conn_writer(c, &c->out);

    if (c->n_proxied > 0) {
        c->n_proxied--;
        command_proxy_reply(seq, reply, &w);
        if (c->out.failed)
            conn_abort(c);
        conn_mark_dirty(c);
        return;
    }
    if (c->sync == SYNC_REQUESTED) /* the sync is the only outstanding request, so this is its reply */
        c->sync = reply->u.reply.code == 0 ? SYNC_DONE : SYNC_FAILED;
    int rc = reply_fifo_fill(&c->pending, seq, reply, &w);
    if (rc != 0 || c->out.failed)
        conn_abort(c);
    conn_mark_dirty(c);
}

void conn_reply_with(struct conn *c, uint32_t seq, void (*write)(struct resp_writer *w, const void *arg),
                     const void *arg)
{
    struct buf text;
    struct resp_writer w = conn_writer(c, &text);
    struct resp_writer out = conn_writer(c, &c->out);
    int rc = ERR_NOMEM;

    buf_init(&text, PROTOCOL_REPLY_MAX);
    write(&w, arg);
    if (!text.failed)
        rc = reply_fifo_fill_ready(&c->pending, seq, text.data, text.len, &out);
    if (rc != 0 || c->out.failed)
        conn_abort(c);
    buf_fini(&text);
    conn_mark_dirty(c);
}

/* Returns true if the socket should be read: for more requests, or to discard input while the connection lingers. */
static bool wants_input(const struct conn *c)
{
    bool is_lingering = !list_is_empty(&c->closing);

    if (handshake_is_waiting(&c->handshake) || c->is_eof || c->is_waiting)
        return false;
    return !c->is_ending || is_lingering;
}

/* Makes the event loop watch the socket for reading if input is wanted, and for writing if output is unsent. */
static void update_io_events(struct conn *c)
{
    int watched = ev_is_active(&c->io) ? c->io.events & (EV_READ | EV_WRITE) : 0;
    int wanted = 0;

    if (wants_input(c))
        wanted |= EV_READ;
    if (conn_unsent(c) > 0)
        wanted |= EV_WRITE;
    if (wanted == watched)
        return;
    ev_io_stop(c->server->loop, &c->io);
    ev_io_set(&c->io, c->io.fd, wanted);
    if (wanted != 0)
        ev_io_start(c->server->loop, &c->io);
}

/* Called once all output is sent. Ends TLS, and frees the connection if the client has stopped sending. Otherwise shuts
 * down the sending side and lets the connection linger, so that unread input does not cause a TCP reset. */
static void close_or_linger(struct conn *c)
{
    struct protocol_server *server = c->server;

    tls_close(c->tls);
    c->tls = NULL;
    bool was_in_handshake = handshake_cancel(&c->handshake);
    if (was_in_handshake || c->is_eof) {
        conn_release(c);
        return;
    }
    if (shutdown(c->io.fd, SHUT_WR) != 0) {
        conn_release(c);
        return;
    }
    if (list_is_empty(&c->closing)) {
        c->linger_until_ms = server->shared.time->mono_ms + CONN_LINGER_MS;
        list_push(&server->lingering, &c->closing);
        buf_fini(&c->in);
        buf_fini(&c->out);
        protocol_arm_linger(server);
    }
    update_io_events(c);
}

/* Called when it is the connection's turn to generate more of a listing or watch. May free the connection. */
static void on_write_turn(struct slice *slice)
{
    conn_flush(CONTAINER_OF(slice, struct conn, writing), true);
}

/* Returns true if buffered requests were waiting for something that has happened by now. */
static bool can_resume(const struct conn *c)
{
    if (!c->is_waiting || is_input_blocked(c))
        return false;
    return !c->waits_for_replies || reply_fifo_is_empty(&c->pending);
}

/* Returns true if the connection is ending, or the client has stopped sending, and all replies have been sent. */
static bool is_finished(const struct conn *c)
{
    bool has_open_requests = !reply_fifo_is_empty(&c->pending) || c->n_proxied > 0;

    if (has_open_requests || conn_unsent(c) > 0 || c->client.listing != NULL)
        return false;
    if (c->is_ending)
        return true;
    return c->is_eof && !c->is_waiting && !c->has_more_output;
}

void conn_flush(struct conn *c, bool has_turn)
{
    if (!conn_write(c, has_turn)) {
        conn_release(c);
        return;
    }
    if (can_resume(c))
        slices_defer(c->server->requests, &c->resuming, on_resume, c->admission.source);
    if (is_finished(c)) {
        close_or_linger(c);
        return;
    }
    if (c->has_more_output && conn_unsent(c) < CONN_OUTPUT_SOFT)
        slices_defer(c->server->output, &c->writing, on_write_turn, c->admission.source);
    update_io_events(c);
}
