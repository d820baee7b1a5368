/* Checks that the containers of Docker and Podman get name servers that resolve service names.
 *
 * The fix is to listen on the host's address on the engine's bridge, and to add that address to resolv.conf, from which
 * both engines copy it. docs/design/cli.md compares this with the alternatives. */
#include "cli/doctor/doctor.h"

#include <string.h>

#include "cli/doctor/engines.h"

#define RESTART_CONTAINERS "# Containers that are already running need a restart.\n"

struct containers {
    struct doctor *d;
    struct engine docker, podman;
    const struct engine *chosen[2]; /* the engines whose gateways the fix adds, in order */
    size_t n_chosen;
    bool has_checked_listeners; /* by report_listeners, which applies to both engines */
};

enum fault {
    FAULT_NONE,
    FAULT_NO_SERVER,   /* The engine falls back to public name servers. */
    FAULT_OTHER,       /* `server` does not resolve the service domain. */
    FAULT_TRANSIENT,   /* The first server is on a bridge that may be absent while the containers run. */
    FAULT_DNS_ACL,     /* [dns] allow excludes the containers. */
    FAULT_FORWARD_ACL, /* [forward] allow excludes them. */
};

struct diagnosis {
    enum fault fault;
    const char *server; /* points into the engine's list; NULL for FAULT_NONE and FAULT_NO_SERVER */
    struct err cause;   /* for FAULT_OTHER */
};

/* ── diagnosis ── */

/* Returns true if rollcalld runs on this host. With --dns, only its DNS address is known. */
static bool is_server_here(const struct doctor *d)
{
    return d->is_server_local || doctor_is_loopback(d->address);
}

/* Returns true if rollcalld is configured to receive queries for port 53 of this IPv4 address of its host. */
static bool listens_on(struct doctor *d, const char *address)
{
    return doctor_info_lists(d, "dns_listen", address, "53") || doctor_info_lists(d, "dns_listen", "0.0.0.0", "53");
}

static bool is_gateway_of(const struct engine *e, const char *address)
{
    return e->is_installed && strcmp(address, e->gateway) == 0;
}

static bool is_gateway(const struct containers *c, const char *address)
{
    return is_gateway_of(&c->docker, address) || is_gateway_of(&c->podman, address);
}

/* Returns true if `address` is that of an absent bridge, on which rollcalld will respond when it appears. */
static bool is_awaited_gateway(const struct containers *c, const struct engine *e, const char *address)
{
    if (e->has_bridge || !is_gateway_of(e, address))
        return false;
    return is_server_here(c->d) && listens_on(c->d, address);
}

static bool is_awaited(const struct containers *c, const char *address)
{
    return is_awaited_gateway(c, &c->docker, address) || is_awaited_gateway(c, &c->podman, address);
}

static bool has_server(const struct engine *e, const char *address)
{
    for (size_t i = 0; i < e->n_servers; i++)
        if (strcmp(e->servers[i], address) == 0)
            return true;
    return false;
}

/* Returns true if the engine's containers would first query the other engine's bridge, and cannot rely on it. Docker's
 * bridge stays once it exists, whereas Podman removes its own with the last container. */
static bool starts_with_transient_server(const struct containers *c, const struct engine *e)
{
    const char *first = e->servers[0];
    if (e == &c->podman)
        return is_awaited_gateway(c, &c->docker, first);
    if (!is_gateway_of(&c->podman, first))
        return false;
    bool is_stopped_and_prepared = !e->has_bridge && has_server(e, e->gateway); /* as choose_gateways advises */
    return !is_stopped_and_prepared;
}

/* Returns true if the server at `address` says that this client may not use forwarding. */
static bool prohibits_forwarding(const struct doctor *d, const char *address)
{
    struct dns_response r;
    if (doctor_query(d, (struct dns_query){.address = address, .name = ".", .type = DNS_NS}, &r, NULL) != 0)
        return false;
    bool is_prohibited = r.ede == EDE_PROHIBITED;
    dns_response_fini(&r);
    return is_prohibited;
}

/* Queries one name server of the containers. A query to a bridge's address also has it as its source, so the server's
 * access lists treat it like one from a container. */
static enum fault test_server(const struct containers *c, const char *address, struct err *cause)
{
    if (is_awaited(c, address))
        return FAULT_NONE;
    if (doctor_is_loopback(address)) {
        err_set(cause, ERR_IO, "in a container, this address is the container itself");
        return FAULT_OTHER;
    }
    if (!doctor_resolves_domain(c->d, address, cause)) {
        if (is_gateway(c, address) && cause->code == ERR_NOAUTH)
            return FAULT_DNS_ACL;
        return FAULT_OTHER;
    }
    if (is_gateway(c, address) && prohibits_forwarding(c->d, address))
        return FAULT_FORWARD_ACL;
    return FAULT_NONE;
}

