/* Derives an instance to import from an etcd key and value that another program, such as SkyDNS, has written. After the
 * prefix, a key contains the service name, a slash and an arbitrary suffix, which becomes the instance ID. The value
 * contains the address and port.
 *
 * The input is untrusted. An error affects only the key that is being parsed.
 *
 * A missing priority or weight is rollcall's default and not SkyDNS's. During a migration, priority 10 would send all
 * SRV clients to the first migrated instance, and weight 100 would send it almost none. */
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/host_port.h"
#include "control/sync/import.h"

#define META_MAX        32 /* Maximum metadata entries imported per instance. */
#define NUMBER_TEXT_MAX 24 /* Buffer size for a 64-bit integer. */
#define QUOTED_MAX      60 /* Bytes of an invalid value that an error message shows. */

/* An instance spec under construction. `in` points into the other members, which provide the storage. */
struct import_fields {
    struct spec_input in;
    char address[CONFIG_HOST_MAX + 1], id[INSTANCE_ID_MAX + 1];
    struct host_port endpoint;                                   /* the parts of `address` */
    char host_text[NUMBER_TEXT_MAX], port_text[NUMBER_TEXT_MAX]; /* for SkyDNS members that are not strings */
    char priority_text[NUMBER_TEXT_MAX], weight_text[NUMBER_TEXT_MAX];
    char subdomain[IMPORT_KEY_MAX + 1]; /* Each tag is a suffix of this name. */
    const char *warning;
    const char *tags[TAG_LABELS_MAX];
    struct meta meta[META_MAX];
    char meta_values[META_MAX][NUMBER_TEXT_MAX];
    char etcd_key[IMPORT_KEY_MAX + 1];
};

/* ── keys ── */

/* Copies the `len` bytes of `name` to out->service, and validates them. Returns 0, or an error for an invalid name. */
static int parse_service(const char *name, size_t len, struct import_instance *out, struct err *e)
{
    if (len > SERVICE_NAME_MAX || memchr(name, '\0', len) != NULL)
        return err_set(e, ERR_BADARG, "invalid service name (limited to %d bytes, without NUL): \"%.*s\"",
                       SERVICE_NAME_MAX, (int)MIN(len, SERVICE_NAME_MAX), name);
    cstr_from_bytes(out->service, name, len);
    return service_name_check(out->service, e);
}

/* Returns true if an export wrote the key. The marker is in the key itself, so it works across processes and
 * restarts. */
static bool is_exported(const char *rest, const char *end)
{
    const char *last = end;
    while (last > rest && last[-1] != '/')
        last--;
    return (size_t)(end - last) >= strlen(EXPORT_MARKER) && memcmp(last, EXPORT_MARKER, strlen(EXPORT_MARKER)) == 0;
}

/* Derives the instance ID from the key suffix: "eu/10.0.0.5:8080" becomes eu-10-0-0-5-8080. If the result is invalid or
 * too long, the ID stays unset and defaults to the address and port. */
static void parse_id(const char *rest, size_t len, struct import_fields *p)
{
    if (len == 0 || len > INSTANCE_ID_MAX)
        return;
    for (size_t i = 0; i < len; i++)
        p->id[i] = ascii_is_alnum(rest[i]) ? rest[i] : '-';
    p->id[len] = '\0';
    if (instance_id_check(p->id, NULL) == 0)
        p->in.id = p->id;
}

/* Returns the number of bytes before the first slash, or `len` if there is none. */
static size_t component_len(const char *text, size_t len)
{
    const char *slash = memchr(text, '/', len);
    if (slash == NULL)
        return len;
    return (size_t)(slash - text);
}

/* Returns true if clients might query a name with this label of a SkyDNS key, so that not serving it deserves a
 * warning. That holds for any label but the last. The last is often just a unique string, such as 10.0.0.5:80, and
 * counts only if it is a valid label or starts with '*' or '_'. */
static bool may_be_queried(const char *label, bool is_last)
{
    return !is_last || label[0] == '*' || label[0] == '_' || tag_is_label(label);
}

