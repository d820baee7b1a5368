/* Defines the configuration sections that control DNS responses: [dns], [service NAME] and [region NAME]. */
#include <string.h>

#include "base/text/nearest.h"
#include "platform/config/option.h"
#include "platform/config/virtual.h"

#define AT(field)             .offset = offsetof(struct config, field)
#define LIST_AT(field, count) .offset = offsetof(struct config, field), .count_offset = offsetof(struct config, count)
#define SERVICE_AT(field)     .offset = offsetof(struct config_service, field)
#define REGION_AT(field, count)                                                                                        \
    .offset = offsetof(struct config_region, field), .count_offset = offsetof(struct config_region, count)

static const char *const order_words[] = {"rotate", "random", "fixed", NULL};
static const char *const on_empty_words[] = {"nodata", "nxdomain", "all", NULL};
static const char *const ra_words[] = {"auto", "always", NULL};
static const char protection_replacement[] =
    "Grades bridge a mass failure of checks for 30 s; to fill an empty name after that, set on_empty = all.";

/* Rejects a domain that is listed twice or lies below another one, ignoring case. */
static int verify_domains(const struct ini_section *s, const struct config *c, struct err *e)
{
    for (size_t i = 0; i < c->dns.n_domains; i++) {
        for (size_t k = 0; k < c->dns.n_domains; k++) {
            struct dns_name a = c->dns.domains[i], b = c->dns.domains[k];
            dns_name_fold_exact(&a);
            dns_name_fold_exact(&b);
            if (i == k || !dns_name_is_under(&a, &b))
                continue;
            char inner[DNS_NAME_TEXT_MAX], outer[DNS_NAME_TEXT_MAX];
            dns_name_text(a.wire, inner);
            dns_name_text(b.wire, outer);
            if (a.len == b.len)
                return ini_error(s, "domain", e, "%.100s is listed twice", inner);
            return ini_error(s, "domain", e, "%.100s is a subdomain of %.100s; domains may not be nested", inner,
                             outer);
        }
    }
    return 0;
}

/* Called for element `i` of a local domain list that the shared settings have replaced. */
static int local_domain_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    const struct config *c = base;
    struct dns_name local, shared = c->dns.domains[i];
    if (c->dns.zone_files[i] == NULL)
        return 0;
    int rc = option_domain_parse(element, &local, e);
    if (rc != 0)
        return rc;
    dns_name_fold_exact(&shared);
    if (dns_name_is_equal(&local, &shared))
        return 0;
    return err_set(e, ERR_BADARG, "entry %zu must be %.80s, because this node has a zone_file for it", i + 1, element);
}

/* Zone files are local and matched by position, so shared domains could silently move their records. */
static int verify_zone_domains(const struct ini_section *s, struct config *c, struct err *e)
{
    const char *local = ini_setting(s, "domain")->local_value;
    struct err reason = {.code = 0};
    size_t n;
    if (local == NULL || option_list(&(struct option){.key = "domain"}, local, c, local_domain_each, &n, &reason) == 0)
        return 0;
    return ini_error(s, "domain", e, "%s", reason.text);
}

static int verify_ttl(const struct ini_section *s, const struct config *c, uint32_t ttl_s, struct err *e)
{
    if (ttl_s < c->dns.ttl_min_s)
        return ini_error(s, "ttl", e, "must be at least ttl_min, which is %us", c->dns.ttl_min_s);
    return 0;
}

/* Checks that the region which `key` refers to has a section. `name` must be normalized by label_fold(). */
static int verify_region(const struct ini_section *s, const char *key, const struct config *c, const char *name,
                         struct err *e)
{
    struct nearest near;
    nearest_init(&near, name);
    for (size_t i = 0; i < c->n_regions; i++) {
        if (strcmp(c->regions[i].name, name) == 0)
            return 0;
        nearest_offer(&near, c->regions[i].name);
    }
    const char *best = nearest_best(&near);
    if (best != NULL)
        return ini_error(s, key, e, "there is no section [region %s]; did you mean %s?", name, best);
    return ini_error(s, key, e, "there is no section [region %s]", name);
}

