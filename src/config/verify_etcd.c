/* What must hold for [etcd]: for its import and export always, for a node of a cluster only with [store] type = etcd,
 * so that a section may be prepared. */
#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "config/option.h"
#include "config/verify.h"

#define NAME_LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_."

static bool is_cluster(const struct config *c)
{
    return strcmp(c->store.type, "etcd") == 0;
}

static int refuse(const struct draft *d, const char *key, const char *why, struct err *e)
{
    return draft_refuse(d, draft_section(d, "etcd"), option_find("etcd", key), ERR_BADARG, why, e);
}

/* ── names ── */

static int verify_names(const struct draft *d, const struct config *c, struct err *e)
{
    const char *prefix = c->etcd.prefix, *node = c->etcd.node;
    if (prefix == NULL || strspn(prefix, NAME_LETTERS "/") < strlen(prefix) || prefix[strlen(prefix) - 1] != '/')
        return refuse(d, "prefix", "it should be letters, digits and \"-_./\" with a / at the end, as /rollcall/", e);
    if (node != NULL && strspn(node, NAME_LETTERS) < strlen(node))
        return refuse(d, "node", "a node's name has letters, digits, '-', '_' and '.' only", e);
    return 0;
}

/* ── where this node is reached ── */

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
        loopback = loopback < 0 ? (int)i : loopback;
    }
    return c->is_dev ? loopback : -1;
}

static int verify_address(const struct draft *d, const struct config *c, struct err *e)
{
    struct config_listen at;
    struct err why;
    if (c->etcd.address == NULL && config_node_listener(c) >= 0)
        return 0;
    if (c->etcd.address == NULL)
        return refuse(d, "address",
                      "other nodes need it: [registry] listen has no single address that other machines reach. Say "
                      "where this node is, as 10.0.0.5:5380, or 127.0.0.1:5380 if all nodes are on this machine",
                      e);
    if (config_listen_parse(c->etcd.address, &at, &why) != 0)
        return refuse(d, "address", why.text, e);
    if (at.is_unix || is_wildcard(&at) || at.port == 0)
        return refuse(d, "address",
                      "it should be the one address and port at which other nodes reach this one, as 10.0.0.5:5380", e);
    return 0;
}

/* ── times ── */

static int verify_times(const struct draft *d, const struct config *c, struct err *e)
{
    char why[ERR_TEXT_MAX], text[DURATION_TEXT_MAX];
    if (2 * (uint64_t)c->etcd.freshness_ms > (uint64_t)c->etcd.session_s * 1000) {
        snprintf(why, sizeof(why),
                 "it should be at most half of session, which is %us: others take over what a silent node has, and "
                 "that must know before",
                 c->etcd.session_s);
        return refuse(d, "freshness", why, e);
    }
    if (c->etcd.stale_ms != 0 && c->etcd.stale_ms < c->etcd.freshness_ms) {
        snprintf(why, sizeof(why), "it should not be shorter than freshness, which is %s",
                 duration_format(c->etcd.freshness_ms, text));
        return refuse(d, "stale", why, e);
    }
    return 0;
}

/* ── who this node is to etcd ── */

static int verify_identity(const struct draft *d, const struct config *c, struct err *e)
{
    static const char without_tls[] = "it is of no use without tls = yes";
    if (c->etcd.n_endpoints == 0)
        return refuse(d, "endpoints", "at least one member of etcd is needed, as 127.0.0.1:2379", e);
    if (is_cluster(c) && !c->etcd.has_tls && c->etcd.ca_file != NULL)
        return refuse(d, "ca_file", without_tls, e);
    if (is_cluster(c) && !c->etcd.has_tls && c->etcd.cert_file != NULL)
        return refuse(d, "cert_file", without_tls, e);
    if (c->etcd.cert_file != NULL && c->etcd.key_file == NULL)
        return refuse(d, "key_file", "cert_file needs the file of its key", e);
    if (c->etcd.key_file != NULL && c->etcd.cert_file == NULL)
        return refuse(d, "cert_file", "key_file is the key of which certificate?", e);
    if (c->etcd.user != NULL && c->etcd.password_file == NULL)
        return refuse(d, "password_file", "user needs the file of its password", e);
    if (c->etcd.password_file != NULL && c->etcd.user == NULL)
        return refuse(d, "user", "password_file is the password of whom?", e);
    return 0;
}

/* "/svc/", "/svc" and "/svc/eu" are all at or below "/svc/" */
static bool is_within(const char *key, size_t key_len, const char *other, size_t len)
{
    while (len > 0 && other[len - 1] == '/')
        len--;
    return key_len >= len && memcmp(key, other, len) == 0 && (key_len == len || key[len] == '/');
}

/* Each is a beginning of keys, or names that are keys themselves, as "web|api". */
static bool has_common(const char *a, const char *b)
{
    for (size_t n; *a != '\0'; a += n + (a[n] == '|')) {
        n = strcspn(a, "|");
        for (const char *at = b; *at != '\0';) {
            size_t m = strcspn(at, "|");
            if (is_within(a, n, at, m) || is_within(at, m, a, n))
                return true;
            at += m + (at[m] == '|');
        }
    }
    return false;
}

/* Two forms of one key would take it from each other, and the keys of a cluster are its own. */
static int verify_export(const struct draft *d, const struct config *c, struct err *e)
{
    char why[ERR_TEXT_MAX];
    for (size_t i = 0; i < c->etcd.n_export; i++) {
        const char *where = c->etcd.export[i].where;
        if (is_cluster(c) && is_within(where, strlen(where), c->etcd.prefix, strlen(c->etcd.prefix)))
            return refuse(d, "export", "the keys below prefix are the cluster's own", e);
        for (size_t k = 0; k < i; k++) {
            const char *other = c->etcd.export[k].where;
            if (has_common(where, other)) {
                snprintf(why, sizeof(why), "%.60s and %.60s: each form needs keys of its own", other, where);
                return refuse(d, "export", why, e);
            }
        }
    }
    return 0;
}

bool config_uses_etcd(const struct config *c)
{
    return is_cluster(c) || c->etcd.n_import > 0 || c->etcd.n_export > 0;
}

int config_verify_etcd(const struct draft *d, const struct config *c, struct err *e)
{
    int rc = is_cluster(c) ? verify_names(d, c, e) : 0;
    if (rc == 0 && config_uses_etcd(c))
        rc = verify_identity(d, c, e);
    if (rc == 0)
        rc = verify_export(d, c, e);
    if (rc != 0 || !is_cluster(c))
        return rc;
    if (c->etcd.n_import > 0 && !c->registry.options.allow_permanent)
        return refuse(d, "import",
                      "in a cluster it needs [registry] allow_permanent = yes: it has no lease but its key's", e);
    rc = verify_address(d, c, e);
    return rc == 0 ? verify_times(d, c, e) : rc;
}
