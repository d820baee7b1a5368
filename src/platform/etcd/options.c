#include "platform/etcd/options.h"

#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/duration.h"
#include "base/text/typed.h"
#include "base/xalloc.h"
#include "platform/config/option.h"

#define AT(field)      .offset = offsetof(struct config_etcd, field)
#define LIST_AT(field) AT(field), .count_offset = offsetof(struct config_etcd, n_##field)
#define ETCD_PORT      2379
#define KEYS_MAX       sizeof(((struct config_import *)NULL)->keys)

static const char *const forms[] = {
    [IMPORT_SKYDNS] = "skydns", [IMPORT_ENDPOINTS] = "endpoints", [IMPORT_PLAIN] = "plain"};

/* Finds the form whose name is the first `len` bytes of `text`. Returns false if there is none. */
static bool find_form(const char *text, size_t len, enum config_import_form *out)
{
    for (size_t i = 0; i < ARRAY_LEN(forms); i++) {
        if (strlen(forms[i]) == len && strncmp(forms[i], text, len) == 0) {
            *out = (enum config_import_form)i;
            return true;
        }
    }
    return false;
}

/* Validates the part of the element `text` that is a key prefix or, if `is_names`, a list such as "web|api". */
static int verify_keys(const char *text, const char *keys, bool is_names, struct err *e)
{
    const char *example = is_names ? "plain:=user_service|video_service" : "plain:/svc";
    const char *forbidden = is_names ? " =/" : " =|";
    bool has_empty_name = keys[0] == '|' || strstr(keys, "||") != NULL;
    if (keys[0] == '\0' || strlen(keys) >= KEYS_MAX || has_empty_name)
        return err_set(e, ERR_BADARG, "invalid value \"%.60s\": expected 1 to %zu bytes after the colon, such as %s",
                       text, KEYS_MAX - 1, example);
    if (strpbrk(keys, forbidden) != NULL)
        return err_set(e, ERR_BADARG,
                       "invalid value \"%.60s\": expected a key prefix, such as plain:/svc, or a list of keys named "
                       "after services, such as plain:=user_service|video_service",
                       text);
    return 0;
}

/* Parses one import or export element, such as "plain:/svc" or "plain:=user_service|video_service". */
static int import_parse(const char *text, struct config_import *out, struct err *e)
{
    enum config_import_form form;
    const char *colon = strchr(text, ':');
    if (colon == NULL || !find_form(text, (size_t)(colon - text), &form))
        return err_set(e, ERR_BADARG,
                       "invalid value \"%.60s\": expected skydns:, endpoints: or plain: "
                       "followed by a key prefix, such as skydns:/skydns",
                       text);

    const char *keys = colon + 1;
    bool is_names = keys[0] == '=';
    if (is_names)
        keys++;
    if (is_names && form == IMPORT_SKYDNS)
        return err_set(e, ERR_BADARG,
                       "invalid value \"%.60s\": the skydns format does not support =NAME; "
                       "use a key prefix, such as skydns:/skydns",
                       text);
    int rc = verify_keys(text, keys, is_names, e);
    if (rc != 0)
        return rc;

    *out = (struct config_import){.form = form, .is_names = is_names};
    strcpy(out->keys, keys);
    return 0;
}

/* Callback of option_list: parses `element` into entry `i` of the option's array. */
static int import_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    return import_parse(element, (struct config_import *)option_field(row, base) + i, e);
}

/* Keys that are named after services are names. A prefix may be any text without the usual slips of a list. */
static int import_vet(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    static const char *const signs[] = {"=", "\"", "'", "\u201d", "\uff0c", "\u00a0"};
    for (size_t k = 0; k < ARRAY_LEN(signs); k++)
        if (strstr(element, signs[k]) != NULL)
            return typed_name_check(element, strlen(element), ":=|/", "entry", e);
    return 0;
}

