/* What a cluster promises, checked from outside while it runs on virtual time. The witness is etcd's own
 * log: it has every change in the one order that all agree on, so that whatever a node says can be held against what
 * was there at that time.
 *
 * - an acknowledged write is in the log, between its request and its reply;
 * - a consistent read is the state at one moment of those between its request and its reply;
 * - an acknowledged lease does not end early, counted from when its request was sent;
 * - what nobody renews any more is gone when its lease and the slack are over, each owner that died meanwhile aside;
 * - each write of an instance was a compare-and-swap, and fenced;
 * - what a node shows is what etcd had at that revision; it never goes back, and is never ahead;
 * - each request has one reply, in bounded time.
 *
 * The first thing that is wrong ends the run: `wrong` says what, `story` how it came to that. */
#ifndef TESTS_SIM_TRUTH_H
#define TESTS_SIM_TRUTH_H

#include "base/buf.h"
#include "tests/sim/node.h"

#define TRUTH_CELLS    6 /* instances that may be */
#define TRUTH_VARIANTS 3 /* descriptions of each: ports 8000, 8001, 8002 */
#define TRUTH_REQUESTS 8192
#define TRUTH_CLAIMS   512

struct truth_cell {
    const char *service, *id;
    uint32_t lease_ms;
    char key[64], name[16];
    size_t key_len;
    /* the promise: until then it must be there, unless somebody deregisters it */
    uint64_t until_us;
    /* the bound: how long nobody has renewed it, while an owner could tell; and how long its owner has had no session
     */
    uint64_t idle_us, orphan_us;
    unsigned owner, owner_life;
    uint64_t owner_pauses;
    int64_t claimed[TRUTH_CLAIMS]; /* deletes that a DEREGISTER has said were its own */
    unsigned n_claimed;
};

struct truth_request {
    enum event_type type;
    struct truth_cell *cell; /* NULL: of all */
    struct node *node;
    unsigned life, variant;
    bool is_off;           /* DRAIN */
    bool is_over, is_void; /* void: nobody can tell what is true */
    int code;              /* of its reply; 1: it was lost */
    uint64_t sent_us, waited_us;
    int64_t sent_revision; /* of etcd, then */
};

/* What happened, so that a run that tests nothing is noticed. */
struct truth_counts {
    unsigned acknowledged, refused, lost, expired, adopted, reads;
    uint64_t waited_us;         /* most that a request waited for its reply */
    uint64_t late_us, alone_us; /* most that an instance lived on after its time, and that it had no owner */
};

struct truth {
    struct nodes *nodes;
    struct truth_cell cells[TRUTH_CELLS];
    struct truth_request requests[TRUTH_REQUESTS];
    size_t n_requests, first_open;
    size_t seen; /* changes of etcd's log */
    uint64_t ticked_us;
    bool is_lossy; /* watches lose events: nobody can tell what a node does not know */
    bool was_restored;
    uint64_t revisions[NODES_MAX][TRUTH_CELLS]; /* public ones, as each node's process has shown them */
    unsigned lives[NODES_MAX];
    struct buf story;
    bool is_brief;
    char wrong[256];         /* "": nothing */
    char said[ERR_TEXT_MAX]; /* by the last reply that was an error */
    struct truth_counts counts;
};

/* `nodes` with its options set; its hooks are the truth's from now on. */
void truth_init(struct truth *t, struct nodes *nodes);
void truth_fini(struct truth *t);
void truth_tell(struct truth *t, const char *who, const char *fmt, ...) PRINTF_LIKE(3, 4);   /* a line of the story */
void truth_detail(struct truth *t, const char *who, const char *fmt, ...) PRINTF_LIKE(3, 4); /* not in a brief one */
void truth_fail(struct truth *t, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* A client sends this now: type, cell, node, variant and is_off are set. Returns its number, for node_ask. */
uint64_t truth_sent(struct truth *t, const struct truth_request *r);
/* After each step of time. */
void truth_look(struct truth *t);
/* Etcd was restored: what was promised since then may be lost, and what is on its way says nothing. */
void truth_restored(struct truth *t);
/* Nothing but renewals has happened since the log had `from` changes: etcd was not written, but that the leader forgets
 * ids that were held. */
void truth_steady(struct truth *t, size_t from);
/* All is well for long enough: every node knows what etcd knows. */
void truth_settled(struct truth *t);

#endif
