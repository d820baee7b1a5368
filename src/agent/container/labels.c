/* Parses the labels with which a container asks to be registered.
 *
 * A value that cannot be used is an error, because a guess could send traffic to the wrong place. An unknown label is
 * only a warning, so that a label of a later version does not remove a service.
 *
 * A Compose service is not named PROJECT-SERVICE, even on a conflict. The name would depend on what else runs, and two
 * projects may be two versions of one service. */
#include "agent/container/labels.h"

#include <stdio.h>
#include <string.h>

#include "agent/container/objects.h"
#include "agent/container/registrator.h"
#include "base/array.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/nearest.h"
#include "base/text/number.h"
#include "base/text/typed.h"
#include "base/xalloc.h"

#define PREFIX         "rollcall."
#define COMPOSE_PREFIX "com.docker.compose."
#define KEY_SHOWN_MAX  64U
#define WARNINGS_MAX   8 /* about the labels of one container */

bool container_port_parse(const char *text, struct container_port *out)
{
    uint64_t number;
    if (!number_scan(&text, UINT16_MAX, &number))
        return false;
    *out = (struct container_port){.number = (uint16_t)number, .is_udp = strcmp(text, "/udp") == 0};
    return *text == '\0' || strcmp(text, "/tcp") == 0 || out->is_udp;
}

/* ── values ── */

static int reject(const char *key, const char *value, const char *expected, struct err *e)
{
    return err_set(e, ERR_BADARG, "invalid label %.64s=\"%.48s\": expected %s", key, value, expected);
}

static int reject_excess(const char *key, struct err *e)
{
    return err_set(e, ERR_BADARG, "invalid label %.64s: more than %d items", key, LABELS_LIST_MAX);
}

static int read_service(struct labels *l, const char *key, const char *value, struct err *e)
{
    l->service = value;
    if (service_name_check(value, NULL) != 0)
        return reject(key, value, "a service name of letters, digits and hyphens, such as web", e);
    return 0;
}

static int read_port(struct labels *l, const char *key, const char *value, struct err *e)
{
    l->has_port = true;
    if (!container_port_parse(value, &l->port))
        return reject(key, value, "the port inside the container, such as 80 or 53/udp, or 0 for none", e);
    return 0;
}

static int read_named_port(struct labels *l, const char *key, const char *value, struct err *e)
{
    if (l->n_ports == LABELS_LIST_MAX)
        return reject_excess(key, e);
    struct label_port *p = &l->ports[l->n_ports++];
    p->name = key + strlen(PREFIX "port.");
    if (!container_port_parse(value, &p->port) || p->port.number == 0)
        return reject(key, value, "the port inside the container, such as 9090 or 53/udp", e);
    return 0;
}

static int read_tags(struct labels *l, const char *key, const char *value, struct err *e)
{
    for (const char *at = value + strspn(value, ", "); *at != '\0'; at += strspn(at, ", ")) {
        size_t len = strcspn(at, ",");
        while (at[len - 1] == ' ')
            len--;
        if (l->n_tags == LABELS_LIST_MAX)
            return reject_excess(key, e);
        l->tags[l->n_tags] = typed_unwrap(arena_copy(&l->strings, at, len));
        l->n_tags += l->tags[l->n_tags][0] != '\0';
        at += len;
    }
    return 0;
}

static int read_id(struct labels *l, const char *key, const char *value, struct err *e)
{
    l->id = value;
    if (instance_id_check(value, NULL) != 0)
        return reject(key, value, "up to 63 letters, digits and inner hyphens", e);
    return 0;
}

static int read_network(struct labels *l, const char *key, const char *value, struct err *e)
{
    l->network = value;
    return 0;
}

static int read_address(struct labels *l, const char *key, const char *value, struct err *e)
{
    l->address = value;
    if (strcmp(value, "container") == 0 || strcmp(value, "host") == 0)
        return 0;
    /* A name without a dot is more likely a mistyped keyword than a host. */
    struct address address;
    bool is_valid = strpbrk(value, ".:") != NULL && address_parse(value, &address, NULL) == 0;
    if (!is_valid || strcmp(value, "0.0.0.0") == 0)
        return reject(key, value, "container, host, an IP address or a fully qualified host name", e);
    return 0;
}

static int read_check(struct labels *l, const char *key, const char *value, struct err *e)
{
    if (l->n_checks == LABELS_LIST_MAX)
        return reject_excess(key, e);
    l->checks[l->n_checks++] = (struct label_check){.key = key, .spec = value};
    return 0;
}

