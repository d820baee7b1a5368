/* Checks of the server side of a lookup: rollcalld, its upstreams and etcd. */
#include "cli/doctor/doctor.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "cli/cluster_status.h"
#include "cli/origin.h"

/* ── server discovery through INFO ── */

static bool is_under(const char *name, const char *domain)
{
    size_t len = strlen(name), end = strlen(domain);
    return len > end && strcasecmp(name + len - end, domain) == 0 && name[len - end - 1] == '.';
}

/* Selects one of the server's domains: `preferred`, else the one containing the requested name, else the first. */
static void find_domain(struct doctor *d, const char *told, char out[DOCTOR_NAME_MAX])
{
    char row[32], domain[DOCTOR_NAME_MAX] = "";
    for (unsigned i = 0; i == 0 || domain[0] != '\0'; i++) {
        snprintf(row, sizeof(row), "domain_%u", i);
        origin_find_line(buf_cstr(&d->info), row, domain, sizeof(domain));
        if (i == 0 || strcasecmp(domain, told) == 0 ||
            (told[0] == '\0' && domain[0] != '\0' && d->wanted != NULL && is_under(d->wanted, domain)))
            strcpy(out, domain);
    }
}

static void choose_domain(struct doctor *d)
{
    if (d->domain[0] == '\0') /* not set by --domain */
        find_domain(d, "", d->domain);
    if (d->domain[0] == '\0')
        strcpy(d->domain, "service.local");
}

/* Selects the first DNS listener that this host can reach, preferring port 53, which resolv.conf requires. A wildcard
 * address is replaced by the address of the protocol connection. */
static void choose_address(struct doctor *d, const struct client *c)
{
    char list[DOCTOR_LISTEN_MAX], host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX], own[CLIENT_ADDRESS_MAX];
    client_server_address(c, d->server);
    client_own_address(c, own);
    /* Loopback addresses may differ, for example 127.0.0.1 and 127.0.1.1. */
    d->is_own_host = strcmp(d->server, own) == 0 || doctor_is_loopback(d->server);
    origin_find_line(buf_cstr(&d->info), "dns_listen", list, sizeof(list));
    for (const char *at = list; *at != '\0'; at += strcspn(at, ","), at += *at == ',') {
        if (!doctor_split_address(at, strcspn(at, ","), host, port))
            continue;
        if (strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0)
            strcpy(host, d->server);
        if (doctor_is_loopback(host) && !d->is_own_host)
            continue;
        if (d->address[0] == '\0' || (strcmp(port, "53") == 0 && strcmp(d->port, "53") != 0)) {
            strcpy(d->address, host);
            strcpy(d->port, port);
        }
    }
}

/* Sets d->service to `name`, appending the service domain if it is missing. */
static void set_service(struct doctor *d, const char *name)
{
    int len = snprintf(d->service, sizeof(d->service), is_under(name, d->domain) ? "%s" : "%s.%s", name, d->domain);
    if ((size_t)len >= sizeof(d->service))
        d->service[0] = '\0'; /* too long for a DNS name */
}

/* Selects the service with the most served instances, because it has the largest DNS response. */
static void choose_service(struct doctor *d, struct client *c)
{
    struct reply list;
    int64_t most = 0;
    if (client_call(c, (const char *const[]){"LIST"}, 1, &list, NULL) != 0)
        return;
    for (size_t i = 0; list.type == REPLY_LIST && i < list.n; i++) {
        int64_t served = reply_field_number(&list.items[i], "served", 0);
        if (served <= most)
            continue;
        most = served;
        set_service(d, reply_field_text(&list.items[i], "name", ""));
    }
    reply_fini(&list);
}

static int ask_info(struct client *c, struct buf *out, struct err *e)
{
    struct reply r;
    int rc = client_open(c, e);
    if (rc == 0)
        rc = client_call(c, (const char *const[]){"INFO"}, 1, &r, e);
    if (rc != 0)
        return rc;
    if (r.type == REPLY_TEXT)
        buf_puts(out, r.text);
    else
        rc = err_set(e, ERR_UNAVAILABLE, "%s", r.type == REPLY_ERROR ? r.text : "the server is not rollcalld");
    reply_fini(&r);
    return rc;
}

