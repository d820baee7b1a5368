/* Structures and functions shared by the files of publish/. Control thread only.
 *
 *     publisher ──► pub_service ───────► pub_name (NAME, tags, named ports, cached ids) ──► pub_nodes per domain
 *                   (service->publish)      │    ▲
 *                       │                   ▼    │
 *                       ▼                pub_link: links one instance to one of these names, except NAME.
 *                   id filter            An instance's links form one block, its pub_instance (instance->publish).
 *
 * A name is uncached until it is queried: its nodes point to template_uncached, and only its creation and removal cause
 * work. A query makes it cached (lazy.c). Each change then marks it dirty and a flush rebuilds its templates, until it
 * is evicted for lack of queries. An uncached instance id has no pub_name, only an id filter entry.
 *
 * A pub_service outlives its service until its names are unpublished. It is reused, by normalised name, if the service
 * is recreated in the same event loop iteration. */
#ifndef PUBLISH_PRIVATE_H
#define PUBLISH_PRIVATE_H

#include "answer/db/snapshot.h"
#include "answer/db/spillover.h"
#include "base/buf.h"
#include "base/list.h"
#include "base/map.h"
#include "base/wheel.h"
#include "publish/publish.h"

#define NODES_PER_NAME 4 /* The name itself, at most two SRV aliases, and all.NAME. */

struct pub_nodes {                  /* The template and table nodes of one name in one domain. */
    struct response_template *tmpl; /* NULL if the name is uncached or not published. */
    struct answer_node *nodes[NODES_PER_NAME];
};

enum pub_kind { PUB_SERVICE, PUB_LABEL, PUB_PORT };

/* State that a name has only while its templates are cached. */
struct pub_cache_entry {
    struct list link; /* In publisher->cached, ordered by since_ms. */
    struct pub_name *name;
    uint64_t since_ms;               /* Start of the current idle period for eviction. */
    uint64_t expiry_ms;              /* Copy of the lease expiry bound in the published templates. */
    struct wheel_entry expiry_timer; /* Fires when expiry_ms must be recomputed. */
    uint64_t recomputed_ms;
    uint64_t next_build_ms;       /* Non-urgent rebuilds are postponed until this time (lease clock). */
    uint64_t regions;             /* Mask of the regions whose clients query the name; region r is bit r - 1. */
    uint64_t spillover, reported; /* Masks of the regions that spill over: currently, and as last reported. */
    struct list unreported;       /* In publisher->unreported while a spillover report is pending. */
    uint64_t report_ms;
};

struct pub_name {
    struct map_node node; /* In publisher->names, keyed by service, kind and label. Unused for PUB_SERVICE. */
    struct list link;     /* In pub_service->names. Unused for PUB_SERVICE. */
    struct list dirty;    /* In pub_service->dirty while the name needs rebuilding. */
    struct pub_service *service;
    uint8_t kind;                         /* An enum pub_kind. */
    bool is_udp;                          /* For PUB_PORT: the named port is UDP rather than TCP. */
    bool is_installed;                    /* The name's table nodes, if it needs any, have been created. */
    bool is_urgent;                       /* The rebuild must not be postponed, as when a client is waiting. */
    bool is_unordered;                    /* `links` is out of registration order; pub_next sorts it. */
    uint32_t pick;                        /* Round-robin counter of the PICK command. */
    struct list links;                    /* One pub_link per instance. PUB_SERVICE uses service->ordered instead. */
    struct instance *owner;               /* For PUB_LABEL: the instance with this id, or NULL for a plain tag. */
    struct pub_cache_entry *cache;        /* Owned; NULL while the name is uncached. */
    struct pub_nodes *domains;            /* Owned array with one entry per domain of the snapshot. */
    struct spillover_baseline *baselines; /* Owned array of each region's normal weight, or NULL. */
    struct pub_nodes *next; /* Owned; replaces `domains` when publish_configure installs a new snapshot. */
    char label[];           /* The normalised tag, instance id or port name. */
};

struct pub_link {
    struct list link; /* Entry in name->links. */
    struct pub_name *name;
    struct instance *instance;
};

struct pub_instance {
    size_t n;
    struct pub_link links[]; /* One link per tag or named port. */
};

