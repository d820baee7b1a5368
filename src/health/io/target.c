#include "config.h" /* _GNU_SOURCE */
#include "health/io/target.h"

#include <arpa/inet.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#include "net/netconf.h"

#define OWN_ADDRESSES_TTL_MS 2000

static struct in6_addr map_address(bool is_v6, const void *bytes)
{
    struct in6_addr a = {.s6_addr = {[10] = 0xff, 0xff}};
    memcpy(a.s6_addr + (is_v6 ? 0 : 12), bytes, is_v6 ? 16 : 4);
    return a;
}

/* Like getaddrinfo, accepts short forms such as 127.1. */
static bool parse_address(const char *host, struct in6_addr *out)
{
    struct in_addr v4;
    if (inet_aton(host, &v4) == 0)
        return inet_pton(AF_INET6, host, out) == 1;
    *out = map_address(false, &v4);
    return true;
}

/* A connection to the unspecified address also reaches this host. For the names, see RFC 6761 section 6.3. */
static bool is_loopback(const char *host)
{
    static const char *const names[] = {
        "localhost",     "localhost.",    "*.localhost", "*.localhost.", "localhost.localdomain",
        "localhost[46]", "ip6-localhost", "ip6-loopback"};
    struct in6_addr a;
    if (parse_address(host, &a))
        return IN6_IS_ADDR_V4MAPPED(&a) ? a.s6_addr[12] == 127 || a.s6_addr32[3] == 0
                                        : IN6_IS_ADDR_LOOPBACK(&a) || IN6_IS_ADDR_UNSPECIFIED(&a);
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (fnmatch(names[i], host, FNM_CASEFOLD) == 0)
            return true;
    return false;
}

static void add_own(void *addresses, const struct config_network *network, const uint8_t *address)
{
    struct in6_addr a = map_address(network->is_v6, address);
    buf_append(addresses, &a, sizeof(a));
}

static bool is_own(const struct own_addresses *own, const char *host)
{
    struct in6_addr a;
    size_t len = parse_address(host, &a) ? own->addresses.len : 0;
    for (size_t at = 0; at < len; at += sizeof(a))
        if (memcmp(own->addresses.data + at, &a, sizeof(a)) == 0)
            return true;
    return false;
}

int target_init(struct probe_target *t, const struct probe_job *job, struct own_addresses *own, uint64_t now_ms,
                struct err *e)
{
    const struct check_spec *spec = job->spec;
    *t = (struct probe_target){.port = spec->port != 0 ? spec->port : job->desc->port,
                               .is_instance = spec->host[0] == '\0'};
    snprintf(t->host, sizeof(t->host), "%s", t->is_instance ? spec_target(job->desc, NULL, t->instance) : spec->host);
    spec_target(job->desc, job->resolved, t->instance);
    if (!spec->is_consul || is_loopback(t->instance))
        return 0;
    if (now_ms >= own->expiry_ms) {
        buf_reset(&own->addresses);
        if (netconf_networks(add_own, &own->addresses) != 0 || own->addresses.failed)
            return err_set(e, ERR_IO, "cannot list the addresses of this host");
        own->expiry_ms = now_ms + OWN_ADDRESSES_TTL_MS;
    }
    t->replaces_loopback = !is_own(own, t->instance);
    return 0;
}

const char *target_address(const struct probe_target *t, const char *host)
{
    return (t->is_instance && strcasecmp(host, t->host) == 0) || (t->replaces_loopback && is_loopback(host))
               ? t->instance
               : host;
}

bool target_needs_lookup(const struct probe_target *t, const char *host)
{
    struct in6_addr a;
    return !parse_address(target_address(t, host), &a);
}

char *target_output(const struct probe_target *t, const char *output, char out[CHECK_OUTPUT_MAX])
{
    if (t->replaces_loopback && is_loopback(t->host))
        snprintf(out, CHECK_OUTPUT_MAX, "%.360s (probed %.64s instead of %.64s)", output, t->instance, t->host);
    else
        snprintf(out, CHECK_OUTPUT_MAX, "%s", output);
    return out;
}
