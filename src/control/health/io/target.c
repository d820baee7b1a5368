#include "config.h" /* _GNU_SOURCE */
#include "control/health/io/target.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "base/io/own_name.h"
#include "base/text/cstr.h"

/* Parses an IP address, with IPv4 mapped to IPv6. Returns false for a host name. Like getaddrinfo, accepts short forms
 * such as 127.1. */
static bool parse_address(const char *host, struct in6_addr *out)
{
    struct in_addr v4;
    if (inet_aton(host, &v4) == 0)
        return inet_pton(AF_INET6, host, out) == 1;
    *out = guard_address(false, &v4);
    return true;
}

/* Returns whether `host` is an address of this machine, or a loopback name such as localhost. It resolves no names. */
static bool is_own(const struct probe_target *t, const char *host)
{
    struct in6_addr a;
    if (!parse_address(host, &a))
        return host_is_loopback(host);
    return guard_is_own(t->guard, &a);
}

/* Returns whether the configuration alone decides where the probe connects. The instance's author has no influence on a
 * [service NAME] check that names both its host and its port. */
static bool is_configured(const struct probe_target *t, const struct probe_job *job)
{
    bool is_service_check = job->spec->n_checks == 0;
    bool names_port = job->check_spec->port != 0;
    bool names_host = target_address(t, t->host) == t->host; /* The instance's address does not replace it. */
    return is_service_check && names_port && names_host;
}

/* Returns whether the check names the instance's host name, and must therefore connect to the address that is served.
 * The system's resolver may return another: for this host's own name, it prefers the loopback entry in /etc/hosts.
 * Any other name with several addresses is left to it, so that the probe can try them all. */
static bool names_instance(const struct probe_target *t, const struct probe_job *job)
{
    const struct address_set *served = job->resolved;
    if (served == NULL || !job->spec->has_host || strcasecmp(t->host, job->spec->more->host) != 0)
        return false;
    return served->n_v4 + served->n_v6 == 1 || own_name_matches(t->host);
}

void target_init(struct probe_target *t, const struct probe_job *job, const struct guard *guard)
{
    const struct check_spec *check = job->check_spec;
    const char *client = spec_token(job->spec);
    if (client == NULL)
        client = job->service;
    *t = (struct probe_target){.names = probe_job_names(job),
                               .guard = guard,
                               .client = hash_bytes(client, strlen(client), 0),
                               .port = check->port,
                               .has_large_token = job->has_large_token};
    enum own_name own_name = own_names_find(&t->names, check->host);
    t->is_instance = check->host[0] == '\0' || own_name != OWN_NAME_NONE;
    if (t->port == 0 || own_name == OWN_NAME_VIRTUAL)
        t->port = job->spec->port;

    char registered[ADDRESS_TEXT_MAX];
    const char *host = check->host;
    if (host[0] == '\0')
        host = spec_target(job->spec, NULL, registered);
    CSTR_COPY(t->host, host);
    spec_target(job->spec, job->resolved, t->instance);
    t->replaces_loopback = check->is_consul && !job->is_local && !is_own(t, t->instance);
    t->misses_instance = job->is_of_other_host && !t->replaces_loopback;

    if (is_configured(t, job))
        t->reach = REACH_SERVERS;
    else
        t->reach = author_reach(spec_author(job->spec));

    /* This comes last, because it does not change who has chosen the host. */
    if (names_instance(t, job))
        t->is_instance = true;
}

const char *target_denial(const struct probe_target *t, const char *address, uint16_t port)
{
    struct in6_addr a;
    if (!parse_address(address, &a))
        return NULL;
    return guard_denial(t->guard, t->reach, &a, port);
}

const char *target_filter(const void *target, const struct sockaddr *to)
{
    const struct probe_target *t = target;
    if (to->sa_family == AF_INET6) {
        const struct sockaddr_in6 *v6 = (const void *)to;
        return guard_denial(t->guard, t->reach, &v6->sin6_addr, ntohs(v6->sin6_port));
    }
    if (to->sa_family == AF_INET) {
        const struct sockaddr_in *v4 = (const void *)to;
        struct in6_addr mapped = guard_address(false, &v4->sin_addr);
        return guard_denial(t->guard, t->reach, &mapped, ntohs(v4->sin_port));
    }
    return "denied: not an IP address";
}

void target_redirected(struct probe_target *t, const char *address)
{
    bool is_from_this_host = address != NULL && is_own(t, address);
    if (is_from_this_host && t->reach >= REACH_LOOPBACK)
        t->reach = REACH_LOOPBACK;
    else
        t->reach = REACH_NETWORK;
}

const char *target_address(const struct probe_target *t, const char *host)
{
    if (t->is_instance && strcasecmp(host, t->host) == 0)
        return t->instance;
    if (t->replaces_loopback && host_is_loopback(host))
        return t->instance;
    if (own_names_find(&t->names, host) == OWN_NAME_DIRECT) /* as the location of a redirect */
        return t->instance;
    return host;
}

bool target_needs_lookup(const struct probe_target *t, const char *host)
{
    struct in6_addr a;
    return !parse_address(target_address(t, host), &a);
}

bool target_is_own_external(const struct probe_target *t)
{
    const char *address = target_address(t, t->host);
    return is_own(t, address) && !host_is_loopback(address);
}

void target_annotate(const struct probe_target *t, struct probe_result *result, char buffer[CHECK_OUTPUT_MAX])
{
    result->has_missed = t->misses_instance;
    if (t->misses_instance)
        snprintf(buffer, CHECK_OUTPUT_MAX, "tests the server, not %.64s: %.360s", t->instance, result->summary);
    else if (t->replaces_loopback && host_is_loopback(t->host))
        snprintf(buffer, CHECK_OUTPUT_MAX, "%.360s (probed %.64s instead of %.64s)", result->summary, t->instance,
                 t->host);
    else
        return;
    result->summary = buffer;
}
