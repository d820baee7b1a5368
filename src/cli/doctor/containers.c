/* Checks that the containers of Docker and Podman get name servers that resolve service names. `rollcall resolver
 * enable` arranges that. A host without it may instead have rollcalld listen on the engine's bridge. */
#include "cli/doctor/doctor.h"

#include <string.h>

#include "cli/doctor/engines.h"

/* Returns true if rollcalld runs on this host, and is configured to receive queries for port 53 of the address. With
 * --dns, only its DNS address is known. */
static bool listens_here_on(struct doctor *d, const char *address)
{
    if (!d->is_server_local && !doctor_is_loopback(d->address))
        return false;
    return doctor_info_lists(d, "dns_listen", address, "53") || doctor_info_lists(d, "dns_listen", "0.0.0.0", "53");
}

static bool is_absent_gateway(const struct engine *e, const char *address)
{
    return e->is_installed && !e->has_bridge && strcmp(address, e->gateway) == 0;
}

bool doctor_awaits_bridge(struct doctor *d, const char *address)
{
    struct engine docker, podman;
    engine_find_docker(d, &docker);
    engine_find_podman(d, &podman);
    return (is_absent_gateway(&docker, address) || is_absent_gateway(&podman, address)) && listens_here_on(d, address);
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

/* Queries one name server of the containers, and returns 0 if it works. A query to a bridge's address also has it as
 * its source, so the server's access lists treat it like one from a container. */
static int test_server(struct doctor *d, const char *address, struct err *cause)
{
    if (doctor_awaits_bridge(d, address))
        return 0;
    if (doctor_is_loopback(address))
        return err_set(cause, ERR_IO, "in a container, this address is the container itself");
    if (!doctor_resolves_domain(d, address, cause))
        return cause->code;
    if (prohibits_forwarding(d, address))
        return err_set(cause, ERR_NOAUTH, "[forward] allow excludes them");
    return 0;
}

static void advise(struct doctor *d, const struct engine *e)
{
    if (e->dns_file[0] != '\0')
        buf_printf(&d->advice, "Remove the name servers from %s, and restart %s.\n", e->dns_file, e->name);
    buf_puts(&d->advice, "Run `sudo rollcall resolver enable`, and restart the containers.\n");
}

static void check_engine(struct doctor *d, const struct engine *e)
{
    if (!e->is_installed)
        return;
    if (e->n_servers == 0) {
        advise(d, e);
        doctor_report(d, DOCTOR_ERROR,
                      "%s containers get 8.8.8.8 instead of this host's name servers, so they cannot resolve "
                      "services or internal names",
                      e->name);
        return;
    }
    for (size_t i = 0; i < e->n_servers; i++) {
        struct err cause = {.code = 0};
        int rc = test_server(d, e->servers[i], &cause);
        if (rc == 0)
            continue;
        advise(d, e);
        if (rc == ERR_NOAUTH)
            doctor_report(d, DOCTOR_ERROR, "%s refuses queries from %s containers: %s", e->servers[i], e->name,
                          cause.text);
        else
            doctor_report(d, DOCTOR_WARNING, "%s containers get the name server %s, which cannot resolve %s: %s",
                          e->name, e->servers[i], d->domain, cause.text);
        return;
    }
    doctor_report(d, DOCTOR_OK, "%s containers get the name server %s, which resolves %s", e->name, e->servers[0],
                  d->domain);
}

void doctor_containers(struct doctor *d)
{
    struct engine e;
    engine_find_docker(d, &e);
    check_engine(d, &e);
    engine_find_podman(d, &e);
    check_engine(d, &e);
}