/* is_excluded has already handled "true". */
static int read_ignore(struct labels *l, const char *key, const char *value, struct err *e)
{
    if (strcmp(value, "false") != 0)
        return reject(key, value, "true or false", e);
    return 0;
}

/* The labels that need the container's ports or networks, or differ from the option of their attribute. */
static const struct label_row {
    const char *name; /* A name that ends with a dot is a prefix. */
    int (*read)(struct labels *l, const char *key, const char *value, struct err *e);
} label_rows[] = {
    {"service", read_service}, {"port", read_port},       {"port.", read_named_port}, {"tags", read_tags},
    {"network", read_network}, {"address", read_address}, {"check", read_check},      {"check.", read_check},
    {"ignore", read_ignore},   {"id", read_id},
};
#define N_ROWS ARRAY_LEN(label_rows)

static bool is_prefix_row(const struct label_row *row)
{
    return strchr(row->name, '.') != NULL;
}

static const struct label_row *find_row(const char *name)
{
    for (const struct label_row *row = label_rows; row < label_rows + N_ROWS; row++) {
        if (strcmp(name, row->name) == 0)
            return row;
        if (is_prefix_row(row) && ascii_has_prefix(name, row->name))
            return row;
    }
    return NULL;
}

/* ── the labels that follow from the table of attributes ── */

static bool has_generic_label(enum attribute_id id)
{
    const struct attribute *a = &attribute_table[id];
    bool has_own_row = id == ATTRIBUTE_TAG || id == ATTRIBUTE_PORT || id == ATTRIBUTE_CHECK;
    return !has_own_row && !a->is_internal && !a->is_provenance;
}

/* Finds the attribute of a label such as "priority" or "meta.KEY". Sets all of `out` but the value. */
static bool find_attribute(const char *name, struct label_attribute *out)
{
    ATTRIBUTE_FOREACH (id) {
        const char *rest = has_generic_label(id) ? ascii_after_prefix(name, attribute_table[id].option) : NULL;
        bool is_map = attribute_table[id].type == ATTR_MAP;
        if (rest == NULL || *rest != (is_map ? '.' : '\0'))
            continue;
        *out = (struct label_attribute){.id = id, .key = is_map ? rest + 1 : NULL};
        return true;
    }
    return false;
}

/* Tries the value alone in a spec, so that an error can name its label. */
static int check_attribute(const struct label_attribute *a, struct err *e)
{
    struct meta pair;
    struct region_input address;
    const struct attribute_lists lists = {.meta = &pair, .region_addresses = &address};
    struct spec_input input = {.address = "192.0.2.1", .port = "0"};
    struct instance_spec *spec = NULL;
    if (a->id == ATTRIBUTE_META && meta_key_is_reserved(a->key))
        return err_set(e, ERR_BADARG, "rollcall itself uses this key; choose another");
    attribute_add(&input, &lists, a->id, a->key, a->value);
    int rc = spec_new(&input, &spec_default_limits, &spec, e);
    spec_unref(spec);
    return rc;
}

static int read_attribute(struct labels *l, const char *key, struct label_attribute a, struct err *e)
{
    if (attribute_table[a.id].type == ATTR_FLAG) {
        if (strcmp(a.value, "false") == 0)
            return 0;
        if (strcmp(a.value, "true") != 0)
            return reject(key, a.value, "true or false", e);
        a.value = ATTRIBUTE_FLAG_SET;
    }

    struct err cause;
    if (check_attribute(&a, &cause) != 0) {
        const char *expected = strstr(cause.text, "expected "); /* What precedes it repeats the value. */
        return err_set(e, ERR_BADARG, "invalid label %.64s=\"%.48s\": %s", key, a.value,
                       expected != NULL ? expected : cause.text);
    }
    if (l->n_attributes == LABELS_ATTRIBUTES_MAX)
        return err_set(e, ERR_BADARG, "invalid label %.64s: more than %d attributes", key, LABELS_ATTRIBUTES_MAX);
    l->attributes[l->n_attributes++] = a;
    return 0;
}

/* ── unknown labels ── */

/* Returns how much of an untrusted key fits into a warning, which is one line. */
static int shown_len(const char *key)
{
    size_t len = strcspn(key, "\n");
    return (int)MIN(len, KEY_SHOWN_MAX);
}

#define NAMES_MAX (N_ROWS + N_REGISTER_OPTIONS)

