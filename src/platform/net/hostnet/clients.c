#include "config.h" /* _GNU_SOURCE */

#include "platform/net/hostnet/clients.h"

#include "base/log.h"

/* Adds the loopback networks and those of the host's interfaces. Returns false if they do not all fit. */
static bool add_local_networks(const struct hostnet *h, hostnet_add_fn *add, void *list)
{
    static const struct config_network loopback = {.prefix_len = 8, .address = {127}};
    static const struct config_network loopback_v6 = {.is_v6 = true, .prefix_len = 128, .address = {[15] = 1}};
    bool is_complete = add(list, &loopback) && add(list, &loopback_v6);
    for (size_t i = 0; i < h->n_addresses; i++) {
        struct config_network network = hostnet_network(&h->addresses[i]);
        if (network.prefix_len == 0) /* It would admit every client. */
            continue;
        if (!add(list, &network))
            is_complete = false;
    }
    return is_complete;
}

void hostnet_expand_clients(const struct hostnet *h, const struct config_clients *c, hostnet_add_fn *add, void *list)
{
    bool is_complete = true;
    if (c->has_local) /* Local networks go first, because they send the most queries. */
        is_complete = add_local_networks(h, add, list);
    for (size_t i = 0; i < c->n; i++)
        if (!add(list, &c->networks[i]))
            is_complete = false;
    if (!is_complete)
        log_event(
            LOG_LEVEL_WARN, "too_many_networks", "reason",
            "this host has too many networks for an access list with the keyword local, so the list is incomplete",
            NULL);
}

static bool add_to_acl(void *acl, const struct config_network *network)
{
    return acl_add(acl, network);
}

void hostnet_build_acl(const struct hostnet *h, const struct config_clients *c, struct acl *out)
{
    acl_init(out);
    hostnet_expand_clients(h, c, add_to_acl, out);
}
