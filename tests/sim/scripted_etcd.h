/* An etcd for one client, which responds without delay unless the test says otherwise. Unlike fakes/etcd_model.h it has
 * no randomness, so a test can produce one exact order of requests, responses and events. It traces every call. */
#ifndef TESTS_SIM_SCRIPTED_ETCD_H
#define TESTS_SIM_SCRIPTED_ETCD_H

#include "base/list.h"
#include "tests/lib/fakes/etcd_store.h"
#include "tests/sim/trace.h"

#define SCRIPTED_PREFIX  "/t/"
#define SCRIPTED_MEMBERS 20

enum call_mode {
    CALL_OK,
    CALL_FAILS,   /* It fails at once with `code`, without an effect. */
    CALL_HELD,    /* It has no effect until the mode changes, even if the client has timed out by then. */
    CALL_DELAYED, /* It has its effect, but the response waits until the mode changes. */
};

enum event_mode { EVENTS_DELIVERED, EVENTS_HELD, EVENTS_DROPPED };

struct scripted_etcd {
    struct etcd etcd;
    struct trace *trace;
    struct etcd_store store;
    struct list calls; /* In the order in which they were made. */
    int64_t last_lease;

    struct call_rule {
        enum call_mode mode;
        int code;
        const char *key; /* If not NULL, the rule applies only to a range that starts at this key. */
    } rules[N_CALL_TOPICS];
    enum event_mode event_mode;
    size_t n_members;
    struct etcd_status members[SCRIPTED_MEMBERS]; /* A member without a version does not respond. */

    bool is_watching;
    struct etcd_watch_handler handler;
    int64_t next_event; /* The first revision that the watch has not delivered. */
    int end_code;       /* If not 0, the watch ends with it. */
};

void scripted_etcd_init(struct scripted_etcd *e, struct trace *trace);
void scripted_etcd_fini(struct scripted_etcd *e); /* Drops the pending calls without their callbacks. */
/* Executes the calls that may run. Returns true if scripted_etcd_deliver then has something to deliver. */
bool scripted_etcd_prepare(struct scripted_etcd *e);
void scripted_etcd_deliver(struct scripted_etcd *e);           /* Runs one callback. Events go before responses. */
uint64_t scripted_etcd_next_ms(const struct scripted_etcd *e); /* The next timeout, or UINT64_MAX. */
/* Commits the operations of another client. */
void scripted_etcd_commit(struct scripted_etcd *e, const struct etcd_op *ops, size_t n);

#endif