/* Validates [dns] after all sections are loaded: its domains, zone files, listeners, TTL and region. */
static int dns_finish(const struct ini_section *s, struct config *c, struct err *e)
{
    char region[REGION_NAME_MAX + 1];
    int rc = verify_domains(s, c, e);
    if (rc != 0)
        return rc;
    for (size_t i = c->dns.n_domains; i < CONFIG_LIST_MAX; i++) {
        if (c->dns.zone_files[i] != NULL)
            return ini_error(s, "zone_file", e,
                             "%.120s is zone file %zu, but the domain option lists only %zu; zone files are matched "
                             "to domains by position",
                             c->dns.zone_files[i], i + 1, c->dns.n_domains);
    }

    if (c->dns.n_listen == 0)
        return ini_error(s, "listen", e, "at least one address is required, such as 127.0.0.1:53");
    for (size_t i = 0; i < c->dns.n_listen; i++) {
        if (c->dns.listen[i].is_unix)
            return ini_error(s, "listen", e, "cannot serve DNS on the Unix socket %.120s: expected address:port",
                             c->dns.listen[i].text);
    }

    rc = verify_ttl(s, c, c->dns.policy.ttl_s, e);
    if (rc == 0)
        rc = verify_zone_domains(s, c, e);
    if (rc != 0 || c->dns.region == NULL)
        return rc;
    if (c->n_regions == 0 && c->may_lack_regions)
        return 0;
    return verify_region(s, "region", c, label_fold(c->dns.region, region), e);
}

