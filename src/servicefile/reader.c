/* The parts of reading a service file that know nothing of services: memory, objects by tables of keys, and values.
 *
 * What can go wrong: an unknown key (the nearest right one is named), a key given twice in two spellings, a value of
 * another type than its key wants. */
#include "servicefile/reader.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/duration.h"
#include "base/must.h"
#include "base/nearest.h"

#define KEY_MAX 63

/* ── memory ── */

int reader_nomem(struct service_reader *r)
{
    return err_set(r->text.err, ERR_NOMEM, "out of memory");
}

/* ── objects ── */

/* Lower case and without '_'. Returns false if it is longer than any key. */
static bool fold_key(const char *key, char out[KEY_MAX + 1])
{
    size_t len = 0;
    for (; *key != '\0' && len < KEY_MAX; key++)
        if (*key != '_')
            out[len++] = *key >= 'A' && *key <= 'Z' ? (char)(*key - 'A' + 'a') : *key;
    out[len] = '\0';
    return *key == '\0';
}

static const struct field *field_find(const struct field_table *table, const char *key)
{
    char given[KEY_MAX + 1], known[KEY_MAX + 1];
    if (!fold_key(key, given))
        return NULL;
    for (const struct field *f = table->rows; f->key != NULL; f++)
        if (fold_key(f->key, known) && strcmp(given, known) == 0)
            return f;
    return NULL;
}

static int refuse_unknown(struct service_reader *r, const struct place *p, const struct field_table *table)
{
    struct nearest n;
    nearest_init(&n, p->key);
    for (const struct field *f = table->rows; f->key != NULL; f++)
        if (f->read != NULL)
            nearest_offer(&n, f->key);
    if (nearest_best(&n) != NULL)
        return place_refuse(&r->text, p, ERR_BADARG, "unknown key of %s; did you mean \"%s\"?", table->what,
                            nearest_best(&n));
    return place_refuse(&r->text, p, ERR_BADARG, "unknown key of %s; rollcall-services(5) has all of them",
                        table->what);
}

static int field_read(struct service_reader *r, const struct place *p, const struct field_table *table,
                      const struct field *f, void *into)
{
    uint64_t bit = UINT64_C(1) << (f - table->rows);
    if (f->read != NULL)
        return f->read(r, p, into);
    if (f->refusal != NULL)
        return place_refuse(&r->text, p, ERR_BADARG, "%s", f->refusal);
    if ((r->warned[table->number] & bit) == 0)
        place_warn(&r->text, p, "\"%s\" means nothing here and is ignored", p->key);
    r->warned[table->number] |= bit;
    return 0;
}

/* What can be left out may also be null; what is not taken may be there with nothing in it. */
static bool is_set(const struct place *p, const struct field *f)
{
    return f->read != NULL ? !json_is_null(p->value) : !place_is_empty(p);
}

int fields_read(struct service_reader *r, const struct place *object, const struct field_table *table, void *into)
{
    uint64_t seen = 0;
    struct place_walk w = place_walk(object);
    for (struct place p; place_next(&w, &p);) {
        const struct field *f = field_find(table, p.key);
        if (f == NULL)
            return refuse_unknown(r, &p, table);
        uint64_t bit = UINT64_C(1) << (f - table->rows);
        must(f - table->rows < FIELDS_MAX);
        if ((seen & bit) != 0)
            return place_refuse(&r->text, &p, ERR_BADARG, "given twice; it is the same key as \"%s\"", f->key);
        seen |= bit;
        int rc = is_set(&p, f) ? field_read(r, &p, table, f, into) : 0;
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* ── values ── */

int reader_text(struct service_reader *r, const struct place *p, const char **out)
{
    if (!json_is_string(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "a text in quotes is expected");
    *out = json_string_value(p->value);
    return 0;
}

int reader_number(struct service_reader *r, const struct place *p, const char **out)
{
    if (json_is_string(p->value))
        return reader_text(r, p, out);
    if (!json_is_integer(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "a whole number is expected");
    char *text = arena_zalloc(&r->arena, 24);
    if (text == NULL)
        return reader_nomem(r);
    snprintf(text, 24, "%" JSON_INTEGER_FORMAT, json_integer_value(p->value));
    *out = text;
    return 0;
}

int reader_bool(struct service_reader *r, const struct place *p, bool *out)
{
    if (!json_is_boolean(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "true or false is expected");
    *out = json_is_true(p->value);
    return 0;
}

int reader_duration(struct service_reader *r, const struct place *p, uint64_t *ms)
{
    const char *text = "";
    int rc = reader_text(r, p, &text);
    if (rc == 0 && duration_parse_sum(text, ms) != 0)
        return place_refuse(&r->text, p, ERR_BADARG,
                            "\"%.32s\" is no duration; \"500ms\", \"10s\" or \"1m30s\" are some", text);
    return rc;
}
