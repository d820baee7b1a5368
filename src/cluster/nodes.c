/* Tracks the cluster's nodes: those with a node key and those named as instance owners. The registry holds pointers to
 * them, so they are freed only with the cluster.
 *
 * Renewals are proxied to the instance's owner. If the owner is unreachable or has no node key, the request fails at
 * once, and the registry makes this node the owner before it acknowledges (rule 2).
 *
 * A restarted node owns nothing, because the others keep what they adopted. To rebalance, a node takes over an instance
 * on renewal if the owner has many more instances, at a limited rate, until the counts are roughly equal. */
#include "cluster/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "cluster/fields.h"

#define PROXY_MS     1000 /* Timeout of a request proxied to the lease owner, during which the client waits. */
#define REBALANCE_MS 20   /* Minimum interval between takeovers from an overloaded node. */

struct node_value {
    const char *address, *token;
    uint64_t incarnation;
    uint64_t accepts_actor;
};

static const struct record_field rows[] = {
    {"address", offsetof(struct node_value, address), false},
    {"token", offsetof(struct node_value, token), false},
    {"incarnation", offsetof(struct node_value, incarnation), true},
    {"accepts_actor", offsetof(struct node_value, accepts_actor), true},
};
#define N_ROWS (sizeof(rows) / sizeof(rows[0]))

/* ── node table ── */

struct node *node_find(const struct cluster *c, const char *name)
{
    struct map_node *n =
        find_named(c, &c->nodes_by_name, name, offsetof(struct node, name) - offsetof(struct node, by_name));
    return n != NULL ? CONTAINER_OF(n, struct node, by_name) : NULL;
}

struct node *node_find_or_add(struct cluster *c, const char *name)
{
    struct node *n = node_find(c, name);
    size_t len = strlen(name);
    if (n != NULL)
        return n;
    n = malloc(sizeof(*n) + len + 1);
    if (n == NULL)
        return NULL;
    *n = (struct node){.dead_ms = c->now_ms, .grace_from_ms = c->now_ms};
    memcpy(n->name, name, len + 1);
    n->owner.name = n->name;
    n->ring_position = hash_bytes(name, len, 0); /* Fixed seed, so that all nodes agree. */
    list_init(&n->link);
    list_init(&n->keys);
    if (!list_is_empty(&c->nodes))
        CONTAINER_OF(c->nodes.prev, struct node, link)->owner.next = &n->owner;
    list_push(&c->nodes, &n->link);
    map_insert(&c->nodes_by_name, &n->by_name, cluster_hash(c, name));
    return n;
}

static void clear_key(struct node *n)
{
    free(n->address);
    free(n->token);
    n->address = n->token = NULL;
    n->mod = 0;
}

void nodes_free(struct cluster *c)
{
    while (!list_is_empty(&c->nodes)) {
        struct node *n = CONTAINER_OF(c->nodes.next, struct node, link);
        list_remove(&n->link);
        clear_key(n);
        free(n);
    }
    map_fini(&c->nodes_by_name);
}

/* ── node keys ── */

void node_write(const struct cluster *c, struct buf *out)
{
    const struct node_value v = {c->options.address, c->token, c->incarnation, .accepts_actor = 1};
    fields_format(rows, N_ROWS, &v, out);
}

static int read_value(const struct etcd_kv *kv, char scratch[FIELDS_SHORT_MAX], struct node_value *v)
{
    *v = (struct node_value){0};
    int rc = fields_parse_short(rows, N_ROWS, kv->value, kv->value_len, scratch, v);
    return rc == 0 && (v->address == NULL || v->token == NULL || strlen(v->token) >= PEER_TOKEN_MAX) ? ERR_FORMAT : rc;
}

uint64_t node_incarnation(const struct etcd_kv *kv)
{
    char scratch[FIELDS_SHORT_MAX];
    struct node_value v;
    return read_value(kv, scratch, &v) == 0 ? v.incarnation : 0;
}

static void node_left(struct cluster *c, struct node *n)
{
    if (n->mod != 0)
        cluster_log(c, LOG_LEVEL_INFO, "node_left", n->name, "the node's etcd session ended");
    n->mod = 0; /* The address and the token remain, because the node may only have lost etcd. */
    n->dead_ms = n->scan_ms = n->grace_from_ms = c->now_ms;
}

