/* Checks the server side of a lookup for `rollcall doctor`: rollcalld, its upstream name servers and etcd. */
#include "cli/doctor/doctor.h"

#include <ldns/ldns.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/minmax.h"
#include "base/text/ascii.h"
#include "cli/status/cluster_status.h"
#include "model/spec/spec.h"

#define SERVERS_ADVICE                                                                                                 \
    "On each server, run: sudo systemctl start rollcalld || sudo journalctl -u rollcalld -n 20\n"                      \
    "If rollcalld is running there, check the network and the firewalls.\n"
#define JOIN_ADVICE                                                                                                    \
    "This host has no systemd unit for rollcalld. If you start that by hand, check that it runs.\n"                    \
    "If this host should join a cluster, run on a server:\n"                                                           \
    "sudo rollcall cluster invite --host NAME --write SERVICES | ssh NAME sudo rollcall cluster join\n"
#define ETCD_ADVICE  "On each etcd host, run: sudo systemctl start etcd; sudo journalctl -u etcd -n 20\n"
#define STALE_ADVICE "Check etcd on its host, and whether large packets reach that: ping -M do -s 1472 HOST\n"
#define LOSS_ADVICE  "If etcd has lost its data, see `init --restore` in rollcall-cluster(8).\n"

/* ── server discovery through INFO ── */

/* Returns true if `name` is a subdomain of `domain`. */
static bool is_under(const char *name, const char *domain)
{
    if (strlen(name) <= strlen(domain))
        return false;
    const char *suffix = name + strlen(name) - strlen(domain);
    return suffix[-1] == '.' && strcasecmp(suffix, domain) == 0;
}

/* Returns true if the user means this domain: it is `preferred` or, if that is "", it contains the requested name. */
static bool is_wanted_domain(const struct doctor *d, const char *domain, const char *preferred)
{
    if (preferred[0] != '\0')
        return strcasecmp(domain, preferred) == 0;
    return d->requested_name != NULL && is_under(d->requested_name, domain);
}

/* Copies one of the domains in the server's INFO to `out`: `preferred` or, if that is "", one that contains
 * d->requested_name. Falls back to the first domain, or to "" if INFO lists none. */
static void pick_server_domain(struct doctor *d, const char *preferred, char out[DOCTOR_NAME_MAX])
{
    doctor_info(d, "domain_0", out, DOCTOR_NAME_MAX);
    char domain[DOCTOR_NAME_MAX];
    for (unsigned i = 1; server_info_row(buf_cstr(&d->info), "domain_", i, domain, sizeof(domain)); i++)
        if (is_wanted_domain(d, domain, preferred))
            strcpy(out, domain);
}

/* Sets d->domain, unless --domain has done so, to one of the server's domains or else to the default. */
static void choose_domain(struct doctor *d)
{
    if (d->domain[0] == '\0') /* not set by --domain */
        pick_server_domain(d, "", d->domain);
    if (d->domain[0] == '\0')
        strcpy(d->domain, "service.local");
}

/* Returns true if a list of addresses in the server's INFO, such as dns_listen, has this one. */
static bool info_lists(struct doctor *d, const char *field, const char *host, const char *port)
{
    char list[DOCTOR_LISTEN_MAX], item_host[CLIENT_ADDRESS_MAX], item_port[DOCTOR_PORT_MAX];
    char *rest = NULL;
    doctor_info(d, field, list, sizeof(list));
    for (const char *item = strtok_r(list, ",", &rest); item != NULL; item = strtok_r(NULL, ",", &rest)) {
        if (!doctor_split_address(item, item_host, item_port))
            continue;
        if (strcmp(item_host, host) == 0 && strcmp(item_port, port) == 0)
            return true;
    }
    return false;
}

/* Returns true for the host's address on the default bridge of Docker or Podman, unless that is configured. */
static bool is_bridge_address(const char *address)
{
    return strcmp(address, "172.17.0.1") == 0 || strcmp(address, "10.88.0.1") == 0;
}

bool doctor_awaits_bridge(struct doctor *d, const char *address)
{
    return d->is_server_local && is_bridge_address(address) && info_lists(d, "missing_listen", address, "53");
}

/* Returns true for an address that many hosts have, and that therefore does not identify another host. */
static bool is_host_internal(const char *address)
{
    return doctor_is_loopback(address) || is_bridge_address(address);
}

