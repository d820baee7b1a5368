#include "forward/options.h"

#include <arpa/inet.h>
#include <string.h>

#include "config/option.h"

#define AT(field) .offset = offsetof(struct config_forward, field)
#define DNS_PORT  53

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
    return option_list(row, strcmp(value, "no") == 0 ? "" : value, base, upstream_each, &f->n_upstreams, e);
}

static bool upstreams_is_equal(const struct option *row, const void *a, const void *b)
{
    const struct config_forward *x = a, *y = b;
    return memcmp(x->upstreams, y->upstreams, sizeof(x->upstreams)) == 0;
}

static int domain_set(const struct option *row, const char *value, void *base, struct err *e)
{
    struct dns_name *name = option_field(row, base);
    int rc = value[0] != '\0' ? option_domain_parse(value, name, e) : 0;
    return rc == 0 && name->len == 1 ? err_set(e, ERR_BADARG, "\"%.40s\" should be a domain, as service.local", value)
                                     : rc;
}

static bool domain_is_equal(const struct option *row, const void *a, const void *b)
{
    return dns_name_is_equal(option_field_const(row, a), option_field_const(row, b));
}

static const struct option_type option_domain = {"domain", domain_set, domain_is_equal, NULL};
static const struct option_type option_upstreams = {"servers", upstreams_set, upstreams_is_equal, NULL};

static int check_name(const char *name, struct err *e)
{
    struct dns_name domain;
    return dns_name_parse(name, &domain, e);
}

/* A served domain cannot be forwarded, but a subdomain of it may belong to another cluster. */
static int classify_domain(const struct draft_section *s, struct config *c, struct err *e)
{
    struct config_forward *f = s->values;
    char text[DNS_NAME_TEXT_MAX];
    for (const struct config_forward *other = forward_config(c)->domains; other < f; other++)
        if (dns_name_is_equal(&f->domain, &other->domain))
            return draft_error(s, NULL, e, "this domain has a section already");
    for (size_t i = 0; i < c->dns.n_domains; i++) {
        struct dns_name served = c->dns.domains[i];
        dns_name_fold_exact(&served);
        if (dns_name_is_equal(&f->domain, &served))
            return draft_error(s, NULL, e, "%.100s is answered here; only a domain below it can be another cluster's",
                               dns_name_text(served.wire, text));
        f->is_cluster |= dns_name_is_under(&f->domain, &served);
    }
    if (f->is_cluster)
        c->clusters[c->n_clusters++] = &f->domain;
    return 0;
}

static int init(const struct draft_section *s, struct config *c, struct err *e)
{
    struct config_forward *f = s->values;
    if (s->name == NULL) {
        f->domain.len = 1; /* the root */
        f->domains = f + 1;
        return 0;
    }
    if (strpbrk(s->name, "*/\"' ") != NULL)
        return draft_error(s, NULL, e,
                           "a domain is expected, as [forward corp.example]: all names below it are meant. Names of "
                           "addresses are below 168.192.in-addr.arpa, and the like");
    for (size_t i = 0; i < s->section->n_rows; i++) {
        const char *key = s->section->rows[i].key;
        if (draft_value(s, key) != NULL && strcmp(key, "upstreams") != 0 && strcmp(key, "remote_domain") != 0)
            return draft_error(s, key, e, "holds for all domains: it belongs into [forward]");
    }
    if (draft_value(s, "upstreams") == NULL)
        return draft_error(s, NULL, e, "a domain needs upstreams, as upstreams = 10.0.0.1");
    int rc = option_domain_parse(s->name, &f->domain, e);
    return rc == 0 ? classify_domain(s, c, e) : rc;
}

/* Converts the `failover` domains of section `s` to route numbers. */
static int resolve_failover(const struct draft_section *s, const struct config_forward *f,
                            const struct config_clusters *clusters, struct service_policy *out, struct err *e)
{
    for (size_t i = 0; i < clusters->n; i++) {
        size_t k = 0;
        while (k < f->n_domains && !dns_name_is_equal(&f->domains[k].domain, &clusters->domains[i]))
            k++;
        if (k == f->n_domains || k == UINT8_MAX || !f->domains[k].is_cluster)
            return draft_error(
                s, "failover", e,
                "each of these needs a section inside a domain of [dns], as [forward dc2.service.local]");
        out->failover[i] = (uint8_t)(k + 1);
    }
    return 0;
}

