/* A service file, as rollcalld and `rollcall import` read it: every registered instance with all that it said of
 * itself, a line each, so that two of them compare line by line and an error of an import points at one instance. */
#include <string.h>

#include "base/duration.h"
#include "cli/export/format.h"

/* JSON holds text, and a tag, a value or a path need not be any. */
static void write_text(struct format_run *f, const struct catalog_service *s, const struct description *d,
                       const char *what, const char *text)
{
    if (!format_is_text(text))
        format_warn(f, "%s %s: the %s is not UTF-8, so the file has U+FFFD for some of its bytes", s->name, d->id,
                    what);
    buf_json_string(f->out, text, strlen(text));
}

static void write_tags(struct format_run *f, const struct catalog_service *s, const struct description *d)
{
    for (size_t i = 0; i < d->n_tags; i++) {
        buf_puts(f->out, i == 0 ? ", \"tags\": [" : ", ");
        write_text(f, s, d, "tag", d->more->tags[i]);
    }
    buf_puts(f->out, d->n_tags > 0 ? "]" : "");
}

static void write_meta(struct format_run *f, const struct catalog_service *s, const struct description *d)
{
    for (size_t i = 0; i < d->n_meta; i++) {
        buf_puts(f->out, i == 0 ? ", \"meta\": {" : ", ");
        write_text(f, s, d, "metadata key", d->more->meta[i].key);
        buf_puts(f->out, ": ");
        write_text(f, s, d, "metadata value", d->more->meta[i].value);
    }
    buf_puts(f->out, d->n_meta > 0 ? "}" : "");
}

/* An object has each name once. */
static bool has_name_twice(const struct description *d)
{
    for (size_t i = 0; i < d->n_ports; i++)
        for (size_t j = 0; j < i; j++)
            if (strcmp(d->more->ports[i].name, d->more->ports[j].name) == 0)
                return true;
    return false;
}

static void write_ports(struct format_run *f, const struct description *d)
{
    bool is_list = has_name_twice(d); /* a name may be of a tcp and of a udp port */
    for (size_t i = 0; i < d->n_ports; i++) {
        const struct named_port *p = &d->more->ports[i];
        buf_puts(f->out, i > 0 ? ", " : is_list ? ", \"ports\": [" : ", \"ports\": {");
        buf_printf(f->out, is_list ? "{\"name\": \"%s\", \"port\": " : "\"%s\": ", p->name);
        buf_printf(f->out, p->is_udp ? "\"%u/udp\"" : "%u", p->number);
        buf_puts(f->out, is_list ? "}" : "");
    }
    buf_puts(f->out, d->n_ports == 0 ? "" : is_list ? "]" : "}");
}

static void write_checks(struct format_run *f, const struct catalog_service *s, const struct description *d)
{
    for (size_t i = 0; i < d->n_checks; i++) {
        buf_puts(f->out, i == 0 ? ", \"checks\": [" : ", ");
        write_text(f, s, d, "check", d->more->checks[i].text);
    }
    buf_puts(f->out, d->n_checks > 0 ? "]" : "");
}

static void write_regions(struct format_run *f, const struct description *d)
{
    const struct description_regions *r = description_regions(d);
    char address[ADDRESS_TEXT_MAX];
    if (r->name != NULL)
        buf_printf(f->out, ", \"region\": \"%s\"", r->name);
    for (size_t i = 0; i < r->n_addresses; i++)
        buf_printf(f->out, "%s\"%s\": \"%s\"", i == 0 ? ", \"region_addresses\": {" : ", ", r->addresses[i].region,
                   region_address_text(&r->addresses[i], address));
    buf_puts(f->out, r->n_addresses > 0 ? "}" : "");
}

static void write_instance(struct format_run *f, const struct catalog_service *s, const struct catalog_instance *i)
{
    const struct description *d = i->desc;
    char text[ADDRESS_TEXT_MAX];
    buf_puts(f->out, f->n_instances++ > 0 ? ",\n  " : "\n  ");
    buf_printf(f->out, "{\"name\": \"%s\", \"id\": \"%s\", \"address\": \"%s\", \"port\": %u", s->name, d->id,
               description_address(d, text), d->port);
    write_tags(f, s, d);
    write_meta(f, s, d);
    if (d->weight != 1)
        buf_printf(f->out, ", \"weight\": %u", d->weight);
    if (d->priority != 0)
        buf_printf(f->out, ", \"priority\": %u", d->priority);
    write_ports(f, d);
    write_regions(f, d);
    if (d->lease_ms != 0)
        buf_printf(f->out, ", \"lease\": \"%s\"", duration_format(d->lease_ms, text));
    write_checks(f, s, d);
    buf_puts(f->out, i->state == STATE_DRAINING ? ", \"draining\": true}" : "}");
}

static void begin(struct format_run *f)
{
    buf_putc(f->out, '{');
    if (f->options->backup != NULL)
        buf_printf(f->out, "\"backup\": %s,\n ", f->options->backup);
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
    .name = "services", .is_whole = true, .begin = begin, .service = service, .end = end};