static const struct option dns_options[] = {
    {"dns", "listen", &option_listen, LIST_AT(dns.listen, dns.n_listen), .value = "127.0.0.1:53",
     .dev_value = "127.0.0.1:5300", .is_fixed = true,
     .help = "Addresses on which the server accepts DNS queries over UDP and TCP, as address:port or [v6]:port. Use "
             "0.0.0.0:53 and [::]:53 to listen on all interfaces; only the latter serves IPv6 link-local addresses. "
             "An address that this host does not have, here or in another listen option, causes a warning and is "
             "served as soon as it appears."},
    {"dns", "domain", &option_domains, LIST_AT(dns.domains, dns.n_domains), .value = "service.local",
     .sharing = OPTION_SHARED,
     .help = "Domains for which the server is authoritative. Every registered service appears in each of them. The "
             "domains must not be nested, and each is limited to 120 bytes."},
    {"dns", "zone_file", &option_files, AT(dns.zone_files), .value = "",
     .help = "Zone files with static records, one for each entry of the domain option and in the same order. Leave an "
             "entry empty for a domain without a file. An RRset that does not fit in a 64 KiB message is rejected. "
             "For clients that may use forwarding, the server follows external CNAME targets and delegations."},
    {"dns", "ns_address", &option_addresses, .value = "",
     .help = "Addresses returned for ns.DOMAIN, the name server of each domain, unless the zone file defines that "
             "name. If empty, a standalone server returns its own addresses, and every node of a cluster those of the "
             "same five live nodes at most. Only listeners of the best kind count: port 53 precedes other ports, then "
             "come link-local addresses, container bridges and addresses that the host lacks, and loopback is last. A "
             "wildcard listener stands for the node's address, or else the host's default address. Set this option on "
             "all nodes if resolvers reach them through NAT or can reach only some."},
    {"dns", "ttl", &option_seconds, AT(dns.policy.ttl_s), .value = "1s", .min = SECOND, .max = DAY,
     .sharing = OPTION_SHARED,
     .help = "TTL of the DNS records of services. A cache can return a failed instance for this long. "
             "The server lowers the TTL in a response if an instance's lease could expire sooner."},
    {"dns", "ttl_min", &option_seconds, AT(dns.ttl_min_s), .value = "1s", .min = SECOND, .max = HOUR,
     .sharing = OPTION_SHARED,
     .help = "Minimum TTL of the DNS records of services. It applies even if an instance's lease is about to expire."},
    {"dns", "negative_ttl", &option_seconds, AT(dns.negative_ttl_s), .value = "1s", .max = DAY,
     .sharing = OPTION_SHARED,
     .help = "Time for which clients may cache NXDOMAIN and NODATA responses. "
             "If a zone file has an SOA record, its TTL and its minimum field also limit this time."},
    {"dns", "max_answers", &option_count16, AT(dns.policy.max_answers), .value = "0", .max = 4096,
     .sharing = OPTION_SHARED,
     .help = "Maximum number of addresses in an A or AAAA response for a service. With 0, a balanced response has up "
             "to 8, and the others have no limit."},
    {"dns", "answer", &option_choice, AT(dns.policy.answer), .value = "auto", .words = answer_mode_names,
     .sharing = OPTION_SHARED,
     .help = "Which of a service's addresses an A or AAAA response contains. With balanced, it has only addresses of "
             "the lowest priority value that keep connections in line with the weights, even if the client sorts them "
             "or a cache shuffles them; proxies and gRPC then need the name all.NAME. With auto, it has every address "
             "of the lowest priority value, or over UDP as many as fit, but is balanced if those instances have "
             "unequal weights. Weights in Consul's format do not cause that. The values all and one ignore "
             "priorities, and all sets TC if the addresses do not fit."},
    {"dns", "order", &option_choice, AT(dns.policy.order), .value = "rotate", .words = order_words,
     .sharing = OPTION_SHARED,
     .help = "Order of the instances in a response, for load balancing: rotate (weighted round robin), random "
             "(weighted random), or fixed (the same order every time)."},
    {"dns", "on_empty", &option_choice, AT(dns.policy.on_empty), .value = "nodata", .words = on_empty_words,
     .sharing = OPTION_SHARED,
     .help = "Response for a service that serves no instance: nodata (NOERROR without records), nxdomain, or all "
             "(every instance that is not drained, lost or waiting for its port under `rollcall run`, regardless of "
             "its health). While a service or tag has instances, nxdomain applies only to its SRV aliases and named "
             "ports, because its peers name exists below it."},
    {"dns", "failover", &option_clusters, AT(dns.failover), .value = "", .sharing = OPTION_SHARED,
     .help = "Domains of other clusters to query, in order, when a service has no healthy instance in any region of "
             "this cluster, for example dc2.service.local. List a cluster with on_empty = all last, because it always "
             "returns instances. Each domain needs a [forward DOMAIN] section. The client receives the first response "
             "that contains an instance, with its TTL capped at the ttl option. When set in [dns], failover also "
             "covers services that are unknown to this cluster. It applies only to DNS, not to the PICK command or "
             "the HTTP API."},
    {"dns", "protect_threshold", &option_removed, .sharing = OPTION_SHARED, .help = protection_replacement},
    {"dns", "protect_time", &option_removed, .sharing = OPTION_SHARED, .help = protection_replacement},
    {"dns", "ra", &option_choice, AT(dns.ra), .value = "auto", .words = ra_words,
     .help = "When to set the RA (recursion available) flag in responses. With auto, it is set for clients that may "
             "use forwarding. With always, it is set for all clients, which helps stub resolvers that reject "
             "responses without it, and lets dnsmasq cache them."},
    {"dns", "allow", &option_networks, LIST_AT(dns.allow, dns.n_allow), .value = "",
     .help = "Client networks that may send DNS queries. Other clients receive REFUSED. If empty, "
             "all clients are allowed."},
    {"dns", "txt_meta", &option_keys, AT(dns.txt_meta), .value = "", .max = CONFIG_TXT_META_MAX,
     .sharing = OPTION_SHARED,
     .help = "Metadata keys that the TXT record of an instance shows, separated by commas, or * for all. Exported "
             "zones and the SkyDNS export follow this list. DNS requires no token, so everyone who can send a query "
             "can read the values. If empty, no metadata is shown."},
    {"dns", "chaos", &option_yesno, AT(dns.chaos), .value = "yes",
     .help = "Whether the server answers the CHAOS class queries version.bind, hostname.bind and id.server, "
             "and returns the value of id.server to clients that send the NSID option (RFC 5001)."},
    {"dns", "tcp_clients", &option_count, AT(dns.tcp_clients), .value = "2000", .min = 1, .max = 1000000,
     .help = "Maximum number of DNS connections over TCP per worker thread. At the limit, a new connection replaces "
             "the one that has been idle longest. A connection is closed after 10 seconds without a complete query."},
    {"dns", "tcp_clients_per_address", &option_count, AT(dns.tcp_clients_per_address), .value = "200", .min = 1,
     .max = 1000000,
     .help = "Maximum number of DNS connections over TCP per worker thread from one IPv4 address or IPv6 /64 network. "
             "At the limit, a new connection replaces the one from that address that has been idle longest."},
    {"dns", "rate_limit", &option_count, AT(dns.rate_limit), .value = "1000", .max = 1000000,
     .help =
         "Response rate limit against reflection attacks: the maximum number of UDP responses per second that each "
         "worker thread sends to one network (IPv4 /24 or IPv6 /56). Above the limit, clients receive a short response "
         "that makes them retry over TCP. Clients with a valid DNS cookie are exempt. 0 disables rate limiting."},
    {"dns", "rate_limit_except", &option_clients, AT(dns.rate_limit_except),
     .value = "local, 10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16, fc00::/7",
     .help = "Client networks that are exempt from rate_limit. Clients that may use forwarding are always exempt. The "
             "keyword local means this host and its directly connected networks."},
    {"dns", "dnstap", &option_text, AT(dns.dnstap), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .help = "File, or unix:PATH of a collector's socket, to which every response is logged in the dnstap format. "
             "An existing file is renamed by appending the time. To rotate the file, rename it; the server creates "
             "a new one within a second."},
    {"dns", "cookie_secret_file", &option_path, AT(dns.cookie_secret_file), .value = "", .max = PATH_BYTES,
     .help = "File with the DNS cookie secret, for servers that share an address. The first line contains 32 "
             "hexadecimal digits, as generated by openssl rand -hex 16. Cookies made with an optional second secret on "
             "the next line are also accepted. To rotate the secret, add the new one as the second line on all "
             "servers, then swap the lines, and remove the old one an hour later. If no file is set, each server "
             "generates its own secret and rotates it daily."},
    {"dns", "region", &option_region, AT(dns.region), .value = "", .max = REGION_NAME_MAX,
     .help = "Region of this server, which must match a [region NAME] section. It is the default region for clients "
             "outside all configured subnets. If empty, such clients receive instances from all regions."},
    {"dns", "region_threshold", &option_count16, AT(dns.region_threshold), .value = "70", .min = 1, .max = 100,
     .sharing = OPTION_SHARED,
     .help = "Percentage of a service's instances in a region, by weight, that must be healthy for the region to "
             "serve all of its own clients. See Regions in rollcalld(8)."},
    {"dns", "client_subnet_from", &option_clients, AT(dns.client_subnet_from), .value = "",
     .help = "Resolvers whose EDNS Client Subnet option is trusted. For their queries, that subnet determines the "
             "client's region instead of the source address. The keyword local means this host and its directly "
             "connected networks. If empty, no resolver is trusted. Load balancing within a region uses the option "
             "from any resolver."},
};

