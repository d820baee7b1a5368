/* Checks that the host's search domains let neither services capture other names nor a wildcard those of services, and
 * that the per-link domains of systemd-resolved resolve through rollcall as they do without it. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/doctor/doctor.h"

#include <ldns/ldns.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/text/cstr.h"

#define RESOLVECTL      "SYSTEMD_BUS_TIMEOUT=5 SYSTEMD_COLORS=0 resolvectl 2>/dev/null "
#define BLANKS          " \t"
#define LINK_SERVER_MAX 48 /* buffer size for a name server as resolvectl shows it */
#define ZONE_TEXT_MAX   (MESSAGE_RCODE_MAX + DOCTOR_NAME_MAX)

/* Returns true if `name`, with or without its final dot, is the service domain. */
static bool is_service_domain(const struct doctor *d, const char *name)
{
    size_t len = strlen(d->domain);
    if (strncasecmp(name, d->domain, len) != 0)
        return false;
    return name[len] == '\0' || strcmp(name + len, ".") == 0;
}

/* Returns true if `name` is the service domain or a name below it. */
static bool is_in_service_domain(const struct doctor *d, const char *name)
{
    while (!is_service_domain(d, name)) {
        const char *dot = strchr(name, '.');
        if (dot == NULL)
            return false;
        name = dot + 1;
    }
    return true;
}

/* Gets what follows the first dot of the host's name, or "". */
static void read_host_domain(const struct doctor *d, char out[DOCTOR_SEARCH_MAX])
{
    char name[DOCTOR_FILE_MAX] = "";
    if (d->root[0] != '\0')
        doctor_read(d, "/etc/hostname", name);
    else
        (void)gethostname(name, HOST_NAME_MAX + 1);
    name[strcspn(name, "\n")] = '\0';
    out[0] = '\0';
    const char *dot = strchr(name, '.');
    if (dot != NULL)
        snprintf(out, DOCTOR_SEARCH_MAX, "%.*s", HOST_NAME_MAX, dot + 1);
}

static bool has_search_line(const struct doctor *d)
{
    return d->resolv.search[strspn(d->resolv.search, BLANKS)] != '\0';
}

/* Gets the domains that the C library searches unless LOCALDOMAIN is set, separated by blanks. */
static void read_host_list(const struct doctor *d, char out[DOCTOR_SEARCH_MAX])
{
    if (has_search_line(d))
        snprintf(out, DOCTOR_SEARCH_MAX, "%s", d->resolv.search);
    else
        read_host_domain(d, out);
}

/* Returns the search list that replaces the host's in this process and its relatives, or NULL. */
static const char *environment_list(const struct doctor *d)
{
    if (d->root[0] != '\0')
        return NULL;
    return getenv("LOCALDOMAIN");
}

void doctor_safe_search_list(const struct doctor *d, char out[DOCTOR_SEARCH_MAX])
{
    char list[DOCTOR_SEARCH_MAX], *rest = NULL;
    bool has_omitted = false;
    size_t len = 0;
    out[0] = '\0';
    read_host_list(d, list);
    for (char *domain = strtok_r(list, BLANKS, &rest); domain != NULL; domain = strtok_r(NULL, BLANKS, &rest))
        if (is_in_service_domain(d, domain))
            has_omitted = true;
        else if (has_search_line(d))
            len += (size_t)snprintf(out + len, DOCTOR_SEARCH_MAX - len, "%s%s", len > 0 ? " " : "", domain);
    if (has_omitted && len == 0)
        strcpy(out, ".");
}

void doctor_search_list(const struct doctor *d, char out[DOCTOR_SEARCH_MAX])
{
    if (environment_list(d) != NULL)
        snprintf(out, DOCTOR_SEARCH_MAX, "%s", environment_list(d));
    else
        read_host_list(d, out);
}

bool doctor_searches_services(const struct doctor *d)
{
    char list[DOCTOR_SEARCH_MAX], *rest = NULL;
    doctor_search_list(d, list);
    for (char *domain = strtok_r(list, BLANKS, &rest); domain != NULL; domain = strtok_r(NULL, BLANKS, &rest))
        if (is_service_domain(d, domain))
            return true;
    return false;
}

