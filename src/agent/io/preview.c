#include "agent/io/preview.h"

#include <stdlib.h>
#include <string.h>

#include "base/json.h"
#include "client/cmdline/screen.h"

static int compare_items(const void *a, const void *b)
{
    const struct manifest_item *x = a;
    const struct manifest_item *y = b;
    int order = strcmp(x->service, y->service);
    if (order != 0)
        return order;
    return strcmp(x->spec->id, y->spec->id);
}

/* Writes the tags, metadata or ports of an instance. */
static void write_values(struct json *j, const struct instance_spec *d, enum attribute_id id)
{
    bool is_map = attribute_table[id].type == ATTR_MAP;
    json_open(j, attribute_table[id].name, is_map ? '{' : '[');
    for (size_t i = 0; i < attribute_count(d, id); i++) {
        struct attribute_item item;
        attribute_get(d, id, i, &item);
        if (is_map)
            json_name(j, item.key);
        json_text(j, NULL, item.value);
    }
    json_close(j, is_map ? '}' : ']');
}

static void write_json(const struct manifest_item *item, struct buf *out)
{
    char text[CHECK_SPEC_TEXT_MAX];
    const struct instance_spec *d = item->spec;
    struct json j = json_begin(out, false);
    json_open(&j, NULL, '{');
    json_text(&j, "service", item->service);
    json_text(&j, "id", d->id);
    json_text(&j, "address", spec_address(d, text));
    json_uint(&j, "port", d->port);
    json_uint(&j, "weight", d->weight);
    json_uint(&j, "priority", d->priority);
    write_values(&j, d, ATTRIBUTE_TAG);
    write_values(&j, d, ATTRIBUTE_META);
    write_values(&j, d, ATTRIBUTE_PORT);
    json_open(&j, "checks", '[');
    for (size_t k = 0; k < d->n_checks; k++)
        json_text(&j, NULL, check_redact(&d->more->checks[k], text));
    json_close(&j, ']');
    json_text(&j, "source", attribute_text(d, ATTRIBUTE_SOURCE));
    json_close(&j, '}');
}

/* Adds `text` as a cell, or "-" if it is empty, and resets it. */
static void add_cell(struct screen_table *t, struct buf *text)
{
    screen_cell(t, text->len > 0 ? buf_cstr(text) : "-");
    buf_reset(text);
}

static void write_row(struct screen_table *t, const struct manifest_item *item)
{
    char address[ADDRESS_TEXT_MAX], check[CHECK_SPEC_TEXT_MAX];
    const struct instance_spec *d = item->spec;
    struct buf text = {0};
    screen_cell(t, item->service);
    screen_cell(t, d->id);
    screen_endpoint(&text, spec_address(d, address), d->port);
    add_cell(t, &text);
    for (size_t k = 0; k < d->n_tags; k++)
        buf_printf(&text, "%s%s", k > 0 ? "," : "", d->more->tags[k]);
    add_cell(t, &text);
    for (size_t k = 0; k < d->n_checks; k++)
        buf_printf(&text, "%s%s", k > 0 ? ", " : "", check_redact(&d->more->checks[k], check));
    add_cell(t, &text);
    screen_cell(t, attribute_text(d, ATTRIBUTE_SOURCE));
    buf_fini(&text);
}

void preview_write(struct manifest *m, bool is_json, struct buf *out)
{
    qsort(m->items, m->n, sizeof(m->items[0]), compare_items);
    if (is_json) {
        buf_putc(out, '[');
        for (size_t i = 0; i < m->n; i++) {
            buf_puts(out, i > 0 ? ",\n" : "\n");
            write_json(&m->items[i], out);
        }
        buf_puts(out, m->n > 0 ? "\n]\n" : "]\n");
        return;
    }

    if (m->n == 0) {
        buf_puts(out, "The agent would register nothing.\n");
        return;
    }
    struct screen_table t;
    screen_table_begin(&t, (const char *const[]){"SERVICE", "ID", "ADDRESS", "TAGS", "CHECKS", "SOURCE", NULL}, false);
    for (size_t i = 0; i < m->n; i++)
        write_row(&t, &m->items[i]);
    screen_table_end(&t, out);
}