const struct config_section dns_section = {"dns", OPTIONS(dns_options), .finish = dns_finish,
                                           .help = "Settings of the authoritative DNS server."};

/* Adds a [service NAME] section to c->services, with the defaults from [dns], before its options are parsed. */
static int service_init(const struct ini_section *s, struct config *c, struct err *e)
{
    c->services = config_values(c, s->section)->items;
    struct config_service *service = &c->services[c->n_services++];
    strcpy(service->name, s->name);
    service->policy = c->dns.policy;
    service->failover = c->dns.failover;
    return 0;
}

static bool has_script(const struct config *c, const char *name)
{
    for (size_t i = 0; i < c->n_scripts; i++)
        if (strcmp(c->scripts[i].name, name) == 0)
            return true;
    return false;
}

/* Links the service's policy to its default check, and validates its script, the virtual addresses and the TTL. */
static int service_finish(const struct ini_section *s, struct config *c, struct err *e)
{
    struct config_service *service = s->values;
    const struct check_spec *check = service->check;
    service->policy.check = check;
    struct err cause;
    if (service_name_check(s->name, &cause) != 0) /* The heading's own check lets stored settings be read. */
        return ini_error(s, NULL, e, "%s", cause.text);
    if (check != NULL && check->type == CHECK_SCRIPT && !has_script(c, check->script))
        return ini_error(s, "check", e, "the check refers to [script %s], which is not configured", check->script);
    bool is_first = service == c->services;
    int rc = is_first ? config_virtual_verify(s, e) : 0;
    if (rc != 0)
        return rc;
    return verify_ttl(s, c, service->policy.ttl_s, e);
}

static const struct option service_options[] = {
    {"service", "ttl", &option_seconds, SERVICE_AT(policy.ttl_s), .min = SECOND, .max = DAY, .sharing = OPTION_SHARED,
     .help = "Overrides [dns] ttl."},
    {"service", "max_answers", &option_count16, SERVICE_AT(policy.max_answers), .max = 4096, .sharing = OPTION_SHARED,
     .help = "Overrides [dns] max_answers."},
    {"service", "answer", &option_choice, SERVICE_AT(policy.answer), .words = answer_mode_names,
     .sharing = OPTION_SHARED, .help = "Overrides [dns] answer."},
    {"service", "order", &option_choice, SERVICE_AT(policy.order), .words = order_words, .sharing = OPTION_SHARED,
     .help = "Overrides [dns] order."},
    {"service", "on_empty", &option_choice, SERVICE_AT(policy.on_empty), .words = on_empty_words,
     .sharing = OPTION_SHARED, .help = "Overrides [dns] on_empty."},
    {"service", "failover", &option_clusters, SERVICE_AT(failover), .sharing = OPTION_SHARED,
     .help = "An empty value disables failover for this service. Overrides [dns] failover."},
    {"service", "protect_threshold", &option_removed, .sharing = OPTION_SHARED, .help = protection_replacement},
    {"service", "protect_time", &option_removed, .sharing = OPTION_SHARED, .help = protection_replacement},
    {"service", "min_instances", &option_count16, SERVICE_AT(policy.min_instances), .max = 65535, .is_addition = true,
     .sharing = OPTION_SHARED,
     .help = "Raise an alert if this service has fewer healthy instances for 60 s, even after a clean stop or a drain, "
             "or if none has ever registered. It does not affect DNS responses. By default, there is no minimum."},
    {"service", "check", &option_check, SERVICE_AT(check), .sharing = OPTION_SHARED,
     .help = "Default health check for instances of this service that are registered without one. For the syntax, see "
             "rollcall-health(7)."},
    {"service", "virtual", &option_virtual, SERVICE_AT(virtuals),
     .count_offset = offsetof(struct config_service, n_virtuals), .is_addition = true, .sharing = OPTION_SHARED,
     .help =
         "Fixed TCP addresses of this service, each as ADDRESS:PORT, which virtual.NAME.DOMAIN returns whatever the "
         "service's health. An entry TAG=ADDRESS:PORT belongs to virtual.TAG.NAME.DOMAIN. See VIRTUAL ADDRESSES in "
         "rollcall(1). A name can have two IPv4 and two IPv6 addresses, all with one port. Each address must be "
         "unique and belong to no real host, as in 198.18.0.0/15."},
};

