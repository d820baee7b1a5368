#include "nameserver/forward/options.h"

#include <arpa/inet.h>
#include <string.h>

#include "base/text/host_port.h"
#include "base/text/number.h"
#include "dns/proto.h"
#include "dns/resolv_conf.h"
#include "platform/config/option.h"

#define AT(field) .offset = offsetof(struct config_forward, field)

/* Stores the path of a resolv.conf file as the upstream. Returns ERR_BADARG if it is too long. */
static int file_parse(const char *text, struct config_upstream *out, struct err *e)
{
    if (strlen(text) >= sizeof(out->file))
        return err_set(e, ERR_BADARG, "a resolv.conf path is limited to %zu bytes, but \"%.60s...\" has %zu",
                       sizeof(out->file) - 1, text, strlen(text));
    strcpy(out->file, text);
    return 0;
}

/* Parses "dns.example.com" or "dns.example.com:5353". Returns false if `text` is not a valid host name. */
static bool parse_host(const char *text, struct config_upstream *out)
{
    struct host_port parts;
    if (!host_port_split(text, NULL, &parts) || parts.has_brackets || !host_name_is_valid(parts.host))
        return false;
    strcpy(out->host, parts.host);
    return parts.port == NULL || number_parse_u16(parts.port, 1, &out->port);
}

/* Parses an upstream: a file path, or an IP address or host name with an optional port. */
static int upstream_parse(const char *text, struct config_upstream *out, struct err *e)
{
    if (text[0] == '/')
        return file_parse(text, out, e);
    if (strcmp(text, "none") == 0 || strcmp(text, "yes") == 0) /* These mistakes would otherwise parse as host names. */
        return err_set(e, ERR_BADARG, "invalid value \"%s\": expected upstream servers, or no to disable forwarding",
                       text);

    out->port = DNS_PORT;
    if (inet_pton(AF_INET, text, out->address) == 1)
        return 0;
    if (inet_pton(AF_INET6, text, out->address) == 1) {
        out->is_v6 = true;
        return 0;
    }
    if (parse_host(text, out))
        return 0;

    struct config_listen at;
    int rc = config_listen_parse(text, &at, NULL); /* An address with a port. */
    if (rc != 0 || at.is_unix || at.port == 0)
        return err_set(e, ERR_BADARG,
                       "invalid upstream \"%.60s\": expected an address or host (192.0.2.53, 192.0.2.53:5353, "
                       "[2001:db8::53]:5353, dns.example.com) or a file such as /etc/resolv.conf",
                       text);

    memset(out->host, 0, sizeof(out->host));
    out->is_v6 = at.is_v6;
    memcpy(out->address, at.address, sizeof(out->address));
    out->port = at.port;
    return 0;
}

/* Parses element `i` of the `upstreams` option into the array that `row` describes. */
static int upstream_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    return upstream_parse(element, (struct config_upstream *)option_field(row, base) + i, e);
}

/* Parses the `upstreams` option into the section `base`. The value "no" gives an empty list. */
static int upstreams_set(const struct option *row, const char *value, void *base, struct err *e)
{
    struct config_forward *f = base;
    if (strcmp(value, "no") == 0)
        value = "";
    return option_list(row, value, base, upstream_each, &f->n_upstreams, e);
}

/* Parses an option that is a domain other than the root. An empty value leaves the field unchanged. */
static int domain_set(const struct option *row, const char *value, void *base, struct err *e)
{
    struct dns_name *name = option_field(row, base);
    if (value[0] == '\0')
        return 0;
    int rc = option_domain_parse(value, name, e);
    if (rc != 0)
        return rc;
    if (name->len == 1)
        return err_set(e, ERR_BADARG, "invalid domain \"%.40s\": expected a name such as service.local", value);
    return 0;
}

static const struct option_type option_domain = {"domain", .set = domain_set, .vet = option_domain_vet};
static const struct option_type option_upstreams = {"servers", .set = upstreams_set, .is_name_list = true};

/* Checks that the name of a [forward DOMAIN] section is a valid domain name. */
static int check_name(const char *name, struct err *e)
{
    struct dns_name domain;
    return dns_name_parse(name, &domain, e);
}

static int vet_name(const struct option *row, const char *name, size_t i, void *base, struct err *e)
{
    if (strchr(name, ',') != NULL)
        return err_set(e, ERR_BADARG, "unexpected \",\" in [forward %.60s]: write one section for each domain", name);
    return option_domain_vet(row, name, i, base, e);
}

/* Rejects a [forward DOMAIN] section that duplicates an earlier one or names a served domain. A subdomain of a served
 * domain belongs to another cluster, so it gets is_cluster and is added to c->clusters. */
