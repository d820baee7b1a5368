/* Declares the structs and functions that the files of the server for the rollcall protocol (RESP) share. These are
 * server.c (listeners, slots, scheduling), server_conn.c (a connection's socket and state), server_request.c (running
 * requests) and server_output.c (sending). */
#ifndef API_RESP_IO_SERVER_PRIVATE_H
#define API_RESP_IO_SERVER_PRIVATE_H

#include <stdbool.h>
#include <stdint.h>

#include <ev.h>

#include "base/list.h"
#include "platform/net/accept.h"
#include "platform/net/admission.h"
#include "platform/net/handshakes.h"
#include "platform/net/tls.h"
#include "api/resp/io/server.h"
#include "api/resp/reply_fifo.h"
#include "api/resp/resp.h"

#define CONN_READ_MAX    65536 /* maximum bytes read from a connection per event loop iteration */
#define CONN_OUTPUT_SOFT 65536 /* a connection's requests wait while it has more unsent bytes than this */
#define CONN_BYTES_FREE  16384 /* buffered bytes per connection that are exempt from ADMISSION_BYTES_MAX */
#define RENEWAL_BATCH    32    /* maximum consecutive RENEW requests submitted as one batch */
/* How long a closing connection keeps draining input, so that a TCP reset does not discard its last reply. */
#define CONN_LINGER_MS 1000

/* Progress of the EVENT_SYNC that brings this node up to date before a CONSISTENT read. */
enum conn_sync { SYNC_NONE, SYNC_REQUESTED, SYNC_DONE, SYNC_FAILED };

struct conn {
    struct protocol_server *server;
    ev_io io; /* holds the socket; stopped while the connection neither reads nor writes */
    uint32_t slot;
    enum operator_verdict verdict;
    struct list dirty;     /* in server->dirty if a flush is needed at the end of the loop iteration */
    struct list watching;  /* in server->watching while client.watch is set */
    struct list closing;   /* in server->lingering while waiting for the client to close */
    struct slice resuming; /* waits if buffered requests can run */
    struct slice writing;  /* waits if a LIST or watch has more output, and there is room for it */
    struct admission_entry admission;
    struct handshake handshake; /* watches the socket instead of `io` during the TLS handshake */
    struct tls_conn *tls;
    struct resp_progress progress;
    struct buf in;  /* received requests that have not run yet */
    struct buf out; /* replies and watch frames; the first `sent` bytes have been sent */
    size_t sent;
    struct reply_fifo pending;
    uint32_t n_proxied; /* outstanding PEER requests, which bypass `pending` and are answered in any order */
    struct command_client client;
    uint64_t linger_until_ms;
    uint32_t auth_failures; /* value of client.auth_failures when the metrics were last updated */
    uint8_t sync;           /* enum conn_sync */
    bool is_unix, has_written;
    bool is_cleartext;      /* the first byte has arrived and does not start a TLS handshake */
    bool is_waiting;        /* buffered requests are waiting for earlier replies, output space or time budget */
    bool waits_for_replies; /* the next request is a read and must wait for all pending replies */
    bool is_eof;            /* the client has closed its sending side */
    bool is_ending;         /* accept no more requests, and close once all output is sent */
    bool has_more_output;   /* the LIST or watch has output ready to generate */
};

struct conn_slot {
    struct conn *conn;   /* NULL if the slot is free */
    uint32_t generation; /* incremented on close, so that late replies do not reach the slot's next client */
    uint32_t next_free;
};

struct protocol_server {
    struct ev_loop *loop;
    struct main_loop *main_loop;
    struct slices *requests, *output;
    struct core *core;
    uint64_t request_tag; /* request ID bits that route replies here; from core_add_reply_handler */
    struct command_server shared;
    struct operator_test operators;
    struct protocol_counts counts;
    struct conn_slot *slots; /* owned array of n_slots entries */
    uint32_t n_slots, free_slot;
    uint64_t last_client;      /* ID of the most recently accepted client */
    uint64_t next_auth_log_ms; /* monotonic time before which authentication failures are not logged */
    struct list dirty, watching, lingering;
    struct admission admission;
    struct handshakes handshakes;
    struct handshakes node_handshakes; /* A node gives up after a second, so it must not queue behind a fleet. */
    struct tls *tls;                   /* NULL if TLS is not configured */
    struct listeners listeners;
    ev_timer linger;
    bool is_paused, requires_tls;
    struct resp_request request;                /* parser scratch space, shared by all connections */
    struct buf scratch;                         /* scratch buffer for a reply that must queue behind pending ones */
    struct event renewals[RENEWAL_BATCH];       /* the current connection's batch; the names point into its input */
    struct actor renewal_actors[RENEWAL_BATCH]; /* of the proxied ones */
    size_t n_renewals;
    char read_buffer[CONN_READ_MAX];
};

