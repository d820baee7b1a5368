/* Defines the server process's own metrics, such as CPU time and memory, and collects the metrics of all its
 * features. */
#include "config.h" /* _GNU_SOURCE */

#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/log.h"
#include "base/text/cstr.h"
#include "base/text/host_port.h"
#include "control/store/options.h"
#include "daemon/server.h"
#include "nameserver/workers/module.h"
#include "control/store/metrics.h"
#include "platform/config/ini.h"
#include "platform/etcd/options.h"

struct process_values {
    const char *version, *node, *store, *config_file, *cpus, *dns, *registry, *http, *missing, *local_writers;
    const char *etcd_hosts;
    uint64_t n_missing, pid, uptime_s, start_ms, workers, reloads, failed_reloads;
    bool is_dev, is_ready;
    struct log_counts log;
    struct main_loop_stats loop;
    struct metric_histogram durations;
};

static void emit_build(const void *values, struct metric_sink *sink)
{
    const struct process_values *v = values;
    metric_sample(sink, 1, "version", v->version, "node", v->node, "store", v->store, NULL);
}

/* Emits the CPU time of the process in milliseconds, which the sink converts to seconds. */
static void emit_cpu_time(const void *values, struct metric_sink *sink)
{
    struct rusage use = {.ru_utime = {0}};
    (void)getrusage(RUSAGE_SELF, &use);
    uint64_t seconds = (uint64_t)(use.ru_utime.tv_sec + use.ru_stime.tv_sec);
    metric_sample(sink, seconds * 1000 + (uint64_t)(use.ru_utime.tv_usec + use.ru_stime.tv_usec) / 1000, NULL);
}

/* Emits the resident memory of the process in bytes, or 0 if it cannot be read. */
static void emit_memory(const void *values, struct metric_sink *sink)
{
    unsigned long long pages = 0;
    FILE *f = fopen("/proc/self/statm", "re");
    if (f != NULL) {
        if (fscanf(f, "%*u %llu", &pages) != 1)
            pages = 0;
        fclose(f);
    }
    metric_sample(sink, pages * (uint64_t)sysconf(_SC_PAGESIZE), NULL);
}

#define AT(member) METRIC_MEMBER(struct process_values, member)
static const struct metric rows[] = {
    {NULL, "rollcall_build_info", "Always 1, with the labels version, node and store.", .emit = emit_build},
    {NULL, "rollcall_ready", "1 if the served data is known to be current, otherwise 0.", AT(is_ready)},
    {"rollcall_version", NULL, "Version of the server.", AT(version)},
    {"process_id", NULL, "Process ID.", AT(pid)},
    {"uptime_in_seconds", NULL, "Time since the process started.", AT(uptime_s)},
    {"workers", NULL, "Number of DNS worker threads.", AT(workers)},
    {"worker_cpus", NULL, "CPUs to which the workers are pinned, or empty.", AT(cpus)},
    {"config_file", NULL, "Path of the configuration file, or empty.", AT(config_file)},
    {"dev", NULL, "1 in development mode, otherwise 0.", AT(is_dev)},
    {"local_writers", NULL, "Where [access] local lets every user of this host write all services, or empty.",
     AT(local_writers)},
    {"reloads", "rollcall_reloads_total", "Successful configuration reloads.", AT(reloads)},
    {"failed_reloads", "rollcall_reloads_failed_total", "Failed configuration reloads.", AT(failed_reloads)},
    {"log_dropped", "rollcall_log_dropped_lines_total",
     "Log lines dropped because the destination was slow or failing.", AT(log.dropped)},
    {"log_suppressed", "rollcall_log_suppressed_events_total",
     "Events not logged because their token or service had too many.", AT(log.suppressed)},
    {"loop_iterations", NULL, "Event loop iterations of the control thread.", AT(loop.iterations)},
    {"loop_max_ms", NULL, "Longest iteration since the process started.", AT(loop.longest_ms)},
    {"loop_recent_max_ms", NULL, "Longest iteration in the current and the previous minute.", AT(loop.recent_ms)},
    {NULL, "rollcall_loop_iteration_duration_seconds", "Duration of the control thread's event loop iterations.",
     AT(durations)},
    {"dns_listen", NULL, "Listening addresses for DNS.", AT(dns)},
    {"registry_listen", NULL, "Listening addresses for the rollcall protocol.", AT(registry)},
    {"http_listen", NULL, "Listening addresses for HTTP.", AT(http)},
    {"missing_listen", NULL, "Listening addresses that this host does not have at present, or empty.", AT(missing)},
    {NULL, "rollcall_listen_addresses_missing", "Listening addresses that this host does not have at present.",
     AT(n_missing)},
    {"etcd_hosts", NULL, "On a cluster node, the hosts of [etcd] endpoints, otherwise empty.", AT(etcd_hosts)},
    {NULL, "process_start_time_seconds", "Start time of the process since the Unix epoch.", AT(start_ms)},
    {NULL, "process_cpu_seconds_total", "User and system CPU time.", .emit = emit_cpu_time},
    {NULL, "process_resident_memory_bytes", "Resident memory size.", .emit = emit_memory},
};
const struct metric_table process_metrics = METRIC_TABLE(INFO_SERVER, rows);

