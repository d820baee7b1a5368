/* One node of a cluster: the store that several nodes share, on top of etcd. Pure: no clock, socket or thread; etcd and
 * the other nodes are tables of functions (etcd/etcd.h, protocol/peer.h), so that whole clusters run on virtual time in
 * one process.
 *
 *     registry ──► submit: one iteration's ops ──► one transaction, with a nested one per op ──────────► etcd
 *     registry ◄── poll: NEWS_DONE, NEWS_COPIED, in revision order ◄── one watch of the whole prefix ◄────┘
 *
 * The watch alone decides what is visible and in which order; the answer to a transaction matters only when there is
 * none from the watch. So a write is acknowledged when etcd has committed it and this node serves it.
 *
 * Keys, below the prefix (values: record.h):
 *     instances/SERVICE/ID   folded names; owner, registration, state. No etcd lease
 *     last                   put by each transaction that may change an instance: who wrote it, and why instances went
 *     nodes/NODE             address, token, incarnation; lives as long as the node's session, an etcd lease
 *     leader                 the node that does what only one may do; likewise
 *     epoch                  where public revisions begin
 *     kept/KEY               what a node must go on with beside the registry (store_vtable.keep)
 *
 * Public revisions: offset + 128 x (etcd's revision) + the place of the change in its transaction: the same on all
 * nodes, and unique. When etcd was replaced or restored, the first node that sees it raises the offset, so that they
 * never go back.
 *
 * The numbered rules that make leases safe are defined in docs/design/lease-protocol.md. tests/model checks the rules,
 * and tests/sim checks this implementation under delays, message loss, partitions and crashes. */
#ifndef CLUSTER_CLUSTER_H
#define CLUSTER_CLUSTER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "etcd/etcd.h"
#include "protocol/peer.h"
#include "registry/store.h"

struct cluster;

struct cluster_options {
    const char *prefix;    /* "/rollcall/" */
    const char *node;      /* name of this one, unique in the cluster */
    const char *address;   /* where other nodes reach its protocol */
    uint32_t session_ms;   /* S: whole seconds, 2 at least: etcd's leases know no less */
    uint32_t freshness_ms; /* H: a view older than this promises nothing */
    uint32_t stale_ms;     /* answers of a view that is older are marked as stale; 0: never */
    uint32_t compact_ms;   /* the leader compacts what is older; 0: it does not */
    uint32_t uneven; /* who has so many instances more than another node, and half as many again, loses some to it */
    uint64_t seed;   /* tokens, incarnations and jitter; other ones in each process */
};

struct cluster_parts { /* borrowed for the cluster's life */
    struct etcd *etcd;
    struct peers *peers;
    void (*wake)(void *); /* there is news to poll */
    void *wake_arg;
    /* enum log_level; NULL: none */
    void (*log)(void *arg, int level, const char *event, const char *what, const char *why);
    void *log_arg;
    /* A value that is kept beside the registry has changed, maybe by this node; len 0: it is gone. ERR_NOMEM: it is
     * told again. NULL: none */
    kept_visit *kept;
    void *kept_arg;
};

/* ERR_NOMEM, ERR_BADARG (a name or prefix that cannot be). Nothing is sent before the first cluster_begin. */
int cluster_new(const struct cluster_options *o, const struct cluster_parts *parts, struct cluster **out,
                struct err *e) MUST_CHECK;
/* NULL is allowed. After the registry, before etcd and the peers: the watch is cancelled. Calls on their way have ended
 * by then, or their `done` is never called. */
void cluster_free(struct cluster *c);

/* The store, for the core: is_shared; open, close and load are not used. */
extern const struct store_vtable store_cluster;
struct store *cluster_store(struct cluster *c);

/* At the beginning of each turn, before any request is looked at; then poll, which tells whether this node may still
 * promise anything. `boot_ms`: a clock that counts suspended time, too (clock_mono_ms). */
void cluster_begin(struct cluster *c, uint64_t boot_ms, uint64_t wall_us);
/* When cluster_begin has work without an event, on that clock. */
uint64_t cluster_next_ms(const struct cluster *c);

/* At the end of a turn, before its replies: it has taken so long that the view with which it began is too old by now to
 * promise anything. `boot_ms`: that clock, read again. */
bool cluster_is_outrun(const struct cluster *c, uint64_t boot_ms);

/* True once the first copy is complete: from then on there is something to answer. */
bool cluster_is_ready(const struct cluster *c);
/* The view is older than stale_ms. */
bool cluster_is_stale(const struct cluster *c);
/* This node does what only one may do. */
bool cluster_is_leader(const struct cluster *c);
/* Another process has taken this node's name over, later than this one: it must end. */
bool cluster_is_superseded(const struct cluster *c);
/* Another process that had taken this node's name has ended: it is this one's again. Before cluster_begin hears of the
 * other. */
void cluster_retake(struct cluster *c, uint64_t wall_us);
/* Gives the session up, so that others take its instances over at once. `done` when etcd has heard it, or after a
 * second. */
void cluster_leave(struct cluster *c, void (*done)(void *arg), void *arg);
/* Another process has this one's name, and there are no more turns: gives up the leader's place, which the session
 * would keep. False: it has none, and `done` is not called. */
bool cluster_abdicate(struct cluster *c, etcd_txn_done *done, void *arg);

/* ── for people ── */

struct cluster_node {
    const char *name, *address;
    bool is_live, is_leader, is_self;
    uint64_t n_instances; /* that it owns */
};

struct cluster_status {
    bool is_fresh, is_stale;
    bool is_full;    /* etcd refuses writes for lack of space: nothing can change, and what fails stays as it was */
    uint64_t age_ms; /* of the view; UINT64_MAX: etcd has confirmed none yet */
    int64_t etcd_revision, lag;                          /* newest known, and how many the copy is behind it */
    uint64_t writes, transactions, overtaken, undecided; /* since the start */
    uint64_t passed, taken_over, adopted, copies, repaired;
    const char *leader;         /* NULL: none */
    char failing[ERR_TEXT_MAX]; /* why etcd does not answer at present; "": it does */
};
void cluster_status(const struct cluster *c, struct cluster_status *out);
/* Index 0 and on; false after the last. Nodes that are gone are there for an hour, or as long as they own something.
 * Valid until the next turn. */
bool cluster_node_at(const struct cluster *c, size_t index, struct cluster_node *out);
#define CLUSTER_SCARCE_PERCENT 70 /* of etcd's quota are used: people are told, while there is still time */
/* Members of etcd as the last look at them found them: each some 10 s. */
struct cluster_member {
    char endpoint[128], version[16], failing[ERR_TEXT_MAX];
    bool is_leader, has_no_space;
    int64_t db_bytes, db_in_use_bytes, revision;
};
bool cluster_member_at(const struct cluster *c, size_t index, struct cluster_member *out);
/* Is this token the one of this process? For peers that introduce themselves. Compares in constant time. */
bool cluster_knows_token(const struct cluster *c, const char *token);
/* The token by which `node` is known, to answer it; NULL: there is no such node. */
const char *cluster_token_of(const struct cluster *c, const char *node);

#endif
