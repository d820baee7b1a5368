/* Fixture for alerting in a cluster, on virtual time. All nodes share one registry, one key-value store and one fake
 * receiver. Tests compare the receiver's log with the expected notifications.
 *
 *     struct notify_fixture f;
 *     notify_fixture_init(&f, 1, "[notify ops]\ntype = syslog\ngroup_wait = 10s\n");
 *     dns_fixture_add(&f.dns, "web", ...);
 *     notify_advance(&f, 30000);
 *     assert_string_equal(notify_log(&f), "10 ops: critical web/a\n");
 *
 * Each send and each store write counts as two steps, one before and one after the operation. A test can kill the node
 * at any step. */
#ifndef TESTS_UNIT_CONTROL_NOTIFY_NOTIFY_FIXTURE_H
#define TESTS_UNIT_CONTROL_NOTIFY_NOTIFY_FIXTURE_H

#include "platform/config/config.h"
#include "control/notify/notify.h"
#include "model/registry/kv.h"
#include "tests/lib/c/dns_fixture.h"

#define NOTIFY_NODES    3
#define NOTIFY_SLOTS    4
#define NOTIFY_EPOCH_US UINT64_C(1700000000000000) /* Wall-clock time at virtual time 0. */

struct notify_fixture;

struct notify_node {
    struct notify_fixture *fixture;
    struct alert_tracker *events;
    struct notify *notify;
    char name[8];
    bool is_dead;
    bool needs_tick; /* Forces a tick even if no timer is due. */
    struct {
        char notifier[CONFIG_NOTIFY_NAME_MAX + 1];
        uint64_t id, done_ms; /* The delivery completes at done_ms; 0 marks an unused slot. */
        bool is_lost;
    } deliveries[NOTIFY_SLOTS]; /* Messages in flight, whose outcome the node does not know yet. */
};

struct notify_fixture {
    struct dns_fixture dns;
    struct config *config;
    uint64_t start_ms;
    struct notify_node nodes[NOTIFY_NODES];
    size_t n_nodes;
    int leader;   /* Index of the leader node, or -1 if there is none. */
    struct kv kv; /* Contents of the shared key-value store. */
    unsigned n_writes;
    struct buf log; /* One line for each message that the receiver got. */
    struct {
        char notifier[CONFIG_NOTIFY_NAME_MAX + 1];
        uint64_t id;
    } last[NOTIFY_SLOTS];
    uint64_t n_received;
    void (*on_message)(const struct notify_message *m); /* Optional; sees each message that the receiver gets. */
    bool (*refuses)(const struct notify_message *m);    /* Optional; picks further messages that fail. */
    const char *down;        /* Notifier whose deliveries fail; "*" for all, NULL for none. */
    const char *rejection;   /* If set, failed deliveries are rejections with this reason, not I/O errors. */
    bool is_unexplained;     /* I/O errors are like those of a program, which may be rejections too. */
    uint64_t wall_offset_us; /* Added to the wall clock to simulate a clock change. */
    unsigned minute;         /* Time of day at the start of the test, in minutes. */
    unsigned steps, kill_at; /* Steps so far, and the step at which the node is killed (0 for never). */
    uint64_t died_ms;        /* Virtual time at which the node was killed. */
};

/* Creates `n_nodes` nodes with node 0 as the leader. Aborts on failure. */
void notify_fixture_init(struct notify_fixture *f, size_t n_nodes, const char *config);
void notify_fixture_fini(struct notify_fixture *f);
void notify_reload(struct notify_fixture *f, const char *config);
/* Advances virtual time in increments of at most 100 ms, running every node after each increment. */
void notify_advance(struct notify_fixture *f, uint64_t ms);
/* Runs a single event loop iteration of node 0, even if it has more work. */
void notify_step(struct notify_fixture *f);
/* Replaces a node, dead or alive, with a new process that has only the persisted state. */
void notify_restart(struct notify_fixture *f, size_t node);
void notify_fixture_set_leader(struct notify_fixture *f, int node);
/* Registers an instance at 10.0.0.1 with a passing TTL check. */
void notify_add(struct notify_fixture *f, const char *service, const char *id, uint32_t lease_ms);
/* Registers a healthy instance with a SOURCE, such as "container web1 on app1". */
void notify_add_container(struct notify_fixture *f, const char *service, const char *id, const char *address,
                          const char *source);
/* Deregisters an instance whose process has crashed. */
void notify_crash(struct notify_fixture *f, const char *service, const char *id);
/* Returns the messages received since the last call, one per line. Times are seconds since the start of the test. */
const char *notify_log(struct notify_fixture *f);
struct loop_time notify_now(const struct notify_fixture *f);

#endif
