/* Checks of this host's resolver configuration: nsswitch.conf, /etc/hosts, resolv.conf and nscd. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/doctor/doctor.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/array.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"

#define RESOLVED_SOCKET "/run/systemd/resolve/io.systemd.Resolve"
#define NSCD_SOCKET     "/run/nscd/socket"

static void advise_resolver_command(struct doctor *d)
{
    doctor_advise_resolver(d, ". To do it by hand, see `rollcall doctor --snippet PROGRAM`.");
}

/* ── nsswitch.conf ── */

/* Reports whether systemd-resolved resolves the service domain, with advice if it does not. */
static void check_resolved(struct doctor *d)
{
    struct err cause = {.code = 0};
    if (doctor_resolves_domain(d, RESOLVED_STUB, &cause)) {
        doctor_report(d, DOCTOR_OK, "the `resolve` module sends lookups to systemd-resolved, which resolves %s",
                      d->domain);
        return;
    }
    advise_resolver_command(d);
    /* A missing response is only a warning, because DNSStubListener=no disables the stub resolver. */
    doctor_report(d, cause.code == ERR_NOTFOUND ? DOCTOR_ERROR : DOCTOR_WARNING,
                  "the `resolve` module bypasses resolv.conf and uses systemd-resolved, which cannot resolve %s: %s",
                  d->domain, cause.text);
}

void doctor_nsswitch(struct doctor *d)
{
    char text[DOCTOR_FILE_MAX], allow[DOCTOR_FILE_MAX], hostname[DOCTOR_NAME_MAX], name[DOCTOR_NAME_MAX + 8];
    struct nss_result path;

    doctor_read(d, "/etc/hostname", text);
    CSTR_COPY_UNTIL(hostname, text, "\n");
    snprintf(name, sizeof(name), "name.%s", d->domain);
    const struct nss_lookup q = {
        .name = d->service[0] != '\0' ? d->service : name,
        .hostname = hostname,
        .mdns_allow = doctor_read(d, "/etc/mdns.allow", allow) ? allow : NULL,
        .is_resolved_active = doctor_is_listening(d, RESOLVED_SOCKET),
    };

    doctor_read(d, "/etc/nsswitch.conf", text);
    nss_evaluate(text, &q, &path);
    if (path.outcome == NSS_NO_DNS) {
        doctor_advise(d, "nsswitch");
        doctor_report(d, DOCTOR_ERROR,
                      "the `hosts:` line does not include `dns`, so programs never query a name server");
        return;
    }
    if (path.outcome == NSS_STOPPED) {
        doctor_advise(d, "nsswitch");
        doctor_report(d, DOCTOR_ERROR, "the `%s` module ends the lookup of %s before DNS is queried", path.module,
                      q.name);
        return;
    }
    if (path.slow_module[0] != '\0') {
        doctor_advise(d, "nsswitch");
        doctor_report(d, DOCTOR_WARNING,
                      "the `%s` module tries multicast DNS first for .local names, which delays lookups",
                      path.slow_module);
    }

    d->uses_resolved = path.outcome == NSS_RESOLVE;
    if (d->uses_resolved)
        check_resolved(d);
    else if (path.slow_module[0] == '\0')
        doctor_report(d, DOCTOR_OK, "the `hosts:` line uses DNS for %s", q.name);
}

/* ── hosts ── */

/* Returns true if a line of /etc/hosts lists the name. Cuts the line after its first word, which is the address. */
static bool split_and_find_name(char *line, const char *name)
{
    char *rest = NULL;
    line[strcspn(line, "#\n")] = '\0';
    const char *address = strtok_r(line, " \t", &rest);
    if (address == NULL)
        return false;
    for (char *word = strtok_r(NULL, " \t", &rest); word != NULL; word = strtok_r(NULL, " \t", &rest))
        if (strcasecmp(word, name) == 0)
            return true;
    return false;
}

void doctor_hosts(struct doctor *d)
{
    if (d->service[0] == '\0')
        return;
    FILE *f = doctor_open(d, "/etc/hosts");
    if (f == NULL)
        return;
    char line[4096];
    while (fgets(line, sizeof(line), f) != NULL) {
        if (!split_and_find_name(line, d->service))
            continue;
        buf_printf(&d->advice, "Delete %s from /etc/hosts.\n", d->service);
        doctor_report(d, DOCTOR_ERROR, "/etc/hosts maps %s to %s, which overrides DNS", d->service, line);
        break;
    }
    fclose(f);
}

/* ── resolv.conf ── */

