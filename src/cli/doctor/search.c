/* Checks that the host's search domains and per-link domains resolve through rollcalld if they resolve without it. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/doctor/doctor.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "cli/cluster_status.h"
#include "cli/server_info.h"

#define RESOLVECTL      "SYSTEMD_BUS_TIMEOUT=5 SYSTEMD_COLORS=0 resolvectl 2>/dev/null "
#define LINK_SERVER_MAX 48 /* buffer size for a name server as resolvectl shows it */

/* The result of a query for a domain's SOA record, from worst to best. */
enum outcome {
    FAILED,  /* no response, or an error such as SERVFAIL or REFUSED */
    NO_NAME, /* NXDOMAIN */
    NO_DATA, /* NOERROR without an SOA record in the answer */
    HAS_SOA,
};

void doctor_search_list(const struct doctor *d, char out[DOCTOR_SEARCH_MAX])
{
    const char *list = d->resolv.search; /* Each domain has a space on both sides. */
    out[0] = '\0';
    if (strlen(list) > 2)
        snprintf(out, DOCTOR_SEARCH_MAX, "%.*s", (int)strlen(list) - 2, list + 1);
}

bool doctor_searches_services(const struct doctor *d)
{
    char relative[DOCTOR_NAME_MAX + 3], absolute[DOCTOR_NAME_MAX + 3];
    snprintf(relative, sizeof(relative), " %s ", d->domain);
    snprintf(absolute, sizeof(absolute), " %s. ", d->domain);
    return strcasestr(d->resolv.search, relative) != NULL || strcasestr(d->resolv.search, absolute) != NULL;
}

/* Queries a name server, or rollcalld if `address` is NULL, for the domain's SOA record. Returns how well it knows the
 * domain, and describes the response or the failure in `reason`. */
static enum outcome probe(const struct doctor *d, const char *address, const char *port, const char *domain,
                          char reason[DOCTOR_NAME_MAX])
{
    const struct dns_query q = {.address = address, .port = port, .name = domain, .type = DNS_SOA};
    struct dns_response r;
    struct err e;
    if (doctor_query(d, q, &r, &e) != 0) {
        strcpy(reason, e.text);
        return FAILED;
    }
    char *soa = dns_response_find(&r, DNS_SOA, DNS_IN);
    enum outcome outcome = FAILED;
    if (strcmp(r.status, "NXDOMAIN") == 0)
        outcome = NO_NAME;
    else if (strcmp(r.status, "NOERROR") == 0)
        outcome = soa != NULL ? HAS_SOA : NO_DATA;
    doctor_reason(&r, reason);
    free(soa);
    dns_response_fini(&r);
    return outcome;
}

/* Queries rollcalld's upstreams for the domain's SOA record. Returns true, with the address in `server`, at the first
 * whose outcome is better than `ours`, that of rollcalld itself. */
static bool find_better_upstream(struct doctor *d, const char *domain, enum outcome ours,
                                 char server[INFO_ITEM_TEXT_MAX])
{
    char row[32], item[DOCTOR_LISTEN_MAX], host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX], reason[DOCTOR_NAME_MAX];
    for (unsigned i = 0;; i++) {
        snprintf(row, sizeof(row), "upstream_%u", i);
        server_info_field(buf_cstr(&d->info), row, item, sizeof(item));
        info_item_text(item, "address", server);
        if (!doctor_split_address(server, strlen(server), host, port))
            return false;
        if (doctor_is_loopback(host) && !d->is_server_local) /* This host cannot reach it. */
            continue;
        if (probe(d, host, port, domain, reason) > ours)
            return true;
    }
}

/* Finds a name server with a better outcome than rollcalld's: an upstream, or a server in resolv.conf that rollcalld
 * has yet to replace. Returns true with its address in `server`. */
static bool find_better(struct doctor *d, const char *domain, enum outcome ours, char server[INFO_ITEM_TEXT_MAX])
{
    if (find_better_upstream(d, domain, ours, server))
        return true;
    for (size_t i = 0; i < d->resolv.n_servers && i < RESOLV_SERVERS_USED; i++) {
        strcpy(server, d->resolv.servers[i]);
        if (doctor_is_loopback(server) || doctor_awaits_bridge(d, server))
            continue;
        char reason[DOCTOR_NAME_MAX];
        if (probe(d, server, NULL, domain, reason) <= ours)
            continue;
        /* A server that resolves the service domain forwards to rollcalld, and cannot be its upstream. */
        if (!doctor_resolves_domain(d, server, NULL))
            return true;
    }
    return false;
}

