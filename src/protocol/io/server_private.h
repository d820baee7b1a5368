/* Shared by server.c (the server side: seats, listeners, turns), server_conn.c (one connection: requests in, events
 * and replies) and server_output.c (what it sends). Nobody else includes this. */
#ifndef PROTOCOL_IO_SERVER_PRIVATE_H
#define PROTOCOL_IO_SERVER_PRIVATE_H

#include <stdbool.h>
#include <stdint.h>

#include <ev.h>

#include "base/list.h"
#include "net/accept.h"
#include "protocol/io/server.h"
#include "protocol/reply_fifo.h"
#include "protocol/resp.h"

#define CONTROL_READ_MAX    65536 /* bytes read from a connection per turn */
#define CONTROL_OUTPUT_SOFT 65536 /* with more than this waiting no further request of the connection is run */
#define CONTROL_RENEWALS    32    /* that follow one another are run together */
/* how long a closed connection may still send: its last reply must not be lost by a reset */
#define CONTROL_LINGER_MS 1000

/* A request for the cluster's state, whose turn has come: is that known here? */
enum conn_sync { SYNC_NONE, SYNC_ASKED, SYNC_DONE, SYNC_FAILED };

struct conn {
    struct control *control;
    ev_io io; /* its fd; stopped while nothing is wanted */
    uint32_t seat;
    struct list touched;  /* in control->touched: to flush at the end of the turn */
    struct list resuming; /* in control->resuming: to go on at the next turn */
    struct list watching; /* in control->watching while client.watch is set */
    struct list closing;  /* in control->lingering */
    struct list unknown;  /* in control->unknown until it has given the password */
    struct resp_progress progress;
    struct buf in;  /* bytes of requests not yet run */
    struct buf out; /* replies and frames; the first `sent` bytes are gone */
    size_t sent;
    struct reply_fifo owed;
    uint32_t n_passed; /* owed to another node, in any order; `owed` is empty then */
    struct command_client client;
    uint64_t linger_until_ms;
    uint32_t auth_failures; /* of client, as last counted */
    uint8_t sync;           /* enum conn_sync */
    bool is_waiting;        /* has requests that have to wait: for replies owed, room in the output, or another turn */
    bool waits_for_replies; /* all of those owed, because the next request reads */
    bool is_eof;            /* the peer has sent all it will */
    bool is_ending;         /* no more requests; closes when everything is sent */
    bool has_frames;        /* the list, or the watch, has something to write */
    bool is_streaming;      /* it has either */
};

struct seat {
    struct conn *conn;   /* NULL: free */
    uint32_t generation; /* of the next connection, so that late replies find nobody */
    uint32_t next_free;
};

struct control {
    struct ev_loop *loop;
    struct core *core;
    uint64_t request_tag; /* from core_add_reply_handler */
    struct command_server server;
    struct control_limits limits;
    struct control_counts counts;
    struct seat *seats; /* owned, `n_seats` */
    uint32_t n_seats, free_seat, n_conns, n_watching, n_streaming;
    uint64_t last_client;         /* number of the newest connection */
    uint64_t auth_quiet_until_ms; /* mono: until then the log has heard enough of wrong passwords */
    struct list touched, resuming, watching, lingering, unknown;
    struct listeners listeners;
    ev_timer again; /* zero: one more turn */
    ev_timer linger;
    bool has_run; /* a request in this turn */
    bool is_over; /* this turn has no time for more requests */
    bool is_paused;
    struct resp_request request;             /* scratch */
    struct buf aside;                        /* scratch: a reply that has to wait */
    struct event renewals[CONTROL_RENEWALS]; /* of the connection whose requests are being run; names in its bytes */
    size_t n_renewals;
    char read_buffer[CONTROL_READ_MAX];
};

#define SEAT_BITS       20
#define GENERATION_BITS (CORE_REQUEST_BITS - SEAT_BITS - REPLY_SEQ_BITS)

/* server.c */
/* Has this turn no time for more requests? It has for one. Looks at the clock. */
bool control_is_over(struct control *c);
void control_again(struct control *c);  /* sees to another turn */
void control_linger(struct control *c); /* arms the end of lingering */
void control_release(struct conn *c);   /* frees the seat and the connection; the session's end is an event */

/* server_conn.c */
struct conn *conn_new(struct control *control, int fd, uint32_t seat);
void conn_free(struct conn *c); /* memory and descriptor only; see control_release */
void conn_touch(struct conn *c);
void conn_resume(struct conn *c);
void conn_finish(struct conn *c); /* closes it when its replies are sent */
void conn_reply(struct conn *c, uint32_t seq, const struct effect *reply);
void conn_answer(struct conn *c, uint32_t seq, void (*write)(struct resp_writer *w, const void *arg), const void *arg);
/* May release the connection. */
void conn_flush(struct conn *c);
static inline size_t conn_unsent(const struct conn *c)
{
    return c->out.len - c->sent;
}
static inline struct resp_writer conn_writer(const struct conn *c, struct buf *out)
{
    return (struct resp_writer){.out = out, .is_resp3 = c->client.is_resp3};
}
/* server_output.c. The connection has something to write beside replies; called when a watch or a list may have come
 * or gone. */
void conn_follow_streams(struct conn *c);
/* Alternates frames and sends until all is said, the socket is full, or the reader has had its share of the turn.
 * False: the connection is lost, or the watcher too slow. */
bool conn_write(struct conn *c);

/* "127.0.0.1:40000" or "unix" */
#define CONN_PEER_MAX 64
const char *conn_peer(const struct conn *c, char out[CONN_PEER_MAX]);

#endif
