/* The server and what stands behind it: the part of a lookup that is the same for every host. */
#include "cli/doctor/doctor.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "cli/cluster_status.h"
#include "cli/origin.h"

/* ── its own words ── */

static bool is_under(const char *name, const char *domain)
{
    size_t len = strlen(name), end = strlen(domain);
    return len > end && strcasecmp(name + len - end, domain) == 0 && name[len - end - 1] == '.';
}

/* Of the server's domains `told`, or the one that the wanted name is in, or its first one. */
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
    if (d->domain[0] == '\0') /* --domain */
        find_domain(d, "", d->domain);
    if (d->domain[0] == '\0')
        strcpy(d->domain, "service.local");
}

/* Of the addresses that it answers on the first one that this host reaches, if there is one on port 53: resolv.conf
 * knows no ports. A wildcard is the address at which we have found the server. */
static void choose_address(struct doctor *d, const struct client *c)
{
    char list[DOCTOR_LISTEN_MAX], host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX], own[CLIENT_ADDRESS_MAX];
    client_server_address(c, d->server);
    client_own_address(c, own);
    d->is_own_host = strcmp(d->server, own) == 0 || doctor_is_loopback(d->server); /* 127.0.0.1 speaks to 127.0.1.1 */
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

/* "web" or "web.service.local". */
static void set_service(struct doctor *d, const char *name)
{
    int len = snprintf(d->service, sizeof(d->service), is_under(name, d->domain) ? "%s" : "%s.%s", name, d->domain);
    if ((size_t)len >= sizeof(d->service))
        d->service[0] = '\0'; /* no name is so long */
}

/* The service with most instances in its answers: it has the largest answer. */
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
        rc = err_set(e, ERR_UNAVAILABLE, "%s", r.type == REPLY_ERROR ? r.text : "this is no rollcalld");
    reply_fini(&r);
    return rc;
}

