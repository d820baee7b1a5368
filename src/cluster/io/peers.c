/* Connections to the other nodes of the cluster.
 *
 * The happy path is a stream of renewals: each takes a place in `questions`, whose index is the number that travels
 * with it, and is found by that when its answer comes. The introduction goes ahead of the first questions in the same
 * send; answers count only behind a right token.
 *
 * What can go wrong:
 * - Nobody listens, or the connection breaks: all that was asked ends at once, unanswered. Whether it was done does not
 *   matter, because renewals may be repeated.
 * - Silence: the oldest question is over its time and nothing came since it was asked. The same.
 * - One answer is late while others come: it alone ends. Its place gets another round, so that the answer finds nobody.
 * - Another process has the address now: the tokens differ. The log says so, because it may be a wrong configuration.
 * - More questions than places: the last PLACES_SPARE are for those that end without being asked, and no turn has so
 *   many. */
#include "config.h" /* _GNU_SOURCE */

#include "cluster/io/peers.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/list.h"
#include "base/log.h"
#include "base/must.h"
#include "net/dial.h"
#include "net/listen.h"
#include "net/sockopt.h"
#include "protocol/peer_codec.h"

#define PLACE_BITS   16
#define PLACES_SPARE 8192
#define REST_MS      1000 /* before a node that has failed is tried again */
#define READ_MAX     65536
#define INPUT_MAX    (2 * READ_MAX)

struct peer_request {
    struct list link;  /* in peer->asked, peers->ended or peers->free */
    struct peer *peer; /* who is asked; NULL: nobody, or not any more */
    peer_done *done;
    void *arg;
    uint64_t asked_ms, deadline_ms;
    char *text; /* owned, of the answer; NULL: none */
    int code;
    uint32_t lease_ms;
    uint8_t round; /* grows with each use of this place */
};

enum peer_state { PEER_CLOSED, PEER_CONNECTING, PEER_OPEN };

struct peer {
    struct list link;
    struct links *peers;
    ev_io io;
    enum peer_state state;
    bool is_known;    /* it has answered the introduction */
    bool is_told;     /* the log knows that it cannot be reached */
    uint64_t rest_ms; /* PEER_CLOSED: not before then */
    uint64_t heard_ms;
    struct list asked; /* in this order */
    struct buf in, out;
    size_t sent; /* of `out` */
    char token[PEER_TOKEN_MAX], address[LISTEN_TEXT_MAX];
    char node[];
};

struct links {
    struct peers base;
    struct peers_options options;
    struct list peers, free, ended;
    ev_timer timer;  /* the next deadline */
    ev_timer ending; /* zero: for `ended` */
    uint64_t timer_ms;
    struct peers_counts counts;
    uint32_t n_places, n_busy; /* of `questions`: ever used; in use now */
    struct peer_request questions[PEERS_QUESTIONS];
};

static struct links *links(struct peers *p)
{
    return CONTAINER_OF(p, struct links, base);
}

static uint64_t now_ms(const struct links *p)
{
    return p->options.time->mono_ms;
}

/* ── places ── */

static struct peer_request *take_place(struct links *p)
{
    struct peer_request *q;

    must(p->n_busy < PEERS_QUESTIONS);
    p->n_busy++;
    if (list_is_empty(&p->free)) {
        q = &p->questions[p->n_places++];
        list_init(&q->link);
        return q;
    }
    q = CONTAINER_OF(p->free.next, struct peer_request, link);
    list_remove(&q->link);
    return q;
}

static uint32_t number_of(const struct links *p, const struct peer_request *q)
{
    return (uint32_t)(q - p->questions) | (uint32_t)q->round << PLACE_BITS;
}

/* NULL: that question has ended, or was not for this peer. */
static struct peer_request *question_of(struct peer *peer, uint32_t number)
{
    struct peer_request *q = &peer->peers->questions[number & (PEERS_QUESTIONS - 1)];

    return q->peer == peer && number_of(peer->peers, q) == number ? q : NULL;
}

/* `text` may be NULL. */
static void end_question(struct links *p, struct peer_request *q, int code, uint32_t lease_ms, const char *text)
{
    q->code = code;
    q->lease_ms = lease_ms;
    q->text = text != NULL ? strdup(text) : NULL; /* without memory the code alone has to do */
    q->round++;                                   /* no answer finds it any more */
    q->peer = NULL;
    p->counts.unanswered += code == ERR_UNAVAILABLE;
    list_remove(&q->link);
    list_push(&p->ended, &q->link);
    if (!ev_is_active(&p->ending)) {
        ev_timer_set(&p->ending, 0., 0.);
        ev_timer_start(p->options.loop, &p->ending);
    }
}