const struct config_section service_section = {"service",
                                               OPTIONS(service_options),
                                               .size = sizeof(struct config_service),
                                               .sample_name = "web",
                                               .check_name = stored_service_name_check,
                                               .vet_name = option_pattern_vet,
                                               .folds_name = true,
                                               .init = service_init,
                                               .finish = service_finish,
                                               .help =
                                                   "Settings for one service, which override the defaults in [dns]. A "
                                                   "service that has a section exists even when it has no instances."};

/* Adds a [region NAME] section to c->regions and stores its normalized name, before its options are parsed. */
static int region_init(const struct ini_section *s, struct config *c, struct err *e)
{
    if (c->n_regions == CONFIG_REGIONS_MAX)
        return ini_error(s, NULL, e, "too many regions: at most %d", CONFIG_REGIONS_MAX);
    c->regions = config_values(c, s->section)->items;
    label_fold(s->name, c->regions[c->n_regions++].name);
    return 0;
}

static bool has_subnet(const struct config_region *r, const struct config_network *subnet)
{
    for (size_t i = 0; i < r->n_subnets; i++)
        if (memcmp(&r->subnets[i], subnet, sizeof(*subnet)) == 0)
            return true;
    return false;
}

/* Checks that the fallback regions exist, and that no earlier region has one of the subnets. */
static int region_finish(const struct ini_section *s, struct config *c, struct err *e)
{
    const struct config_region *r = s->values;
    for (size_t i = 0; i < r->n_fallback; i++) {
        int rc = verify_region(s, "fallback", c, r->fallback[i], e);
        if (rc != 0)
            return rc;
    }
    for (size_t i = 0; i < r->n_subnets; i++)
        for (const struct config_region *other = c->regions; other < r; other++)
            if (has_subnet(other, &r->subnets[i]))
                return ini_error(s, "subnets", e, "network %zu of the list already belongs to [region %s]", i + 1,
                                 other->name);
    return 0;
}

static const struct option region_options[] = {
    {"region", "subnets", &option_networks, REGION_AT(subnets, n_subnets), .value = "", .len_max = CONFIG_SUBNETS_MAX,
     .sharing = OPTION_SHARED,
     .help = "Networks of the clients and instances in this region. If the networks of several regions contain an "
             "address, the longest prefix wins. The limit is 256 networks. If you have more, list a covering prefix "
             "and assign the exceptions to their own regions."},
    {"region", "fallback", &option_regions, REGION_AT(fallback, n_fallback), .value = "", .sharing = OPTION_SHARED,
     .help = "Regions that serve this region's clients when too few local instances are healthy, in order of "
             "preference, for example eu-central, us-east. They are used before any other region."},
};

const struct config_section region_section = {
    "region",
    OPTIONS(region_options),
    .size = sizeof(struct config_region),
    .sample_name = "eu-west",
    .check_name = region_name_check,
    .folds_name = true,
    .init = region_init,
    .finish = region_finish,
    .help = "Defines a region, such as a data center or cloud availability zone. See Regions in rollcalld(8). An "
            "instance belongs to the first of these that applies: the region in its registration, the region whose "
            "subnets contain its address, or the region of the server with which it registered ([dns] region). An "
            "instance without a region is served in all regions. All nodes of a cluster need the same region "
            "sections, so share them."};
