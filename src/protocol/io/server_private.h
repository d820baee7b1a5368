/* Internal interface between server.c (listeners, slots, scheduling), server_conn.c (requests and replies) and
 * server_output.c (sending). */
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

#define CONTROL_READ_MAX    65536 /* maximum bytes read from a connection per event loop iteration */
#define CONTROL_OUTPUT_SOFT 65536 /* a connection's requests wait while it has more unsent bytes than this */
#define CONTROL_RENEWALS    32    /* maximum consecutive RENEW requests submitted as one batch */
/* How long a closing connection keeps draining input, so that a TCP reset does not discard its last reply. */
#define CONTROL_LINGER_MS 1000

/* Progress of the EVENT_SYNC that brings this node up to date before a CONSISTENT read. */
enum conn_sync { SYNC_NONE, SYNC_ASKED, SYNC_DONE, SYNC_FAILED };

struct conn {
    struct control *control;
    ev_io io; /* holds the socket; stopped while the connection neither reads nor writes */
    uint32_t seat;
    struct list touched;  /* in server->dirty if a flush is needed at the end of the loop iteration */
    struct list resuming; /* in server->resuming if buffered requests can run in the next iteration */
    struct list watching; /* in server->watching while client.watch is set */
    struct list closing;  /* in server->lingering while waiting for the client to close */
    struct list unknown;  /* in server->pre_auth until the client has authenticated */
    struct resp_progress progress;
    struct buf in;  /* received requests that have not run yet */
    struct buf out; /* replies and watch frames; the first `sent` bytes have been sent */
    size_t sent;
    struct reply_fifo owed;
    uint32_t n_passed; /* outstanding PASS requests, which bypass `pending` and are answered in any order */
    struct command_client client;
    uint64_t linger_until_ms;
    uint32_t auth_failures; /* value of client.auth_failures when the metrics were last updated */
    uint8_t sync;           /* enum conn_sync */
    bool is_waiting;        /* buffered requests are waiting for earlier replies, output space or time budget */
    bool waits_for_replies; /* the next request is a read and must wait for all pending replies */
    bool is_eof;            /* the client has closed its sending side */
    bool is_ending;         /* accept no more requests, and close once all output is sent */
    bool has_frames;        /* the LIST or watch has output ready to generate */
    bool is_streaming;      /* a LIST or watch is active */
};

struct seat {
    struct conn *conn;   /* NULL if the slot is free */
    uint32_t generation; /* incremented on close, so that late replies do not reach the slot's next client */
    uint32_t next_free;
};

struct control {
    struct ev_loop *loop;
    struct core *core;
    uint64_t request_tag; /* request ID bits that route replies here; from core_add_reply_handler */
    struct command_server server;
    struct control_limits limits;
    struct control_counts counts;
    struct seat *seats; /* owned array of n_slots entries */
    uint32_t n_seats, free_seat, n_conns, n_watching, n_streaming;
    uint64_t last_client;         /* ID of the most recently accepted client */
    uint64_t auth_quiet_until_ms; /* monotonic time before which authentication failures are not logged */
    struct list touched, resuming, watching, lingering, unknown;
    struct listeners listeners;
    ev_timer again; /* zero-delay timer that forces another event loop iteration */
    ev_timer linger;
    bool has_run; /* a request has run in this event loop iteration */
    bool is_over; /* no more requests may run in this event loop iteration */
    bool is_paused;
    struct resp_request request;             /* parser scratch space, shared by all connections */
    struct buf aside;                        /* scratch buffer for a reply that must queue behind pending ones */
    struct event renewals[CONTROL_RENEWALS]; /* the current connection's batch; the names point into its input */
    size_t n_renewals;
    char read_buffer[CONTROL_READ_MAX];
};

#define SEAT_BITS       20
#define GENERATION_BITS (CORE_REQUEST_BITS - SEAT_BITS - REPLY_SEQ_BITS)

/* server.c */
/* Returns true if this event loop iteration may run no more requests. The first is always allowed. Reads the clock. */
bool control_is_over(struct control *c);
void control_again(struct control *c);  /* schedules another event loop iteration */
void control_linger(struct control *c); /* starts the timer that closes lingering connections */
void control_release(struct conn *c);   /* frees the connection and its slot, and reports the end of its session */

/* server_conn.c */
/* Takes ownership of `fd` on success. Returns NULL if memory runs out. */
struct conn *conn_new(struct control *control, int fd, uint32_t seat);
void conn_free(struct conn *c); /* frees the memory and socket but not the slot; see conn_release */
/* Queues the connection for a flush at the end of the event loop iteration. */
void conn_touch(struct conn *c);
/* Runs the buffered requests of a connection that was waiting. */
void conn_resume(struct conn *c);
void conn_finish(struct conn *c); /* discards buffered requests, and closes once pending replies are sent */
/* These complete request `seq`, with the core's reply or with the output of `write`. */
void conn_reply(struct conn *c, uint32_t seq, const struct effect *reply);
void conn_answer(struct conn *c, uint32_t seq, void (*write)(struct resp_writer *w, const void *arg), const void *arg);
/* Sends output and updates the connection's state. May free the connection. */
void conn_flush(struct conn *c);
static inline size_t conn_unsent(const struct conn *c)
{
    return c->out.len - c->sent;
}
static inline struct resp_writer conn_writer(const struct conn *c, struct buf *out)
{
    return (struct resp_writer){.out = out, .is_resp3 = c->client.is_resp3};
}
/* Updates is_streaming and has_frames. Call whenever a watch or LIST may have started or ended. */
void conn_follow_streams(struct conn *c);
/* Generates and sends output until none is left, the socket is full or the connection's byte budget is used up. Returns
 * false if the connection failed or its watcher is too slow. */
bool conn_write(struct conn *c);

/* conn_peer formats the client's address for logging, as "127.0.0.1:40000" or "unix". */
#define CONN_PEER_MAX 64
const char *conn_peer(const struct conn *c, char out[CONN_PEER_MAX]);

#endif
