/* Who waits for a change: blocking queries and streams. While nothing changes they cost nothing; a change of one
 * service wakes nobody who waits for another.
 *
 *     http_waiters_add ──► http_waiters_changed ──► http_waiters_next, one by one, when there is time
 *                      └─► its time is over    ──┘
 *
 * A waiter lies in its owner's memory. Control thread only. */
#ifndef HTTP_WAITERS_H
#define HTTP_WAITERS_H

#include "base/list.h"
#include "base/map.h"
#include "base/wheel.h"
#include "http/http.h"

struct http_waiter {
    struct list link;         /* in a group, or in `woken` */
    struct wheel_entry timer; /* armed while it waits */
    struct http_group *group; /* of its service; NULL: none */
    bool is_over;             /* woken by its time */
};

struct http_waiters {
    struct map groups; /* a group for each service that somebody waits for */
    struct list catalog, all, woken;
    struct wheel wheel;
    uint64_t key;
    size_t n; /* that wait, not yet woken */
};

int http_waiters_init(struct http_waiters *w, uint64_t key, uint64_t now_ms) MUST_CHECK; /* ERR_NOMEM */
void http_waiters_fini(struct http_waiters *w); /* all waiters were removed before */
void http_waiter_init(struct http_waiter *one);
/* ERR_NOMEM. */
int http_waiters_add(struct http_waiters *w, struct http_waiter *one, const struct http_wait *wait) MUST_CHECK;
void http_waiters_remove(struct http_waiters *w, struct http_waiter *one); /* harmless if it does not wait */
/* Of a service; `is_catalog`: also one of TOPIC_CATALOG. */
void http_waiters_changed(struct http_waiters *w, const char *folded, bool is_catalog);
/* One that was woken, or whose time is over at now_ms; NULL: none. It does not wait any more. */
struct http_waiter *http_waiters_next(struct http_waiters *w, uint64_t now_ms);
uint64_t http_waiters_next_ms(const struct http_waiters *w); /* when to call that; UINT64_MAX: nobody is due */

#endif