struct pub_service {
    struct map_node node;        /* In publisher->services, keyed by normalised name. */
    struct list dirty_link;      /* In publisher->dirty, or in publisher->throttled if rebuilds are postponed. */
    struct list dirty;           /* The service's names that need rebuilding. */
    struct list names;           /* All of the service's names except `self`. */
    struct pub_name *self;       /* The service name itself, of kind PUB_SERVICE. */
    struct service *service;     /* NULL once the service has left the registry. */
    struct id_filter *id_filter; /* Ids of the attached instances. The nodes of `self` point to it. */
    bool needs_sync;             /* An allocation failed, so the instances must be reloaded from the registry. */
    uint32_t n_dotted;           /* Number of names whose label is a tag with dots. */
    uint8_t layout_key;          /* Last seen pub_layout_key of the service, or 0 if unknown. */
    char folded[];
};

struct pub_member {
    struct instance *instance;
    uint32_t order;
    uint16_t port;
    uint8_t region; /* The instance's region number, or 0 if it is served in all regions. */
};

/* The instances in the answer that is being built. Reused from name to name. */
struct pub_members {
    struct pub_member *items, *by_priority; /* Owned arrays; by_priority is a sorted copy for SRV records. */
    size_t n, cap;
    /* Instance counts for the name. n_served includes failed instances that protection mode keeps in answers. */
    uint32_t n_registered, n_passing, n_served, n_starting;
    uint32_t n_by_host; /* Number of items registered by host name, which may have several addresses. */
    uint64_t expiry_ms;
    bool is_one_priority;
    bool is_regional; /* The answer depends on the client's region. */
    /* Region masks (bit r - 1): regions with instances, and regions for which an instance has a special address. */
    uint64_t instance_regions, address_regions;
};

/* Selects the regional variant of a template to build. All zero selects the main template. */
struct pub_view {
    uint8_t client; /* Region of the clients, which selects region-specific addresses. */
    uint8_t target; /* Region whose instances are included, or 0 for all instances. */
};

struct publisher {
    struct answer_db *db;
    const struct registry *registry;
    uint64_t key;
    const struct node_list *nodes; /* From publish_nodes, like own_addresses; NULL on a standalone server. */
    const struct buf *own_addresses;
    struct list dirty, throttled;
    uint64_t throttled_ms; /* Earliest time at which a postponed rebuild is due (lease clock). */
    bool can_wait;         /* No client waits for the effect being processed, so rebuilds may be postponed. */
    struct map services, names;
    struct {
        struct map names;          /* The cached PTR names (struct pub_reverse), keyed by address hash. */
        struct list cached, dirty; /* All PTR names, least recently requested first; and those to rebuild. */
    } reverse;
    struct {
        struct map names;
        struct list order; /* Oldest first. */
    } failed;              /* The entries of db->failed_services. */
    struct {
        bool is_time; /* The SOA serial is time_ms rather than the registry's revision. */
        bool is_outdated;
        uint64_t time_ms;   /* Unix time of the latest change. */
        uint64_t offset_ms; /* Unix time minus monotonic time. */
    } serial;
    struct wheel expiry_timers; /* Timers that recompute the lease expiry bounds of cached names. */
    struct list cached;         /* All pub_cache_entry items, in the order of their next eviction check. */
    struct publish_counts counts;
    uint64_t visits;
    uint64_t work;     /* Estimated build cost of the current name, in instances. */
    bool has_requests; /* Build requests were left queued for the next event loop iteration. */
    bool needs_sync;
    uint64_t now_ms;           /* Time of the latest flush (lease clock). */
    uint64_t retry_ms;         /* When to retry a failed flush, or 0 if the latest one succeeded. */
    uint64_t stalled_since_ms; /* Monotonic time at which publishing stalled, or 0 if it is not stalled. */
    uint32_t ttl_floor_s;
    struct buf reload_key;                       /* The serialised options from which the current snapshot was built. */
    const struct regions *regions;               /* Region map of the current or pending snapshot, or NULL. */
    uint32_t n_spillover[SPILLOVER_REGIONS_MAX]; /* Number of services that spill over, by client region. */
    struct list unreported;                      /* Cache entries with a pending spillover report, earliest first. */
    publish_spillover_fn *on_spillover;          /* Reports spillover changes; may be NULL. */
    void *spillover_arg;
    struct pub_view view;                                          /* The regional variant that is being built. */
    uint8_t shares[SPILLOVER_REGIONS_MAX * SPILLOVER_REGIONS_MAX]; /* The current name's spillover_plan. */
    struct template_source source;
    struct pub_members members;
    uint32_t *dedupe;               /* Owned hash table that finds duplicate addresses in an RRset. */
    size_t dedupe_cap, dedupe_mask; /* Allocated slots, and the index mask for the current RRset. */
};

