/* Metrics of alerts and notifications. */
#include "control/notify/notify.h"

struct notify_values {
    struct notify_totals totals;
    bool is_sender;
};

#define AT(member) METRIC_MEMBER(struct notify_values, member)
static const struct metric rows[] = {
    {"alerts_active", "rollcall_alerts_active", "Active alerts for instances, services and the server.",
     AT(totals.active)},
    {"alerts_dropped", NULL, "Alerts dropped because the alert table was full.", AT(totals.dropped)},
    {"notify_sender", NULL, "1 if this server sends the alerts of any notifier, otherwise 0.", AT(is_sender)},
    {"notify_sent", "rollcall_notify_sent_total", "Notifications delivered by this node.", AT(totals.sent)},
    {"notify_failed", "rollcall_notify_failed_total", "Failed delivery attempts.", AT(totals.failed)},
    {"notify_waiting", "rollcall_notify_waiting", "Pending alerts and recoveries, including silenced ones.",
     AT(totals.waiting)},
    {"notify_failing", "rollcall_notify_failing", "Notifiers whose latest delivery attempt failed.",
     AT(totals.failing)},
};
const struct metric_table notify_metrics = METRIC_TABLE(INFO_NOTIFY, rows);

void notify_collect(const struct notify *n, struct metric_sink *sink)
{
    struct notify_values v = {.is_sender = (notify_sending(n) & notify_all_bits(n)) != 0};
    if (!sink->is_skipped[INFO_NOTIFY]) /* It visits every alert, and each agent sends INFO when it connects. */
        notify_totals(n, &v.totals);
    metrics_emit(sink, &notify_metrics, &v);
}
