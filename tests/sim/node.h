/* Simulated cluster nodes that run in one process on virtual time. Each node has a real registry, core and cluster
 * module, its own clock, and a simulated process that can be killed, stopped and restarted. The nodes share one etcd
 * model and exchange requests over a simulated network. Without an etcd model, a node is a standalone server with a
 * memory store.
 *
 * A node imitates the control thread's event loop (platform/sys/loop.h). The first event reads the clocks and begins an
 * iteration. Events that follow shortly after belong to the same iteration. Replies are sent when it ends. */
#ifndef TESTS_SIM_NODE_H
#define TESTS_SIM_NODE_H

#include "base/clock.h"
#include "cluster/cluster.h"
#include "control/core/core.h"
#include "tests/lib/c/virtual_time.h"
#include "tests/lib/fakes/etcd_model.h"

#define NODE_WALL_US  UINT64_C(1700000000000000) /* The wall clock at virtual time 0. */
#define NODES_MAX     7
#define PROBE_TIMEOUT "timeout" /* A probe with this output lasts for the timeout of its check. */

struct node;

struct node_callbacks { /* Called during a node's event loop iteration. */
    void *arg;
    /* The node has received a request from a client or another node. */
    void (*request)(void *arg, struct node *n, const struct event *ev);
    void (*reply)(void *arg, struct node *n, const struct effect *reply); /* The node replies to a client. */
    void (*change)(void *arg, struct node *n, const struct registry_change *change);
    void (*log)(void *arg, struct node *n, const char *event, const char *subject, const char *reason);
    /* Optional. Returns the output of a probe that fails, or NULL if it passes. */
    const char *(*probe)(void *arg, const struct node *n, const struct probe_job *job);
    /* Optional, and takes the place of `probe`. Fills in the result, and returns the probe's duration in ms. */
    uint32_t (*probe_in_detail)(void *arg, const struct probe_job *job, struct probe_result *out);
    /* Optional. These let a test add what the daemon's modules do: before a process's first iteration, after each
     * core_tick, and before the process's state is freed. */
    void (*started)(void *arg, struct node *n);
    void (*ticked)(void *arg, struct node *n);
    void (*exiting)(void *arg, struct node *n);
};

/* Safeguards of the lease protocol that a test can disable, to verify that the invariant checker detects the resulting
 * violations. */
enum disabled_rule {
    DISABLE_NONE,
    DISABLE_FRESHNESS,    /* The registry is not paused when its view of etcd is stale. */
    DISABLE_SLACK,        /* The owner expires an instance at its deadline, without a safety margin. */
    DISABLE_CAS,          /* etcd skips the compare-and-swap on the instance's revision. */
    DISABLE_FENCE,        /* etcd accepts a write even if the writer's session has ended. */
    DISABLE_UNDECIDED,    /* A delete that is still in flight is reported to the registry as failed. */
    DISABLE_ANNOUNCEMENT, /* The slack does not cover the max_staleness of other nodes. */
    N_DISABLED_RULES,
};

struct node_links { /* Delay and loss of messages between nodes; see struct etcd_faults. */
    uint32_t delay_us, late_permille, late_us, lost_permille;
};

/* State shared by all simulated nodes. */
struct nodes {
    struct vtime *time;
    struct rng rng;
    struct etcd_model *etcd; /* NULL for a standalone server. */
    struct node_callbacks callbacks;
    struct node_links links;
    enum disabled_rule disabled_rule;
    struct cluster_options options; /* Common options; node_start fills in the name, address and seed. */
    bool has_mixed_timing; /* Each process has its own random timing, of which `options` has the upper bounds. */
    struct registry_options registry;
    struct node *node[NODES_MAX];
    unsigned n;
    bool is_blocked[NODES_MAX][NODES_MAX];   /* Element [a][b] drops messages from node a to node b. */
    bool is_connected[NODES_MAX][NODES_MAX]; /* The latest request from node a to node b got a reply. */
    struct list peer_calls;                  /* Requests in flight between nodes. */
    struct node *last_deleter;      /* Node that most recently submitted a delete; the test clears it after reading. */
    uint64_t n_peer_calls, n_pings; /* The calls include the pings. */
    unsigned n_processes;           /* Total number of node processes started so far. */
};

