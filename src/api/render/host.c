/* Writes the list of hosts that run an agent in API replies, as JSON or RESP. */
#include <string.h>

#include "api/render/host_keys.h"
#include "api/render/render.h"
#include "control/alerts/host_reports.h"
#include "model/spec/skipped.h"

struct host_listing {
    struct writer *w;
    const struct render_context *context;
    const char *only_token; /* NULL if the client may see all hosts */
};

static void write_skipped(struct writer *w, const char *list)
{
    writer_open_array(w, "skipped");
    for (struct skipped s; skipped_next(&list, &s);) {
        writer_open_map(w, NULL);
        writer_text(w, "service", strcmp(s.service, "-") != 0 ? s.service : NULL);
        writer_text(w, "container", s.container);
        writer_text(w, "reason", s.reason);
        writer_close_map(w);
    }
    writer_close_array(w);
}

static void write_drains(const struct host_listing *l, const struct listed_host *host)
{
    struct host_keys keys;
    keys.n = 0;
    if (registry_has_overrides(l->context->registry))
        host_keys_add_agent(l->context, host, &keys);

    writer_open_array(l->w, "drains");
    for (size_t k = 0; k < keys.n; k++) {
        const struct override *drain = registry_host_drain(l->context->registry, keys.items[k]);
        if (drain != NULL)
            render_override(l->w, NULL, l->context, drain);
    }
    writer_close_array(l->w);
}

static void write_host(void *arg, const struct listed_host *host)
{
    const struct host_listing *l = arg;
    if (l->only_token != NULL && strcmp(host->from.token, l->only_token) != 0)
        return;
    writer_open_map(l->w, NULL);
    writer_text(l->w, "name", host->report.name);
    writer_text(l->w, "address", host->report.address);
    writer_text(l->w, "addresses", host->report.addresses);
    writer_text(l->w, "version", host->report.version);
    writer_text(l->w, "resolver", lookup_state_name(host->report.lookup));
    writer_text(l->w, "resolver_fault", lookup_state_fault(host->report.lookup));
    writer_text(l->w, "name_holder", host->name_holder);
    if (host->silent_since_s != 0)
        writer_number(l->w, "silent_since_us", host->silent_since_s * 1000000);
    writer_bool(l->w, "invalid_file", host->report.has_invalid_file);
    write_skipped(l->w, host->report.skipped);
    writer_text(l->w, "agent", host->from.holder);
    writer_text(l->w, "token", host->from.token);
    writer_text(l->w, "client", host->from.host);
    write_drains(l, host);
    writer_close_map(l->w);
}

void render_hosts(struct writer *w, const struct render_context *context)
{
    struct host_listing l = {.w = w, .context = context};
    if (!access_allows(context->client, RIGHT_READ, NULL))
        l.only_token = access_name(context->client);
    writer_open_array(w, NULL);
    if (context->host_reports != NULL)
        host_reports_each(context->host_reports, write_host, &l);
    writer_close_array(w);
}
