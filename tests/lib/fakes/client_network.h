/* The sockets, resolver, TLS and servers that the real client sees. The fake clock advances while the client waits or
 * sleeps, whichever system call it uses for that.
 *
 * The servers are named a to d. A host name resolves to one address for each of its letters, and "/a" is the Unix
 * socket of a. An IPv4 address leads to the server that has it, or else to a. By default, every server accepts at once
 * and grants every request. There is no UDP.
 *
 *     net_a->connect_ms = NEVER;
 *     net_reply("b: RENEW", "-NOLEASE no instance");
 *     ...
 *     assert_log(&net.requests, "b: RENEW web x; "); */
#ifndef TESTS_LIB_FAKES_CLIENT_NETWORK_H
#define TESTS_LIB_FAKES_CLIENT_NETWORK_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "client/reply.h"
#include "tests/lib/fakes/clock.h"

#define NEVER        UINT32_MAX /* as a delay */
#define NET_START_MS 1000000
#define NET_SERVERS  4

#define REPLY_NEVER "never"
#define REPLY_CLOSE "close"

enum { NET_INTERRUPT_FD = 900, NET_TASK_FD };

struct net_server {
    uint32_t connect_ms, handshake_ms, reply_ms; /* how long each takes */
    uint32_t stall_ms;                           /* how long a new connection takes no data */
    int connect_errno;                           /* what connect sets; EINPROGRESS by default, and 0 for success */
    int socket_error;                            /* the result of the attempt after connect_ms */
    int handshake_rc;                            /* the result of tls_handshake after handshake_ms */
    bool handshake_writes;                       /* The handshake waits to write, not to read. */
    const char *address, *local_address;         /* the two ends of a connection */
    uint32_t round_trip_us;                      /* By default, each server is much further than the previous one. */
};

struct net {
    struct net_server servers[NET_SERVERS];
    uint64_t interrupt_ms, task_ms; /* when NET_INTERRUPT_FD and NET_TASK_FD become readable */
    unsigned lease_s;               /* what REGISTER grants */
    int poll_errno, socket_errno;   /* fails the next call */
    int tls_open_rc;
    struct buf attempts; /* "a b " */
    struct buf requests; /* "a: PING; ", without HELLO and HEARTBEAT */
    size_t n_heartbeats, n_resets, n_sockets, n_sessions, n_undelayed;
    size_t longest_pipeline;
    /* If set, answers each of those requests that no rule matches. It appends RESP, or nothing to hang up. */
    void (*serve)(const struct reply *request, struct buf *out);
    /* If set, a wait calls this until it is over, instead of advancing the clock to `until_ms`. */
    void (*on_wait)(uint64_t until_ms);
};

extern struct net net;

#define net_a (&net.servers[0])
#define net_b (&net.servers[1])
#define net_c (&net.servers[2])
#define net_d (&net.servers[3])

void net_init(void);
/* Asserts that the client has released everything, and has restored the action for SIGPIPE. */
void net_fini(void);
/* Sets the reply, in RESP without the last line ending, to the requests whose log entry contains `pattern`. The latest
 * rule wins, and NULL restores the default. Borrows both strings. */
void net_reply(const char *pattern, const char *reply);
void net_reply_once(const char *pattern, const char *reply);
/* Makes the servers close all connections. */
void net_hang_up(void);

/* Compares a log and empties it. */
#define assert_log(log, expected)                                                                                      \
    do {                                                                                                               \
        assert_string_equal(buf_cstr(log), expected);                                                                  \
        buf_reset(log);                                                                                                \
    } while (0)

#endif
