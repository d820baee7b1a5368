/* The shared sections that control DNS responses: [dns], [service NAME] and [region NAME]. */
#include <string.h>

#include "base/nearest.h"
#include "config/option.h"

#define AT(field)             .offset = offsetof(struct config, field)
#define LIST_AT(field, count) .offset = offsetof(struct config, field), .count_offset = offsetof(struct config, count)
#define SERVICE_AT(field)     .offset = offsetof(struct config_service, field)
#define REGION_AT(field, count)                                                                                        \
    .offset = offsetof(struct config_region, field), .count_offset = offsetof(struct config_region, count)

static const char *const answer_words[] = {"subset", "all", "one", NULL};
static const char *const order_words[] = {"rotate", "random", "fixed", NULL};
static const char *const on_empty_words[] = {"nodata", "nxdomain", "all", NULL};
static const char *const ra_words[] = {"auto", "always", NULL};

static int verify_domains(const struct draft_section *s, const struct config *c, struct err *e)
{
    for (size_t i = 0; i < c->dns.n_domains; i++) {
        for (size_t k = 0; k < c->dns.n_domains; k++) {
            struct dns_name a = c->dns.domains[i], b = c->dns.domains[k];
            dns_name_fold_exact(&a);
            dns_name_fold_exact(&b);
            if (i == k || !dns_name_is_under(&a, &b))
                continue;
            char inner[DNS_NAME_TEXT_MAX], outer[DNS_NAME_TEXT_MAX];
            return draft_error(s, "domain", e,
                               a.len == b.len ? "%.100s is there twice"
                                              : "%.100s lies inside %.100s; domains may not be nested",
                               dns_name_text(a.wire, inner), dns_name_text(b.wire, outer));
        }
    }
    return 0;
}

static int verify_ttl(const struct draft_section *s, const struct config *c, uint32_t ttl_s, struct err *e)
{
    return ttl_s < c->dns.ttl_min_s ? draft_error(s, "ttl", e, "is below ttl_min, which is %us", c->dns.ttl_min_s) : 0;
}

/* Checks that the region which `key` refers to has a section. `name` is folded. */
static int verify_region(const struct draft_section *s, const char *key, const struct config *c, const char *name,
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
    return draft_error(s, key, e,
                       best != NULL ? "there is no section [region %s]; did you mean %s?"
                                    : "there is no section [region %s]",
                       name, best);
}

static int dns_finish(const struct draft_section *s, struct config *c, struct err *e)
{
    char region[REGION_NAME_MAX + 1];
    int rc = verify_domains(s, c, e);
    if (rc != 0)
        return rc;
    for (size_t i = c->dns.n_domains; i < CONFIG_LIST_MAX; i++) {
        if (c->dns.zone_files[i] != NULL)
            return draft_error(
                s, "zone_file", e,
                "%.120s is file %zu of the list, but domain lists %zu: the first file belongs to the first domain",
                c->dns.zone_files[i], i + 1, c->dns.n_domains);
    }
    if (c->dns.n_listen == 0)
        return draft_error(s, "listen", e, "at least one address is needed, as 127.0.0.1:53");
    for (size_t i = 0; i < c->dns.n_listen; i++) {
        if (c->dns.listen[i].is_unix)
            return draft_error(s, "listen", e, "%.120s is for the protocol only: DNS needs address:port",
                               c->dns.listen[i].text);
    }
    rc = verify_ttl(s, c, c->dns.policy.ttl_s, e);
    return rc == 0 && c->dns.region != NULL ? verify_region(s, "region", c, label_fold(c->dns.region, region), e) : rc;
}

