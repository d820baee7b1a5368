/* Lists the output formats of `rollcall export`, and provides the helpers that they share. */
#include <arpa/inet.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/text/ascii.h"
#include "base/text/utf8.h"
#include "cli/export/format.h"

const struct format format_nftables = {.name = "nftables"};

const struct format *const format_table[] = {
    &format_services, &format_hosts, &format_zone,     &format_prometheus,
    &format_haproxy,  &format_nginx, &format_nftables, NULL,
};

const struct format *format_find(const char *name)
{
    for (size_t i = 0; format_table[i] != NULL; i++)
        if (strcmp(format_table[i]->name, name) == 0)
            return format_table[i];
    return NULL;
}

unsigned format_records(const struct format_run *f, const struct catalog_instance *i, size_t name)
{
    if (f->options->is_all)
        return CATALOG_ALL_RECORDS;
    return i->records[name] & CATALOG_ALL_RECORDS;
}

void format_warn(struct format_run *f, const char *fmt, ...)
{
    char line[FORMAT_TEXT_MAX];
    va_list args;
    va_start(args, fmt);
    vsnprintf(line, sizeof(line), fmt, args);
    va_end(args);
    buf_puts(f->warnings, line);
    buf_putc(f->warnings, '\n');
}

void format_begin_json_instance(struct format_run *f)
{
    if (f->spill != NULL)
        f->spill(f);
    if (f->n_instances > 0)
        buf_putc(f->out, ',');
    buf_puts(f->out, "\n  ");
    f->n_instances++;
}

uint16_t format_port(const struct instance_spec *spec, const char *name)
{
    uint16_t found = 0;
    if (name == NULL)
        return spec->port;
    for (size_t i = 0; i < spec->n_ports; i++) {
        const struct named_port *p = &spec->more->ports[i];
        if (strcasecmp(p->name, name) == 0 && (found == 0 || !p->is_udp))
            found = p->number;
    }
    return found;
}

char *format_v4(const struct instance_spec *spec, char out[ADDRESS_TEXT_MAX])
{
    if (!spec->has_v4)
        return NULL;
    inet_ntop(AF_INET, spec->v4, out, ADDRESS_TEXT_MAX);
    return out;
}

char *format_v6(const struct instance_spec *spec, char out[ADDRESS_TEXT_MAX])
{
    if (!spec->has_v6)
        return NULL;
    inet_ntop(AF_INET6, spec->more->v6, out, ADDRESS_TEXT_MAX);
    return out;
}

char *format_endpoint(const struct instance_spec *spec, uint16_t port, char out[FORMAT_ENDPOINT_MAX])
{
    char address[ADDRESS_TEXT_MAX];
    if (format_v4(spec, address) != NULL)
        snprintf(out, FORMAT_ENDPOINT_MAX, "%s:%u", address, port);
    else
        snprintf(out, FORMAT_ENDPOINT_MAX, "[%s]:%u", format_v6(spec, address), port);
    return out;
}

bool format_is_utf8(const char *text)
{
    const char *end = text + strlen(text);
    while (text < end) {
        size_t len = utf8_char_len((const uint8_t *)text, (size_t)(end - text));
        if (len == 0)
            return false;
        text += len;
    }
    return true;
}

char *format_lower(const char *name, char out[FORMAT_TEXT_MAX])
{
    size_t len = 0;
    for (; name[len] != '\0' && len + 1 < FORMAT_TEXT_MAX; len++)
        out[len] = ascii_to_lower(name[len]);
    out[len] = '\0';
    return out;
}
