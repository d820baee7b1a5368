/* What the server counts, and the table by which /metrics and its list in rollcall-http(7) tell of it. A new metric is
 * a member and a row. Whoever can see the numbers fills `struct figures` when they are asked for (daemon/metrics.c). */
#ifndef HTTP_API_METRICS_H
#define HTTP_API_METRICS_H

#include <stddef.h>
#include <stdint.h>

#include "answer/db/db.h"
#include "base/buf.h"
#include "forward/forward.h"
#include "health/scheduler.h"
#include "notify/notify.h"
#include "publish/publish.h"
#include "registry/registry.h"
#include "resolver/cache.h"

#define FIGURE_NONE UINT64_MAX /* there is no such thing here: the row is left out */

enum figure_rcode {
    RCODE_NOERROR,
    RCODE_NXDOMAIN,
    RCODE_REFUSED,
    RCODE_FORMERR,
    RCODE_SERVFAIL,
    RCODE_NOTIMP,
    RCODE_BADVERS,
    RCODE_BADCOOKIE,
    N_RCODES
};

enum figure_forward {
#define FIGURE_FORWARD(name, meaning) FIGURE_FORWARD_##name,
    FORWARD_COUNTER_TABLE(FIGURE_FORWARD)
#undef FIGURE_FORWARD
        N_FIGURES_FORWARD
};

#define FIGURE_UPSTREAM_TEXT 128 /* bytes of "[2001:db8::53]:53" */

#define FIGURE_BUCKETS 11 /* of a histogram; the last has no upper bound */

struct figures {
    const char *version, *node, *store;
    uint64_t one;                              /* 1 */
    uint64_t start_ms, cpu_ms, resident_bytes; /* of the process; start_ms: wall clock */
    uint64_t queries[2][ANSWER_TYPES], rcodes[N_RCODES], nodata, truncated, cold, limited;
    uint64_t udp_received, udp_dropped, udp_refused, tcp_open, tcp_accepted;
    uint64_t forward[N_FIGURES_FORWARD];
    char upstreams[FORWARD_SERVERS_MAX][FIGURE_UPSTREAM_TEXT]; /* "": there is none */
    uint64_t upstream_rtt_ms[FORWARD_SERVERS_MAX], upstream_silent[FORWARD_SERVERS_MAX];
    uint64_t upstreams_failing;
    uint64_t retired_bytes, behind_ms;
    struct publish_counts names;
    const uint32_t *turn_bounds_ms;
    uint64_t turns[FIGURE_BUCKETS], turns_ms; /* `turns`: by how long they took, not added up */
    struct registry_counts registry;
    struct health_counts health;
    struct hosts_counts hosts;
    uint64_t store_writes, store_commits, store_waiting, store_is_failing;
    struct notify_sums notify;
    uint64_t clients, watchers, requests, refused_clients; /* of the rollcall protocol */
    uint64_t http_clients, http_watchers, http_requests, http_replies[6];
    char regions[SPILL_REGIONS_MAX][REGION_NAME_MAX + 1]; /* "": there is none */
    uint64_t spilling[SPILL_REGIONS_MAX];
    uint64_t is_ready, reloads, failed_reloads;
    uint64_t cluster_age_ms, cluster_lag, cluster_nodes; /* FIGURE_NONE without a cluster */
};

enum figure_type { FIGURE_COUNTER, FIGURE_GAUGE, FIGURE_HISTOGRAM };

struct figure_row {
    const char *name, *help;
    enum figure_type type;
    size_t at, n;      /* offset in struct figures of n numbers */
    uint64_t per_unit; /* divides them: 1000 for milliseconds shown in seconds; 0: 1 */
    /* Writes the labels of the i-th number; false: it is not shown. NULL: there are none. */
    bool (*labels)(const struct figures *f, size_t i, struct buf *out);
};

extern const struct figure_row figure_rows[]; /* ends with a NULL name */
/* The text format of Prometheus, version 0.0.4. */
void figures_write(const struct figures *f, struct buf *out);
/* The list of metrics for the manual page, in mdoc. */
void figures_write_man(struct buf *out);

#endif