/* Returns true for any domain except the root and those in the service domain. */
static bool is_external(const struct doctor *d, const char *domain)
{
    return !is_in_service_domain(d, domain) && strcmp(domain, ".") != 0;
}

/* Gets the first name server that systemd-resolved has for the numbered link. Returns false if there is none. */
static bool read_link_server(unsigned link, char server[LINK_SERVER_MAX])
{
    char command[sizeof(RESOLVECTL "dns 4294967295")];
    snprintf(command, sizeof(command), RESOLVECTL "dns %u", link);
    FILE *f = popen(command, "re");
    if (f == NULL)
        return false;
    bool has_server = fscanf(f, "Link %*u %*s %47[^#% \n]", server) == 1;
    pclose(f);
    return has_server;
}

/* Queries the domain's SOA record, and summarizes the response as its RCODE and the primary name server of the zone.
 * `address` is NULL for rollcalld. Returns false if there is no response. */
static bool identify_zone(const struct doctor *d, const char *address, const char *port, const char *domain,
                          char out[ZONE_TEXT_MAX])
{
    const struct dns_query q = {.address = address, .port = port, .name = domain, .type = DNS_SOA};
    struct dns_response r;
    if (doctor_query(d, q, &r, NULL) != 0)
        return false;
    ldns_rr_list *records = ldns_pkt_rr_list_by_type(r.packet, LDNS_RR_TYPE_SOA, LDNS_SECTION_ANY_NOQUESTION);
    char *primary = records != NULL ? ldns_rdf2str(ldns_rr_rdf(ldns_rr_list_rr(records, 0), 0)) : NULL;
    snprintf(out, ZONE_TEXT_MAX, "%s %s", r.status, cstr_or_empty(primary));
    free(primary);
    ldns_rr_list_deep_free(records);
    dns_response_fini(&r);
    return true;
}

/* Warns if rollcall bypasses the name server that systemd-resolved uses for the domain on the numbered link. A VPN's
 * domain often has a public version too, so the zones are compared. */
static void check_link_domain(struct doctor *d, unsigned link, const char *domain)
{
    char server[LINK_SERVER_MAX], host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX];
    char theirs[ZONE_TEXT_MAX], ours[ZONE_TEXT_MAX];
    if (!read_link_server(link, server) || !doctor_split_address(server, host, port))
        return;
    bool has_resolver = doctor_can_access(d, RESOLVER_ADDRESSES, F_OK);
    if (!identify_zone(d, host, port, domain, theirs))
        return;
    if (identify_zone(d, has_resolver ? LOCAL_RESOLVER : NULL, NULL, domain, ours) && strcasecmp(ours, theirs) == 0)
        return;
    if (doctor_resolves_domain(d, host, NULL)) /* It forwards to rollcalld, and so cannot be its upstream. */
        return;

    if (has_resolver)
        buf_puts(&d->advice, "# File: " ROLLCALL_CONFIG_DIR "/resolver/conf.d/vpn.conf\n"
                             "# Then: sudo systemctl restart rollcall-resolver\n");
    else
        doctor_advise_config(d, "reload");
    buf_printf(&d->advice, "[forward %s]\nupstreams = %s\n", domain, server);
    doctor_report(d, DOCTOR_WARNING, "systemd-resolved sends the domain %s to %s, but rollcall does not", domain,
                  server);
}

/* Returns true if lookups of the service domain pass through systemd-resolved, whose per-link domains then apply. */
static bool is_routed_by_resolved(const struct doctor *d)
{
    if (d->uses_resolved)
        return true;
    if (strcmp(d->resolv.servers[0], RESOLVED_STUB) != 0)
        return false;
    return doctor_resolves_domain(d, RESOLVED_STUB, NULL);
}

/* Checks the per-link domains of systemd-resolved, if using rollcalld would bypass them. Reads lines such as
 * "Link 3 (tun0): corp.example ~lab.example", which may be wrapped. */
