/* What /metrics tells, gathered where it is counted. */
#include "config.h" /* _GNU_SOURCE */

#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "daemon/server.h"
#include "http/api/metrics.h"

_Static_assert(FIGURE_BUCKETS == TURN_LENGTHS, "a bucket for each length of turns");

static uint64_t resident_bytes(void)
{
    unsigned long long pages = 0;
    FILE *f = fopen("/proc/self/statm", "re");
    if (f != NULL) {
        if (fscanf(f, "%*u %llu", &pages) != 1)
            pages = 0;
        fclose(f);
    }
    return pages * (uint64_t)sysconf(_SC_PAGESIZE);
}

static void process(const struct server *s, struct figures *f)
{
    struct rusage use = {.ru_utime = {0}};
    (void)getrusage(RUSAGE_SELF, &use);
    f->cpu_ms = (uint64_t)(use.ru_utime.tv_sec + use.ru_stime.tv_sec) * 1000 +
                (uint64_t)(use.ru_utime.tv_usec + use.ru_stime.tv_usec) / 1000;
    f->start_ms = clock_wall_us() / 1000 - (clock_mono_ms() - s->started_ms);
    f->resident_bytes = resident_bytes();
    f->reloads = s->reloads;
    f->failed_reloads = s->failed_reloads;
}

static void dns(const struct server *s, struct figures *f)
{
    for (unsigned w = 0; w < s->n_workers; w++) {
        const struct answer_counters *a = answer_reader_counters(answers_reader(s->answers, w));
        for (size_t i = 0; i < 2 * ANSWER_TYPES; i++) {
            f->queries[i / ANSWER_TYPES][i % ANSWER_TYPES] +=
                counter_get(&a->by_type[i / ANSWER_TYPES][i % ANSWER_TYPES]);
        }
        f->nodata += counter_get(&a->nodata);
        f->rcodes[RCODE_NOERROR] += counter_get(&a->noerror) + counter_get(&a->nodata);
        f->rcodes[RCODE_NXDOMAIN] += counter_get(&a->nxdomain);
        f->rcodes[RCODE_REFUSED] += counter_get(&a->refused);
        f->rcodes[RCODE_FORMERR] += counter_get(&a->formerr);
        f->rcodes[RCODE_SERVFAIL] += counter_get(&a->servfail);
        f->rcodes[RCODE_NOTIMP] += counter_get(&a->notimp);
        f->rcodes[RCODE_BADVERS] += counter_get(&a->badvers);
        f->rcodes[RCODE_BADCOOKIE] += counter_get(&a->badcookie);
        f->truncated += counter_get(&a->truncated);
        f->cold += counter_get(&a->cold);
        f->limited += counter_get(&a->limited);
    }
    for (unsigned w = 0; s->workers != NULL && w < s->n_workers && s->workers[w] != NULL; w++) {
        const struct io_counters *io = worker_counters(s->workers[w]);
        f->udp_received += counter_get(&io->udp_received);
        f->udp_dropped += counter_get(&io->udp_dropped) + counter_get(&io->udp_parked_dropped);
        f->udp_refused += counter_get(&io->udp_refused);
        f->tcp_open += counter_get(&io->tcp_open);
        f->tcp_accepted += counter_get(&io->tcp_accepted);
    }
    uint64_t behind_since_ms = publish_behind_since_ms(s->publisher);
    f->behind_ms = behind_since_ms != 0 ? clock_mono_ms() - behind_since_ms : 0;
    f->retired_bytes = answers_retired(s->answers);
    publish_counts(s->publisher, &f->names);
}

static void clients(const struct server *s, struct figures *f)
{
    struct control_counts c;
    struct httpd_counts h;
    control_counts(s->control, &c);
    f->clients = c.open;
    f->watchers = c.watching;
    f->requests = c.requests;
    f->refused_clients = c.refused;
    httpd_counts(s->httpd, &h);
    f->http_clients = h.open;
    f->http_watchers = h.waiting;
    f->http_requests = h.requests;
    memcpy(f->http_replies, h.by_class, sizeof(f->http_replies));
}

static void store(const struct server *s, struct figures *f)
{
    struct store_status now = {.writes = 0};
    f->store = s->store_vtable->name;
    if (s->store_vtable->status != NULL)
        s->store_vtable->status(s->store, &now);
    f->store_writes = now.writes;
    f->store_commits = now.commits;
    f->store_waiting = now.waiting;
    f->store_is_failing = now.failing[0] != '\0';
}

/* A server that is alone has none of these. */
static void cluster(const struct server *s, struct figures *f)
{
    struct cluster_status now;
    struct cluster_node node;
    f->cluster_age_ms = f->cluster_lag = f->cluster_nodes = FIGURE_NONE;
    if (s->node == NULL)
        return;
    const struct cluster *c = node_cluster(s->node);
    cluster_status(c, &now);
    f->cluster_age_ms = now.age_ms;
    f->cluster_lag = now.lag > 0 ? (uint64_t)now.lag : 0;
    f->cluster_nodes = 0;
    for (size_t i = 0; cluster_node_at(c, i, &node); i++)
        f->cluster_nodes += node.is_live;
}

/* A server without regions has none of these. */
static void regions(const struct server *s, struct figures *f)
{
    const char *name;
    f->spilling[0] = FIGURE_NONE;
    for (size_t i = 0; (name = publish_region_name(s->publisher, i)) != NULL; i++) {
        strcpy(f->regions[i], name);
        f->spilling[i] = publish_spilling(s->publisher, i);
    }
}

void server_figures(void *arg, struct figures *f)
{
    const struct server *s = arg;
    struct turn_counts turns;
    process(s, f);
    dns(s, f);
    server_forward_figures(s, f);
    clients(s, f);
    store(s, f);
    turn_counts(s->turn, &turns);
    f->turn_bounds_ms = turn_lengths_ms;
    memcpy(f->turns, turns.by_length, sizeof(f->turns));
    f->turns_ms = turns.sum_ms;
    registry_counts(s->registry, &f->registry);
    health_counts(s->health, &f->health);
    hosts_counts(s->hosts, &f->hosts);
    notify_sums(s->notifying.notify, &f->notify);
    f->is_ready = server_is_unready(arg) == NULL;
    cluster(s, f);
    regions(s, f);
}

const char *server_is_unready(void *arg)
{
    const struct server *s = arg;
    if (s->node != NULL && !node_is_ready(s->node))
        return "what the cluster has registered is not known yet";
    if (!imports_is_ready(s->imports))
        return "what others have in etcd is not known yet";
    if (s->node != NULL && cluster_is_stale(node_cluster(s->node)))
        return "stale: etcd does not answer, or not in time";
    return publish_behind_since_ms(s->publisher) != 0 ? "the answers are behind: a worker stands still" : NULL;
}