#define CONN_SLOT_BITS  20
#define GENERATION_BITS (CORE_REQUEST_BITS - CONN_SLOT_BITS - REPLY_SEQ_BITS)

/* server.c */
void protocol_arm_linger(struct protocol_server *c); /* starts the timer that closes lingering connections */
void conn_release(struct conn *c);                   /* frees the connection and its slot, and reports the disconnect */
/* Charges the connection with its buffers, and closes connections while all of them together hold too much memory. May
 * free any connection, including `c`. */
void conn_charge_buffers(struct conn *c);

/* server_tls.c */
/* Peeks at the first byte. Returns true if requests follow in cleartext. Otherwise starts the TLS handshake, refuses
 * the client, or frees the connection if the client has disconnected. */
bool conn_detect_tls(struct conn *c);
/* Called when it is a connection's turn to continue its TLS handshake. Frees the connection if the handshake fails. */
void conn_handshake(struct slice *slice);

/* server_request.c */
/* Runs the requests in data[0..len) as far as possible, submits their batched renewals, and updates the connection's
 * eviction rank. Returns the number of bytes consumed. */
size_t conn_run_requests(struct conn *c, char *data, size_t len, bool has_turn);
/* Returns the queue in which the connection's work waits for its turn; see admission_queue. */
uint64_t conn_queue(const struct conn *c);
/* Returns true if the server is paused, or the connection has too many outstanding requests or too much output. */
bool conn_is_input_blocked(const struct conn *c);

/* server_conn.c */
/* Creates the state of a connection with anonymous rights, and starts to read from `fd`, which it then owns. */
struct conn *conn_new(struct protocol_server *server, int fd, uint32_t slot);
void conn_free(struct conn *c); /* frees the memory and socket but not the slot; see conn_release */
/* Queues the connection for a flush at the end of the event loop iteration. */
void conn_mark_dirty(struct conn *c);
/* Discards all output and closes the connection at the next flush, because replies would be missing or misordered. */
void conn_abort(struct conn *c);
/* Called when it is the connection's turn to run the requests that it has buffered. */
void conn_resume(struct slice *slice);
/* Applies new tokens. If the client's rights change, a connection with a watch or LIST closes. Any other stays open, so
 * that the client can send AUTH again. */
void conn_reauthorize(struct conn *c);
/* Queues the encoded error `reply`, discards buffered requests, and closes the connection once the output is sent. */
void conn_refuse(struct conn *c, const char *reply);
void conn_finish(struct conn *c); /* discards buffered requests, and closes once pending replies are sent */
/* Completes request `seq` with the core's reply, and schedules a flush. Replies keep the order of their requests,
 * except those to another node's proxied requests. Aborts the connection if the reply cannot be buffered. */
void conn_reply(struct conn *c, uint32_t seq, const struct effect *reply);
/* Like conn_reply for a request that is not proxied, but `write` encodes the reply. */
void conn_reply_with(struct conn *c, uint32_t seq, void (*write)(struct resp_writer *w, const void *arg),
                     const void *arg);
/* Sends output, schedules waiting requests and further output, and closes a connection that has finished or failed. May
 * free any connection. With `has_turn`, a LIST or watch continues even if the time budget is spent. */
void conn_flush(struct conn *c, bool has_turn);
static inline bool conn_is_streaming(const struct conn *c)
{
    return c->client.watch != NULL || c->client.listing != NULL;
}
static inline size_t conn_unsent(const struct conn *c)
{
    return c->out.len - c->sent;
}
static inline struct resp_writer conn_writer(const struct conn *c, struct buf *out)
{
    return (struct resp_writer){.out = out, .is_resp3 = c->client.is_resp3};
}
/* Sends output. First generates a slice of a LIST or watch, if the connection has its turn or the budget allows it.
 * Returns false if the connection failed or its watcher is too slow. */
bool conn_write(struct conn *c, bool has_turn);

#define CONN_PEER_MAX 64
/* Formats the client's address for logging, as "127.0.0.1:40000", or as "unix" if it has no IP address. Returns
 * `out`. */
const char *conn_peer(const struct conn *c, char out[CONN_PEER_MAX]);

#endif
