/* Notices when Docker's networks stop suiting the name servers that `rollcall resolver enable` has
 * chosen. setup/resolver/docker_networks.sh explains that choice, and `rollcall doctor` finds the same faults by it. */
#ifndef AGENT_CONTAINER_IO_NETWORK_WATCH_H
#define AGENT_CONTAINER_IO_NETWORK_WATCH_H

#include "agent/container/io/engine.h"
#include "dns/host_lookup.h"

struct network_watch {
    enum lookup_state state; /* LOOKUP_LEAKING, LOOKUP_PARTIAL, or LOOKUP_FRESH if there is no such fault */

    /* private */
    struct ev_loop *loop;
    struct engine_link *engine;
    ev_timer start;
    struct engine_request *request;
    enum lookup_state risk; /* the fault that the present name servers allow */
    json_t *networks;       /* has a key for each network that would have it */
    json_t *suspects;       /* [container ID, network] for each container on those that is yet to be inspected */
    bool lacks_own_dns;     /* The last of them has been inspected, and uses the host's name servers. */
};

void network_watch_init(struct network_watch *w, struct ev_loop *loop);
void network_watch_fini(struct network_watch *w);
/* Call these from the callbacks on_listed and on_lost of every engine. */
void network_watch_listed(struct network_watch *w, struct engine_link *engine);
void network_watch_lost(struct network_watch *w, const struct engine_link *engine);

#endif
