/* Defines and collects the metrics of the server for the rollcall protocol (RESP). */
#include "api/resp/io/server.h"

#define AT(member) METRIC_MEMBER(struct protocol_counts, member)
static const struct metric rows[] = {
    {"connected_clients", "rollcall_clients", "Open protocol connections.", AT(open)},
    {"maxclients", NULL, "Maximum number of protocol connections.", AT(max_open)},
    {"watching_clients", "rollcall_watchers", "Protocol connections that watch for changes.", AT(watching)},
    {"accepted_total", NULL, "Protocol connections accepted.", AT(accepted)},
    {"refused_total", "rollcall_clients_refused_total", "Protocol connections closed at the limit.", AT(refused)},
    {"buffered_bytes", NULL, "Bytes of requests and replies that count against the buffer limit.", AT(buffered)},
    {"buffer_evictions_total", "rollcall_clients_buffer_evictions_total",
     "Protocol connections closed at the buffer limit.", AT(over_memory)},
    {"requests_total", "rollcall_requests_total", "Protocol requests received.", AT(requests)},
    {"slow_watchers_total", NULL, "Watchers dropped for reading too slowly.", AT(slow_watchers)},
    {"framing_errors_total", NULL, "Requests with invalid framing.", AT(framing_errors)},
    {"auth_failures_total", NULL, "Failed authentication attempts.", AT(auth_failures)},
    {"cleartext_clients", NULL, "Open protocol connections over TCP without TLS.", AT(cleartext)},
    {"tls_failures_total", NULL, "Failed TLS handshakes and rejected cleartext connections.", AT(tls_failures)},
};
const struct metric_table protocol_metrics = METRIC_TABLE(INFO_CLIENTS, rows);

void protocol_server_collect(const struct protocol_server *c, struct metric_sink *sink)
{
    struct protocol_counts counts;
    protocol_server_counts(c, &counts);
    metrics_emit(sink, &protocol_metrics, &counts);
}
