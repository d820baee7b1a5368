/* Decodes the JSON definition of a service, from a service file or an HTTP request, according to a table of its fields.
 * The rows for instance attributes are generated from model/spec/attribute.h, so a new attribute needs a row here only
 * if Consul has a different name for it. */
#include "control/servicefile/definition.h"

#include <stdio.h>
#include <string.h>

#include "base/text/cstr.h"
#include "base/text/number.h"

/* ── items ── */

void definition_add(struct decoder *d, struct definition *def, enum attribute_id id, const char *key, const char *value)
{
    struct definition_item *item = arena_alloc(&d->arena, sizeof(*item));
    *item = (struct definition_item){.key = key, .value = value};
    if (def->first[id] == NULL)
        def->first[id] = item;
    else
        def->last[id]->next = item;
    def->last[id] = item;
    def->n_items++;
}

void definition_add_meta(struct decoder *d, struct definition *def, const char *prefix, const char *suffix,
                         const char *value)
{
    if (value == NULL)
        return;
    char *key = arena_alloc(&d->arena, strlen(prefix) + strlen(suffix) + 1);
    strcpy(key, prefix);
    strcat(key, suffix);
    definition_add(d, def, ATTRIBUTE_META, key, value);
}

void definition_lists(struct decoder *d, const struct definition *def, struct attribute_lists *out)
{
    out->tags = arena_alloc(&d->arena, def->n_items * sizeof(*out->tags));
    out->checks = arena_alloc(&d->arena, def->n_items * sizeof(*out->checks));
    out->meta = arena_alloc(&d->arena, def->n_items * sizeof(*out->meta));
    out->ports = arena_alloc(&d->arena, def->n_items * sizeof(*out->ports));
    out->region_addresses = arena_alloc(&d->arena, def->n_items * sizeof(*out->region_addresses));
}

void definition_input(struct decoder *d, const struct definition *def, struct spec_input *out)
{
    struct attribute_lists lists;
    definition_lists(d, def, &lists);
    *out = (struct spec_input){.address = def->address.text, .port = def->port.text};
    for (enum attribute_id id = 0; id < N_REGISTER_OPTIONS; id++)
        for (const struct definition_item *item = def->first[id]; item != NULL; item = item->next)
            attribute_add(out, &lists, id, item->key, item->value);
}

/* Appends a value, with its source position, to the attribute identified by v->field->arg. */
static void add_item(struct decoder *d, struct definition *def, const char *key, const struct field_value *v)
{
    definition_add(d, def, (enum attribute_id)v->field->arg, key, v->text);
    struct definition_item *item = def->last[v->field->arg];
    item->parent = *v->pos.up;
    item->pos = v->pos;
    item->pos.up = &item->parent;
}

/* ── check identity ── */

static size_t count_checks(const struct definition *def)
{
    size_t n = 0;
    for (const struct definition_item *i = def->first[ATTRIBUTE_CHECK]; i != NULL; i = i->next)
        n++;
    return n;
}

/* Returns the check with this CheckID, or NULL. */
static struct definition_item *find_check(const struct definition *def, const char *id)
{
    for (struct definition_item *item = def->first[ATTRIBUTE_CHECK]; item != NULL; item = item->next)
        if (item->check.id != NULL && strcmp(item->check.id, id) == 0)
            return item;
    return NULL;
}

int definition_put_check(struct decoder *d, struct definition *def, const struct definition_check *c)
{
    struct definition_item *item = find_check(def, c->id);
    if (item == NULL) {
        if (count_checks(def) >= DEFINITION_CHECKS_MAX)
            return err_set(d->text.err, ERR_LIMIT, "%s: more than %d checks", d->text.label, DEFINITION_CHECKS_MAX);
        definition_add(d, def, ATTRIBUTE_CHECK, NULL, NULL);
        item = def->last[ATTRIBUTE_CHECK];
    }
    item->value = c->spec;
    item->check = *c;
    return 0;
}

int definition_name_checks(struct decoder *d, struct definition *def, const char *service_id)
{
    char id[CHECK_ID_SIZE];
    if (strlen(service_id) > CONSUL_ID_MAX)
        return err_set(d->text.err, ERR_LIMIT, "%s: ID \"%.32s...\" has more than %d bytes", d->text.label, service_id,
                       CONSUL_ID_MAX);
    size_t n = count_checks(def);
    size_t k = 0;
    for (struct definition_item *item = def->first[ATTRIBUTE_CHECK]; item != NULL; item = item->next, k++)
        if (item->check.id == NULL)
            item->check.id = decoder_copy(d, check_default_id(service_id, k, n, id));
    return 0;
}