/* Gets the names of all labels, without the prefix and any key. Returns their number. */
static size_t list_names(const char *out[NAMES_MAX])
{
    size_t n = 0;
    for (size_t i = 0; i < N_ROWS; i++)
        if (!is_prefix_row(&label_rows[i]))
            out[n++] = label_rows[i].name;
    ATTRIBUTE_FOREACH (id)
        if (has_generic_label(id))
            out[n++] = attribute_table[id].option;
    return n;
}

static const char *key_placeholder(const char *name)
{
    ATTRIBUTE_FOREACH (id)
        if (attribute_table[id].type == ATTR_MAP && strcmp(attribute_table[id].option, name) == 0)
            return ".KEY";
    return "";
}

static void warn_unknown(const char *key, struct buf *warnings)
{
    const char *names[NAMES_MAX];
    size_t n_names = list_names(names);
    char word[NEAREST_WORD_MAX + 1];
    CSTR_COPY_UNTIL(word, key + strlen(PREFIX), ".");
    struct nearest nearest;
    nearest_init(&nearest, word);
    for (size_t i = 0; i < n_names; i++)
        nearest_offer(&nearest, names[i]);

    buf_printf(warnings, "unknown label %.*s is ignored; ", shown_len(key), key);
    const char *best = nearest_best(&nearest);
    if (best != NULL) {
        buf_printf(warnings, "did you mean " PREFIX "%s%s?\n", best, key_placeholder(best));
        return;
    }
    buf_puts(warnings, "the labels are");
    for (size_t i = 0; i < n_names; i++)
        buf_printf(warnings, " %s%s%c", names[i], key_placeholder(names[i]), i + 1 < n_names ? ',' : '\n');
}

/* ── the labels of a container ── */

/* The engine merges the image's labels into the container's, so only an equal value shows where a label came from. */
static bool is_own(const json_t *labels, const json_t *inherited, const char *key)
{
    const json_t *value = json_object_get(labels, key);
    return json_is_string(value) && !json_equal(value, json_object_get(inherited, key));
}

/* Compose writes the project and the service into the images that it builds. It sets these only on containers, and
 * then overrides the image's project and service too. */
static bool is_started_by_compose(const json_t *labels, const json_t *inherited)
{
    return is_own(labels, inherited, COMPOSE_PREFIX "config-hash") ||
           is_own(labels, inherited, COMPOSE_PREFIX "container-number") ||
           is_own(labels, inherited, COMPOSE_PREFIX "oneoff");
}

static bool runs_rollcall(const json_t *container)
{
    const char *program = object_text(container, "Path");
    const char *slash = strrchr(program, '/');
    if (slash != NULL)
        program = slash + 1;
    if (strcmp(program, "rollcalld") == 0 || strcmp(program, "rollcall-agent") == 0)
        return true;
    if (strcmp(program, "rollcall") != 0)
        return false;
    size_t i;
    const json_t *argument;
    json_array_foreach (json_object_get(container, "Args"), i, argument)
        if (json_is_string(argument) && strcmp(json_string_value(argument), "agent") == 0)
            return true;
    return false;
}

static int name_after_compose(const json_t *labels, const json_t *inherited, struct labels *out, struct buf *warnings,
                              struct err *e)
{
    const char *service = object_text(labels, COMPOSE_PREFIX "service");
    if (*service == '\0')
        return 0;
    if (!is_started_by_compose(labels, inherited)) {
        if (!is_own(labels, inherited, COMPOSE_PREFIX "service"))
            buf_puts(warnings, "the Compose labels come from the image and are ignored; --image-labels allows them\n");
        return 0;
    }
    if (service_name_check(service, NULL) != 0)
        return err_set(e, ERR_BADARG, "the Compose service \"%.64s\" is no valid name; set " PREFIX "service", service);
    out->service = service;
    out->project = object_text(labels, COMPOSE_PREFIX "project");
    if (tag_is_name(out->project))
        out->tags[out->n_tags++] = out->project;
    return 0;
}

/* In Compose's list form, the quotes of KEY="VALUE" are part of the value. */
static const char *unwrapped(struct labels *l, const char *value)
{
    return typed_unwrap(arena_copy(&l->strings, value, strlen(value)));
}