static struct diagnosis diagnose(const struct containers *c, const struct engine *e)
{
    if (!e->is_installed)
        return (struct diagnosis){.fault = FAULT_NONE};
    if (e->n_servers == 0)
        return (struct diagnosis){.fault = FAULT_NO_SERVER};
    if (starts_with_transient_server(c, e))
        return (struct diagnosis){.fault = FAULT_TRANSIENT, .server = e->servers[0]};
    for (size_t i = 0; i < e->n_servers; i++) {
        struct diagnosis found = {.server = e->servers[i]};
        found.fault = test_server(c, found.server, &found.cause);
        if (found.fault != FAULT_NONE)
            return found;
    }
    return (struct diagnosis){.fault = FAULT_NONE};
}

/* ── advice ── */

/* Chooses as few bridges as possible, because a lookup that reaches an absent one has to wait for a timeout. Podman's
 * containers reach Docker's bridge too. */
static void choose_gateways(struct containers *c)
{
    bool is_docker_sufficient = c->docker.is_installed && c->docker.has_bridge;
    if (c->podman.is_installed && !is_docker_sufficient)
        c->chosen[c->n_chosen++] = &c->podman;
    if (c->docker.is_installed)
        c->chosen[c->n_chosen++] = &c->docker;
}

/* Returns true if the engines copy a list of name servers that the administrator can extend. That is not so if
 * systemd-resolved or NetworkManager has put a resolver of its own into resolv.conf. */
static bool can_extend_host_list(const struct doctor *d)
{
    const char *first = d->resolv.servers[0];
    if (strcmp(first, RESOLVED_STUB) == 0)
        return false;
    if (!d->resolv.is_from_networkmanager || strcmp(first, d->address) == 0)
        return true;
    return !doctor_is_loopback(first) || doctor_is_rollcalld(d, first);
}

/* Returns true if rollcalld listens on port 53 of the engine's gateway, or a local resolver serves it there. */
static bool has_listener(struct doctor *d, const struct engine *e)
{
    if (listens_on(d, e->gateway))
        return true;
    return e->has_bridge && doctor_resolves_domain(d, e->gateway, NULL);
}

/* Reports the first half of the fix, unless rollcalld already listens on the chosen gateways. */
static void report_listeners(struct containers *c)
{
    char addresses[2 * sizeof(", 255.255.255.255:53")] = "";
    size_t len = 0;
    if (c->has_checked_listeners)
        return;
    c->has_checked_listeners = true;
    for (size_t i = 0; i < c->n_chosen; i++)
        if (!has_listener(c->d, c->chosen[i]))
            len += (size_t)snprintf(addresses + len, sizeof(addresses) - len, ", %s:53", c->chosen[i]->gateway);
    if (len == 0)
        return;
    char current[DOCTOR_LISTEN_MAX];
    doctor_info(c->d, "dns_listen", current, sizeof(current));
    if (current[0] == '\0') /* --dns */
        snprintf(current, sizeof(current), "%s:%s", c->d->address, c->d->port);
    doctor_advise_config(c->d, "restart");
    buf_printf(&c->d->advice, "[dns]\nlisten = %s%s\n", current, addresses);
    doctor_report(c->d, DOCTOR_WARNING, "rollcalld does not listen on the containers' bridge; the next fix needs that");
}

/* Advises listing the host's other name servers and then the chosen gateways. */
static void advise_host_list(struct containers *c)
{
    struct doctor *d = c->d;
    const char *prefix = "nameserver ";
    const char *separator = "\nnameserver ";
    if (d->resolv.is_from_rollcall) {
        buf_puts(&d->advice, "Run `sudo rollcall resolver enable` again, and restart the containers.\n");
        return;
    }
    if (d->resolv.is_from_networkmanager) {
        buf_puts(&d->advice, "# File: /etc/NetworkManager/conf.d/rollcall.conf\n"
                             "# Then: systemctl reload NetworkManager\n" RESTART_CONTAINERS "[global-dns-domain-*]\n");
        prefix = "servers=";
        separator = ",";
    } else {
        buf_puts(&d->advice, "# File: /etc/resolv.conf\n# These replace the nameserver lines.\n" RESTART_CONTAINERS);
    }
    for (size_t i = 0; i < d->resolv.n_servers; i++) {
        if (is_gateway(c, d->resolv.servers[i]))
            continue;
        buf_printf(&d->advice, "%s%s", prefix, d->resolv.servers[i]);
        prefix = separator;
    }
    for (size_t i = 0; i < c->n_chosen; i++) {
        buf_printf(&d->advice, "%s%s", prefix, c->chosen[i]->gateway);
        prefix = separator;
    }
    buf_putc(&d->advice, '\n');
}

/* Advises telling the engine itself about the name server at `address`. */
static void advise_engine(struct containers *c, const struct engine *e, const char *address)
{
    struct buf *advice = &c->d->advice;
    if (e == &c->docker) {
        buf_printf(advice, "# File: " DOCKER_CONFIG "\n# Then: systemctl restart docker\n{\"dns\": [\"%s\"]}\n",
                   address);
    } else if (is_gateway_of(e, address)) {
        /* As a setting, it would also apply to the containers that do not create the bridge. */
        if (e->dns_file[0] != '\0')
            buf_printf(advice, "Remove dns_servers from %s, and run `rollcall doctor` again.\n", e->dns_file);
        else
            buf_printf(advice, "As root, start containers on the default network with --dns %s.\n", address);
    } else {
        const char *file = e->dns_file;
        if (file[0] == '\0')
            file = "/etc/containers/containers.conf.d/rollcall.conf";
        buf_printf(advice, "# File: %s\n[containers]\ndns_servers = [\"%s\"]\n", file, address);
    }
}

