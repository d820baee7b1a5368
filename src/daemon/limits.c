/* Fits the connection limits to the open file limit. Eviction protects clients only if each listener reaches its own
 * limit before the process runs out of descriptors. */
#include "config.h" /* _GNU_SOURCE */

#include "base/log.h"
#include "base/minmax.h"
#include "daemon/server.h"
#include "nameserver/forward/forward.h"
#include "control/health/options.h"
#include "api/http/options.h"
#include "platform/net/admission.h"
#include "platform/sys/privileges.h"

#define FDS_PER_PROBE   2     /* descriptors per probe: a script's pipe and pidfd, or sockets for two addresses */
#define IDLE_PROBES_MAX 16384 /* maximum number of connections kept open between probes */
#define RESERVED_FDS    512   /* descriptors reserved for uses other than connections and probes */
#define SHARE_STEPS     256   /* Each attempt to fit the limits lowers them by this fraction. */

/* Returns the configured limits, with each kind of connection reduced to about `share` descriptors. Those of DNS over
 * TCP and of upstream sockets apply per worker. Adding 1 keeps a limit from being rounded down to 0. */
static struct connection_limits limits_within(const struct config *c, unsigned n_workers, uint64_t share)
{
    uint32_t http_clients = http_config(c)->clients;
    uint32_t max_probes = health_config(c)->max_probes;
    return (struct connection_limits){
        .registry_clients = (uint32_t)MIN(c->registry.clients, share),
        .http_clients = (uint32_t)MIN(http_clients, share),
        .tcp_clients = (uint32_t)MIN(c->dns.tcp_clients, share / n_workers + 1),
        .max_probes = (uint32_t)MIN(max_probes, share / FDS_PER_PROBE + 1),
        .upstream_sockets = (uint32_t)MIN(FORWARD_UDP_SOCKETS_MAX, share / n_workers + 1),
    };
}

/* Returns the file descriptors in use if all kinds of connections and the probes reach their limits. */
static uint64_t descriptors_needed(const struct connection_limits *limits, unsigned n_workers)
{
    uint64_t clients = limits->registry_clients + limits->http_clients;
    uint64_t per_worker = (uint64_t)limits->tcp_clients + limits->upstream_sockets;
    return clients + ADMISSION_RESERVE(clients) + n_workers * per_worker + FDS_PER_PROBE * (uint64_t)limits->max_probes;
}

static void warn_reduced(const struct connection_limits *limits, uint64_t file_limit, uint64_t required)
{
    log_event(LOG_LEVEL_WARN, "file_limit_low", "limit", LOG_NUM(file_limit), "required", LOG_NUM(required),
              "registry_clients", LOG_NUM(limits->registry_clients), "http_clients", LOG_NUM(limits->http_clients),
              "tcp_clients", LOG_NUM(limits->tcp_clients), "max_probes", LOG_NUM(limits->max_probes), "reason",
              "connection limits were reduced to fit the open file limit; raise LimitNOFILE or ulimit -n", NULL);
}

void server_fit_limits(struct server *s, const struct config *c)
{
    s->limits = limits_within(c, s->n_workers, UINT32_MAX);
    uint64_t wanted = descriptors_needed(&s->limits, s->n_workers);
    uint64_t required = RESERVED_FDS + wanted + IDLE_PROBES_MAX;
    uint64_t file_limit = privileges_raise_files(required);

    uint64_t available = file_limit - MIN(RESERVED_FDS, file_limit / 4);
    uint64_t idle_probes_min = MIN(IDLE_PROBES_MAX, file_limit / 8);
    uint64_t used = wanted;
    for (uint64_t share = available; share > 0 && used + idle_probes_min > available;
         share -= share / SHARE_STEPS + 1) {
        s->limits = limits_within(c, s->n_workers, share);
        used = descriptors_needed(&s->limits, s->n_workers);
    }

    /* The first call runs as root, and the prober keeps its result. The next call, from server_apply, warns. */
    bool is_first_call = s->probes == NULL;
    if (is_first_call) {
        uint64_t spare = available - MIN(used, available);
        s->max_idle_probe_connections = MIN(IDLE_PROBES_MAX, spare);
    } else if (used < wanted) {
        warn_reduced(&s->limits, file_limit, required);
    }
}
