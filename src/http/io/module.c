/* The HTTP interface, from configuration to listening.
 *
 * Its key may be for root alone, so it is read with the certificates before root is given up. The interface itself is
 * made last, when everything is registered that a store and files bring back: it looks at all of it once. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "daemon/server.h"
#include "http/options.h"
#include "net/netconf.h"
#include "net/tls.h"
#include "sys/random.h"
#include "sys/secret.h"

#define PEM_MAX (1024 * 1024)

struct http_secrets {
    char *certificate, *key, *client_ca;
};

void server_http_forget(struct server *s)
{
    if (s->http_secrets != NULL) {
        secret_free(s->http_secrets->certificate);
        secret_free(s->http_secrets->key);
        secret_free(s->http_secrets->client_ca);
        free(s->http_secrets);
        s->http_secrets = NULL;
    }
}

int server_http_secrets(struct server *s, struct err *e)
{
    const struct config *c = s->inputs->config;
    size_t len;
    if (http_config(c)->n_tls_listen == 0)
        return 0;
    struct http_secrets *secrets = s->http_secrets = calloc(1, sizeof(*secrets));
    if (secrets == NULL)
        return ERR_NOMEM;
    s->http_certificate = host_file_digest(http_config(c)->tls_cert);
    int rc = secret_load(http_config(c)->tls_cert, "tls_cert", PEM_MAX, false, &secrets->certificate, &len, e);
    if (rc == 0)
        rc = secret_load(http_config(c)->tls_key, "tls_key", PEM_MAX, true, &secrets->key, &len, e);
    if (rc == 0 && http_config(c)->tls_client_ca != NULL)
        rc = secret_load(http_config(c)->tls_client_ca, "tls_client_ca", PEM_MAX, false, &secrets->client_ca, &len, e);
    return rc;
}

/* Whoever renews certificates reloads then. The key may be root's alone, so a reload cannot take the new ones. */
void server_http_look(const struct server *s)
{
    uint64_t now = s->http_certificate != 0 ? host_file_digest(http_config(s->first->config)->tls_cert) : 0;
    if (now != 0 && now != s->http_certificate) {
        log_event(LOG_LEVEL_WARN, "restart_needed", "options", "http.tls_cert", "why",
                  "the file has changed, and a reload does not read it: restart, or use rollcalld --replace", NULL);
    }
}

void server_http_limits(const struct config *c, struct httpd_limits *out)
{
    *out = (struct httpd_limits){
        .clients = http_config(c)->clients,
        .clients_per_address = http_config(c)->clients_per_address,
        .body_max = http_config(c)->body_max,
        .idle_ms = http_config(c)->idle_ms,
        .names = {{c->dns.domains, c->dns.n_domains}, {http_config(c)->names, http_config(c)->n_names}},
    };
}

static int listen_to(struct server *s, const struct socket_list *list, bool is_tls)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < list->n; i++)
        rc = httpd_listen(s->httpd, list->fds[i], is_tls);
    return rc;
}

/* Where other machines find this one, as far as the configuration knows. */
static void set_address(struct server *s)
{
    const struct config *c = s->inputs->config;
    const struct socket_list *lists[] = {&s->sockets.http, &s->sockets.http_tls, &s->sockets.registry};
    if (c->registry.services_address != NULL) {
        snprintf(s->http_address, sizeof(s->http_address), "%.*s", (int)strcspn(c->registry.services_address, ","),
                 c->registry.services_address);
        return;
    }
    snprintf(s->http_address, sizeof(s->http_address), "127.0.0.1");
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        for (size_t k = 0; k < lists[i]->n; k++) {
            const struct config_listen *at = &lists[i]->at[k];
            if (!listen_is_wildcard(at) && !config_listen_is_local(at)) {
                inet_ntop(at->is_v6 ? AF_INET6 : AF_INET, at->address, s->http_address, sizeof(s->http_address));
                return;
            }
        }
    }
}

int server_http_new(struct server *s, struct err *e)
{
    const struct config *c = s->inputs->config;
    if (s->sockets.http.n + s->sockets.http_tls.n == 0)
        return 0;
    set_address(s);
    struct httpd_tls tls = {.certificate = NULL};
    struct httpd_options o = {
        .loop = s->loop,
        .core = s->core,
        .time = turn_time(s->turn),
        .version = PACKAGE_VERSION,
        .node = s->node != NULL ? node_name(s->node) : s->id,
        .node_address = s->http_address,
        .notices = s->notifying.notices,
        .reader = answers_reader(s->answers, s->n_workers),
        .app = {.arg = s, .collect = server_collect, .is_unready = server_is_unready},
        .registry = &c->registry.options,
        .tokens = s->inputs->tokens,
        .seed = random_u64(),
    };
    if (s->http_secrets != NULL) {
        tls = (struct httpd_tls){.certificate = s->http_secrets->certificate,
                                 .key = s->http_secrets->key,
                                 .client_ca = s->http_secrets->client_ca};
        o.tls = &tls;
    }
    server_http_limits(c, &o.limits);
    s->notifying.troubles.http_ends_us = o.tls != NULL ? tls_certificate_ends_us(o.tls->certificate) : 0;
    int rc = httpd_new(&o, &s->httpd, e);
    server_http_forget(s);
    if (rc == 0)
        rc = listen_to(s, &s->sockets.http, false);
    return rc == 0 ? listen_to(s, &s->sockets.http_tls, true) : rc;
}
