/* Writes the JSON types of the HTTP API's requests and responses as OpenAPI 3.0 schemas. The members of a request come
 * from the tables that decode it (control/servicefile/field.h), and their limits from the tables of attributes and
 * check options. */
#include "api/http/openapi/schema.h"

#include <ctype.h>
#include <stdio.h>

#include "api/http/http.h"
#include "base/must.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "control/servicefile/field.h"
#include "model/spec/attribute.h"
#include "model/spec/check_spec.h"

#define TEXT_SIZE 256

static const struct api_type *const type_tables[] = {api_native_types, api_consul_types, NULL};

/* The help of a repeatable attribute is about one option of the client, so it does not fit a list. */
#define HELP(keyword, name, usage, option, placeholder, help, ...) [ATTRIBUTE_##keyword] = help,
static const char *const attribute_help[N_REGISTER_OPTIONS] = {ALL_OPTIONS(HELP, ATTRIBUTE_SKIP)};

/* ── words ── */

static bool take_prefix(const char **text, const char *prefix)
{
    if (!ascii_has_prefix(*text, prefix))
        return false;
    *text += strlen(prefix);
    return true;
}

bool schema_take_optional(const char **type)
{
    return take_prefix(type, "optional ");
}

/* Compares like the decoder, so that "ServiceID" matches "service_id". `list` may be NULL. */
static bool has_word(const char *list, const char *key)
{
    char word[HTTP_WORD_SIZE];
    while (http_take_word(&list, word))
        if (field_key_equals(word, key))
            return true;
    return false;
}

/* Converts the key of a field to the spelling of Consul's API: "tls_server_name" becomes "TLSServerName". */
static void format_consul_key(const char *key, char out[HTTP_WORD_SIZE])
{
    static const char acronyms[] = "grpc http id tcp tls ttl udp";
    char part[HTTP_WORD_SIZE];
    must(strlen(key) < HTTP_WORD_SIZE);
    while (*key != '\0') {
        size_t len = strcspn(key, "_");
        CSTR_COPY_N(part, key, len);
        size_t n_capitals = has_word(acronyms, part) ? len : 1;
        for (size_t i = 0; i < n_capitals; i++)
            part[i] = (char)toupper((unsigned char)part[i]);
        out = stpcpy(out, part);
        key += len;
        key += strspn(key, "_");
    }
}

/* ── types; the add_ functions add keywords to an open schema ── */

static void add_definition(struct json *j, const struct api_type *t);

/* Returns the named type, or NULL. */
static const struct api_type *find_type(const char *name)
{
    for (const struct api_type *const *table = type_tables; *table != NULL; table++)
        for (const struct api_type *t = *table; t->name != NULL; t++)
            if (strcmp(t->name, name) == 0)
                return t;
    return NULL;
}

static void add_help(struct json *j, const char *help)
{
    if (help != NULL)
        json_text(j, "description", help);
}

/* `words` ends with NULL. */
static void add_enum(struct json *j, const char *const *words)
{
    json_text(j, "type", "string");
    json_open(j, "enum", '[');
    for (; *words != NULL; words++)
        json_text(j, NULL, *words);
    json_close(j, ']');
}

static void add_one_of(struct json *j, const char *list)
{
    char word[HTTP_WORD_SIZE];
    json_text(j, "type", "string");
    json_open(j, "enum", '[');
    while (http_take_word(&list, word))
        json_text(j, NULL, word);
    json_close(j, ']');
}

static void add_range(struct json *j, uint32_t min, uint32_t max)
{
    json_text(j, "type", "integer");
    json_uint(j, "minimum", min);
    json_uint(j, "maximum", max);
}

/* Adds a type that is one word. */
static void add_simple_type(struct json *j, const char *type)
{
    char path[TEXT_SIZE];
    if (strcmp(type, "string") == 0 || strcmp(type, "boolean") == 0) {
        json_text(j, "type", type);
    } else if (strcmp(type, "int64") == 0) {
        json_text(j, "type", "integer");
        json_text(j, "format", "int64");
    } else if (strcmp(type, "integer") == 0) {
        add_simple_type(j, "int64");
        json_uint(j, "minimum", 0);
    } else if (strcmp(type, "uint16") == 0) {
        add_range(j, 0, UINT16_MAX);
    } else if (strcmp(type, "positive16") == 0) {
        add_range(j, 1, UINT16_MAX);
    } else if (strcmp(type, "flag") == 0) {
        add_enum(j, (const char *[]){"", NULL});
    } else if (strcmp(type, "null") == 0) { /* OpenAPI 3.0 has no such type. */
        json_text(j, "type", "object");
        json_bool(j, "nullable", true);
        json_open(j, "enum", '[');
        json_text(j, NULL, NULL);
        json_close(j, ']');
    } else {
        snprintf(path, sizeof(path), "#/components/schemas/%.64s", type);
        json_text(j, "$ref", path);
    }
}