static void emit_domains(const void *config, struct metric_sink *sink)
{
    const struct config *c = config;
    for (size_t i = 0; i < c->dns.n_domains; i++) {
        char name[DNS_NAME_TEXT_MAX];
        metric_field(sink, LOG_NUM(i), "%s", dns_name_text_undotted(c->dns.domains[i].wire, name));
    }
}

static void emit_txt_meta(const void *config, struct metric_sink *sink)
{
    metric_field(sink, NULL, "%s", cstr_or_empty(((const struct config *)config)->dns.txt_meta));
}

static const struct metric domain_rows[] = {
    {"domain_<n>", NULL, "One line per configured domain.", .emit = emit_domains},
    {"txt_meta", NULL, "The metadata keys that TXT records show, or empty.", .emit = emit_txt_meta},
};
const struct metric_table domain_metrics = METRIC_TABLE(INFO_DNS, domain_rows);

/* Lists the CPUs to which the workers are pinned, separated by commas. */
static void write_cpus(const struct nameserver *ns, struct buf *out)
{
    for (unsigned i = 0; i < ns->n_workers; i++) {
        int cpu = worker_cpu(ns->workers[i]);
        if (cpu != WORKER_ANY_CPU)
            buf_printf(out, "%s%d", i > 0 ? "," : "", cpu);
    }
}

/* In a cluster that `rollcall cluster` has set up, these are the servers. */
static void write_etcd_hosts(const struct config *c, struct buf *out)
{
    const struct config_etcd *etcd = etcd_config(c);
    struct host_port parts;
    for (size_t i = 0; config_is_cluster(c) && i < etcd->n_endpoints; i++)
        if (host_port_split(etcd->endpoints[i], NULL, &parts))
            buf_puts(buf_separate(out, ","), parts.host);
}

/* Returns the place of an [access] local that is in effect and has write=*, or "". */
static const char *local_writers(const struct server *s, char out[ERR_TEXT_MAX])
{
    struct access_client user = {.token = NULL};
    access_login(&user, s->inputs->local, NULL);
    if (s->tokens.current != NULL || s->source.is_dev || !access_allows(&user, RIGHT_WRITE, NULL))
        return "";
    return ini_origin_text(ini_setting(ini_find_section(s->inputs->config->ini, &access_section), "local")->origin,
                           out);
}

static void process_collect(struct server *s, struct metric_sink *sink)
{
    struct buf cpus = {0}, dns = {0}, registry = {0}, http = {0}, missing = {0}, etcd_hosts = {0};
    char origin[ERR_TEXT_MAX];
    if (s->nameserver != NULL)
        write_cpus(s->nameserver, &cpus);
    sockets_text(s->sockets.dns, s->sockets.n_dns, &dns);
    sockets_text(s->sockets.registry.at, s->sockets.registry.n, &registry);
    sockets_text(s->sockets.http.at, s->sockets.http.n, &http);
    listen_watch_update(&s->listen_watch); /* No event reports the addresses of an interface that is down. */
    size_t n_missing = listen_watch_write_missing(&s->listen_watch, &missing);
    write_etcd_hosts(s->inputs->config, &etcd_hosts);

    uint64_t uptime_ms = clock_mono_ms() - s->started_ms;
    struct process_values v = {
        .version = PACKAGE_VERSION,
        .node = s->node.name,
        .store = s->store_vtable->name,
        .config_file = s->source.path,
        .cpus = buf_cstr(&cpus),
        .dns = buf_cstr(&dns),
        .registry = buf_cstr(&registry),
        .http = buf_cstr(&http),
        .missing = buf_cstr(&missing),
        .etcd_hosts = buf_cstr(&etcd_hosts),
        .local_writers = local_writers(s, origin),
        .n_missing = n_missing,
        .pid = (uint64_t)getpid(),
        .uptime_s = uptime_ms / 1000,
        .start_ms = clock_wall_us() / 1000 - uptime_ms,
        .workers = s->n_workers,
        .reloads = s->reloads,
        .failed_reloads = s->failed_reloads,
        .log = log_counts(),
        .is_dev = s->source.is_dev,
        .is_ready = modules_status(&s->modules).not_ready == NULL,
    };

    main_loop_stats(s->main_loop, &v.loop);
    v.durations = (struct metric_histogram){main_loop_buckets_ms, v.loop.buckets, MAIN_LOOP_BUCKETS, v.loop.sum_ms};
    metrics_emit(sink, &process_metrics, &v);

    buf_fini(&cpus);
    buf_fini(&dns);
    buf_fini(&registry);
    buf_fini(&http);
    buf_fini(&missing);
    buf_fini(&etcd_hosts);
}

void server_collect(void *server, struct metric_sink *sink)
{
    struct server *s = server;
    process_collect(s, sink);
    metrics_emit(sink, &domain_metrics, s->inputs->config);
    modules_collect(&s->modules, sink);
    publish_collect(s->publisher, clock_mono_ms(), sink);
    metrics_emit(sink, &registry_metrics, s->registry);
    metrics_emit(sink, &token_metrics, s->registry);
    host_cache_collect(s->host_cache, sink);
    store_collect(s->store_vtable, s->store, s->registry_id, sink);
}