/* Last of all in a callback of the loop: whoever is told may ask again. */
static void tell_ended(struct links *p)
{
    struct list now;

    list_init(&now);
    list_splice(&now, &p->ended);
    while (!list_is_empty(&now)) {
        struct peer_request *q = CONTAINER_OF(now.next, struct peer_request, link);
        struct peer_request end = *q;
        list_remove(&q->link);
        list_push(&p->free, &q->link);
        p->n_busy--;
        end.done(end.arg, end.code, end.lease_ms,
                 end.text != NULL ? end.text : "the node that owns the lease is unreachable");
        free(end.text);
    }
}

static void on_ending(struct ev_loop *loop, ev_timer *timer, int events)
{
    tell_ended(CONTAINER_OF(timer, struct links, ending));
}

/* ── a connection ── */

static void disconnect(struct peer *peer)
{
    if (peer->state == PEER_CLOSED)
        return;
    ev_io_stop(peer->peers->options.loop, &peer->io);
    close(peer->io.fd);
    buf_fini(&peer->in);
    buf_fini(&peer->out);
    peer->sent = 0;
    peer->peers->counts.connected -= peer->is_known;
    peer->is_known = false;
    peer->state = PEER_CLOSED;
    while (!list_is_empty(&peer->asked))
        end_question(peer->peers, CONTAINER_OF(peer->asked.next, struct peer_request, link), ERR_UNAVAILABLE, 0, NULL);
}

/* It is of no use now; others take over what it owned. */
static void lose(struct peer *peer, const char *why)
{
    if (!peer->is_told)
        log_event(LOG_LEVEL_WARN, "node_unreachable", "node", peer->node, "address", peer->address, "reason", why,
                  NULL);
    peer->is_told = true;
    peer->rest_ms = now_ms(peer->peers) + REST_MS;
    disconnect(peer);
}

static void want_events(struct peer *peer, int events)
{
    if (events == (peer->io.events & (EV_READ | EV_WRITE)))
        return;
    ev_io_stop(peer->peers->options.loop, &peer->io);
    ev_io_set(&peer->io, peer->io.fd, events);
    ev_io_start(peer->peers->options.loop, &peer->io);
}

/* Sends what it can. May lose the connection. */
static void send_output(struct peer *peer)
{
    while (peer->sent < peer->out.len) {
        ssize_t n = send(peer->io.fd, peer->out.data + peer->sent, peer->out.len - peer->sent, MSG_NOSIGNAL);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0 && errno == EAGAIN) {
            want_events(peer, EV_READ | EV_WRITE);
            return;
        }
        if (n < 0) {
            lose(peer, dial_reason(errno));
            return;
        }
        peer->sent += (size_t)n;
    }
    buf_reset(&peer->out);
    peer->sent = 0;
    want_events(peer, EV_READ);
}

/* ── answers ── */

/* These fail with the reason why the connection cannot go on. */

static int take_introduction(struct peer *peer, const struct passed_answer *a, struct err *why)
{
    struct links *p = peer->peers;

    if (a->refused.code != 0)
        return err_set(why, ERR_NOAUTH, "the peer rejected the handshake: %s", a->refused.text);
    if (!a->is_token || !p->options.knows_token(p->options.arg, a->text))
        return err_set(why, ERR_NOAUTH, "the peer did not return this node's authentication token");
    peer->is_known = true;
    p->counts.connected++;
    log_event(peer->is_told ? LOG_LEVEL_INFO : LOG_LEVEL_DEBUG, "node_connected", "node", peer->node, "address",
              peer->address, NULL);
    peer->is_told = false;
    return 0;
}

static int take_answer(struct peer *peer, const struct passed_answer *a, struct err *why)
{
    struct peer_request *q;

    if (!peer->is_known)
        return take_introduction(peer, a, why);
    if (a->is_token)
        return err_set(why, ERR_FORMAT, "the peer sent an unsolicited reply");
    q = question_of(peer, a->number);
    if (q != NULL)
        end_question(peer->peers, q, a->refused.code, a->lease_ms, a->refused.code != 0 ? a->refused.text : NULL);
    return 0;
}

static int take_answers(struct peer *peer, struct err *why)
{
    struct passed_answer a;
    size_t at = 0;
    int rc = 0;

    while (rc == 0) {
        int n = passed_read((const char *)peer->in.data + at, peer->in.len - at, &a);
        if (n == ERR_MORE)
            break;
        rc = n > 0 ? take_answer(peer, &a, why) : err_set(why, n, "the peer sent a malformed reply");
        at += n > 0 ? (size_t)n : 0;
    }
    buf_consume(&peer->in, at);
    return rc;
}

