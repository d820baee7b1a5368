/* Writes services, their routing by region and their virtual addresses in API replies, as JSON or RESP. */
#include <stdlib.h>

#include "control/alerts/alerts.h"
#include "nameserver/publish/virtual.h"
#include "api/render/render.h"

/* Returns the number of instances that would be served if their host names had addresses. `s` may be NULL. */
static uint32_t count_unresolved(const struct service *s)
{
    if (s == NULL)
        return 0;
    uint32_t n_in_service = 0;
    for (enum instance_state state = STATE_STARTING; state <= STATE_LOST; state++)
        if (instance_state_is_healthy(state))
            n_in_service += s->by_state[state];
    return n_in_service - s->n_healthy;
}

void render_count_fields(struct writer *w, const struct service *s)
{
    writer_number(w, "registered", s != NULL ? s->n_registered : 0);
    writer_number(w, "served", s != NULL ? s->n_chosen : 0);
    writer_open_map(w, "states");
    for (enum instance_state state = STATE_STARTING; s != NULL && state <= STATE_LOST; state++)
        if (s->by_state[state] > 0)
            writer_number(w, instance_state_name(state), s->by_state[state]);
    writer_close_map(w);
    if (s != NULL && s->n_silent > 0)
        writer_number(w, "silent", s->n_silent);
    if (s != NULL && s->is_hidden)
        writer_bool(w, "hidden", true);
}

/* Lists the regions whose clients also receive instances from other regions. `s` may be NULL. */
static void write_spillover(struct writer *w, const struct publisher *p, const struct service *s)
{
    writer_open_array(w, "spillover");
    for (size_t i = 0; s != NULL && publish_region_name(p, i) != NULL; i++)
        if (publish_has_spillover(s, i))
            writer_text(w, NULL, publish_region_name(p, i));
    writer_close_array(w);
}

/* Writes a map from the service's virtual addresses to their names, unless it has none. */
static void write_virtuals(struct writer *w, const struct publisher *p, const char *service)
{
    char text[IP_ENDPOINT_TEXT_MAX];
    size_t n;
    const struct config_virtual *all = publish_virtuals(p, service, &n);

    if (n == 0)
        return;
    writer_open_map(w, "virtual");
    for (size_t i = 0; i < n; i++) {
        writer_key(w, ip_endpoint_text(&all[i].at, text));
        writer_text(w, NULL, all[i].name);
    }
    writer_close_map(w);
}

void render_service_fields(struct writer *w, const struct render_context *context, const char *name,
                           const struct service *s)
{
    writer_text(w, "name", name);
    render_count_fields(w, s);
    uint32_t n_unresolved = count_unresolved(s);
    if (n_unresolved > 0)
        writer_number(w, "unresolved", n_unresolved);
    if (s != NULL && s->n_closed > 0)
        writer_number(w, "closed", s->n_closed);
    if (s != NULL && s->n_unverified > 0)
        writer_number(w, "unverified", s->n_unverified);
    if (s != NULL && publish_is_withheld(context->publisher, s->folded))
        writer_bool(w, "withheld", true);
    writer_number(w, "revision", s != NULL ? s->revision : 0);
    write_spillover(w, context->publisher, s);
    write_virtuals(w, context->publisher, name);
    const struct override *o = registry_service_override(context->registry, name);
    if (o != NULL)
        writer_text(w, "override_answer", answer_mode_names[o->answer]);
    const struct override *share = s != NULL ? s->share : registry_service_share(context->registry, name);
    if (share != NULL)
        render_override(w, "share", context, share);
}

void render_service(struct writer *w, const struct render_context *context, const struct service *s)
{
    writer_open_map(w, NULL);
    render_service_fields(w, context, s->name, s);
    writer_close_map(w);
}

void render_vanished_services(struct writer *w, const struct render_context *context)
{
    struct alert *position = NULL;
    const struct alert_event *down;

    while ((down = alert_next_vanished(context->alerts, context->client, NULL, &position)) != NULL) {
        writer_open_map(w, NULL);
        render_service_fields(w, context, down->service, NULL);
        writer_close_map(w);
    }
}

/* Writes the percentage of the clients of region `from` that each region serves, starting with `from` itself. The map
 * is empty if the service is not routed by region. */
static void write_answered_by(struct writer *w, const struct publisher *p, const struct publish_shares *regions,
                              size_t from)
{
    writer_open_map(w, "answered_by");
    for (size_t i = 0; regions->is_regional && i < regions->n; i++) {
        size_t to = (from + i) % regions->n;
        uint8_t share = regions->shares[from * regions->n + to];
        if (share == 0)
            continue;
        writer_key(w, publish_region_name(p, to));
        writer_number(w, NULL, spillover_percent(share));
    }
    writer_close_map(w);
}

void render_regions(struct writer *w, const char *key, const struct render_context *context, const struct service *s)
{
    struct publish_shares regions = {.n = 0};

    if (s != NULL)
        publish_shares(context->publisher, s, &regions);
    writer_open_array(w, key);
    for (size_t i = 0; i < regions.n; i++) {
        writer_open_map(w, NULL);
        writer_text(w, "region", publish_region_name(context->publisher, i));
        writer_number(w, "served", regions.served[i]);
        writer_number(w, "registered", regions.present[i]);
        writer_number(w, "expected", regions.expected[i]);
        write_answered_by(w, context->publisher, &regions, i);
        writer_close_map(w);
    }
    writer_close_array(w);
}

void render_virtual(struct writer *w, const struct render_context *context, const struct config_virtual *v,
                    const uint8_t *host, size_t host_len)
{
    char text[IP_ENDPOINT_TEXT_MAX];
    struct virtual_targets targets;

    publish_virtual_targets(context->publisher, v, host, host_len, &targets);
    writer_open_map(w, NULL);
    writer_text(w, "name", v->name);
    writer_text(w, "address", ip_endpoint_text(&v->at, text));
    writer_number(w, "unusable", targets.n_unusable);
    writer_number(w, "holders", targets.n_tag_holders);

    writer_open_array(w, "demoted");
    for (size_t i = 0; i < targets.n_demoted; i++)
        writer_text(w, NULL, ip_endpoint_text(&targets.demoted[i], text));
    writer_close_array(w);

    writer_open_array(w, "targets");
    for (size_t i = 0; i < targets.n; i++) {
        writer_open_map(w, NULL);
        writer_text(w, "address", ip_endpoint_text(&targets.items[i].at, text));
        writer_number(w, "weight", targets.items[i].weight);
        writer_bool(w, "up", targets.items[i].is_up);
        writer_close_map(w);
    }
    writer_close_array(w);
    writer_close_map(w);
    free(targets.items);
}
