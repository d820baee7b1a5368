/* Metrics of the HTTP server. */
#include "api/http/io/server.h"

#define AT(member) METRIC_MEMBER(struct httpd_counts, member)
static const struct metric rows[] = {
    {"http_connections", "rollcall_http_clients", "Open HTTP connections.", AT(open)},
    {"http_accepted", NULL, "HTTP connections accepted.", AT(accepted)},
    {"http_refused", NULL, "HTTP connections rejected.", AT(refused)},
    {"http_buffered_bytes", NULL, "Bytes of requests and responses that count against the buffer limit.", AT(buffered)},
    {"http_buffer_evictions", "rollcall_http_buffer_evictions_total", "HTTP connections closed at the buffer limit.",
     AT(over_memory)},
    {"http_cached_bytes", NULL, "Bytes in the response cache.", AT(cached)},
    {"http_timeouts", NULL, "HTTP connections closed by the request timeout.", AT(timed_out)},
    {"http_requests", "rollcall_http_requests_total", "HTTP requests received.", AT(requests)},
    {"http_waiting", "rollcall_http_watchers", "Blocking queries and event streams waiting for a change.", AT(waiting)},
    {"http_streams", NULL, "Open event streams.", AT(streams)},
    {NULL, "rollcall_http_responses_total", "HTTP responses by status class.", METRIC_FAMILY},
    {"http_replies_2xx", "code=2xx", "Successful responses.", AT(by_class[2])},
    {"http_replies_3xx", "code=3xx", "Redirects and Not Modified responses.", AT(by_class[3])},
    {"http_replies_4xx", "code=4xx", "Client errors.", AT(by_class[4])},
    {"http_replies_5xx", "code=5xx", "Server errors.", AT(by_class[5])},
};
const struct metric_table http_metrics = METRIC_TABLE(INFO_HTTP, rows);

void httpd_collect(const struct httpd *h, struct metric_sink *sink)
{
    struct httpd_counts counts;
    if (h != NULL)
        httpd_counts(h, &counts);
    metrics_emit(sink, &http_metrics, h != NULL ? &counts : NULL);
}