/* Returns true if the engine has copied the faulty server from resolv.conf, and it is not a bridge. The check of
 * resolv.conf has then reported it. */
static bool is_fault_of_host(const struct containers *c, const struct engine *e, const struct diagnosis *found)
{
    if (found->fault != FAULT_OTHER || e->dns_file[0] != '\0')
        return false;
    if (is_gateway(c, found->server))
        return false;
    for (size_t i = 0; i < c->d->resolv.n_servers; i++)
        if (strcmp(c->d->resolv.servers[i], found->server) == 0)
            return true;
    return false;
}

/* Adds the advice for the engine's fault. May first report the listeners that it needs. */
static void advise(struct containers *c, const struct engine *e, const struct diagnosis *found)
{
    struct doctor *d = c->d;
    if (found->fault == FAULT_DNS_ACL || found->fault == FAULT_FORWARD_ACL) {
        char path[PATH_MAX];
        const char *section = found->fault == FAULT_DNS_ACL ? "dns" : "forward";
        doctor_config_path(d, path);
        buf_printf(&d->advice, "Add the containers' networks to [%s] allow in %s, and reload rollcalld.\n", section,
                   path);
    } else if (is_fault_of_host(c, e, found)) {
        buf_puts(&d->advice, "Fix resolv.conf as shown above, and run `rollcall doctor` again.\n");
    } else if (!is_server_here(d)) {
        if (strcmp(d->port, "53") == 0)
            advise_engine(c, e, d->address);
        else
            doctor_advise_listen(d, d->address);
    } else {
        report_listeners(c);
        if (e->dns_file[0] == '\0' && can_extend_host_list(d))
            advise_host_list(c);
        else if (c->chosen[0] == e) /* Podman uses Docker's gateway if that is the only one. */
            advise_engine(c, e, e->gateway);
        else
            advise_engine(c, e, c->docker.gateway);
    }
}

/* ── findings ── */

/* Reports the diagnosis of `e`, which also holds for the other engines in `names`. */
static void report(struct containers *c, const struct engine *e, const char *names, const struct diagnosis *found)
{
    struct doctor *d = c->d;
    if (found->fault != FAULT_NONE)
        advise(c, e, found);
    switch (found->fault) {
    case FAULT_NONE:
        doctor_report(d, DOCTOR_OK, "%s containers get the name server %s, which resolves %s", names, e->servers[0],
                      d->domain);
        break;
    case FAULT_NO_SERVER:
        doctor_report(d, DOCTOR_ERROR,
                      "%s containers get 8.8.8.8 instead of this host's name servers, so they cannot resolve "
                      "services or internal names",
                      names);
        break;
    case FAULT_OTHER:
        doctor_report(d, DOCTOR_WARNING, "%s containers get the name server %s, which cannot resolve %s: %s", names,
                      found->server, d->domain, found->cause.text);
        break;
    case FAULT_TRANSIENT:
        doctor_report(d, DOCTOR_ERROR, "%s containers get the name server %s, which depends on the other engine", names,
                      found->server);
        break;
    case FAULT_DNS_ACL:
        doctor_report(d, DOCTOR_ERROR, "%s refuses queries from %s containers", found->server, names);
        break;
    case FAULT_FORWARD_ACL:
        doctor_report(d, DOCTOR_ERROR, "%s does not forward queries from %s containers", found->server, names);
        break;
    }
}

void doctor_containers(struct doctor *d)
{
    struct containers c = {.d = d};
    engine_find_docker(d, &c.docker);
    engine_find_podman(d, &c.podman);
    choose_gateways(&c);
    struct diagnosis docker = diagnose(&c, &c.docker);
    struct diagnosis podman = diagnose(&c, &c.podman);
    bool have_same_fault = docker.fault == FAULT_NO_SERVER && podman.fault == FAULT_NO_SERVER;
    if (have_same_fault && is_server_here(d) && can_extend_host_list(d)) {
        report(&c, &c.docker, "Docker and Podman", &docker);
        return;
    }
    if (c.docker.is_installed)
        report(&c, &c.docker, c.docker.name, &docker);
    if (c.podman.is_installed)
        report(&c, &c.podman, c.podman.name, &podman);
}

bool doctor_awaits_bridge(struct doctor *d, const char *address)
{
    struct containers c = {.d = d};
    engine_find_docker(d, &c.docker);
    engine_find_podman(d, &c.podman);
    return is_awaited(&c, address);
}

bool doctor_is_own_bridge(struct doctor *d, const char *address)
{
    struct containers c = {.d = d};
    engine_find_docker(d, &c.docker);
    engine_find_podman(d, &c.podman);
    return is_server_here(d) && is_gateway(&c, address);
}
