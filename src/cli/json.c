/* Converts protocol replies to JSON; see json.h. */
#include "cli/json.h"

#include <string.h>

struct json json_line(struct buf *out)
{
    struct json j = json_begin(out, false);
    json_open(&j, NULL, '{');
    return j;
}

void json_line_end(struct json *j)
{
    json_close(j, '}');
    buf_putc(j->out, '\n');
}

void json_value(struct json *j, const struct reply *r)
{
    switch (r->type) {
    case REPLY_NULL:
        json_text(j, NULL, NULL);
        break;
    case REPLY_TEXT:
    case REPLY_ERROR:
        json_text(j, NULL, r->text);
        break;
    case REPLY_NUMBER:
        json_int(j, NULL, r->number);
        break;
    case REPLY_LIST:
        json_open(j, NULL, '[');
        for (size_t i = 0; i < r->n; i++)
            json_value(j, &r->items[i]);
        json_close(j, ']');
        break;
    }
}

static void write_port(struct json *j, const struct reply *port)
{
    static const char *const names[] = {"name", "number", "protocol"};
    json_open(j, NULL, '{');
    for (size_t i = 0; i < port->n && i < 3; i++) {
        json_name(j, names[i]);
        json_value(j, &port->items[i]);
    }
    json_close(j, '}');
}

static void write_each(struct json *j, const struct reply *list, void (*write)(struct json *, const struct reply *))
{
    json_open(j, NULL, '[');
    for (size_t i = 0; i < list->n; i++)
        write(j, &list->items[i]);
    json_close(j, ']');
}

static void write_fields(struct json *j, const struct reply *map)
{
    json_open(j, NULL, '{');
    for (size_t i = 0; i + 1 < map->n; i += 2) {
        const struct reply *name = &map->items[i], *value = &map->items[i + 1];
        if (name->type != REPLY_TEXT)
            continue;
        json_name(j, name->text);
        if (value->type == REPLY_LIST &&
            (strcmp(name->text, "meta") == 0 || strcmp(name->text, "region_addresses") == 0))
            write_fields(j, value);
        else if (value->type == REPLY_LIST && strcmp(name->text, "checks") == 0)
            write_each(j, value, write_fields);
        else if (value->type == REPLY_LIST && strcmp(name->text, "ports") == 0)
            write_each(j, value, write_port);
        else
            json_value(j, value);
    }
    json_close(j, '}');
}

void json_fields(struct buf *out, const struct reply *map)
{
    struct json j = json_begin(out, false);
    write_fields(&j, map);
}

void json_list(struct buf *out, const struct reply *list)
{
    buf_putc(out, '[');
    for (size_t i = 0; i < list->n; i++) {
        buf_puts(out, i > 0 ? ",\n " : "");
        json_fields(out, &list->items[i]);
    }
    buf_puts(out, "]\n");
}
