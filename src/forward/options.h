/* The [forward] and [forward DOMAIN] sections. */
#ifndef FORWARD_OPTIONS_H
#define FORWARD_OPTIONS_H

#include "config/config.h"

struct config_upstream {              /* "192.0.2.53", "[2001:db8::53]:5353", "dns.example.com", "/etc/resolv.conf" */
    char file[128];                   /* a resolv.conf(5) file that lists the servers; if empty, `host` applies */
    char host[HOST_NAME_LEN_MAX + 1]; /* if empty, `address` applies */
    bool is_v6;
    uint8_t address[16];
    uint16_t port;
};

struct config_forward {
    struct dns_name domain; /* in lower case; the root for [forward] */
    struct dns_name as;     /* the name of the domain at the upstreams, in lower case; len 0: the same */
    bool is_cluster;        /* the domain is inside a served domain and belongs to another cluster */
    struct config_upstream upstreams[CONFIG_LIST_MAX];
    size_t n_upstreams; /* 0: nothing is forwarded */
    /* The remaining fields apply only to [forward]. */
    struct config_clients allow;
    uint32_t timeout_ms, tries;
    bool has_random_case;
    uint32_t cache; /* bytes */
    uint32_t serve_stale_ms;
    const struct config_forward *domains; /* the [forward DOMAIN] sections */
    size_t n_domains;
};

extern const struct config_section forward_section;

static inline const struct config_forward *forward_config(const struct config *c)
{
    return config_values(c, &forward_section)->items;
}

#endif
