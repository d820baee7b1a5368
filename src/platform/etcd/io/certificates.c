/* Finds out when the certificates of the etcd connections expire.
 *
 * etcd reads its certificate again for each handshake, so an open connection says nothing about the current one. A
 * check therefore opens a separate connection to each member, and closes it after the handshake. */
#include "platform/etcd/io/client_private.h"

#include <stdio.h>

#include "base/log.h"

static void report_member(const struct etcd_endpoint *p)
{
    const struct etcd_client *c = p->client;
    char name[sizeof(p->text) + 32];
    snprintf(name, sizeof(name), "etcd %s certificate", p->text);
    c->report_certificate(c->report_arg, name, NULL, p->certificate_expiry_us);
}

static void end_probe(struct etcd_endpoint *p)
{
    grpc_free(p->probe);
    p->probe = NULL;
}

static void on_opened(void *arg)
{
    struct etcd_endpoint *p = arg;
    p->certificate_expiry_us = grpc_server_expiry_us(p->probe);
    end_probe(p);
    report_member(p);
}

/* Warns if only the open connection still works. Otherwise a wrong certificate would stay hidden until it closes. */
static void on_closed(void *arg, int code, const char *reason)
{
    struct etcd_endpoint *p = arg;
    if (p->grpc != NULL && grpc_is_ready(p->grpc))
        log_event(LOG_LEVEL_WARN, "etcd_reconnect_failed", "endpoint", p->text, "reason", reason, "impact",
                  "the open connection continues, but a new one fails; check the certificates of both sides", NULL);
    end_probe(p);
}

void etcd_client_check_certificates(struct etcd *e, etcd_certificate_fn *report, void *arg)
{
    struct etcd_client *c = (struct etcd_client *)e;
    if (c->tls == NULL)
        return;
    c->report_certificate = report;
    c->report_arg = arg;
    tls_refresh(c->tls);
    report(arg, "etcd CA certificate", tls_ca_path(c->tls), tls_ca_expiry_us(c->tls));
    report(arg, "etcd client certificate", tls_cert_path(c->tls), tls_expiry_us(c->tls));
    for (struct etcd_endpoint *p = c->endpoints; p < c->endpoints + c->n_endpoints; p++) {
        report_member(p);
        const struct grpc_callbacks callbacks = {.arg = p, .opened = on_opened, .closed = on_closed};
        if (p->probe == NULL)
            (void)!etcd_endpoint_open(p, &callbacks, &p->probe); /* After a failure, the next check tries again. */
    }
}