/* Sets d->address and d->port to the first DNS listener in INFO that this host can reach, preferring port 53, which
 * resolv.conf requires. A wildcard address is replaced by the server's address on the connection `c`. Also sets
 * d->server and d->is_server_local. */
static void choose_address(struct doctor *d, const struct client *c)
{
    char list[DOCTOR_LISTEN_MAX], host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX], local[CLIENT_ADDRESS_MAX];

    client_server_address(c, d->server);
    client_local_address(c, local);
    /* Loopback addresses may differ, for example 127.0.0.1 and 127.0.1.1. */
    d->is_server_local = strcmp(d->server, local) == 0 || doctor_is_loopback(d->server);

    doctor_info(d, "dns_listen", list, sizeof(list));
    char *rest = NULL;
    for (const char *item = strtok_r(list, ",", &rest); item != NULL; item = strtok_r(NULL, ",", &rest)) {
        if (!doctor_split_address(item, host, port))
            continue;
        if (info_lists(d, "missing_listen", host, port))
            continue;

        if (strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0)
            strcpy(host, d->server);
        bool is_on_servers_host = d->is_server_local || strcmp(host, d->server) == 0; /* or in one of its containers */
        if (is_host_internal(host) && !is_on_servers_host)
            continue;

        bool has_better_port = strcmp(port, "53") == 0 && strcmp(d->port, "53") != 0;
        if (d->address[0] == '\0' || has_better_port) {
            strcpy(d->address, host);
            strcpy(d->port, port);
        }
    }
}

/* Sets d->service to `name`, appending the service domain if it is missing. The result is "" if it is too long. */
static void set_service(struct doctor *d, const char *name)
{
    int len;
    if (is_under(name, d->domain))
        len = snprintf(d->service, sizeof(d->service), "%s", name);
    else
        len = snprintf(d->service, sizeof(d->service), "%s.%s", name, d->domain);
    if ((size_t)len >= sizeof(d->service))
        d->service[0] = '\0'; /* too long for a DNS name */
}

bool doctor_adopt_service(struct doctor *d, const char *name)
{
    char domain[DOCTOR_NAME_MAX];
    strcpy(domain, d->domain);
    for (unsigned i = 0; !is_under(name, domain); i++)
        if (!server_info_row(buf_cstr(&d->info), "domain_", i, domain, sizeof(domain)))
            return false;
    strcpy(d->domain, domain);
    set_service(d, name);
    return true;
}

/* Sets d->service to the service with the most served instances, because it has the largest DNS response. Leaves it
 * unchanged if LIST fails or no instance is served. A name with a dot would test nothing. */
static void choose_service(struct doctor *d, struct client *c)
{
    struct pager list;
    int64_t max_served = 0;
    pager_call(&list, c, (const char *const[]){"LIST"}, 1, 0);
    for (const struct reply *service; (service = pager_next(&list)) != NULL;) {
        int64_t served = reply_field_number(service, "served", 0);
        if (served <= max_served || !service_name_is_in_dns(reply_field_text(service, "name", "")))
            continue;
        max_served = served;
        set_service(d, reply_field_text(service, "name", ""));
    }
    pager_fini(&list);
}

int doctor_fetch_info(struct client *c, struct buf *out, struct err *e)
{
    int rc = client_open(c, e);
    if (rc == ERR_UNAVAILABLE && c->is_server_full)
        return err_set(e, ERR_LIMIT, "the server refuses further clients; see [registry] clients and its file limit");
    if (rc != 0)
        return rc;
    struct reply r;
    rc = client_call(c, (const char *const[]){"INFO"}, 1, &r, e);
    if (rc == 0)
        rc = reply_expect(&r, REPLY_TEXT, "INFO", e);
    if (rc != 0)
        return rc;
    buf_puts(out, r.text);
    reply_fini(&r);
    return 0;
}

int doctor_find_server(struct doctor *d, struct err *e)
{
    struct client c;
    client_init(&c, &d->cli->client);
    int rc = 0;
    bool is_connected = false;
    if (d->address[0] == '\0') { /* not set by --dns */
        rc = doctor_fetch_info(&c, &d->info, e);
        is_connected = rc == 0;
    }
    choose_domain(d);
    if (is_connected)
        choose_address(d, &c);
    if (d->requested_name != NULL)
        set_service(d, d->requested_name);
    else if (is_connected)
        choose_service(d, &c);
    client_close(&c);
    return rc;
}