/* Stores element `i` of the endpoints as "host:port". row->min is the default port. */
static int host_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    char **hosts = option_field(row, base);
    size_t len;
    uint16_t port = (uint16_t)row->min;
    if (strstr(element, "://") != NULL)
        return err_set(
            e, ERR_BADARG,
            "invalid endpoint \"%.60s\": expected host:port without a scheme; set tls = yes instead of https://",
            element);
    if (option_host(element, &len, &port) != 0)
        return err_set(e, ERR_BADARG,
                       "invalid endpoint \"%.60s\": expected host:port, such as 10.0.0.5:%u, "
                       "[2001:db8::5]:%u or etcd-1.example:%u",
                       element, (unsigned)row->min, (unsigned)row->min, (unsigned)row->min);
    hosts[i] = xmalloc(CONFIG_HOST_MAX + sizeof(":65535"));
    sprintf(hosts[i], "%.*s:%u", (int)len, element, port);
    return 0;
}

static const struct option_type option_imports = {"imports", .set = option_list_set, .each = import_each,
                                                  .vet = import_vet};
static const struct option_type option_hosts = {"hosts", .set = option_list_set, .each = host_each,
                                                .is_name_list = true, .clear = option_texts_clear};

static const struct option options[] = {
    {"etcd", "endpoints", &option_hosts, LIST_AT(endpoints), .value = "127.0.0.1:2379", .min = ETCD_PORT,
     .is_fixed = true,
     .help = "Addresses of the etcd members, as host or host:port (default port 2379). List all members so that the "
             "server can fail over when one does not respond."},
    {"etcd", "prefix", &option_text, AT(prefix), .value = "/rollcall/", .max = 200, .is_fixed = true,
     .help = "Prefix of all etcd keys of this cluster. Clusters with different prefixes can share one etcd."},
    {"etcd", "node", &option_text, AT(node), .value = "", .max = 200, .is_fixed = true,
     .help = "Name of this node, which must be unique in the cluster. If empty, the host name is used. A second "
             "process with the same name exits if the first one responds at its address. Otherwise it takes over."},
    {"etcd", "address", &option_text, AT(address), .value = "", .max = 63, .is_fixed = true,
     .help = "Address at which other nodes connect to this node's rollcall protocol listener, as address:port. If "
             "empty, the first non-loopback address in [registry] listen is used. Required if the node listens only on "
             "wildcard or loopback addresses."},
    {"etcd", "session", &option_seconds, AT(session_s), .value = "6s", .min = 2 * SECOND, .max = HOUR,
     .sharing = OPTION_SHARED,
     .help =
         "Timeout of this node's etcd session. If the node does not contact etcd for this long, other nodes take over "
         "the leases and health checks of its instances. The instances remain in DNS responses in the meantime."},
    {"etcd", "max_staleness", &option_duration, AT(max_staleness_ms), .value = "2s", .min = 300 * MS, .max = HOUR,
     .sharing = OPTION_SHARED,
     .help = "Maximum time since this node last confirmed that its copy of the registry matches etcd. Beyond it, the "
             "node rejects writes and lease renewals and suspends lease expiry, and clients should retry on another "
             "node. Must not exceed half of the session option. A lease that is not renewed expires later by the "
             "largest value of any node."},
    {"etcd", "stale_after", &option_duration, AT(stale_ms), .value = "10s", .max = DAY, .sharing = OPTION_SHARED,
     .help = "Time without synchronization with etcd after which this node adds the Extended DNS Error \"Stale "
             "Answer\" to its responses. 0 disables the marking."},
    {"etcd", "node_grace", &option_duration, AT(node_grace_ms), .value = "15s", .min = 2000, .max = DAY,
     .sharing = OPTION_SHARED,
     .help = "Time for which a node must be without an etcd session and unreachable for its peers before its "
             "host-bound instances turn critical. It should cover a restart. "
             "If the host does not even refuse connections, its instances are doubtful after about 6 seconds, and "
             "leave the names that have enough others."},
    {"etcd", "snapshot_max_age", &option_duration, AT(snapshot_max_age_ms), .value = "1d", .dev_value = "0",
     .max = 30 * DAY, .is_fixed = true,
     .help = "Maximum age of the local snapshot from which this node answers DNS queries if it starts while etcd is "
             "unreachable. 0 disables snapshots."},
    {"etcd", "compact", &option_duration, AT(compact_ms), .value = "1h", .max = 30 * DAY, .is_fixed = true,
     .help = "Length of history to retain when the cluster's leader compacts etcd. Compaction affects all keys in "
             "etcd, including those outside this cluster's prefix. 0 disables it; in that case, run etcd with "
             "--auto-compaction-retention so that its database does not grow indefinitely."},
    {"etcd", "quota", &option_size, AT(quota), .value = "2g", .min = MIB, .max = 1024 * GIB, .is_fixed = true,
     .help =
         "Storage quota of etcd, in bytes. Set it to etcd's --quota-backend-bytes. The leader compacts earlier than "
         "compact says whenever the cluster has written a sixteenth of this size, and rollcall warns when the "
         "database is nearly full."},
    {"etcd", "tls", &option_yesno, AT(has_tls), .value = "no", .is_fixed = true,
     .help = "Whether to connect to etcd over TLS. "
             "The certificates of the etcd members must match the hosts in endpoints."},
    {"etcd", "ca_file", &option_path, AT(ca_file), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .help = "PEM file with the CA certificates used to verify etcd."},
    {"etcd", "cert_file", &option_path, AT(cert_file), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .help = "PEM file with the client certificate presented to etcd. Required if etcd runs with --client-cert-auth."},
    {"etcd", "key_file", &option_path, AT(key_file), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .help = "PEM file with the private key for the etcd client certificate in cert_file."},
    {"etcd", "user", &option_text, AT(user), .value = "", .max = 200, .is_fixed = true,
     .help = "User name for etcd, if etcd has authentication enabled. The user needs read and write access to the keys "
             "under the configured prefix. Recent versions of etcd, such as 3.5.30, also require the role root to "
             "compact etcd and to read its size. Without that role, run etcd with --auto-compaction-retention and set "
             "compact to 0."},
    {"etcd", "password_file", &option_text, AT(password_file), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .help = "File whose first line is the password of the etcd user."},
    {"etcd", "import", &option_imports, LIST_AT(import), .value = "", .is_fixed = true,
     .help = "Key ranges in etcd from which to import instances registered by other software, each as FORMAT:PREFIX. "
             "The skydns format is used by SkyDNS, CoreDNS and ExternalDNS, and the endpoints format by etcd's Go "
             "client. The plain format has keys such as /svc/web or /svc/web/a with values such as 10.0.0.5:8080. For "
             "plain keys without a common prefix, list the keys, as in plain:=web|user_service. An imported instance "
             "exists as long as its key does. The first label of a SkyDNS name below a domain in [dns] is the "
             "service, and deeper names become tags. Without a priority or weight, such a key gets 0 and 1, not "
             "SkyDNS's 10 and 100. Keys that cannot be served are logged as import_skipped. In a cluster, the "
             "instances have the reserved metadata key etcd-key, and remain if the import is turned off."},
    {"etcd", "export", &option_imports, LIST_AT(export), .value = "", .is_fixed = true,
     .help = "Key ranges in etcd to which instances are exported for programs that read etcd directly, each as "
             "FORMAT:PREFIX with the same formats as the import option. An instance is exported while it is served in "
             "DNS, under a key that ends in rollcall-ID, where ID is the instance ID. Exported keys are never "
             "imported, and imported instances are never exported. The keys expire one minute after the server stops. "
             "The skydns format multiplies the weight by 100, and adds 10 to the priority. Standalone servers that "
             "have the same instances need different prefixes."},
};

