/* Starts, reloads and stops the HTTP server as a module of the daemon. The server starts after the stored instances and
 * the service files are loaded, because it indexes the registry. */
#include "config.h" /* _GNU_SOURCE */

#include "api/http/consul/follow.h"
#include "api/http/io/module.h"
#include "api/http/io/server.h"
#include "api/http/options.h"
#include "platform/net/tls.h"

#define FOLLOW_RETRY_MS 2000

struct http_state {
    struct http_module_deps deps;
    struct httpd *httpd;
    struct httpd_tls *tls; /* borrowed from httpd; NULL without HTTPS */
    uint64_t follow_ms; /* when follow_address is due: 0 at startup, because the address may have changed meanwhile */
};

static bool is_enabled(const struct config *c)
{
    return http_config(c)->n_listen + http_config(c)->n_tls_listen > 0;
}

/* Loads the HTTPS certificate, key and client CAs into *files, if there is an HTTPS listener. */
static int load(struct config *c, void **files, struct err *e)
{
    if (http_config(c)->n_tls_listen == 0)
        return 0;
    return httpd_tls_load(c, (struct httpd_tls **)files, e);
}

/* Rejects a reload that would replace a valid HTTPS certificate with an invalid one. If the certificate in use is
 * invalid too, the reload proceeds, because it may revoke a token. */
static int check(const void *self, const void *files, struct err *e)
{
    const struct httpd_tls *in_use = ((const struct http_state *)self)->tls;
    const struct httpd_tls *loaded = files;
    bool is_working = in_use != NULL && tls_check(in_use->parsed, NULL, NULL) == 0;
    if (loaded == NULL || !is_working)
        return 0;
    return tls_check(loaded->parsed, NULL, e);
}

static void listen_to(struct http_state *s, const struct socket_list *list, bool is_tls)
{
    for (size_t i = 0; i < list->n; i++)
        httpd_listen(s->httpd, list->fds[i], is_tls);
}

/* Moves the instances that have this host's default address to its current value, if that is due. */
static void follow_address(struct http_state *s)
{
    const struct http_module_deps *d = &s->deps;
    if (d->time->mono_ms < s->follow_ms)
        return;
    s->follow_ms = d->time->mono_ms + FOLLOW_RETRY_MS;
    bool can_write = d->lifecycle->upgrade == UPGRADE_NONE && !d->role->is_joining;
    if (can_write && consul_follow_address(d->core, d->node_name, d->node_address, d->time) == 0)
        s->follow_ms = UINT64_MAX;
}

/* Applies the configuration and any TLS files to the server, at startup and after each reload. */
static void reloaded(void *self, const struct module_settings *settings)
{
    struct http_state *s = self;
    if (settings->files != NULL) {
        s->tls = (struct httpd_tls *)(uintptr_t)settings->files;
        httpd_set_tls(s->httpd, s->tls);
    }
    httpd_configure(s->httpd, settings);
}

int http_module_start(struct http_state *s, const struct http_module_deps *deps, const struct module_settings *settings,
                      struct err *e)
{
    s->deps = *deps;
    int rc = httpd_new(deps, &s->httpd, e);
    if (rc != 0)
        return rc;
    reloaded(s, settings);
    listen_to(s, &deps->sockets->http, false);
    listen_to(s, &deps->sockets->http_tls, true);
    return 0;
}

static void on_address_changed(struct http_state *s)
{
    s->follow_ms = 0;
    httpd_nodes_changed(s->httpd);
}

static void check_certificates(struct http_state *s)
{
    alerting_check_certificate(s->deps.alerting, "HTTPS certificate", tls_cert_path(s->tls->parsed),
                               tls_expiry_us(s->tls->parsed));
    if (s->tls->requires_client_cert)
        alerting_check_certificate(s->deps.alerting, "HTTPS client CA certificate", tls_ca_path(s->tls->parsed),
                                   tls_ca_expiry_us(s->tls->parsed));
}

/* Passes a daemon event on to the HTTP server. For the periodic certificate check, reports the certificate's expiry
 * time to the alerting module instead. */
static void on_event(void *self, enum module_event event)
{
    struct http_state *s = self;
    if (event == MODULE_FLUSH)
        httpd_flush(s->httpd);
    else if (event == MODULE_PAUSE || event == MODULE_RESUME)
        httpd_pause(s->httpd, event == MODULE_PAUSE);
    else if (event == MODULE_NODES_CHANGED)
        httpd_nodes_changed(s->httpd);
    else if (event == MODULE_DEFAULT_ADDRESS_CHANGED)
        on_address_changed(s);
    else if (event == MODULE_BEFORE_CORE)
        follow_address(s);
    else if (event == MODULE_FINISH)
        httpd_finish(s->httpd);
    else if (event == MODULE_CERTIFICATE_CHECK && s->tls != NULL)
        check_certificates(s);
}

static void on_setting(void *self, const struct setting_change *change)
{
    httpd_setting_changed(((struct http_state *)self)->httpd, change->setting);
}

static void on_tokens(void *self, const struct access_tokens *tokens)
{
    httpd_set_tokens(((struct http_state *)self)->httpd, tokens);
}

static void each_client(const void *self, access_client_fn *visit, void *arg)
{
    httpd_each_client(((const struct http_state *)self)->httpd, visit, arg);
}

static void on_change(void *self, const struct registry_change *change)
{
    httpd_change(((struct http_state *)self)->httpd, change);
}

/* Returns the monotonic time at which the module next has work. */
static uint64_t next_ms(const void *self)
{
    const struct http_state *s = self;
    uint64_t server_ms = clock_convert(httpd_next_ms(s->httpd), s->deps.time->now_ms, s->deps.time->mono_ms);
    return clock_earlier(server_ms, s->follow_ms);
}

/* During a graceful upgrade, reports what this process must wait for: requests in the core before the handover, and
 * open connections after it. */
static void status(const void *self, struct module_status *out)
{
    const struct http_state *s = self;
    struct httpd_counts counts;
    if (s->deps.lifecycle->upgrade == UPGRADE_SETTLING) {
        out->has_pending |= !httpd_is_settled(s->httpd);
    } else if (s->deps.lifecycle->upgrade == UPGRADE_HANDED_OVER) {
        httpd_counts(s->httpd, &counts);
        out->has_connections |= counts.open > 0;
    }
}

static void collect(const void *self, struct metric_sink *sink)
{
    httpd_collect(((const struct http_state *)self)->httpd, sink);
}

static void stop(void *self)
{
    httpd_free(((struct http_state *)self)->httpd);
}

const struct module http_module = {
    .size = sizeof(struct http_state),
    .is_enabled = is_enabled,
    .load = load,
    .unload = httpd_tls_unref,
    .check = check,
    .reloaded = reloaded,
    .on_event = on_event,
    .on_change = on_change,
    .on_setting = on_setting,
    .on_tokens = on_tokens,
    .each_client = each_client,
    .next_ms = next_ms,
    .status = status,
    .collect = collect,
    .stop = stop,
};
