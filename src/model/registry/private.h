/* Defines struct registry, the private state of the registry of services and instances, which only the registry's own
 * files may use. */
#ifndef MODEL_REGISTRY_PRIVATE_H
#define MODEL_REGISTRY_PRIVATE_H

#include "base/wheel.h"
#include "model/registry/lease/grace.h"
#include "model/registry/lease/hosts.h"
#include "model/registry/override/override.h"
#include "model/registry/quota/account.h"
#include "model/registry/registry.h"
#include "model/registry/setting/table.h"

#define HOST_BUCKETS 8192 /* With 5,000 hosts and three names each, two names share a bucket. */

struct registry {
    struct registry_options options;
    struct service_policy defaults;
    struct instance_spec *default_check; /* The block that contains defaults.check. */
    uint64_t key, revision, next_ticket, last_order, last_service_order;
    uint32_t next_epoch;
    struct map services, instances, ops;
    const struct reserved_names *reserved; /* Borrowed; may be NULL. */
    uint64_t reserved_digest;
    struct map static_defs, resolved; /* Initialized on first use. */
    bool is_changing_static;          /* See registry_set_changing_static. */
    struct list order;                /* All services, in order of creation. */
    struct list cursors;              /* All open cursors. */
    struct wheel wheel;               /* Entry timers. */
    struct accounts accounts;         /* What each token uses. */
    registry_verify_fn *verify;       /* May be NULL. */
    void *verify_arg;
    registry_may_write_fn *may_write; /* May be NULL. */
    void *may_write_arg;
    registry_lend_fn *lend; /* May be NULL. */
    void *lend_arg;
    registry_names_fn *names; /* May be NULL. */
    const void *names_arg;
    registry_observer_fn *observer; /* May be NULL. */
    void *observer_arg;
    struct client_hosts hosts;
    struct index_bucket *by_host[HOST_BUCKETS]; /* See index.h. Each may be NULL. */
    struct index_bucket *unwell;
    struct backlog backlog;
    struct registry_counts counts;
    struct setting_table settings;
    uint32_t n_dirty_overrides;     /* Changes of overrides since overrides_apply last completed. */
    struct override dirty_override; /* The last of them. */
    bool has_dirty_drain;           /* One of them is a drain. */
    bool has_had_group_drain;       /* Until a tag or a region is drained, no instance needs those lookups. */
    struct kv drain_notes;  /* See instance_drain_note. Few instances have one, so they have no member for it. */
    struct list reweighing; /* The services whose shares overrides_apply has to apply again. */
    struct list dead_entries, dead_services; /* Freed by the next step, as effects may point to them. */
    struct instance_spec *dead_spec;         /* The one spec that this step replaced or removed, or NULL. */
    struct effect discarded_reply;           /* Scratch space for replies that the caller did not request. */

    /* The remaining members are used only in a cluster. */
    bool is_paused; /* The replica may be stale, so requests are rejected and timers are suspended. */
    bool has_gap;   /* Replicated writes arrived out of revision order; see EFFECT_GAP. */
    uint64_t stored_revision, local_revision; /* Latest revision from the store, and latest one issued locally. */
    uint64_t private_until;                   /* See registry_shares_revision. UINT64_MAX while overlays last. */
    uint64_t step_ms;                         /* Lease clock time of the current or latest step. */
    uint64_t resumed_ms;                      /* Lease clock time at which the last pause ended, or 0. */
    const char *node;                         /* From registry_set_host, like `addresses`; NULL until then. */
    const struct buf *addresses;
    const struct node_list *nodes; /* See registry_set_nodes. */
    struct registry_regions regions;
};

#endif