/* Appends the metadata of the check at index `k`. Its CheckID is omitted if it equals `default_id`, which may be
 * NULL. */
static int describe_check(struct decoder *d, struct definition *def, const struct definition_check *c, size_t k,
                          const char *default_id)
{
    const char *id = c->id;
    if (id != NULL && strlen(id) >= CHECK_ID_SIZE)
        return err_set(d->text.err, ERR_LIMIT, "%s: CheckID \"%.32s...\" has more than %d bytes", d->text.label, id,
                       CHECK_ID_SIZE - 1);
    if (id != NULL && cstr_equal(id, default_id))
        id = NULL;
    const struct meta rows[] = {{META_CHECK, id},
                                {META_CHECKNAME, c->name},
                                {META_NOTES, c->notes},
                                {META_RESULT, c->result},
                                {META_OUTPUT, c->output}};
    char number[sizeof("65535")];
    *decimal_put(number, (uint16_t)(k + 1)) = '\0';
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        definition_add_meta(d, def, rows[i].key, number, rows[i].value);
    return 0;
}

int definition_describe_checks(struct decoder *d, struct definition *def, const char *service_id)
{
    char buffer[CHECK_ID_SIZE];
    size_t n = count_checks(def);
    size_t k = 0;
    for (const struct definition_item *item = def->first[ATTRIBUTE_CHECK]; item != NULL; item = item->next, k++) {
        const char *default_id = NULL;
        if (service_id != NULL)
            default_id = check_default_id(service_id, k, n, buffer);
        int rc = describe_check(d, def, &item->check, k, default_id);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* ── attributes ── */

/* Stores the "address" field. It removes the brackets in which URL parsers return an IPv6 address. */
static int store_address(struct decoder *d, const struct field_value *v, void *target)
{
    struct definition *def = target;
    size_t len = strlen(v->text);
    bool has_brackets = v->text[0] == '[' && v->text[len - 1] == ']' && strchr(v->text, ':') != NULL;
    def->address = *v;
    if (has_brackets)
        def->address.text = arena_copy(&d->arena, v->text + 1, len - 2);
    return 0;
}

/* Stores the value of the single-valued attribute v->field->arg. It is an error if another key has already set it. */
static int store_single(struct decoder *d, const struct field_value *v, void *target)
{
    struct definition *def = target;
    if (def->first[v->field->arg] != NULL)
        return decoder_error(d, &v->pos, "the %s is already set by another key", attribute_table[v->field->arg].name);
    add_item(d, def, NULL, v);
    return 0;
}

/* Stores Consul's "weights.passing" as the weight. Consul's Go client sends 0 in a catalog registration without
 * weights, so in lenient mode 0 means unset. */
static int store_weight(struct decoder *d, const struct field_value *v, void *target)
{
    struct definition *def = target;
    if (d->is_lenient && json_pos_is_empty(&v->pos))
        return 0;
    def->has_passing_weight = true;
    return store_single(d, v, def);
}

/* Decodes one check, and appends it to the definition's checks. */
static int store_check(struct decoder *d, const struct field_value *v, void *target)
{
    struct definition *def = target;
    struct definition_check check = {.spec = NULL};
    if (definition_skips_check(d, &v->pos)) {
        def->has_skipped_check = true;
        return 0;
    }
    int rc = definition_decode_check(d, &v->pos, &check);
    if (rc != 0)
        return rc;
    add_item(d, def, NULL, &(struct field_value){.field = v->field, .pos = v->pos, .text = check.spec});
    def->last[ATTRIBUTE_CHECK]->check = check;
    return 0;
}

/* Stores a named port in Consul's form, which is an object with "name", "port" and "default" in a list. */
static int store_listed_port(struct decoder *d, struct field_value *v, struct definition *def)
{
    struct listed_port {
        struct field_value name, number, is_default;
    } port = {.name.text = NULL};
    static const struct field rows[] = {
        {"name", FIELD_STRING, .arg = offsetof(struct listed_port, name)},
        {"port", FIELD_NUMBER, .arg = offsetof(struct listed_port, number)},
        {"default", FIELD_FLAG, .arg = offsetof(struct listed_port, is_default)},
    };
    static const struct field_table table = {"a port", rows, ARRAY_LEN(rows)};

    if (json_is_object(v->pos.value)) {
        int rc = fields_decode(d, &v->pos, &table, &port);
        if (rc != 0)
            return rc;
    }
    if (port.name.text == NULL || port.number.text == NULL)
        return decoder_error(d, &v->pos, "expected an object such as {\"name\": \"http\", \"port\": 8080}");

    v->text = port.number.text;
    add_item(d, def, port.name.text, v);
    if (port.is_default.text != NULL && def->default_port == NULL)
        def->default_port = def->last[ATTRIBUTE_PORT];
    return 0;
}

/* Stores one element of the list or the map of a repeatable attribute. */
static int store_element(struct decoder *d, struct field_value *v, struct definition *def)
{
    bool is_port = v->field->arg == ATTRIBUTE_PORT;
    if (v->field->arg == ATTRIBUTE_CHECK)
        return store_check(d, v, def);
    if (is_port && v->pos.key == NULL)
        return store_listed_port(d, v, def);
    int rc = 0;
    if (d->is_lenient && json_is_null(v->pos.value))
        v->text = ""; /* Consul reads a null tag or metadata value as "". */
    else if (is_port)
        rc = field_parse(d, FIELD_NUMBER, v);
    else
        rc = field_parse(d, FIELD_STRING, v);
    if (rc != 0)
        return rc;
    add_item(d, def, v->pos.key, v);
    return 0;
}

/* Reports that a list or map was expected. For a map, the example comes from the field's KEY=VALUE hint. */
static int container_error(struct decoder *d, const struct field_value *v)
{
    const char *hint = v->field->hint;
    const char *equals = strchr(hint, '=');
    if (v->field->arg == ATTRIBUTE_CHECK)
        return decoder_error(d, &v->pos, "expected a list of checks; use \"check\" for a single one");
    if (equals == NULL)
        return decoder_error(d, &v->pos, "expected a list of strings");
    return decoder_error(d, &v->pos, "expected {\"%.*s\": \"%s\"}", (int)(equals - hint), hint, equals + 1);
}

/* Returns whether `value` has the right JSON type for a repeatable attribute: an object for a map, and an array for a
 * list. Named ports may be either. */
static bool is_container_for(enum attribute_id id, const json_t *value)
{
    bool is_map = attribute_table[id].type == ATTR_MAP;
    if (json_is_object(value))
        return is_map;
    return json_is_array(value) && (!is_map || id == ATTRIBUTE_PORT);
}

/* Stores each element of the JSON list or map of the repeatable attribute v->field->arg in the definition `target`. */
static int store_many(struct decoder *d, const struct field_value *v, void *target)
{
    bool is_single_check = v->field->arg == ATTRIBUTE_CHECK && json_is_object(v->pos.value);
    if (is_single_check && !d->is_lenient) /* Consul's files may omit the list. */
        return store_check(d, v, target);
    if (!is_container_for((enum attribute_id)v->field->arg, v->pos.value))
        return container_error(d, v);
    struct json_pos_iter elements = json_pos_iter(&v->pos);
    for (struct field_value element = {.field = v->field}; json_pos_next(&elements, &element.pos);) {
        int rc = store_element(d, &element, target);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Stores the "check" field in front of all other checks, unless it is a blank object. Consul numbers "check" before
 * "checks" whatever their order, and clients derive check IDs from those numbers. */
static int store_first_check(struct decoder *d, const struct field_value *v, void *target)
{
    struct definition *def = target;
    if (json_is_object(v->pos.value) && field_is_blank(&v->pos))
        return 0;
    /* Start a new list with this check, and then append the earlier list to it. */
    struct definition_item *first = def->first[ATTRIBUTE_CHECK];
    struct definition_item *last = def->last[ATTRIBUTE_CHECK];
    def->first[ATTRIBUTE_CHECK] = NULL;
    bool is_repeated_block = !d->is_lenient && json_array_size(v->pos.value) > 1;
    int rc = is_repeated_block ? store_many(d, v, def) : store_check(d, v, def);
    if (rc != 0 || first == NULL)
        return rc;
    if (def->first[ATTRIBUTE_CHECK] == NULL) /* The check was skipped. */
        def->first[ATTRIBUTE_CHECK] = first;
    else
        def->last[ATTRIBUTE_CHECK]->next = first;
    def->last[ATTRIBUTE_CHECK] = last;
    return 0;
}

static enum field_type field_type_of(enum attribute_type type)
{
    if (type == ATTR_NUMBER)
        return FIELD_NUMBER;
    if (type == ATTR_FLAG)
        return FIELD_FLAG;
    return FIELD_STRING;
}

/* Stores a single-valued attribute of ATTRIBUTE_TABLE. A flag that is false stores nothing. */
static int store_one(struct decoder *d, const struct field_value *v, void *target)
{
    struct field_value value = *v;
    int rc = field_parse(d, field_type_of(attribute_table[v->field->arg].type), &value);
    if (rc != 0 || value.text == NULL)
        return rc;
    return store_single(d, &value, target);
}

/* ── Consul's fields that have no attribute ── */

/* Stores the field's value as metadata, under the key that its row names in `option`. */
static int store_as_meta(struct decoder *d, const struct field_value *v, void *def)
{
    definition_add(d, def, ATTRIBUTE_META, v->field->option, v->text);
    return 0;
}

/* Checks that the value is a number from 0 to 65535, and copies `v` to the field_value at offset `arg` of `target`. */
static int store_uint16(struct decoder *d, const struct field_value *v, void *target)
{
    if (v->text[strspn(v->text, "0123456789")] != '\0' || number_at_start(v->text) > UINT16_MAX)
        return decoder_error(d, &v->pos, "invalid value %.32s: expected a number from 0 to 65535", v->text);
    memcpy((char *)target + v->field->arg, v, sizeof(*v));
    return 0;
}

/* Stores one of Consul's tagged addresses as metadata: the key is META_TAGGED and its name, the value "PORT
 * ADDRESS". */
static int store_tagged_address(struct decoder *d, const struct json_pos *p, struct definition *def)
{
    struct tagged_address {
        struct field_value address, port;
    } a = {.address.text = "", .port.text = "0"};
    static const struct field rows[] = {
        {"address", FIELD_STRING, .arg = offsetof(struct tagged_address, address)},
        {"port", FIELD_NUMBER, store_uint16, .arg = offsetof(struct tagged_address, port)},
    };
    static const struct field_table table = {"a tagged address", rows, ARRAY_LEN(rows)};
    char text[META_VALUE_MAX + 2]; /* a truncated value is still too long for spec_new */
    if (p->key == NULL || !json_is_object(p->value))
        return decoder_error(d, p, "expected \"NAME\": {\"address\": ADDRESS, \"port\": NUMBER}");
    int rc = fields_decode(d, p, &table, &a);
    if (rc != 0)
        return rc;
    snprintf(text, sizeof(text), "%s %s", a.port.text, a.address.text);
    definition_add_meta(d, def, META_TAGGED, p->key, decoder_copy(d, text));
    return 0;
}

static int store_tagged_addresses(struct decoder *d, const struct field_value *v, void *def)
{
    if (!json_is_object(v->pos.value))
        return decoder_error(d, &v->pos, "expected an object");
    struct json_pos_iter addresses = json_pos_iter(&v->pos);
    for (struct json_pos p; json_pos_next(&addresses, &p);) {
        if (!d->is_lenient)
            p = field_unwrap_block(&p);
        int rc = store_tagged_address(d, &p, def);
        if (rc != 0)
            return rc;
    }
    return 0;
}

#define NO_MESH "Connect (the service mesh) is not supported; remove this key"

/* Returns false for a blank "connect" without nested objects. Even "sidecar_service": {} requests a proxy. */
static bool requests_mesh(const struct json_pos *p)
{
    for (void *at = json_object_iter(p->value); at != NULL; at = json_object_iter_next(p->value, at))
        if (json_is_object(json_object_iter_value(at)))
            return true;
    return !field_is_blank(p);
}

/* Treats a "connect" that requests the mesh like a field of the type FIELD_TOLERATED. */
static int tolerate_connect(struct decoder *d, const struct field_value *v, void *def)
{
    if (!requests_mesh(&v->pos))
        return 0;
    if (d->is_lenient)
        return decoder_error(d, &v->pos, NO_MESH);
    field_warn_ignored(d, v);
    return 0;
}

/* ── field tables ── */

static const struct field weights_rows[] = {
    {"passing", FIELD_NUMBER, store_weight, .arg = ATTRIBUTE_WEIGHT},
    {"warning", FIELD_NUMBER, store_uint16, .arg = offsetof(struct definition, warning_weight)},
};
static const struct field_table weights = {"weights", weights_rows, ARRAY_LEN(weights_rows)};

static const struct field locality_rows[] = {
    {"region", FIELD_STRING, store_single, .arg = ATTRIBUTE_REGION},
    {"zone", FIELD_STRING, store_as_meta, .option = META_ZONE},
};
static const struct field_table locality = {"locality", locality_rows, ARRAY_LEN(locality_rows)};

#define ONE(KEYWORD, name, ...) {#name, FIELD_ANY, store_one, .arg = ATTRIBUTE_##KEYWORD},
#define MANY(KEYWORD, name, usage, option, placeholder, ...)                                                           \
    {#name,                                                                                                            \
     FIELD_ANY,                                                                                                        \
     store_many,                                                                                                       \
     .arg = ATTRIBUTE_##KEYWORD,                                                                                       \
     .hint = placeholder,                                                                                              \
     .is_block = ATTRIBUTE_##KEYWORD == ATTRIBUTE_META},

static const struct field service_rows[] = {
    {"name", FIELD_STRING, .arg = offsetof(struct definition, name)},
    {"address", FIELD_STRING, .store = store_address},
    {"port", FIELD_NUMBER, .arg = offsetof(struct definition, port)},
    {"lease", FIELD_DURATION, .arg = offsetof(struct definition, lease)},
    {"draining", FIELD_FLAG, .arg = offsetof(struct definition, draining)},
    {"static", FIELD_FLAG, .arg = offsetof(struct definition, is_static)},
    {"id", FIELD_STRING, store_single, .arg = ATTRIBUTE_ID},
    {"check", FIELD_ANY, store_first_check, .arg = ATTRIBUTE_CHECK, .is_block = true},
    {"weights", FIELD_OBJECT, .members = &weights, .is_block = true, .hint = "{\"passing\": NUMBER}"},
    {"locality", FIELD_OBJECT, .members = &locality, .is_block = true, .hint = "{\"region\": \"NAME\"}"},
    {"socket_path", FIELD_TOLERATED, .hint = "Unix sockets are not supported; use an address and a port"},
    DEFINITION_SCOPE("namespace"),
    DEFINITION_SCOPE("partition"),
    {"peer_name", FIELD_REJECTED, .hint = "cluster peering is not supported"},
    {"enable_tag_override", FIELD_FLAG, store_as_meta, .option = META_TAG_OVERRIDE},
    {"tagged_addresses", FIELD_ANY, .store = store_tagged_addresses, .is_block = true},
    {"connect", FIELD_ANY, .store = tolerate_connect},
    {"proxy", FIELD_TOLERATED, .hint = NO_MESH},
    {"kind", FIELD_TOLERATED, .fallback = "typical", .hint = NO_MESH},
    {"token", .type = FIELD_IGNORED},
    ATTRIBUTE_TABLE(ONE, MANY)};
const struct field_table definition_service_fields = {"a service", service_rows, ARRAY_LEN(service_rows)};

/* Records Consul's warning weight, by default 1, as metadata. It is omitted if both weights are 1. Without a passing
 * weight, it is recorded only if it is set and the mode is strict. */
static void add_warning_weight(struct decoder *d, struct definition *def)
{
    const char *warning = def->warning_weight.text;
    if (!def->has_passing_weight) {
        if (warning != NULL && !d->is_lenient)
            definition_add(d, def, ATTRIBUTE_META, META_WARNING_WEIGHT, warning);
        return;
    }
    if (warning == NULL)
        warning = "1";
    if (strcmp(def->first[ATTRIBUTE_WEIGHT]->value, "1") != 0 || strcmp(warning, "1") != 0)
        definition_add(d, def, ATTRIBUTE_META, META_WARNING_WEIGHT, warning);
}

int definition_decode(struct decoder *d, const struct json_pos *p, struct definition *def)
{
    int rc = fields_decode(d, p, &definition_service_fields, def);
    if (rc != 0)
        return rc;
    bool has_port = def->port.text != NULL && strcmp(def->port.text, "0") != 0;
    if (!has_port && def->default_port != NULL)
        def->port = (struct field_value){.pos = def->default_port->pos, .text = def->default_port->value};
    add_warning_weight(d, def);
    return 0;
}
