/* The certificates that this server depends on, with their alerts and metrics.
 *
 * In a round of checks, every module reports its certificates again. One that no module reports is no longer in use.
 * Control thread only; performs no I/O and reads no clock. */
#ifndef CONTROL_ALERTS_CERTIFICATES_H
#define CONTROL_ALERTS_CERTIFICATES_H

#include "base/metrics.h"
#include "platform/config/config.h"
#include "control/alerts/alert_event.h"

#define CERTIFICATES_MAX     (CONFIG_LIST_MAX + 8) /* one for each etcd endpoint, and those of this server */
#define CERTIFICATE_NAME_MAX 128

struct certificate {
    char name[CERTIFICATE_NAME_MAX]; /* such as "registry certificate" */
    uint64_t expiry_us;              /* wall clock */
    bool is_reported;                /* in the current round */
};

struct certificates {
    void (*report)(void *arg, const struct condition *c); /* raises or resolves an alert */
    void *arg;
    const char *node;              /* this node's name */
    uint64_t cluster_ca_expiry_us; /* of the CA of `rollcall cluster`, or 0 if none has been reported */
    struct certificate items[CERTIFICATES_MAX];
    size_t n;
};

void certificates_begin_round(struct certificates *all);
/* Records the expiry of a certificate. Raises its alert if that is less than 30 days away, and resolves it otherwise.
 * The alert is critical in the last week. May also be called between rounds.
 *
 * file       has the certificate, and determines the remedy; NULL for that of an etcd member. Report a CA before the
 *            certificates that it has issued.
 * expiry_us  0 stands for no certificate, and is ignored */
void certificates_report(struct certificates *all, const char *name, const char *file, uint64_t expiry_us,
                         uint64_t wall_us);
/* Removes the certificates that were not reported in this round, and resolves their alerts. */
void certificates_end_round(struct certificates *all);
/* Returns the number of certificates that expire within 30 days, or have expired. */
size_t certificates_expiring(const struct certificates *all, uint64_t wall_us);
bool certificates_have_expired(const struct certificates *all, uint64_t wall_us); /* Returns whether any has. */

extern const struct metric_table certificate_metrics;
void certificates_collect(const struct certificates *all, uint64_t wall_us, struct metric_sink *sink);

#endif