/* names.c: tracks the names of services and instances, without building templates. */
/* Finds or creates the publisher's state for a service. Returns NULL if out of memory. */
struct pub_service *pub_service_get(struct publisher *p, struct service *s);
/* Queue a service, all names of a service, or one name for the next flush. */
void pub_service_mark(struct publisher *p, struct pub_service *s);
void pub_service_mark_all(struct publisher *p, struct pub_service *s);
void pub_name_mark(struct publisher *p, struct pub_name *n);
/* Marks the name dirty, unless it is uncached and the change cannot add or remove its nodes. */
void pub_name_changed(struct publisher *p, struct pub_name *n);
/* Look up a name by its normalised label. pub_name_get creates a missing name, or returns NULL if out of memory. */
struct pub_name *pub_name_find(const struct publisher *p, const struct pub_service *s, enum pub_kind kind,
                               const char *label, bool is_udp);
struct pub_name *pub_name_get(struct publisher *p, struct pub_service *s, enum pub_kind kind, const char *label,
                              bool is_udp);
/* Returns true if the name should currently be published. */
bool pub_name_exists(const struct pub_name *n);
/* Returns the name of an instance id, or NULL if the id is neither cached nor also a tag. */
struct pub_name *pub_id_find(const struct publisher *p, const struct pub_service *s, const char *id);
/* Calls pub_name_changed for the names that depend on the instance's state: its service, tags and ports. */
void pub_instance_changed(struct publisher *p, struct pub_service *s, struct instance *i);
/* Adds a new or updated instance to the id filter, the address index and its names. The id stays visible during an
 * update. After ERR_NOMEM the instance is only partly attached, and pub_instance_is_attached returns false. */
int pub_instance_attach(struct publisher *p, struct pub_service *s, struct instance *i) MUST_CHECK;
bool pub_instance_is_attached(const struct instance *i);
/* Removes an attached instance from the id filter and from its names, and marks them dirty. `id` is passed separately
 * because the instance may no longer have a spec. */
void pub_instance_detach(struct publisher *p, struct pub_service *s, struct instance *i, const char *id);
/* Called after a build to free a name that is unused and unpublished, or a removed service without names. */
void pub_name_sweep(struct publisher *p, struct pub_name *n);
void pub_service_sweep(struct publisher *p, struct pub_service *s);
/* Frees the service state and its names, and retires their templates. */
void pub_service_free(struct publisher *p, struct pub_service *s);

/* Encodes the service settings that determine which table nodes its names have. The result is never 0. */
static inline uint8_t pub_layout_key(const struct service *s)
{
    return (uint8_t)(2 + 2 * s->policy.on_empty + s->is_hidden + 8 * (s->policy.failover[0] != 0));
}

/* members.c: collects the instances of a name. */
/* Iterates over a name's instances in registration order. Start with `*at` NULL. Returns NULL at the end. */
struct instance *pub_next(struct pub_name *n, struct list **at);
/* Fills p->members, which pub_members_fini frees, with the instances in the name's answer. May return ERR_NOMEM. */
int pub_members_gather(struct publisher *p, struct pub_name *n) MUST_CHECK;
void pub_members_fini(struct pub_members *m);
/* Returns the instance's named port with this normalised name and protocol, or NULL. */
const struct named_port *pub_member_port(const struct instance *i, const char *name, bool is_udp);

/* service.c: build a name and publish it in every domain of the snapshot (may return ERR_NOMEM), or remove it. */
int pub_name_install(struct publisher *p, struct snapshot *snap, struct pub_name *n,
                     struct pub_nodes *domains) MUST_CHECK;
void pub_name_uninstall(struct publisher *p, struct snapshot *snap, struct pub_name *n, struct pub_nodes *domains);

/* records.c: fills p->source with the records of p->members for the regional variant p->view. */
void pub_source_fill(struct publisher *p, const struct pub_name *n, const struct dns_name *apex);

