/* Turns registry changes and server self-checks into alerts, and delivers them.
 *
 *     registry changes ──┬──► alert_event.h ──► notify.h ──► io/notifiers.h
 *     self-checks ───────┘                         ▲
 *                                                  └──► store (state that outlives the process)
 */
#ifndef CONTROL_NOTIFY_IO_MODULE_H
#define CONTROL_NOTIFY_IO_MODULE_H

#include "control/core/core.h"
#include "control/alerts/certificates.h"
#include "control/alerts/history.h"
#include "control/alerts/host_reports.h"
#include "control/notify/io/notifiers.h"
#include "control/notify/notify.h"
#include "control/notify/senders.h"
#include "platform/sys/module.h"

struct alerting;

struct notify_module_deps {
    struct ev_loop *loop;
    struct main_loop *main_loop;
    const struct loop_time *time;
    struct daemon_callbacks daemon;
    const struct lifecycle *lifecycle;
    const struct cluster_role *role;
    struct core *core; /* for the registry, and for the store, which an upgrade replaces */
    const char *node_name;
    const char *default_address;   /* of this host; its text can change */
    const struct node_list *nodes; /* NULL on a standalone server */
};

extern const struct module notify_module;
/* Creates the alert tracker, the scheduler and an empty set of notifiers in `n`. The configuration and the saved state
 * are applied later. */
void notify_module_start(struct alerting *n, const struct notify_module_deps *deps);

struct alerting {
    struct alert_tracker *tracker;
    struct notify *notify;
    struct notifiers *notifiers;
    struct host_reports *host_reports;

    /* The remaining members are private to the module. Times are monotonic. */
    struct notify_module_deps deps;
    struct history history;
    struct certificates certificates;
    struct senders senders; /* only in a cluster */
    struct buf failures;    /* that part of this node's announcement */
    uint64_t failures_ms;   /* time from which it is written again */
    bool has_begun, is_leader;
    int64_t skew_ms;               /* the loop_time.skew_ms with which the silences were loaded */
    bool has_announcement_changed; /* this node's announcement may differ from that in the store */
    bool may_have_orphans;         /* the store may have the delivery state of a notifier that no node has */
    bool has_unknown_state;        /* the store has alerts or events of another format version, so none may be saved */
    bool is_check_pending;         /* a self-check was postponed until check_ms */
    uint64_t check_ms;             /* earliest time of the next self-check */
    uint64_t certificate_check_ms; /* time of the next certificate check */
    uint64_t history_ms;           /* time at which the history must be saved again */
    uint64_t seen;                 /* number of the newest event that was announced to watchers */
    uint64_t logged;               /* number of the newest event that log_outages has considered */
};

/* Applies a silence, a host's report, a node's announcement or a part of the history as it is in the store, where an
 * empty value is a deletion. Ignores the keys of other values. */
void alerting_load_value(struct alerting *n, const char *key, const void *value, size_t len);
/* See senders_notifiers_of. Only in a cluster. */
uint64_t alerting_notifiers_of(const struct alerting *n, const char *node);
/* Raises an alert about the server itself, or resolves it if c->reason is NULL. Repeated calls have no effect. */
void alerting_report(struct alerting *n, const struct condition *c);
/* The same for a fault that many nodes may have at once. The cluster's senders then put them into one message. */
void alerting_delegate(struct alerting *n, const struct condition *c);
/* See certificates_report. `alerting` is a struct alerting; it is untyped so that this can serve as a callback. */
void alerting_check_certificate(void *alerting, const char *name, const char *file, uint64_t expiry_us);

#endif