/* Reads the labels that start with "rollcall.", and counts the container's own in *n_own. */
static int read_own(json_t *labels, const json_t *inherited, struct labels *out, size_t *n_own, struct buf *warnings,
                    struct err *e)
{
    size_t n_warnings = 0;
    const char *key;
    const json_t *value;
    json_object_foreach (labels, key, value) {
        if (!ascii_has_prefix(key, PREFIX))
            continue;
        if (!is_own(labels, inherited, key)) {
            if (n_warnings++ < WARNINGS_MAX)
                buf_printf(warnings, "label %.*s comes from the image and is ignored; --image-labels allows it\n",
                           shown_len(key), key);
            continue;
        }

        out->has_own = true;
        struct label_attribute attribute = {0};
        const struct label_row *row = find_row(key + strlen(PREFIX));
        if (row == NULL && !find_attribute(key + strlen(PREFIX), &attribute)) {
            if (n_warnings++ < WARNINGS_MAX)
                warn_unknown(key, warnings);
            continue;
        }

        (*n_own)++;
        attribute.value = unwrapped(out, json_string_value(value));
        int rc = row != NULL ? row->read(out, key, attribute.value, e) : read_attribute(out, key, attribute, e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

static bool is_excluded(const json_t *labels, const json_t *inherited)
{
    char ignore[32];
    CSTR_COPY(ignore, object_text(labels, PREFIX "ignore"));
    /* `docker compose run` copies the labels of the service, but runs another command. */
    if (is_own(labels, inherited, COMPOSE_PREFIX "oneoff") &&
        strcmp(object_text(labels, COMPOSE_PREFIX "oneoff"), "True") == 0)
        return true;
    return is_own(labels, inherited, PREFIX "ignore") && strcmp(typed_unwrap(ignore), "true") == 0;
}

/* A tag that follows a check cannot also be fixed. If only its quotes told the two apart, the check decides. */
static void drop_checked_tags(struct labels *l, const char *typed)
{
    char tag[CHECK_SPEC_TEXT_MAX], strings[CHECK_STRINGS_MAX];
    struct check_spec spec;
    for (size_t k = 0; strcmp(typed, unwrapped(l, typed)) != 0 && k < l->n_checks; k++) {
        if (check_spec_parse(l->checks[k].spec, strings, &spec, NULL) != 0 || check_option(&spec, "tag", tag) <= 0)
            continue;
        for (size_t i = l->n_tags; i-- > 0;)
            if (label_equal(l->tags[i], tag))
                l->tags[i] = l->tags[--l->n_tags];
    }
}

int labels_read(const json_t *container, const json_t *inherited, bool uses_compose, struct labels *out,
                struct buf *warnings, struct err *e)
{
    json_t *labels = object_child(container, "Config", "Labels");
    *out = (struct labels){0};
    if (is_excluded(labels, inherited))
        return 0;
    registrator_warn(container, warnings);
    size_t n_own = 0;
    int rc = read_own(labels, inherited, out, &n_own, warnings, e);
    drop_checked_tags(out, object_text(labels, PREFIX "tags"));
    if (rc != 0 || out->service != NULL)
        return rc;
    if (uses_compose && !runs_rollcall(container))
        rc = name_after_compose(labels, inherited, out, warnings, e);
    if (rc == 0 && out->service == NULL && n_own > 0)
        buf_puts(warnings, "the container is not registered, because it lacks the label " PREFIX "service\n");
    return rc;
}

void labels_fini(struct labels *l)
{
    arena_fini(&l->strings);
}

bool labels_are_relevant(json_t *labels, bool uses_compose)
{
    const char *key;
    const json_t *value;
    json_object_foreach (labels, key, value)
        if (ascii_has_prefix(key, PREFIX))
            return true;
    return uses_compose && json_object_get(labels, COMPOSE_PREFIX "service") != NULL;
}

const char *labels_claimed_service(json_t *labels, bool uses_compose)
{
    if (!labels_are_relevant(labels, uses_compose) || is_excluded(labels, NULL))
        return NULL;
    const char *service = object_text(labels, PREFIX "service");
    return *service != '\0' ? service : object_text(labels, COMPOSE_PREFIX "service");
}

json_t *labels_of_image(const json_t *image)
{
    json_t *relevant = xcheck(json_object());
    const char *key;
    json_t *value;
    json_object_foreach (object_child(image, "Config", "Labels"), key, value) {
        if (!ascii_has_prefix(key, PREFIX) && !ascii_has_prefix(key, COMPOSE_PREFIX))
            continue;
        if (json_object_set(relevant, key, value) != 0)
            exit_out_of_memory();
    }
    return relevant;
}