/* regions.c: answers that depend on the client's region. */
/* Sets the region of each member, and the region masks in `m`. */
void pub_regions_find(const struct publisher *p, const struct pub_name *n, struct pub_members *m);
/* Computes the spillover plan of a cached name into p->shares. */
void pub_regions_plan(struct publisher *p, struct pub_name *n);
/* Picks a target region for a client region at random, by the spillover plan. It may have no instances. */
uint8_t pub_regions_pick(struct publisher *p, struct pub_name *n, uint8_t client);
/* Returns the number of the instance's region, or 0 if it has none. */
uint8_t pub_region_of(const struct regions *r, const struct instance_spec *d);
/* Returns the instance's address for clients in region `client` (may be 0), or NULL to use its default address. */
const struct region_address *pub_region_address(const struct publisher *p, const struct instance_spec *d,
                                                uint8_t client);
/* The two steps of planning. pub_regions_weigh sums a name's weights per region, multiplied by the number of regions,
 * and returns false if no instance has a region. pub_regions_share applies the baselines and runs spillover_plan. */
bool pub_regions_weigh(const struct publisher *p, struct pub_name *n, struct spillover_region *regions);
void pub_regions_share(const struct publisher *p, const struct pub_name *n, struct spillover_region *regions,
                       uint8_t *shares);
/* Returns true if the instance belongs in the regional variant p->view. Inline because most instances are skipped for
 * each region. */
static inline bool pub_is_in_view(const struct publisher *p, const struct pub_member *m)
{
    return p->view.target == 0 || m->region == 0 || m->region == p->view.target;
}
/* Returns the instance's addresses for p->view, possibly stored in `scratch`, or NULL if its host is unresolved. */
const struct host_addresses *pub_addresses(const struct publisher *p, const struct pub_member *m,
                                           struct host_addresses *scratch);
/* Discards all state that is indexed by region number. Call before the regions are renumbered. */
void pub_regions_reset(struct publisher *p);
/* Returns true if the name's registered weight in any region is below its baseline. */
bool pub_is_below_baseline(const struct publisher *p, const struct pub_name *n);
/* Lowers the baseline weights when an instance is deregistered, so that a deliberate removal causes no spillover. */
void pub_regions_effect(struct publisher *p, struct pub_service *s, const struct effect *x);
/* Builds the regional variants of a name's new main template. `before` is the template being replaced, or NULL. After
 * ERR_NOMEM some variants may exist, so the caller must retire the new template. */
int pub_regions_build(struct publisher *p, struct pub_name *n, const struct dns_name *apex,
                      const struct response_template *before, struct response_template *t) MUST_CHECK;
/* Retire a template, set its expiry bound, and get or set its usage flags, each including its regional variants.
 * Rotation ids that the template `live` (may be NULL) also uses are not released. `regions` is the mask of regions
 * whose clients queried the name; the getter adds to it. */
void pub_template_retire(struct publisher *p, struct response_template *t, const struct response_template *live);
void pub_template_set_expiry(struct response_template *t, uint64_t expiry_ms);
bool pub_template_is_used(const struct response_template *t, uint64_t *regions);
void pub_template_set_used(struct response_template *t, bool is_used, uint64_t regions);

/* spillover.c: reports the start and end of spillover. */
/* Records which regions of a service spill over according to p->shares, and schedules a report of any change. */
void pub_spillover_update(struct publisher *p, struct pub_name *n, const struct spillover_region *regions);
/* Clears the spillover state when the name is evicted or removed, or the regions change. */
void pub_spillover_reset(struct publisher *p, struct pub_cache_entry *entry);
void pub_spillover_report(struct publisher *p);            /* Delivers the reports that are due. */
uint64_t pub_spillover_next_ms(const struct publisher *p); /* Time of the next report, or UINT64_MAX. */

/* Builds SERVICE.DOMAIN, the suffix of the service's SRV and PTR targets. Returns false if it is too long. */
bool pub_target_suffix(struct dns_name *out, const struct service *s, const struct dns_name *apex);

/* lazy.c: caches queried names and evicts idle ones. */
/* Creates the name's cache entry and marks the name dirty. Returns 0 or ERR_NOMEM. */
int pub_name_cache(struct publisher *p, struct pub_name *n) MUST_CHECK;
/* Frees the name's cache entry, if any, without marking the name dirty. */
void pub_name_evict(struct publisher *p, struct pub_name *n);
/* Processes a bounded number of the workers' build requests. On ERR_NOMEM the rest stay queued. */
int pub_take_requests(struct publisher *p, const struct snapshot *snap) MUST_CHECK;
/* Evicts a bounded number of idle names. pub_evict_next_ms returns when this is next due, or UINT64_MAX. */
void pub_evict_run(struct publisher *p);
bool pub_has_requests(const struct publisher *p); /* True if any worker has queued build requests. */
uint64_t pub_evict_next_ms(const struct publisher *p);