static int classify_domain(const struct ini_section *s, struct config *c, struct err *e)
{
    struct config_forward *f = s->values;
    char text[DNS_NAME_TEXT_MAX];
    for (const struct config_forward *other = forward_config(c)->domains; other < f; other++)
        if (dns_name_is_equal(&f->domain, &other->domain))
            return ini_error(s, NULL, e, "duplicate [forward] section for this domain");

    for (size_t i = 0; i < c->dns.n_domains; i++) {
        struct dns_name served = c->dns.domains[i];
        dns_name_fold_exact(&served);
        if (dns_name_is_equal(&f->domain, &served))
            return ini_error(
                s, NULL, e,
                "cannot forward %.100s, which this server serves; only a subdomain can be forwarded to another cluster",
                dns_name_text(served.wire, text));
        f->is_cluster |= dns_name_is_under(&f->domain, &served);
    }
    if (f->is_cluster)
        c->clusters[c->n_clusters++] = &f->domain;
    return 0;
}

/* Checks a section before its options are read, and sets its domain, which is the root for [forward]. The values of the
 * named sections follow those of [forward] in one array. */
static int init(const struct ini_section *s, struct config *c, struct err *e)
{
    struct config_forward *f = s->values;
    if (s->name == NULL) {
        f->domain.len = 1; /* The root domain. */
        f->domains = f + 1;
        return 0;
    }

    if (strpbrk(s->name, "*/\"' ") != NULL)
        return ini_error(s, NULL, e,
                         "expected a domain, such as [forward corp.example], which includes its subdomains; for "
                         "reverse lookups, use a zone such as 168.192.in-addr.arpa");

    for (size_t i = 0; i < s->section->n_rows; i++) {
        const char *key = s->section->rows[i].key;
        bool is_per_domain =
            strcmp(key, "upstreams") == 0 || strcmp(key, "remote_domain") == 0 || strcmp(key, "live") == 0;
        if (!is_per_domain && ini_value(s, key) != NULL)
            return ini_error(s, key, e, "applies to all forwarded domains; move it to [forward]");
    }
    if (ini_value(s, "upstreams") == NULL)
        return ini_error(s, NULL, e, "a forwarded domain requires upstreams, such as upstreams = 10.0.0.1");

    int rc = option_domain_parse(s->name, &f->domain, e);
    if (rc != 0)
        return rc;
    return classify_domain(s, c, e);
}

/* Returns the route number of the cluster with this domain, counted from 1, or 0 if there is no such cluster. */
static uint8_t cluster_number(const struct config_forward *f, const struct dns_name *domain)
{
    for (size_t i = 0; i < f->n_domains && i < UINT8_MAX; i++)
        if (f->domains[i].is_cluster && dns_name_is_equal(&f->domains[i].domain, domain))
            return (uint8_t)(i + 1);
    return 0;
}

/* Converts the `failover` domains of section `s` to route numbers. Stores them in out->failover, and fails if one is
 * not a configured cluster. */
static int resolve_failover(const struct ini_section *s, const struct config_forward *f,
                            const struct config_clusters *clusters, struct service_policy *out, struct err *e)
{
    for (size_t i = 0; i < clusters->n; i++) {
        out->failover[i] = cluster_number(f, &clusters->domains[i]);
        if (out->failover[i] == 0)
            return ini_error(s, "failover", e,
                             "each failover cluster must be a subdomain of a [dns] domain and have a section, such "
                             "as [forward dc2.service.local]");
    }
    return 0;
}

/* Only the local resolver may have its addresses. Unlike an option in its file or its unit, they are the same whichever
 * release has written those. */
static bool is_local_resolver(const struct config *c)
{
    struct forward_server first = {.is_v6 = c->dns.listen[0].is_v6};
    memcpy(first.address, c->dns.listen[0].address, sizeof(first.address));
    return c->dns.n_listen > 0 && resolv_conf_is_local_resolver(&first);
}

/* Checks [forward] after all sections have been read, and resolves the failover lists that refer to them. Does nothing
 * for a [forward DOMAIN] section. */
