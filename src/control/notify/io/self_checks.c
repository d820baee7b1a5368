/* Raises the alerts about the server itself: its store, its certificates, and the hosts that have stopped renewing. */
#include "control/notify/io/alerting.h"

#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "control/alerts/alerts.h"
#include "control/notify/announcement.h"

#define SELF_CHECK_MS        100 /* minimum interval between self-checks */
#define CERTIFICATE_CHECK_MS (3600 * UINT64_C(1000))
#define RENEWAL_CHECK_MS     (60 * UINT64_C(1000)) /* while one expires; etcd's is renewed without a reload */

void alerting_report(struct alerting *n, const struct condition *c)
{
    const struct alert_table *alerts = alert_tracker_table(n->tracker);
    uint64_t n_changes = alerts->n_changes;
    alert_tracker_condition(n->tracker, c, n->deps.time->wall_us);
    if ((!c->is_cluster_wide || c->is_delegated) && alerts->n_changes != n_changes)
        n->has_announcement_changed = true;
}

void alerting_delegate(struct alerting *n, const struct condition *c)
{
    char subject[ANNOUNCED_SUBJECT_SIZE];
    struct condition named = *c;
    if (alerting_is_clustered(n)) {
        snprintf(subject, sizeof(subject), "%s of node %s", c->subject, n->deps.node_name);
        named.subject = subject;
        named.names_node = named.is_cluster_wide = named.is_delegated = true;
    }
    alerting_report(n, &named);
}

void alerting_report_certificate(void *arg, const struct condition *c)
{
    struct alerting *n = arg;
    char subject[CERTIFICATE_NAME_MAX + sizeof(" of node ") + NODE_NAME_MAX];
    struct condition named = *c;
    if (alerting_is_clustered(n)) {
        bool has_endpoint = strchr(c->subject, ':') != NULL;
        const char *relation = has_endpoint ? "seen by" : "of node";
        snprintf(subject, sizeof(subject), "%s %s %s", c->subject, relation, n->deps.node_name);
        named.subject = subject;
        named.names_node = true;
    }
    alerting_report(n, &named);
}

void alerting_check_certificate(void *alerting, const char *name, const char *file, uint64_t expiry_us)
{
    struct alerting *n = alerting;
    certificates_report(&n->certificates, name, file, expiry_us, n->deps.time->wall_us);
    if (certificates_expiring(&n->certificates, n->deps.time->wall_us) > 0)
        n->certificate_check_ms = clock_earlier(n->certificate_check_ms, n->deps.time->mono_ms + RENEWAL_CHECK_MS);
}

static void check_certificates(struct alerting *n)
{
    n->certificate_check_ms = n->deps.time->mono_ms + CERTIFICATE_CHECK_MS;
    certificates_begin_round(&n->certificates);
    n->deps.daemon.emit(n->deps.daemon.arg, MODULE_CERTIFICATE_CHECK);
    certificates_end_round(&n->certificates);
}

/* Raises an alert while the local store is failing, and another while it reports damage. Does nothing for a shared
 * store, which the cluster module checks. */
static void check_local_store(struct alerting *n)
{
    struct store *store = alerting_store(n);
    struct store_status now = {.writes = 0};
    if (store->vtable->is_shared || store->vtable->status == NULL)
        return;
    store->vtable->status(store, &now);
    const char *reason = now.error[0] != '\0' ? now.error : NULL;
    alerting_report(n, &(struct condition){.subject = "store", .severity = SEVERITY_CRITICAL, .reason = reason});
    const char *damage = now.damage[0] != '\0' ? now.damage : NULL;
    alerting_report(n, &(struct condition){.subject = "store file", .severity = SEVERITY_CRITICAL, .reason = damage});
}

static void report_host(void *arg, const struct client_host *host)
{
    const struct alerting *n = arg;
    alert_tracker_judge_host(n->tracker, host->address, n->deps.time->wall_us);
}

static void check_hosts(struct alerting *n)
{
    char reason[ERR_TEXT_MAX];
    struct registry *registry = core_deps(n->deps.core)->registry;
    const struct silent_counts counts = registry_silent_counts(registry);
    struct condition c = {.subject = "registration", .severity = SEVERITY_CRITICAL, .is_cluster_wide = true};
    if (counts.is_mass) {
        const char *cause = "a blocked registration port, a change of tokens, or a failure of the network or the hosts";
        if (certificates_have_expired(&n->certificates, n->deps.time->wall_us))
            cause = "an expired certificate";
        snprintf(reason, sizeof(reason), "at least %u of %u hosts have stopped renewing; the likely cause is %s",
                 counts.n_silent, counts.n_hosts, cause);
        c.reason = reason;
    }
    alerting_report(n, &c);
    registry_report_hosts(registry, report_host, n);
}

void alerting_check_self(struct alerting *n)
{
    uint64_t now_ms = n->deps.time->mono_ms;
    n->is_check_pending = now_ms < n->check_ms;
    if (n->is_check_pending)
        return;
    n->check_ms = now_ms + SELF_CHECK_MS;
    check_local_store(n);
    check_hosts(n);
    n->deps.daemon.emit(n->deps.daemon.arg, MODULE_SELF_CHECK);
    if (now_ms >= n->certificate_check_ms)
        check_certificates(n);
    if (alerting_is_clustered(n))
        alerting_coordinate(n);
}