int doctor_find_server(struct doctor *d, struct err *e)
{
    struct client c;
    client_init(&c, &d->cli->client);
    bool is_told = d->address[0] != '\0'; /* set by --dns */
    int rc = is_told ? 0 : ask_info(&c, &d->info, e);
    choose_domain(d);
    if (rc == 0 && !is_told)
        choose_address(d, &c);
    if (d->wanted != NULL)
        set_service(d, d->wanted);
    else if (rc == 0 && !is_told)
        choose_service(d, &c);
    client_close(&c);
    return rc;
}

/* Searches the host's name servers for rollcalld, in case -s is incorrect or this host is only a DNS client. */
static bool find_by_dns(struct doctor *d)
{
    char program[DOCTOR_NAME_MAX];
    size_t n = d->resolv.n_servers < RESOLV_SERVERS_USED ? d->resolv.n_servers : RESOLV_SERVERS_USED;
    for (size_t i = 0; i <= n; i++) {
        const char *address = i < n ? d->resolv.servers[i] : "127.0.0.1";
        doctor_find_program(d, address, program);
        if (strncmp(program, "rollcall", 8) != 0)
            continue;
        strcpy(d->address, address);
        strcpy(d->port, "53");
        return true;
    }
    return false;
}

/* Warns if another resolver occupies 127.0.0.1:53, which prevents rollcalld from starting with its defaults. */
static void check_port(struct doctor *d)
{
    struct dns_response r;
    if (strncmp(d->cli->client.server, "127.", 4) != 0 ||
        doctor_ask(d, (struct dns_query){.address = "127.0.0.1", .name = ".", .type = DNS_NS}, &r, NULL) != 0)
        return;
    dns_response_fini(&r);
    doctor_advise_config(d, "restart");
    buf_printf(&d->advice, "[dns]\nlisten = 127.0.0.1:5300\n");
    doctor_say(d, DOCTOR_WARNING, "another name server is using 127.0.0.1 port 53, so rollcalld cannot listen there");
}

static void say_unreachable(struct doctor *d, const struct err *e)
{
    if (e->code != ERR_IO) {
        buf_printf(&d->advice, "Use --password-file FILE to authenticate, or --dns ADDRESS to check only DNS.\n");
        doctor_say(d, DOCTOR_WRONG, "%s", e->text);
    } else if (find_by_dns(d)) {
        buf_printf(&d->advice,
                   "If this host registers services, specify the server's registration address with -s ADDRESS.\n");
        doctor_say(d, DOCTOR_WARNING, "%s; however, rollcalld responds to DNS queries on %s", e->text, d->address);
    } else {
        buf_printf(&d->advice,
                   "# Then: systemctl start rollcalld || journalctl -u rollcalld -n 20\n"
                   "If rollcalld runs on another host, specify its DNS address: rollcall doctor --dns ADDRESS\n");
        doctor_say(d, DOCTOR_WRONG, "%s", e->text);
        check_port(d);
    }
}

void doctor_server(struct doctor *d)
{
    char listen[DOCTOR_LISTEN_MAX], version[64], domain[DOCTOR_NAME_MAX];
    struct err e = {.code = 0};
    int rc = doctor_find_server(d, &e);
    origin_find_line(buf_cstr(&d->info), "dns_listen", listen, sizeof(listen));
    origin_find_line(buf_cstr(&d->info), "rollcall_version", version, sizeof(version));
    if (rc != 0) {
        say_unreachable(d, &e);
    } else if (d->address[0] == '\0') {
        doctor_advise_listen(d, d->server);
        doctor_say(d, DOCTOR_WRONG, "rollcalld listens for DNS only on %s, which this host cannot reach", listen);
    } else if (listen[0] != '\0') {
        find_domain(d, d->domain, domain);
        doctor_say(d, DOCTOR_OK, "rollcalld %s serves the domain %s and listens for DNS on %s", version, domain,
                   listen);
    }
}

