/* Metrics of the UDP and TCP transports, summed over the workers. */
#include "nameserver/workers/worker.h"

static void emit_dropped(const void *values, struct metric_sink *sink)
{
    const struct io_counters *sum = values;
    metric_sample(sink, sum->udp_dropped, NULL);
}

#define AT(member) METRIC_MEMBER(struct io_counters, member)
static const struct metric rows[] = {
    {"udp_received", "rollcall_dns_received_total", "Datagrams received.", AT(udp_received)},
    {"udp_answered", NULL, "Datagrams sent.", AT(udp_answered)},
    {"udp_dropped", NULL, "Datagrams dropped because they were malformed or came from port 0.", AT(udp_dropped)},
    {"udp_refused", "rollcall_dns_refused_clients_total", "Datagrams denied by [dns] allow.", AT(udp_refused)},
    {"udp_send_errors", NULL, "Datagrams that could not be sent.", AT(udp_send_errors)},
    {NULL, "rollcall_dns_dropped_total", "Datagrams dropped without a response.", .emit = emit_dropped},
    {"tcp_accepted", "rollcall_dns_connections_total", "TCP connections accepted.", AT(tcp_accepted)},
    {"tcp_queries", NULL, "Queries received over TCP.", AT(tcp_queries)},
    {"tcp_closed_idle", NULL, "Connections closed by the idle timeout.", AT(tcp_closed_idle)},
    {"tcp_evicted", NULL, "Idle connections closed to admit new ones.", AT(tcp_evicted)},
    {"tcp_limited", NULL, "Connections closed to admit another from the same address.", AT(tcp_limited)},
    {"tcp_malformed", NULL, "Connections closed because of a malformed message.", AT(tcp_malformed)},
    {"tcp_accept_errors", NULL, "Failures to accept a connection.", AT(tcp_accept_errors)},
    {"tcp_open", "rollcall_dns_connections", "Open TCP connections of DNS clients.", AT(tcp_open)},
};
const struct metric_table nameserver_metrics = METRIC_TABLE(INFO_DNS, rows);

void workers_collect(struct worker *const *workers, unsigned n, struct metric_sink *sink)
{
    struct io_counters sum = {.tcp_open = 0};
    for (unsigned i = 0; i < n; i++)
        counters_accumulate(&sum, worker_counters(workers[i]), sizeof(sum));
    metrics_emit(sink, &nameserver_metrics, &sum);
}
