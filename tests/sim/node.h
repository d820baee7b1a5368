/* Nodes of a cluster in one process, on virtual time: each has a real registry, core and cluster, its own clock, and a
 * process that can be killed, stopped and started again. They share one etcd model, and ask each other by messages that
 * travel, too.
 *
 * A node turns as the control thread's loop does (sys/loop.h): the first thing that happens to it reads the clocks and
 * begins a turn; what else happens within a moment belongs to the same one; then it ends, and replies are given. */
#ifndef TESTS_SIM_NODE_H
#define TESTS_SIM_NODE_H

#include "base/clock.h"
#include "cluster/cluster.h"
#include "core/core.h"
#include "tests/lib/c/virtual_time.h"
#include "tests/lib/fakes/etcd_model.h"

#define NODES_MAX 7

struct node;

struct node_hooks { /* called from within a node's turn */
    void *arg;
    void (*asked)(void *arg, struct node *n, const struct event *ev);     /* by a client, or by another node */
    void (*reply)(void *arg, struct node *n, const struct effect *reply); /* to a client */
    void (*change)(void *arg, struct node *n, const struct effect *change);
    void (*log)(void *arg, struct node *n, const char *event, const char *what, const char *why);
};

/* Rules of a cluster that can be broken, to see that it is noticed. */
enum node_broken {
    BROKEN_NONE,
    BROKEN_FRESHNESS, /* the registry does not hear that others may know more */
    BROKEN_SLACK,     /* an owner lets an instance go just when it promised */
    BROKEN_SWAP,      /* etcd writes an instance whatever its version is */
    BROKEN_FENCE,     /* and whatever became of the writer's session */
    BROKEN_UNDECIDED, /* the registry hears that a delete was not done, while it is on its way */
    N_BROKEN,
};

struct node_links { /* between the nodes; as struct etcd_faults */
    uint32_t delay_us, late_permille, late_us, lost_permille;
};

/* What the nodes have in common. */
struct nodes {
    struct vtime *time;
    struct rng rng;
    struct etcd_model *etcd;
    struct node_hooks hooks;
    struct node_links links;
    enum node_broken broken;
    struct cluster_options options; /* node, address and seed aside */
    struct registry_options registry;
    struct node *node[NODES_MAX];
    unsigned n;
    bool is_cut[NODES_MAX][NODES_MAX]; /* no message from the one to the other */
    struct list questions;             /* on their way between nodes */
    struct node *deleting;             /* who has sent a delete last; whoever looks at it clears it */
    uint64_t n_questions;
    unsigned n_processes; /* that there ever were */
};

struct node_peers {
    struct peers peers; /* first */
    struct node *node;
};

#define NODE_LIES 16

/* The cluster's store as the registry sees it. It tells the truth, unless a rule is to be broken
 * (tests/sim/node_store.c). */
struct node_store {
    const struct store_vtable *vtable; /* first */
    struct node *node;
    struct node_lie {    /* a delete that was said to have failed at once, and is on its way */
        uint64_t ticket; /* 0: none */
        bool is_told;
        char service[64], id[64];
        uint8_t reason;
    } lies[NODE_LIES];
    unsigned n_lies;
    struct store_record record;
};

struct node {
    struct nodes *all;
    unsigned index;
    char name[8], address[24];
    bool is_up;          /* there is a process; the rest is of that one */
    unsigned life;       /* number of the process among all that there ever were */
    struct node *before; /* an earlier process of that name, that may still run */
    int drift_ppm;       /* of its clock */
    struct vhost host;
    struct vtimer wake, end; /* of a turn */
    struct vtimer last;      /* it has left, or must end */
    struct vtimer again;     /* it did so by itself, and is started again */
    bool is_leaving;
    bool is_turning;
    bool is_awoken;           /* another turn is to follow */
    bool is_to_stop;          /* in its next turn */
    uint64_t n_turns, n_seen; /* seen: by whoever counts them */
    uint64_t copied_us;       /* when it had its first copy since etcd was restored; 0: not yet */
    uint64_t n_pauses;        /* how often its registry was told that it may promise nothing */
    struct lease_clock clock;
    struct loop_time time; /* of the turn */
    struct node_peers peers;
    struct node_store store;
    struct etcd *etcd;
    struct cluster *cluster;
    struct registry *registry;
    struct answers *answers;
    struct publisher *publisher;
    struct health *health;
    struct changes *changes;
    struct core *core;
};

/* `nodes` with time, etcd, options and hooks set. */
void nodes_init(struct nodes *all, unsigned n, uint64_t seed);
void nodes_fini(struct nodes *all); /* kills who is up */

void node_start(struct node *n);
void node_kill(struct node *n);
/* Another process is started under its name. `n` lives on, until one of them finds out and ends; the one that is left
 * is in all->node. */
struct node *node_replace(struct node *n);
void node_stop(struct node *n); /* SIGSTOP, now or in its next turn: time goes on, the process does not */
void node_go_on(struct node *n);
/* As SIGTERM: it gives its session up, and is killed when etcd has heard it. */
void node_leave(struct node *n);
/* The node has read this request; its pointers need not outlive the call. From within a timer of its host. */
void node_ask(struct node *n, const struct event *ev);
/* Its CLOCK_BOOTTIME. */
uint64_t node_boot_ms(const struct node *n);

/* ── tests/sim/node_store.c ── */
void node_store_init(struct node *n);

/* ── tests/sim/node_peers.c ── */
extern const struct peers_vtable node_peers_vtable;
/* A reply to what another node has asked. False: it is none. */
bool node_peers_reply(struct node *n, const struct effect *reply);
/* The process ends: whom it asked, and who asked it, cannot be reached. */
void node_peers_end(struct node *n);
void node_peers_fini(struct nodes *all);

#endif