static void check_links(struct doctor *d)
{
    bool has_resolved = d->root[0] == '\0' && access("/run/systemd/resolve", F_OK) == 0;
    if (!has_resolved)
        return;
    if (is_routed_by_resolved(d))
        return;

    FILE *f = popen(RESOLVECTL "domain", "re");
    if (f == NULL)
        return;

    char word[DOCTOR_NAME_MAX];
    unsigned link = 0;
    while (fscanf(f, "%255s", word) == 1) {
        if (strcmp(word, "Link") == 0) {
            bool is_heading = fscanf(f, "%u %*s", &link) == 1;
            if (is_heading)
                continue;
        }

        const char *domain = word;
        if (domain[0] == '~') /* a domain for routing only */
            domain++;
        if (link != 0 && is_external(d, domain))
            check_link_domain(d, link, domain);
    }

    pclose(f);
}

/* Warns about each domain of a search list that lets services capture other names. `fix` says how to remove it. */
static void check_capture(struct doctor *d, const char *domains, const char *fix)
{
    char list[DOCTOR_SEARCH_MAX], *rest = NULL;
    CSTR_COPY(list, domains);
    for (char *domain = strtok_r(list, BLANKS, &rest); domain != NULL; domain = strtok_r(NULL, BLANKS, &rest)) {
        if (!is_in_service_domain(d, domain))
            continue;
        buf_printf(&d->advice, "%s\nUse full names instead, unless you trust every such client.\n", fix);
        doctor_report(d, DOCTOR_WARNING,
                      "%s is a search domain: a client that may register a service there can capture names such as "
                      "deb.debian.org whenever their lookup fails",
                      domain);
    }
}

static bool has_address(const struct doctor *d, const char *name, uint16_t type)
{
    const char *server = d->uses_resolved ? RESOLVED_STUB : d->resolv.servers[0];
    struct dns_response r;
    if (doctor_query(d, (struct dns_query){.address = server, .name = name, .type = type}, &r, NULL) != 0)
        return false;
    char *address = dns_response_find(&r, type, DNS_IN);
    bool is_found = address != NULL;
    free(address);
    dns_response_fini(&r);
    return is_found;
}

/* After an empty response for a service, clients add each search domain to its full name. */
static void check_wildcards(struct doctor *d, const char *served)
{
    char list[DOCTOR_SEARCH_MAX], name[DOCTOR_NAME_MAX + DOCTOR_SEARCH_MAX + sizeof("any-service.")], *rest = NULL;
    read_host_list(d, list);
    for (char *domain = strtok_r(list, BLANKS, &rest); domain != NULL; domain = strtok_r(NULL, BLANKS, &rest)) {
        snprintf(name, sizeof(name), "any-service.%s.%s", served, domain);
        if (!is_external(d, domain) || (!has_address(d, name, DNS_A) && !has_address(d, name, DNS_AAAA)))
            continue;
        if (d->has_resolver_advice)
            buf_puts(&d->advice, "First follow the advice about the local resolver. If that does not help:\n");
        buf_printf(&d->advice,
                   "Add a TXT record for %s.%s to that zone, which ends the wildcard there.\n"
                   "If the wildcard is an address= line of dnsmasq, add: address=/%s.%s/\n",
                   served, domain, served, domain);
        doctor_report(d, DOCTOR_ERROR,
                      "a wildcard in the search domain %s gives %s an address, so a service's name can lead to another "
                      "machine",
                      domain, name);
    }
}

void doctor_search(struct doctor *d)
{
    char list[DOCTOR_SEARCH_MAX];
    read_host_list(d, list);
    if (has_search_line(d))
        check_capture(d, list, "Remove it from the search domains. If it is the only one, write `search .`.");
    else
        check_capture(d, list, "It comes from the host's name. Add `search .` to resolv.conf, or rename the host.");
    if (environment_list(d) != NULL)
        check_capture(d, environment_list(d), "Remove it from the environment variable LOCALDOMAIN.");

    char served[DOCTOR_NAME_MAX];
    check_wildcards(d, d->domain);
    for (unsigned i = 0; server_info_row(buf_cstr(&d->info), "domain_", i, served, sizeof(served)); i++)
        if (!is_service_domain(d, served))
            check_wildcards(d, served);
    check_links(d);
}
