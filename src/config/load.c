/* Converts the strings of a struct ini_file to a struct config.
 *
 * Each option is set once, from the file or from its default, and by the same parser, so the defaults are validated
 * too. Named sections are loaded last, because a service inherits from [dns]. The first error ends the load and frees
 * the partial configuration. */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/must.h"
#include "config/option.h"

static size_t section_index(const struct config_schema *schema, const struct config_section *section)
{
    size_t i = 0;
    while (i < schema->n_sections && schema->sections[i] != section)
        i++;
    must(i < schema->n_sections);
    return i;
}

const struct config_values *config_values(const struct config *c, const struct config_section *section)
{
    return &c->values[section_index(c->schema, section)];
}

/* Returns the build switch that makes this setting unavailable, or NULL. */
static const char *disabled_by(const struct ini_section *s, const char *key, const char *value)
{
    const struct config_schema *schema = s->ini->schema;
    for (size_t i = 0; i < schema->n_requirements; i++) {
        const struct config_requirement *r = &schema->requirements[i];
        if ((r->part & schema->missing_parts) != 0 && r->section == s->section &&
            (r->key == NULL || (strcmp(r->key, key) == 0 && strcasecmp(r->value, value) == 0)))
            return r->build_switch;
    }
    return NULL;
}

static int row_load(const struct ini_section *s, const struct option *row, bool is_dev, struct err *e)
{
    const char *configured = ini_value(s, row->key);
    const char *value = configured != NULL                 ? configured
                        : is_dev && row->dev_value != NULL ? row->dev_value
                                                           : row->value;
    const char *build_switch = value != NULL ? disabled_by(s, row->key, value) : NULL;
    if (build_switch != NULL && configured != NULL)
        return ini_error(s, row->key, e, "not available, because rollcalld was built with %s", build_switch);
    if (build_switch != NULL || value == NULL)
        return 0;
    struct err reason = {.code = 0};
    int rc = row->type->set(row, value, s->values, &reason);
    return rc == 0 || rc == ERR_NOMEM ? rc : ini_error(s, row->key, e, "%s", reason.text);
}

static int section_load(struct ini_section *s, struct config *c, struct err *e)
{
    const struct config_section *section = s->section;
    struct config_values *v = &c->values[section_index(c->schema, section)];
    s->values = (char *)v->items + v->n++ * section->size;
    int rc = section->init != NULL ? section->init(s, c, e) : 0;
    for (size_t i = 0; rc == 0 && i < section->n_rows; i++)
        rc = row_load(s, &section->rows[i], c->is_dev, e);
    return rc;
}

static void *items_new(const struct ini_file *d, const struct config_section *section)
{
    size_t n = 0;
    for (const struct ini_section *s = d->first; s != NULL; s = s->next)
        n += s->section == section;
    return calloc(n > 0 ? n : 1, section->size);
}

static int sections_load(const struct ini_file *d, struct config *c, struct err *e)
{
    const struct config_schema *schema = d->schema;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < schema->n_sections; i++) {
        struct ini_section *s = ini_find_section(d, schema->sections[i]);
        c->values[i].items = schema->sections[i]->size > 0 ? items_new(d, schema->sections[i]) : c;
        if (c->values[i].items == NULL)
            return ERR_NOMEM;
        rc = s != NULL ? section_load(s, c, e) : 0;
    }
    for (struct ini_section *s = d->first; rc == 0 && s != NULL; s = s->next)
        rc = s->name != NULL ? section_load(s, c, e) : 0;
    for (const struct ini_section *s = d->first; rc == 0 && s != NULL; s = s->next)
        rc = s->section->finish != NULL ? s->section->finish(s, c, e) : 0;
    return rc == 0 && schema->verify != NULL ? schema->verify(d, c, e) : rc;
}

int config_parse(const char *text, size_t len, const char *label, const struct config_source *src, struct config **out,
                 struct err *e)
{
    struct ini_file d = {.schema = src->schema, .label = label};
    struct config *c = calloc(1, sizeof(*c) + src->schema->n_sections * sizeof(c->values[0]));
    if (c == NULL)
        return err_set(e, ERR_NOMEM, "out of memory");
    c->schema = src->schema;
    c->is_dev = src->is_dev;
    int rc = ini_read(&d, text, len, src, e);
    if (rc == 0)
        rc = sections_load(&d, c, e);
    ini_fini(&d);
    if (rc == 0)
        *out = c;
    else
        config_free(c);
    return rc == ERR_NOMEM ? err_set(e, rc, "out of memory") : rc;
}

void config_free(struct config *c)
{
    for (size_t i = 0; c != NULL && i < c->schema->n_sections; i++) {
        const struct config_section *s = c->schema->sections[i];
        for (const struct option *row = s->rows; row < s->rows + s->n_rows; row++)
            for (size_t k = 0; row->type->clear != NULL && k < c->values[i].n; k++)
                row->type->clear(row, (char *)c->values[i].items + k * s->size);
        if (s->size > 0)
            free(c->values[i].items);
    }
    free(c);
}

void config_fixed_changes(const struct config *current, const struct config *next, struct buf *out)
{
    const char *sep = "";
    for (size_t i = 0; i < current->schema->n_sections; i++) {
        const struct config_section *s = current->schema->sections[i];
        for (const struct option *row = s->rows; row < s->rows + s->n_rows; row++) {
            if (!row->is_fixed || row->type->is_equal(row, current->values[i].items, next->values[i].items))
                continue;
            buf_printf(out, "%s%s.%s", sep, row->section, row->key);
            sep = ", ";
        }
    }
}