static void add_alternatives(struct json *j, const char *type)
{
    char first[HTTP_WORD_SIZE];
    http_take_word(&type, first);
    bool has_or = take_prefix(&type, "or ");
    must(has_or);
    json_open(j, "anyOf", '[');
    schema_write(j, NULL, first, NULL);
    schema_write(j, NULL, type, NULL);
    json_close(j, ']');
}

static void add_type(struct json *j, const char *type)
{
    if (take_prefix(&type, "array of ")) {
        json_text(j, "type", "array");
        schema_write(j, "items", type, NULL);
    } else if (take_prefix(&type, "map of ")) {
        json_text(j, "type", "object");
        schema_write(j, "additionalProperties", type, NULL);
    } else if (take_prefix(&type, "one of ")) {
        add_one_of(j, type);
    } else if (take_prefix(&type, "null or ")) {
        json_bool(j, "nullable", true);
        const struct api_type *named = find_type(type);
        if (named != NULL) /* A reference cannot be nullable. */
            add_definition(j, named);
        else
            add_type(j, type);
    } else if (strchr(type, ' ') != NULL) {
        add_alternatives(j, type);
    } else {
        add_simple_type(j, type);
    }
}

static void add_described_type(struct json *j, const char *type, const char *help)
{
    add_help(j, help);
    if (help == NULL || find_type(type) == NULL) {
        add_type(j, type);
        return;
    }
    json_open(j, "allOf", '['); /* The siblings of a reference would be ignored. */
    schema_write(j, NULL, type, NULL);
    json_close(j, ']');
}

void schema_write(struct json *j, const char *key, const char *type, const char *help)
{
    json_open(j, key, '{');
    add_described_type(j, type, help);
    json_close(j, '}');
}

/* ── attributes and fields ── */

static void add_attribute(struct json *j, enum attribute_id id)
{
    const struct attribute *a = &attribute_table[id];
    add_help(j, attribute_help[id]);
    switch (a->type) {
    case ATTR_NUMBER:
        add_range(j, a->min, a->max);
        break;
    case ATTR_STRING:
        add_type(j, "string");
        if (a->max != 0)
            json_uint(j, "maxLength", a->max);
        break;
    case ATTR_FLAG:
        add_type(j, "boolean");
        break;
    case ATTR_LIST:
        add_type(j, "array of string");
        break;
    case ATTR_MAP:
        add_type(j, "map of string");
        break;
    }
}

/* Writes an attribute as a member of a response, where a number or a string is null if it is not set. */
static void write_shown_attribute(struct json *j, enum attribute_id id)
{
    const struct attribute *a = &attribute_table[id];
    bool is_always_set = a->member != 0;
    json_open(j, a->name, '{');
    add_attribute(j, id);
    if ((a->type == ATTR_NUMBER || a->type == ATTR_STRING) && !is_always_set)
        json_bool(j, "nullable", true);
    json_close(j, '}');
}

/* Returns the type of a field that is a scalar, or NULL. */
static const char *scalar_type(const struct field *f)
{
    switch (f->type) {
    case FIELD_STRING:
        return "string";
    case FIELD_NUMBER:
        return "uint16";
    case FIELD_FLAG:
        return "boolean";
    case FIELD_DURATION:
        return "Duration";
    default:
        return NULL;
    }
}

/* Adds a scalar field that sets a check option. */
static void add_check_option(struct json *j, const struct field *f, const struct check_option_values *values)
{
    char help[TEXT_SIZE];
    if (f->type == FIELD_FLAG)
        snprintf(help, sizeof(help), "Sets the check option %s.", f->option);
    else
        snprintf(help, sizeof(help), "The check option %s: %s.", f->option, values->expected);
    if (f->type == FIELD_NUMBER) {
        add_help(j, help);
        add_range(j, 0, values->max); /* 0 selects the default. */
    } else if (f->type == FIELD_STRING && values->words[0] != NULL) {
        add_help(j, help);
        add_enum(j, values->words);
    } else {
        add_described_type(j, scalar_type(f), help);
    }
}

/* Adds a field that a callback decodes. Unless it is an attribute, its type must describe it as a member instead. */
static void add_custom_field(struct json *j, const struct field *f)
{
    ATTRIBUTE_FOREACH (id)
        if (strcmp(attribute_table[id].name, f->key) == 0)
            add_attribute(j, id);
}

