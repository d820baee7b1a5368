/* A blocking client for the rollcall protocol, with a timeout for each request. */
#ifndef CLIENT_CLIENT_H
#define CLIENT_CLIENT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "client/reply.h"

#define CLIENT_DEFAULT_SERVER "127.0.0.1:5380"
#define CLIENT_DEFAULT_SOCKET "/run/rollcall/rollcall.sock"
#define CLIENT_DEFAULT_PORT   "5380"
#define CLIENT_ARGS_MAX       4096
#define CLIENT_TOKEN_MAX      1024 /* bytes, with the NUL */
#define CLIENT_INTERRUPT_MS   250  /* grace period after an interrupt; enough for a healthy server to reply */

/* Work that must continue while a request waits. */
struct client_task {
    /* Is called when a wait begins, when `fd` is readable, and at the monotonic time in ms that it last returned. */
    uint64_t (*run)(void *arg);
    void *arg;
    int fd; /* -1 if unused */
};

struct client_options {
    /* Comma-separated addresses of one or more cluster nodes: host:port, [v6]:port, host, unix:/path or /path.
     * Borrowed. */
    const char *server;
    const char *password_file; /* borrowed; NULL disables authentication */
    char *piped_token;    /* CLIENT_TOKEN_MAX bytes, which keep the token if that file is a pipe; borrowed, or NULL */
    bool has_local_token; /* That file is the default one of client/settings.h, which an open server does not need. */
    const char *tls_ca;   /* borrowed; implies has_tls; read again for each connection */
    const char *tls_name; /* the name that a certificate must have, or NULL for the server's; borrowed */
    bool has_tls;         /* does not apply to Unix sockets */
    uint32_t timeout_ms;  /* timeout for connecting to a server, and for each reply */
    int interrupt_fd;     /* once readable, limits waits to CLIENT_INTERRUPT_MS; -1 if unused */
    const struct client_task *task; /* borrowed, or NULL */
    bool checks_listener;           /* see own_server_check_listener */
    bool accepts_stale;             /* A stale node is as good as any other; see client/freshness.h. */
    bool stays_in_outage;           /* It takes a node's word that the others are no better off. */
    /* Additions to error messages; borrowed, or NULL. */
    const char *server_file; /* the file that lists `server`, for a failed connection */
    const char *tls_note;    /* for a failed TLS handshake */
    const char *token_note;  /* why no token is sent, for the replies NOAUTH and NOPERM */
};

/* The time limit of a request. An interrupt updates the first two fields during the wait. */
struct client_wait {
    uint64_t deadline_ms; /* on the monotonic clock, or UINT64_MAX for no timeout */
    int interrupt_fd;     /* -1 if unused or already triggered */
    const struct client_task *task;
};

/* What the connected server has last said about its data; see client/freshness.h. */
struct client_freshness {
    uint64_t answered_ms;
    bool is_known;  /* its reply to HELLO says whether it is fresh */
    bool is_asking; /* the reply to the next question is outstanding */
    bool is_stale;
    bool is_outage;     /* the server's neighbours are no better off, although other nodes may be */
    uint64_t search_ms; /* in an outage, when the client looks for those next */
};

struct client {
    int fd; /* -1 if not connected */
    struct tls_conn *tls;
    const struct client_options *options;
    size_t server_index;     /* index of the server in use, or of the next one to try */
    struct client_wait wait; /* time limit of the current request */
    bool has_begun_tls;      /* a server has accepted the latest attempt to connect, at least for a handshake */
    struct reply_source source;
    struct client_freshness freshness;
    bool is_overloaded;  /* from HELLO or HEARTBEAT: the server is behind with its clients, and so are its peers */
    bool is_server_full; /* from HELLO: the server has refused the connection with -LIMIT */
    /* From HELLO: the server gives this user all rights, or only those of [access] local. Both are false if the user
     * makes no difference to the rights to services. */
    bool is_operator, has_local_rights;
};

/* Initializes an unconnected client, which borrows `options`. */
void client_init(struct client *c, const struct client_options *options);
/* Tries each server, starting with the current one, authenticates if a password file is set, and selects RESP3.
 * Passes over a stale node if another server is fresh.
 * Returns 0, ERR_IO if no server is reachable, ERR_UNAVAILABLE if it refuses connections, ERR_BADARG for invalid
 * options, ERR_NOAUTH if the password is rejected, or ERR_FORMAT if the server speaks another protocol or version. */
