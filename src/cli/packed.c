/* An item is its sort key, a NUL, and its value. A value is a byte with its type, followed by a string with a NUL, or
 * by a number in base 128, which is a list's length. A string that recurs, as the names of fields do, is stored once,
 * and takes two bytes wherever it appears. */
#include "cli/packed.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/xalloc.h"

#define N_TEXTS   4096
#define IS_COMMON 0x80 /* in the first byte of a value; the other 15 bits are an index into `texts` */
#define IS_MAP    0x40
#define HAS_MORE  0x80 /* in a byte of a number */

struct common_text {
    struct reply text;
    uint64_t candidate; /* the hash of the latest string for this slot, which gets it if it comes again */
};

static bool pack_common(struct packed_list *l, const struct reply *r)
{
    uint64_t hash = hash_bytes(r->text, r->len, 0);
    size_t index = hash % N_TEXTS;
    struct common_text *slot = &l->texts[index];
    if (slot->text.text == NULL && slot->candidate == hash)
        slot->text = (struct reply){.type = REPLY_TEXT, .text = xstrdup(r->text), .len = strlen(r->text)};
    slot->candidate = hash;
    if (slot->text.text == NULL || strcmp(slot->text.text, r->text) != 0)
        return false;
    buf_append(&l->scratch, (const uint8_t[]){(uint8_t)(IS_COMMON | index >> 8), (uint8_t)index}, 2);
    return true;
}

/* Returns the number of nodes. */
static size_t pack_value(struct packed_list *l, const struct reply *r)
{
    struct buf *out = &l->scratch;
    if (r->type == REPLY_TEXT && pack_common(l, r))
        return 1;
    buf_putc(out, (char)(r->type | (r->is_map ? IS_MAP : 0)));
    if (r->text != NULL) {
        buf_append(out, r->text, strlen(r->text) + 1);
        return 1;
    }

    uint64_t number = r->type == REPLY_LIST ? r->n : (uint64_t)r->number;
    for (; number >= HAS_MORE; number >>= 7)
        buf_putc(out, (char)(number | HAS_MORE));
    buf_putc(out, (char)number);
    size_t n_nodes = 1;
    for (size_t i = 0; i < r->n; i++)
        n_nodes += pack_value(l, &r->items[i]);
    return n_nodes;
}

/* Takes the nodes for a list's items from *unused. Returns the end of the value. */
static uint8_t *unpack_value(const struct packed_list *l, uint8_t *at, struct reply *out, struct reply **unused)
{
    uint8_t type = *at++;
    if ((type & IS_COMMON) != 0) {
        *out = l->texts[(type & ~IS_COMMON) << 8 | *at].text;
        return at + 1;
    }
    *out = (struct reply){.type = type & ~IS_MAP, .is_map = (type & IS_MAP) != 0};
    if (out->type == REPLY_TEXT || out->type == REPLY_ERROR) {
        out->text = (char *)at;
        out->len = strlen(out->text);
        return at + out->len + 1;
    }

    uint64_t number = 0;
    for (unsigned shift = 0; shift == 0 || (at[-1] & HAS_MORE) != 0; shift += 7)
        number |= (uint64_t)(*at++ & ~HAS_MORE) << shift;
    if (out->type != REPLY_LIST) {
        out->number = (int64_t)number;
        return at;
    }
    out->items = *unused;
    out->n = number;
    *unused += number;
    for (size_t i = 0; i < out->n; i++)
        at = unpack_value(l, at, &out->items[i], unused);
    return at;
}

/* Starts l->scratch with the sort key. Its separator sorts before any character of a name. */
static void pack_key(struct packed_list *l, const struct reply *item)
{
    static const char *const fields[] = {"name", "host", "service", "id"};
    buf_reset(&l->scratch);
    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        buf_puts(&l->scratch, reply_field_text(item, fields[i], ""));
        buf_putc(&l->scratch, i + 1 < ARRAY_LEN(fields) ? '\1' : '\0');
    }
}

void packed_replace(struct packed_list *l, size_t index, const struct reply *item)
{
    pack_key(l, item);
    size_t n_nodes = pack_value(l, item);
    l->items[index] = memcpy(xrealloc(l->items[index], l->scratch.len), l->scratch.data, l->scratch.len);
    if (n_nodes > l->n_nodes) {
        l->nodes = xreallocarray(l->nodes, n_nodes, sizeof(*l->nodes));
        l->n_nodes = n_nodes;
    }
}

void packed_add(struct packed_list *l, const struct reply *item)
{
    if (l->texts == NULL)
        l->texts = xcalloc(N_TEXTS, sizeof(*l->texts));
    l->items = array_reserve(l->items, sizeof(*l->items), l->n, &l->cap, 64);
    l->items[l->n] = NULL;
    packed_replace(l, l->n++, item);
}

void packed_add_all(struct packed_list *l, struct pager *items)
{
    for (const struct reply *item; (item = pager_next(items)) != NULL;)
        packed_add(l, item);
}

const struct reply *packed_get(const struct packed_list *l, size_t index)
{
    struct reply *unused = l->nodes + 1;
    unpack_value(l, (uint8_t *)strchr(l->items[index], '\0') + 1, l->nodes, &unused);
    return l->nodes;
}

static int compare_keys(const void *a, const void *b)
{
    return strcasecmp(*(char *const *)a, *(char *const *)b);
}

void packed_sort(struct packed_list *l)
{
    if (l->n > 1)
        qsort(l->items, l->n, sizeof(*l->items), compare_keys);
}

void packed_drop_repeats(struct packed_list *l)
{
    size_t n_kept = 0;
    for (size_t i = 0; i < l->n; i++)
        if (n_kept > 0 && compare_keys(&l->items[n_kept - 1], &l->items[i]) == 0)
            free(l->items[i]);
        else
            l->items[n_kept++] = l->items[i];
    l->n = n_kept;
}

size_t packed_find(struct packed_list *l, const struct reply *item)
{
    pack_key(l, item);
    const char *key = (const char *)l->scratch.data;
    char **found = l->n > 0 ? bsearch(&key, l->items, l->n, sizeof(*l->items), compare_keys) : NULL;
    return found != NULL ? (size_t)(found - l->items) : l->n;
}

void packed_fini(struct packed_list *l)
{
    for (size_t i = 0; l->texts != NULL && i < N_TEXTS; i++)
        free(l->texts[i].text.text);
    array_free_texts(l->items, l->n);
    free(l->texts);
    free(l->nodes);
    buf_fini(&l->scratch);
}