static void write_field(struct json *j, const struct field *f, bool is_closed)
{
    char key[HTTP_WORD_SIZE];
    struct check_option_values values;
    bool is_rejected = f->type == FIELD_REJECTED || f->type == FIELD_TOLERATED;
    if (is_rejected && f->fallback == NULL)
        return;

    format_consul_key(f->key, key);
    json_open(j, key, '{');
    if (is_rejected)
        add_one_of(j, f->fallback);
    else if (f->type == FIELD_IGNORED)
        add_help(j, "Ignored.");
    else if (f->type == FIELD_OBJECT)
        add_definition(j, &(struct api_type){.fields = f->members, .is_closed = is_closed});
    else if (f->type == FIELD_ANY)
        add_custom_field(j, f);
    else if (f->option != NULL && check_option_values(f->option, &values))
        add_check_option(j, f, &values);
    else
        add_type(j, scalar_type(f));
    json_close(j, '}');
}

/* ── objects ── */

static bool has_member(const struct api_member *members, const char *key)
{
    for (const struct api_member *m = members; m != NULL && m->names != NULL; m++)
        if (has_word(m->names, key))
            return true;
    return false;
}

/* Returns true if the type takes the row `key` from its table of fields or attributes. */
static bool takes_row(const struct api_type *t, const char *key)
{
    return !has_member(t->members, key) && !has_member(t->shared, key) && !has_word(t->omitted, key);
}

static bool takes_attribute(const struct api_type *t, enum attribute_id id)
{
    return t->has_attributes && !attribute_table[id].is_hidden && takes_row(t, attribute_table[id].name);
}

static void write_members(struct json *j, const struct api_member *members)
{
    char name[HTTP_WORD_SIZE];
    for (const struct api_member *m = members; m != NULL && m->names != NULL; m++) {
        const char *type = m->type;
        schema_take_optional(&type);
        for (const char *names = m->names; http_take_word(&names, name);)
            schema_write(j, name, type, m->help);
    }
}

static void add_properties(struct json *j, const struct api_type *t)
{
    json_open(j, "properties", '{');
    write_members(j, t->members);
    write_members(j, t->shared);
    for (size_t i = 0; t->fields != NULL && i < t->fields->n_rows; i++)
        if (takes_row(t, t->fields->rows[i].key))
            write_field(j, &t->fields->rows[i], t->is_closed);
    ATTRIBUTE_FOREACH (id)
        if (takes_attribute(t, id))
            write_shown_attribute(j, id);
    json_close(j, '}');
}

static void write_required_names(struct json *j, const struct api_member *members)
{
    char name[HTTP_WORD_SIZE];
    for (const struct api_member *m = members; m != NULL && m->names != NULL; m++) {
        const char *type = m->type;
        if (schema_take_optional(&type))
            continue;
        for (const char *names = m->names; http_take_word(&names, name);)
            json_text(j, NULL, name);
    }
}

/* Adds the list of required members, unless it is empty, which OpenAPI 3.0 does not allow. */
static void add_required(struct json *j, const struct api_type *t)
{
    const struct json before = *j;
    const size_t len_before = j->out->len;
    json_open(j, "required", '[');
    write_required_names(j, t->members);
    write_required_names(j, t->shared);
    ATTRIBUTE_FOREACH (id)
        if (takes_attribute(t, id))
            json_text(j, NULL, attribute_table[id].name);
    if (j->has_member) {
        json_close(j, ']');
        return;
    }
    *j = before;
    j->out->len = len_before;
}

/* Requires at least one of the members. The double negation hides "anyOf" from client generators, which would turn the
 * type into a union. */
static void add_needs_any(struct json *j, const char *names)
{
    char name[HTTP_WORD_SIZE];
    json_open(j, "not", '{');
    json_open(j, "not", '{');
    json_open(j, "anyOf", '[');
    while (http_take_word(&names, name)) {
        json_open(j, NULL, '{');
        json_open(j, "required", '[');
        json_text(j, NULL, name);
        json_close(j, ']');
        json_close(j, '}');
    }
    json_close(j, ']');
    json_close(j, '}');
    json_close(j, '}');
}

static void add_definition(struct json *j, const struct api_type *t)
{
    if (t->alias != NULL) {
        add_type(j, t->alias);
    } else if (t->words != NULL) {
        add_enum(j, t->words);
    } else {
        json_text(j, "type", "object");
        add_properties(j, t);
        add_required(j, t);
        if (t->needs_any != NULL)
            add_needs_any(j, t->needs_any);
        if (t->is_closed)
            json_bool(j, "additionalProperties", false);
    }
}

void schema_write_named_types(struct json *j)
{
    for (const struct api_type *const *table = type_tables; *table != NULL; table++) {
        for (const struct api_type *t = *table; t->name != NULL; t++) {
            json_open(j, t->name, '{');
            add_help(j, t->help);
            add_definition(j, t);
            json_close(j, '}');
        }
    }
}