/* Derives tags from the part of a SkyDNS key after the service. SkyDNS serves a key under its own name and every
 * parent, so "web/eu/r1/x" gets the tags eu, r1.eu and x.r1.eu. A single component needs no tag, because it is the
 * instance ID. Stops at a component that is invalid or too deep, with a warning if clients might query it. */
static void parse_key_tags(const char *rest, size_t len, struct import_fields *p)
{
    char *name = p->subdomain + sizeof(p->subdomain); /* It grows to the left, by one label for each component. */
    p->in.tags = p->tags;

    size_t at = 0;
    while (at < len) {
        size_t label_len = component_len(rest + at, len - at);
        bool is_first = at == 0;
        bool is_last = at + label_len == len;
        char label[DNS_LABEL_MAX + 1] = ""; /* An overlong label stays empty, which is invalid. */
        if (label_len < sizeof(label))
            memcpy(label, rest + at, label_len);

        bool is_too_deep = p->in.n_tags == TAG_LABELS_MAX || at + label_len > TAG_NAME_MAX;
        if (is_too_deep || !tag_is_label(label)) {
            if (may_be_queried(label, is_last))
                p->warning =
                    "only the key's parent names are served: it is too deep, or has a wildcard or an invalid label";
            return;
        }
        if (is_first && is_last)
            return;

        name -= label_len + 1;
        memcpy(name, label, label_len);
        name[label_len] = is_first ? '\0' : '.';
        p->tags[p->in.n_tags++] = name;
        at += label_len + 1;
    }
}

/* ── values ── */

/* Parses "10.0.0.5:8080", "[2001:db8::5]:8080" or "10.0.0.5" into the address and port of p->in, which are validated
 * later. The port defaults to "0". Returns 0, or ERR_BADARG if the text has none of these forms. */
static int parse_host_port(const char *text, size_t len, struct import_fields *p, struct err *e)
{
    while (len > 0 && strchr(" \t\r\n", text[len - 1]) != NULL)
        len--;
    if (len == 0 || len > CONFIG_HOST_MAX || memchr(text, '\0', len) != NULL)
        return err_set(e, ERR_BADARG, "invalid value: expected host:port, such as 10.0.0.5:8080");
    cstr_from_bytes(p->address, text, len);
    if (!host_port_split(p->address, "0", &p->endpoint))
        return err_set(e, ERR_BADARG, "invalid value: expected host:port, such as 10.0.0.5:8080");
    p->in.address = p->endpoint.host;
    p->in.port = p->endpoint.port;
    return 0;
}

/* Returns a JSON member of any type as a string, to be validated later. Returns NULL if it is absent, null or 0.
 * `buffer` must be filled with zeros, and receives the text of a member that is not a string. */
static const char *member_text(const json_t *object, const char *key, char buffer[NUMBER_TEXT_MAX])
{
    const json_t *value = json_object_get(object, key);
    if (value == NULL || json_is_null(value))
        return NULL;
    if (json_is_string(value))
        return json_string_value(value);
    (void)json_dumpb(value, buffer, NUMBER_TEXT_MAX - 1, JSON_ENCODE_ANY);
    if (strcmp(buffer, "0") == 0)
        return NULL;
    return buffer;
}

/* Appends an entry to the instance's metadata. Borrows both strings. Does nothing for a NULL or empty text, or if there
 * is no room. */
static void add_meta(struct import_fields *p, const char *key, const char *text)
{
    if (!cstr_is_empty(text) && p->in.n_meta < META_MAX)
        p->meta[p->in.n_meta++] = (struct meta){.key = key, .value = text};
}

/* Parses {"host": "10.0.0.5", "port": 8080, "priority": 10, "weight": 50, "ttl": 30, "text": "...", "group": "..."}. A
 * missing priority or weight gets rollcall's default, so that imported and registered instances share the traffic.
 * "ttl" is ignored, because the service defines the TTL. */
