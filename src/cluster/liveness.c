/* Decides when a node is down ("Host-bound instances" in docs/design/lease-protocol.md).
 *
 * A missing node key may only mean that the node cannot reach etcd. While such a node owns instances, its peers ping
 * it. A peer that gets a reply writes KV_REACHED, which restarts the grace period on all nodes, including those that
 * cannot reach the node or never saw its address. */
#include "cluster/private.h"

#include <stdio.h>
#include <string.h>

#define PINGS          6       /* Average number of opportunities to ping in a grace period. */
#define DEAD_LISTED_MS 3600000 /* How long a dead node without instances stays in the node list, for operators. */

static const struct owner *find_owner(const struct node_list *list, const char *name)
{
    const struct node *n =
        node_find(CONTAINER_OF((struct node_list *)(uintptr_t)list, struct cluster, node_list), name);
    return n != NULL ? &n->owner : NULL;
}

void node_set_host(struct cluster *c, struct node *n, const char *address)
{
    char host[IP_ADDRESS_TEXT_MAX];
    bool is_v6 = address[0] == '[';
    snprintf(host, sizeof(host), "%.*s", (int)strcspn(address + is_v6, is_v6 ? "]" : ":"), address + is_v6);
    c->is_list_dirty |= strcmp(host, n->owner.host) != 0;
    strcpy(n->owner.host, host);
}

void node_list_init(struct cluster *c)
{
    const struct owner *self = &c->self->owner;
    node_set_host(c, c->self, c->options.address);
    c->node_list = (struct node_list){.self = self, .find = find_owner};
    c->node_list.is_one_host = strcmp(self->host, "127.0.0.1") == 0 || strcmp(self->host, "::1") == 0;
}

const struct node_list *cluster_nodes(const struct cluster *c)
{
    return &c->node_list;
}

bool node_is_listed(const struct cluster *c, const struct node *n)
{
    return n->mod != 0 || n == c->self || n->n_keys > 0 || c->now_ms - n->dead_ms < DEAD_LISTED_MS;
}

bool node_is_working_peer(const struct cluster *c, const struct node *n)
{
    return n != c->self && n->mod != 0 && !n->heartbeat.is_unresponsive;
}

void node_ping(struct cluster *c, const struct node *n, peer_done_fn *done, void *arg)
{
    const struct peer_address to = {.node = n->name, .address = n->address, .token = n->token};
    const struct proxy_request q = {.kind = PEER_PING, .service = "", .id = "", .from = c->self->name};
    c->deps.peers->vtable->request(c->deps.peers, &to, &q, PING_MS, done, arg);
}

static void on_ping_reply(void *arg, int code, uint32_t lease_ms, const char *text)
{
    ((struct node *)arg)->was_reached |= peer_has_replied(code);
}

static void ping(struct cluster *c, struct node *n)
{
    char key[KV_KEY_MAX];
    uint32_t interval_ms = c->options.grace_ms / PINGS;
    if (n->was_reached) {
        snprintf(key, sizeof(key), KV_REACHED "%s", n->name);
        n->was_reached = cluster_kv_put(cluster_store(c), key, c->self->name, strlen(c->self->name)) != 0;
        n->grace_from_ms = c->now_ms;
    }
    if (!is_due(c, n->ping_ms))
        return;
    n->ping_ms = due_in(c, jitter(c, interval_ms));
    if (c->now_ms >= n->grace_from_ms + interval_ms) /* One peer's success spares the others their pings. */
        node_ping(c, n, on_ping_reply, n);
}

void liveness_begin(struct cluster *c)
{
    bool has_etcd = !c->is_paused && session_fence(c) != 0 && c->full_ms == 0, has_changed = c->is_list_dirty;
    LIST_FOR_EACH (struct node, n, &c->nodes, link) {
        struct owner *o = &n->owner;
        bool is_live = n->mod != 0 || n == c->self, is_listed = node_is_listed(c, n) && o->host[0] != '\0';
        if (!is_live && !o->is_down && !has_etcd) /* The node cannot return during an outage. */
            n->grace_from_ms = c->now_ms;
        else if (!is_live && !o->is_down && n->n_keys > 0 && n->address != NULL)
            ping(c, n);
        bool is_down = !is_live && is_due(c, n->grace_from_ms + c->options.grace_ms);
        if (is_down && !o->is_down && n->n_keys > 0) {
            cluster_log(c, LOG_LEVEL_WARN, "node_down", n->name,
                        "its host-bound instances are critical until it returns");
            n->scan_ms = c->now_ms;
        }
        has_changed |= is_live != o->is_live || is_down != o->is_down || is_listed != o->is_listed;
        o->is_live = is_live;
        o->is_down = is_down;
        o->is_listed = is_listed;
    }
    /* The revision must not run ahead of the registry, or a blocking query would miss the events in between. */
    c->is_list_dirty = has_changed && updates_delivered(c) != c->received;
    c->node_list.version += has_changed;
    if (has_changed && !c->is_list_dirty && c->received > 0)
        c->node_list.revision = epoch_public(c, c->received, 0);
}
