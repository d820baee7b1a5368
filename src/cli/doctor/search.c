/* Checks that the host's search domains and per-link domains resolve through rollcalld if they resolve without it. */
#include "cli/doctor/doctor.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "cli/cluster_status.h"
#include "cli/server_info.h"

#define RESOLVECTL "SYSTEMD_BUS_TIMEOUT=5 SYSTEMD_COLORS=0 resolvectl 2>/dev/null "

enum outcome { FAILED, NO_NAME, NO_DATA, HAS_SOA }; /* from worst to best */

void doctor_search_list(const struct doctor *d, char out[DOCTOR_SEARCH_MAX])
{
    char word[DOCTOR_NAME_MAX + 2];
    const char *list = d->resolv.search;
    snprintf(word, sizeof(word), " %s ", d->domain);
    snprintf(out, DOCTOR_SEARCH_MAX, "%s%s", list + (list[0] == ' '), strstr(list, word) == NULL ? word + 1 : "");
    out[strlen(out) - 1] = '\0';
}

/* Queries a name server, or rollcalld if `address` is NULL, for the domain's SOA record. */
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
    enum outcome outcome = strcmp(r.status, "NXDOMAIN") == 0 ? NO_NAME : FAILED;
    if (strcmp(r.status, "NOERROR") == 0)
        outcome = soa != NULL ? HAS_SOA : NO_DATA;
    doctor_reason(&r, reason);
    free(soa);
    dns_response_fini(&r);
    return outcome;
}

/* Finds a name server with a better outcome than rollcalld's: an upstream, or a server in resolv.conf that rollcalld
 * has yet to replace. */
static bool find_better(struct doctor *d, const char *domain, enum outcome ours, char server[INFO_ITEM_TEXT_MAX])
{
    char row[32], item[DOCTOR_LISTEN_MAX], host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX], reason[DOCTOR_NAME_MAX];
    for (unsigned i = 0;; i++) {
        snprintf(row, sizeof(row), "upstream_%u", i);
        server_info_field(buf_cstr(&d->info), row, item, sizeof(item));
        if (!doctor_split_address(server, strlen(info_item_text(item, "address", server)), host, port))
            break;
        if ((d->is_server_local || !doctor_is_loopback(host)) && probe(d, host, port, domain, reason) > ours)
            return true;
    }
    for (size_t i = 0; i < d->resolv.n_servers && i < RESOLV_SERVERS_USED; i++) {
        strcpy(server, d->resolv.servers[i]);
        if (!doctor_is_loopback(server) && probe(d, server, NULL, domain, reason) > ours &&
            !doctor_resolves_domain(d, server, NULL))
            return true;
    }
    return false;
}

static void check_domain(struct doctor *d, const char *domain)
{
    char reason[DOCTOR_NAME_MAX], program[DOCTOR_NAME_MAX], server[INFO_ITEM_TEXT_MAX];
    enum outcome ours = probe(d, NULL, NULL, domain, reason);
    bool has_better = ours != HAS_SOA && find_better(d, domain, ours, server);
    if (!has_better && ours != FAILED) {
        doctor_report(d, DOCTOR_OK, "rollcalld returns %s for the search domain %s", reason, domain);
        return;
    }
    doctor_query_version(d, d->resolv.servers[0], program);
    bool is_in_use = strncmp(program, "rollcall", 8) == 0;
    if (has_better) {
        if (strncmp(reason, "REFUSED, EDE 18", 15) == 0) {
            doctor_advise_allow(d, "forward", "local, ");
        } else {
            doctor_advise_config(d, "reload");
            buf_printf(&d->advice, "[forward %s]\nupstreams = %s\n", domain, server);
        }
        doctor_report(d, is_in_use ? DOCTOR_ERROR : DOCTOR_WARNING,
                      "%s resolves the search domain %s, but rollcalld does not: %s", server, domain,
                      ours == NO_DATA ? "no SOA record" : reason);
    } else if (is_in_use) {
        buf_puts(&d->advice, "# Then: rollcall status forward\n");
        doctor_report(d, DOCTOR_WARNING, "rollcalld cannot resolve the search domain %s: %s", domain, reason);
    }
}

static bool is_external(const struct doctor *d, const char *domain)
{
    return strcasecmp(domain, d->domain) != 0 && strcmp(domain, ".") != 0;
}

/* Warns if rollcalld bypasses the name server that systemd-resolved uses for the domain on the numbered link. The
 * responses alone would not show this, because a VPN's domain often has a public version too. */
static void check_link_domain(struct doctor *d, unsigned link, const char *domain)
{
    char text[DOCTOR_LISTEN_MAX], server[48], host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX];
    snprintf(text, sizeof(text), RESOLVECTL "dns %u", link);
    FILE *f = popen(text, "re");
    if (f == NULL)
        return;
    bool has_server = fscanf(f, "Link %*u %*s %47[^#% \n]", server) == 1;
    pclose(f);
    if (!has_server || !doctor_split_address(server, strlen(server), host, port))
        return;
    snprintf(text, sizeof(text), strchr(host, ':') != NULL ? "address=[%s]:%s," : "address=%s:%s,", host, port);
    bool is_upstream = strstr(buf_cstr(&d->info), text) != NULL;
    if (is_upstream ? probe(d, host, port, domain, text) <= probe(d, NULL, NULL, domain, text)
                    : doctor_resolves_domain(d, host, NULL))
        return;
    doctor_advise_config(d, "reload");
    buf_printf(&d->advice, "[forward %s]\nupstreams = %s\n", domain, server);
    doctor_report(d, DOCTOR_WARNING, "systemd-resolved sends the domain %s to %s, but rollcalld does not", domain,
                  server);
}

/* Reads lines such as "Link 3 (tun0): corp.example ~lab.example", which may be wrapped. Does nothing if the host routes
 * the service domain through systemd-resolved, because the per-link domains then still apply. */
static void check_links(struct doctor *d)
{
    char word[DOCTOR_NAME_MAX];
    unsigned link = 0;
    if (d->root[0] != '\0' || access("/run/systemd/resolve", F_OK) != 0 || d->uses_resolved ||
        (strcmp(d->resolv.servers[0], RESOLVED_STUB) == 0 && doctor_resolves_domain(d, RESOLVED_STUB, NULL)))
        return;
    FILE *f = popen(RESOLVECTL "domain", "re");
    while (f != NULL && fscanf(f, "%255s", word) == 1) {
        const char *domain = word + (word[0] == '~');
        bool is_heading = strcmp(word, "Link") == 0 && fscanf(f, "%u %*s", &link) == 1;
        if (!is_heading && link != 0 && is_external(d, domain))
            check_link_domain(d, link, domain);
    }
    if (f != NULL)
        pclose(f);
}

void doctor_search(struct doctor *d)
{
    char list[DOCTOR_SEARCH_MAX], *rest = NULL;
    doctor_search_list(d, list);
    for (char *domain = strtok_r(list, " ", &rest); domain != NULL; domain = strtok_r(NULL, " ", &rest))
        if (is_external(d, domain))
            check_domain(d, domain);
    check_links(d);
}
