/* What is wrong at present, by subject: an instance, a service, a part of the registry itself; and for a while what was
 * wrong. Shared by alert_event.c, which fills it, and notify.c, which notes here who was told what. Control thread
 * only. */
#ifndef NOTIFY_ALERTS_H
#define NOTIFY_ALERTS_H

#include "base/list.h"
#include "base/map.h"
#include "notify/alert_event.h"

#define PROBLEMS_MAX 10000 /* subjects */

/* A notice with all that it names. */
struct alert_record {
    uint32_t refs;
    struct notice notice;
    struct description *desc; /* a reference: the instance's, also where a service is the subject. NULL: unknown */
    char texts[];
};

/* Copies; ERR_NOMEM. */
int record_new(const struct notice *n, struct description *desc, struct alert_record **out) MUST_CHECK;
struct alert_record *record_ref(struct alert_record *r);
void record_unref(struct alert_record *r); /* NULL is allowed */

struct problem {
    struct map_node by_key;
    struct list link;   /* by the newest notice, the oldest first */
    struct list lapsed; /* of those that may be forgotten: over, or of a subject that is no longer registered */
    uint64_t lapsed_ms; /* since when, roughly; mono_ms, 0: only now */
    struct alert_record *newest;   /* what is wrong, or how it ended */
    uint64_t began_us;             /* 0: unknown */
    uint64_t change;               /* problems->n_changes when `newest` came */
    enum notice_severity severity; /* while it lasted */
    bool is_common;                /* all nodes of a cluster know it */
    bool is_unsure;                /* it may be over: compare it with the registry */
    uint64_t told, due; /* of notify/notify: bits of notifiers. They believe that it lasts; they are to be told of it */
    uint64_t sent, sent_lasts; /* likewise. The message on its way has it; and says that it lasts */
    uint64_t wanted;           /* likewise. They want to know of such a one */
    bool is_silent;            /* also of notify/notify: a silence covers it */
    uint64_t service;          /* a hash of its name; 0: it is of the registry itself */
    char key[];                /* "web/a", "web/", "/store"; folded */
};

struct problems {
    struct map by_key;
    struct list all, lapsed;
    uint64_t hash_key, n_changes;
    uint32_t n_unsure;
    uint32_t missed[NOTICE_KINDS]; /* for which there was no room; since the start */
};

static inline bool problem_lasts(const struct problem *p)
{
    return notice_is_problem(p->newest->notice.kind);
}

int problems_init(struct problems *ps, uint64_t hash_key) MUST_CHECK; /* ERR_NOMEM */
void problems_fini(struct problems *ps);
/* Names as shown, or in any other form; NULL as in struct notice. NULL: there is none. */
struct problem *problems_find(const struct problems *ps, const char *service, const char *subject);
/* A new one; for its place the oldest that has lapsed is forgotten. Takes the record over. ERR_NOMEM; ERR_LIMIT: none
 * has lapsed. */
int problems_add(struct problems *ps, struct alert_record *r, struct problem **out) MUST_CHECK;
/* In the order of their newest notices: NULL starts, NULL ends. */
struct problem *problems_next(const struct problems *ps, const struct problem *after);
/* The first one whose newest notice came after that `change`. NULL: there is none. */
struct problem *problems_since(const struct problems *ps, uint64_t change);
/* Takes the record over as the newest. */
void problems_renew(struct problems *ps, struct problem *p, struct alert_record *r);
void problems_lapse(struct problems *ps, struct problem *p, bool has_lapsed);
void problems_doubt(struct problems *ps, struct problem *p, bool is_unsure);
void problems_drop(struct problems *ps, struct problem *p);
/* Those that have lapsed for so long, unless somebody is still to be told. */
void problems_forget(struct problems *ps, uint64_t now_ms, uint64_t after_ms);

/* Of the notices. */
struct problems *notices_problems(struct notices *n);
const struct service *notices_service(const struct notices *n, const struct notice *x); /* NULL: it is not there now */
/* What was known of a subject elsewhere; where it is not known here it is unsure. NULL: no memory, or no place. */
struct problem *notices_recall(struct notices *n, const struct notice *was, uint64_t began_us, enum notice_severity s);
/* Compares those that are unsure with the registry. Until that is complete only what is there, and knows how it is, is
 * believed. */
void notices_settle(struct notices *n, bool is_complete, uint64_t wall_us);

#endif