const struct config_section etcd_section = {
    "etcd", OPTIONS(options), .size = sizeof(struct config_etcd),
    .help = "Connection to etcd and cluster settings. The import and export options work with any store type."};

/* Verifies the characters of the key prefix and the node name. Returns 0, or an error that names the option. */
static int verify_names(const struct ini_section *s, const struct config_etcd *o, struct err *e)
{
    const char *prefix = o->prefix;
    const char *node = o->node;
    if (prefix == NULL || strspn(prefix, NAME_CHARS "/") < strlen(prefix) || prefix[strlen(prefix) - 1] != '/')
        return ini_error(s, "prefix", e,
                         "must consist of letters, digits and \"-_./\" and end with /, such as /rollcall/");
    if (node != NULL && strspn(node, NAME_CHARS) < strlen(node))
        return ini_error(s, "node", e, "a node name may contain only letters, digits, '-', '_' and '.'");
    return 0;
}

static bool is_wildcard(const struct config_listen *l)
{
    static const uint8_t zeros[16];
    return !l->is_unix && memcmp(l->address, zeros, sizeof(zeros)) == 0;
}

int config_node_listener(const struct config *c)
{
    int loopback = -1;
    for (size_t i = 0; i < c->registry.n_listen; i++) {
        const struct config_listen *l = &c->registry.listen[i];
        if (l->is_unix || is_wildcard(l))
            continue;
        if (!config_listen_is_local(l))
            return (int)i;
        if (loopback < 0)
            loopback = (int)i;
    }
    return c->is_dev ? loopback : -1;
}