/* Asks the node that an item of INFO cluster describes for its DNS listener. Returns true with the listener in `out`.
 * If the node is down or has no reachable listener, prints a warning and returns false. */
static bool find_node(const struct doctor *d, const char *item, struct snippet_server *out)
{
    char address[INFO_ITEM_TEXT_MAX], name[INFO_ITEM_TEXT_MAX];
    struct client_options options = d->cli->client;
    struct doctor node = {.cli = d->cli};
    struct err e = {.text = "it is down or has no DNS listener that this host can reach"};
    struct client c;
    options.server = info_item_text(item, "address", address);
    client_init(&c, &options);
    if (info_item_number(item, "live")) {
        if (doctor_fetch_info(&c, &node.info, &e) == 0)
            choose_address(&node, &c);
    }
    client_close(&c);
    buf_fini(&node.info);

    strcpy(out->address, node.address);
    strcpy(out->port, node.port);
    if (node.address[0] == '\0')
        fprintf(stderr, "rollcall: the configuration omits node %s: %s\n", info_item_text(item, "name", name), e.text);
    return node.address[0] != '\0';
}

/* Replaces the address in `out` with that of the server's own item of INFO cluster, if it listens there too. */
static void use_node_address(struct doctor *d, const char *item, struct snippet_server *out)
{
    char address[INFO_ITEM_TEXT_MAX], host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX];
    if (!doctor_split_address(info_item_text(item, "address", address), host, port))
        return;
    const char *wildcard = strchr(host, ':') != NULL ? "::" : "0.0.0.0";
    if (info_lists(d, "dns_listen", host, d->port) || info_lists(d, "dns_listen", wildcard, d->port))
        strcpy(out->address, host);
}

size_t doctor_find_nodes(struct doctor *d, bool is_for_this_host, struct snippet_server out[DOCTOR_NODES_MAX])
{
    char item[DOCTOR_LISTEN_MAX];
    size_t n = 1;
    strcpy(out[0].address, d->address);
    strcpy(out[0].port, d->port);
    for (unsigned i = 0; n < DOCTOR_NODES_MAX; i++) {
        if (!server_info_row(buf_cstr(&d->info), "node", i, item, sizeof(item)))
            break;
        bool is_self = info_item_number(item, "self");
        if (is_self && !is_for_this_host && is_host_internal(d->address))
            use_node_address(d, item, &out[0]);
        if (!is_self && find_node(d, item, &out[n]))
            n++;
    }
    return n;
}

/* Makes port 53 of `address` the listener under test, if rollcalld responds there. With `accepts_cache`, any name
 * server that resolves the service domain is sufficient. Returns true if d->address and d->port were set. */
static bool try_name_server(struct doctor *d, const char *address, bool accepts_cache)
{
    bool is_usable;
    if (accepts_cache)
        is_usable = doctor_resolves_domain(d, address, NULL);
    else
        is_usable = doctor_is_rollcalld(d, address);
    if (is_usable) {
        strcpy(d->address, address);
        strcpy(d->port, "53");
    }
    return is_usable;
}

/* Looks for rollcalld on port 53 of the host's name servers and then of 127.0.0.1, in case -s is incorrect or this host
 * is only a DNS client. With `accepts_cache`, any server that resolves the service domain will do. Returns true after
 * setting d->address and d->port. */
static bool find_by_dns(struct doctor *d, bool accepts_cache)
{
    for (size_t i = 0; i < MIN(d->resolv.n_servers, RESOLV_SERVERS_USED); i++)
        if (try_name_server(d, d->resolv.servers[i], accepts_cache))
            return true;
    return try_name_server(d, "127.0.0.1", accepts_cache);
}

static bool expects_server_here(const struct doctor *d)
{
    return ascii_has_prefix(d->cli->client.server, "127.") || client_uses_own_server(&d->cli->client);
}

/* The program rollcalld would prove nothing, because application hosts have it for their resolver. */
static bool has_server_unit(const struct doctor *d)
{
    static const char *const prefixes[] = {"/lib", "/usr/lib", "/usr/local/lib", "/etc"};
    char path[PATH_MAX];
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++) {
        snprintf(path, sizeof(path), "%s/systemd/system/rollcalld.service", prefixes[i]);
        if (doctor_can_access(d, path, F_OK))
            return true;
    }
    return false;
}

