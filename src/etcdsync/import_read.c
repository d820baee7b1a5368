/* Parses imported keys and values in each format. After the prefix, a key contains the service name, a slash and an
 * arbitrary suffix, which becomes the instance ID. The value contains the address and port.
 *
 * The input is untrusted. An error affects only the key that is being parsed. */
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "etcdsync/import.h"

#define META_MAX 32 /* Maximum metadata entries imported per instance. */
#define NUMBERS  4

/* An instance spec under construction. `in` points into the other members, which provide the storage. */
struct import_fields {
    struct spec_input in;
    char address[CONFIG_HOST_MAX + 1], id[INSTANCE_ID_MAX + 1];
    char numbers[NUMBERS][24];
    char subdomain[IMPORT_KEY_MAX + 1]; /* Each tag is a suffix of this name. */
    const char *warning;
    const char *tags[TAG_LABELS_MAX];
    struct meta meta[META_MAX];
    char meta_values[META_MAX][24];
    char etcd_key[IMPORT_KEY_MAX + 1];
};

/* ── keys ── */

static int parse_service(const char *name, size_t len, struct import_instance *out, struct err *e)
{
    if (len > SERVICE_NAME_MAX || memchr(name, '\0', len) != NULL)
        return err_set(e, ERR_BADARG, "invalid service name (limited to %d bytes, without NUL): \"%.*s\"",
                       SERVICE_NAME_MAX, len > SERVICE_NAME_MAX ? SERVICE_NAME_MAX : (int)len, name);
    memcpy(out->service, name, len);
    out->service[len] = '\0';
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
    for (size_t i = 0; i < len; i++) {
        char c = rest[i];
        bool is_alnum = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
        p->id[i] = is_alnum ? c : '-';
    }
    p->id[len] = '\0';
    if (instance_id_check(p->id, NULL) == 0)
        p->in.id = p->id;
}

/* SkyDNS serves a key under its own name and every parent. "web/eu/r1/x" therefore gets the tags eu, r1.eu and x.r1.eu.
 * A single component needs no tag, because it is the instance ID. */
static void parse_key_tags(const char *rest, size_t len, struct import_fields *p)
{
    char *name = p->subdomain + sizeof(p->subdomain);
    p->in.tags = p->tags;
    for (size_t at = 0, n; at < len; at += n + 1) {
        const char *slash = memchr(rest + at, '/', len - at);
        char label[DNS_LABEL_MAX + 1] = "";
        n = slash != NULL ? (size_t)(slash - rest) - at : len - at;
        memcpy(label, rest + at, n < sizeof(label) ? n : 0);
        if (!tag_is_label(label) || p->in.n_tags == TAG_LABELS_MAX || at + n > TAG_NAME_MAX) {
            /* The last component is often just a unique string, such as 10.0.0.5:80, which clients do not query. */
            if (slash != NULL || label[0] == '*' || label[0] == '_' || tag_is_label(label))
                p->warning =
                    "only the key's parent names are served: it is too deep, or has a wildcard or an invalid label";
            return;
        }
        *--name = at > 0 ? '.' : '\0';
        name = memcpy(name - n, label, n);
        if (n < len)
            p->tags[p->in.n_tags++] = name;
    }
}

/* ── values ── */

/* Parses "10.0.0.5:8080", "[2001:db8::5]:8080" or "10.0.0.5". */
static int parse_host_port(const char *text, size_t len, struct import_fields *p, struct err *e)
{
    while (len > 0 && strchr(" \t\r\n", text[len - 1]) != NULL)
        len--;
    if (len == 0 || len > CONFIG_HOST_MAX || memchr(text, '\0', len) != NULL)
        return err_set(e, ERR_BADARG, "invalid value: expected host:port, such as 10.0.0.5:8080");
    memcpy(p->address, text, len);
    p->address[len] = '\0';
    char *colon = strrchr(p->address, ':'), *bracket = strchr(p->address, ']');
    bool has_port = colon != NULL && (bracket != NULL ? colon == bracket + 1 : colon == strchr(p->address, ':'));
    p->in.address = p->address;
    p->in.port = "0";
    if (has_port) {
        *colon = '\0';
        p->in.port = colon + 1;
    }
    if (bracket != NULL && p->address[0] == '[') {
        *bracket = '\0';
        p->in.address++;
    }
    return 0;
}

