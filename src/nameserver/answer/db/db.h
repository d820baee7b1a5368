/* Defines the in-memory database from which the worker threads answer DNS queries.
 *
 * The control thread (nameserver/publish/publish.h) publishes the records of static names and the members of registered
 * names. Replaced data is freed after an RCU grace period (base/rcu.h). A worker (nameserver/answer/answer.h) finds a
 * node by the hash of the normalised name and answers from this data alone, without waiting for another thread.
 *
 *     answer_db ──► name table ──► node ──► static name: template {RRsets in wire format}
 *          │                          └───► service, tag or port: member list ──┐
 *          └──────► member index ──► instance name: a member ───────────────────┴─► template in the worker's cache
 *
 * Every existing name has a node, including empty non-terminals, except for instance names. A name that is in neither
 * structure gets NXDOMAIN inside a domain and REFUSED outside. */
#ifndef NAMESERVER_ANSWER_DB_DB_H
#define NAMESERVER_ANSWER_DB_DB_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/metrics.h"
#include "dns/name.h"

struct balance_source;
struct answer_db;     /* One per server. */
struct answer_reader; /* Per-worker state: template cache, random number generator and counters. */

struct answer_options {
    bool is_ra_always;
    bool has_chaos;        /* Answer class CH queries for version.bind, hostname.bind and id.server. */
    const char *txt_meta;  /* The metadata keys that TXT records show, or NULL. Copied. */
    const char *version;   /* Text of version.bind. Not copied; must outlive the database. */
    const char *server_id; /* Text of id.server: the host name or the configured id. */
};

/* Creates an empty database for `n_readers` workers. */
struct answer_db *answer_db_new(unsigned n_readers, uint64_t seed);
/* Frees the database. All workers must have stopped. Accepts NULL. */
void answer_db_free(struct answer_db *db);
/* Returns the reader of the worker with this index. The database owns it. */
struct answer_reader *answer_db_reader(struct answer_db *db, unsigned index);
/* Enters the worker's RCU read section; a reader starts offline. The worker may call answer_batch and use its results
 * only while online. It must not block then, because that delays the freeing of replaced data. */
void answer_reader_online(struct answer_reader *r);
/* Leaves the worker's RCU read section, after which the published data that it has read may be freed. */
void answer_reader_offline(struct answer_reader *r);
#define ANSWER_SWEEP_S 10
/* Frees cached templates that have been idle. The worker calls this every ANSWER_SWEEP_S, with the monotonic time. */
void answer_reader_sweep(struct answer_reader *r, uint64_t now_ms);
/* Returns the size in bytes of replaced data that workers may still be reading. Control thread only. */
size_t answer_db_retired(const struct answer_db *db);
/* Freshness of the registry data behind the responses. SERVFAIL makes clients try another server immediately. */
enum answer_db_view {
    VIEW_CURRENT,
    VIEW_BEHIND, /* Answered like VIEW_CURRENT. From here on, workers record the queried services. */
    VIEW_STALE,  /* EDNS responses carry EDE 3. */
    VIEW_SAVED,  /* From an earlier process. Like VIEW_STALE, but names without records fail over or get SERVFAIL. */
    VIEW_NONE,   /* Not loaded yet. Local names get SERVFAIL unless a zone file defines them. */
};
/* Sets the freshness of the data, which is initially VIEW_CURRENT. Control thread only. */
void answer_db_set_view(struct answer_db *db, enum answer_db_view view);
/* Copies this host's addresses, by which local clients sort responses. Control thread only. */
void answer_db_set_host(struct answer_db *db, const struct balance_source *sources, uint32_t n);

/* Per-worker counters. Only the owning worker writes them; other threads read them with relaxed atomics. */
#define ANSWER_TYPES 66 /* Query types up to HTTPS (65) are counted individually, all others at index 0. */
struct answer_counters {
    _Atomic uint64_t queries, noerror, nxdomain, nodata, refused, formerr, notimp, badvers, servfail, truncated,
        dropped;
    _Atomic uint64_t badcookie, yxdomain;
    _Atomic uint64_t limited;                  /* Queries over the rate limit, which got a minimal response. */
    _Atomic uint64_t cache_misses;             /* Templates that the worker had to build. */
    _Atomic uint64_t by_type[2][ANSWER_TYPES]; /* Responses by transport (0 UDP, 1 TCP) and query type. */
};
/* Returns the worker's counters, which any thread may read. */
const struct answer_counters *answer_reader_counters(const struct answer_reader *r);

extern const struct metric_table answer_metrics;
/* Reports the totals of the first `n_workers` readers. Control thread only. */
void answer_db_collect(struct answer_db *db, unsigned n_workers, struct metric_sink *sink);

#endif
