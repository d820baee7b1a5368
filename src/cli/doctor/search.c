/* Checks that the host's search domains and per-link domains resolve through rollcalld if they resolve without it. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/doctor/doctor.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/text/cstr.h"

#define RESOLVECTL      "SYSTEMD_BUS_TIMEOUT=5 SYSTEMD_COLORS=0 resolvectl 2>/dev/null "
#define BLANKS          " \t"
#define LINK_SERVER_MAX 48 /* buffer size for a name server as resolvectl shows it */

/* The result of a query for a domain's SOA record, from worst to best. */
enum outcome {
    FAILED,  /* no response, or an error such as SERVFAIL or REFUSED */
    NO_NAME, /* NXDOMAIN */
    NO_DATA, /* NOERROR without an SOA record in the answer */
    HAS_SOA,
};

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

bool doctor_searches_services(const struct doctor *d)
{
    char list[DOCTOR_SEARCH_MAX], *rest = NULL;
    if (environment_list(d) != NULL)
        CSTR_COPY(list, environment_list(d));
    else
        read_host_list(d, list);
    for (char *domain = strtok_r(list, BLANKS, &rest); domain != NULL; domain = strtok_r(NULL, BLANKS, &rest))
        if (is_service_domain(d, domain))
            return true;
    return false;
}

struct probe_response {
    char reason[DOCTOR_NAME_MAX];
    bool is_prohibited;
};

/* Queries a name server, or rollcalld if `address` is NULL, for the domain's SOA record. Returns how well it knows the
 * domain, and describes the response or the failure in `out`. */
static enum outcome probe(const struct doctor *d, const char *address, const char *port, const char *domain,
                          struct probe_response *out)
{
    const struct dns_query q = {.address = address, .port = port, .name = domain, .type = DNS_SOA};
    struct dns_response r;
    struct err e;
    out->is_prohibited = false;
    if (doctor_query(d, q, &r, &e) != 0) {
        strcpy(out->reason, e.text);
        return FAILED;
    }
    char *soa = dns_response_find(&r, DNS_SOA, DNS_IN);
    enum outcome outcome = FAILED;
    if (strcmp(r.status, "NXDOMAIN") == 0)
        outcome = NO_NAME;
    else if (strcmp(r.status, "NOERROR") == 0)
        outcome = soa != NULL ? HAS_SOA : NO_DATA;
    doctor_reason(&r, out->reason);
    out->is_prohibited = r.ede == EDE_PROHIBITED;
    free(soa);
    dns_response_fini(&r);
    return outcome;
}

/* Queries rollcalld's upstreams for the domain's SOA record. Returns true, with the address in `server`, at the first
 * whose outcome is better than `ours`, that of rollcalld itself. */
static bool find_better_upstream(struct doctor *d, const char *domain, enum outcome ours,
                                 char server[INFO_ITEM_TEXT_MAX])
{
    char host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX];
    struct probe_response response;
    for (unsigned i = 0; doctor_upstream(d, i, server, host, port); i++) {
        if (doctor_is_loopback(host) && !d->is_server_local) /* This host cannot reach it. */
            continue;
        if (probe(d, host, port, domain, &response) > ours)
            return true;
    }
    return false;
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
        struct probe_response response;
        if (probe(d, server, NULL, domain, &response) <= ours)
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
    struct probe_response response;
    const char *reason = response.reason;
    char server[INFO_ITEM_TEXT_MAX];
    enum outcome ours = probe(d, NULL, NULL, domain, &response);
    bool has_better = false;
    if (ours != HAS_SOA)
        has_better = find_better(d, domain, ours, server);
    if (!has_better && ours != FAILED) {
        doctor_report(d, DOCTOR_OK, "rollcalld returns %s for the search domain %s", reason, domain);
        return;
    }
    bool is_in_use = doctor_is_rollcalld(d, d->resolv.servers[0]);
    if (has_better) {
        if (response.is_prohibited)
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

/* Returns true if rollcalld should send the domain to this name server, but does not. For one of its upstreams, that
 * means that the upstream knows the domain better than rollcalld does. Any other server counts as bypassed, unless it
 * resolves the service domain: it then forwards to rollcalld, and cannot be its upstream. */
static bool is_bypassed(struct doctor *d, const char *host, const char *port, const char *domain)
{
    if (!doctor_has_upstream(d, host, port))
        return !doctor_resolves_domain(d, host, NULL);
    struct probe_response response;
    enum outcome theirs = probe(d, host, port, domain, &response);
    enum outcome ours = probe(d, NULL, NULL, domain, &response);
    return theirs > ours;
}

/* Warns if rollcalld bypasses the name server that systemd-resolved uses for the domain on the numbered link. The
 * responses alone would not show this, because a VPN's domain often has a public version too. */
static void check_link_domain(struct doctor *d, unsigned link, const char *domain)
{
    char server[LINK_SERVER_MAX], host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX];
    if (!read_link_server(link, server))
        return;
    if (!doctor_split_address(server, host, port))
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

void doctor_search(struct doctor *d)
{
    char list[DOCTOR_SEARCH_MAX], *rest = NULL;
    read_host_list(d, list);
    if (has_search_line(d))
        check_capture(d, list, "Remove it from the search domains. If it is the only one, write `search .`.");
    else
        check_capture(d, list, "It comes from the host's name. Add `search .` to resolv.conf, or rename the host.");
    if (environment_list(d) != NULL)
        check_capture(d, environment_list(d), "Remove it from the environment variable LOCALDOMAIN.");

    CSTR_COPY(list, d->resolv.search);
    for (char *domain = strtok_r(list, BLANKS, &rest); domain != NULL; domain = strtok_r(NULL, BLANKS, &rest))
        if (is_external(d, domain))
            check_domain(d, domain);
    check_links(d);
}
