/* The command table and request dispatch for rollcall-protocol(7). Performs no I/O and reads no clock.
 *
 *     argv ──► command_run ──► COMMAND_REPLIED: the reply is in call->reply
 *                          └─► COMMAND_EVENT:   pass call->event to core_event, and its reply to command_reply
 *
 * Before running a COMMAND_READS command, the caller must wait for the replies to the connection's earlier writes, so
 * that a client reads its own writes. Control thread only. */
#ifndef API_RESP_COMMAND_H
#define API_RESP_COMMAND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "model/access/access.h"
#include "base/period.h"
#include "base/metrics.h"
#include "platform/config/config.h"
#include "control/core/core.h"
#include "api/resp/resp.h"
#include "api/resp/resp_write.h"
#include "api/resp/version.h"
#include "nameserver/publish/publish.h"
#include "model/registry/changelog.h"
#include "model/registry/registry.h"
#include "api/render/render.h"

#define CLIENT_NAME_MAX 64 /* maximum size of a connection name, including the NUL */

struct listing;
struct alert_tracker;
struct notify;
struct proxy_request;
struct watch;

/* Callbacks for connections from other cluster nodes, implemented by cluster/cluster.h. */
struct command_cluster {
    const struct node_list *nodes;
    void *arg;
    bool (*knows_token)(void *arg, const char *token);
    const char *(*token_of)(void *arg, const char *node);
    bool (*receive)(void *arg, const struct proxy_request *health_message); /* false refuses the message */
    bool (*has_relieved)(void *arg, const char *node);                      /* see cluster_has_relieved */
    int (*forget)(void *arg, const char *node, struct err *e);              /* see cluster_forget */
};

/* Starts the commands whose reply comes later, from outside the core. */
struct command_tasks {
    void *arg;
    /* Sends a test message through the named notifier. Replies to `request` with protocol_server_reply and
     * command_write_test, possibly before returning. */
    void (*test)(void *arg, const char *name, uint64_t request);
    /* Flushes the lower-case `domain` from the caches, and logs it with the client's `actor`. Replies to `request` with
     * protocol_server_reply, possibly before returning. */
    void (*flush)(void *arg, const struct dns_name *domain, const struct actor *actor, uint64_t request);
    /* Marks a node as removed on purpose, and logs it with `actor`. Replies in the same way. */
    void (*forget)(void *arg, const char *node, const struct actor *actor, uint64_t request);
};

/* The settings that a client sends with SHARED DIFF or SHARED APPLY. */
struct shared_request {
    struct config_layer layer;
    const char *token; /* The name of the client's token, or NULL if it has presented none. */
    bool is_forced;    /* They may let clients without a token write, be empty, or undo newer changes. */
};

/* The daemon's side of SHARED. Each function returns 0, or an error without having written anything. */
struct command_shared {
    void *arg;
    /* Writes the published settings, and their state on this node. */
    int (*show)(void *arg, bool has_secrets, struct writer *w, struct err *e);
    /* Validates the request, and writes what it would change. */
    int (*diff)(void *arg, const struct shared_request *q, struct writer *w, struct err *e);
    /* Validates the request, and sets *text to the value for EVENT_CONFIG, which is valid until the next call. */
    int (*prepare)(void *arg, const struct shared_request *q, const char **text, struct err *e);
};

/* State shared by all connections. All pointers are borrowed. */
struct command_server {
    struct registry *registry;
    struct publisher *publisher;
    struct suspicions *suspicions;
    const struct host_instances *host_instances; /* NULL if host names are not resolved */
    const struct changelog *changelog;
    const struct alert_tracker *alerts;
    struct host_reports *host_reports; /* may be NULL */
    struct querylog *querylog;
    struct notify *notify;
    const struct registry_options *options; /* limits on lease durations and instance spec sizes */
    const struct loop_time *time;           /* time of the current event loop iteration */
    period_parse_fn *parse_period;
    const char *version;
    const char *local_client_address;   /* for an instance that a client on this host registers without one */
    const struct access_tokens *tokens; /* NULL if authentication is not required */
    metrics_collect_fn *collect;        /* emits all metrics of the server, for INFO */
    void (*each_client)(void *daemon, access_client_fn *visit, void *arg); /* of the protocol and HTTP; may be NULL */
    void *daemon;                          /* the first argument of `collect` and `each_client` */
    const struct command_cluster *cluster; /* NULL on a standalone server */
    const struct command_tasks *tasks;
    const struct command_shared *shared_settings;
    bool is_starting; /* the registry is still loading, so COMMAND_NEEDS_REGISTRY commands are rejected */
};

