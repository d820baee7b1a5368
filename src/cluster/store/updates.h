/* Queues etcd's changes and the results of this cluster node's writes until the registry polls for them. Results that
 * do not depend on a watch event go first, then events in etcd's order. */
#ifndef CLUSTER_STORE_UPDATES_H
#define CLUSTER_STORE_UPDATES_H

#include "cluster/store/store.h"
#include "model/registry/actor.h"

/* An update that is queued for the registry, or a request that will produce one. */
struct item {
    struct list link;
    struct cluster_store *store; /* Set only for requests proxied to another node. */
    struct fair_share *share;    /* The share of cluster_store.proxy_slots that such a request uses, or NULL. */
    char *text;                  /* Owned: the record's names, a setting's path, a peer's error message, or NULL. */
    char *drain_note;            /* Owned storage for that of the record. */
    char *health_reason;         /* Owned storage for the record's health check failure message. */
    struct actor *actor;         /* Owned copy of the actor of a write or a record, or NULL. */
    struct registry_setting *setting; /* Owned storage for the record's setting, or NULL. */
    int64_t revision;                 /* etcd revision of the event behind this update, or 0 if there is none. */
    uint64_t deadline_ms;             /* When a write or STORE_SYNC request times out. */
    bool is_bound;                    /* The proxied request is for a host-bound instance. */
    struct store_update update;
    struct store_record record; /* Holds a reference to its instance spec. */
};

struct update_queue {
    struct list results, events;
    struct item *delivering; /* The update that the last poll returned. */
};

/* Allocates an update for the request identified by `ticket`. */
struct item *item_new(enum store_update_kind kind, uint64_t ticket);
void item_free(struct item *i); /* Unlinks and frees an item, or the write that embeds it. Accepts NULL. */
void items_free(struct list *items);
/* Sets the item's result and queues it for the registry, ahead of all watch events. Borrows `text`. */
void item_complete(struct cluster_store *s, struct item *i, enum store_update_kind kind, int code, const char *text);

void updates_init(struct update_queue *q);
void updates_free(struct update_queue *q);
/* Returns the etcd revision up to which the registry has received all changes. */
int64_t updates_delivered(const struct cluster_store *s);
/* Queues the current state of an instance or a setting for the registry, and takes a reference to its spec. For a
 * deletion, `r` needs neither names nor a setting, because `path` supplies them. A pending write that conflicts with
 * it is cancelled. */
void updates_add(struct cluster_store *s, const char *path, const struct store_record *r, int64_t revision,
                 size_t position);
/* Queues an update that makes the registry write the key at `path` again: a movable instance with this node as its
 * owner, a host-bound instance (UPDATE_STRANDED) without a change of owner, or a lost setting. */
void updates_request_rewrite(struct cluster_store *s, const char *path);
/* Takes the next update from the queue, results before events, and keeps it in updates.delivering. Cancels a pending
 * write that conflicts with it. Returns NULL if there is none. */
const struct item *updates_begin_delivery(struct cluster_store *s);
/* Frees the update from the previous poll. */
void updates_finish_delivery(struct cluster_store *s);

#endif
