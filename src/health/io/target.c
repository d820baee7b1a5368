#include "config.h" /* _GNU_SOURCE */
#include "health/io/target.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "base/hash.h"

#define CONNECT_LATE_S 0.6 /* The second test then follows the first retransmission of a SYN, which takes 1 s. */

/* Like getaddrinfo, accepts short forms such as 127.1. */
static bool parse_address(const char *host, struct in6_addr *out)
{
    struct in_addr v4;
    if (inet_aton(host, &v4) == 0)
        return inet_pton(AF_INET6, host, out) == 1;
    *out = guard_address(false, &v4);
    return true;
}

static bool is_own(const struct probe_target *t, const char *host)
{
    struct in6_addr a;
    return parse_address(host, &a) ? guard_is_own(t->guard, &a) : host_is_loopback(host);
}

void target_init(struct probe_target *t, const struct probe_job *job, const struct guard *guard)
{
    const struct check_spec *spec = job->check_spec;
    const char *client = spec_token(job->spec) != NULL ? spec_token(job->spec) : job->service;
    *t = (struct probe_target){.guard = guard,
                               .client = hash_bytes(client, strlen(client), 0),
                               .port = spec->port != 0 ? spec->port : job->spec->port,
                               .is_instance = spec->host[0] == '\0'};
    snprintf(t->host, sizeof(t->host), "%s", t->is_instance ? spec_target(job->spec, NULL, t->instance) : spec->host);
    spec_target(job->spec, job->resolved, t->instance);
    t->replaces_loopback = spec->is_consul && !is_own(t, t->instance);
    /* The author has no influence on a [service NAME] check that names both its host and its port. */
    bool is_configured = job->spec->n_checks == 0 && spec->port != 0 && target_address(t, t->host) == t->host;
    t->reach = is_configured ? REACH_SERVERS : author_reach(attribute_text(job->spec, ATTRIBUTE_AUTHOR));
}

const char *target_denial(const struct probe_target *t, const char *address, uint16_t port)
{
    struct in6_addr a;
    return parse_address(address, &a) ? guard_denial(t->guard, t->reach, &a, port) : NULL;
}

const char *target_filter(const void *target, const struct sockaddr *to)
{
    const struct probe_target *t = target;
    const struct sockaddr_in *v4 = (const void *)to;
    const struct sockaddr_in6 *v6 = (const void *)to;
    if (to->sa_family != AF_INET && to->sa_family != AF_INET6)
        return "denied: not an IP address";
    struct in6_addr a = to->sa_family == AF_INET6 ? v6->sin6_addr : guard_address(false, &v4->sin_addr);
    return guard_denial(t->guard, t->reach, &a, ntohs(to->sa_family == AF_INET6 ? v6->sin6_port : v4->sin_port));
}

void target_redirected(struct probe_target *t, const char *address)
{
    t->reach = t->reach >= REACH_LOOPBACK && address != NULL && is_own(t, address) ? REACH_LOOPBACK : REACH_NETWORK;
}

const char *target_address(const struct probe_target *t, const char *host)
{
    return (t->is_instance && strcasecmp(host, t->host) == 0) || (t->replaces_loopback && host_is_loopback(host))
               ? t->instance
               : host;
}

bool target_needs_lookup(const struct probe_target *t, const char *host)
{
    struct in6_addr a;
    return !parse_address(target_address(t, host), &a);
}

double target_connect_period_s(const struct probe_job *job)
{
    if (job->connect_timeout_ms != 0)
        return job->connect_timeout_ms / 1e3;
    return job->check_spec->is_adaptive ? CONNECT_LATE_S : 0;
}

char *target_timeout_text(uint32_t timeout_ms, char out[TARGET_TIMEOUT_MAX])
{
    char duration[DURATION_TEXT_MAX];
    snprintf(out, TARGET_TIMEOUT_MAX, CHECK_OUTPUT_TIMEOUT "%s", duration_format(timeout_ms, duration));
    return out;
}

char *target_output(const struct probe_target *t, const char *output, char out[CHECK_OUTPUT_MAX])
{
    if (t->replaces_loopback && host_is_loopback(t->host))
        snprintf(out, CHECK_OUTPUT_MAX, "%.360s (probed %.64s instead of %.64s)", output, t->instance, t->host);
    else
        snprintf(out, CHECK_OUTPUT_MAX, "%s", output);
    return out;
}
