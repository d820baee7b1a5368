/* Writes operators' overrides, such as drains and shares, in API replies as JSON or RESP. */
#include "api/render/render.h"

static void write_effect(void *writer, const struct share_effect *effect)
{
    struct writer *w = writer;
    writer_open_map(w, NULL);
    writer_text(w, "region", effect->region);
    writer_number(w, "share", effect->percent);
    writer_number(w, "tagged", effect->n_tagged);
    writer_number(w, "others", effect->n_others);
    if (effect->is_tag_overloaded || effect->are_others_overloaded)
        writer_text(w, "overloaded", effect->is_tag_overloaded ? "tagged" : "others");
    writer_close_map(w);
}

/* A share outlasts the instances of its service. */
static void write_effects(struct writer *w, const struct render_context *context, const struct override *share)
{
    const struct service *s = registry_service(context->registry, share->service);
    writer_open_array(w, "effects");
    if (s != NULL && s->share != NULL)
        service_each_share_effect(s, write_effect, w);
    writer_close_array(w);
}

void render_override(struct writer *w, const char *key, const struct render_context *context, const struct override *o)
{
    writer_open_map(w, key);
    override_write_fields(w, o);
    override_write_origin(w, o);
    if (o->target == OVERRIDE_SHARE)
        write_effects(w, context, o);
    writer_close_map(w);
}

void render_drain_fields(struct writer *w, const struct render_context *context, const struct instance *i)
{
    struct instance_drains drains;
    instance_list_drains(i, &drains);
    if (drains.n == 0)
        return;

    if (drains.items[0]->target == OVERRIDE_HOST) {
        writer_text(w, "host_drain", drains.items[0]->reason);
        writer_open_array(w, "drained_hosts");
        for (size_t k = 0; k < drains.n && drains.items[k]->target == OVERRIDE_HOST; k++)
            writer_text(w, NULL, drains.items[k]->host);
        writer_close_array(w);
    }

    writer_open_array(w, "drains");
    for (size_t k = 0; k < drains.n; k++)
        render_override(w, NULL, context, drains.items[k]);
    writer_close_array(w);
}

void render_group_drains(struct writer *w, const char *key, const struct render_context *context, const char *service)
{
    uint64_t cursor = 0;
    writer_open_array(w, key);
    for (const struct override *o; (o = registry_next_override(context->registry, &cursor)) != NULL;) {
        bool is_group_drain = o->target == OVERRIDE_TAG || o->target == OVERRIDE_REGION;
        if (is_group_drain && label_equal(o->service, service))
            render_override(w, NULL, context, o);
    }
    writer_close_array(w);
}
