/* Chooses the default upstreams from resolv.conf and the host's records of its name servers. Performs no I/O.
 *
 * In resolv.conf, this server stands for the host's *underlying* name servers: those that DHCP, NetworkManager or
 * resolvconf have on record, or else those that the file listed before it was switched to this server. Servers that
 * later take this server's place in the file, or are put before it, are the upstreams while they are there. The
 * underlying servers then serve only as the fallback for a forwarding loop. */
#ifndef NAMESERVER_FORWARD_DEFAULTS_H
#define NAMESERVER_FORWARD_DEFAULTS_H

#include "dns/upstream.h"

/* Where a list of servers comes from. */
enum defaults_source {
    DEFAULTS_FILE,   /* resolv.conf */
    DEFAULTS_VPN,    /* The host's records for tunnels and local resolvers. */
    DEFAULTS_UPLINK, /* The host's records for other interfaces. */
    DEFAULTS_SAVED,  /* defaults_memory.saved */
    DEFAULTS_OLDER,  /* defaults_memory.older */
};

/* How the host reaches a server. */
enum defaults_reach {
    REACH_ROUTED,    /* Through a router, or not at all. */
    REACH_CONNECTED, /* On a directly connected network. */
    REACH_LAN,       /* The same, and that network has a default route. */
    REACH_TUNNEL,    /* Through a tunnel. The other values then do not apply. */
};

/* What the host says now. No list includes this server. */
struct defaults_host {
    struct server_list listed; /* The servers in resolv.conf. */
    bool lists_this_server;
    size_t n_before; /* How many of `listed` precede this server, if the file lists it. */
    struct server_list vpn, uplink;
    enum defaults_reach (*reach_of)(const void *arg, const struct forward_server *server);
    const void *arg;
};

/* What must be remembered, also across a restart. It is initially zeroed. */
struct defaults_memory {
    struct server_list saved;    /* The servers in resolv.conf before the switch. */
    struct server_list recorded; /* The host's records at that time. If they lack `saved`, it was chosen by hand. */
    struct server_list older;    /* The servers that `saved` has replaced. */
    bool was_connected;          /* The first saved server was on a directly connected network. */
    bool was_tunneled;           /* It was reached through a tunnel. */
    bool is_switched;            /* resolv.conf has pointed to this server since it listed `saved`. */
    struct server_list peers;    /* The other servers in the file when it last did: cluster nodes or a public spare. */
};

struct defaults_choice {
    struct server_list upstreams;
    struct server_list fallback; /* Replaces `upstreams` while all of them forward back to this server. */
    enum defaults_source source; /* Of the first upstream. */
};

/* Updates the memory after a change on the host. Returns true if it has changed. */
bool defaults_remember(struct defaults_memory *memory, const struct defaults_host *host);
/* Updates the memory while the fallback is in use. A loop proves a switch, even if resolv.conf was not read at that
 * time. Returns true if the memory has changed. */
bool defaults_remember_loop(struct defaults_memory *memory);
/* Chooses the upstreams, after defaults_remember has seen `host`. The lists may be empty. */
void defaults_choose(const struct defaults_memory *memory, const struct defaults_host *host,
                     struct defaults_choice *out);

#endif