/* ── DNS ── */

static void say_not_answered(struct doctor *d, const struct err *why)
{
    if (why->code == ERR_NOAUTH) {
        doctor_advise_allow(d, "dns", "");
        doctor_say(d, DOCTOR_WRONG, "%s refuses queries from this host", d->address);
    } else if (why->code == ERR_UNAVAILABLE) {
        buf_printf(&d->advice, "# Then: journalctl -u rollcalld -n 20\n");
        doctor_say(d, DOCTOR_WRONG, "the server at %s port %s is starting and has not loaded its store yet: %s",
                   d->address, d->port, why->text);
    } else if (why->code == ERR_NOTFOUND) {
        buf_printf(
            &d->advice,
            "Use --domain NAME if the domain is different, or --dns ADDRESS if rollcalld has another address.\n");
        doctor_say(d, DOCTOR_WRONG, "%s port %s responds, but does not serve the domain %s: %s", d->address, d->port,
                   d->domain, why->text);
    } else {
        if (why->code == ERR_MORE)
            buf_printf(&d->advice, "Allow UDP and TCP traffic to port %s of %s in all firewalls on the path.\n",
                       d->port, d->address);
        else
            buf_printf(&d->advice,
                       "Run `rollcall status server` on the server's host; dns_listen shows its DNS addresses.\n");
        doctor_say(d, DOCTOR_WRONG, "cannot query %s port %s: %s", d->address, d->port, why->text);
    }
}

/* Sends a query padded to `size`, for SRV if possible to get a large response. Returns true if a response arrives. */
static bool passes(const struct doctor *d, bool is_tcp, uint16_t size, size_t *len, struct err *why)
{
    const struct dns_query q = {.name = d->service[0] != '\0' ? d->service : d->domain,
                                .type = d->service[0] != '\0' ? DNS_SRV : DNS_SOA,
                                .is_tcp = is_tcp,
                                .size = size};
    struct dns_response r;
    if (doctor_ask(d, q, &r, why) != 0)
        return false;
    *len = r.len;
    dns_response_fini(&r);
    return true;
}

/* The response size depends on the registry, so the path MTU is tested with a padded query, too. */
void doctor_dns(struct doctor *d)
{
    struct err why = {.code = 0};
    size_t len;
    if (!doctor_knows_domain(d, NULL, &why)) {
        say_not_answered(d, &why);
        d->address[0] = '\0'; /* skips the later checks that need the server */
    } else if (!passes(d, true, 0, &len, &why)) {
        buf_printf(&d->advice,
                   "Allow TCP traffic to port %s of %s in all firewalls on the path; large responses require TCP.\n",
                   d->port, d->address);
        doctor_say(d, DOCTOR_WRONG, "%s port %s responds over UDP, but not over TCP: %s", d->address, d->port,
                   why.text);
    } else if (!passes(d, false, DNS_UDP_MAX, &len, &why)) {
        buf_printf(&d->advice,
                   "Raise the path MTU to at least 1280; use `ping -M do -s %d %s` to find the limiting hop.\n",
                   DNS_UDP_MAX, d->address);
        doctor_say(d, DOCTOR_WARNING, "UDP queries of %d bytes to %s get no response", DNS_UDP_MAX, d->address);
    } else {
        doctor_say(d, DOCTOR_OK,
                   "%s port %s responds over UDP and TCP (tested with a %d-byte query and a %zu-byte response)",
                   d->address, d->port, DNS_UDP_MAX, len);
    }
}

/* A failed root NS query is only a warning, because upstreams in isolated networks may not serve the root zone. */
static void say_not_told(struct doctor *d, const char *what)
{
    buf_printf(&d->advice, "# Then: rollcall status forward\n");
    doctor_say(d, DOCTOR_WARNING,
               "resolv.conf lists only rollcalld, and a forwarded test query for the root NS records failed: %s", what);
}

