/* The fields of a service definition. The rows for instance attributes are generated from registry/attribute.h, so a
 * new attribute needs a row here only if Consul has a different name for it. */
#include "servicefile/definition.h"

#include <string.h>

/* ── items ── */

int definition_add(struct decoder *d, struct definition *def, enum attribute_id id, const char *key, const char *value)
{
    struct definition_item *item = arena_alloc(&d->arena, sizeof(*item));
    if (item == NULL)
        return decoder_nomem(d);
    *item = (struct definition_item){.key = key, .value = value};
    *(def->first[id] == NULL ? &def->first[id] : &def->last[id]->next) = item;
    def->last[id] = item;
    def->n_items++;
    return 0;
}

int definition_lists(struct decoder *d, const struct definition *def, struct attribute_lists *out)
{
    bool has_all = (out->tags = arena_alloc(&d->arena, def->n_items * sizeof(*out->tags))) != NULL &&
                   (out->checks = arena_alloc(&d->arena, def->n_items * sizeof(*out->checks))) != NULL &&
                   (out->meta = arena_alloc(&d->arena, def->n_items * sizeof(*out->meta))) != NULL &&
                   (out->ports = arena_alloc(&d->arena, def->n_items * sizeof(*out->ports))) != NULL &&
                   (out->region_addresses = arena_alloc(&d->arena, def->n_items * sizeof(struct region_input))) != NULL;
    return has_all ? 0 : decoder_nomem(d);
}

int definition_input(struct decoder *d, const struct definition *def, struct spec_input *out)
{
    struct attribute_lists lists;
    int rc = definition_lists(d, def, &lists);
    *out = (struct spec_input){.address = def->address.text, .port = def->port.text};
    for (enum attribute_id id = 0; rc == 0 && id < N_REGISTER_OPTIONS; id++)
        for (const struct definition_item *item = def->first[id]; item != NULL; item = item->next)
            attribute_add(out, &lists, id, item->key, item->value);
    return rc;
}

/* Appends a value, with its source position, to the attribute identified by v->field->arg. */
static int add_item(struct decoder *d, struct definition *def, const char *key, const struct field_value *v)
{
    int rc = definition_add(d, def, (enum attribute_id)v->field->arg, key, v->text);
    if (rc != 0)
        return rc;
    struct definition_item *item = def->last[v->field->arg];
    item->parent = *v->pos.up;
    item->pos = v->pos;
    item->pos.up = &item->parent;
    return 0;
}

/* ── attributes ── */

static int store_single(struct decoder *d, const struct field_value *v, void *target)
{
    struct definition *def = target;
    if (def->first[v->field->arg] != NULL)
        return decoder_error(d, &v->pos, "the %s is already set by another key", attribute_table[v->field->arg].name);
    return add_item(d, def, NULL, v);
}

/* Consul's Go client sends a weight of 0 in a catalog registration without weights, so treat 0 as unset. */
static int store_weight(struct decoder *d, const struct field_value *v, void *target)
{
    return d->is_lenient && json_pos_is_empty(&v->pos) ? 0 : store_single(d, v, target);
}

static int store_check(struct decoder *d, const struct field_value *v, void *target)
{
    struct definition *def = target;
    struct definition_check check = {.spec = NULL};
    int rc = definition_decode_check(d, &v->pos, &check);
    if (rc == 0)
        rc = add_item(d, def, NULL, &(struct field_value){.field = v->field, .pos = v->pos, .text = check.spec});
    if (rc == 0)
        def->last[ATTRIBUTE_CHECK]->check = check;
    return rc;
}

/* Consul numbers "check" before "checks" whatever their order, and clients derive check IDs from those numbers. */
static int store_first_check(struct decoder *d, const struct field_value *v, void *target)
{
    struct definition *def = target;
    struct definition_item *first = def->first[ATTRIBUTE_CHECK], *last = def->last[ATTRIBUTE_CHECK];
    def->first[ATTRIBUTE_CHECK] = NULL;
    int rc = store_check(d, v, def);
    if (rc == 0 && first != NULL) {
        def->last[ATTRIBUTE_CHECK]->next = first;
        def->last[ATTRIBUTE_CHECK] = last;
    }
    return rc;
}

/* Consul writes named ports as a list of objects. */
static int store_listed_port(struct decoder *d, struct field_value *v, struct definition *def)
{
    struct listed_port {
        struct field_value name, number;
    } port = {.name.text = NULL};
    static const struct field rows[] = {
        {"name", FIELD_STRING, .arg = offsetof(struct listed_port, name)},
        {"port", FIELD_NUMBER, .arg = offsetof(struct listed_port, number)},
        {"default", .type = FIELD_IGNORED},
    };
    static const struct field_table table = {"a port", rows, FIELD_COUNT(rows)};
    int rc = json_is_object(v->pos.value) ? fields_decode(d, &v->pos, &table, &port) : 0;
    if (rc == 0 && (port.name.text == NULL || port.number.text == NULL))
        return decoder_error(d, &v->pos, "expected an object such as {\"name\": \"http\", \"port\": 8080}");
    v->text = port.number.text;
    return rc == 0 ? add_item(d, def, port.name.text, v) : rc;
}