static int finish(const struct ini_section *s, struct config *c, struct err *e)
{
    struct config_forward *f = s->values;
    if (s->name != NULL)
        return 0;

    f->n_domains = config_values(c, s->section)->n - 1;
    f->is_local_resolver = is_local_resolver(c);
    f->is_cache_set = ini_value(s, "cache") != NULL;

    if (!f->allow.has_local && f->allow.n == 0)
        return ini_error(s, "allow", e,
                         "at least one network is required, such as local; to disable forwarding, set upstreams = no");
    if (f->remote_domain.len != 0)
        return ini_error(s, "remote_domain", e,
                         "only valid in a per-domain section, such as [forward dc2.service.local]");
    if (f->is_live)
        return ini_error(s, "live", e, "only valid in a per-domain section, such as [forward service.local]");

    int rc = resolve_failover(ini_find_section(s->ini, &dns_section), f, &c->dns.failover, &c->dns.policy, e);
    if (rc != 0)
        return rc;
    for (const struct ini_section *other = s->ini->first; other != NULL; other = other->next) {
        if (other->section != &service_section)
            continue;
        struct config_service *service = other->values;
        rc = resolve_failover(other, f, &service->failover, &service->policy, e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

static const struct option options[] = {
    {"forward", "upstreams", &option_upstreams, AT(upstreams), .value = "/etc/resolv.conf", .dev_value = "no",
     .help = "Upstream resolvers for names outside the served domains. Each entry is an address or host name with an "
             "optional port (default 53), or the path of a file in resolv.conf(5) format. Such a file is watched for "
             "changes. This server's own addresses in it are skipped, and systemd-resolved is replaced by the servers "
             "that it uses. If a file is the only entry, this server's address in it stands for the name servers that "
             "it replaced; see rollcalld(8). The value no disables forwarding, and such queries then receive REFUSED. "
             "The server uses the default upstreams in order if they come from a file or if only some are public "
             "resolvers. Otherwise it prefers the most responsive one, but sends some queries to each. NXDOMAIN is "
             "final, so use a [forward DOMAIN] section for names that only some upstreams can resolve. Upstreams "
             "given by address, except link-local ones, also resolve the host names of instances. If there are none, "
             "/etc/resolv.conf is used for that."},
    {"forward", "remote_domain", &option_domain, AT(remote_domain), .value = "",
     .help = "Domain that replaces DOMAIN in the queries forwarded by a [forward DOMAIN] section. For example, with "
             "remote_domain = service.local in [forward dc2.service.local], a query for web.dc2.service.local is sent "
             "upstream as web.service.local, and the names in the response are translated back. Rewriting invalidates "
             "DNSSEC signatures. If empty, names are not rewritten. Not allowed in the unnamed [forward] section."},
    {"forward", "live", &option_yesno, AT(is_live), .value = "no",
     .help = "Whether every query for a [forward DOMAIN] section is forwarded, so that the upstreams decide each "
             "response. While none responds, the latest response is served with a TTL of 1s, for a day or for "
             "serve_stale. The first such section also names the hosts at private addresses that the default "
             "upstreams do not name. If those come from a file, and the host has no name server, the upstreams of "
             "these sections replace them. Not allowed in the unnamed [forward] section."},
    {"forward", "allow", &option_clients, AT(allow), .value = "local",
     .help =
         "Client networks that may use forwarding. Other clients receive REFUSED for external names, because an open "
         "resolver can be abused for attacks. The keyword local means this host and its directly connected networks."},
    {"forward", "timeout", &option_duration, AT(timeout_ms), .value = "7s", .min = 100 * MS, .max = 60 * SECOND,
     .help = "Total time allowed for a forwarded query, including all retries. After this time the client receives "
             "SERVFAIL."},
    {"forward", "tries", &option_count, AT(tries), .value = "4", .min = 1, .max = 8,
     .help = "Maximum number of attempts for a forwarded query within the timeout. Each retry goes to the next "
             "upstream, returning to the first after the last. If the upstreams are used in order, an attempt sends "
             "the query up to this many times, but at most four."},
    {"forward", "random_case", &option_yesno, AT(has_random_case), .value = "no",
     .help = "Whether to randomize the letter case of forwarded query names (DNS 0x20), which makes spoofing harder. "
             "Responses from upstreams that do not preserve the case are then dropped."},
    {"forward", "cache", &option_size, AT(cache), .value = "8m", .max = 1024 * MIB,
     .help = "Size of each worker thread's cache of upstream responses, in bytes. Entries expire with their TTL, the "
             "least recently used are evicted first, and popular entries are prefetched before they expire. "
             "0 disables the cache, and with it the rotation of addresses and the caching of failures. Sections with "
             "live keep their stale responses."},
    {"forward", "serve_stale", &option_duration, AT(serve_stale_ms), .value = "0", .max = 7 * DAY,
     .help = "Time after its expiry for which a cached response may still be served, marked as stale, if no upstream "
             "responds. 0 disables stale responses, except in a section with live."},
};

const struct config_section forward_section = {
    "forward",
    OPTIONS(options),
    .size = sizeof(struct config_forward),
    .check_name = check_name,
    .vet_name = vet_name,
    .init = init,
    .finish = finish,
    .help = "Forwarding of queries for names outside the served domains to upstream resolvers. A named section, such "
            "as [forward corp.example], sets the upstreams for one domain. A section for a subdomain of a served "
            "domain, such as [forward dc2.service.local], points to another rollcall cluster. All clients allowed by "
            "[dns] may query that subdomain, and its queries are forwarded without the RD flag. The special-use "
            "domains localhost, invalid, onion and local, and the reverse zones of private addresses, are not sent to "
            "well-known public resolvers unless a named section covers them. Without another upstream they are "
            "answered locally. If the first address in [dns] listen is one of a host's local resolver, the server has "
            "that resolver's defaults; see rollcall-resolver(8)."};