struct node_peers {
    struct peers peers; /* Must be the first member, because the pointer is cast. */
    struct node *node;
};

#define FAKE_FAILURES_MAX 16

/* Wrapper between a node's registry and its cluster store. It is transparent unless the test has disabled a safeguard
 * (tests/sim/node_store.c). */
struct node_store {
    const struct store_vtable *vtable; /* Must be the first member, because the struct is cast to struct store. */
    struct node *node;
    struct fake_failure { /* A delete that is reported as failed although it is still in flight. */
        uint64_t ticket;  /* Ticket of the store operation, or 0 if the slot is free. */
        bool is_reported;
        char service[64], id[64];
        uint8_t reason;
    } fakes[FAKE_FAILURES_MAX];
    unsigned n_fakes;
    struct store_record record;
};

struct node {
    struct nodes *all;
    unsigned index;
    char name[8], address[24];
    bool is_up;            /* The node's process is running. The fields below describe that process. */
    unsigned process_id;   /* Unique within the simulation; changes on each restart. */
    struct node *previous; /* Earlier process with the same node name, which may still be running. */
    int drift_ppm;         /* Drift of the node's clock, in parts per million. */
    struct vhost host;
    struct vtimer wake, end;     /* Timers that begin and end an event loop iteration. */
    struct vtimer exit_timer;    /* Ends the process after a clean shutdown, or when a newer one has taken its name. */
    struct vtimer restart_timer; /* Restarts a process that exited on its own, as a supervisor would. */
    bool is_leaving;
    bool is_in_iteration;
    bool is_in_overlay;   /* Changes come from cluster_run_checks, not from etcd. */
    bool is_wake_pending; /* Another event loop iteration must follow immediately. */
    bool is_stop_pending; /* The process will be stopped (SIGSTOP) during its next iteration. */
    uint64_t n_iterations,
        n_iterations_checked; /* Number of event loop iterations, and its value at the last check for a busy loop. */
    uint64_t synced_us;       /* Time of the first full sync since startup or an etcd restore; 0 if not yet. */
    uint64_t n_pauses;        /* Number of times the registry was paused because its view of etcd was stale. */
    struct lease_clock clock;
    struct loop_time time; /* Clock readings of the current event loop iteration. */
    struct list probes;
    struct node_peers peers;
    struct node_store store;
    struct etcd *etcd;
    struct cluster *cluster;    /* NULL on a standalone server. */
    struct store *memory_store; /* NULL in a cluster. */
    struct registry *registry;
    struct answer_db *answer_db;
    struct publisher *publisher;
    struct health *health;
    struct changelog *changelog;
    struct core *core;
};

/* Creates `n` nodes without starting them. The caller must have set time, etcd, options and callbacks in `all`. */
void nodes_init(struct nodes *all, unsigned n, uint64_t seed);
void nodes_fini(struct nodes *all); /* Kills the running nodes and frees all nodes. */

void node_start(struct node *n);
void node_kill(struct node *n);
void node_change_timing(struct node *n); /* Gives a running process new random timing, as a reload would. */
/* Starts and returns a second process with the same node name as `n`. Both run until one detects the other and exits.
 * all->node then points to the survivor. */
struct node *node_replace(struct node *n);
/* Simulates SIGSTOP, either now or during the next event loop iteration. The node's clock keeps running. */
void node_stop(struct node *n);
void node_resume(struct node *n);
/* Simulates SIGTERM: the node revokes its etcd session and exits when that has completed. */
void node_leave(struct node *n);
/* Submits a request to the node. Must be called from a timer of n->host. The pointers in `ev` need not outlive the
 * call. */
void node_submit(struct node *n, const struct event *ev);
/* Returns the node's simulated CLOCK_BOOTTIME. */
uint64_t node_boot_ms(const struct node *n);

/* ── tests/sim/node_store.c ── */
void node_store_init(struct node *n);

/* ── tests/sim/node_peers.c ── */
extern const struct peers_vtable node_peers_vtable;
/* Sends the reply to a proxied request back to the requesting node. Returns false if the reply is for a client
 * instead. */
bool node_peers_reply(struct node *n, const struct effect *reply);
/* Called when the node's process exits. Fails its pending requests to and from other nodes. */
void node_peers_abort(struct node *n);
void node_peers_fini(struct nodes *all);

#endif