static const struct option dns_options[] = {
    {"dns", "listen", &option_listen, LIST_AT(dns.listen, dns.n_listen), .value = "127.0.0.1:53",
     .dev_value = "127.0.0.1:5300", .is_fixed = true,
     .help = "Addresses to answer DNS on, UDP and TCP: address:port or [v6]:port. For other machines give an address "
             "that they can reach, or 0.0.0.0:53 and [::]:53 for all."},
    {"dns", "domain", &option_domains, LIST_AT(dns.domains, dns.n_domains), .value = "service.local",
     .help = "The domains that are served, all of them from one registry. They may not be nested, and each has at most "
             "120 bytes."},
    {"dns", "zone_file", &option_files, AT(dns.zone_files), .value = "", .sample = "/etc/rollcall/service.local.zone",
     .help =
         "Zone files with the static names of the domains: the first file belongs to the first domain and so on. An "
         "empty place in the list is a domain without a file. Records of one name and type that do not fit a DNS "
         "message of 64 KiB are refused. A CNAME that leads out of the domains is answered alone, and most programs do "
         "not go on from there: register the host name as an instance instead. A reload reads the files again."},
    {"dns", "ns_address", &option_addresses, .value = "", .sample = "192.0.2.53, 2001:db8::53",
     .help = "Addresses of the name ns.DOMAIN, for domains whose zone file does not define it. Without it the listen "
             "addresses are given; a wildcard is none."},
    {"dns", "ttl", &option_seconds, AT(dns.policy.ttl_s), .value = "5s", .min = SECOND, .max = DAY,
     .help = "How long clients may keep an answer. An answer that a lease could end sooner is given a shorter time."},
    {"dns", "ttl_min", &option_seconds, AT(dns.ttl_min_s), .value = "1s", .min = SECOND, .max = HOUR,
     .help = "No answer is given a shorter time than this, not even one whose lease is about to end."},
    {"dns", "negative_ttl", &option_seconds, AT(dns.negative_ttl_s), .value = "5s", .max = DAY,
     .help = "How long clients may keep the answer that a name or its records do not exist; at most the TTL of the "
             "zone's SOA record."},
    {"dns", "max_answers", &option_count16, AT(dns.policy.max_answers), .value = "8", .min = 1, .max = 4096,
     .help = "The addresses of one answer at most, while answer is few."},
    {"dns", "answer", &option_choice, AT(dns.policy.answer), .value = "subset", .words = answer_words,
     .help = "How many addresses a question gets: few (at most max_answers, each query another fair part), all, or "
             "one. Questions for SRV records always get all that fits."},
    {"dns", "order", &option_choice, AT(dns.policy.order), .value = "rotate", .words = order_words,
     .help = "How load is spread: rotate (successive queries start at successive instances, by weight), random (by "
             "weight), or fixed."},
    {"dns", "on_empty", &option_choice, AT(dns.policy.on_empty), .value = "nodata", .words = on_empty_words,
     .help = "The answer for a service none of whose instances can be served: nodata (the name exists, without "
             "records), nxdomain (it does not exist), or all (every registered instance, whatever its state). Clusters "
             "of failover are asked before."},
    {"dns", "failover", &option_clusters, AT(dns.failover), .value = "",
     .help = "Other clusters that are asked, in this order, for a service that has nobody to serve here, in whatever "
             "region; the first that has somebody answers: failover = dc2.service.local, dc3.service.local with a "
             "section [forward dc2.service.local] and one for the other. In [dns] it holds for services that nobody "
             "here has heard of, too. Clients keep such an answer for ttl at most. It is for DNS: PICK and the HTTP "
             "interface know this cluster only."},
    {"dns", "protect_threshold", &option_count16, AT(dns.policy.protect_threshold), .value = "0", .max = 100,
     .help = "The guard against mass failure: when a failure takes the instances that pass below this many percent of "
             "those that pass or failed, the failed ones are served, too, because it is likelier that the network is "
             "at fault. Failed are those that passed before and whose checks then failed or whose lease ended; who was "
             "deregistered, drains, or never passed is not served. With a guard an instance whose lease ends stays as "
             "lost for protect_time. 0: no guard."},
    {"dns", "protect_time", &option_duration, AT(dns.policy.protect_time_ms), .value = "10m", .min = SECOND, .max = DAY,
     .help = "How long a guard lasts at most, and how long a lost instance stays after the end of its lease. A guard "
             "that ended has its full time again when the service was above protect_threshold for as long."},
    {"dns", "ra", &option_switch, AT(dns.ra_always), .value = "auto", .words = ra_words,
     .help =
         "The flag RA, \"recursion available\": auto sets it for clients whose questions are forwarded, always sets it "
         "for everybody, for stub resolvers that refuse answers without it."},
    {"dns", "allow", &option_networks, LIST_AT(dns.allow, dns.n_allow), .value = "",
     .sample = "127.0.0.0/8, 10.0.0.0/8",
     .help = "Networks whose questions are answered; others are refused. Empty: everybody."},
    {"dns", "chaos", &option_yesno, AT(dns.chaos), .value = "yes",
     .help = "Whether the questions version.bind, hostname.bind and id.server of class CHAOS are answered."},
    {"dns", "tcp_idle", &option_duration, AT(dns.tcp_idle_ms), .value = "10s", .min = 100 * MS, .max = HOUR,
     .help = "How long a TCP connection may be silent before it is closed."},
    {"dns", "tcp_clients", &option_count, AT(dns.tcp_clients), .value = "2000", .min = 1, .max = 1000000,
     .help = "TCP connections of one worker at most; the longest idle one is closed for a new one."},
    {"dns", "tcp_clients_per_address", &option_count, AT(dns.tcp_clients_per_address), .value = "200", .min = 1,
     .max = 1000000, .help = "Of those, the connections from one address, or one /64 of IPv6, at most."},
    {"dns", "rate_limit", &option_count, AT(dns.rate_limit), .value = "1000", .max = 1000000,
     .help = "Answers a second that each worker gives over UDP to one network (/24, or /56 of IPv6), because the "
             "address of a query may be forged, and answers then hit somebody else. Beyond them a query gets a short "
             "answer that sends the client to TCP. Clients with a DNS cookie are not limited. 0: nobody is."},
    {"dns", "rate_limit_except", &option_clients, AT(dns.rate_limit_except),
     .value = "local, 10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16, fc00::/7",
     .help = "Networks that rate_limit is not for, beside those whose questions are forwarded. local: as in [forward] "
             "allow."},
    {"dns", "cookie_secret_file", &option_path, AT(dns.cookie_secret_file), .value = "", .max = PATH_BYTES,
     .sample = "/etc/rollcall/cookie-secret",
     .help = "A file with the secret of DNS cookies, for servers that share an address: 32 hexadecimal digits, as "
             "openssl rand -hex 16 writes them. A second line is accepted, too. To change the secret add the new one "
             "as the second line everywhere, then swap the lines, and an hour later take the old one out. Without a "
             "file each server has a secret of its own, and another one each day."},
    {"dns", "region", &option_region, AT(dns.region), .value = "", .max = REGION_NAME_MAX, .sample = "eu-west",
     .help = "The region of this server, a [region NAME]. Clients in no subnet of a region are there, and so is what "
             "registers here, from no such subnet and without a region. Without it such clients are answered with the "
             "instances of all regions."},
    {"dns", "region_threshold", &option_count16, AT(dns.region_threshold), .value = "70", .min = 1, .max = 100,
     .help = "While at least this many percent of a region's instances, by weight, are well, all its clients are "
             "answered with them. Below it a growing part of the clients is answered with those of other regions, so "
             "that nobody is overloaded."},
    {"dns", "client_subnet_from", &option_clients, AT(dns.client_subnet_from), .value = "", .sample = "10.0.0.53",
     .help = "Resolvers that are believed when they say for whose subnet they ask (EDNS Client Subnet), which then "
             "decides the region in place of their own address. local: as in [forward] allow."},
};

