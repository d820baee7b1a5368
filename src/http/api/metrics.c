/* The table of metrics, and its two readers: Prometheus and the manual page. */
#include "http/api/metrics.h"

#include <inttypes.h>
#include <string.h>

/* ── labels ── */

/* A label's value: quotes and backslashes are escaped as in JSON, and names of ours have no line ends. */
static void label(struct buf *out, const char *name, const char *value)
{
    buf_printf(out, "%s=", name);
    buf_json_string(out, value, strlen(value));
}

static bool label_build(const struct figures *f, size_t i, struct buf *out)
{
    label(out, "version", f->version);
    buf_putc(out, ',');
    label(out, "node", f->node);
    buf_putc(out, ',');
    label(out, "store", f->store);
    return true;
}

/* Types that nobody has asked for are not shown. */
static bool label_query(const struct figures *f, size_t i, struct buf *out)
{
    static const char *const names[ANSWER_TYPES] = {
        [0] = "other",  [1] = "A",   [2] = "NS",      [5] = "CNAME", [6] = "SOA",
        [12] = "PTR",   [15] = "MX", [16] = "TXT",    [28] = "AAAA", [33] = "SRV",
        [35] = "NAPTR", [43] = "DS", [48] = "DNSKEY", [64] = "SVCB", [65] = "HTTPS"};
    size_t type = i % ANSWER_TYPES;
    if (f->queries[i / ANSWER_TYPES][type] == 0 && type != 1)
        return false;
    buf_printf(out, "transport=\"%s\",type=\"", i < ANSWER_TYPES ? "udp" : "tcp");
    if (names[type] != NULL)
        buf_puts(out, names[type]);
    else
        buf_printf(out, "TYPE%zu", type);
    buf_putc(out, '"');
    return true;
}

static bool label_rcode(const struct figures *f, size_t i, struct buf *out)
{
    static const char *const names[N_RCODES] = {"NOERROR",  "NXDOMAIN", "REFUSED", "FORMERR",
                                                "SERVFAIL", "NOTIMP",   "BADVERS", "BADCOOKIE"};
    label(out, "rcode", names[i]);
    return true;
}

static bool label_forward(const struct figures *f, size_t i, struct buf *out)
{
    static const char *const names[N_FIGURES_FORWARD] = {
#define NAME(name, meaning) #name,
        FORWARD_COUNTER_TABLE(NAME)
#undef NAME
    };
    label(out, "event", names[i]);
    return true;
}

static bool label_upstream(const struct figures *f, size_t i, struct buf *out)
{
    label(out, "upstream", f->upstreams[i]);
    return f->upstreams[i][0] != '\0';
}

static bool label_region(const struct figures *f, size_t i, struct buf *out)
{
    label(out, "region", f->regions[i]);
    return f->regions[i][0] != '\0';
}

static bool label_state(const struct figures *f, size_t i, struct buf *out)
{
    label(out, "state", instance_state_name((enum instance_state)i));
    return i != STATE_NONE;
}

static bool label_result(const struct figures *f, size_t i, struct buf *out)
{
    label(out, "result", i == CHECK_NONE ? "not_made" : check_status_name((enum check_status)i));
    return true;
}

static bool label_class(const struct figures *f, size_t i, struct buf *out)
{
    buf_printf(out, "code=\"%zuxx\"", i);
    return i >= 2;
}

static bool label_turn(const struct figures *f, size_t i, struct buf *out)
{
    if (i + 1 < FIGURE_BUCKETS)
        buf_printf(out, "le=\"%g\"", f->turn_bounds_ms[i] / 1e3);
    else
        buf_puts(out, "le=\"+Inf\"");
    return true;
}

/* ── the table ── */

#define MEMBER(m)  .at = offsetof(struct figures, m), .n = sizeof(((struct figures *)NULL)->m) / sizeof(uint64_t)
#define COUNTER(m) .type = FIGURE_COUNTER, MEMBER(m)
#define GAUGE(m)   .type = FIGURE_GAUGE, MEMBER(m)

