/* Writes a change to the registry as JSON or RESP, for clients that watch it. */
#include <string.h>

#include "api/render/render.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "control/alerts/alerts.h"
#include "model/registry/setting/value.h"

/* Writes a list of tags that are separated by commas as an array. */
static void write_check_tags(struct writer *w, const char *tags)
{
    char copy[CHECK_TAGS_SIZE];
    char *rest = strcpy(copy, tags);

    writer_open_array(w, "check_tags");
    while (!cstr_is_empty(rest))
        writer_text(w, NULL, strsep(&rest, ","));
    writer_close_array(w);
}

static void write_change_fields(struct writer *w, const char *kind, const struct change *c)
{
    writer_number(w, "revision", c->revision);
    writer_text(w, "kind", kind);
    writer_text(w, "service", c->service);
    writer_text(w, "id", c->id);
    writer_text(w, "old", instance_state_name(c->old_state));
    writer_text(w, "new", instance_state_name(c->new_state));
    writer_text(w, "address", c->address);
    writer_number(w, "port", c->port);
    writer_number(w, "time_us", c->wall_us);
    if (change_shows_check_tags(c))
        write_check_tags(w, c->check_tags);
}

void render_change(struct writer *w, const struct render_context *context, const struct change *c)
{
    writer_open_map(w, NULL);
    write_change_fields(w, change_kind_name(c->kind), c);
    render_count_fields(w, registry_service(context->registry, c->service));
    if (alert_has_vanished(context->alerts, c->service))
        writer_bool(w, "down", true);
    writer_close_map(w);
}

void render_present(struct writer *w, const struct render_context *context, const struct instance *i)
{
    struct change_text text;
    const struct change present = change_present(i, context->time->wall_us, &text);

    writer_open_map(w, NULL);
    write_change_fields(w, "present", &present);
    writer_close_map(w);
}

/* Writes the fields that identify the client which made a change: its token, its address and the interface it used. */
static void write_actor(struct writer *w, const char *text)
{
    const struct actor by = actor_parse(text);

    writer_text(w, "token", by.token);
    writer_text(w, "client", by.client);
    writer_text(w, "interface", by.interface);
}

void render_override_change(struct writer *w, const struct change *c)
{
    struct override o;
    int rc = override_decode(c->setting, &o, NULL);
    must(rc == 0);

    writer_open_map(w, NULL);
    writer_number(w, "revision", c->revision);
    writer_text(w, "kind", setting_event_name(c->setting));
    override_write_fields(w, &o);
    writer_number(w, "time_us", c->wall_us);
    write_actor(w, c->actor);
    writer_close_map(w);
}