/* Warns if another resolver occupies 127.0.0.1:53, which prevents rollcalld from starting with its defaults. Does
 * nothing unless the client expects the server on this host. */
static void check_port(struct doctor *d)
{
    struct dns_response r;
    if (!expects_server_here(d))
        return;
    if (doctor_query(d, (struct dns_query){.address = "127.0.0.1", .name = ".", .type = DNS_NS}, &r, NULL) != 0)
        return;
    dns_response_fini(&r);
    doctor_advise_config(d, "enable --now"); /* The package leaves such a server disabled. */
    buf_printf(&d->advice, "[dns]\nlisten = 127.0.0.1:5300\n");
    doctor_report(d, DOCTOR_WARNING,
                  "another name server is using 127.0.0.1 port 53, so rollcalld cannot listen there");
}

/* Returns true if the host has the local resolver, and that reaches none of its servers. It is a rollcalld too, so it
 * would pass for one of them. */
static bool has_resolver_without_servers(const struct doctor *d)
{
    const struct dns_query q = {.address = LOCAL_RESOLVER, .name = d->domain, .type = DNS_SOA};
    struct dns_response r;
    if (!doctor_can_access(d, RESOLVER_CONFIG, F_OK) || doctor_query(d, q, &r, NULL) != 0)
        return false;
    bool is_from_cache = r.ede == EDE_STALE && !ldns_pkt_aa(r.packet); /* A stale server's own is authoritative. */
    bool is_unanswered = is_from_cache || ldns_pkt_get_rcode(r.packet) == LDNS_RCODE_SERVFAIL;
    dns_response_fini(&r);
    return is_unanswered;
}

/* Returns true, after adding the advice, if `error` is about an expired certificate of `rollcall cluster`. */
static bool advise_renewal(struct doctor *d, const char *error)
{
    struct cluster_identity self;
    if (strstr(error, "certificate") == NULL || strstr(error, "expired") == NULL || !doctor_read_identity(d, &self))
        return false;
    buf_puts(&d->advice, RENEWAL_ADVICE);
    return true;
}

static bool is_application_host(const struct doctor *d)
{
    struct cluster_identity self;
    return doctor_read_identity(d, &self) && strcmp(self.role, "host") == 0;
}

/* Reports that INFO could not be fetched. After a connection failure, looks for a name server with which the other
 * checks can continue. If there is one, it becomes d->address and the finding is a warning instead of an error. */
static void report_unreachable(struct doctor *d, const struct err *e)
{
    bool has_unit = has_server_unit(d);
    bool needs_join = !has_unit && expects_server_here(d);
    if (e->code == ERR_IO && is_application_host(d))
        buf_puts(&d->advice, "If the cluster has another server, name it: sudo rollcall cluster refresh ADDRESS\n");
    if (advise_renewal(d, e->text) || e->code == ERR_LIMIT || e->code == ERR_FORMAT) {
        doctor_report(d, DOCTOR_ERROR, "%s", e->text);
    } else if (e->code == ERR_UNAVAILABLE) {
        buf_puts(&d->advice, ETCD_ADVICE LOSS_ADVICE);
        doctor_report(d, DOCTOR_ERROR, "the node waits for etcd, and resolves no service name: %s", e->text);
    } else if (e->code != ERR_IO) {
        buf_printf(&d->advice, "Use --token-file FILE to authenticate, or --dns ADDRESS to check only DNS.\n");
        doctor_report(d, DOCTOR_ERROR, "%s", e->text);
    } else if (has_resolver_without_servers(d)) {
        buf_puts(&d->advice, SERVERS_ADVICE);
        doctor_report(d, DOCTOR_ERROR,
                      "%s; the local resolver reaches no server either, and repeats its last responses", e->text);
    } else if (find_by_dns(d, false)) {
        buf_puts(&d->advice,
                 "If this host registers services, specify the server's registration address with -s ADDRESS.\n");
        buf_puts(&d->advice, needs_join ? JOIN_ADVICE : "");
        doctor_report(d, DOCTOR_WARNING, "%s; however, rollcalld responds to DNS queries on %s", e->text, d->address);
    } else if (d->requested_name != NULL && find_by_dns(d, true)) {
        buf_puts(&d->advice, "To check rollcalld itself, specify its address with -s ADDRESS or --dns ADDRESS.\n");
        doctor_report(d, DOCTOR_WARNING, "%s; the checks use the name server %s instead", e->text, d->address);
    } else if (!has_unit) {
        buf_puts(&d->advice,
                 needs_join ? JOIN_ADVICE "To check only DNS, run: rollcall doctor --dns ADDRESS\n" : SERVERS_ADVICE);
        doctor_report(d, DOCTOR_ERROR, "%s", e->text);
    } else {
        buf_printf(&d->advice,
                   "# Then: sudo systemctl start rollcalld || sudo journalctl -u rollcalld -n 20\n"
                   "If rollcalld runs on another host, specify its DNS address: rollcall doctor --dns ADDRESS\n");
        doctor_report(d, DOCTOR_ERROR, "%s", e->text);
        check_port(d);
    }
}

