/* Internals of the etcd client, shared by client.c (member selection), rpc.c (call state and retries), login.c
 * (authentication) and calls.c (the individual requests). */
#ifndef PLATFORM_ETCD_IO_CLIENT_PRIVATE_H
#define PLATFORM_ETCD_IO_CLIENT_PRIVATE_H

#include "base/list.h"
#include "base/rng.h"
#include "platform/etcd/io/client.h"
#include "platform/etcd/io/message.h"
#include "platform/net/grpc.h"

#define ETCD_REJECTED_MAX 256
#define ETCD_RETRY_MS     100 /* Delay before a retry after a transient failure. */

struct etcd_client;

struct etcd_endpoint {
    struct etcd_client *client;
    char host[GRPC_HOST_MAX + 1], text[GRPC_HOST_MAX + 10]; /* `text` is "host:port", for messages. */
    uint16_t port;
    struct grpc *grpc;              /* NULL while disconnected. */
    uint32_t backoff_ms;            /* Grows with each failure, until the member proves that it has a leader. */
    uint64_t retry_ms;              /* The member is not used before this time (backoff). */
    uint64_t healthy_ms;            /* When the member was selected or last proved that it has a leader. */
    struct grpc *probe;             /* The connection that fetches the member's certificate, or NULL. */
    uint64_t certificate_expiry_us; /* 0 until the first such connection has opened. */
};

struct etcd_caller { /* The completion callback of a call, with its context. */
    struct etcd_client *client;
    const struct etcd_method *method;
    void (*done)(void); /* method->finish casts this pointer to the actual callback type. */
    void *arg;
    int64_t lease;                  /* Lease ID, for keepalive calls only. */
    struct etcd_endpoint *endpoint; /* The member, for status calls only. */
};

struct etcd_method {
    const char *path;
    bool is_idempotent; /* The call is safe to repeat if its outcome is unknown. */
    bool is_bulk_read;  /* An oversized response is not retried, because the caller must request less. */
    bool needs_leader;  /* A successful response proves that the member has a leader. */
    bool is_passed_on;  /* The leader serves it, so it succeeds even at a member that lags. */
    bool needs_no_token;
    /* Called when the call completes. `response` is empty unless `code` is 0. */
    void (*finish)(const struct etcd_caller *k, int code, const char *reason, struct etcd_bytes response);
    /* Called for each message of a streaming call. NULL for unary methods. */
    void (*on_message)(const struct etcd_caller *k, struct etcd_bytes message);
};

struct etcd_rpc; /* A pending call. */

struct etcd_client {
    struct etcd etcd; /* Must be the first member. */
    struct ev_loop *loop;
    struct tls *tls;
    char *server_name;
    etcd_certificate_fn *report_certificate;
    void *report_arg;
    struct rng rng;

    struct etcd_endpoint *endpoints;
    size_t n_endpoints, first;     /* `first` is the index of the endpoint to try first. */
    struct etcd_endpoint *current; /* The member in use, or NULL if none is selected. */
    ev_timer dispatch;             /* Timer that sends the waiting calls. */
    char last_error[ERR_TEXT_MAX]; /* Error message of the latest endpoint failure. */

    struct list waiting, sent; /* Lists of struct etcd_rpc. */
    struct arena in, out;      /* Memory for decoded responses and encoded requests. */
    ev_timer reject;
    struct etcd_rejection { /* Calls that failed to start. The event loop runs their callbacks later. */
        struct etcd_caller caller;
        int code;
    } rejected[ETCD_REJECTED_MAX];
    size_t n_rejected;
    bool was_watch_too_large; /* The latest watch ended because a response exceeded the buffer. */

    char *user, *password;
    char *token;           /* Authentication token; NULL before login, and "" if etcd requires none. */
    unsigned token_serial; /* Incremented for each new token. */
    bool is_logging_in;
    uint64_t login_ms; /* Earliest time of the next login attempt. */
};

/* ── client.c ── */

/* Schedules the dispatch timer, which selects a member, logs in and sends the waiting calls, within `within_ms`. */
void etcd_client_schedule(struct etcd_client *c, uint32_t within_ms);
/* Connects to the endpoint unless it already has a connection. Fails like grpc_new. */
int etcd_endpoint_connect(struct etcd_endpoint *p) MUST_CHECK;
/* Starts a connection to the member that belongs to the caller. Fails like grpc_new. */
int etcd_endpoint_open(const struct etcd_endpoint *p, const struct grpc_callbacks *callbacks,
                       struct grpc **out) MUST_CHECK;
/* Records that a request that needs the etcd leader has succeeded, which resets the member's backoff. */
void etcd_endpoint_succeeded(struct etcd_endpoint *p);
/* Records that a request that needs the etcd leader has failed. Fails over to another member if `p` is the current one
 * of several, and has had no such success for longer than an election takes. */
void etcd_endpoint_failed(struct etcd_endpoint *p, const char *reason);

/* ── rpc.c ── */

struct etcd_rpc_options {
    uint32_t timeout_ms;            /* For a stream, applies only until etcd_rpc_established. */
    struct etcd_endpoint *endpoint; /* Send only to this member; NULL allows any member. */
    bool is_local;                  /* The member can respond from local data, without a leader. */
};
/* Starts a call with a copy of `message`. */
struct etcd_rpc *etcd_rpc_start(const struct etcd_caller *k, struct etcd_bytes message,
                                const struct etcd_rpc_options *o);
/* Fails a call that could not be started. Its callback runs later, from the event loop. */
void etcd_rpc_reject(const struct etcd_caller *k, int code);
/* Aborts and frees the call without running its callback. */
void etcd_rpc_cancel(struct etcd_rpc *r);
/* Marks a stream as established. It then has no timeout and is not restarted when it ends. */
void etcd_rpc_established(struct etcd_rpc *r);
/* Retries the call with a new token after an authentication error. Returns false if the retry limit is reached. */
bool etcd_rpc_reauthenticate(struct etcd_rpc *r);
/* Sends every waiting call for which a member and a token are available. */
void etcd_rpc_send_waiting(struct etcd_client *c);
/* Handles a failover away from `p`: requeues its idempotent calls and ends its watches. Other calls stay in flight. */
void etcd_rpc_fail_over(struct etcd_endpoint *p, const char *reason);
/* Fails the waiting calls that are pinned to endpoint `p`, or all waiting calls if `p` is NULL. */
void etcd_rpc_fail_waiting(struct etcd_client *c, const struct etcd_endpoint *p, int code, const char *reason);
/* Frees all calls and watchers without running their callbacks. */
void etcd_rpc_free_all(struct etcd_client *c);

/* ── login.c ── */

/* Returns true if the client has an authentication token or needs none. */
bool etcd_login_is_done(const struct etcd_client *c);
/* Requests a token, unless a login is in progress or backing off. A member must be selected. */
void etcd_login_begin(struct etcd_client *c);
/* Discards the current token if its serial number is `token_serial`. */
void etcd_login_invalidate(struct etcd_client *c, unsigned token_serial);
/* Returns true if the error means that the token is missing, invalid or expired. */
bool etcd_is_auth_error(int status, const char *reason);

/* ── calls.c ── */

extern const struct etcd_vtable etcd_client_vtable;

#endif
