/* Metrics of alerts and notifications. */
#include "notify/notify.h"

struct notify_values {
    struct notify_totals totals;
    bool is_leader;
};

#define AT(member) METRIC_MEMBER(struct notify_values, member)
static const struct metric rows[] = {
    {"alerts_active", "rollcall_alerts_active", "Active alerts for instances, services and the server.",
     AT(totals.active)},
    {"alerts_dropped", NULL, "Alerts dropped because the alert table was full.", AT(totals.dropped)},
    {"notify_leader", NULL, "1 if this node sends the notifications, otherwise 0.", AT(is_leader)},
    {"notify_sent", "rollcall_notify_sent_total", "Notifications delivered by this node.", AT(totals.sent)},
    {"notify_failed", "rollcall_notify_failed_total", "Failed delivery attempts.", AT(totals.failed)},
    {"notify_waiting", "rollcall_notify_waiting", "Pending alerts and recoveries, including silenced ones.",
     AT(totals.waiting)},
    {"notify_failing", "rollcall_notify_failing", "Notifiers whose latest delivery attempt failed.",
     AT(totals.failing)},
};
const struct metric_table notify_metrics = METRIC_TABLE(INFO_NOTIFY, rows);

void notify_collect(const struct notify *n, bool is_leader, struct metric_sink *sink)
{
    struct notify_values v = {.is_leader = is_leader};
    notify_totals(n, &v.totals);
    metrics_emit(sink, &notify_metrics, &v);
}
