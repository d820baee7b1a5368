/* Names of hosts and what they stand for: who follows which name, and when each is looked up. Pure: it asks nobody and
 * reads no clock.
 *
 *     hosts_follow ──► in line ──► hosts_due ──► resolver/io/cares ──► hosts_done ──► follower.told
 *                         ▲                                                │
 *                         └────── when its TTL, or the pause after a failure, is over
 *
 * All followers of a name share one lookup. Names that somebody waits for go first and at once; of the others, of which
 * a registry may have a hundred thousand, HOSTS_RUNNING_MAX are on their way at a time. If nobody can tell what a name
 * stands for, its last addresses hold for a day; if somebody tells that there are none, they do not. A name that nobody
 * follows any more is not looked up, and remembered for a while. Control thread only; `now_ms` is one clock that never
 * goes back. */
#ifndef RESOLVER_CACHE_H
#define RESOLVER_CACHE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/metrics.h"
#include "registry/address.h"

#define HOSTS_RUNNING_MAX  128
#define HOSTS_IDLE_MAX     1024          /* names that nobody follows and that are remembered */
#define HOSTS_TTL_MIN_MS   5000          /* a TTL below it, and an entry of /etc/hosts, lasts this long */
#define HOSTS_TTL_MAX_MS   (3600 * 1000) /* one above it no longer */
#define HOSTS_PAUSE_MAX_MS (60 * 1000)   /* between failures: HOSTS_TTL_MIN_MS at first, then doubled up to this */
#define HOSTS_KEPT_MS      (24 * 3600 * UINT64_C(1000)) /* addresses that nobody confirms (RFC 8767 section 5) */
#define HOSTS_WHY_MAX      64

struct hosts;
struct host;

/* Somebody who follows a name; the memory is the caller's. */
struct host_follower {
    /* The addresses are others, or the first lookup since it began to follow has ended, well or not. Only from within
     * hosts_done and hosts_learn; may call everything here. */
    void (*told)(struct host_follower *f);
    bool is_urgent; /* others wait for it */

    struct list link; /* the rest belongs to cache.c */
    struct host *host;
    bool is_waiting;
};

/* ERR_NOMEM. */
int hosts_new(uint64_t key, uint64_t now_ms, struct hosts **out) MUST_CHECK;
void hosts_free(struct hosts *h); /* NULL is allowed. Followers are forgotten */

/* `told` and `is_urgent` are set, the rest is zero. `name` is copied; upper case equals lower case. ERR_NOMEM. */
int hosts_follow(struct hosts *h, const char *name, uint64_t now_ms, struct host_follower *f) MUST_CHECK;
void hosts_leave(struct hosts *h, struct host_follower *f); /* harmless if it follows nothing */
/* What the name stands for as far as is known, if there are any addresses; else why not. Not yet known: `why` is "". */
const struct host_addresses *hosts_addresses(const struct host_follower *f);
const char *hosts_why(const struct host_follower *f); /* the latest lookup failed; "": it did not */
/* False: the first lookup is still to end. */
static inline bool hosts_is_settled(const struct host_follower *f)
{
    return !f->is_waiting;
}

/* For a server that goes on with what another one knew. The names that have addresses, one after the other: `after`
 * NULL is the first one, NULL the end. And taking them: nothing happens if nobody follows the name, or its addresses
 * are known. */
struct host *hosts_each(const struct hosts *h, const struct host *after);
const struct host_addresses *hosts_known(const struct host *host);
void hosts_learn(struct hosts *h, const char *name, const struct host_addresses *a, uint64_t now_ms);

/* Up to `cap` names to look up now. Each is valid until its hosts_done or hosts_again. */
size_t hosts_due(struct hosts *h, uint64_t now_ms, struct host **out, size_t cap);
const char *hosts_name(const struct host *host);

struct host_answer {
    struct host_addresses addresses; /* none: it failed */
    uint32_t ttl_s;
    bool lacks_v4, lacks_v6; /* nobody could tell whether there are such addresses; false: there are those above */
    const char *why;         /* it failed: a few words for people */
};

enum host_turn { HOST_GOES_ON, HOST_BEGINS_TO_FAIL, HOST_IS_WELL_AGAIN };
enum host_turn hosts_done(struct hosts *h, struct host *host, const struct host_answer *a, uint64_t now_ms);
/* It could not be asked, through no fault of its own: it will be, soon. */
void hosts_again(struct hosts *h, struct host *host);
/* When hosts_due has work; 0: now; UINT64_MAX: none. */
uint64_t hosts_next_ms(const struct hosts *h);

struct hosts_counts {
    uint64_t names, failing; /* followed; of them without an answer now */
    uint64_t lookups, failures;
};
void hosts_counts(const struct hosts *h, struct hosts_counts *out);

extern const struct metric_table resolver_metrics;
void hosts_collect(const struct hosts *h, struct metric_sink *sink);

#endif