const struct figure_row figure_rows[] = {
    {"rollcall_build_info", "Always 1; its labels say what runs.", GAUGE(one), .labels = label_build},
    {"rollcall_ready", "1 if what is answered is known to be current, else 0.", GAUGE(is_ready)},
    {"rollcall_dns_queries_total", "Queries answered, by transport and type.", COUNTER(queries), .labels = label_query},
    {"rollcall_dns_responses_total", "Answers by rcode.", COUNTER(rcodes), .labels = label_rcode},
    {"rollcall_dns_nodata_total", "Answers with NOERROR and without a record.", COUNTER(nodata)},
    {"rollcall_dns_truncated_total", "Answers with TC: the client is to ask again over TCP.", COUNTER(truncated)},
    {"rollcall_dns_cold_total", "Times that an answer had to be built first.", COUNTER(cold)},
    {"rollcall_dns_limited_total", "Short answers to strangers who ask too much, see [dns] rate_limit.",
     COUNTER(limited)},
    {"rollcall_dns_received_total", "Datagrams received.", COUNTER(udp_received)},
    {"rollcall_dns_dropped_total", "Datagrams that got no answer.", COUNTER(udp_dropped)},
    {"rollcall_dns_refused_clients_total", "Datagrams from clients outside [dns] allow.", COUNTER(udp_refused)},
    {"rollcall_dns_connections", "TCP connections of DNS clients.", GAUGE(tcp_open)},
    {"rollcall_dns_connections_total", "TCP connections accepted.", COUNTER(tcp_accepted)},
    {"rollcall_forward_events_total", "What happened to questions that others answer, in the words of INFO forward.",
     COUNTER(forward), .labels = label_forward},
    {"rollcall_upstream_seconds", "How long an upstream takes to answer, smoothed; 0: it never has.",
     GAUGE(upstream_rtt_ms), .labels = label_upstream, .per_unit = 1000},
    {"rollcall_upstream_unanswered", "Queries in a row that an upstream has not answered.", GAUGE(upstream_silent),
     .labels = label_upstream},
    {"rollcall_upstreams_failing", "1 while no upstream is of help with names outside the domains, else 0.",
     GAUGE(upstreams_failing)},
    {"rollcall_region_spilling_services", "Services that clients of a region get from others, too.", GAUGE(spilling),
     .labels = label_region},
    {"rollcall_names", "Names in DNS, but for those of instances that nobody asks for.", GAUGE(names.names)},
    {"rollcall_names_built", "Names whose answers are kept ready.", GAUGE(names.hot)},
    {"rollcall_answers_behind_seconds", "For how long changes have waited for a worker that stands still.",
     GAUGE(behind_ms), .per_unit = 1000},
    {"rollcall_retired_bytes", "Replaced answers that a worker may still look at.", GAUGE(retired_bytes)},
    {"rollcall_turn_seconds", "Turns of the control thread: nobody waits longer for another.", .type = FIGURE_HISTOGRAM,
     MEMBER(turns), .labels = label_turn},
    {"rollcall_services", "Services with an instance or a section of their own.", GAUGE(registry.services)},
    {"rollcall_instances", "Registered instances by state.", GAUGE(registry.by_state), .labels = label_state},
    {"rollcall_instances_served", "Instances that are in the answers of their service.", GAUGE(registry.served)},
    {"rollcall_registrations_total", "Registrations, repeated ones aside.", COUNTER(registry.registers)},
    {"rollcall_leases_renewed_total", "Leases renewed.", COUNTER(registry.renews)},
    {"rollcall_leases_expired_total", "Leases that ended because nobody renewed them.", COUNTER(registry.expiries)},
    {"rollcall_deregistrations_total", "Instances deregistered.", COUNTER(registry.deregisters)},
    {"rollcall_state_changes_total", "Changes of an instance's state.", COUNTER(registry.state_changes)},
    {"rollcall_guards", "Services whose guard has failed instances served now.", GAUGE(registry.guards)},
    {"rollcall_holds_total", "Instances held out of the answers because they flapped.", COUNTER(registry.holds)},
    {"rollcall_host_names", "Names of hosts that are followed: of instances, and of upstreams.", GAUGE(hosts.names)},
    {"rollcall_host_names_unresolved", "Of them, those that the latest lookup found no address for.",
     GAUGE(hosts.failing)},
    {"rollcall_host_lookups_total", "Lookups of such names.", COUNTER(hosts.lookups)},
    {"rollcall_checks", "Checks that are probed.", GAUGE(health.checks)},
    {"rollcall_check_results_total", "Probes that ended, by result.", COUNTER(health.results), .labels = label_result},
    {"rollcall_probes_running", "Probes that run now.", GAUGE(health.running)},
    {"rollcall_probes_waiting", "Probes that are due and wait for others to end.", GAUGE(health.waiting)},
    {"rollcall_probes_skipped_total", "Intervals that went by while a probe waited.", COUNTER(health.skipped)},
    {"rollcall_store_writes_total", "Changes that the store has taken.", COUNTER(store_writes)},
    {"rollcall_store_commits_total", "Commits they took: many share one.", COUNTER(store_commits)},
    {"rollcall_store_waiting", "Changes on their way to the store.", GAUGE(store_waiting)},
    {"rollcall_store_failing", "1 while the store takes no changes, else 0.", GAUGE(store_is_failing)},
    {"rollcall_store_failures_total", "Changes that the store refused.", COUNTER(registry.store_failures)},
    {"rollcall_problems", "Instances, services and parts of the registry that fail.", GAUGE(notify.problems)},
    {"rollcall_notify_sent_total", "Messages of failures that were delivered by this node.", COUNTER(notify.sent)},
    {"rollcall_notify_failed_total", "Tries to deliver one that failed.", COUNTER(notify.failed)},
    {"rollcall_notify_waiting", "Failures and ends that are still to be told, be it after a silence.",
     GAUGE(notify.waiting)},
    {"rollcall_notify_failing", "Notifiers that could not be reached by the last try.", GAUGE(notify.failing)},
    {"rollcall_cluster_age_seconds", "How old this node's view of the cluster is.", GAUGE(cluster_age_ms),
     .per_unit = 1000},
    {"rollcall_cluster_lag", "Revisions that this node's copy is behind.", GAUGE(cluster_lag)},
    {"rollcall_cluster_nodes", "Nodes of the cluster that live.", GAUGE(cluster_nodes)},
    {"rollcall_clients", "Connections of the rollcall protocol.", GAUGE(clients)},
    {"rollcall_watchers", "Of them, those that follow changes.", GAUGE(watchers)},
    {"rollcall_requests_total", "Requests of the rollcall protocol.", COUNTER(requests)},
    {"rollcall_clients_refused_total", "Connections refused because there were too many.", COUNTER(refused_clients)},
    {"rollcall_http_clients", "Connections over HTTP.", GAUGE(http_clients)},
    {"rollcall_http_watchers", "Blocking queries and event streams at rest.", GAUGE(http_watchers)},
    {"rollcall_http_requests_total", "Requests over HTTP.", COUNTER(http_requests)},
    {"rollcall_http_responses_total", "Responses over HTTP by class of status.", COUNTER(http_replies),
     .labels = label_class},
    {"rollcall_reloads_total", "Reloads of the configuration that took effect.", COUNTER(reloads)},
    {"rollcall_reloads_failed_total", "Reloads that were refused.", COUNTER(failed_reloads)},
    {"process_start_time_seconds", "When the process started, in seconds since 1970.", GAUGE(start_ms),
     .per_unit = 1000},
    {"process_cpu_seconds_total", "Processor time, of user and system together.", COUNTER(cpu_ms), .per_unit = 1000},
    {"process_resident_memory_bytes", "Memory in use.", GAUGE(resident_bytes)},
    {.name = NULL},
};

