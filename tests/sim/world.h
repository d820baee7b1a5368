/* A small deployment on virtual time, with default settings: application hosts, and either a standalone server or a
 * cluster of three. The servers are a black box. They receive only requests of the rollcall protocol and the results
 * of their probes, and a test sees only their DNS responses and their alerts.
 *
 *     struct world *w = world_new(CLUSTER_AGENT, seed);
 *     world_add(w, HOST(1) | HOST(2), (struct backend_options){.service = "web"});
 *     world_run(w, 10 * SECOND);
 *     world_begin(w, (struct fault){HOST_DIES, HOST(1)});
 *     world_step(w);                       // w->names[0].answers[0] has the hosts that the first server returns
 *
 * Sets of hosts and of servers are bit masks. Times are in milliseconds. Every function aborts on failure. */
#ifndef TESTS_SIM_WORLD_H
#define TESTS_SIM_WORLD_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"

struct alert_tracker;

#define SECOND       1000U
#define STEP_MS      250U /* The time between two observations. */
#define HOSTS_MAX    10
#define BACKENDS_MAX 12
#define NAMES_MAX    8
#define SERVERS_MAX  3
#define HOST(n)      (1U << ((n)-1))
#define HOSTS(a, b)  (HOST((b) + 1) - HOST(a)) /* The hosts from a to b. */
#define SERVER(n)    (1U << ((n)-1))
#define ALL_SERVERS  (SERVER(SERVERS_MAX + 1) - 1)
#define NO_ANSWER    (~0U) /* The server is down or returns SERVFAIL, so a resolver would ask another. */
#define ROLE_TAG     "primary"
#define CAPACITY     100U /* Requests per second of one backend. HTTP probes count too. */

/* The second word says who runs the checks. The client is the agent, or else behaves like `rollcall register --keep`,
 * which sends the same requests as `rollcall run` but outlives its backend. */
enum layout { STANDALONE_AGENT, STANDALONE_SERVER, CLUSTER_AGENT, CLUSTER_SERVER, N_LAYOUTS };

enum fault_kind {
    HOST_DIES,        /* It sends nothing and replies to nothing. At the end of the fault, it boots. */
    STRANGER_ARRIVES, /* Another machine has the address of a dead host, and passes every probe. */
    PORT_BLOCKED,     /* The host cannot reach the registration port. */
    PROBES_DROPPED,   /* A firewall drops the servers' probes. */
    PROBES_REJECTED,  /* A firewall answers them with an ICMP error. */
    HOST_CUT,         /* Nothing passes between the host and the servers, but applications still reach it. */
    BACKEND_CRASHES,  /* Its port answers with a reset. At the end of the fault, it restarts. */
    BACKEND_HANGS,    /* It accepts connections, but does not respond. */
    BACKEND_FAILS,    /* It returns errors. */
    SERVER_STOPS,     /* It shuts down in order. Its disk survives. */
    SERVER_CRASHES,
    ETCD_DOWN,
    ETCD_FULL,
    N_FAULT_KINDS
};

struct fault {
    enum fault_kind kind;
    unsigned victims; /* Hosts, with all their backends, or servers for a fault of a server. */
};

enum role { ROLE_NONE, ROLE_PRIMARY, ROLE_REPLICA }; /* A backend with a role has a check for ROLE_TAG. */

/* What a backend does with requests beyond its capacity. */
enum overload {
    OVERLOAD_SHEDS,       /* It answers 503, after a burst of 20. */
    OVERLOAD_FAILS_CHECK, /* Its health check also fails while it has shed over 5 % in about the last second. */
    OVERLOAD_QUEUES,      /* Requests wait for up to 3 s. Those that find the queue full get no response. */
};

