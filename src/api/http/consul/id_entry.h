/* The layout of the index in ids.c, which listed_nodes.c reads too. */
#ifndef API_HTTP_CONSUL_ID_ENTRY_H
#define API_HTTP_CONSUL_ID_ENTRY_H

#include "api/http/consul/ids.h"
#include "base/hash.h"
#include "base/list.h"
#include "base/map.h"
#include "base/slots.h"

#define N_REMOVALS 4096 /* slots in http_ids.removals */

enum entry_kind {
    ENTRY_SERVICE, /* the text is a ServiceID */
    ENTRY_CHECK,   /* a CheckID other than the default */
    ENTRY_NODE,    /* the name of an external node or of a host; see recorded_node */
    ENTRY_AGENT,   /* the name of the cluster node on whose host the instance runs */
};

struct consul_id_entry {
    struct map_node by_text; /* in the map only if is_newest */
    struct map_node by_instance;
    struct list duplicates; /* ring of entries with the same kind and text, newest first */
    struct instance *instance;
    const char *text;     /* borrowed from the instance spec */
    uint64_t description; /* for ENTRY_NODE; see consul_node_description */
    /* If is_newest, the entries of the ring that have is_hostless set, and the neighbours whose descriptions differ. */
    uint32_t n_hostless, n_differences;
    uint32_t slot; /* in http_ids.nodes, for the newest ENTRY_NODE */
    uint8_t kind;
    bool is_newest;
    bool is_hostless; /* The instance has no recorded_node. */
};

/* Records that a host has had an instance with some ServiceID. */
struct removal {
    uint64_t host_and_id, endpoint; /* hashes */
};

struct http_ids {
    struct registry *registry;
    struct map by_text, by_instance;
    struct slots nodes; /* the newest entry of each ENTRY_NODE ring */
    uint64_t key;

    struct removal removals[N_REMOVALS]; /* by host_and_id; a collision forgets the older one */
};

/* Returns the newest entry with this kind and text, or NULL. */
struct consul_id_entry *id_entry_first(const struct http_ids *ids, uint8_t kind, const char *text);

/* Returns the next older entry with the same kind and text, or NULL. */
static inline struct consul_id_entry *id_entry_next(const struct consul_id_entry *e)
{
    struct consul_id_entry *next = CONTAINER_OF(e->duplicates.next, struct consul_id_entry, duplicates);
    return next->is_newest ? NULL : next;
}

/* Returns the first entry of a ring without reading a text. The keyed hash, which all entries keep, stands for it. */
static inline struct consul_id_entry *id_entry_newest(const struct http_ids *ids, const struct consul_id_entry *e)
{
    return CONTAINER_OF(map_first(&ids->by_text, e->by_text.hash), struct consul_id_entry, by_text);
}

static inline uint64_t id_entry_instance_hash(const struct http_ids *ids, const struct instance *i)
{
    return hash_mix((uintptr_t)i ^ HASH_C1, ids->key ^ HASH_C2);
}

#endif
