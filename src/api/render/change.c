/* Writes a change to the registry as JSON or RESP, for clients that watch it and for the audit trail. */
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

/* Writes the name of the event as the field `key`, and then the override's target and its new values. */
static void write_override_fields(struct writer *w, const char *key, const struct registry_setting *setting)
{
    struct override o;

    must(setting->kind == SETTING_OVERRIDE);
    int rc = override_decode(setting, &o, NULL);
    must(rc == 0);
    writer_text(w, key, setting_event_name(setting));
    override_write_fields(w, &o);
}

void render_override_change(struct writer *w, const struct change *c)
{
    writer_open_map(w, NULL);
    writer_number(w, "revision", c->revision);
    write_override_fields(w, "kind", c->setting);
    writer_number(w, "time_us", c->wall_us);
    write_actor(w, c->actor);
    writer_close_map(w);
}

static void write_audited_instance_fields(struct writer *w, const struct change *c)
{
    writer_text(w, "event", change_kind_name(c->kind));
    writer_text(w, "service", c->service);
    writer_text(w, "id", c->id);
    writer_text(w, "address", c->address);
    writer_number(w, "port", c->port);
    writer_text(w, "state", instance_state_name(c->new_state));
}

static void write_audited_setting_fields(struct writer *w, const struct registry_setting *setting)
{
    if (!setting_is_private(setting)) {
        write_override_fields(w, "event", setting);
        return;
    }
    writer_text(w, "event", setting_event_name(setting));
    writer_text(w, "name", setting->key);
}

void render_audit(struct writer *w, const struct change *c, uint64_t number)
{
    writer_open_map(w, NULL);
    writer_text(w, "severity", "audit");
    if (c->setting != NULL)
        write_audited_setting_fields(w, c->setting);
    else
        write_audited_instance_fields(w, c);
    writer_number(w, "number", number);
    writer_number(w, "time_us", c->wall_us);
    write_actor(w, c->actor);
    writer_close_map(w);
}