struct backend_options {
    const char *service;
    const char *tag; /* A registered tag, or NULL. */
    enum role role;  /* A test may change this between primary and replica at any time. */
    enum overload overload;
    bool denies_role_with_429;    /* As a replica, it answers the tag check with 429 instead of 503. */
    bool is_standby;              /* It has a higher priority value than the others. */
    bool is_unchecked;            /* It has no checks and no agent, whatever the layout. */
    bool has_only_tag_check;      /* It has a role, and no health check. */
    bool has_no_agent;            /* The server runs its checks, whatever the layout. */
    bool is_outsider;             /* Its client has a token that may write only the service "other". */
    const struct backend *claims; /* If set, the client registers the address and port of that backend instead. */
};

struct backend {
    struct backend_options options;
    unsigned host; /* A set with one member. */
    uint16_t port;
    unsigned n_faults[N_FAULT_KINDS]; /* The active faults of the backend and of its host. */
    unsigned error_percent;           /* A test sets this to fail a share of all requests and HTTP probes. */
    unsigned check_error_percent;     /* The same for the health check alone. */
    bool has_slow_checks;             /* Its probes time out, although it serves requests. */
    bool is_role_port_closed;         /* Another process answers its tag check, and is not running. */
    uint64_t idle_us;                 /* When it will have worked off the requests that it has accepted. */
    struct step_load {
        unsigned n_requests, n_shed;
    } loads[SECOND / STEP_MS + 1]; /* Of the current step, and then of the earlier ones. */
    struct world_client *client;
};

/* The name of a service or a tag, and its latest observation. */
struct name {
    char text[32]; /* Such as "v1.web". */
    const char *service, *tag;
    unsigned answers[SERVERS_MAX]; /* The hosts in each server's response, or NO_ANSWER. */
    bool is_paging;                /* Every server that answers has an active alert that the name is down. */
};

struct world {
    enum layout layout;
    uint64_t seed;
    uint32_t now_ms;
    unsigned n_servers, n_backends, n_names;
    struct backend backends[BACKENDS_MAX];
    struct name names[NAMES_MAX];
    bool is_store_writable;   /* etcd is neither down nor full. */
    uint32_t server_event_ms; /* When a server last stopped or started. */
    uint32_t flooded_ms;      /* A test sets this to now_ms to make TLS handshakes queue at all servers, or to 0. */
    struct buf timeline;      /* One line for each fault and each change of an observation. */
    struct world_servers *servers;
};

const char *layout_name(enum layout layout);
bool layout_is_cluster(enum layout layout);
bool layout_has_agent(enum layout layout);

/* Starts the servers. The seed shifts the renewals and probes relative to each other. */
struct world *world_new(enum layout layout, uint64_t seed);
void world_free(struct world *w);
/* Starts a working backend and its client on each of the hosts. The strings must outlive the world. */
void world_add(struct world *w, unsigned hosts, struct backend_options options);

/* Faults may overlap. One that is begun twice must be ended twice. */
void world_begin(struct world *w, struct fault fault);
void world_end(struct world *w, struct fault fault);

void world_step(struct world *w); /* Advances by STEP_MS, and observes all names. */
void world_run(struct world *w, uint32_t ms);
const struct name *world_name(const struct world *w, const char *text);
const struct alert_tracker *world_history(const struct world *w, unsigned server); /* The server must be running. */
int64_t world_ms_of(const struct world *w, uint64_t wall_us); /* Converts the time of one of its events. */
void world_note(struct world *w, const char *format, ...) __attribute__((format(printf, 2, 3))); /* For the timeline. */

#define SET_TEXT_MAX (3 * HOSTS_MAX + 2)
const char *set_text(unsigned set, char out[SET_TEXT_MAX]); /* Returns a text such as "{1 2}". */

/* ── the truth, which the servers can only infer ── */

bool backend_has(const struct backend *b, enum fault_kind kind);
bool backend_works(const struct backend *b);        /* No fault keeps it from responding correctly. */
bool backend_is_heard(const struct backend *b);     /* Its client runs, and can reach the registration port. */
bool backend_is_probeable(const struct backend *b); /* The servers' probes reach its address. */
bool backend_belongs_to(const struct backend *b, const struct name *name);

#endif
