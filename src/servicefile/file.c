/* Reading service files.
 *
 * The happy path: JSON (servicefile/json_pos.c), then a walk over the forms; each instance that they have is read by
 * instance.c. What can go wrong here: the text is no JSON, a form is none, two of them name the same instance.
 */
#include "servicefile/file.h"

#include <stdlib.h>
#include <string.h>

#include "servicefile/reader.h"

/* ── the forms ── */

static int read_service(struct service_reader *r, const struct place *p, void *into)
{
    if (!json_is_object(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "an object is expected; \"services\" takes a list");
    return reader_object(r, p, NULL);
}

static int read_named(struct service_reader *r, const struct place *p)
{
    struct err why;
    if (service_name_check(p->key, &why) != 0)
        return place_refuse(&r->text, p, why.code, "%s", why.text);
    if (!json_is_array(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "a list of its instances is expected, as [\"10.0.0.5:8080\"]");
    int rc = 0;
    struct place_walk w = place_walk(p);
    for (struct place one; rc == 0 && place_next(&w, &one);)
        if (json_is_string(one.value))
            rc = reader_pair(r, &one, p->key);
        else if (json_is_object(one.value))
            rc = reader_object(r, &one, p->key);
        else
            rc = place_refuse(&r->text, &one, ERR_BADARG, "\"ADDRESS:PORT\" or an object is expected");
    return rc;
}

static int read_services(struct service_reader *r, const struct place *p, void *into)
{
    if (!json_is_array(p->value) && !json_is_object(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "a list of services, or {\"NAME\": [its instances]} is expected");
    int rc = 0;
    struct place_walk w = place_walk(p);
    for (struct place one; rc == 0 && place_next(&w, &one);)
        rc = json_is_object(p->value) ? read_named(r, &one) : read_service(r, &one, NULL);
    return rc;
}

/* ── the note of a backup ── */

static int read_note(struct service_reader *r, const struct place *p, char out[BACKUP_TEXT_MAX])
{
    const char *text;
    int rc = reader_text(r, p, &text);
    if (rc == 0 && strlen(text) >= BACKUP_TEXT_MAX)
        return place_refuse(&r->text, p, ERR_BADARG, "more than %d bytes", BACKUP_TEXT_MAX - 1);
    if (rc == 0)
        memcpy(out, text, strlen(text) + 1);
    return rc;
}

static int read_registry(struct service_reader *r, const struct place *p, void *into)
{
    return read_note(r, p, r->file->backup.registry);
}

static int read_time(struct service_reader *r, const struct place *p, void *into)
{
    return read_note(r, p, r->file->backup.time);
}

static int read_backup(struct service_reader *r, const struct place *p, void *into)
{
    static const struct field fields[] = {
        {"registry", read_registry, NULL}, {"time", read_time, NULL}, {NULL, NULL, NULL}};
    static const struct field_table table = {"a backup", 1, fields};
    if (!json_is_object(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "{\"registry\": ID, \"time\": TIME} is expected");
    return fields_read(r, p, &table, into);
}

#define INTO_SERVICE "put it into the service that it is for"

static const struct field file_fields[] = {
    {"service", read_service, NULL}, {"services", read_services, NULL}, {"backup", read_backup, NULL},
    {"check", NULL, INTO_SERVICE},   {"checks", NULL, INTO_SERVICE},    {NULL, NULL, NULL},
};
static const struct field_table file_table = {"a service file", 0, file_fields};

/* ── the whole ── */

int service_file_compare(const struct service_file_item *a, const struct service_file_item *b)
{
    char x[INSTANCE_ID_MAX + 1], y[INSTANCE_ID_MAX + 1];
    int rc = strcmp(label_fold(a->service, x), label_fold(b->service, y));
    return rc != 0 ? rc : strcmp(label_fold(a->desc->id, x), label_fold(b->desc->id, y));
}

static int compare_pointers(const void *a, const void *b)
{
    const struct service_file_item *x = *(const struct service_file_item *const *)a;
    const struct service_file_item *y = *(const struct service_file_item *const *)b;
    int rc = service_file_compare(x, y);
    return rc != 0 ? rc : (x > y) - (x < y);
}

static int refuse_twins(struct service_reader *r)
{
    size_t n = r->file->n;
    const struct service_file_item **sorted = arena_zalloc(&r->arena, (n + 1) * sizeof(struct service_file_item *));
    if (sorted == NULL)
        return reader_nomem(r);
    for (size_t i = 0; i < n; i++)
        sorted[i] = &r->file->items[i];
    qsort(sorted, n, sizeof(struct service_file_item *), compare_pointers);
    for (size_t i = 1; i < n; i++)
        if (service_file_compare(sorted[i - 1], sorted[i]) == 0)
            return err_set(r->text.err, ERR_BADARG, "%s:%u: instance \"%s\" of service \"%s\" is in line %u already",
                           r->text.label, sorted[i]->line, sorted[i]->desc->id, sorted[i]->service,
                           sorted[i - 1]->line);
    return 0;
}

int service_file_parse(const char *text, size_t len, const struct service_file_options *o, struct service_file *out,
                       struct buf *warnings, struct err *e)
{
    struct service_reader r = {
        .text = {.label = o->label, .text = text, .warnings = warnings, .err = e}, .options = o, .file = out};
    struct place whole;
    *out = (struct service_file){.n = 0};
    size_t size_max = o->size_max > 0 ? o->size_max : SERVICE_FILE_MAX;
    if (len > size_max)
        return err_set(e, ERR_LIMIT, "%s: more than %zu bytes", o->label, size_max);
    int rc = place_text_read(&r.text, len, &whole);
    if (rc != 0)
        return rc;
    rc = fields_read(&r, &whole, &file_table, NULL);
    if (rc == 0)
        rc = refuse_twins(&r);
    if (rc != 0)
        service_file_fini(out);
    arena_fini(&r.arena);
    place_text_fini(&r.text);
    return rc;
}

void service_file_fini(struct service_file *f)
{
    for (size_t i = 0; i < f->n; i++)
        description_unref(f->items[i].desc);
    free(f->items);
    *f = (struct service_file){.n = 0};
}
