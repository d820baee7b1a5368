/* The service file format that rollcalld and `rollcall import` read, with all instances and their attributes. Each
 * instance takes one line, so that files can be diffed and the line number of an import error identifies the
 * instance. */
#include <string.h>

#include "base/duration.h"
#include "cli/export/format.h"

/* Writes a JSON string, with a warning if the value is not valid UTF-8, which only a backup preserves. */
static void write_text(struct format_run *f, const struct catalog_service *s, const struct instance_spec *spec,
                       const char *field_name, const char *text)
{
    if (f->options->backup != NULL) {
        buf_json_bytes(f->out, text);
        return;
    }
    if (!format_is_utf8(text))
        format_warn(f, "%s %s: the %s is not valid UTF-8; invalid bytes are exported as U+FFFD", s->name, spec->id,
                    field_name);
    buf_json_string(f->out, text, strlen(text));
}

/* Writes value `index` of an attribute, after its key if the attribute is a map. */
static void write_item(struct format_run *f, const struct catalog_service *s, const struct instance_spec *spec,
                       enum attribute_id id, size_t index)
{
    const struct attribute *a = &attribute_table[id];
    struct attribute_item item;
    attribute_get(spec, id, index, &item);
    if (item.key != NULL) {
        buf_json_string(f->out, item.key, strlen(item.key));
        buf_puts(f->out, ": ");
    }
    if (a->type == ATTR_FLAG)
        buf_puts(f->out, "true");
    else if (a->type == ATTR_NUMBER)
        buf_puts(f->out, item.value);
    else if (id == ATTRIBUTE_META)
        write_text(f, s, spec, "metadata value", item.value);
    else
        write_text(f, s, spec, a->stored_as, item.value);
}

/* Appends an attribute as a JSON member, after a comma. Omits one that is not set, and a number that has its default
 * value, which reading the file restores. */
static void write_attribute(struct format_run *f, const struct catalog_service *s, const struct instance_spec *spec,
                            enum attribute_id id)
{
    const struct attribute *a = &attribute_table[id];
    size_t n = attribute_count(spec, id);
    if (n == 0)
        return;
    bool is_standalone_client = id == ATTRIBUTE_CLIENT && attribute_count(spec, ATTRIBUTE_NODE) == 0;
    if (is_standalone_client && f->options->backup == NULL) /* Only an admin could import it. */
        return;
    bool is_always_present = a->member != 0; /* It is a numeric member of the spec, such as the weight. */
    if (is_always_present && attribute_number(spec, id) == a->fallback)
        return;

    const char *open = "";
    const char *close = "";
    if (a->type == ATTR_MAP) {
        open = "{";
        close = "}";
    } else if (a->type == ATTR_LIST) {
        open = "[";
        close = "]";
    }

    buf_printf(f->out, ", \"%s\": %s", a->name, open);
    for (size_t i = 0; i < n; i++) {
        if (i > 0)
            buf_puts(f->out, ", ");
        write_item(f, s, spec, id, i);
    }
    buf_puts(f->out, close);
}

/* Returns true if two named ports have the same name, so that the names cannot be the keys of a JSON object. */
static bool has_duplicate_port_name(const struct instance_spec *spec)
{
    for (size_t i = 0; i < spec->n_ports; i++)
        for (size_t j = 0; j < i; j++)
            if (strcmp(spec->more->ports[i].name, spec->more->ports[j].name) == 0)
                return true;
    return false;
}

static void write_port_number(struct buf *out, const struct named_port *port)
{
    if (port->is_udp)
        buf_printf(out, "\"%u/udp\"", port->number);
    else
        buf_printf(out, "%u", port->number);
}

static void write_port_array(struct buf *out, const struct instance_spec *spec)
{
    buf_putc(out, '[');
    for (size_t i = 0; i < spec->n_ports; i++) {
        if (i > 0)
            buf_puts(out, ", ");
        buf_printf(out, "{\"name\": \"%s\", \"port\": ", spec->more->ports[i].name);
        write_port_number(out, &spec->more->ports[i]);
        buf_putc(out, '}');
    }
    buf_putc(out, ']');
}