const struct config_section dns_section = {
    "dns", OPTIONS(dns_options), .finish = dns_finish,
    .help = "What is answered, and how. The values of ttl, max_answers, answer, order, on_empty, protect_threshold and "
            "protect_time hold for every service that has no section of its own."};

static int service_init(const struct draft_section *s, struct config *c, struct err *e)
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

static int service_finish(const struct draft_section *s, struct config *c, struct err *e)
{
    struct config_service *service = s->values;
    const struct check_spec *check = service->policy.check = service->check;
    if (check != NULL && check->type == CHECK_SCRIPT && !has_script(c, check->script))
        return draft_error(s, "check", e, "there is no section [script %s] that says what it runs", check->script);
    return verify_ttl(s, c, service->policy.ttl_s, e);
}

static const struct option service_options[] = {
    {"service", "ttl", &option_seconds, SERVICE_AT(policy.ttl_s), .sample = "10s", .min = SECOND, .max = DAY,
     .help = "As in [dns]."},
    {"service", "max_answers", &option_count16, SERVICE_AT(policy.max_answers), .sample = "3", .min = 1, .max = 4096,
     .help = "As in [dns]."},
    {"service", "answer", &option_choice, SERVICE_AT(policy.answer), .sample = "subset", .words = answer_words,
     .help = "As in [dns]."},
    {"service", "order", &option_choice, SERVICE_AT(policy.order), .sample = "random", .words = order_words,
     .help = "As in [dns]."},
    {"service", "on_empty", &option_choice, SERVICE_AT(policy.on_empty), .sample = "all", .words = on_empty_words,
     .help = "As in [dns]."},
    {"service", "failover", &option_clusters, SERVICE_AT(failover),
     .help = "As in [dns]. Empty: nobody else is asked."},
    {"service", "protect_threshold", &option_count16, SERVICE_AT(policy.protect_threshold), .sample = "50", .max = 100,
     .help = "As in [dns]."},
    {"service", "protect_time", &option_duration, SERVICE_AT(policy.protect_time_ms), .sample = "10m", .min = SECOND,
     .max = DAY, .help = "As in [dns]."},
    {"service", "check", &option_check, SERVICE_AT(check), .sample = "http://:8080/healthz interval=10s",
     .help =
         "The check of each instance that brings none of its own, as in the command REGISTER of rollcall-protocol(7)."},
};

