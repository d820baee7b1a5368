/* The rule that chooses the host's default address, at which other hosts reach the programs on this one. A tunnel that
 * takes over the default route does not change the result. */
#ifndef PLATFORM_NET_HOSTNET_CHOICE_H
#define PLATFORM_NET_HOSTNET_CHOICE_H

#include "platform/net/hostnet/hostnet.h"

/* The steps of the rule, in order. A configured address precedes them all; the module applies that. */
enum hostnet_basis {
    HOSTNET_BY_PEER,     /* the source of packets to hostnet.peer */
    HOSTNET_BY_LISTENER, /* see hostnet_follow_listeners */
    HOSTNET_BY_ROUTE,    /* the source of the best default route that is not a tunnel's */
    HOSTNET_BY_UPLINK,   /* the address of the only uplink */
    HOSTNET_BY_FALLBACK, /* a routable address on the loopback interface; without an uplink, on a bridge or tunnel */
    HOSTNET_BY_MEMORY,   /* the previous choice, because an address is usually missing only for a moment */
    HOSTNET_BY_NOTHING,  /* 127.0.0.1 */
};

struct hostnet_choice {
    enum hostnet_basis basis;
    struct hostnet_ip ip;
    unsigned link;                 /* index of the interface that has the address; 0 if none was chosen */
    struct hostnet_ip alternative; /* If present, the choice is ambiguous: this address is just as good. */
};

/* The addresses on which the server offers one protocol. */
struct hostnet_listeners {
    const struct config_listen *at;
    size_t n;
};

/* Applies the rule, except for the listeners. Among equally good addresses it keeps `previous`, which may be absent. */
struct hostnet_choice hostnet_choose(const struct hostnet *h, const struct hostnet_ip *previous);
/* Moves `choice` to the network of the listeners if none of them is on its own. Returns false, and changes nothing, if
 * the listeners are on no network that leads to other hosts. `previous` is the last such move, or absent. If it is a
 * listener's address, it stays while its interface is down. */
bool hostnet_follow_listeners(const struct hostnet *h, struct hostnet_listeners listeners,
                              const struct hostnet_ip *previous, struct hostnet_choice *choice);

#endif
