/* Writes an instance's attributes, such as tags and checks, as text and JSON, and parses the text. Operators read and
 * edit stores, so the format has only two escapes and the parser treats it as untrusted. */
#include "model/spec/spec_text.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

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

void spec_text_write(const struct instance_spec *d, struct buf *out)
{
    size_t start = out->len;
    if (d->is_by_admin)
        buf_puts(out, "author " AUTHOR_ADMIN);

    if (d->more == NULL)
        return;
    ATTRIBUTE_FOREACH (id) {
        const struct attribute *a = &attribute_table[id];
        if (a->member != 0) /* Stores save the weight and priority separately. */
            continue;
        size_t n = attribute_count(d, id);
        for (size_t i = 0; i < n; i++) {
            struct attribute_item item;
            attribute_get(d, id, i, &item);
            if (out->len > start)
                buf_putc(out, '\n');
            buf_puts(out, a->stored_as);
            buf_putc(out, ' ');
            if (item.key != NULL) {
                write_escaped(out, item.key);
                buf_puts(out, a->separator);
            }
            write_escaped(out, item.value);
        }
    }
}

/* ── parsing ── */

#define LINES_MAX 65536 /* Far more than any instance has. Each line takes 64 bytes of scratch memory. */

/* Makes each list large enough for one item from every line of `text`. Returns ERR_FORMAT if there are too many. */
static int reserve(struct spec_text *t, const char *text, struct err *e)
{
    size_t n = 1;
    for (const char *at = strchr(text, '\n'); at != NULL; at = strchr(at + 1, '\n'))
        n++;
    if (n > LINES_MAX)
        return err_set(e, ERR_FORMAT, "more than %d attributes", LINES_MAX);
    if (n <= t->cap)
        return 0;
    spec_text_fini(t);
    t->lists.tags = xmalloc(n * sizeof(char *));
    t->lists.checks = xmalloc(n * sizeof(char *));
    t->lists.meta = xmalloc(n * sizeof(*t->lists.meta));
    t->lists.ports = xmalloc(n * sizeof(*t->lists.ports));
    t->lists.region_addresses = xmalloc(n * sizeof(*t->lists.region_addresses));
    t->cap = n;
    return 0;
}

void spec_text_fini(struct spec_text *t)
{
    free(t->lists.tags);
    free(t->lists.checks);
    free(t->lists.meta);
    free(t->lists.ports);
    free(t->lists.region_addresses);
    *t = (struct spec_text){0};
}

/* Decodes the escapes `\\` and `\n` in place. Returns false for any other escape. */
static bool unescape(char *s)
{
    char *to = s;
    for (; *s != '\0'; s++) {
        if (*s != '\\') {
            *to++ = *s;
            continue;
        }
        s++;
        if (*s == 'n')
            *to++ = '\n';
        else if (*s == '\\')
            *to++ = '\\';
        else
            return false;
    }
    *to = '\0';
    return true;
}

/* Adds the attribute on one line to `in`, modifying the line. Returns false if the line is malformed. */
static bool read_line(struct spec_text *t, char *line, struct spec_input *in)
{
    char *value = line;
    const char *word = strsep(&value, " ");
    if (value == NULL)
        return false;
    if (!unescape(value))
        return false;

    ATTRIBUTE_FOREACH (id) {
        const struct attribute *a = &attribute_table[id];
        bool is_in_text = a->member == 0; /* Stores save the weight and priority separately. */
        if (!is_in_text || strcmp(word, a->stored_as) != 0)
            continue;

        const char *key = NULL;
        if (a->type == ATTR_MAP)
            key = strsep(&value, a->separator);
        if (value == NULL)
            return false;
        attribute_add(in, &t->lists, id, key, value);
        return true;
    }
    return false;
}

int spec_text_read(struct spec_text *t, char *text, struct spec_input *in, struct err *e)
{
    int rc = reserve(t, text, e);
    if (rc != 0)
        return rc;
    /* Clear the attributes that the text format holds. The weight and priority, which have a `member`, stay. */
    in->n_tags = in->n_checks = in->n_meta = in->n_ports = in->n_region_addresses = 0;
    ATTRIBUTE_FOREACH (id)
        if (!attribute_table[id].is_repeatable && attribute_table[id].member == 0)
            attribute_add(in, NULL, id, NULL, NULL);
    while (text != NULL && *text != '\0') {
        char *line = strsep(&text, "\n");
        if (!read_line(t, line, in))
            return err_set(e, ERR_FORMAT,
                           "invalid attribute \"%.64s\": expected a keyword such as tag, a space and a value", line);
    }
    return 0;
}

/* Writes the items of a repeatable attribute to an open array or map. The tags include the check tags. */
static void write_items(struct writer *w, const struct instance_spec *d, enum attribute_id id)
{
    size_t n = attribute_count_shown(d, id);
    for (size_t i = 0; i < n; i++) {
        struct attribute_item item;
        attribute_get(d, id, i, &item);
        if (item.key != NULL)
            writer_key(w, item.key);
        writer_text(w, NULL, item.value);
    }
}

void attribute_write(struct writer *w, const struct instance_spec *d, enum attribute_id id)
{
    const struct attribute *a = &attribute_table[id];
    switch (a->type) {
    case ATTR_MAP:
        writer_open_map(w, a->name);
        write_items(w, d, id);
        writer_close_map(w);
        break;
    case ATTR_LIST:
        writer_open_array(w, a->name);
        write_items(w, d, id);
        writer_close_array(w);
        break;
    case ATTR_FLAG:
        writer_bool(w, a->name, attribute_count(d, id) > 0);
        break;
    case ATTR_NUMBER:
        if (attribute_count(d, id) > 0)
            writer_number(w, a->name, attribute_number(d, id));
        else
            writer_null(w, a->name);
        break;
    case ATTR_STRING:
        writer_text(w, a->name, attribute_text(d, id));
        break;
    }
}