int doctor_find_server(struct doctor *d, struct err *e)
{
    struct client c;
    client_init(&c, &d->cli->client);
    bool is_told = d->address[0] != '\0'; /* --dns */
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

/* -s may be wrong, and a host of clients has no server but a resolv.conf that names one. */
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

/* A resolver of this host has the port that rollcalld wants unless it is told otherwise: then it does not start. */
static void check_port(struct doctor *d)
{
    struct dns_response r;
    if (strncmp(d->cli->client.server, "127.", 4) != 0 ||
        doctor_ask(d, (struct dns_query){.address = "127.0.0.1", .name = ".", .type = DNS_NS}, &r, NULL) != 0)
        return;
    dns_response_fini(&r);
    doctor_advise_config(d, "restart");
    buf_printf(&d->advice, "[dns]\nlisten = 127.0.0.1:5300\n");
    doctor_say(d, DOCTOR_WARNING, "another name server has port 53 of 127.0.0.1, so rollcalld cannot start there");
}

static void say_unreachable(struct doctor *d, const struct err *e)
{
    if (e->code != ERR_IO) {
        buf_printf(&d->advice, "--password-file FILE has its password; --dns ADDRESS asks nothing but DNS.\n");
        doctor_say(d, DOCTOR_WRONG, "%s", e->text);
    } else if (find_by_dns(d)) {
        buf_printf(&d->advice, "-s ADDRESS says where it takes registrations, if this host makes any.\n");
        doctor_say(d, DOCTOR_WARNING, "%s; but one answers DNS on %s", e->text, d->address);
    } else {
        buf_printf(&d->advice, "# Then: systemctl start rollcalld || journalctl -u rollcalld -n 20\n"
                               "If it runs on another host: rollcall doctor --dns ADDRESS, its address for DNS.\n");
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
        doctor_say(d, DOCTOR_WRONG, "rollcalld answers DNS on %s only, which this host cannot reach", listen);
    } else if (listen[0] != '\0') {
        find_domain(d, d->domain, domain);
        doctor_say(d, DOCTOR_OK, "rollcalld %s has the domain %s and answers DNS on %s", version, domain, listen);
    }
}

/* ── DNS ── */

static void say_not_answered(struct doctor *d, const struct err *why)
{
    if (why->code == ERR_NOAUTH) {
        doctor_advise_allow(d, "dns", "");
        doctor_say(d, DOCTOR_WRONG, "%s refuses the questions of this host", d->address);
    } else if (why->code == ERR_UNAVAILABLE) {
        buf_printf(&d->advice, "# Then: journalctl -u rollcalld -n 20\n");
        doctor_say(d, DOCTOR_WRONG, "%s port %s is starting, and waits for its store: %s", d->address, d->port,
                   why->text);
    } else if (why->code == ERR_NOTFOUND) {
        buf_printf(&d->advice, "--domain NAME, if it has another one; --dns ADDRESS, if rollcalld is elsewhere.\n");
        doctor_say(d, DOCTOR_WRONG, "%s port %s answers, but does not have the domain %s: %s", d->address, d->port,
                   d->domain, why->text);
    } else {
        if (why->code == ERR_MORE)
            buf_printf(&d->advice, "Let port %s of %s through the firewalls between, for UDP and TCP.\n", d->port,
                       d->address);
        else
            buf_printf(&d->advice, "`rollcall status server` on its host says where it answers: dns_listen.\n");
        doctor_say(d, DOCTOR_WRONG, "%s port %s does not answer: %s", d->address, d->port, why->text);
    }
}

/* The largest answer that there is, if the question is for it. */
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

/* An answer is as large as the registry makes it, so the question is padded, too: both take the same way. */
void doctor_dns(struct doctor *d)
{
    struct err why = {.code = 0};
    size_t len;
    if (!doctor_knows_domain(d, NULL, &why)) {
        say_not_answered(d, &why);
        d->address[0] = '\0'; /* nothing to compare others with */
    } else if (!passes(d, true, 0, &len, &why)) {
        buf_printf(&d->advice, "Let TCP to port %s of %s through the firewalls between: long answers need it.\n",
                   d->port, d->address);
        doctor_say(d, DOCTOR_WRONG, "%s port %s answers by UDP, but not by TCP: %s", d->address, d->port, why.text);
    } else if (!passes(d, false, DNS_UDP_MAX, &len, &why)) {
        buf_printf(&d->advice, "Raise the MTU on the way to 1280 at least: `ping -M do -s %d %s` finds the place.\n",
                   DNS_UDP_MAX, d->address);
        doctor_say(d, DOCTOR_WARNING, "packets of %d bytes do not get to %s and back", DNS_UDP_MAX, d->address);
    } else {
        doctor_say(d, DOCTOR_OK, "%s port %s answers by UDP and TCP; a question of %d bytes and an answer of %zu pass",
                   d->address, d->port, DNS_UDP_MAX, len);
    }
}

/* Upstreams of closed networks may know nothing of the root: what they say proves little. */
static void say_not_told(struct doctor *d, const char *what)
{
    buf_printf(&d->advice, "# Then: rollcall status forward\n");
    doctor_say(d, DOCTOR_WARNING,
               "resolv.conf names rollcalld alone; asked through it for the name servers of the root, this came: %s",
               what);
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
                   "# ADDRESS: the name server that your network has for everybody\n[forward]\nupstreams = ADDRESS\n");
    } else {
        say_not_told(d, reason);
        return;
    }
    doctor_say(d, DOCTOR_WRONG, "resolv.conf names rollcalld alone, and names of others get no answer from it: %s",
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
            return; /* somebody else sees to the other names */
    }
    if (doctor_ask(d, q, &r, &e) != 0) {
        say_not_told(d, e.text);
        return;
    }
    if (strcmp(r.status, "NOERROR") == 0)
        doctor_say(d, DOCTOR_OK, "rollcalld forwards all other names");
    else
        say_not_forwarded(d, &r);
    dns_response_fini(&r);
}

/* ── etcd ── */

#define ETCD_ADVICE "On each host of etcd: systemctl start etcd || journalctl -u etcd -n 20\n"

static void warn(void *arg, const char *text)
{
    doctor_say(arg, DOCTOR_WARNING, "%s", text);
}

/* What others have in etcd, and look for there. */
static void check_exchange(struct doctor *d)
{
    static const struct {
        const char *row, *what;
    } ways[] = {{"import_stalled", "services that others write to etcd stay as they were"},
                {"export_stalled", "etcd is not told of changes"}};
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
                   "the server has lost touch with etcd: it answers what it knew, and takes no changes: %s", failing);
    }
    cluster_figures_init(&f);
    char *text = strdup(cluster);
    if (text != NULL)
        cluster_figures_take_info(&f, text);
    free(text);
    cluster_figures_warn(&f, warn, d);
    cluster_figures_fini(&f);
    if (d->n_findings == before)
        doctor_say(d, DOCTOR_OK, "etcd answers");
}