int client_open(struct client *c, struct err *e) MUST_CHECK;
/* The first step of client_open, for a caller that needs only the connection's addresses: connects to the first
 * reachable server, with TLS if configured, and sends no request. Returns 0, ERR_BADARG, ERR_IO or another error. */
int client_open_transport(struct client *c, struct err *e) MUST_CHECK;
/* The second step: authenticates and sends HELLO. Returns 0 or an error of client_open. */
int client_greet(struct client *c, struct err *e) MUST_CHECK;
void client_close(struct client *c); /* the client can be reopened afterwards */
/* Makes the next client_open start with a server on this host, or else spreads the hosts over the servers that are as
 * near as the first one that is up. Skips the index `avoided`. Changes nothing if none is up. */
void client_choose_server(struct client *c, size_t avoided);
/* Makes the connection fail when the server's host has acknowledged nothing for about `limit_ms`, even while no request
 * is in transit. A longer timeout then waits only for a host that is alive. Does nothing for a Unix socket. */
void client_watch_host(const struct client *c, uint32_t limit_ms);
/* Closes the connection and makes the next client_open start with the following server. */
void client_failover(struct client *c);
/* Returns the number of comma-separated addresses in the options; at least 1. */
size_t client_server_count(const struct client *c);
/* Appends the address with this index. */
void client_write_server(const struct client *c, size_t index, struct buf *out);
/* Returns true if each address in the list `servers` is also in `listed`. Both have the form of client_options.server.
 * Host names are not resolved. */
bool client_servers_are_among(const char *servers, const char *listed);
/* Sends one request and reads its reply, which may be an error reply; the caller frees it. On failure, closes the
 * connection, selects the next server, and returns ERR_IO or an error from reply_read. */
int client_call(struct client *c, const char *const *argv, size_t n, struct reply *out, struct err *e) MUST_CHECK;
/* Pipelining: encode requests with client_encode, send them with client_send, then call client_receive once for each,
 * with a fresh timeout per reply. Send at most CLIENT_PIPELINE at a time, which the server reads without having to
 * reply first. Errors are those of client_call. */
#define CLIENT_PIPELINE 512

/* Appends one request to `requests`, as a RESP array of the `n` arguments. Sends nothing. */
void client_encode(struct buf *requests, const char *const *argv, size_t n);
/* Fills `argv` with the LIST request for a service, or for all services if NULL. Returns the number of arguments. */
size_t client_list_request(const char *service, const char *argv[3]);
/* Sends the encoded requests within the timeout. Errors are those of client_call, and close the connection. */
int client_send(struct client *c, const struct buf *requests, struct err *e) MUST_CHECK;
/* Reads the next reply within a fresh timeout; the caller frees it. Errors are those of client_call, and close the
 * connection. */
int client_receive(struct client *c, struct reply *out, struct err *e) MUST_CHECK;
/* Reads only the header of a list reply (see reply_read_head). Read its items with client_receive. An error closes the
 * connection. */
int client_receive_head(struct client *c, struct reply *out, size_t *n, struct err *e) MUST_CHECK;
/* Returns true once the connection has input, or false at the monotonic time `until_ms`. */
bool client_await_input(const struct client *c, uint64_t until_ms);
/* Reads the next frame of a WATCH stream, without a timeout. An error closes the connection. */
int client_receive_frame(struct client *c, struct reply *out, struct err *e) MUST_CHECK;
/* Formats the connection's local IP address. Yields "127.0.0.1" for a Unix socket or if not connected. */
#define CLIENT_ADDRESS_MAX 64
void client_local_address(const struct client *c, char out[CLIENT_ADDRESS_MAX]);
/* Formats the server's IP address, with the same fallback to "127.0.0.1". */
void client_server_address(const struct client *c, char out[CLIENT_ADDRESS_MAX]);

/* Opens a TCP connection. Returns a non-blocking descriptor, which the caller closes, or ERR_IO or ERR_BADARG. */
int client_connect(const char *host, const char *port, uint32_t timeout_ms, struct err *e) MUST_CHECK;

#endif