static int read_plain(const struct etcd_kv *kv, struct import_fields *p, json_t *value, struct err *e)
{
    (void)value;
    return parse_host_port(kv->value, kv->value_len, p, e);
}

/* Returns a JSON member of any type as a string, to be validated later. Returns NULL if it is absent, null or 0. */
static const char *member(struct import_fields *p, unsigned i, const json_t *from, const char *key)
{
    const json_t *value = json_object_get(from, key);
    char *text = p->numbers[i]; /* Zero-initialised; the last byte is never overwritten. */
    if (value == NULL || json_is_null(value))
        return NULL;
    if (json_is_string(value))
        return json_string_value(value);
    (void)json_dumpb(value, text, sizeof(p->numbers[i]) - 1, JSON_ENCODE_ANY);
    return strcmp(text, "0") != 0 ? text : NULL;
}

static void add_meta(struct import_fields *p, const char *key, const char *text)
{
    if (text != NULL && text[0] != '\0' && p->in.n_meta < META_MAX)
        p->meta[p->in.n_meta++] = (struct meta){.key = key, .value = text};
}

/* Parses {"host": "10.0.0.5", "port": 8080, "priority": 10, "weight": 50, "ttl": 30, "text": "...", "group": "..."}. A
 * missing priority or weight gets rollcall's default, so that imported and registered instances share the traffic.
 * "ttl" is ignored, because the service defines the TTL. */
static int read_skydns(const struct etcd_kv *kv, struct import_fields *p, json_t *value, struct err *e)
{
    (void)kv;
    const char *host = member(p, 0, value, "host"), *port = member(p, 1, value, "port");
    if (host == NULL || host[0] == '\0')
        return err_set(e, ERR_BADARG, "the SkyDNS record has no \"host\"; use a zone file for text-only records");
    if (json_is_true(json_object_get(value, "mail")))
        p->warning = "the MX record of the key is not served; use a zone file";
    p->in.address = host;
    p->in.port = port != NULL ? port : "0";
    p->in.priority = member(p, 3, value, "priority");
    p->in.weight = member(p, 2, value, "weight");
    add_meta(p, "text", json_string_value(json_object_get(value, "text")));
    add_meta(p, "group", json_string_value(json_object_get(value, "group")));
    return 0;
}

/* Parses {"Op": 0, "Addr": "10.0.0.5:8080", "Metadata": {"zone": "eu"}}. */
static int read_endpoint(const struct etcd_kv *kv, struct import_fields *p, json_t *value, struct err *e)
{
    (void)kv;
    const char *addr = json_string_value(json_object_get(value, "Addr")), *key;
    json_t *metadata = json_object_get(value, "Metadata"), *member;
    if (addr == NULL)
        return err_set(e, ERR_BADARG, "missing \"Addr\": expected a value such as {\"Addr\": \"10.0.0.5:8080\"}");
    json_object_foreach (metadata, key, member) {
        char *text = p->meta_values[p->in.n_meta < META_MAX ? p->in.n_meta : 0];
        if (json_is_integer(member)) {
            (void)snprintf(text, sizeof(p->meta_values[0]), "%lld", (long long)json_integer_value(member));
            add_meta(p, key, text);
        } else {
            add_meta(p, key,
                     json_is_boolean(member) ? (json_is_true(member) ? "true" : "false") : json_string_value(member));
        }
    }
    add_meta(p, "metadata", json_string_value(metadata));
    return parse_host_port(addr, strlen(addr), p, e);
}

static const struct form {
    bool is_json, has_key_tags;
    int (*read)(const struct etcd_kv *kv, struct import_fields *p, json_t *value, struct err *e);
} forms[] = {
    [IMPORT_SKYDNS] = {true, true, read_skydns},
    [IMPORT_ENDPOINTS] = {true, false, read_endpoint},
    [IMPORT_PLAIN] = {false, false, read_plain},
};

