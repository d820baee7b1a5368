/* What is worth telling somebody: an instance has failed or is back, a service has nobody left, the registry itself is
 * in trouble. Made from the changes of the registry; the newest ones are kept as history, for `rollcall events`.
 *
 * A failure opens a problem (notify/alerts.h), and what ends it says since when it lasted. Who is deregistered,
 * drains or begins anew has not failed. Control thread only; a pure step: time is an argument. */
#ifndef NOTIFY_ALERT_EVENT_H
#define NOTIFY_ALERT_EVENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "registry/registry.h"

enum notice_kind {
    NOTICE_CRITICAL, /* an instance has failed its checks */
    NOTICE_EXPIRED,  /* its lease has ended */
    NOTICE_FLAPPING, /* it is held, because it changes too often */
    NOTICE_PASSING,  /* it is served again */
    NOTICE_GONE,     /* it, or the whole service, was taken away while it had failed */
    NOTICE_EMPTY,    /* a service has nobody left to serve */
    NOTICE_BACK,     /* it has again */
    NOTICE_DEGRADED, /* the registry itself: its store, etcd, a node, a certificate */
    NOTICE_RESTORED, /* that is over */
};
#define NOTICE_KINDS (NOTICE_RESTORED + 1)
const char *notice_kind_name(enum notice_kind k); /* "critical", ... */
bool notice_is_problem(enum notice_kind k);       /* else it ends one */

enum notice_severity { SEVERITY_INFO, SEVERITY_WARNING, SEVERITY_CRITICAL };
const char *notice_severity_name(enum notice_severity s); /* "info", "warning", "critical" */

struct notice {
    /* grows along the history; of a change of the registry the same on all nodes of a cluster. Below 2^53 */
    uint64_t number;
    uint64_t wall_us;
    uint64_t since_us; /* when what is over now began; 0: nothing is over, or nobody knows */
    enum notice_kind kind;
    enum notice_severity severity; /* info: something is over */
    const char *service;           /* as shown; NULL: the registry itself */
    /* id of the instance, or what of the registry: "store", "etcd", "node b"; NULL: the whole service */
    const char *subject;
    const char *why;                 /* one line: what the check said, why the store fails; may be "" */
    const struct description *desc;  /* of the instance; NULL: it has none, or nobody here knows it any more */
    uint32_t n_served, n_registered; /* of the service, after it */
};

/* How long what is over now has lasted. False: nothing is over, or nobody knows. */
static inline bool notice_lasted(const struct notice *n, uint64_t *ms)
{
    bool is_known = n->since_us > 0 && n->since_us <= n->wall_us; /* the clock may have been put back */
    *ms = is_known ? (n->wall_us - n->since_us) / 1000 : 0;
    return is_known;
}

struct notices;

/* Keeps `cap` notices as history (at least one). `hash_key`: for hashing names. The registry is borrowed. ERR_NOMEM. */
int notices_new(uint32_t cap, uint64_t hash_key, const struct registry *r, struct notices **out) MUST_CHECK;
void notices_free(struct notices *n); /* NULL is allowed */
/* Each EFFECT_CHANGE, quiet ones, too: those are known, but no news. */
void notices_change(struct notices *n, const struct effect *change, uint64_t wall_us);

/* Something of the registry itself. */
struct condition {
    const char *subject; /* "store" */
    enum notice_severity severity;
    bool is_common;  /* all nodes of a cluster know it; one will tell */
    const char *why; /* it is in trouble; NULL: it is not */
};
/* To say the same again does nothing. */
void notices_condition(struct notices *n, const struct condition *c, uint64_t wall_us);

/* History. The oldest notice with a number above `after`; NULL: there is none. Valid until the next change or
 * condition. */
const struct notice *notices_after(const struct notices *n, uint64_t after);
/* Of that service: a folded name, "" for all. */
bool notice_is_of(const struct notice *n, const char *service);
/* What happened before this process, in the order of their numbers; not taken once there are notices of its own. No
 * memory: it is missing. */
void notices_restore(struct notices *n, const struct notice *was);
/* The number after which the newest `count` notices come, or all if they are fewer. */
uint64_t notices_before(const struct notices *n, uint32_t count);

#endif
