#include "daemon/ns_address.h"

#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/cstr.h"

#define SERVERS_MAX   5
#define OFFERED_MAX   3 /* Addresses per server. */
#define STANDARD_PORT 53

/* The rank of an address is the sum of those that apply. */
enum rank {
    RANK_BEST = 0,
    RANK_OTHER_PORT = 1, /* An NS record cannot name a port, so only a redirection makes it useful. */
    RANK_DOUBTFUL = 2,   /* It is link-local, is on a bridge for containers, or is missing from the host. */
    RANK_LOOPBACK = 4,
    RANK_NONE = 9,
};

/* ── this server's offer ── */

/* Returns the address of one family in an address or a pair, or none. */
static struct hostnet_ip parse_ip(const char *text, bool is_v6)
{
    struct address a;
    if (address_parse(text, &a, NULL) != 0 || !(is_v6 ? a.has_v6 : a.has_v4))
        return (struct hostnet_ip){.len = 0};
    return hostnet_ip(is_v6, is_v6 ? a.v6 : a.v4);
}

static enum hostnet_role role_of(const struct hostnet *h, const struct hostnet_address *a)
{
    return hostnet_role(h, hostnet_find_link(h, a->link));
}

/* Returns the one address that stands for a wildcard listener. */
static struct hostnet_ip wildcard_ip(const struct ns_host *host, bool is_v6)
{
    const struct hostnet *h = host->network;
    struct hostnet_ip ip = parse_ip(host->node_address, is_v6);
    if (!hostnet_ip_is_routable(&ip))
        ip = parse_ip(host->default_address, is_v6);
    if (hostnet_ip_is_routable(&ip))
        return ip;
    for (const struct hostnet_address *a = h->addresses; a < h->addresses + h->n_addresses; a++) {
        bool is_stable = !a->is_tentative && !a->is_deprecated && !a->is_secondary;
        bool is_reachable = hostnet_ip_is_routable(&a->ip) && role_of(h, a) == HOSTNET_UPLINK;
        if (is_stable && is_reachable && hostnet_ip_is_v6(&a->ip) == is_v6)
            return a->ip;
    }
    return parse_ip("127.0.0.1,::1", is_v6);
}

/* Sets `*ip` to the address of a listener, and returns its rank. */
static unsigned rank_listener(const struct ns_host *host, const struct config_listen *at, struct hostnet_ip *ip)
{
    unsigned rank = at->port == STANDARD_PORT ? RANK_BEST : RANK_OTHER_PORT;
    bool is_wildcard = listen_is_wildcard(at);
    *ip = is_wildcard ? wildcard_ip(host, at->is_v6) : hostnet_ip(at->is_v6, at->address);
    char text[ADDRESS_TEXT_MAX];
    if (!hostnet_ip_is_routable(ip))
        return rank + (host_is_loopback(hostnet_ip_text(ip, text)) ? RANK_LOOPBACK : RANK_DOUBTFUL);
    const struct hostnet_ip node = parse_ip(host->node_address, at->is_v6);
    if (is_wildcard || hostnet_ip_equal(ip, &node))
        return rank;
    const struct hostnet_address *a = hostnet_find_address(host->network, ip);
    if (a == NULL || role_of(host->network, a) == HOSTNET_GUEST)
        return rank + RANK_DOUBTFUL;
    return rank;
}

void ns_address_offer(const struct ns_host *host, char out[NS_OFFER_MAX])
{
    struct hostnet_ip ips[CONFIG_LIST_MAX];
    unsigned ranks[CONFIG_LIST_MAX];
    unsigned best = RANK_NONE;
    for (size_t i = 0; i < host->sockets->n_dns; i++) {
        ranks[i] = rank_listener(host, &host->sockets->dns[i], &ips[i]);
        best = MIN(best, ranks[i]);
    }
    int len = sprintf(out, "%u", best);
    size_t n = 0;
    for (size_t i = 0; i < host->sockets->n_dns && n < OFFERED_MAX; i++) {
        char text[ADDRESS_TEXT_MAX];
        if (ranks[i] != best)
            continue;
        len += sprintf(out + len, ",%s", hostnet_ip_text(&ips[i], text));
        n++;
    }
}

/* ── the choice among the offers ── */

/* Appends an address of `len` bytes to an array with `*n` elements, unless it is there already. */
static void add_distinct(void *array, size_t *n, const uint8_t *address, size_t len)
{
    uint8_t *at = array;
    for (size_t i = 0; i < *n; i++, at += len)
        if (memcmp(at, address, len) == 0)
            return;
    if (*n == CONFIG_LIST_MAX)
        return;
    memcpy(at, address, len);
    (*n)++;
}

/* Adds the IP addresses in a comma-separated list, and skips anything else, such as a rank. */
static void add_addresses(const char *list, struct ns_addresses *out)
{
    while (*list != '\0') {
        char text[ADDRESS_TEXT_MAX];
        struct address a;
        CSTR_COPY_UNTIL(text, list, ",");
        bool is_valid = address_parse(text, &a, NULL) == 0;
        if (is_valid && a.has_v4)
            add_distinct(out->v4, &out->n_v4, a.v4, sizeof(a.v4));
        if (is_valid && a.has_v6)
            add_distinct(out->v6, &out->n_v6, a.v6, sizeof(a.v6));
        list += strcspn(list, ",");
        list += strspn(list, ",");
    }
}

struct candidate {
    uint32_t order; /* The lowest are chosen. */
    const char *addresses;
};

/* Inserts a candidate into a sorted array of SERVERS_MAX, whose unused elements have no addresses. */
static void consider(struct candidate *chosen, struct candidate c)
{
    for (size_t i = 0; i < SERVERS_MAX && c.addresses != NULL; i++) {
        if (chosen[i].addresses != NULL && chosen[i].order <= c.order)
            continue;
        const struct candidate displaced = chosen[i];
        chosen[i] = c;
        c = displaced;
    }
}

void ns_address_choose(const char *own_offer, const struct node_list *nodes, struct ns_addresses *out)
{
    if (nodes == NULL) {
        add_addresses(own_offer, out);
        return;
    }

    char best = own_offer[0];
    for (const struct node_info *node = nodes->self->next; node != NULL; node = node->next)
        if (node_info_is_usable(node) && node->ns_offer[0] != '\0')
            best = MIN(best, node->ns_offer[0]);

    struct candidate chosen[SERVERS_MAX] = {0};
    for (const struct node_info *node = nodes->self; node != NULL; node = node->next) {
        const char *offer = node == nodes->self ? own_offer : node->ns_offer;
        /* A hash spreads the choice over sites whose nodes have similar names. */
        uint32_t order = (uint32_t)hash_text(node->name, 0);
        if (!node_info_is_usable(node) && node != nodes->self) /* A stale node may be the last one. */
            continue;
        if (offer[0] == best)
            consider(chosen, (struct candidate){order, offer});
    }

    for (size_t i = 0; i < SERVERS_MAX && chosen[i].addresses != NULL; i++)
        add_addresses(chosen[i].addresses, out);
}
