/* What can go wrong with the registry itself: a store that does not take writes, etcd that does not answer
 * (cluster/io/reporter.c says who tells that), a node that is gone, a certificate near its end. Only the server sees
 * all of it, and looks now and then: whatever changes gives it a turn. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/self_check.h"

#include <stdio.h>

#include "base/clock.h"
#include "daemon/schema.h"
#include "daemon/server.h"
#include "etcd/options.h"
#include "net/tls.h"
#include "sys/secret.h"

#define LOOK_MS     100                /* between two looks, however many turns there are */
#define READ_MS     (12 * 3600 * 1000) /* certificates */
#define CERT_MAX    (1024 * 1024)
#define ENDS_US     (UINT64_C(14) * 24 * 3600 * 1000000) /* whoever renews certificates by itself does it earlier */
#define SUBJECT_MAX 256

static void tell(struct server *s, const char *subject, enum notice_severity severity, const char *why)
{
    const struct condition c = {.subject = subject, .severity = severity, .why = why};
    notices_condition(s->notifying.notices, &c, turn_time(s->turn)->wall_us);
}

static void look_at_store(struct server *s)
{
    struct store_status now = {.writes = 0};
    if (s->store_vtable->status != NULL) {
        s->store_vtable->status(s->store, &now);
        tell(s, "store", SEVERITY_CRITICAL, now.failing[0] != '\0' ? now.failing : NULL);
    }
}

static void look_at_space(struct server *s)
{
    struct cluster_member m;
    char why[SUBJECT_MAX] = "";
    uint64_t scarce = etcd_config(s->first->config)->quota / 100 * CLUSTER_SCARCE_PERCENT;
    for (size_t i = 0; why[0] == '\0' && cluster_member_at(node_cluster(s->node), i, &m); i++) {
        if ((uint64_t)m.db_bytes >= scarce) {
            snprintf(why, sizeof(why), "%s has used %d %% of its quota; at 100 %% it takes no writes: `etcdctl defrag`",
                     m.endpoint, CLUSTER_SCARCE_PERCENT);
        }
    }
    const struct condition x = {.subject = "space of etcd",
                                .severity = SEVERITY_WARNING,
                                .is_common = true,
                                .why = why[0] != '\0' ? why : NULL};
    notices_condition(s->notifying.notices, &x, turn_time(s->turn)->wall_us);
}

static void look_at_cluster(struct server *s)
{
    const struct cluster *c = node_cluster(s->node);
    struct cluster_status now;
    struct cluster_node node;
    cluster_status(c, &now);
    if (now.is_stale || now.is_full) {
        const struct condition lost = {.subject = "etcd",
                                       .severity = SEVERITY_CRITICAL,
                                       .is_common = !node_speaks(s->node),
                                       .why = now.failing[0] != '\0' ? now.failing : "etcd does not answer"};
        notices_condition(s->notifying.notices, &lost, turn_time(s->turn)->wall_us);
        return;
    }
    tell(s, "etcd", SEVERITY_CRITICAL, NULL);
    for (size_t i = 0; cluster_node_at(c, i, &node); i++) {
        char subject[SUBJECT_MAX];
        snprintf(subject, sizeof(subject), "node %s", node.name);
        const struct condition x = {.subject = subject,
                                    .severity = SEVERITY_WARNING,
                                    .is_common = true,
                                    .why = node.is_live ? NULL : "it has left, or gives no sign of life"};
        notices_condition(s->notifying.notices, &x, turn_time(s->turn)->wall_us);
    }
    look_at_space(s);
}

static void look_at_certificate(struct server *s, const char *subject, uint64_t ends_us)
{
    char why[64], date[CLOCK_TEXT_MAX];
    if (ends_us == 0)
        return;
    snprintf(why, sizeof(why), "it ends at %s", clock_format(ends_us, CLOCK_ISO, date));
    tell(s, subject, SEVERITY_WARNING, turn_time(s->turn)->wall_us + ENDS_US > ends_us ? why : NULL);
}

/* That of [etcd] is read again whenever it is used; that of [http] is what the start has read. */
static void look_at_certificates(struct server *s)
{
    struct troubles *n = &s->notifying.troubles;
    const struct config *c = s->first->config;
    char *pem;
    size_t len;
    if (etcd_config(c)->has_tls && config_uses_etcd(c) && etcd_config(c)->cert_file != NULL &&
        secret_load(etcd_config(c)->cert_file, "cert_file", CERT_MAX, false, &pem, &len, NULL) == 0) {
        n->etcd_ends_us = tls_certificate_ends_us(pem);
        secret_free(pem);
    }
    look_at_certificate(s, "certificate of [http]", n->http_ends_us);
    look_at_certificate(s, "certificate of [etcd]", n->etcd_ends_us);
}

void troubles_turn(struct server *s)
{
    struct troubles *x = &s->notifying.troubles;
    uint64_t now_ms = turn_time(s->turn)->mono_ms;
    x->is_behind = now_ms < x->look_ms;
    if (x->is_behind)
        return;
    x->look_ms = now_ms + LOOK_MS;
    if (s->node != NULL)
        look_at_cluster(s);
    else
        look_at_store(s);
    if (now_ms >= x->read_ms) {
        x->read_ms = now_ms + READ_MS;
        look_at_certificates(s);
    }
}

uint64_t troubles_next_ms(const struct server *s)
{
    const struct troubles *x = &s->notifying.troubles;
    return x->is_behind ? x->look_ms : x->read_ms;
}
