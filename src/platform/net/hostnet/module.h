/* Keeps the server's one description of the host's network current. A module that depends on the network borrows
 * `current` or `address`, and subscribes by handling these events, which are emitted only for a real change:
 *
 *     MODULE_ADDRESSES_CHANGED        see hostnet_addresses_digest
 *     MODULE_DEFAULT_ROUTE_CHANGED    see hostnet_route_digest
 *     MODULE_DEFAULT_ADDRESS_CHANGED  see default_address_update
 *
 * `current` stays at its address, but its arrays are replaced between callbacks, so keep no pointer into them. */
#ifndef PLATFORM_NET_HOSTNET_MODULE_H
#define PLATFORM_NET_HOSTNET_MODULE_H

#include <ev.h>

#include "platform/net/hostnet/default_address.h"
#include "platform/net/hostnet/hostnet.h"
#include "platform/net/sockets.h"
#include "platform/sys/module.h"

struct hostnet_module_deps {
    struct ev_loop *loop;
    struct daemon_callbacks daemon;
    const struct sockets *sockets;
    struct hostnet_ip node; /* see struct default_address_options */
    struct hostnet_ip peer; /* see struct hostnet */
    bool has_state_dir;
    bool has_run_before; /* This process continues the registry of an earlier one. */
};

struct hostnet_monitor {
    struct hostnet current;
    struct default_address address;

    /* The remaining members are private to the module. */
    struct hostnet_module_deps deps;
    const struct config *config;
    struct hostnet_ip kept; /* see struct default_address_options */
    struct ev_io events;    /* inactive if the kernel refuses to send events */
    struct ev_timer timer;  /* runs until the next read */
    bool is_failing;        /* The last read has failed, and that has been logged. */
    ev_tstamp quiet_until;  /* Changes of addresses are not logged before this time. */
};

extern const struct module hostnet_module;
/* Reads the host's network and starts to follow it. If it cannot be read, logs that and keeps trying. Returns 0. */
int hostnet_module_start(struct hostnet_monitor *m, const struct hostnet_module_deps *deps,
                         const struct module_settings *settings, struct err *e) MUST_CHECK;

#endif