static int read_skydns(const json_t *value, struct import_fields *p, struct err *e)
{
    const char *host = member_text(value, "host", p->host_text);
    const char *port = member_text(value, "port", p->port_text);
    if (cstr_is_empty(host))
        return err_set(e, ERR_BADARG, "the SkyDNS record has no \"host\"; use a zone file for text-only records");
    if (json_is_true(json_object_get(value, "mail")))
        p->warning = "the MX record of the key is not served; use a zone file";
    p->in.address = host;
    p->in.port = port != NULL ? port : "0";
    p->in.priority = member_text(value, "priority", p->priority_text);
    p->in.weight = member_text(value, "weight", p->weight_text);
    add_meta(p, "text", json_string_value(json_object_get(value, "text")));
    add_meta(p, "group", json_string_value(json_object_get(value, "group")));
    return 0;
}

/* Adds a string, an integer or a boolean to the metadata. Other types are skipped. */
static void add_json_meta(struct import_fields *p, const char *key, const json_t *value)
{
    if (p->in.n_meta == META_MAX)
        return;
    if (meta_key_is_reserved(key)) {
        p->warning = "the metadata \"" META_ETCD_KEY "\" and \"" META_CONSUL "*\" is reserved, and is not imported";
    } else if (json_is_integer(value)) {
        char *text = p->meta_values[p->in.n_meta];
        snprintf(text, NUMBER_TEXT_MAX, "%lld", (long long)json_integer_value(value));
        add_meta(p, key, text);
    } else if (json_is_boolean(value)) {
        add_meta(p, key, json_is_true(value) ? "true" : "false");
    } else {
        add_meta(p, key, json_string_value(value));
    }
}

/* Parses {"Op": 0, "Addr": "10.0.0.5:8080", "Metadata": {"zone": "eu"}}. */
static int read_endpoint(const json_t *value, struct import_fields *p, struct err *e)
{
    const char *addr = json_string_value(json_object_get(value, "Addr"));
    if (addr == NULL)
        return err_set(e, ERR_BADARG, "missing \"Addr\": expected a value such as {\"Addr\": \"10.0.0.5:8080\"}");
    json_t *metadata = json_object_get(value, "Metadata");
    const char *key;
    json_t *member;
    json_object_foreach (metadata, key, member)
        add_json_meta(p, key, member);
    add_meta(p, "metadata", json_string_value(metadata)); /* It may be a string instead of an object. */
    return parse_host_port(addr, strlen(addr), p, e);
}

/* Returns true for the SkyDNS key of the domain itself, which is the prefix without its final slash. */
static bool is_domain_key(const struct import_source *s, const struct etcd_kv *kv)
{
    return s->form == IMPORT_SKYDNS && kv->key_len + 1 == s->prefix_len && memcmp(kv->key, s->prefix, kv->key_len) == 0;
}

/* Returns true if the key belongs to the source. The range of a service name also contains other names that start with
 * it, and etcd is not trusted to respect a range. */
static bool is_in_source(const struct import_source *s, const struct etcd_kv *kv)
{
    if (kv->key_len < s->prefix_len || memcmp(kv->key, s->prefix, s->prefix_len) != 0)
        return false;
    if (!s->prefix_is_service)
        return true;
    return kv->key_len == s->prefix_len || kv->key[s->prefix_len] == '/';
}

/* Reads the service name into `out`, and the instance ID and the tags into `p`. Returns 0, ERR_NOTFOUND if the key is
 * outside the source or was written by an export, or another error if it is invalid. */
static int parse_key(const struct import_source *s, const struct etcd_kv *kv, struct import_fields *p,
                     struct import_instance *out, struct err *e)
{
    if (is_domain_key(s, kv))
        return err_set(e, ERR_BADARG, "the key names the domain itself, not a service; use a zone file");
    if (!is_in_source(s, kv))
        return err_set(e, ERR_NOTFOUND, "the key is outside the import source");

    const char *end = kv->key + kv->key_len;
    const char *name = kv->key;
    if (!s->prefix_is_service)
        name += s->prefix_len;
    size_t name_len = component_len(name, (size_t)(end - name));
    const char *rest = name + name_len;
    if (rest < end) /* Skip the slash. */
        rest++;
    if (is_exported(rest, end))
        return err_set(e, ERR_NOTFOUND, "the key was written by a rollcall export");

    int rc = parse_service(name, name_len, out, e);
    if (rc != 0)
        return rc;
    parse_id(rest, (size_t)(end - rest), p);

