/* The fields of a service definition. The rows for instance attributes are generated from spec/attribute.h, so a
 * new attribute needs a row here only if Consul has a different name for it. */
#include "servicefile/definition.h"

#include <stdio.h>
#include <stdlib.h>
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

int definition_add_meta(struct decoder *d, struct definition *def, const char *prefix, const char *suffix,
                        const char *value)
{
    if (value == NULL)
        return 0;
    char *key = arena_alloc(&d->arena, strlen(prefix) + strlen(suffix) + 1);
    return key != NULL ? definition_add(d, def, ATTRIBUTE_META, strcat(strcpy(key, prefix), suffix), value)
                       : decoder_nomem(d);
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

/* ── check identity ── */

static size_t count_checks(const struct definition *def)
{
    size_t n = 0;
    for (const struct definition_item *i = def->first[ATTRIBUTE_CHECK]; i != NULL; i = i->next)
        n++;
    return n;
}

int definition_put_check(struct decoder *d, struct definition *def, const struct definition_check *c)
{
    struct definition_item *i = def->first[ATTRIBUTE_CHECK];
    while (i != NULL && (i->check.id == NULL || strcmp(i->check.id, c->id) != 0))
        i = i->next;
    if (i == NULL && count_checks(def) >= DEFINITION_CHECKS_MAX)
        return err_set(d->text.err, ERR_LIMIT, "%s: more than %d checks", d->text.label, DEFINITION_CHECKS_MAX);
    if (i == NULL && definition_add(d, def, ATTRIBUTE_CHECK, NULL, NULL) != 0)
        return ERR_NOMEM;
    i = i != NULL ? i : def->last[ATTRIBUTE_CHECK];
    i->value = c->spec;
    i->check = *c;
    return 0;
}

int definition_name_checks(struct decoder *d, struct definition *def, const char *service_id)
{
    char id[CHECK_ID_SIZE];
    size_t k = 0, n = count_checks(def);
    if (strlen(service_id) > CONSUL_ID_MAX)
        return err_set(d->text.err, ERR_LIMIT, "%s: ID \"%.32s...\" has more than %d bytes", d->text.label, service_id,
                       CONSUL_ID_MAX);
    for (struct definition_item *i = def->first[ATTRIBUTE_CHECK]; i != NULL; i = i->next, k++)
        if (i->check.id == NULL && decoder_copy(d, check_default_id(service_id, k, n, id), &i->check.id) != 0)
            return ERR_NOMEM;
    return 0;
}

int definition_describe_checks(struct decoder *d, struct definition *def, const char *service_id)
{
    char id[CHECK_ID_SIZE], number[sizeof("65535")];
    size_t k = 0, n = count_checks(def);
    for (const struct definition_item *i = def->first[ATTRIBUTE_CHECK]; i != NULL; i = i->next, k++) {
        const struct definition_check *c = &i->check;
        if (c->id != NULL && strlen(c->id) >= sizeof(id))
            return err_set(d->text.err, ERR_LIMIT, "%s: CheckID \"%.32s...\" has more than %zu bytes", d->text.label,
                           c->id, sizeof(id) - 1);
        bool is_default =
            c->id != NULL && service_id != NULL && strcmp(c->id, check_default_id(service_id, k, n, id)) == 0;
        const struct meta rows[] = {{META_CHECK, is_default ? NULL : c->id},
                                    {META_CHECKNAME, c->name},
                                    {META_NOTES, c->notes},
                                    {META_RESULT, c->result},
                                    {META_OUTPUT, c->output}};
        *decimal_put(number, (uint16_t)(k + 1)) = '\0';
        for (size_t r = 0; r < FIELD_COUNT(rows); r++)
            if (definition_add_meta(d, def, rows[r].key, number, rows[r].value) != 0)
                return ERR_NOMEM;
    }
    return 0;
}

/* ── attributes ── */

/* Accepts an absolute host name, and an IPv6 address in brackets as URL parsers return it. */
static int store_address(struct decoder *d, const struct field_value *v, void *target)
{
    struct definition *def = target;
    size_t len = strlen(v->text);
    bool has_brackets = v->text[0] == '[' && v->text[len - 1] == ']' && strchr(v->text, ':') != NULL;
    def->address = *v;
    if (has_brackets || (len > 1 && v->text[len - 1] == '.'))
        def->address.text = arena_copy(&d->arena, v->text + has_brackets, len - 1 - has_brackets);
    return def->address.text != NULL ? 0 : decoder_nomem(d);
}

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
    struct definition *def = target;
    if (d->is_lenient && json_pos_is_empty(&v->pos))
        return 0;
    def->has_passing_weight = true;
    return store_single(d, v, def);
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
    if (json_is_object(v->pos.value) && field_is_blank(&v->pos))
        return 0;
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
    v->text = ""; /* Consul reads a null tag or metadata value as "" */
    int rc = d->is_lenient && json_is_null(v->pos.value) ? 0 : field_parse(d, is_port ? FIELD_NUMBER : FIELD_STRING, v);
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

/* ── Consul's fields that have no attribute ── */

static int store_as_meta(struct decoder *d, const struct field_value *v, void *def)
{
    return definition_add(d, def, ATTRIBUTE_META, v->field->option, v->text);
}

static int store_uint16(struct decoder *d, const struct field_value *v, void *target)
{
    if (v->text[strspn(v->text, "0123456789")] != '\0' || strtoul(v->text, NULL, 10) > UINT16_MAX)
        return decoder_error(d, &v->pos, "invalid value %.32s: expected a number from 0 to 65535", v->text);
    memcpy((char *)target + v->field->arg, v, sizeof(*v));
    return 0;
}

static int store_tagged_address(struct decoder *d, const struct json_pos *p, struct definition *def)
{
    struct tagged_address {
        struct field_value address, port;
    } a = {.address.text = "", .port.text = "0"};
    static const struct field rows[] = {
        {"address", FIELD_STRING, .arg = offsetof(struct tagged_address, address)},
        {"port", FIELD_NUMBER, store_uint16, .arg = offsetof(struct tagged_address, port)},
    };
    static const struct field_table table = {"a tagged address", rows, FIELD_COUNT(rows)};
    char text[META_VALUE_MAX + 2]; /* a truncated value is still too long for spec_new */
    const char *value;
    if (p->key == NULL || !json_is_object(p->value))
        return decoder_error(d, p, "expected \"NAME\": {\"address\": ADDRESS, \"port\": NUMBER}");
    int rc = fields_decode(d, p, &table, &a);
    snprintf(text, sizeof(text), "%s %s", a.port.text, a.address.text);
    rc = rc == 0 ? decoder_copy(d, text, &value) : rc;
    return rc == 0 ? definition_add_meta(d, def, META_TAGGED, p->key, value) : rc;
}

static int store_tagged_addresses(struct decoder *d, const struct field_value *v, void *def)
{
    if (!json_is_object(v->pos.value))
        return decoder_error(d, &v->pos, "expected an object");
    int rc = 0;
    struct json_pos_iter w = json_pos_iter(&v->pos);
    for (struct json_pos p; rc == 0 && json_pos_next(&w, &p);)
        rc = store_tagged_address(d, &p, def);
    return rc;
}

#define NO_MESH "Connect (the service mesh) is not supported; remove this key"

/* Unlike other empty objects, "sidecar_service": {} requests something. */
static int reject_connect(struct decoder *d, const struct field_value *v, void *def)
{
    bool is_set = !field_is_blank(&v->pos);
    for (void *at = json_object_iter(v->pos.value); at != NULL; at = json_object_iter_next(v->pos.value, at))
        is_set |= json_is_object(json_object_iter_value(at));
    return is_set ? decoder_error(d, &v->pos, NO_MESH) : 0;
}

/* ── field tables ── */

static const struct field weights_rows[] = {
    {"passing", FIELD_NUMBER, store_weight, .arg = ATTRIBUTE_WEIGHT},
    {"warning", FIELD_NUMBER, store_uint16, .arg = offsetof(struct definition, warning_weight)},
};
static const struct field_table weights = {"weights", weights_rows, FIELD_COUNT(weights_rows)};

static const struct field locality_rows[] = {
    {"region", FIELD_STRING, store_single, .arg = ATTRIBUTE_REGION},
    {"zone", FIELD_STRING, store_as_meta, .option = META_ZONE},
};
static const struct field_table locality = {"locality", locality_rows, FIELD_COUNT(locality_rows)};

#define ONE(KEYWORD, name, ...) {#name, FIELD_ANY, store_one, .arg = ATTRIBUTE_##KEYWORD},
#define MANY(KEYWORD, name, usage, option, placeholder, ...)                                                           \
    {#name, FIELD_ANY, store_many, .arg = ATTRIBUTE_##KEYWORD, .hint = placeholder},

static const struct field service_rows[] = {
    {"name", FIELD_STRING, .arg = offsetof(struct definition, name)},
    {"address", FIELD_STRING, .store = store_address},
    {"port", FIELD_NUMBER, .arg = offsetof(struct definition, port)},
    {"lease", FIELD_DURATION, .arg = offsetof(struct definition, lease)},
    {"draining", FIELD_FLAG, .arg = offsetof(struct definition, draining)},
    {"id", FIELD_STRING, store_single, .arg = ATTRIBUTE_ID},
    {"check", FIELD_ANY, store_first_check, .arg = ATTRIBUTE_CHECK},
    {"weights", FIELD_OBJECT, .members = &weights, .hint = "{\"passing\": NUMBER}"},
    {"locality", FIELD_OBJECT, .members = &locality, .hint = "{\"region\": \"NAME\"}"},
    {"socket_path", FIELD_REJECTED, .hint = "Unix sockets are not supported; use an address and a port"},
    DEFINITION_SCOPE("namespace"),
    DEFINITION_SCOPE("partition"),
    {"peer_name", FIELD_REJECTED, .hint = "cluster peering is not supported"},
    {"enable_tag_override", FIELD_FLAG, store_as_meta, .option = META_TAG_OVERRIDE},
    {"tagged_addresses", FIELD_ANY, .store = store_tagged_addresses},
    {"connect", FIELD_ANY, .store = reject_connect},
    {"proxy", FIELD_REJECTED, .hint = NO_MESH},
    {"kind", FIELD_REJECTED, .fallback = "typical", .hint = NO_MESH},
    {"token", .type = FIELD_IGNORED},
    ATTRIBUTE_TABLE(ONE, MANY)};

/* Records Consul's weights unless both have the default value of 1. */
static int add_warning_weight(struct decoder *d, struct definition *def)
{
    const char *warning = def->warning_weight.text;
    if (!def->has_passing_weight) {
        if (warning == NULL || d->is_lenient)
            return 0;
        return definition_add(d, def, ATTRIBUTE_META, META_WARNING_WEIGHT, warning);
    }
    if (warning == NULL)
        warning = "1";
    if (strcmp(def->first[ATTRIBUTE_WEIGHT]->value, "1") == 0 && strcmp(warning, "1") == 0)
        return 0;
    return definition_add(d, def, ATTRIBUTE_META, META_WARNING_WEIGHT, warning);
}

int definition_decode(struct decoder *d, const struct json_pos *p, struct definition *def)
{
    static const struct field_table table = {"a service", service_rows, FIELD_COUNT(service_rows)};
    int rc = fields_decode(d, p, &table, def);
    if (rc != 0)
        return rc;
    return add_warning_weight(d, def);
}
