/* A simple model of a store that several registries share, for test_registry_shared. It consists of a table of current
 * values, a log of writes and the pending operations. Only one model exists at a time, in the global `m`. */
#ifndef TESTS_SIM_SHARED_STORE_H
#define TESTS_SIM_SHARED_STORE_H

#include "base/rng.h"
#include "model/registry/registry.h"

#define NODES            3
#define IDS              4
#define VARIANTS         3
#define LEASE_MS         2000
#define MAX_STALENESS_MS 400 /* A node pauses when its view of the store is older than this. */
#define LOG_MAX          16384
#define OPS_MAX          64
#define REQUESTS_MAX     4096

/* The stored state of one instance id after a write. */
struct row {
    uint64_t revision;          /* Revision of the latest write. */
    struct instance_spec *spec; /* NULL if the instance is not registered. */
    unsigned owner;
    uint64_t blocked_until_ms; /* End of the re-registration block stored for this id, or 0 if there is none. */
    uint8_t state, finding, reason;
    struct stored_evidence evidence;
    uint32_t drains; /* enum drain */
    bool has_passed;
};

struct logged_write { /* One committed write. */
    struct row row;
    unsigned id, writer;
    uint64_t ticket, base; /* `ticket` is 0 if the writer no longer waits for the result. */
};

struct pending {
    bool is_used, is_abandoned; /* An abandoned write may still commit, but its node no longer waits for the result. */
    unsigned node, id;
    struct store_op op;
    uint64_t started_ms, due_ms;
    size_t log_end;            /* For a sync: log length that the node must receive before it completes. */
    bool is_sent, is_answered; /* For a proxied request: the owner has received it, and has replied. */
    int code;
};

struct tracked_request {
    unsigned node, id;
    enum event_type type;
    bool is_answered;
    uint64_t step;
    struct pending *proxied; /* The other node's operation if the request was proxied; NULL for a client's. */
    uint64_t ticket;         /* Ticket of the `proxied` operation, to detect reuse of its slot. */
};

struct node {
    struct registry *registry; /* NULL while the node is down. */
    struct effects effects;
    struct node_info others[NODES]; /* This node's handles for the other nodes as lease owners. */
    size_t n_delivered;             /* Number of log entries delivered to this node. */
    uint64_t partitioned_until_ms, down_ms, fresh_ms, revision;
    bool is_paused;
    enum instance_state seen[IDS]; /* Instance states as seen by a subscriber to this node's changes. */
};

extern struct model {
    struct node nodes[NODES];
    struct row rows[IDS];
    uint64_t created_step[IDS],
        /* Per instance: the simulation step in which it was created, and the end of its acknowledged lease. */
        lease_end_ms[IDS];
    struct logged_write log[LOG_MAX];
    size_t n_log;
    struct pending ops[OPS_MAX];
    struct tracked_request requests[REQUESTS_MAX];
    struct instance_spec *specs[IDS][VARIANTS + 1]; /* The last is variant 0 with a silent client. */
    bool is_passing_on; /* Set while a node passes on the owner's reply, which must not extend lease_end_ms again. */
    uint64_t n_requests, now_ms, step, seed;
    struct rng rng;
} * m;

extern const char *const ids[IDS];
/* Totals over all runs, used to verify that the test exercises each of these cases. */
extern uint64_t total_takeovers, total_expired, total_conflicts, total_gaps;

#define expect(x) ((x) ? (void)0 : fail(#x, __LINE__))
_Noreturn void fail(const char *condition, int line);
bool chance(uint32_t one_in);
bool is_unreachable(const struct node *n); /* True if the node is partitioned from all others or is down. */
const struct instance *find_instance(const struct node *n, unsigned id);
/* Records a new request from a client or another node. Afterwards, m->n_requests is its request id. */
struct tracked_request *track_request(const struct node *n, enum event_type type, unsigned id);

void step(struct node *n, const struct event *ev);
void deliver_update(struct node *n, const struct store_update *update);
void deliver(struct node *n, size_t end); /* Delivers the log entries before index `end` to the node. */
/* Delivers the whole table, not in revision order, to a node that is starting or has missed updates. */
void full_resync(struct node *n);
/* Runs the store operations that are due. Each one commits, fails, ends with an unknown outcome or is proxied to
 * another node. */
void run_ops(void);

#endif
