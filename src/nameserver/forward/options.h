/* Defines the DNS forwarder's configuration, which comes from the [forward] and [forward DOMAIN] sections. */
#ifndef NAMESERVER_FORWARD_OPTIONS_H
#define NAMESERVER_FORWARD_OPTIONS_H

#include "platform/config/config.h"

struct config_upstream {              /* "192.0.2.53", "[2001:db8::53]:5353", "dns.example.com", "/etc/resolv.conf" */
    char file[128];                   /* A resolv.conf(5) file that lists the servers. If empty, `host` applies. */
    char host[HOST_NAME_LEN_MAX + 1]; /* Host name of the upstream. If empty, `address` applies. */
    bool is_v6;
    uint8_t address[16];
    uint16_t port;
};

struct config_forward {
    struct dns_name domain;        /* The forwarded domain in lower case; the root for [forward]. */
    struct dns_name remote_domain; /* The domain's name at the upstreams, in lower case; length 0 if it is the same. */
    bool is_cluster;               /* The domain is inside a served domain and belongs to another cluster. */
    bool is_live;                  /* Every query is forwarded, and the cache serves only stale responses. */
    struct config_upstream upstreams[CONFIG_LIST_MAX];
    size_t n_upstreams; /* 0 disables forwarding. */
    /* The remaining fields apply only to [forward]. */
    struct config_clients allow;
    uint32_t timeout_ms, tries;
    bool has_random_case;
    uint64_t cache; /* Cache size per worker, in bytes. */
    uint32_t serve_stale_ms;
    bool is_local_resolver;               /* of the host; see rollcall-resolver(8) */
    bool is_cache_set;                    /* `cache` is not the default. */
    const struct config_forward *domains; /* The [forward DOMAIN] sections. */
    size_t n_domains;
};

extern const struct config_section forward_section;

static inline const struct config_forward *forward_config(const struct config *c) /* `c` owns the result. */
{
    return config_values(c, &forward_section)->items;
}

#endif