/* Warns about each listen address that the server's host does not have, except that of an idle container engine. */
static void report_missing_listeners(struct doctor *d)
{
    char list[DOCTOR_LISTEN_MAX], path[PATH_MAX], host[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX];
    char *rest = NULL;
    doctor_config_path(d, path);
    doctor_info(d, "missing_listen", list, sizeof(list));
    for (const char *item = strtok_r(list, ",", &rest); item != NULL; item = strtok_r(NULL, ",", &rest)) {
        if (doctor_split_address(item, host, port) && doctor_awaits_bridge(d, host))
            continue;
        buf_printf(&d->advice, "Bring up its interface or, if it is mistyped, correct it in %s.\n", path);
        doctor_report(d, DOCTOR_WARNING, "rollcalld waits for the listen address %s, which its host does not have",
                      item);
    }
}

static void report_listed_servers(struct doctor *d, const struct client_options *client)
{
    char servers[SERVER_INFO_HOSTS_MAX];
    doctor_info(d, "etcd_hosts", servers, sizeof(servers));
    if (servers[0] == '\0' || !is_application_host(d) || client_servers_are_among(servers, client->server)) {
        doctor_report(d, DOCTOR_OK, "%s lists the servers %s", client->server_file, client->server);
        return;
    }
    buf_puts(&d->advice, "# Then: sudo rollcall cluster refresh\n");
    doctor_report(d, DOCTOR_WARNING, "%s lists only %s, and so lacks some of the cluster's servers %s",
                  client->server_file, client->server, servers);
}

void doctor_server(struct doctor *d)
{
    char listen[DOCTOR_LISTEN_MAX], version[64], domain[DOCTOR_NAME_MAX];
    struct err e = {.code = 0};
    const struct client_options *client = &d->cli->client;

    int rc = doctor_find_server(d, &e);
    bool has_responded = rc == 0 && d->info.len > 0;
    bool uses_listed_servers = client->server_file != NULL && !client->has_local_token;
    if (has_responded && uses_listed_servers)
        report_listed_servers(d, client);

    doctor_info(d, "dns_listen", listen, sizeof(listen));
    doctor_info(d, "rollcall_version", version, sizeof(version));
    if (rc != 0) {
        report_unreachable(d, &e);
    } else if (d->address[0] == '\0') {
        doctor_advise_listen(d, d->server);
        doctor_report(d, DOCTOR_ERROR, "rollcalld listens for DNS only on %s, which this host cannot reach", listen);
    } else if (listen[0] != '\0') {
        pick_server_domain(d, d->domain, domain);
        doctor_report(d, DOCTOR_OK, "rollcalld %s serves the domain %s and listens for DNS on %s", version, domain,
                      listen);
    }
    report_missing_listeners(d);
}

/* ── DNS ── */

/* Reports as an error, with advice, why the query for the service domain failed. The code of `cause` is ERR_NOAUTH
 * (this host is not allowed), ERR_UNAVAILABLE (still starting), ERR_NOTFOUND (wrong domain), ERR_MORE (timeout) or
 * another query error. */