/* Verifies that other nodes can connect to this one: at [etcd] address or, if that is not set, at a [registry]
 * listener. */
static int verify_address(const struct ini_section *s, const struct config *c, struct err *e)
{
    const struct config_etcd *o = s->values;
    struct config_listen at;
    struct err cause;
    if (o->address == NULL && config_node_listener(c) >= 0)
        return 0;
    if (o->address == NULL)
        return ini_error(s, "address", e,
                         "required because [registry] listen has no specific address that other nodes can reach; set "
                         "this node's address, such as 10.0.0.5:5380 (127.0.0.1:5380 if all nodes are local)");
    if (config_listen_parse(o->address, &at, &cause) != 0)
        return ini_error(s, "address", e, "%s", cause.text);
    if (at.is_unix || is_wildcard(&at) || at.port == 0)
        return ini_error(
            s, "address", e,
            "must be the specific address and port at which other nodes reach this node, such as 10.0.0.5:5380");
    return 0;
}

/* Verifies that max_staleness is at most half of session, and that stale_after is 0 or at least max_staleness. Returns
 * 0, or an error that names the option. */
static int verify_times(const struct ini_section *s, const struct config_etcd *o, struct err *e)
{
    char text[DURATION_TEXT_MAX];
    if (2 * (uint64_t)o->max_staleness_ms > (uint64_t)o->session_s * 1000) {
        return ini_error(s, "max_staleness", e,
                         "must be at most half of session, which is %us, so that an isolated node stops accepting "
                         "writes before other nodes take over",
                         o->session_s);
    }
    if (o->stale_ms != 0 && o->stale_ms < o->max_staleness_ms) {
        return ini_error(s, "stale_after", e, "must be at least max_staleness, which is %s",
                         duration_format(o->max_staleness_ms, text));
    }
    return 0;
}

