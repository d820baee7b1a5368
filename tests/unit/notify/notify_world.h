/* Nodes of a cluster that tell somebody what fails, on virtual time: one registry, of which all nodes hear the same
 * changes, one place where values are kept, and one receiver, whose log is what a test compares.
 *
 *     struct notify_world w;
 *     notify_world_init(&w, 1, "[notify ops]\ntype = syslog\ngroup = 10s\n");
 *     scene_add(&w.scene, "web", ...);
 *     notify_advance(&w, 30000);
 *     assert_string_equal(notify_log(&w), "10 ops: critical web/a\n");
 *
 * Everything that a node does to the world outside of it is two steps: before it is done, and after. It can be killed
 * at any. */
#ifndef TESTS_UNIT_NOTIFY_NOTIFY_WORLD_H
#define TESTS_UNIT_NOTIFY_NOTIFY_WORLD_H

#include "config/config.h"
#include "notify/notify.h"
#include "registry/kv.h"
#include "tests/lib/c/scene.h"

#define NOTIFY_NODES    3
#define NOTIFY_WAYS     4
#define NOTIFY_WORLD_US UINT64_C(1700000000000000) /* wall clock of scene.now_ms 0 */

struct notify_world;

struct notify_node {
    struct notify_world *world;
    struct notices *notices;
    struct notify *notify;
    char name[8];
    bool is_dead;
    bool has_news; /* it has a turn though nothing is due */
    struct {
        char notifier[CONFIG_NOTIFY_NAME_MAX + 1];
        uint64_t id, done_ms; /* 0: free */
        bool is_lost;
    } ways[NOTIFY_WAYS]; /* messages whose outcome it does not know yet */
};

struct notify_world {
    struct scene scene;
    struct config *config;
    uint64_t start_ms;
    struct notify_node nodes[NOTIFY_NODES];
    size_t n_nodes;
    int leader;       /* -1: none */
    struct kept kept; /* what the store has */
    unsigned n_keeps;
    struct buf log; /* what the receiver got */
    struct {
        char notifier[CONFIG_NOTIFY_NAME_MAX + 1];
        uint64_t id;
    } last[NOTIFY_WAYS];
    uint64_t n_received;
    const char *down;        /* the notifier that reaches nobody, "*": none does; NULL: all do */
    const char *refuses;     /* and why; NULL: it does not answer */
    uint64_t ahead_us;       /* of the wall clock: somebody has set it */
    unsigned minute;         /* of the day, where the test begins */
    unsigned steps, kill_at; /* 0: nobody is killed */
    uint64_t died_ms;        /* scene.now_ms of that */
    unsigned fail_change_at; /* the n-th allocation that each change of the registry asks of the notices; 0: none */
    bool has_failed;         /* there were so many, at least once */
};

/* Aborts when it cannot be made. Node 0 leads. */
void notify_world_init(struct notify_world *w, size_t n_nodes, const char *config);
void notify_world_fini(struct notify_world *w);
void notify_reload(struct notify_world *w, const char *config);
/* Time passes, in steps of at most 100 ms, with a turn of each node after each. */
void notify_advance(struct notify_world *w, uint64_t ms);
/* The place of a node that is dead, or is to die now, is taken by a process that knows only what was kept. */
void notify_restart(struct notify_world *w, size_t node);
void notify_set_leader(struct notify_world *w, int node);
/* An instance with a check that reports; of 10.0.0.x, passing. */
void notify_add(struct notify_world *w, const char *service, const char *id, uint32_t lease_ms);
/* What was received since the last call, a line for each message. Times are seconds since the beginning. */
const char *notify_log(struct notify_world *w);
struct loop_time notify_now(const struct notify_world *w);

#endif