static void write_port_object(struct buf *out, const struct instance_spec *spec)
{
    buf_putc(out, '{');
    for (size_t i = 0; i < spec->n_ports; i++) {
        if (i > 0)
            buf_puts(out, ", ");
        buf_printf(out, "\"%s\": ", spec->more->ports[i].name);
        write_port_number(out, &spec->more->ports[i]);
    }
    buf_putc(out, '}');
}

/* Appends the member "ports" if the instance has named ports: an object, or an array if a name occurs twice. */
static void write_ports(struct format_run *f, const struct instance_spec *spec)
{
    if (spec->n_ports == 0)
        return;
    buf_puts(f->out, ", \"ports\": ");
    if (has_duplicate_port_name(spec)) /* a TCP and a UDP port may share a name */
        write_port_array(f->out, spec);
    else
        write_port_object(f->out, spec);
}

/* Writes an instance as one line of the JSON array, and counts it. Adds a warning for each check whose secrets the
 * server has redacted. */
static void write_instance(struct format_run *f, const struct catalog_service *s, const struct catalog_instance *i)
{
    const struct instance_spec *spec = i->spec;
    char text[ADDRESS_TEXT_MAX];

    format_begin_json_instance(f);
    buf_printf(f->out, "{\"name\": \"%s\", \"id\": \"%s\", \"address\": \"%s\", \"port\": %u", s->name, spec->id,
               spec_address(spec, text), spec->port);

    /* Tags and metadata come first and checks last, because checks are long and hide what follows them. */
    write_attribute(f, s, spec, ATTRIBUTE_TAG);
    write_attribute(f, s, spec, ATTRIBUTE_META);
    ATTRIBUTE_FOREACH (id)
        if (id == ATTRIBUTE_PORT)
            write_ports(f, spec);
        else if (id != ATTRIBUTE_TAG && id != ATTRIBUTE_META && id != ATTRIBUTE_CHECK)
            write_attribute(f, s, spec, id);
    if (spec->lease_ms != 0)
        buf_printf(f->out, ", \"lease\": \"%s\"", duration_format(spec->lease_ms, text));

    write_attribute(f, s, spec, ATTRIBUTE_CHECK);
    for (size_t k = 0; k < spec->n_checks; k++)
        if (spec->more->checks[k].is_redacted)
            format_warn(f, "%s %s: check %zu is redacted; `rollcall backup` includes secrets", s->name, spec->id,
                        k + 1);

    if (i->state == STATE_DRAINING && !i->is_stopping)
        buf_puts(f->out, ", \"draining\": true");
    if (i->is_static && f->options->backup != NULL)
        buf_puts(f->out, ", \"static\": true");
    buf_putc(f->out, '}');
}

/* Opens the JSON document and its array "services". In a backup, the backup's own members come first. */
static void begin(struct format_run *f)
{
    buf_putc(f->out, '{');
    if (f->options->backup != NULL)
        buf_printf(f->out, "%s,\n ", f->options->backup);
    buf_puts(f->out, "\"services\": [");
}

static void service(struct format_run *f, const struct catalog_service *s)
{
    for (size_t k = 0; k < s->n; k++) {
        const struct catalog_instance *i = &s->instances[k];
        if (spec_is_from_consul(i->spec)) /* Only the import can register it. */
            continue;
        if (i->state == STATE_STARTING && spec_is_unready(i->spec)) /* A copy could never become ready. */
            continue;
        if (i->state != STATE_LOST) /* The file has no states, so loading it would revive the instance. */
            write_instance(f, s, i);
    }
}

static void end(struct format_run *f)
{
    if (f->n_instances > 0)
        buf_putc(f->out, '\n');
    buf_puts(f->out, "]}\n");
}

const struct format format_services = {
    .name = "services", .is_full_dump = true, .begin = begin, .service = service, .end = end};