static int finish(const struct draft_section *s, struct config *c, struct err *e)
{
    struct config_forward *f = s->values;
    if (s->name != NULL)
        return 0;
    f->n_domains = config_values(c, s->section)->n - 1;
    if (!f->allow.has_local && f->allow.n == 0)
        return draft_error(s, "allow", e, "somebody must be allowed, as local; to forward nothing set upstreams = no");
    if (f->as.len != 0)
        return draft_error(s, "remote_domain", e, "belongs into a section like [forward dc2.service.local]");
    int rc = resolve_failover(draft_section(s->draft, &dns_section), f, &c->dns.failover, &c->dns.policy, e);
    for (const struct draft_section *other = s->draft->first; rc == 0 && other != NULL; other = other->next) {
        struct config_service *service = other->values;
        if (other->section == &service_section)
            rc = resolve_failover(other, f, &service->failover, &service->policy, e);
    }
    return rc;
}

static const struct option options[] = {
    {"forward", "upstreams", &option_upstreams, AT(upstreams), .value = "/etc/resolv.conf", .dev_value = "no",
     .sample = "192.0.2.53, [2001:db8::53]:5353",
     .help = "Servers that answer what is asked outside the domains: addresses or host names, with a port if it is not "
             "53, or files like resolv.conf(5) whose name servers are taken, this server itself left out. Such a file "
             "is watched. One that names systemd-resolved stands for the servers that this one asks. Which server is "
             "asked first depends on how they answer, and what it says holds, also that there is no such name: all "
             "must know the same names. Those that only some know need a section [forward DOMAIN]. If names outside "
             "have a CNAME that leads into the domains served here, the upstreams must forward these domains to this "
             "server, for it is they who follow it. no: nothing is forwarded, and such questions are refused. The host "
             "names of instances are asked of the same servers, but for those that have a name themselves or a "
             "link-local address; where there are no others, of those in /etc/resolv.conf."},
    {"forward", "remote_domain", &option_domain, AT(as), .value = "",
     .help =
         "Only in a section [forward DOMAIN]: what its upstreams call the domain. With as = service.local in [forward "
         "dc2.service.local] the question web.dc2.service.local is asked there as web.service.local, and the names in "
         "the answer come back as names in dc2.service.local. Signatures of DNSSEC do not survive that."},
    {"forward", "allow", &option_clients, AT(allow), .value = "local", .sample = "local, 10.0.0.0/8",
     .help = "Networks whose questions are forwarded; others are refused, because a server that forwards for everybody "
             "is used for attacks. local: this host, and the networks that it is directly connected to."},
    {"forward", "timeout", &option_duration, AT(timeout_ms), .value = "4s", .min = 100 * MS, .max = 60 * SECOND,
     .help =
         "The time that a question may take, however many servers are asked. Then the client is told that it failed."},
    {"forward", "tries", &option_count, AT(tries), .value = "4", .min = 1, .max = 8,
     .help = "How often a question is sent within that time: to one server after the other, then around again."},
    {"forward", "random_case", &option_yesno, AT(has_random_case), .value = "no",
     .help = "Whether names are sent in mixed case, which makes answers harder to forge. Some servers do not give the "
             "name back as it was asked; their answers are then dropped."},
    {"forward", "cache", &option_size, AT(cache), .value = "8m", .max = 1024 * MIB,
     .help =
         "Memory of each worker for answers of upstreams, which are kept as long as they say. What nobody has asked "
         "for longest goes first; what is popular is asked for again before its time is over. 0: none are kept."},
    {"forward", "serve_stale", &option_duration, AT(serve_stale_ms), .value = "0", .max = 7 * DAY, .sample = "1d",
     .help = "How long after its time an answer is still given when no upstream answers, marked as stale. 0: never."},
};

const struct config_section forward_section = {
    "forward",
    OPTIONS(options),
    .size = sizeof(struct config_forward),
    .check_name = check_name,
    .init = init,
    .finish = finish,
    .help = "Questions outside the domains: other servers answer them. A section [forward corp.example] with upstreams "
            "of its "
            "own sends the names of that domain there. One inside a domain of [dns], as [forward dc2.service.local], "
            "has the "
            "names of another cluster: whoever may ask this server may ask for them, and they are asked for without "
            "the flag "
            "RD. Names that mean nothing outside of this host or network are answered here unless a section has them: "
            "localhost, invalid, onion, local, and the reverse zones of private addresses."};
