/* Key lookup and scalar conversion for the field tables. Nothing here is specific to services or checks. */
#include "servicefile/field.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "base/must.h"
#include "base/text/nearest.h"
#include "spec/attribute.h"

#define NS_PER_MS 1000000

int decoder_nomem(struct decoder *d)
{
    return err_set(d->text.err, ERR_NOMEM, "out of memory");
}

int decoder_copy(struct decoder *d, const char *text, const char **out)
{
    *out = arena_copy(&d->arena, text, strlen(text));
    return *out != NULL ? 0 : decoder_nomem(d);
}

/* ── scalars ── */

static int parse_string(struct decoder *d, struct field_value *v)
{
    v->text = json_string_value(v->pos.value);
    return v->text != NULL ? 0 : decoder_error(d, &v->pos, "expected a string");
}

static int parse_number(struct decoder *d, struct field_value *v)
{
    char text[sizeof("-9223372036854775808")];
    if (json_is_string(v->pos.value))
        return parse_string(d, v);
    if (!json_is_integer(v->pos.value))
        return decoder_error(d, &v->pos, "expected a whole number");
    snprintf(text, sizeof(text), "%" JSON_INTEGER_FORMAT, json_integer_value(v->pos.value));
    return decoder_copy(d, text, &v->text);
}

static int parse_duration(struct decoder *d, struct field_value *v)
{
    char text[DURATION_TEXT_MAX];
    json_int_t ns = json_integer_value(v->pos.value);
    if (d->is_lenient && json_is_integer(v->pos.value))
        v->ms = ns > 0 ? (uint64_t)ns / NS_PER_MS : 0;
    else if (parse_string(d, v) != 0)
        return ERR_BADARG;
    else if (duration_parse_compound(v->text, &v->ms) != 0)
        return decoder_error(d, &v->pos, "invalid duration \"%.32s\" (examples: 500ms, 10s, 1m30s)", v->text);
    return decoder_copy(d, duration_format(v->ms, text), &v->text);
}

int field_parse(struct decoder *d, enum field_type type, struct field_value *v)
{
    switch (type) {
    case FIELD_NUMBER:
        return parse_number(d, v);
    case FIELD_DURATION:
        return parse_duration(d, v);
    case FIELD_FLAG:
        v->text = json_is_true(v->pos.value) ? ATTRIBUTE_FLAG_SET : NULL;
        return json_is_boolean(v->pos.value) ? 0 : decoder_error(d, &v->pos, "expected true or false");
    default:
        return parse_string(d, v);
    }
}

/* ── objects ── */

bool field_key_equals(const char *a, const char *b)
{
    for (;; a++, b++) {
        while (*a == '_')
            a++;
        while (*b == '_')
            b++;
        if (*a == '\0' || tolower((unsigned char)*a) != tolower((unsigned char)*b))
            return *a == *b;
    }
}

static const struct field *find_field(const struct field_table *table, const char *key)
{
    for (size_t i = 0; i < table->n_rows; i++)
        if (field_key_equals(table->rows[i].key, key))
            return &table->rows[i];
    return NULL;
}

static bool is_supported(const struct field *f)
{
    return f->type != FIELD_IGNORED && f->type != FIELD_REJECTED;
}

static int unknown_key_error(struct decoder *d, const struct json_pos *p, const struct field_table *table)
{
    struct nearest n;
    nearest_init(&n, p->key);
    for (size_t i = 0; i < table->n_rows; i++)
        if (is_supported(&table->rows[i]))
            nearest_offer(&n, table->rows[i].key);
    if (nearest_best(&n) != NULL)
        return decoder_error(d, p, "unknown key in %s; did you mean \"%s\"?", table->name, nearest_best(&n));
    return decoder_error(d, p, "unknown key in %s; see rollcall-services(5)", table->name);
}

void field_warn_ignored(struct decoder *d, const struct field_value *v)
{
    for (size_t i = 0; i < d->n_warned; i++)
        if (d->warned[i] == v->field)
            return;
    if (d->n_warned < FIELDS_MAX)
        d->warned[d->n_warned++] = v->field;
    json_pos_warn(&d->text, &v->pos, "\"%s\" is not supported and is ignored", v->pos.key);
}

bool field_is_blank(const struct json_pos *p)
{
    for (void *at = json_object_iter(p->value); at != NULL; at = json_object_iter_next(p->value, at))
        if (!field_is_blank(&(struct json_pos){.value = json_object_iter_value(at)}))
            return false;
    return json_is_object(p->value) || json_pos_is_empty(p);
}

static bool is_set(const struct decoder *d, const struct field *f, const struct json_pos *p)
{
    const char *text = json_string_value(p->value);
    if (json_is_null(p->value) || (text != NULL && f->fallback != NULL && strcmp(text, f->fallback) == 0))
        return false;
    /* In a file, "services": "" must be an error, or a broken template would remove all instances. */
    bool is_string = text != NULL && (f->type == FIELD_STRING || f->type == FIELD_DURATION);
    bool is_number = json_is_number(p->value) && (f->type == FIELD_NUMBER || f->type == FIELD_ANY);
    if (is_supported(f) && (d->is_lenient ? is_number : !is_string))
        return true;
    return f->type == FIELD_REJECTED ? !field_is_blank(p) : !json_pos_is_empty(p);
}

static int decode_field(struct decoder *d, const struct field *f, const struct json_pos *p, void *target)
{
    struct field_value v = {.field = f, .pos = *p};
    if (f->type == FIELD_REJECTED)
        return decoder_error(d, p, "%s", f->hint);
    if (!is_supported(f)) {
        field_warn_ignored(d, &v);
        return 0;
    }
    if (f->type == FIELD_OBJECT)
        return json_is_object(p->value) ? fields_decode(d, p, f->members, target)
                                        : decoder_error(d, p, "expected %s", f->hint);
    if (f->type == FIELD_ANY)
        return f->store(d, &v, target);
    int rc = field_parse(d, f->type, &v);
    if (rc != 0 || v.text == NULL)
        return rc;
    if (f->store != NULL)
        return f->store(d, &v, target);
    memcpy((char *)target + f->arg, &v, sizeof(v));
    return 0;
}

int fields_decode(struct decoder *d, const struct json_pos *object, const struct field_table *table, void *target)
{
    bool seen[FIELDS_MAX] = {false};
    int rc = 0;
    must(table->n_rows <= FIELDS_MAX);
    struct json_pos_iter w = json_pos_iter(object);
    for (struct json_pos p; rc == 0 && json_pos_next(&w, &p);) {
        const struct field *f = find_field(table, p.key);
        if (f == NULL && d->skips_unknown != NULL && d->skips_unknown(d, &p))
            continue;
        if (d->is_lenient && (f == NULL ? field_is_blank(&p) : seen[f - table->rows] || !is_set(d, f, &p)))
            continue;
        if (f == NULL)
            return unknown_key_error(d, &p, table);
        if (seen[f - table->rows])
            return decoder_error(d, &p, "duplicate key: equivalent to \"%s\"", f->key);
        seen[f - table->rows] = true;
        rc = is_set(d, f, &p) ? decode_field(d, f, &p, target) : 0;
    }
    return rc;
}