static int read_answers(struct peer *peer, struct err *why)
{
    uint8_t *to = buf_reserve(&peer->in, READ_MAX);
    ssize_t n;

    if (to == NULL)
        return err_set(why, ERR_NOMEM, "%s", err_meaning(ERR_NOMEM));
    n = recv(peer->io.fd, to, READ_MAX, 0);
    if (n < 0)
        return errno == EAGAIN || errno == EINTR ? 0 : err_set(why, ERR_IO, "%s", dial_reason(errno));
    if (n == 0 && !list_is_empty(&peer->asked))
        return err_set(why, ERR_IO, "the peer closed the connection");
    if (n == 0) {
        disconnect(peer); /* it ends or begins anew, and owes nothing */
        return 0;
    }
    peer->in.len += (size_t)n;
    peer->heard_ms = now_ms(peer->peers);
    return take_answers(peer, why);
}

static void on_ready(struct ev_loop *loop, ev_io *io, int events)
{
    struct peer *peer = CONTAINER_OF(io, struct peer, io);
    struct links *p = peer->peers;
    struct err why;

    if (peer->state == PEER_CONNECTING) {
        int error = 0;
        socklen_t len = sizeof(error);
        if (getsockopt(io->fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0 || error != 0)
            lose(peer, dial_reason(error));
        else
            peer->state = PEER_OPEN;
    }
    if (peer->state == PEER_OPEN && (events & EV_WRITE) != 0)
        send_output(peer);
    if (peer->state == PEER_OPEN && (events & EV_READ) != 0 && read_answers(peer, &why) != 0)
        lose(peer, why.text);
    tell_ended(p);
}

/* ── questions ── */

/* ERR_IO, ERR_BADARG. */
static int connect_peer(struct peer *peer, struct err *e)
{
    struct config_listen at;
    struct listen_address address;
    int fd, rc = config_listen_parse(peer->address, &at, e);

    if (rc != 0 || at.is_unix)
        return rc != 0 ? rc : err_set(e, ERR_BADARG, "the peer's address is a Unix socket; expected address:port");
    listen_address(&at, &address);
    fd = socket(address.addr.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return err_set(e, ERR_IO, "%s", dial_reason(errno));
    tune_connection(fd);
    if (connect(fd, (const struct sockaddr *)&address.addr, address.len) != 0 && errno != EINPROGRESS) {
        rc = err_set(e, ERR_IO, "%s", dial_reason(errno));
        close(fd);
        return rc;
    }
    buf_init(&peer->in, INPUT_MAX);
    buf_init(&peer->out, PEERS_OUTPUT_MAX);
    passed_write_node(&peer->out, peer->peers->options.node, peer->token);
    ev_io_set(&peer->io, fd, EV_WRITE);
    ev_io_start(peer->peers->options.loop, &peer->io);
    peer->state = PEER_CONNECTING;
    return 0;
}

static struct peer *new_peer(struct links *p, const char *node)
{
    struct peer *peer = calloc(1, sizeof(*peer) + strlen(node) + 1);

    if (peer == NULL)
        return NULL;
    peer->peers = p;
    strcpy(peer->node, node);
    list_init(&peer->link);
    list_init(&peer->asked);
    list_push(&p->peers, &peer->link);
    ev_init(&peer->io, on_ready);
    return peer;
}

static void free_peer(struct peer *peer)
{
    disconnect(peer);
    list_remove(&peer->link);
    free(peer);
}

/* Nodes come and go; who has no connection and need not rest is forgotten on the way. */
static struct peer *find_peer(struct links *p, const char *node)
{
    struct peer *found = NULL;

    LIST_FOR_EACH_SAFE (struct peer, peer, &p->peers, link)
        if (strcmp(peer->node, node) == 0)
            found = peer;
        else if (peer->state == PEER_CLOSED && peer->rest_ms <= now_ms(p))
            free_peer(peer);
    return found != NULL ? found : new_peer(p, node);
}

/* The connection to that process; NULL: there is none now. */
static struct peer *reach(struct links *p, const struct peer_address *to)
{
    struct peer *peer = find_peer(p, to->node);
    struct err e;

    if (peer == NULL || strlen(to->token) >= sizeof(peer->token) || strlen(to->address) >= sizeof(peer->address))
        return NULL;
    if (strcmp(peer->token, to->token) != 0 || strcmp(peer->address, to->address) != 0) {
        disconnect(peer); /* to the process that had the name before */
        strcpy(peer->token, to->token);
        strcpy(peer->address, to->address);
        peer->rest_ms = 0;
    }
    if (peer->state == PEER_CLOSED && peer->rest_ms > now_ms(p))
        return NULL;
    if (peer->state == PEER_CLOSED && connect_peer(peer, &e) != 0) {
        lose(peer, e.text);
        return NULL;
    }
    return peer;
}

static void ask(struct peers *peers, const struct peer_address *to, const struct peer_question *what,
                uint32_t timeout_ms, peer_done *done, void *arg)
{
    struct links *p = links(peers);
    bool is_full = p->n_busy >= PEERS_QUESTIONS - PLACES_SPARE;
    struct peer_request *q = take_place(p);
    struct peer *peer = is_full ? NULL : reach(p, to);
    size_t mark;

    q->done = done;
    q->arg = arg;
    q->asked_ms = now_ms(p);
    q->deadline_ms = q->asked_ms + timeout_ms;
    p->counts.asked++;
    if (peer == NULL) {
        end_question(p, q, ERR_UNAVAILABLE, 0, NULL);
        return;
    }
    mark = peer->out.len;
    passed_write(&peer->out, number_of(p, q), what);
    if (peer->out.failed) {
        peer->out.len = mark;
        peer->out.failed = false;
        end_question(p, q, ERR_UNAVAILABLE, 0, NULL);
        return;
    }
    q->peer = peer;
    list_push(&peer->asked, &q->link);
}

/* ── time ── */

static void end_late(struct peer *peer)
{
    while (!list_is_empty(&peer->asked)) {
        struct peer_request *q = CONTAINER_OF(peer->asked.next, struct peer_request, link);
        if (q->deadline_ms > now_ms(peer->peers))
            return;
        if (peer->heard_ms < q->asked_ms) {
            lose(peer, peer->state == PEER_CONNECTING ? "timeout while connecting to the peer"
                                                      : "timeout while waiting for the peer's reply");
            return;
        }
        end_question(peer->peers, q, ERR_UNAVAILABLE, 0, NULL);
    }
}

static void on_timer(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct links *p = CONTAINER_OF(timer, struct links, timer);

    p->timer_ms = 0;
    LIST_FOR_EACH (struct peer, peer, &p->peers, link)
        end_late(peer);
    tell_ended(p);
}

void peers_flush(struct peers *peers)
{
    struct links *p = links(peers);
    uint64_t next_ms = UINT64_MAX;

    LIST_FOR_EACH (struct peer, peer, &p->peers, link) {
        if (peer->state == PEER_OPEN && peer->out.len > 0 && (peer->io.events & EV_WRITE) == 0)
            send_output(peer);
        if (!list_is_empty(&peer->asked)) {
            uint64_t first_ms = CONTAINER_OF(peer->asked.next, struct peer_request, link)->deadline_ms;
            next_ms = first_ms < next_ms ? first_ms : next_ms;
        }
    }
    if (next_ms == UINT64_MAX || (p->timer_ms != 0 && p->timer_ms <= next_ms))
        return;
    ev_timer_stop(p->options.loop, &p->timer);
    ev_timer_set(&p->timer, next_ms > now_ms(p) ? (double)(next_ms - now_ms(p)) / 1e3 : 0., 0.);
    ev_timer_start(p->options.loop, &p->timer);
    p->timer_ms = next_ms;
}

/* ── life ── */

int peers_new(const struct peers_options *o, struct peers **out)
{
    static const struct peers_vtable vtable = {.ask = ask};
    struct links *p = calloc(1, sizeof(*p)); /* most of it is never touched */

    if (p == NULL)
        return ERR_NOMEM;
    p->base.vtable = &vtable;
    p->options = *o;
    list_init(&p->peers);
    list_init(&p->free);
    list_init(&p->ended);
    ev_init(&p->timer, on_timer);
    ev_init(&p->ending, on_ending);
    *out = &p->base;
    return 0;
}

void peers_free(struct peers *peers)
{
    if (peers == NULL)
        return;
    struct links *p = links(peers);
    while (!list_is_empty(&p->peers))
        free_peer(CONTAINER_OF(p->peers.next, struct peer, link));
    LIST_FOR_EACH (struct peer_request, request, &p->ended, link)
        free(request->text);
    ev_timer_stop(p->options.loop, &p->timer);
    ev_timer_stop(p->options.loop, &p->ending);
    free(p);
}

void peers_counts(struct peers *p, struct peers_counts *out)
{
    *out = links(p)->counts;
}
