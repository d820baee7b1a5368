/* Passes the services in Consul's catalog to the importer. A listing is split into nodes without being parsed, and only
 * the changed nodes are read.
 *
 * Any service can put arbitrary JSON into its node's entry, through a proxy's settings. A node that cannot be parsed is
 * therefore an outage of that node alone, or one service could freeze all others. */
#include "control/sync/consul.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/sync/import_private.h"

#define ENTRIES_MAX     100000 /* Limits the nodes, and also the instances. */
#define NODE_VALUES_MAX 500000 /* JSON values in one node, which bounds the parser's memory: about 10,000 services. */
#define STEP_BYTES      (1 << 17) /* Bytes to parse in one call. */
#define SKIP_SPEEDUP    32        /* How much faster an unchanged node is skipped than parsed. */

#define REVISION_UNREADABLE 2 /* The revision of any other node is odd. */

struct consul_source {
    struct import_range range;
    const struct registry *registry;
    const struct publisher *publisher;
    struct buf previous, current; /* The revisions (int64_t) of the nodes in the last listing, sorted, and this one. */
    /* Objects whose keys name the unreadable nodes of the last listing, and of this one. NULL if there are none. */
    json_t *unreadable, *next_unreadable;
};

struct consul_source *consul_source_new(const struct import_sink *sink, const struct registry *registry,
                                        const struct publisher *publisher, uint64_t seed)
{
    struct consul_source *s = xcalloc(1, sizeof(*s));
    s->range.import = import_new(&(struct import_options){.seed = seed}, sink, NULL);
    s->registry = registry;
    s->publisher = publisher;
    return s;
}

void consul_source_free(struct consul_source *s)
{
    if (s == NULL)
        return;
    import_free(s->range.import);
    buf_fini(&s->previous);
    buf_fini(&s->current);
    json_decref(s->unreadable);
    json_decref(s->next_unreadable);
    free(s);
}

struct import *consul_source_import(const struct consul_source *s)
{
    return s->range.import;
}

bool consul_source_has_unreadable(const struct consul_source *s)
{
    return json_object_size(s->unreadable) > 0;
}

bool consul_source_is_unreadable(const struct consul_source *s, const struct instance_spec *spec)
{
    if (s->unreadable == NULL || spec == NULL)
        return false;
    return json_object_get(s->unreadable, cstr_or_empty(spec_meta(spec, META_NODE))) != NULL;
}

static int compare_revisions(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(int64_t));
}

static bool has_revision(const struct buf *sorted, int64_t revision)
{
    size_t n = sorted->len / sizeof(revision);
    return n > 0 && bsearch(&revision, sorted->data, n, sizeof(revision), compare_revisions) != NULL;
}

/* Returns the length of the JSON object at the start of `text`, or 0 if it is incomplete or has too many values. */
static size_t object_len(const char *text, size_t len)
{
    size_t depth = 0, n_values = 0;
    bool is_in_string = false;
    for (size_t at = 0; at < len && n_values < NODE_VALUES_MAX; at++) {
        char c = text[at];
        if (c == '"') {
            is_in_string = !is_in_string;
        } else if (is_in_string) {
            if (c == '\\')
                at++;
        } else if (c == ',') {
            n_values++;
        } else if (c == '{' || c == '[') {
            n_values++;
            depth++;
        } else if (c == '}' || c == ']') {
            if (--depth == 0)
                return at + 1;
        }
    }
    return 0;
}

static void put_services(struct consul_source *s, struct consul_entry *entry, int64_t revision)
{
    size_t i;
    json_array_foreach (json_object_get(entry->node, "Services"), i, entry->service) {
        char key[IMPORT_KEY_MAX + 2]; /* A truncated key is still too long, so it is reported. */
        snprintf(key, sizeof(key), "%s/%s", consul_string(entry->node, "Node"), consul_string(entry->service, "ID"));
        const struct etcd_kv kv = {.key = key, .key_len = strlen(key), .mod_revision = revision};
        import_put(&s->range, &kv, consul_read, entry);
    }
}

/* Turns each NUL into U+FFFD. Jansson rejects a NUL in a key, and one in a value would cut it short, so that an ID
 * could pass for another, or for the empty one of a node's checks. */
static void replace_nuls(char *text)
{
    static const char nul[] = "\\u0000", replacement[] = "\\ufffd";
    for (char *at = strchr(text, '\\'); at != NULL && at[1] != '\0'; at = strchr(at + 2, '\\'))
        if (ascii_has_prefix(at, nul))
            memcpy(at, replacement, sizeof(replacement) - 1);
}

/* Parses the JSON value at the start of `text`. Consul writes a large number in a proxy's settings without an exponent,
 * so all numbers are read as reals. Returns 0, ERR_FORMAT or jansson's ERR_NOMEM. */
static int parse(const char *text, json_t **out)
{
    json_error_t error = {.text = ""};
    *out = json_loads(text, JSON_DECODE_INT_AS_REAL | JSON_DECODE_ANY | JSON_DISABLE_EOF_CHECK, &error);
    if (*out != NULL)
        return 0;
    bool lacks_memory = error.text[0] == '\0' || json_error_code(&error) == json_error_out_of_memory;
    return lacks_memory ? ERR_NOMEM : ERR_FORMAT;
}

/* Records the name of a node that cannot be parsed. Consul writes it before anything that a service has supplied.
 * Returns 0, an error of parse, or ERR_FORMAT if there is no name. */