int import_read(const struct import_source *s, const struct spec_limits *limits, const struct etcd_kv *kv,
                struct import_instance *out, struct err *e)
{
    const struct form *form = &forms[s->form];
    struct import_fields p = {.in = {.n_tags = 0}};
    if (s->form == IMPORT_SKYDNS && kv->key_len + 1 == s->prefix_len && memcmp(kv->key, s->prefix, kv->key_len) == 0)
        return err_set(e, ERR_BADARG, "the key names the domain itself, not a service; use a zone file");
    /* Do not trust etcd to return only keys with the requested prefix. */
    bool has_prefix = kv->key_len >= s->prefix_len && memcmp(kv->key, s->prefix, s->prefix_len) == 0;
    if (!has_prefix || (s->is_name && kv->key_len > s->prefix_len && kv->key[s->prefix_len] != '/'))
        return err_set(e, ERR_NOTFOUND, "the key is outside the import source");
    const char *name = kv->key + (s->is_name ? 0 : s->prefix_len), *end = kv->key + kv->key_len;
    const char *slash = memchr(name, '/', (size_t)(end - name));
    const char *rest = slash != NULL ? slash + 1 : end;
    if (is_exported(rest, end))
        return err_set(e, ERR_NOTFOUND, "the key was written by a rollcall export");
    int rc = parse_service(name, (size_t)((slash != NULL ? slash : end) - name), out, e);
    if (rc != 0)
        return rc;
    if (form->has_key_tags && !service_name_is_in_dns(out->service))
        return err_set(e, ERR_BADARG, "invalid service \"%s\": separate the labels of a SkyDNS key with '/'",
                       out->service);
    parse_id(rest, (size_t)(end - rest), &p);
    memcpy(p.etcd_key, kv->key, s->records_key ? kv->key_len : 0);
    add_meta(&p, META_ETCD_KEY, p.etcd_key);
    if (form->has_key_tags)
        parse_key_tags(rest, (size_t)(end - rest), &p);
    json_t *value = form->is_json ? json_loadb(kv->value, kv->value_len, 0, NULL) : NULL;
    if (form->is_json && !json_is_object(value))
        rc = err_set(e, ERR_BADARG, "invalid value \"%.*s\": expected a JSON object",
                     kv->value_len < 60 ? (int)kv->value_len : 60, kv->value);
    p.in.meta = p.meta;
    if (rc == 0)
        rc = form->read(kv, &p, value, e);
    if (rc == 0)
        rc = spec_new(&p.in, limits, &out->spec, e);
    out->warning = p.warning;
    json_decref(value);
    return rc;
}

/* ── sources ── */

/* Creates a source. Unless `prefix` is a service name, it is normalised to end with exactly one slash. */
static struct import_source make_source(const struct config_import *c, const char *prefix, size_t len, bool is_name)
{
    struct import_source s = {.form = c->form, .is_name = is_name};
    while (!is_name && len > 0 && prefix[len - 1] == '/')
        len--;
    memcpy(s.prefix, prefix, len);
    if (!is_name)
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

/* Expands one configured element into sources and returns their number. Only counts them if `out` is NULL. */
static size_t expand(const struct config_import *c, const struct dns_name *domains, size_t n_domains,
                     struct import_source *out)
{
    size_t n = 0;
    if (c->form == IMPORT_SKYDNS) {
        for (; n < n_domains && out != NULL; n++) {
            out[n] = make_source(c, c->keys, strlen(c->keys), false);
            add_domain(&out[n], &domains[n]);
        }
        return n_domains;
    }
    if (!c->is_names) {
        if (out != NULL)
            *out = make_source(c, c->keys, strlen(c->keys), false);
        return 1;
    }
    for (const char *name = c->keys; *name != '\0'; n++) {
        size_t len = strcspn(name, "|");
        if (out != NULL)
            out[n] = make_source(c, name, len, true);
        name += len + (name[len] == '|');
    }
    return n;
}

int import_sources(const struct config_import *imports, size_t n, const struct dns_name *domains, size_t n_domains,
                   struct import_source **out, size_t *n_out)
{
    size_t total = 0, at = 0;
    for (size_t i = 0; i < n; i++)
        total += expand(&imports[i], domains, n_domains, NULL);
    *out = calloc(total + 1, sizeof(**out));
    if (*out == NULL)
        return ERR_NOMEM;
    for (size_t i = 0; i < n; i++)
        at += expand(&imports[i], domains, n_domains, *out + at);
    *n_out = total;
    return 0;
}
