/* Sums and prints the nodes' rankings of DNS queries, for `rollcall queries --top`. A reply has at most 100 rows per
 * ranking, so a linear search finds the row to add to. */
#include "cli/queries/rankings.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/xalloc.h"
#include "cli/json.h"
#include "client/cmdline/screen.h"

static const struct {
    const char *field; /* of the reply */
    const char *key;   /* the field of a row that identifies it */
    const char *header;
} kinds[RANKINGS_KINDS] = {
    {"names", "name", "NAME"}, {"clients", "client", "CLIENT"}, {"nxdomains", "name", "NXDOMAIN"}};

static void truncate_list(struct rankings_list *list, size_t n)
{
    for (; list->n > n; list->n--)
        free(list->rows[list->n - 1].key);
}

void rankings_fini(struct rankings *r)
{
    for (size_t kind = 0; kind < RANKINGS_KINDS; kind++) {
        truncate_list(&r->lists[kind], 0);
        free(r->lists[kind].rows);
    }
}

static void add_count(struct rankings_list *list, const char *key, int64_t count)
{
    for (size_t i = 0; i < list->n; i++) {
        if (strcmp(list->rows[i].key, key) == 0) {
            list->rows[i].count += count;
            return;
        }
    }
    list->rows = array_reserve(list->rows, sizeof(*list->rows), list->n, &list->cap, 128);
    list->rows[list->n++] = (struct rankings_row){.key = xstrdup(key), .count = count};
}

void rankings_add(struct rankings *r, const struct reply *reply)
{
    r->total += reply_field_number(reply, "total", 0);
    r->dropped += reply_field_number(reply, "dropped", 0);
    for (size_t kind = 0; kind < RANKINGS_KINDS; kind++) {
        const struct reply *rows = reply_field_list(reply, kinds[kind].field);
        for (size_t i = 0; i < rows->n; i++) {
            const char *key = reply_field_text(&rows->items[i], kinds[kind].key, "");
            add_count(&r->lists[kind], key, reply_field_number(&rows->items[i], "count", 0));
        }
    }
}

/* Orders by descending count, and then by key. */
static int compare_counts(const void *a, const void *b)
{
    const struct rankings_row *x = a, *y = b;
    if (x->count == y->count)
        return strcmp(x->key, y->key);
    return x->count > y->count ? -1 : 1;
}

void rankings_finish(struct rankings *r, size_t n_rows)
{
    for (size_t kind = 0; kind < RANKINGS_KINDS; kind++) {
        struct rankings_list *list = &r->lists[kind];
        if (list->n == 0)
            continue;
        qsort(list->rows, list->n, sizeof(*list->rows), compare_counts);
        truncate_list(list, n_rows);
    }
}

void rankings_write_text(const struct rankings *r, struct buf *out)
{
    buf_printf(out, "queries: %lld\n", (long long)r->total);
    for (size_t kind = 0; kind < RANKINGS_KINDS; kind++) {
        const struct rankings_list *list = &r->lists[kind];
        buf_printf(out, "\n%10s  %s\n", "COUNT", kinds[kind].header);
        for (size_t i = 0; i < list->n; i++) {
            buf_printf(out, "%10lld  ", (long long)list->rows[i].count);
            screen_text(out, list->rows[i].key);
            buf_putc(out, '\n');
        }
    }
}

void rankings_write_json(const struct rankings *r, struct buf *out)
{
    struct json j = json_line(out);
    json_int(&j, "total", r->total);
    json_int(&j, "dropped", r->dropped);
    for (size_t kind = 0; kind < RANKINGS_KINDS; kind++) {
        const struct rankings_list *list = &r->lists[kind];
        json_open(&j, kinds[kind].field, '[');
        for (size_t i = 0; i < list->n; i++) {
            json_open(&j, NULL, '{');
            json_text(&j, kinds[kind].key, list->rows[i].key);
            json_int(&j, "count", list->rows[i].count);
            json_close(&j, '}');
        }
        json_close(&j, ']');
    }
    json_line_end(&j);
}