/* ── readers ── */

static const char *type_name(enum figure_type type)
{
    static const char *const names[] = {"counter", "gauge", "histogram"};
    return names[type];
}

static void write_number(struct buf *out, uint64_t n, uint64_t per_unit)
{
    if (per_unit <= 1)
        buf_printf(out, " %" PRIu64 "\n", n);
    else
        buf_printf(out, " %" PRIu64 ".%03" PRIu64 "\n", n / per_unit, n % per_unit * 1000 / per_unit);
}

static void write_row(const struct figure_row *r, const struct figures *f, struct buf *out)
{
    const uint64_t *numbers = (const uint64_t *)(const void *)((const char *)f + r->at);
    bool is_histogram = r->type == FIGURE_HISTOGRAM;
    uint64_t sum = 0;
    struct buf labels;
    if (numbers[0] == FIGURE_NONE)
        return;
    buf_printf(out, "# HELP %s %s\n# TYPE %s %s\n", r->name, r->help, r->name, type_name(r->type));
    buf_init(&labels, 0);
    for (size_t i = 0; i < r->n; i++) {
        buf_reset(&labels);
        sum += numbers[i];
        if (r->labels != NULL && !r->labels(f, i, &labels))
            continue;
        buf_printf(out, "%s%s", r->name, is_histogram ? "_bucket" : "");
        if (labels.len > 0)
            buf_printf(out, "{%s}", buf_cstr(&labels));
        write_number(out, is_histogram ? sum : numbers[i], r->per_unit);
    }
    out->failed |= labels.failed;
    buf_fini(&labels);
    if (is_histogram) {
        buf_printf(out, "%s_count %" PRIu64 "\n%s_sum", r->name, sum, r->name);
        write_number(out, f->turns_ms, 1000);
    }
}

void figures_write(const struct figures *f, struct buf *out)
{
    for (const struct figure_row *r = figure_rows; r->name != NULL; r++)
        write_row(r, f, out);
}

void figures_write_man(struct buf *out)
{
    buf_puts(out, ".Bl -tag -width Ds -compact\n");
    for (const struct figure_row *r = figure_rows; r->name != NULL; r++)
        buf_printf(out, ".It Ic %s Pq %s\n%s\n", r->name, type_name(r->type), r->help);
    buf_puts(out, ".El\n");
}