/* reverse.c: PTR names of instance addresses. */
/* Adds the instance's addresses to the address index. After ERR_NOMEM only some may be indexed. */
int pub_reverse_attach(struct publisher *p, const struct instance *i) MUST_CHECK;
/* Removes the instance's addresses that are in `old` but not in `current` (may be NULL) from the index. */
void pub_reverse_detach(struct publisher *p, const struct instance *i, const struct instance_spec *old,
                        const struct instance_spec *current);
/* Marks the cached PTR names of the instance's addresses for rebuilding. */
void pub_reverse_changed(struct publisher *p, const struct instance *i);
/* Schedules a PTR name to be built by the next flush. Returns 0 or ERR_NOMEM. */
int pub_reverse_request(struct publisher *p, const struct dns_name *name) MUST_CHECK;
/* Evicts expired PTR names and builds the dirty ones. On ERR_NOMEM some stay dirty. */
int pub_reverse_flush(struct publisher *p, struct snapshot *snap) MUST_CHECK;
uint64_t pub_reverse_next_ms(const struct publisher *p); /* Time of the next eviction, or UINT64_MAX. */
/* Forgets all cached PTR names when the snapshot, which owns their nodes and templates, is retired. */
void pub_reverse_clear(struct publisher *p);
/* Stores up to REVERSE_MAX instances for a PTR name in `out`, earliest registered first, and returns their number.
 * Returns 0 if `name` is not a PTR name or is shadowed by a static name. */
size_t pub_reverse_members(struct publisher *p, const struct dns_name *name, const struct instance **out);

/* nodes.c: adds, updates or removes the names of the cluster nodes. Returns 0 or ERR_NOMEM. */
int pub_nodes_build(struct publisher *p, struct snapshot *snap) MUST_CHECK;
/* Infers NODE, BOUND and CLIENT for `d`, which was built from `in`. Returns true if it changed `in`. */
bool pub_place(const struct publisher *p, const char *service, const struct instance_spec *d, struct spec_input *in);
/* static.c: adds zone file and apex records to a new snapshot. Returns 0, ERR_NOMEM or ERR_SPACE. */
int pub_static_build(struct publisher *p, struct snapshot *snap, const struct publish_options *o) MUST_CHECK;

/* failed.c: records why a service has left the registry, and drops old records. Without memory, none is added. */
void pub_failed_update(struct publisher *p, const char *folded, enum change_kind kind);
void pub_failed_expire(struct publisher *p, uint64_t now_ms);

/* serial.c: publishes the SOA serial after a flush, and after a reload with publish_options.serial_clock. */
void pub_serial_update(struct publisher *p, uint64_t mono_ms);
void pub_serial_configure(struct publisher *p, const struct loop_time *clock, bool has_changed);

/* reload_key.c: serialises all options that a snapshot is built from. If the bytes are unchanged, a reload can keep the
 * snapshot. The caller must check out->failed. */
void pub_reload_key_write(struct buf *out, const struct publish_options *o);

/* Returns the configured minimum TTL, raised to at least one second. */
static inline uint32_t publish_ttl_floor_s(const struct publish_options *o)
{
    return o->ttl_min_s > 1 ? o->ttl_min_s : 1;
}

/* ttl.c: lower bounds on lease expiry, which cap TTLs. */
/* Returns the time (lease clock) at which the instance's records expire unless it is renewed. */
static inline uint64_t pub_expiry_of(const struct instance *i)
{
    return i->state == STATE_LOST ? instance_end_ms(i) : i->deadline_ms;
}
/* Copies the instance's current expiry time to the templates of its instance name. */
void pub_expiry_update_id(struct publisher *p, const struct instance *i);
/* Updates the expiry bounds of the instance's names after its lease deadline has changed. */
void pub_expiry_effect(struct publisher *p, const struct instance *i, uint64_t old_deadline_ms);
/* Schedules the recomputation of a cached name's expiry bound. Call after expiry_ms has changed. */
void pub_expiry_arm(struct publisher *p, struct pub_name *n);
/* For each cached name whose timer is due, recomputes the lease expiry time that caps its TTL. */
void pub_expiry_run(struct publisher *p);

/* Returns the current snapshot, or NULL before the first publish_configure. */
static inline const struct snapshot *publisher_snapshot(const struct publisher *p)
{
    return atomic_load_explicit(&p->db->snapshot, memory_order_relaxed);
}

#endif
