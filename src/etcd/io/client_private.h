/* Between client.c (members: which one is used), rpc.c (calls: where they are, and what becomes of them),
 * login.c (tokens) and calls.c (what is asked and answered). */
#ifndef ETCD_IO_CLIENT_PRIVATE_H
#define ETCD_IO_CLIENT_PRIVATE_H

#include "base/list.h"
#include "base/rng.h"
#include "etcd/io/client.h"
#include "etcd/io/message.h"
#include "net/grpc.h"

#define ETCD_REFUSALS_MAX 256
#define ETCD_AGAIN_MS     100 /* before what has failed for the moment is sent again */

struct etcd_client;

struct etcd_endpoint {
    struct etcd_client *client;
    char host[GRPC_HOST_MAX + 1], text[GRPC_HOST_MAX + 10]; /* text: with the port, for people */
    uint16_t port;
    struct grpc *grpc; /* NULL: no connection */
    unsigned failures; /* since it last showed that it has a leader */
    uint64_t retry_ms; /* not used before */
    uint64_t well_ms;  /* when it did show that, or began to be used */
};

struct etcd_caller { /* whom to tell, and how */
    struct etcd_client *client;
    const struct etcd_method *method;
    void (*done)(void); /* of the type that method->finish knows */
    void *arg;
    int64_t lease;        /* keepalive */
    const char *endpoint; /* status */
};

struct etcd_method {
    const char *path;
    bool is_repeatable; /* twice does no harm */
    bool needs_leader;  /* an answer shows that the member has one */
    bool needs_no_token;
    /* The end. `answer` is empty unless code is 0. */
    void (*finish)(const struct etcd_caller *k, int code, const char *why, struct etcd_bytes answer);
    /* A message of a stream; NULL: it is none. */
    void (*news)(const struct etcd_caller *k, struct etcd_bytes message);
};

struct etcd_rpc; /* a call on its way */

struct etcd_client {
    struct etcd etcd; /* first */
    struct ev_loop *loop;
    struct tls *tls;
    char *server_name;
    struct rng rng;

    struct etcd_endpoint *endpoints;
    size_t n_endpoints, first;     /* first: to be tried */
    struct etcd_endpoint *current; /* NULL: none is used */
    ev_timer look;                 /* at those who wait */
    char why[ERR_TEXT_MAX];        /* the latest failure of an endpoint */

    struct list waiting, sent; /* struct etcd_rpc */
    struct arena in, out;      /* answers, requests */
    ev_timer refuse;
    struct etcd_refusal { /* calls that could not even begin: told from the loop */
        struct etcd_caller caller;
        int code;
    } refusals[ETCD_REFUSALS_MAX];
    size_t n_refusals;

    char *user, *password;
    char *token;    /* NULL: none yet; "": none is needed */
    unsigned login; /* number of the token */
    bool is_logging_in;
    uint64_t login_ms; /* not again before */
};

/* ── client.c ── */

/* Looks at those who wait, from the loop, not later than that: finds a member, a token, and sends them. */
void etcd_client_look(struct etcd_client *c, uint32_t within_ms);
/* Opens a connection if there is none. ERR_NOMEM, ERR_IO. */
int etcd_endpoint_connect(struct etcd_endpoint *p) MUST_CHECK;
/* The member has answered what needs a leader; or could not. */
void etcd_endpoint_well(struct etcd_endpoint *p);
void etcd_endpoint_doubt(struct etcd_endpoint *p, const char *why);

/* ── rpc.c ── */

struct etcd_rpc_options {
    uint32_t timeout_ms;            /* of a stream: until etcd_rpc_settle */
    struct etcd_endpoint *endpoint; /* the only one that will do; NULL: any */
    bool is_local;                  /* what the member knows will do: no leader is needed */
};
/* `message` is copied. NULL: no memory; then nothing is told. */
struct etcd_rpc *etcd_rpc_start(const struct etcd_caller *k, struct etcd_bytes message,
                                const struct etcd_rpc_options *o);
/* The end of a call that could not begin. */
void etcd_rpc_refuse(const struct etcd_caller *k, int code);
void etcd_rpc_cancel(struct etcd_rpc *r);
/* The stream is there: from now on it has all the time in the world, and is not made again when it ends. */
void etcd_rpc_settle(struct etcd_rpc *r);
/* Etcd refuses what the call was sent as: it is made again with a new token. False: that did not help before. */
bool etcd_rpc_log_in_again(struct etcd_rpc *r);
/* Sends what can be sent. */
void etcd_rpc_send_waiting(struct etcd_client *c);
/* The member is not used any more: what can be made again waits for another one, watches end, other calls may still be
 * answered. */
void etcd_rpc_leave(struct etcd_endpoint *p, const char *why);
/* Ends all that wait: for this endpoint; or, if it is NULL, for any. */
void etcd_rpc_end_waiting(struct etcd_client *c, const struct etcd_endpoint *p, int code, const char *why);
void etcd_rpc_free_all(struct etcd_client *c);

/* ── login.c ── */

/* There is a token, or none is needed. */
bool etcd_login_is_done(const struct etcd_client *c);
/* Gets one, if that is due; there must be a member that is used. */
void etcd_login_begin(struct etcd_client *c);
/* The token with this number is worth nothing. */
void etcd_login_forget(struct etcd_client *c, unsigned login);
/* Etcd's answer is about who we are, not about what we want. */
bool etcd_login_is_refused(int status, const char *why);

/* ── calls.c ── */

extern const struct etcd_vtable etcd_client_vtable;

#endif