static void report_dns_failure(struct doctor *d, const struct err *cause)
{
    if (cause->code == ERR_NOAUTH) {
        doctor_advise_allow(d, "dns", "");
        doctor_report(d, DOCTOR_ERROR, "%s refuses queries from this host", d->address);
    } else if (cause->code == ERR_UNAVAILABLE) {
        buf_printf(&d->advice, "# Then: sudo journalctl -u rollcalld -n 20\n");
        doctor_report(d, DOCTOR_ERROR, "the server at %s port %s is starting and has not loaded its store yet: %s",
                      d->address, d->port, cause->text);
    } else if (cause->code == ERR_NOTFOUND) {
        buf_printf(
            &d->advice,
            "Use --domain NAME if the domain is different, or --dns ADDRESS if rollcalld has another address.\n");
        doctor_report(d, DOCTOR_ERROR, "%s port %s responds, but does not serve the domain %s: %s", d->address, d->port,
                      d->domain, cause->text);
    } else {
        if (cause->code == ERR_MORE)
            buf_printf(&d->advice, "Allow UDP and TCP traffic to port %s of %s in all firewalls on the path.\n",
                       d->port, d->address);
        else
            buf_printf(&d->advice,
                       "Run `rollcall status server` on the server's host; dns_listen shows its DNS addresses.\n");
        doctor_report(d, DOCTOR_ERROR, "cannot query %s port %s: %s", d->address, d->port, cause->text);
    }
}

/* Sends rollcalld a query padded to `size`, for SRV if possible to get a large response. Returns true with the
 * response's length in *len if any response arrives, and otherwise false with `cause` set. */
static bool probe_transport(const struct doctor *d, bool is_tcp, uint16_t size, size_t *len, struct err *cause)
{
    struct dns_query q = {.name = d->domain, .type = DNS_SOA, .is_tcp = is_tcp, .size = size};
    if (d->service[0] != '\0') {
        q.name = d->service;
        q.type = DNS_SRV;
    }
    struct dns_response r;
    if (doctor_query(d, q, &r, cause) != 0)
        return false;
    *len = r.len;
    dns_response_fini(&r);
    return true;
}

/* The response size depends on the registry, so the path MTU is tested with a padded query, too. */
void doctor_dns(struct doctor *d)
{
    struct err cause = {.code = 0};
    size_t len;
    if (!doctor_resolves_domain(d, NULL, &cause)) {
        report_dns_failure(d, &cause);
        d->address[0] = '\0'; /* skips the later checks that need the server */
    } else if (!probe_transport(d, true, 0, &len, &cause)) {
        buf_printf(&d->advice,
                   "Allow TCP traffic to port %s of %s in all firewalls on the path; large responses require TCP.\n",
                   d->port, d->address);
        doctor_report(d, DOCTOR_ERROR, "%s port %s responds over UDP, but not over TCP: %s", d->address, d->port,
                      cause.text);
    } else if (!probe_transport(d, false, DNS_UDP_MAX, &len, &cause)) {
        buf_printf(&d->advice,
                   "Raise the path MTU to at least 1280; use `ping -M do -s %d %s` to find the limiting hop.\n",
                   DNS_UDP_MAX, d->address);
        doctor_report(d, DOCTOR_WARNING, "UDP queries of %d bytes to %s get no response", DNS_UDP_MAX, d->address);
    } else {
        doctor_report(d, DOCTOR_OK,
                      "%s port %s responds over UDP and TCP (tested with a %d-byte query and a %zu-byte response)",
                      d->address, d->port, DNS_UDP_MAX, len);
    }
}

/* Reports that rollcalld could not forward the test query for the root's NS records. This is only a warning, because
 * upstreams in isolated networks may not serve the root zone. */
static void report_root_failure(struct doctor *d, const char *detail)
{
    buf_printf(&d->advice, "# Then: rollcall status forward\n");
    doctor_report(d, DOCTOR_WARNING,
                  "resolv.conf lists only rollcalld, and a forwarded test query for the root NS records failed: %s",
                  detail);
}

/* Reports an error response to the forwarding test. It is an error, with advice, if its Extended DNS Error shows that
 * this host may not use forwarding or that there are no upstreams. Any other failure is a warning. */
static void report_not_forwarded(struct doctor *d, struct dns_response *r)
{
    char reason[DOCTOR_NAME_MAX];
    doctor_reason(r, reason);
    if (r->ede == EDE_PROHIBITED) {
        doctor_advise_allow(d, "forward", "local, ");
    } else if (r->ede == EDE_NOT_AUTHORITATIVE && doctor_is_dev(d)) {
        buf_puts(&d->advice, "--dev turns forwarding off. Start the server again with `-o forward.upstreams=ADDRESS`,\n"
                             "where ADDRESS is your network's name server.\n");
    } else if (r->ede == EDE_NOT_AUTHORITATIVE) {
        doctor_advise_config(d, "reload");
        buf_printf(&d->advice,
                   "# Replace ADDRESS with your network's recursive resolver.\n[forward]\nupstreams = ADDRESS\n");
    } else {
        report_root_failure(d, reason);
        return;
    }
    doctor_report(d, DOCTOR_ERROR,
                  "resolv.conf lists only rollcalld, which does not forward out-of-zone queries for this host: %s",
                  reason);
}