static int note_unreadable(struct consul_source *s, const char *text)
{
    static const char member[] = "\"Node\":";
    const char *at = strstr(text, member);
    json_t *value;
    if (at == NULL)
        return ERR_FORMAT;
    int rc = parse(at + strlen(member), &value);
    if (rc != 0)
        return rc;

    const char *name = json_string_value(value);
    if (s->next_unreadable == NULL)
        s->next_unreadable = xcheck(json_object());
    if (name == NULL)
        rc = ERR_FORMAT;
    else if (json_object_set_new_nocheck(s->next_unreadable, name, json_null()) != 0)
        exit_out_of_memory();
    else if (json_object_get(s->unreadable, name) == NULL)
        import_report(s->range.import, name, "the node is not valid JSON, or is nested too deeply");
    json_decref(value);
    return rc;
}

/* Passes the services of a node to the importer. */
static void put_node(struct consul_source *s, json_t *node, int64_t revision)
{
    if (consul_string(node, "PeerName")[0] != '\0') /* A peer's services have other DNS names. */
        return;
    struct consul_entry entry = {.registry = s->registry,
                                 .publisher = s->publisher,
                                 .node = node,
                                 .worst_checks = xcheck(json_object()),
                                 .udp_checks = xcheck(json_object())};
    consul_index_checks(&entry);
    put_services(s, &entry, revision);
    json_decref(entry.worst_checks);
    json_decref(entry.udp_checks);
}

/* Applies a node that is new or has changed. If it is unreadable, changes *revision so that no later listing skips it.
 * Returns 0, ERR_FORMAT or jansson's ERR_NOMEM. */
static int apply_node(struct consul_source *s, const char *original, size_t len, int64_t *revision)
{
    json_t *node;
    char *text = xstrndup(original, len);
    replace_nuls(text);
    int rc = parse(text, &node);
    if (rc == 0) {
        put_node(s, node, *revision);
    } else if (rc == ERR_FORMAT) {
        *revision = REVISION_UNREADABLE;
        rc = note_unreadable(s, text);
    }
    json_decref(node);
    free(text);
    return rc;
}

/* Ends a listing, and removes the keys that none of its nodes has. Those of an unreadable node stay. */
static int finish(struct consul_source *s, struct err *e)
{
    buf_fini(&s->previous);
    s->previous = s->current;
    s->current = (struct buf){0};
    if (s->previous.len > 0)
        qsort(s->previous.data, s->previous.len / sizeof(int64_t), sizeof(int64_t), compare_revisions);
    json_decref(s->unreadable);
    s->unreadable = json_incref(s->next_unreadable);

    bool has_service = consul_source_has_unreadable(s);
    s->range.generation++;
    MAP_FOR_EACH (struct import_key, k, &s->range.import->keys, node) {
        if (has_revision(&s->previous, k->mod_revision) || consul_source_is_unreadable(s, k->instance.spec)) {
            k->generation = s->range.generation;
            has_service = true;
        }
    }
    if (!has_service)
        return err_set(e, ERR_IO, "Consul lists no service; the token needs read access to nodes and services");
    import_sweep(&s->range);
    return 0;
}

static int apply_nodes(struct consul_source *s, const char *listing, size_t len, size_t *at, struct err *e)
{
    for (size_t cost = 0; cost < STEP_BYTES;) {
        while (*at < len && strchr(", \t\r\n", listing[*at]) != NULL)
            ++*at;

        const char *node = listing + *at;
        if (*at < len && *node == ']')
            return finish(s, e);
        size_t node_len = *at < len && *node == '{' ? object_len(node, len - *at) : 0;
        if (node_len == 0)
            return err_set(e, ERR_FORMAT, "the response is not a list of nodes, or a node is too large");

        int64_t revision = (int64_t)(hash_bytes(node, node_len, s->range.import->options.seed) | 1);
        bool is_unchanged = has_revision(&s->previous, revision);
        int rc = is_unchanged ? 0 : apply_node(s, node, node_len, &revision);
        buf_append(&s->current, &revision, sizeof(revision));
        if (rc == ERR_FORMAT)
            return err_set(e, rc, "the response has a node without a readable name");
        if (rc != 0)
            return err_set_code(e, rc);

        if (s->current.len > ENTRIES_MAX * sizeof(revision) || s->range.n_keys > ENTRIES_MAX) {
            s->range.generation++;
            import_sweep(&s->range); /* Otherwise these keys would make every later listing fail too. */
            return err_set(e, ERR_LIMIT, "Consul has more than %d nodes or instances", ENTRIES_MAX);
        }

        *at += node_len;
        cost += is_unchanged ? node_len / SKIP_SPEEDUP : node_len;
    }
    return ERR_MORE;
}

int consul_source_apply(struct consul_source *s, const char *listing, size_t len, size_t *at, struct err *e)
{
    if (*at == 0) {
        if (len == 0 || listing[0] != '[')
            return err_set(e, ERR_FORMAT, "the response is not a list of nodes");
        if (s->current.len > 0) /* The keys have a mix of two listings, so no node can be skipped. */
            buf_reset(&s->previous);
        buf_reset(&s->current);
        json_decref(s->next_unreadable);
        s->next_unreadable = NULL;
        *at = 1;
    }
    return apply_nodes(s, listing, len, at, e);
}