const struct config_section service_section = {
    "service",
    OPTIONS(service_options),
    .size = sizeof(struct config_service),
    .sample_name = "web",
    .check_name = service_name_check,
    .folds_name = true,
    .init = service_init,
    .finish = service_finish,
    .help =
        "One service: a section for each. The service exists even while it has no instance. What the section does not "
        "give comes from [dns]."};

static int region_init(const struct draft_section *s, struct config *c, struct err *e)
{
    if (c->n_regions == CONFIG_REGIONS_MAX)
        return draft_error(s, NULL, e, "there are too many regions: at most %d", CONFIG_REGIONS_MAX);
    c->regions = config_values(c, s->section)->items;
    label_fold(s->name, c->regions[c->n_regions++].name);
    return 0;
}

static int region_finish(const struct draft_section *s, struct config *c, struct err *e)
{
    const struct config_region *r = s->values;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < r->n_near; i++)
        rc = verify_region(s, "fallback", c, r->near[i], e);
    for (size_t i = 0; rc == 0 && i < r->n_subnets; i++)
        for (const struct config_region *other = c->regions; other < r; other++)
            for (size_t k = 0; k < other->n_subnets; k++)
                if (memcmp(&other->subnets[k], &r->subnets[i], sizeof(r->subnets[i])) == 0)
                    return draft_error(s, "subnets", e, "network %zu of the list belongs to [region %s] already", i + 1,
                                       other->name);
    return rc;
}

static const struct option region_options[] = {
    {"region", "subnets", &option_networks, REGION_AT(subnets, n_subnets), .value = "", .len_max = CONFIG_SUBNETS_MAX,
     .sample = "10.1.0.0/16, 2001:db8:1::/48",
     .help = "Networks of its clients and instances. An address belongs to the region whose network is the smallest "
             "around it. At most 256 networks: where a cloud has more, give the one around them, and the exceptions to "
             "other regions."},
    {"region", "fallback", &option_regions, REGION_AT(near, n_near), .value = "",
     .help = "The regions that take over first when too few instances are well here, the nearest first, as near = "
             "eu-central, us-east."},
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
    .help =
        "A place with clients and instances: a data centre, a zone of a cloud. Clients are answered with the instances "
        "of "
        "their own region, and with those of others as far as too few are well at home. An instance is in the region "
        "that "
        "it was registered with, else in that of its address, else in that of the server where it registered ([dns] "
        "region), else at home everywhere. All nodes need the same sections."};
