/* Writes the clients that have recently asked this server for a service. */
#include "api/render/render.h"

#include <arpa/inet.h>

#include "base/minmax.h"
#include "model/registry/host_name.h"
#include "nameserver/querylog/callers.h"

#define V4_MAPPED_AT 12 /* offset of the IPv4 address in a mapped one */

static void format_address(const struct in6_addr *address, char out[IP_ADDRESS_TEXT_MAX])
{
    if (IN6_IS_ADDR_V4MAPPED(address))
        inet_ntop(AF_INET, address->s6_addr + V4_MAPPED_AT, out, IP_ADDRESS_TEXT_MAX);
    else
        inet_ntop(AF_INET6, address, out, IP_ADDRESS_TEXT_MAX);
}

/* Returns the name of the host with this address, or NULL. It is the name that the host has in DNS, so it needs no
 * further right. A loopback address means another host on each node, so it gets the name of this one. */
static const char *host_of(const struct render_context *context, const char *address)
{
    if (context->nodes != NULL && host_is_loopback(address))
        return context->nodes->self->name;
    const struct node_info *node = nodes_find_at(context->nodes, address);
    if (node != NULL)
        return node->name;
    const struct host_claim *claim = registry_named_host(context->registry, CLAIM_ADDRESS, address);
    return claim != NULL ? claim->parts[CLAIM_NAME].text : NULL;
}

static bool has_other_nodes(const struct node_list *nodes)
{
    if (nodes == NULL)
        return false;
    struct node_report report;
    for (const struct node_info *node = nodes->self->next; node != NULL; node = node->next)
        if (nodes->report(nodes, node, &report))
            return true;
    return false;
}

/* Returns when the latest node has left that is no longer listed, or 0. Its callers have gone with it. */
static uint64_t last_departure_us(const struct node_list *nodes)
{
    uint64_t latest_us = 0;
    struct node_report report;
    if (nodes == NULL)
        return 0;
    for (const struct node_info *node = nodes->self->next; node != NULL; node = node->next)
        if (!nodes->report(nodes, node, &report))
            latest_us = MAX(latest_us, node->lost_us);
    return latest_us;
}

void render_callers(struct writer *w, const struct render_context *context, const struct caller_list *list)
{
    writer_open_map(w, NULL);
    writer_number(w, "since_us", MAX(list->since_us, last_departure_us(context->nodes)));
    writer_bool(w, "complete", !has_other_nodes(context->nodes));
    writer_open_array(w, "callers");
    for (size_t i = 0; i < list->n; i++) {
        char address[IP_ADDRESS_TEXT_MAX];
        format_address(&list->items[i].address, address);
        const char *host = host_of(context, address);
        writer_open_map(w, NULL);
        writer_text(w, "client", address);
        if (host != NULL)
            writer_text(w, "host", host);
        writer_number(w, "time_us", list->items[i].wall_us);
        writer_close_map(w);
    }
    writer_close_array(w);
    writer_close_map(w);
}
