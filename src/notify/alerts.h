/* The table of active and recently resolved alerts, with one entry per instance, service or server component.
 * alert_event.c fills it, and notify.c tracks each notifier's delivery state in it. Control thread only. */
#ifndef NOTIFY_ALERTS_H
#define NOTIFY_ALERTS_H

#include "base/list.h"
#include "base/map.h"
#include "notify/alert_event.h"

#define PROBLEMS_MAX 10000 /* capacity of the alert table */

/* A reference-counted alert event that owns its strings. */
struct alert_record {
    uint32_t refs;
    struct notice notice;
    struct description *desc; /* reference to the spec of the instance that caused the event, or NULL */
    char texts[];
};

/* Copies the event and its strings, and takes a reference to `desc` unless it is NULL. Returns 0 or ERR_NOMEM. */
int record_new(const struct notice *n, struct description *desc, struct alert_record **out) MUST_CHECK;
struct alert_record *record_ref(struct alert_record *r);
void record_unref(struct alert_record *r); /* accepts NULL */

struct problem {
    struct map_node by_key;
    struct list link;              /* in alert_table.all, least recently updated first */
    struct list lapsed;            /* in alert_table.evictable once resolved, or once its subject is unregistered */
    uint64_t lapsed_ms;            /* approximate monotonic time at which it became evictable; 0 until stamped */
    struct alert_record *newest;   /* the latest event: a failure or its recovery */
    uint64_t began_us;             /* wall time at which the alert was raised, or 0 if unknown */
    uint64_t change;               /* value of alert_table.n_changes at the last update */
    enum notice_severity severity; /* severity of the failure, retained after recovery */
    bool is_common;                /* all cluster nodes see this alert, so only the leader sends it */
    bool is_unsure;                /* possibly resolved already; must be compared with the registry */
    /* Bitmasks of notifiers: those that last saw the alert as active, and those that are due an update. */
    uint64_t told, due;
    /* Bitmasks of notifiers: those whose in-flight message includes the alert, and those where it shows as active. */
    uint64_t sent, sent_lasts;
    uint64_t wanted;  /* bitmask of the notifiers whose filters match the alert */
    bool is_silent;   /* a silence covers the alert */
    uint64_t service; /* hash of the service name, or 0 for an alert about the server */
    char key[];       /* normalised "service/id", "service/" or "/component" */
};

struct problems {
    struct map by_key;
    struct list all, lapsed;
    uint64_t hash_key, n_changes;
    uint32_t n_unsure;
    uint32_t missed[NOTICE_KINDS]; /* alerts dropped since startup for lack of memory or table space */
};

static inline bool problem_lasts(const struct problem *p)
{
    return notice_is_problem(p->newest->notice.kind);
}

int problems_init(struct problems *ps, uint64_t hash_key) MUST_CHECK; /* returns 0 or ERR_NOMEM */
void problems_fini(struct problems *ps);
/* Returns the alert, or NULL. Names need not be normalised, and one of them may be NULL as in struct alert_event. */
struct problem *problems_find(const struct problems *ps, const char *service, const char *subject);
/* Adds an alert, taking ownership of `r` on success. A full table evicts its oldest evictable alert. Returns 0,
 * ERR_NOMEM, or ERR_LIMIT if no alert can be evicted. */
int problems_add(struct problems *ps, struct alert_record *r, struct problem **out) MUST_CHECK;
/* Iterates over the alerts, least recently updated first. Pass NULL to start; returns NULL at the end. */
struct problem *problems_next(const struct problems *ps, const struct problem *after);
/* Returns the first alert updated after change number `change`, or NULL. */
struct problem *problems_since(const struct problems *ps, uint64_t change);
/* Makes `r` the alert's latest event, taking ownership of it, and moves the alert to the end of the list. */
void problems_renew(struct problems *ps, struct problem *p, struct alert_record *r);
void problems_lapse(struct problems *ps, struct problem *p, bool has_lapsed);
void problems_doubt(struct problems *ps, struct problem *p, bool is_unsure);
void problems_drop(struct problems *ps, struct problem *p);
/* Removes the alerts that have been evictable for `after_ms`, except those with a pending notification. */
void problems_forget(struct problems *ps, uint64_t now_ms, uint64_t after_ms);

/* Returns the alert table, which the tracker owns. */
struct problems *notices_problems(struct notices *n);
/* Returns the event's service, or NULL if it is not in the registry. */
const struct service *notices_service(const struct notices *n, const struct notice *x);
/* Restores an alert saved by a previous process or leader. An active alert that is new to this process is marked
 * unverified. Returns NULL if memory runs out or the table is full. */
struct problem *notices_recall(struct notices *n, const struct notice *was, uint64_t began_us, enum notice_severity s);
/* Compares unverified alerts with the registry. Until the registry is fully loaded (`is_complete`), only registered
 * instances and services whose health is known are verified. */
void notices_settle(struct notices *n, bool is_complete, uint64_t wall_us);

#endif
