/* Lines of text for what few instances have. They are read by people who open a store, too: so words, and no encoding
 * beyond two escapes.
 *
 * What can go wrong: the text is foreign bytes, whoever wrote the file. A line that is none of ours is an error that
 * names it. */
#include "registry/description_text.h"

#include <stdlib.h>
#include <string.h>

static void write_escaped(struct buf *out, const char *s)
{
    for (; *s != '\0'; s++)
        if (*s == '\n')
            buf_puts(out, "\\n");
        else if (*s == '\\')
            buf_puts(out, "\\\\");
        else
            buf_putc(out, *s);
}

/* `word` and a blank, on a line of its own. */
static void begin_line(struct buf *out, size_t start, const char *word)
{
    if (out->len > start)
        buf_putc(out, '\n');
    buf_puts(out, word);
    buf_putc(out, ' ');
}

void description_text_write(const struct description *d, struct buf *out)
{
    size_t start = out->len;
    for (size_t i = 0; i < d->n_tags; i++) {
        begin_line(out, start, "tag");
        write_escaped(out, d->more->tags[i]);
    }
    for (size_t i = 0; i < d->n_meta; i++) {
        begin_line(out, start, "meta");
        write_escaped(out, d->more->meta[i].key);
        buf_putc(out, '=');
        write_escaped(out, d->more->meta[i].value);
    }
    for (size_t i = 0; i < d->n_ports; i++) {
        const struct named_port *p = &d->more->ports[i];
        begin_line(out, start, "port");
        buf_printf(out, "%s %u/%s", p->name, p->number, p->is_udp ? "udp" : "tcp");
    }
    for (size_t i = 0; i < d->n_checks; i++) {
        begin_line(out, start, "check");
        write_escaped(out, d->more->checks[i].text);
    }
    const struct description_regions *r = description_regions(d);
    if (r->name != NULL) {
        begin_line(out, start, "region");
        buf_puts(out, r->name);
    }
    for (size_t i = 0; i < r->n_addresses; i++) {
        const struct region_address *a = &r->addresses[i];
        char address[ADDRESS_TEXT_MAX];
        begin_line(out, start, "addr");
        buf_printf(out, "%s %s", a->region, region_address_text(a, address));
    }
}

/* ── reading ── */

static int reserve(struct description_text *t, const char *text)
{
    size_t n = 1;
    for (const char *at = text; (at = strchr(at, '\n')) != NULL; at++)
        n++;
    if (n <= t->cap)
        return 0;
    description_text_fini(t);
    t->tags = malloc(n * sizeof(char *));
    t->checks = malloc(n * sizeof(char *));
    t->meta = malloc(n * sizeof(*t->meta));
    t->ports = malloc(n * sizeof(*t->ports));
    t->region_addresses = malloc(n * sizeof(*t->region_addresses));
    if (t->tags == NULL || t->checks == NULL || t->meta == NULL || t->ports == NULL || t->region_addresses == NULL)
        return ERR_NOMEM;
    t->cap = n;
    return 0;
}

void description_text_fini(struct description_text *t)
{
    free(t->tags);
    free(t->checks);
    free(t->meta);
    free(t->ports);
    free(t->region_addresses);
    *t = (struct description_text){0};
}

/* In place. False if a backslash stands before anything else than what it is written before. */
static bool unescape(char *s)
{
    char *to = s;
    for (; *s != '\0'; s++) {
        if (*s == '\\') {
            s++;
            if (*s != 'n' && *s != '\\')
                return false;
            *to++ = *s == 'n' ? '\n' : '\\';
        } else {
            *to++ = *s;
        }
    }
    *to = '\0';
    return true;
}

/* The part behind `separator`, which ends the part before; NULL if there is none. */
static char *split(char *s, char separator)
{
    char *at = strchr(s, separator);
    if (at != NULL)
        *at++ = '\0';
    return at;
}

static bool read_line(struct description_text *t, char *line, struct description_input *in)
{
    char *value = split(line, ' '), *second;
    if (value == NULL || !unescape(value))
        return false;
    if (strcmp(line, "tag") == 0)
        t->tags[in->n_tags++] = value;
    else if (strcmp(line, "check") == 0)
        t->checks[in->n_checks++] = value;
    else if (strcmp(line, "meta") == 0 && (second = split(value, '=')) != NULL)
        t->meta[in->n_meta++] = (struct meta){.key = value, .value = second};
    else if (strcmp(line, "port") == 0 && (second = split(value, ' ')) != NULL)
        t->ports[in->n_ports++] = (struct port_input){.name = value, .number = second};
    else if (strcmp(line, "region") == 0)
        in->region = value;
    else if (strcmp(line, "addr") == 0 && (second = split(value, ' ')) != NULL)
        t->region_addresses[in->n_region_addresses++] = (struct region_input){.region = value, .address = second};
    else
        return false;
    return true;
}

int description_text_read(struct description_text *t, char *text, struct description_input *in, struct err *e)
{
    int rc = reserve(t, text);
    if (rc != 0)
        return err_set(e, rc, "out of memory");
    in->n_tags = in->n_checks = in->n_meta = in->n_ports = in->n_region_addresses = 0;
    in->region = NULL;
    in->tags = t->tags;
    in->checks = t->checks;
    in->meta = t->meta;
    in->ports = t->ports;
    in->region_addresses = t->region_addresses;
    while (text != NULL && *text != '\0') {
        char *line = text;
        text = split(text, '\n');
        if (!read_line(t, line, in))
            return err_set(e, ERR_FORMAT,
                           "\"%.64s\": tag, meta, port, check, region or addr, a blank and its value are expected",
                           line);
    }
    return 0;
}

void description_json(struct json *j, const struct description *d)
{
    json_open(j, "tags", '[');
    for (uint16_t i = 0; i < d->n_tags; i++)
        json_text(j, NULL, d->more->tags[i]);
    json_close(j, ']');
    json_open(j, "meta", '{');
    for (uint16_t i = 0; i < d->n_meta; i++)
        json_text_named(j, d->more->meta[i].key, d->more->meta[i].value);
    json_close(j, '}');
}