void doctor_forwarding(struct doctor *d)
{
    const struct dns_query q = {.address = d->resolv.servers[0], .name = ".", .type = DNS_NS};
    struct dns_response r;
    struct err e = {.code = 0};
    for (size_t i = 0; i < d->resolv.n_servers && i < RESOLV_SERVERS_USED; i++) {
        if (i > 0 && doctor_awaits_bridge(d, d->resolv.servers[i]))
            continue;
        if (!doctor_is_rollcalld(d, d->resolv.servers[i]))
            return; /* another name server handles out-of-zone names */
    }

    if (doctor_query(d, q, &r, &e) != 0) {
        report_root_failure(d, e.text);
        return;
    }
    if (strcmp(r.status, "NOERROR") == 0)
        doctor_report(d, DOCTOR_OK, "rollcalld forwards out-of-zone queries");
    else
        report_not_forwarded(d, &r);
    dns_response_fini(&r);
}

/* ── etcd ── */

/* Reports a warning of cluster_summary_warn as a finding of the doctor `arg`. */
static void warn(void *arg, const char *text)
{
    doctor_report(arg, DOCTOR_WARNING, "%s", text);
}

/* Warns if the INFO field `row` has the cause of a stall. */
static void check_stall(struct doctor *d, const char *row, const char *subject, const char *advice)
{
    char cause[256];
    doctor_info(d, row, cause, sizeof(cause));
    if (cause[0] == '\0')
        return;
    buf_puts(&d->advice, advice);
    doctor_report(d, DOCTOR_WARNING, "%s is stalled: %s", subject, cause);
}

static void check_filtered_import(struct doctor *d)
{
    char is_filtered[8];
    doctor_info(d, "consul_import_filtered", is_filtered, sizeof(is_filtered));
    if (strcmp(is_filtered, "1") != 0)
        return;
    buf_puts(&d->advice, "Let the token in [consul] token_file read all nodes and services.\n");
    doctor_report(d, DOCTOR_WARNING, "Consul's ACLs hide nodes or services from the import, so these are not served");
}

void doctor_access(struct doctor *d)
{
    char origin[ERR_TEXT_MAX];
    doctor_info(d, "local_writers", origin, sizeof(origin));
    if (origin[0] == '\0')
        return;
    doctor_advise_config(d, "reload");
    buf_puts(&d->advice, "# In place of web, list the services that programs register without root.\n"
                         "[access]\nlocal = read=* write=web\n");
    doctor_report(d, DOCTOR_WARNING, "every user of the server's host can change any service: local = write=* (%s)",
                  origin);
}

void doctor_consul(struct doctor *d)
{
    check_stall(d, "consul_import_stalled", "the import of services from Consul",
                "Check Consul and the options in [consul]. If the migration is complete, remove [consul] import.\n");
    check_filtered_import(d);
}

void doctor_etcd(struct doctor *d)
{
    char fresh[8], failing[256];
    size_t before = d->n_findings;
    const char *cluster = server_info_cluster(buf_cstr(&d->info));
    check_stall(d, "import_stalled", "the import of services from etcd", ETCD_ADVICE);
    check_stall(d, "export_stalled", "the export of services to etcd", ETCD_ADVICE);

    if (cluster == NULL)
        return;
    server_info_field(cluster, "fresh", fresh, sizeof(fresh));
    server_info_field(cluster, "etcd_failing", failing, sizeof(failing));
    if (server_info_number(cluster, "relieved") == 1) {
        buf_puts(&d->advice, STALE_ADVICE);
        doctor_report(d, DOCTOR_ERROR, "the server is stale and rejects changes, although other nodes are current: %s",
                      failing);
    } else if (strcmp(fresh, "0") == 0) {
        if (!advise_renewal(d, failing))
            buf_puts(&d->advice, ETCD_ADVICE LOSS_ADVICE);
        doctor_report(d, DOCTOR_ERROR,
                      "the server has lost contact with etcd; it serves its last known data and rejects changes: %s",
                      failing);
    }
    cluster_summary_warn(cluster, warn, d);
    if (d->n_findings == before)
        doctor_report(d, DOCTOR_OK, "etcd is reachable");
}