    if (s->form != IMPORT_SKYDNS)
        return 0;
    if (!service_name_is_in_dns(out->service))
        return err_set(e, ERR_BADARG, "invalid service \"%s\": separate the labels of a SkyDNS key with '/'",
                       out->service);
    parse_key_tags(rest, (size_t)(end - rest), p);
    return 0;
}

int import_read(const struct import_source *s, const struct etcd_kv *kv, struct import_instance *out, struct err *e)
{
    struct import_fields p = {.in = {.author = AUTHOR_ADMIN}}; /* The operator has chosen the source. */
    p.in.meta = p.meta;
    int rc = parse_key(s, kv, &p, out, e);
    if (rc != 0)
        return rc;

    if (s->records_key) {
        memcpy(p.etcd_key, kv->key, kv->key_len);
        add_meta(&p, META_ETCD_KEY, p.etcd_key);
    }

    json_t *value = s->form != IMPORT_PLAIN ? json_loadb(kv->value, kv->value_len, 0, NULL) : NULL;
    if (s->form == IMPORT_PLAIN)
        rc = parse_host_port(kv->value, kv->value_len, &p, e);
    else if (!json_is_object(value))
        rc = err_set(e, ERR_BADARG, "invalid value \"%.*s\": expected a JSON object",
                     (int)MIN(kv->value_len, QUOTED_MAX), kv->value);
    else if (s->form == IMPORT_SKYDNS)
        rc = read_skydns(value, &p, e);
    else
        rc = read_endpoint(value, &p, e);

    if (rc == 0)
        rc = spec_new(&p.in, &spec_default_limits, &out->spec, e);
    out->warning = p.warning;
    json_decref(value);
    return rc;
}

/* ── sources ── */

/* Creates a source. Unless `prefix` is a service name, it is normalised to end with exactly one slash. */
static struct import_source make_source(const struct config_import *c, const char *prefix, size_t len,
                                        bool prefix_is_service)
{
    struct import_source s = {.form = c->form, .prefix_is_service = prefix_is_service};
    while (!prefix_is_service && len > 0 && prefix[len - 1] == '/')
        len--;
    memcpy(s.prefix, prefix, len);
    if (!prefix_is_service)
        s.prefix[len++] = '/';
    s.prefix_len = (uint16_t)len;
    return s;
}

/* Appends the labels of `domain` in reverse order: "/skydns/" and service.local give "/skydns/local/service/". */
static void add_domain(struct import_source *s, const struct dns_name *domain)
{
    const uint8_t *labels[DNS_NAME_MAX];
    size_t n = 0;
    for (const uint8_t *at = domain->wire; *at != 0; at += 1 + *at)
        labels[n++] = at;
    while (n > 0) {
        const uint8_t *label = labels[--n];
        memcpy(s->prefix + s->prefix_len, label + 1, *label);
        s->prefix_len = (uint16_t)(s->prefix_len + *label);
        s->prefix[s->prefix_len++] = '/';
    }
}

/* Appends the sources of one configured element to `all`, an array of struct import_source. */
static void expand_element(const struct config_import *c, const struct dns_name *domains, size_t n_domains,
                           struct buf *all)
{
    struct import_source s;
    if (c->form == IMPORT_SKYDNS) {
        for (size_t i = 0; i < n_domains; i++) {
            s = make_source(c, c->keys, strlen(c->keys), false);
            add_domain(&s, &domains[i]);
            buf_append(all, &s, sizeof(s));
        }
    } else if (c->is_names) {
        for (const char *name = c->keys; *name != '\0'; name += strspn(name, "|")) {
            s = make_source(c, name, strcspn(name, "|"), true);
            buf_append(all, &s, sizeof(s));
            name += s.prefix_len;
        }
    } else {
        s = make_source(c, c->keys, strlen(c->keys), false);
        buf_append(all, &s, sizeof(s));
    }
}

struct import_source *import_sources(const struct config_import *imports, size_t n, const struct dns_name *domains,
                                     size_t n_domains, size_t *n_out)
{
    struct buf all = {0};
    for (size_t i = 0; i < n; i++)
        expand_element(&imports[i], domains, n_domains, &all);
    *n_out = all.len / sizeof(struct import_source);
    return (void *)all.data;
}