/* Identifies the resolver at `server` by its version.bind, and advises how to make it forward the service domain to
 * rollcalld. An unknown program gets general advice. */
static void advise_local_resolver(struct doctor *d, const char *server)
{
    static const struct {
        const char *program, *snippet;
    } programs[] = {{"dnsmasq", "dnsmasq"}, {"unbound", "unbound"}, {"CoreDNS", "coredns"}, {"9.", "bind"}};
    char program[DOCTOR_NAME_MAX] = "";
    doctor_query_version(d, server, program);
    for (size_t i = 0; i < ARRAY_LEN(programs); i++) {
        if (ascii_has_prefix(program, programs[i].program)) {
            doctor_advise(d, programs[i].snippet);
            return;
        }
    }
    buf_printf(&d->advice,
               "Configure that name server to query %s port %s for %s; see `rollcall doctor --snippet PROGRAM`.\n",
               d->address, d->port, d->domain);
}

/* Chooses the advice for a name server that failed to resolve the service domain with the error `cause`. */
static void advise_for(struct doctor *d, const char *server, const struct err *cause)
{
    bool is_other_resolver = doctor_is_loopback(server) && cause->code == ERR_NOTFOUND;
    if (is_other_resolver && strcmp(server, RESOLVED_STUB) != 0 && strcmp(server, LOCAL_RESOLVER) != 0)
        advise_local_resolver(d, server);
    else if (strcmp(d->port, "53") != 0 && !d->is_server_local)
        doctor_advise_listen(d, d->address); /* Other hosts reach a server only on port 53. */
    else
        advise_resolver_command(d);
}

/* Warns if the host has a search list, and `ndots` is so high that full service names count as relative. */
static void check_options(struct doctor *d)
{
    unsigned service_name_dots = 1; /* the one between the service and the domain */
    for (const char *at = d->domain; *at != '\0'; at++)
        if (*at == '.')
            service_name_dots++;
    bool has_search_list = strcmp(d->resolv.search, " ") != 0;
    if (!has_search_list || d->resolv.ndots <= service_name_dots)
        return;
    buf_printf(&d->advice, "# File: /etc/resolv.conf\noptions ndots:1\n");
    doctor_report(d, DOCTOR_WARNING,
                  "ndots:%u causes extra queries: service names are first tried with each search domain appended",
                  d->resolv.ndots);
}

void doctor_resolv(struct doctor *d)
{
    const struct resolv_conf *r = &d->resolv;
    struct err cause = {.code = 0};
    size_t n_working = 0;

    if (r->invalid[0] != '\0') {
        advise_for(d, "", &cause);
        doctor_report(d, DOCTOR_ERROR, "invalid `nameserver %s` is ignored: expected an IP address without a port",
                      r->invalid);
        return;
    }

    for (; n_working < r->n_servers && n_working < RESOLV_SERVERS_USED; n_working++) {
        const char *server = r->servers[n_working];
        if (n_working > 0 && doctor_awaits_bridge(d, server))
            continue;
        if (doctor_resolves_domain(d, server, &cause))
            continue;
        advise_for(d, server, &cause);
        if (n_working == 0)
            doctor_report(d, DOCTOR_ERROR, "the name server %s cannot resolve %s: %s", server, d->domain, cause.text);
        else
            doctor_report(d, DOCTOR_WARNING,
                          "the name server %s cannot resolve %s (%s); some programs query all name servers in parallel "
                          "and may fail",
                          server, d->domain, cause.text);
        return;
    }

    doctor_report(d, DOCTOR_OK, "%s %s %s", r->servers[0],
                  n_working > 1 ? "and the other name servers resolve" : "resolves", d->domain);
    check_options(d);
}

/* ── nscd ── */

/* Returns true if nscd.conf has "enable-cache hosts yes". */
static bool caches_hosts(const struct doctor *d)
{
    char text[DOCTOR_FILE_MAX], word[8], *rest = NULL;
    bool is_enabled = false;
    doctor_read(d, "/etc/nscd.conf", text);
    for (char *line = strtok_r(text, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest))
        if (sscanf(line, " enable-cache hosts %7s", word) == 1)
            is_enabled = strcmp(word, "yes") == 0;
    return is_enabled;
}

void doctor_nscd(struct doctor *d)
{
    if (!doctor_is_listening(d, NSCD_SOCKET) || !caches_hosts(d))
        return;
    d->uses_nscd = true;
    buf_puts(&d->advice, NSCD_ADVICE);
    doctor_report(d, DOCTOR_WARNING,
                  "nscd caches host lookups, including negative results, so programs may see stale service addresses");
}