/* Verifies the options for connecting and authenticating to etcd. */
static int verify_connection(const struct ini_section *s, const struct config_etcd *o, bool is_cluster, struct err *e)
{
    static const char without_tls[] = "requires tls = yes";
    if (o->n_endpoints == 0)
        return ini_error(s, "endpoints", e, "at least one etcd endpoint is required, such as 127.0.0.1:2379");
    if (is_cluster && !o->has_tls && o->ca_file != NULL)
        return ini_error(s, "ca_file", e, without_tls);
    if (is_cluster && !o->has_tls && o->cert_file != NULL)
        return ini_error(s, "cert_file", e, without_tls);
    if (o->cert_file != NULL && o->key_file == NULL)
        return ini_error(s, "key_file", e, "required when cert_file is set");
    if (o->key_file != NULL && o->cert_file == NULL)
        return ini_error(s, "cert_file", e, "required when key_file is set");
    if (o->user != NULL && o->password_file == NULL)
        return ini_error(s, "password_file", e, "required when user is set");
    if (o->password_file != NULL && o->user == NULL)
        return ini_error(s, "user", e, "required when password_file is set");
    return 0;
}

/* Returns true if `key` is at or below the path `other`, as "/svc/", "/svc" and "/svc/eu" are for "/svc/". */
static bool is_within(const char *key, size_t key_len, const char *other, size_t len)
{
    while (len > 0 && other[len - 1] == '/')
        len--;
    if (key_len < len || memcmp(key, other, len) != 0)
        return false;
    return key_len == len || key[len] == '/';
}

/* Returns the key after the first one in a list such as "web|api", or "" if there is none. */
static const char *next_key(const char *keys)
{
    const char *separator = strchr(keys, '|');
    if (separator == NULL)
        return "";
    return separator + 1;
}

/* Returns true if two sets of keys overlap. Each argument is a key prefix or a list of keys, such as "web|api". */
static bool keys_overlap(const char *first, const char *second)
{
    for (const char *a = first; *a != '\0'; a = next_key(a)) {
        size_t a_len = strcspn(a, "|");
        for (const char *b = second; *b != '\0'; b = next_key(b)) {
            size_t b_len = strcspn(b, "|");
            if (is_within(a, a_len, b, b_len) || is_within(b, b_len, a, a_len))
                return true;
        }
    }
    return false;
}

/* Rejects exports that overlap, because they would overwrite each other, and in a cluster those below its own
 * prefix. */
static int verify_export(const struct ini_section *s, const struct config_etcd *o, bool is_cluster, struct err *e)
{
    for (size_t i = 0; i < o->n_export; i++) {
        const char *keys = o->export[i].keys;
        if (is_cluster && is_within(keys, strlen(keys), o->prefix, strlen(o->prefix)))
            return ini_error(s, "export", e,
                             "cannot export below [etcd] prefix, which is reserved for the cluster's own keys");
        for (size_t k = 0; k < i; k++) {
            const char *other = o->export[k].keys;
            if (keys_overlap(keys, other))
                return ini_error(s, "export", e, "%.60s and %.60s overlap; use a separate key prefix for each export",
                                 other, keys);
        }
    }
    return 0;
}

static int verify_cluster_node(const struct ini_section *s, const struct config *c, struct err *e)
{
    const struct config_etcd *o = s->values;
    int rc = verify_names(s, o, e);
    if (rc != 0)
        return rc;
    rc = verify_connection(s, o, true, e);
    if (rc != 0)
        return rc;
    rc = verify_export(s, o, true, e);
    if (rc != 0)
        return rc;
    if (o->n_import > 0 && !c->registry.options.allow_permanent)
        return ini_error(s, "import", e,
                         "requires [registry] allow_permanent = yes in a cluster, because imported instances are "
                         "registered without a lease");
    rc = verify_address(s, c, e);
    if (rc != 0)
        return rc;
    return verify_times(s, o, e);
}

int etcd_config_verify(const struct ini_section *s, const struct config *c, bool is_cluster, struct err *e)
{
    const struct config_etcd *o = s->values;
    if (is_cluster)
        return verify_cluster_node(s, c, e);
    bool uses_etcd = o->n_import > 0 || o->n_export > 0;
    if (!uses_etcd)
        return 0;
    int rc = verify_connection(s, o, false, e);
    if (rc != 0)
        return rc;
    return verify_export(s, o, false, e);
}
