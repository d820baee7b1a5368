/* Encodes an alert notification as the JSON that webhooks and programs receive. They depend on the keys, so they must
 * remain stable. */
#include "control/notify/message.h"

#include <inttypes.h>
#include <stdio.h>

#include "control/alerts/alert_json.h"
#include "control/notify/text.h"
#include "model/spec/spec_text.h"

char *notify_message_id(const struct notify_message *m, char out[NOTIFY_ID_LEN + 1])
{
    snprintf(out, NOTIFY_ID_LEN + 1, "%016" PRIx64, m->id);
    return out;
}

/* Adds the instance's address, port, tags and metadata to an open JSON object. */
static void write_spec(struct json *j, const struct instance_spec *spec, const char *meta_keys)
{
    char address[ADDRESS_TEXT_MAX];
    struct writer w = writer_json(j);
    json_text(j, "address", spec_address(spec, address));
    json_uint(j, "port", spec->port);
    attribute_write(&w, spec, ATTRIBUTE_TAG);
    json_open(j, "meta", '{');
    for (size_t k = 0; k < spec->n_meta; k++)
        if (meta_key_is_public(spec->more->meta[k].key, meta_keys))
            json_text(j, spec->more->meta[k].key, spec->more->meta[k].value);
    json_close(j, '}');
}

static void write_event(struct json *j, const struct alert_event *event, const char *meta_keys)
{
    struct writer w = writer_json(j);
    json_open(j, NULL, '{');
    alert_event_write(&w, event);
    if (event->spec != NULL)
        write_spec(j, event->spec, meta_keys);
    json_close(j, '}');
}

void notify_message_write(const struct notify_message *m, const char *meta_keys, struct buf *out)
{
    char id[NOTIFY_ID_LEN + 1], summary[NOTIFY_SUMMARY_MAX];
    struct json j = json_begin(out, false);
    json_open(&j, NULL, '{');
    json_text(&j, "id", notify_message_id(m, id));
    json_text(&j, "notifier", m->notifier);
    json_text(&j, "sender", m->sender);
    json_text(&j, "summary", notify_summary(m, summary));
    json_uint(&j, "time_us", m->wall_us);
    json_text(&j, "severity", alert_severity_name(m->severity));
    json_bool(&j, "repeat", m->is_repeat);
    json_bool(&j, "test", m->is_test);
    json_uint(&j, "services", m->n_services);

    json_open(&j, "counts", '{');
    for (enum alert_kind k = 0; k < ALERT_KINDS; k++)
        if (m->n_by_kind[k] > 0)
            json_uint(&j, alert_kind_name(k), m->n_by_kind[k]);
    json_close(&j, '}');

    json_open(&j, "events", '[');
    for (size_t i = 0; i < m->n_events; i++)
        write_event(&j, &m->events[i], meta_keys);
    json_close(&j, ']');
    json_close(&j, '}');
}
