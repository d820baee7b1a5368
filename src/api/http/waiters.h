/* Tracks blocking queries and streams that wait for a registry change. Idle waiters use no CPU time, and a change to
 * one service does not wake the waiters of another.
 *
 *     http_waiters_add ──► http_waiters_changed ──► http_waiters_next, one at a time
 *                      └─► timeout              ──┘
 *
 * The caller embeds each waiter in its own struct. Control thread only. */
#ifndef API_HTTP_WAITERS_H
#define API_HTTP_WAITERS_H

#include "base/list.h"
#include "base/map.h"
#include "base/wheel.h"
#include "api/http/http.h"

struct http_waiter {
    struct list link;         /* in the list of its topic, or in `woken` */
    struct wheel_entry timer; /* timeout of the wait */
    struct http_group *group; /* the service's waiter group for TOPIC_SERVICE, otherwise NULL */
    bool is_timed_out;        /* woken by the timeout rather than by a change */
};

struct http_waiters {
    struct map groups; /* one http_group for each service that has waiters */
    struct list catalog, all, woken;
    struct wheel wheel;
    uint64_t key;
    size_t n; /* waiters that have been added and not yet removed */
};

/* `key` is a random hash seed, and all times are on the lease clock. */
void http_waiters_init(struct http_waiters *w, uint64_t key, uint64_t now_ms);
void http_waiters_fini(struct http_waiters *w); /* all waiters must have been removed */
void http_waiter_init(struct http_waiter *waiter);
/* Starts or restarts a wait. The waiter must have been set up by http_waiter_init. */
void http_waiters_add(struct http_waiters *w, struct http_waiter *waiter, const struct http_wait *wait);
void http_waiters_remove(struct http_waiters *w, struct http_waiter *waiter); /* no-op if it is not waiting */
/* Wakes the waiters of a service (normalized name) and of TOPIC_ALL, plus those of TOPIC_CATALOG if is_catalog. */
void http_waiters_changed(struct http_waiters *w, const char *folded, bool is_catalog);
/* Removes and returns a waiter that was woken or has timed out. Returns NULL if there is none. */
struct http_waiter *http_waiters_next(struct http_waiters *w, uint64_t now_ms);
uint64_t http_waiters_next_ms(const struct http_waiters *w); /* when the next waiter is due, or UINT64_MAX */

#endif