/* Per-connection protocol state. */
struct command_client {
    uint64_t id; /* unique within the process's lifetime */
    struct access_client access;
    bool is_resp3;
    bool is_node;        /* the client is another cluster node, which may only proxy requests */
    bool is_uncertified; /* the server requires TLS, and the client has no certificate that a node could have */
    uint8_t address_len; /* 4 for IPv4, 16 for IPv6, or 0 for a Unix socket */
    uint8_t address[16];
    uint32_t auth_failures;
    uint64_t heartbeat_key;    /* from registry_client_key, or 0 before the first HEARTBEAT */
    uint64_t first_resolve_ms; /* monotonic time of its first RESOLVE, or 0 */
    struct watch *watch;       /* owned; NULL unless WATCH or SUBSCRIBE is active */
    struct listing *listing;   /* owned; an unfinished LIST reply that must precede other output, or NULL */
    char name[CLIENT_NAME_MAX];
};

/* Initializes the state of one connection. */
void command_client_init(struct command_client *c, uint64_t id);
/* Frees the connection's watch and unfinished listing, but not `c` itself. */
void command_client_fini(struct command_client *c);

enum command_flag {
    COMMAND_READS = 1 << 0,          /* runs only after the connection's earlier writes have been answered */
    COMMAND_HIDDEN = 1 << 1,         /* omitted from HELP's list: for Redis compatibility or internal use */
    COMMAND_BINARY = 1 << 2,         /* arguments may contain NUL bytes */
    COMMAND_NEEDS_REGISTRY = 1 << 3, /* fails with ERR_UNAVAILABLE until the registry is fully loaded */
    COMMAND_URGENT = 1 << 4, /* keeps an instance alive, so it does not wait behind the requests of other clients */
};

struct command_call {
    const struct command_server *server;
    struct command_client *client;
    const struct resp_arg *argv; /* NUL-terminated arguments; argv[0] is the command name */
    size_t argc;
    struct resp_writer reply;
    /* Set for COMMAND_EVENT; points into argv. The caller assigns `request` (for PEER, it initially holds the peer's
     * request number), and calls command_event_release after core_event. */
    struct event event;
    struct actor proxied_by;       /* storage for event.actor of a PEER request */
    char own_host[KEEPER_MAX + 1]; /* storage for event.id of HOST @ADDRESS */
    struct dns_name domain;        /* set for COMMAND_FLUSH */
};

enum command_outcome {
    COMMAND_REPLIED,
    COMMAND_EVENT,
    COMMAND_TEST,   /* the caller must call command_tasks.test with argv[2] */
    COMMAND_FLUSH,  /* the caller must call command_tasks.flush with call->domain */
    COMMAND_FORGET, /* the caller must call command_tasks.forget with argv[1] */
    COMMAND_CLOSE,  /* the reply is written; close the connection after sending it */
};

struct command {
    const char *name; /* in upper case */
    uint8_t min, max; /* bounds on argc, which includes the command name; max 0 means unlimited */
    enum access_right right;
    unsigned flags;    /* bitmask of enum command_flag */
    const char *usage; /* argument syntax, without the command name */
    const char *help;  /* one-line description */
    enum command_outcome (*run)(struct command_call *call);
};

/* Returns all commands and stores their number in *n. Used by HELP, COMMAND and the tests of the manual. */
const struct command *command_table(size_t *n);
/* Looks up a command by name, ignoring case. Returns NULL if it is unknown. */
const struct command *command_find(const struct resp_arg *name);

/* Returns true if the command's arguments must not contain NUL bytes. `cmd` is NULL for an unknown command. */
bool command_takes_text(const struct command *cmd);

/* Runs `cmd`, which is NULL for an unknown command. Requires argc >= 1. Errors are written as replies. */
enum command_outcome command_run(const struct command *cmd, struct command_call *call);
/* Returns true if the caller must complete an EVENT_SYNC before running the command: for LIST ... CONSISTENT, and for
 * a command that writes a setting, from a client that may have a right to it and is not a cluster node. Reads only
 * server, client, argv and argc from `call`; the arguments need not be NUL-terminated. */
bool command_must_sync(const struct command *cmd, const struct command_call *call);
/* The result of NOTIFY TEST, which command_write_test writes as the reply. */
struct command_test {
    const char *name; /* the notifier's name */
    bool is_delivered;
    uint32_t duration_ms;
    const char *reason, *remedy, *transcript; /* see struct notifier_result */
};
/* Writes the reply to NOTIFY TEST: a map with the outcome of the delivery. */
void command_write_test(struct resp_writer *out, const struct command_test *t);
/* Returns the context in which objects are rendered for a client. It borrows from both arguments. */
struct render_context command_render_context(const struct command_server *s, const struct access_client *client);
/* Releases the references held by the event that a command returned with COMMAND_EVENT. */
void command_event_release(struct event *ev);
/* Encodes the registry's reply to an event of the given type as RESP. Writes nothing for a successful EVENT_SYNC. */
void command_reply(enum event_type type, const struct effect *reply, struct resp_writer *w);
/* Encodes the reply to a proxied request (PEER). It carries the request number, so replies may be sent in any order. */
void command_proxy_reply(uint32_t number, const struct effect *reply, struct resp_writer *w);

#endif