static int node_joined(struct cluster *c, struct node *n, const struct etcd_kv *kv, const struct node_value *v)
{
    char *address = strdup(v->address), *token = strdup(v->token);
    if (address == NULL || token == NULL) {
        free(address);
        free(token);
        return ERR_NOMEM;
    }
    if (n->mod == 0) {
        cluster_log(c, LOG_LEVEL_INFO, "node_joined", n->name, v->address);
        n->joined_ms = c->now_ms;
    }
    /* Two processes reject each other until both have read the node keys, so the first ping waits for an interval. */
    if (n->token == NULL || strcmp(n->token, token) != 0)
        n->heartbeat.sent_ms = c->now_ms;
    clear_key(n);
    node_set_host(c, n, address);
    n->address = address;
    n->token = token;
    n->accepts_actor = v->accepts_actor != 0;
    n->mod = kv->mod_revision;
    return 0;
}

int node_event(struct cluster *c, const char *name, const struct etcd_kv *kv, bool is_delete)
{
    char scratch[FIELDS_SHORT_MAX];
    struct node_value v = {0};
    int rc = 0;
    struct node *n = is_delete ? node_find(c, name) : node_name_is_valid(name) ? node_find_or_add(c, name) : NULL;
    if (n == NULL)
        return is_delete || !node_name_is_valid(name) ? 0 : ERR_NOMEM;
    if (is_delete || read_value(kv, scratch, &v) != 0)
        node_left(c, n);
    else
        rc = node_joined(c, n, kv, &v);
    n->generation = c->replica.generation;
    c->audit.has_node_changed = true;
    if (n == c->self && rc == 0)
        session_event(c, kv, v.incarnation, is_delete);
    return rc;
}

/* ── proxying to the lease owner ── */

static void on_proxy_reply(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct item *i = arg;
    struct cluster *c = i->cluster;
    bool is_reached = code != ERR_UNAVAILABLE;
    if (!is_reached && i->is_bound) { /* UPDATE_FAILED would make the registry take ownership. */
        item_complete(c, i, UPDATE_DONE, code, "the instance is bound to a node that is unavailable; try again");
        return;
    }
    i->update.lease_ms = lease_ms;
    i->text = code != 0 && text != NULL ? strdup(text) : NULL;
    item_complete(c, i, is_reached ? UPDATE_DONE : UPDATE_FAILED, code, i->text != NULL ? i->text : err_string(code));
}

bool node_is_overloaded(const struct cluster *c, const struct node *n)
{
    uint64_t own = c->self->n_keys;
    return n->n_keys > own + own / 2 + c->options.imbalance;
}

/* Returns true if this node should take over an instance from `n` now. Each takeover is an etcd write; they stop once
 * the load is balanced, so renewals write nothing in steady state. */
static bool should_take_over(struct cluster *c, const struct node *n)
{
    bool is_able = cluster_can_write(c) && c->counts.partition[0] == '\0';
    if (!node_is_overloaded(c, n) || c->now_ms < c->takeover_ms + REBALANCE_MS || !is_able)
        return false;
    c->takeover_ms = c->now_ms;
    return true;
}

int nodes_proxy(struct cluster *c, const struct store_op *op)
{
    struct item *i = item_new(UPDATE_DONE, op->ticket);
    const struct node *n = op->owner != NULL ? CONTAINER_OF(op->owner, struct node, owner) : c->self;
    if (i == NULL)
        return ERR_NOMEM;
    char path[RECORD_PATH_MAX];
    (void)record_path(op->service, op->id, path);
    const struct key *k = key_find(c, path);
    i->cluster = c;
    i->is_bound = k != NULL && k->binding != KEY_MOVABLE;
    if (n->mod == 0 || n == c->self) {
        on_proxy_reply(i, ERR_UNAVAILABLE, 0, "the node that owns this lease has left the cluster");
        return 0;
    }
    bool follows_client = op->prefers_takeover && cluster_can_write(c);
    if (!i->is_bound && (follows_client || should_take_over(c, n))) {
        item_complete(c, i, UPDATE_FAILED, ERR_UNAVAILABLE, "this node takes over the lease");
        return 0;
    }
    list_push(&c->proxied, &i->link);
    c->counts.proxied++;
    const struct peer_address to = {.node = n->name, .address = n->address, .token = n->token};
    const struct proxy_request q = {.service = op->service,
                                    .id = op->id,
                                    .status = op->status,
                                    .note = op->note,
                                    .check = op->check,
                                    .actor = n->accepts_actor ? op->actor : NULL};
    c->deps.peers->vtable->request(c->deps.peers, &to, &q, PROXY_MS, on_proxy_reply, i);
    return 0;
}