static int store_element(struct decoder *d, struct field_value *v, struct definition *def)
{
    bool is_port = v->field->arg == ATTRIBUTE_PORT;
    if (v->field->arg == ATTRIBUTE_CHECK)
        return store_check(d, v, def);
    if (is_port && v->pos.key == NULL)
        return store_listed_port(d, v, def);
    int rc = field_parse(d, is_port ? FIELD_NUMBER : FIELD_STRING, v);
    return rc == 0 ? add_item(d, def, v->pos.key, v) : rc;
}

/* Reports that a list or map was expected. For a map, the example comes from the field's KEY=VALUE hint. */
static int container_error(struct decoder *d, const struct field_value *v)
{
    const char *hint = v->field->hint, *equals = strchr(hint, '=');
    if (v->field->arg == ATTRIBUTE_CHECK)
        return decoder_error(d, &v->pos, "expected a list of checks; use \"check\" for a single one");
    if (equals == NULL)
        return decoder_error(d, &v->pos, "expected a list of strings");
    return decoder_error(d, &v->pos, "expected {\"%.*s\": \"%s\"}", (int)(equals - hint), hint, equals + 1);
}

static int store_many(struct decoder *d, const struct field_value *v, void *target)
{
    bool takes_object = attribute_table[v->field->arg].type == ATTR_MAP;
    bool takes_array = !takes_object || v->field->arg == ATTRIBUTE_PORT;
    if (!(takes_object && json_is_object(v->pos.value)) && !(takes_array && json_is_array(v->pos.value)))
        return container_error(d, v);
    int rc = 0;
    struct json_pos_iter w = json_pos_iter(&v->pos);
    for (struct field_value element = {.field = v->field}; rc == 0 && json_pos_next(&w, &element.pos);)
        rc = store_element(d, &element, target);
    return rc;
}

static int store_one(struct decoder *d, const struct field_value *v, void *target)
{
    enum attribute_type type = attribute_table[v->field->arg].type;
    struct field_value value = *v;
    int rc = field_parse(d, type == ATTR_NUMBER ? FIELD_NUMBER : type == ATTR_FLAG ? FIELD_FLAG : FIELD_STRING, &value);
    return rc == 0 && value.text != NULL ? store_single(d, &value, target) : rc;
}

/* ── field tables ── */

static const struct field weights_rows[] = {
    {"passing", FIELD_NUMBER, store_weight, .arg = ATTRIBUTE_WEIGHT},
    {"warning", .type = FIELD_IGNORED},
};
static const struct field_table weights = {"weights", weights_rows, FIELD_COUNT(weights_rows)};

static const struct field locality_rows[] = {
    {"region", FIELD_STRING, store_single, .arg = ATTRIBUTE_REGION},
    {"zone", .type = FIELD_IGNORED},
};
static const struct field_table locality = {"locality", locality_rows, FIELD_COUNT(locality_rows)};

#define ONE(KEYWORD, name, ...) {#name, FIELD_ANY, store_one, .arg = ATTRIBUTE_##KEYWORD},
#define MANY(KEYWORD, name, usage, option, placeholder, ...)                                                           \
    {#name, FIELD_ANY, store_many, .arg = ATTRIBUTE_##KEYWORD, .hint = placeholder},

static const struct field service_rows[] = {
    {"name", FIELD_STRING, .arg = offsetof(struct definition, name)},
    {"address", FIELD_STRING, .arg = offsetof(struct definition, address)},
    {"port", FIELD_NUMBER, .arg = offsetof(struct definition, port)},
    {"lease", FIELD_DURATION, .arg = offsetof(struct definition, lease)},
    {"draining", FIELD_FLAG, .arg = offsetof(struct definition, draining)},
    {"id", FIELD_STRING, store_single, .arg = ATTRIBUTE_ID},
    {"check", FIELD_ANY, store_first_check, .arg = ATTRIBUTE_CHECK},
    {"weights", FIELD_OBJECT, .members = &weights, .hint = "{\"passing\": NUMBER}"},
    {"locality", FIELD_OBJECT, .members = &locality, .hint = "{\"region\": \"NAME\"}"},
    {"socket_path", FIELD_REJECTED, .hint = "Unix sockets are not supported; use an address and a port"},
    {"namespace", .type = FIELD_IGNORED},
    {"partition", .type = FIELD_IGNORED},
    {"enable_tag_override", .type = FIELD_IGNORED},
    {"tagged_addresses", .type = FIELD_IGNORED},
    {"connect", .type = FIELD_IGNORED},
    {"proxy", .type = FIELD_IGNORED},
    {"kind", .type = FIELD_IGNORED},
    {"token", .type = FIELD_IGNORED},
    ATTRIBUTE_TABLE(ONE, MANY)};

int definition_decode(struct decoder *d, const struct json_pos *p, struct definition *def)
{
    static const struct field_table table = {"a service", service_rows, FIELD_COUNT(service_rows)};
    return fields_decode(d, p, &table, def);
}
