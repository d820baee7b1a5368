/* Describes the entries of the change log, for watchers and for the audit trail. */
#include "registry/override/override.h"
#include "render/render.h"

static void write_change_fields(struct writer *w, const char *kind, const struct change *c)
{
    char address[ADDRESS_TEXT_MAX];

    writer_number(w, "revision", c->revision);
    writer_text(w, "kind", kind);
    writer_text(w, "service", c->service);
    writer_text(w, "id", c->spec->id);
    writer_text(w, "old", instance_state_name(c->old_state));
    writer_text(w, "new", instance_state_name(c->new_state));
    writer_text(w, "address", spec_address(c->spec, address));
    writer_number(w, "port", c->spec->port);
    writer_number(w, "time_us", c->wall_us);
    if (change_shows_check_tags(c))
        render_check_tags(w, c->spec);
}

void render_change(struct writer *w, const struct render_context *context, const struct change *c)
{
    writer_open_map(w, NULL);
    write_change_fields(w, change_kind_name(c->kind), c);
    render_count_fields(w, registry_service(context->registry, c->service));
    writer_close_map(w);
}

void render_present(struct writer *w, const struct render_context *context, const struct instance *i)
{
    const struct change present = change_present(i, context->time->wall_us);

    writer_open_map(w, NULL);
    write_change_fields(w, "present", &present);
    writer_close_map(w);
}

void render_audit(struct writer *w, const struct change *c, uint64_t number)
{
    const struct actor_fields by = actor_split(c->actor);
    char address[ADDRESS_TEXT_MAX];
    char text[OVERRIDE_TEXT_MAX];

    writer_open_map(w, NULL);
    if (service_name_is_internal(c->service))
        writer_text(w, "reason", override_text(c->spec, text));
    writer_text(w, "severity", "audit");
    writer_text(w, "event", change_kind_name(c->kind));
    writer_text(w, "service", c->service);
    writer_text(w, "id", c->spec->id);
    writer_number(w, "number", number);
    writer_number(w, "time_us", c->wall_us);
    writer_text(w, "address", spec_address(c->spec, address));
    writer_number(w, "port", c->spec->port);
    writer_text(w, "state", instance_state_name(c->new_state));
    writer_text(w, "token", by.token);
    writer_text(w, "client", by.client);
    writer_text(w, "interface", by.interface);
    writer_close_map(w);
}
