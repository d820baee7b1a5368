/* The hash table of published names: open addressing over 8-byte slots, read without locks.
 *
 *     hash ─► shard (6 bits) ─► slots: [ fingerprint 16 | pointer 48 ] [..] [..]   linear probing, load at most 0.6
 *                                          └─► node ─► template
 *
 * Only the control thread writes. An insert, replacement or removal is one release store; a growing shard is copied and
 * swapped. Lookups take the name in two forms: `exact` is in lower case, and `loose` also has '-' for '_'. The first
 * n_loose bytes of a node's name (the labels below the domain; none for static names) are compared loosely and the rest
 * exactly. The hash covers the loose form, so one lookup finds both static and service names. */
#ifndef NAMESERVER_ANSWER_DB_TABLE_H
#define NAMESERVER_ANSWER_DB_TABLE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "nameserver/answer/db/members.h"
#include "nameserver/answer/db/template.h"
#include "base/rcu_retire.h"
#include "dns/name.h"

#define TABLE_SHARDS 64

/* How a node presents the members of its name, which it shares with other nodes. These are flags. */
enum node_role {
    NODE_PLAIN = 0,
    NODE_SRV_ONLY = 1, /* An alias such as _NAME._tcp, which has only the SRV records. */
    NODE_COMPLETE = 2, /* all.NAME and peers.NAME, whose responses have every address. */
    NODE_PEERS = 4,    /* peers.NAME, which has every member whatever its health and region, and never fails over. */
};

struct answer_node {
    struct retired retired;
    _Atomic(struct response_template *) tmpl; /* NULL for an empty non-terminal; &template_registered with `members`. */
    _Atomic(struct member_name *) members;    /* Valid after `tmpl` was read as &template_registered. */
    uint64_t hash;
    uint32_t n_children : 28; /* This and the next four are for the control thread only. */
    bool is_published : 1;    /* False for a node that exists only as an ancestor of other names. */
    bool is_host : 1;         /* The name or reverse name of a cluster node or another host. */
    bool is_added : 1;        /* ns.DOMAIN or a virtual name, which the server has added. */
    bool is_of_zone : 1;      /* Snapshots share it with the zone files' names, which own it. */
    _Atomic bool may_deny;    /* No static name lies at or below the name, so on_empty may cause NXDOMAIN. */
    _Atomic uint8_t role;     /* Flags of enum node_role. */
    uint8_t n_loose, len;
    uint8_t name[];
};

/* Returns the node's current template. Workers may call this. */
static inline const struct response_template *node_template(const struct answer_node *n)
{
    return atomic_load_explicit(&n->tmpl, memory_order_acquire);
}

/* Returns the service, tag or named port behind a node. Valid only after its template was read as
 * template_registered. */
static inline const struct member_name *node_members(const struct answer_node *n)
{
    return atomic_load_explicit(&n->members, memory_order_acquire);
}

/* Returns true if the node comes from a zone file or the configuration, not from a registration. */
static inline bool node_is_static(const struct answer_node *n)
{
    return n->n_loose == 0;
}

static inline bool node_has_role(const struct answer_node *n, enum node_role role)
{
    return (atomic_load_explicit(&n->role, memory_order_relaxed) & role) != 0;
}

struct table_slots {
    struct retired retired;
    uint32_t mask;
    _Atomic uint64_t slots[];
};

struct table_shard {
    _Atomic(struct table_slots *) slots; /* NULL until the first insert. */
    uint32_t n_live, n_used;             /* n_used includes tombstones. Control thread only. */
};

struct table {
    struct table_shard shards[TABLE_SHARDS];
};

/* Initialises an empty table without allocating. */
void table_init(struct table *t);

/* Prefetches the slot at which the lookup of a hash starts, to hide the memory latency of a later table_guess. */
void table_prefetch_slots(const struct table *t, uint64_t hash);
/* Prefetches and returns the first node whose slot has the hash's fingerprint, or NULL if the name is absent. The names
 * are not compared, so the caller verifies the node with table_guess_matches. */
const struct answer_node *table_guess(const struct table *t, uint64_t hash);
/* Returns true if the node from table_guess has this name and is not an empty non-terminal. Otherwise the caller must
 * use table_find. `exact` is the name in lower case, and `loose` also has '-' for '_'. */
bool table_guess_matches(const struct answer_node *n, const uint8_t *loose, const uint8_t *exact, size_t len);

/* Returns the node of a name, or NULL. If both a static empty non-terminal and a service name match, the node with a
 * template is preferred, or else the static one. Workers may call this. */
const struct answer_node *table_find(const struct table *t, uint64_t hash, const uint8_t *loose, const uint8_t *exact,
                                     size_t len);

/* Returns the node with exactly this name and n_loose, or NULL. Control thread only. */
struct answer_node *table_get(const struct table *t, uint64_t hash, const struct dns_name *name, uint8_t n_loose);
/* Sizes an empty table for as many names as `like` has. */
void table_reserve(struct table *t, const struct table *like);
/* Inserts a node. If a shard grows, its old slots go to `batch`. */
void table_insert(struct table *t, struct answer_node *n, struct retire_batch *batch);
/* Removes a node, which must be in the table. The caller retires the node. */
void table_remove(struct table *t, struct answer_node *n);
/* Puts a node with the same name in the place of `old`, in one store. */
void table_replace(struct table *t, const struct answer_node *old, struct answer_node *n);
/* Calls `each` for every node with this hash. Workers may call this. */
void table_each_hash(const struct table *t, uint64_t hash, void (*each)(void *arg, struct answer_node *n), void *arg);
/* Calls `each` for every node of one of the TABLE_SHARDS, or of all. Skips those that had is_of_zone when they
 * were inserted. */
void table_each_in(const struct table *t, size_t shard, void (*each)(void *arg, struct answer_node *n), void *arg);
void table_each(const struct table *t, void (*each)(void *arg, struct answer_node *n), void *arg);
/* Retires the slot arrays, but not the nodes, to `batch`. */
void table_retire(struct table *t, struct retire_batch *batch);

#endif
