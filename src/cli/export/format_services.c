/* The service file format that rollcalld and `rollcall import` read, with all instances and their attributes. Each
 * instance takes one line, so that files can be diffed and the line number of an import error identifies the
 * instance. */
#include <string.h>

#include "base/duration.h"
#include "cli/export/format.h"

/* Writes a JSON string, with a warning if the value is not valid UTF-8 and therefore cannot be preserved. */
static void write_text(struct format_run *f, const struct catalog_service *s, const struct instance_spec *d,
                       const char *field_name, const char *text)
{
    if (!format_is_utf8(text))
        format_warn(f, "%s %s: the %s is not valid UTF-8; invalid bytes are exported as U+FFFD", s->name, d->id,
                    field_name);
    buf_json_string(f->out, text, strlen(text));
}

/* Omits an attribute that reading the file would restore by default. */
static void write_attribute(struct format_run *f, const struct catalog_service *s, const struct instance_spec *d,
                            enum attribute_id id)
{
    const struct attribute *a = &attribute_table[id];
    size_t n = attribute_count(d, id);
    if (n == 0 || (a->member != 0 && attribute_number(d, id) == a->fallback))
        return;
    buf_printf(f->out, ", \"%s\": %s", a->name, a->type == ATTR_MAP ? "{" : a->type == ATTR_LIST ? "[" : "");
    for (size_t i = 0; i < n; i++) {
        struct attribute_item item;
        attribute_get(d, id, i, &item);
        buf_puts(f->out, i > 0 ? ", " : "");
        if (item.key != NULL) {
            buf_json_string(f->out, item.key, strlen(item.key));
            buf_puts(f->out, ": ");
        }
        if (a->type == ATTR_NUMBER || a->type == ATTR_FLAG)
            buf_puts(f->out, a->type == ATTR_FLAG ? "true" : item.value);
        else
            write_text(f, s, d, id == ATTRIBUTE_META ? "metadata value" : a->stored_as, item.value);
    }
    buf_puts(f->out, a->type == ATTR_MAP ? "}" : a->type == ATTR_LIST ? "]" : "");
}

/* Duplicate port names cannot be keys of a JSON object and need the array form. */
static bool has_duplicate_port_name(const struct instance_spec *d)
{
    for (size_t i = 0; i < d->n_ports; i++)
        for (size_t j = 0; j < i; j++)
            if (strcmp(d->more->ports[i].name, d->more->ports[j].name) == 0)
                return true;
    return false;
}

static void write_ports(struct format_run *f, const struct instance_spec *d)
{
    bool is_list = has_duplicate_port_name(d); /* a TCP and a UDP port may share a name */
    for (size_t i = 0; i < d->n_ports; i++) {
        const struct named_port *p = &d->more->ports[i];
        buf_puts(f->out, i > 0 ? ", " : is_list ? ", \"ports\": [" : ", \"ports\": {");
        buf_printf(f->out, is_list ? "{\"name\": \"%s\", \"port\": " : "\"%s\": ", p->name);
        buf_printf(f->out, p->is_udp ? "\"%u/udp\"" : "%u", p->number);
        buf_puts(f->out, is_list ? "}" : "");
    }
    buf_puts(f->out, d->n_ports == 0 ? "" : is_list ? "]" : "}");
}

static void write_instance(struct format_run *f, const struct catalog_service *s, const struct catalog_instance *i)
{
    const struct instance_spec *d = i->spec;
    char text[ADDRESS_TEXT_MAX];
    buf_puts(f->out, f->n_instances++ > 0 ? ",\n  " : "\n  ");
    buf_printf(f->out, "{\"name\": \"%s\", \"id\": \"%s\", \"address\": \"%s\", \"port\": %u", s->name, d->id,
               spec_address(d, text), d->port);
    /* Tags and metadata come first and checks last, so that existing backups still compare line by line. */
    write_attribute(f, s, d, ATTRIBUTE_TAG);
    write_attribute(f, s, d, ATTRIBUTE_META);
    ATTRIBUTE_FOREACH (id)
        if (id == ATTRIBUTE_PORT)
            write_ports(f, d);
        else if (id != ATTRIBUTE_TAG && id != ATTRIBUTE_META && id != ATTRIBUTE_CHECK)
            write_attribute(f, s, d, id);
    if (d->lease_ms != 0)
        buf_printf(f->out, ", \"lease\": \"%s\"", duration_format(d->lease_ms, text));
    write_attribute(f, s, d, ATTRIBUTE_CHECK);
    for (size_t k = 0; k < d->n_checks; k++)
        if (d->more->checks[k].is_redacted)
            format_warn(f, "%s %s: check %zu is redacted; `rollcall backup` includes secrets", s->name, d->id, k + 1);
    buf_puts(f->out, i->state == STATE_DRAINING ? ", \"draining\": true}" : "}");
}

static void begin(struct format_run *f)
{
    buf_putc(f->out, '{');
    if (f->options->backup != NULL)
        buf_printf(f->out, "%s,\n ", f->options->backup);
    buf_puts(f->out, "\"services\": [");
}

static void service(struct format_run *f, const struct catalog_service *s)
{
    for (size_t i = 0; i < s->n; i++)
        write_instance(f, s, &s->instances[i]);
}

static void end(struct format_run *f)
{
    buf_puts(f->out, f->n_instances > 0 ? "\n]}\n" : "]}\n");
}

const struct format format_services = {
    .name = "services", .is_full_dump = true, .begin = begin, .service = service, .end = end};