static void say_not_forwarded(struct doctor *d, struct dns_response *r)
{
    char reason[DOCTOR_NAME_MAX];
    int code = atoi(buf_cstr(&r->reason));
    doctor_reason(r, reason);
    if (code == EDE_PROHIBITED) {
        doctor_advise_allow(d, "forward", "local, ");
    } else if (code == EDE_NOT_AUTHORITATIVE) {
        doctor_advise_config(d, "reload");
        buf_printf(&d->advice,
                   "# Replace ADDRESS with your network's recursive resolver.\n[forward]\nupstreams = ADDRESS\n");
    } else {
        say_not_told(d, reason);
        return;
    }
    doctor_say(d, DOCTOR_WRONG,
               "resolv.conf lists only rollcalld, which does not forward out-of-zone queries for this host: %s",
               reason);
}

void doctor_outside(struct doctor *d)
{
    char program[DOCTOR_NAME_MAX];
    const struct dns_query q = {.address = d->resolv.servers[0], .name = ".", .type = DNS_NS};
    struct dns_response r;
    struct err e = {.code = 0};
    for (size_t i = 0; i < d->resolv.n_servers && i < RESOLV_SERVERS_USED; i++) {
        doctor_find_program(d, d->resolv.servers[i], program);
        if (strncmp(program, "rollcall", 8) != 0)
            return; /* another name server handles out-of-zone names */
    }
    if (doctor_ask(d, q, &r, &e) != 0) {
        say_not_told(d, e.text);
        return;
    }
    if (strcmp(r.status, "NOERROR") == 0)
        doctor_say(d, DOCTOR_OK, "rollcalld forwards out-of-zone queries");
    else
        say_not_forwarded(d, &r);
    dns_response_fini(&r);
}

/* ── etcd ── */

#define ETCD_ADVICE "On each etcd host, run: systemctl start etcd || journalctl -u etcd -n 20\n"

static void warn(void *arg, const char *text)
{
    doctor_say(arg, DOCTOR_WARNING, "%s", text);
}

/* Warns if the import from etcd or the export to etcd has stalled. */
static void check_exchange(struct doctor *d)
{
    static const struct {
        const char *row, *what;
    } ways[] = {{"import_stalled", "the import of services from etcd is stalled"},
                {"export_stalled", "the export of services to etcd is stalled"}};
    for (size_t i = 0; i < sizeof(ways) / sizeof(ways[0]); i++) {
        char why[256];
        origin_find_line(buf_cstr(&d->info), ways[i].row, why, sizeof(why));
        if (why[0] == '\0')
            continue;
        buf_printf(&d->advice, "%s", ETCD_ADVICE);
        doctor_say(d, DOCTOR_WARNING, "%s: %s", ways[i].what, why);
    }
}

void doctor_etcd(struct doctor *d)
{
    struct cluster_figures f;
    char fresh[8], failing[256];
    size_t before = d->n_findings;
    const char *cluster = strstr(buf_cstr(&d->info), "# Cluster");
    check_exchange(d);
    if (cluster == NULL)
        return;
    origin_find_line(cluster, "fresh", fresh, sizeof(fresh));
    origin_find_line(cluster, "etcd_failing", failing, sizeof(failing));
    if (strcmp(fresh, "0") == 0) {
        buf_printf(&d->advice, "%s", ETCD_ADVICE);
        doctor_say(d, DOCTOR_WRONG,
                   "the server has lost contact with etcd; it serves its last known data and rejects changes: %s",
                   failing);
    }
    cluster_figures_init(&f);
    char *text = strdup(cluster);
    if (text != NULL)
        cluster_figures_take_info(&f, text);
    free(text);
    cluster_figures_warn(&f, warn, d);
    cluster_figures_fini(&f);
    if (d->n_findings == before)
        doctor_say(d, DOCTOR_OK, "etcd is reachable");
}
