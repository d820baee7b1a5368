/* Types of values: upstreams, and clients. */
#include <arpa/inet.h>
#include <string.h>

#include "config/option.h"

#define DNS_PORT 53

/* ── upstreams ── */

static int file_parse(const char *text, struct config_upstream *out, struct err *e)
{
    if (strlen(text) >= sizeof(out->file))
        return err_set(e, ERR_BADARG, "the path of such a file has at most %zu bytes, \"%.60s...\" has %zu",
                       sizeof(out->file) - 1, text, strlen(text));
    strcpy(out->file, text);
    return 0;
}

/* "dns.example.com", "dns.example.com:5353" */
static bool is_host(const char *text, struct config_upstream *out)
{
    size_t len = strcspn(text, ":");
    if (len >= sizeof(out->host) ||
        (text[len] == ':' && (option_port(text + len + 1, &out->port) != 0 || out->port == 0)))
        return false;
    memcpy(out->host, text, len);
    return host_name_is_valid(out->host);
}

/* "192.0.2.53", "2001:db8::53", and both with a port, as in listen; or a host. */
static int upstream_parse(const char *text, struct config_upstream *out, struct err *e)
{
    memset(out, 0, sizeof(*out));
    if (text[0] == '/')
        return file_parse(text, out, e);
    if (strcmp(text, "none") == 0 || strcmp(text, "yes") == 0) /* which could be hosts */
        return err_set(e, ERR_BADARG, "\"%s\": servers are expected, or no: then nothing is forwarded", text);
    out->port = DNS_PORT;
    if (inet_pton(AF_INET, text, out->address) == 1)
        return 0;
    out->is_v6 = true;
    if (inet_pton(AF_INET6, text, out->address) == 1)
        return 0;
    out->is_v6 = false;
    if (is_host(text, out))
        return 0;
    struct config_listen at;
    if (config_listen_parse(text, &at, NULL) != 0 || at.is_unix || at.port == 0)
        return err_set(
            e, ERR_BADARG,
            "\"%.60s\" should be an address or a host, as 192.0.2.53, 192.0.2.53:5353, [2001:db8::53]:5353 or "
            "dns.example.com, or the path of a file like /etc/resolv.conf",
            text);
    memset(out->host, 0, sizeof(out->host));
    out->is_v6 = at.is_v6;
    memcpy(out->address, at.address, sizeof(out->address));
    out->port = at.port;
    return 0;
}

static int upstream_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    return upstream_parse(element, (struct config_upstream *)option_field(row, base) + i, e);
}

static int upstreams_set(const struct option *row, const char *value, void *base, struct err *e)
{
    struct config_forward *f = base;
    memset(f->upstreams, 0, sizeof(f->upstreams));
    return option_list(row, strcmp(value, "no") == 0 ? "" : value, base, upstream_each, &f->n_upstreams, e);
}

static bool upstreams_is_equal(const struct option *row, const void *a, const void *b)
{
    const struct config_forward *x = a, *y = b;
    return memcmp(x->upstreams, y->upstreams, sizeof(x->upstreams)) == 0;
}

/* ── clients ── */

static int client_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    struct config_clients *c = option_field(row, base);
    if (strcmp(element, "local") == 0) {
        c->has_local = true;
        return 0;
    }
    return option_network(element, &c->networks[c->n++], e);
}

static int clients_set(const struct option *row, const char *value, void *base, struct err *e)
{
    size_t n;
    memset(option_field(row, base), 0, sizeof(struct config_clients));
    return option_list(row, value, base, client_each, &n, e);
}

static bool clients_is_equal(const struct option *row, const void *a, const void *b)
{
    const struct config_clients *x = option_field_const(row, a), *y = option_field_const(row, b);
    return x->has_local == y->has_local && x->n == y->n && memcmp(x->networks, y->networks, sizeof(x->networks)) == 0;
}

/* ── other clusters ── */

static int domain_parse(const char *text, struct dns_name *out, struct err *e)
{
    int rc = dns_name_parse(text, out, e);
    if (rc == 0)
        dns_name_fold_exact(out);
    return rc;
}

static int domain_set(const struct option *row, const char *value, void *base, struct err *e)
{
    struct dns_name *name = option_field(row, base);
    memset(name, 0, sizeof(*name));
    int rc = value[0] != '\0' ? domain_parse(value, name, e) : 0;
    return rc == 0 && name->len == 1 ? err_set(e, ERR_BADARG, "\"%.40s\" should be a domain, as service.local", value)
                                     : rc;
}

static bool domain_is_equal(const struct option *row, const void *a, const void *b)
{
    return dns_name_is_equal(option_field_const(row, a), option_field_const(row, b));
}

static int cluster_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    struct config_clusters *c = option_field(row, base);
    if (i == FAILOVER_MAX)
        return err_set(e, ERR_BADARG, "too many: at most %d clusters are asked", FAILOVER_MAX);
    return domain_parse(element, &c->domains[i], e);
}

static int clusters_set(const struct option *row, const char *value, void *base, struct err *e)
{
    struct config_clusters *c = option_field(row, base);
    memset(c, 0, sizeof(*c));
    return option_list(row, value, base, cluster_each, &c->n, e);
}

static bool clusters_is_equal(const struct option *row, const void *a, const void *b)
{
    return memcmp(option_field_const(row, a), option_field_const(row, b), sizeof(struct config_clusters)) == 0;
}

const struct option_type option_domain = {"domain", domain_set, domain_is_equal, NULL};
const struct option_type option_clusters = {"domains", clusters_set, clusters_is_equal, NULL};
const struct option_type option_upstreams = {"servers", upstreams_set, upstreams_is_equal, NULL};
const struct option_type option_clients = {"networks", clients_set, clients_is_equal, NULL};
