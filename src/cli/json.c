#include "cli/json.h"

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

void json_members(struct json *j, const struct reply *map)
{
    for (size_t i = 0; i + 1 < map->n; i += 2) {
        const struct reply *key = &map->items[i];
        if (key->type != REPLY_TEXT)
            continue;
        json_name(j, key->text);
        json_value(j, &map->items[i + 1]);
    }
}

static void write_object(struct json *j, const struct reply *map)
{
    json_open(j, NULL, '{');
    json_members(j, map);
    json_close(j, '}');
}

void json_items(struct json *j, const char *key, const struct reply *list)
{
    json_open(j, key, '[');
    for (size_t i = 0; i < list->n; i++)
        json_value(j, &list->items[i]);
    json_close(j, ']');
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
    case REPLY_BOOL:
        json_bool(j, NULL, r->number != 0);
        break;
    case REPLY_LIST:
        if (r->is_map)
            write_object(j, r);
        else
            json_items(j, NULL, r);
        break;
    }
}

static void write_document(struct buf *out, const struct reply *r)
{
    struct json j = json_begin(out, false);
    json_value(&j, r);
}

void json_value_line(struct buf *out, const struct reply *r)
{
    write_document(out, r);
    buf_putc(out, '\n');
}

void json_list_item(struct buf *out, size_t index, const struct reply *item)
{
    if (index > 0)
        buf_puts(out, ",\n ");
    write_document(out, item);
}

void json_list(struct buf *out, const struct reply *list)
{
    buf_putc(out, '[');
    for (size_t i = 0; i < list->n; i++)
        json_list_item(out, i, &list->items[i]);
    buf_puts(out, "]\n");
}