static void advise_forwarding(struct doctor *d, const char *domain, const char *server)
{
    doctor_advise_config(d, "reload");
    buf_printf(&d->advice, "[forward %s]\nupstreams = %s\n", domain, server);
}

/* Reports whether rollcalld resolves a search domain as well as other name servers do. If another does better, that is
 * an error when rollcalld is the host's first name server, and otherwise a warning. If none resolves it, there is a
 * warning only when rollcalld is the first name server. */
static void check_domain(struct doctor *d, const char *domain)
{
    static const char prohibited[] = "REFUSED, EDE 18";
    char reason[DOCTOR_NAME_MAX], server[INFO_ITEM_TEXT_MAX];
    enum outcome ours = probe(d, NULL, NULL, domain, reason);
    bool has_better = false;
    if (ours != HAS_SOA)
        has_better = find_better(d, domain, ours, server);
    if (!has_better && ours != FAILED) {
        doctor_report(d, DOCTOR_OK, "rollcalld returns %s for the search domain %s", reason, domain);
        return;
    }
    bool is_in_use = doctor_is_rollcalld(d, d->resolv.servers[0]);
    if (has_better) {
        if (strncmp(reason, prohibited, strlen(prohibited)) == 0)
            doctor_advise_allow(d, "forward", "local, ");
        else
            advise_forwarding(d, domain, server);
        doctor_report(d, is_in_use ? DOCTOR_ERROR : DOCTOR_WARNING,
                      "%s resolves the search domain %s, but rollcalld does not: %s", server, domain,
                      ours == NO_DATA ? "no SOA record" : reason);
    } else if (is_in_use) {
        buf_puts(&d->advice, "# Then: rollcall status forward\n");
        doctor_report(d, DOCTOR_WARNING, "rollcalld cannot resolve the search domain %s: %s", domain, reason);
    }
}

/* Returns true for any domain except the service domain and the root. */
static bool is_external(const struct doctor *d, const char *domain)
{
    return strcasecmp(domain, d->domain) != 0 && strcmp(domain, ".") != 0;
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

/* Returns true if rollcalld should send the domain to this name server, but does not. For one of its upstreams, that
 * means that the upstream knows the domain better than rollcalld does. Any other server counts as bypassed, unless it
 * resolves the service domain: it then forwards to rollcalld, and cannot be its upstream. */
static bool is_bypassed(struct doctor *d, const char *host, const char *port, const char *domain)
{
    if (!doctor_has_upstream(d, host, port))
        return !doctor_resolves_domain(d, host, NULL);
    char reason[DOCTOR_NAME_MAX];
    enum outcome theirs = probe(d, host, port, domain, reason);
    enum outcome ours = probe(d, NULL, NULL, domain, reason);
    return theirs > ours;
}

/* Warns if rollcalld bypasses the name server that systemd-resolved uses for the domain on the numbered link. The
 * responses alone would not show this, because a VPN's domain often has a public version too. */
static void check_link_domain(struct doctor *d, unsigned link, const char *domain)
{
    char server[LINK_SERVER_MAX], host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX];
    if (!read_link_server(link, server))
        return;
    if (!doctor_split_address(server, strlen(server), host, port))
        return;
    if (!is_bypassed(d, host, port, domain))
        return;
    advise_forwarding(d, domain, server);
    doctor_report(d, DOCTOR_WARNING, "systemd-resolved sends the domain %s to %s, but rollcalld does not", domain,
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

void doctor_search(struct doctor *d)
{
    char list[DOCTOR_SEARCH_MAX], *rest = NULL;
    if (doctor_searches_services(d)) {
        buf_puts(&d->advice,
                 "Remove it from the search domains and use full names, unless you trust every such client.\n");
        doctor_report(d, DOCTOR_WARNING,
                      "%s is a search domain: a client that may register the service `org` can capture "
                      "deb.debian.org whenever its lookup fails",
                      d->domain);
    }
    doctor_search_list(d, list);
    for (char *domain = strtok_r(list, " ", &rest); domain != NULL; domain = strtok_r(NULL, " ", &rest))
        if (is_external(d, domain))
            check_domain(d, domain);
    check_links(d);
}
