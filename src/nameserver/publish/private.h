/* Declares the private structures and functions of the publisher, which turns the registry into the data that DNS
 * workers read.
 *
 *     service->publish ──► pub_name of the service ◄──► pub_names of its tags and named ports
 *                             └──► member list: published, and a draft while the name is dirty ──► members
 *                                                                                instance->publish ────┘
 *
 * A change to an instance edits the drafts of its names, and a flush publishes them. The name of a service outlives the
 * service until the flush, and is reused if the service is recreated before then. */
#ifndef NAMESERVER_PUBLISH_PRIVATE_H
#define NAMESERVER_PUBLISH_PRIVATE_H

#include <string.h>

#include "nameserver/answer/db/snapshot.h"
#include "nameserver/answer/db/spillover.h"
#include "base/buf.h"
#include "base/list.h"
#include "base/map.h"
#include "base/minmax.h"
#include "model/registry/host_name.h"
#include "nameserver/publish/publish.h"

/* The properties of a name that determine its table nodes. */
enum pub_layout {
    LAYOUT_KNOWN = 1, /* Cleared to have the nodes installed again. */
    LAYOUT_EXISTS = 2,
    LAYOUT_MEMBERS = 4,   /* The list is not empty. */
    LAYOUT_SHADOWED = 8,  /* An instance ID takes precedence over the tag, which loses its SRV alias. */
    LAYOUT_DENIED = 16,   /* No member is served, and on_empty is nxdomain. */
    LAYOUT_FAILOVER = 32, /* The service fails over to other clusters. */
    LAYOUT_ADD_ONLY = 64, /* Only add nodes, because the previous snapshot is still in use. */
    LAYOUT_PORT = 128,    /* A named port takes precedence over the tag, such as _http._tcp. */
};

struct pub_regions { /* The state of a name whose members are, or were, in different regions. */
    struct pub_name *name;
    struct list replan; /* In publisher->replan while the plan may change without a change to an instance. */
    uint64_t replan_ms;
    uint64_t spillover, reported; /* Masks of the regions that spill over: currently, and as last reported. */
    struct list unreported;       /* In publisher->unreported while a spillover report is pending. */
    uint64_t report_ms;
    struct pub_region {
        uint64_t expected, up, doubtful; /* Weights, as in struct spillover_region. */
        struct spillover_baseline baseline;
    } by_region[];
};

#define REGION_UNSET (REGION_MIXED - 1)

struct pub_name {
    union {
        struct retired retired;
        struct service *service; /* For NAME_SERVICE; NULL once the service has left the registry. */
    };
    struct map_node node;        /* In publisher->names, keyed by service, kind and label. */
    struct list link;            /* The name of a service heads the list of its other names. */
    struct list dirty;           /* In publisher->dirty or ->background until the name is published. */
    struct member_list *draft;   /* Owned; NULL if there are no unpublished edits. */
    struct pub_regions *regions; /* Owned; may be NULL. */
    uint32_t pick;               /* Round-robin counter of the PICK command. */
    uint8_t layout;              /* The enum pub_layout for which the nodes were installed. */
    bool is_urgent : 1;          /* `dirty` is in publisher->dirty. */
    bool has_old_regions : 1;    /* The slots have the regions of an earlier snapshot. */
    uint8_t region;              /* The region of all members so far, REGION_MIXED or REGION_UNSET. */
    struct member_name shared;   /* The part that workers read. */
};

struct pub_virtuals {               /* The virtual addresses. Both arrays are owned, and have `n` items. */
    struct config_virtual *by_name; /* Sorted by service, tag and address. */
    struct ip_endpoint *addresses;  /* Sorted by address. */
    size_t n;
};

struct publisher {
    struct answer_db *db;
    struct registry *registry;
    uint64_t key;
    const struct node_list *nodes;             /* From publish_nodes; NULL on a standalone server. */
    const struct zone *zones[CONFIG_LIST_MAX]; /* From publish_domain.zone, by the number of the domain. */
    struct zone_names *zone_names;             /* Built from `zones`. */
    struct zone_names *obsolete;               /* A list of those that have yet to be retired. */
    struct map names;
    struct list dirty;
    struct list background;       /* Names that only a reload has outdated. Each flush publishes some of them. */
    struct retire_batch replaced; /* Members and chunks that only the published lists of dirty names refer to. */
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
    struct rng rng;
    uint64_t zone_version;         /* See publish_zone_version. */
    struct dns_name own_subdomain; /* From publish_options. */
    uint64_t visits;               /* See publish_visits. */
    uint64_t now_ms;               /* Time of the latest flush (lease clock). */
    uint64_t stalled_since_ms;     /* Monotonic time at which publishing stalled, or 0 if it is not stalled. */
    struct buf reload_key;         /* The serialised options from which the current snapshot was built. */
    struct regions *regions;       /* Region map of the current snapshot, or NULL. */
    uint32_t n_spillover[SPILLOVER_REGIONS_MAX]; /* Number of services that spill over, by client region. */
    struct list replan, unreported;              /* Lists of struct pub_regions, earliest first. */
    publish_spillover_fn *on_spillover;          /* Reports spillover changes; may be NULL. */
    void *spillover_arg;
    struct pub_virtuals virtuals;         /* Those of the current snapshot. */
    struct template_source source;        /* For static names. */
    const char *volatile current_service; /* See publish_current_service, which a signal handler calls. */
};

/* Returns the current snapshot, or NULL before the first publish_configure. */
static inline struct snapshot *publisher_snapshot(const struct publisher *p)
{
    return atomic_load_explicit(&p->db->snapshot, memory_order_relaxed);
}

/* Returns the name of the service to which a name belongs. */
static inline struct pub_name *pub_head(const struct pub_name *n)
{
    return CONTAINER_OF(n->shared.service, struct pub_name, shared);
}

/* Returns the latest members of a name, published or not. May be NULL for a name without any. */
static inline const struct member_list *pub_latest_list(const struct pub_name *n)
{
    if (n->draft != NULL)
        return n->draft;
    return name_list(&n->shared);
}

/* names.c: the names of services, tags and named ports. */
/* Looks up a name by its normalised label. `head` is the name of its service, or NULL for NAME_SERVICE. */
struct pub_name *pub_name_find(const struct publisher *p, const struct pub_name *head, enum member_name_kind kind,
                               const char *label);
/* Returns the name with this normalised label. A missing one is created and queued for the next flush. `head` is the
 * name of its service, or NULL for NAME_SERVICE. */
struct pub_name *pub_name_find_or_create(struct publisher *p, struct pub_name *head, enum member_name_kind kind,
                                         const char *label);
uint64_t pub_service_hash(const struct publisher *p, const char *label); /* That of a service in p->names. */
/* Returns the name of a service, which it creates and links to the service if necessary. */
struct pub_name *pub_service_ensure_name(struct publisher *p, struct service *s);
/* Queues a name for the next flush, unless it is already queued for it. It leaves the background queue if it is
 * there. */
void pub_name_mark_dirty(struct publisher *p, struct pub_name *n);
/* The same for the name that pub_name_find returns, if any. */
void pub_label_mark_dirty(struct publisher *p, const struct pub_name *head, enum member_name_kind kind,
                          const char *label);
/* Makes the next flush install the name's nodes again. */
void pub_name_reinstall(struct publisher *p, struct pub_name *n);
/* Queues the name of a service, `head`, and those of its tags and named ports for the next flush. */
void pub_service_mark_dirty(struct publisher *p, struct pub_name *head);
/* Queues a name to be published in the background, over the next flushes, unless it is already queued. */
void pub_name_defer(struct publisher *p, struct pub_name *n);
/* Queues the name for the next flush, and ensures that it has a draft of its member list with the current regions. */
void pub_name_open_draft(struct publisher *p, struct pub_name *n);
/* Publishes the member list of a queued name and takes it off its queue. A name that has ceased to exist loses its
 * nodes and is retired instead; that of a service first waits for its tags and ports. */
void pub_name_publish(struct publisher *p, struct snapshot *snap, struct pub_name *n);
/* Publishes a queued name's member list and adds its nodes to `next`, a snapshot that is not visible yet. It removes no
 * node, skips a name that has ceased to exist, and leaves the name queued. */
void pub_name_prepare(struct publisher *p, struct snapshot *next, struct pub_name *n);
/* Retires a name and its list, but not its nodes or members. A service's other names must be retired first. */
void pub_name_retire(struct publisher *p, struct pub_name *n);

/* instances.c: the members of those names. */
/* Makes the published state of an instance match the registry. */
void pub_instance_update(struct publisher *p, struct pub_name *head, struct instance *i);
/* Removes an instance, which need not have a spec any more. */
void pub_instance_remove(struct publisher *p, struct instance *i);
/* Publishes the new lease deadline of an instance. If it is earlier than before, queues the instance's names for the
 * next flush. */
void pub_instance_renewed(struct publisher *p, const struct instance *i);
/* Adds a service whose effects the publisher has skipped, with all its instances. */
void pub_service_add(struct publisher *p, struct service *s);
/* Queues a member to be freed with `batch`, which also releases its references. */
void pub_member_retire(struct retire_batch *batch, struct member *m);
/* Queues all names that serve the member for the next flush. */
void pub_member_mark_dirty(struct publisher *p, const struct member *m);
typedef void pub_name_fn(struct publisher *p, struct pub_name *n, member_slot slot);
/* Calls `each` for the names that list the member. Missing names are created with `may_create`, or else skipped. */
void pub_member_names(struct publisher *p, member_slot slot, bool may_create, pub_name_fn *each);

/* stated.c: converts the slot of a current member for the list of its stated ID. */
member_slot pub_stated_slot(member_slot slot);
/* Returns the name of a stated ID, or NULL if there is none, or the label is a tag or one that a check can give. */
struct pub_name *pub_stated_find(const struct publisher *p, const struct pub_name *head, const char *label);
/* Returns the only member that such a name has, or NULL. `list` may be NULL. */
struct member *pub_stated_sole(const struct member_list *list);
/* Updates the SRV targets after such a name has been published. `previous` was its namesake before, or NULL. */
void pub_stated_retarget(struct publisher *p, const struct snapshot *snap, const struct pub_name *n,
                         struct member *previous);

/* membership.c: returns the members that the responses of one of the service's names include. */
struct member_selection pub_served_members(const struct member_list *list, const struct service *s);
struct member_selection pub_selection_of(struct served_name name); /* The same, from the result of pub_served_name. */
/* Returns what instance_reason needs to know about the members of that name. `list` may be NULL. */
struct served_name pub_served_name(const struct member_list *list, const struct service *s);

/* service.c: creates and removes nodes in every domain of the snapshot, so that the name has those that an enum
 * pub_layout requires. */
void pub_name_install(struct publisher *p, struct snapshot *snap, struct pub_name *n, unsigned layout);
/* Returns true if a static name shadows LABEL.SERVICE in any domain. */
bool pub_label_is_static(const struct publisher *p, const struct snapshot *snap, const struct pub_name *n);

/* lookup.c: returns the service, tag or named port that a lower-case name in domain `d` refers to, or NULL. */
struct pub_name *pub_name_at(const struct publisher *p, const struct snapshot_domain *d, const struct dns_name *name);
/* Returns the named port of the service `head` whose DNS name is that of the normalised `tag`, or NULL. */
struct pub_name *pub_port_of_tag(const struct publisher *p, const struct pub_name *head, const char *tag);
/* Copies the normalised name of the service that owns a lower-case name in domain `d`, or would if it were registered.
 * Returns false if no service can own the name. */
bool pub_service_label_of(const struct snapshot_domain *d, const struct dns_name *name, char out[DNS_NAME_MAX]);
/* Returns true if the lower-case name is in the subdomain that stands for this cluster. */
bool pub_is_in_own_subdomain(const struct publisher *p, const struct dns_name *name);

/* regions.c: answers that depend on the client's region. */
/* Returns the region of a client's address, or else this server's. Returns 0 if there is none or `r` is NULL. */
uint8_t pub_region_of_client(const struct regions *r, const uint8_t *address, size_t len);
/* Updates the name's common region and its weights per region for a slot that replaces `old` in its draft. Either may
 * be 0. */
void pub_regions_count(const struct publisher *p, struct pub_name *n, member_slot old, member_slot slot);
/* Returns the slot with the member's current region. `regions` is a struct regions, or NULL. */
member_slot pub_slot_with_region(const void *regions, member_slot slot);
/* Gives all slots of the name's draft their current region. */
void pub_regions_assign(struct publisher *p, struct pub_name *n);
/* Gives the name's draft a new spillover plan, or none unless its members have been in different regions. Also updates
 * its baselines and, for a service, the spillover state that is reported. */
void pub_regions_plan(struct publisher *p, struct pub_name *n);
/* Fills `regions` with each region's fallback list, and with the expected and healthy weight of the name's members in
 * it. The weights are multiplied by the number of regions, so that members without a region divide equally. */
void pub_regions_weigh(const struct publisher *p, const struct pub_name *n, struct spillover_region *regions);
/* Replaces the expected weights in `regions` by the name's baselines, if it has any, and stores the resulting
 * spillover_plan in `shares`. */
void pub_regions_share(const struct publisher *p, const struct pub_name *n, struct spillover_region *regions,
                       uint8_t *shares);
/* Lowers the baseline weights when an instance is deregistered, so that a deliberate removal causes no spillover. */
void pub_regions_deregistered(struct publisher *p, const struct instance *i);
/* Discards the name's state that is indexed by region number. */
void pub_regions_reset(struct publisher *p, struct pub_name *n);
/* Queues the names whose spillover plan is due for a review, to be published again in the background. */
void pub_regions_queue_reviews(struct publisher *p);
/* Returns when the next spillover plan is due for a review (lease clock), or UINT64_MAX if none is scheduled. */
uint64_t pub_regions_next_ms(const struct publisher *p);

/* spillover.c: reports the start and end of spillover. */
/* Records which regions of a service spill over according to `shares`, and schedules a report of any change. */
void pub_spillover_update(struct publisher *p, struct pub_regions *r, const struct spillover_region *regions,
                          const uint8_t *shares);
/* Clears the spillover state when the name is removed or the regions change. */
void pub_spillover_reset(struct publisher *p, struct pub_regions *r);
/* Takes the services whose report is due off the queue, and calls p->on_spillover for each region that has started or
 * stopped spilling over since their last report. */
void pub_spillover_report(struct publisher *p);
/* Returns when the next spillover report is due (lease clock), or UINT64_MAX if none is pending. */
uint64_t pub_spillover_next_ms(const struct publisher *p);

#define NODE_LABEL "node"

/* Returns true for the names of the service that shares its place in DNS with the hosts. */
static inline bool name_is_of_node(const struct member_name *name)
{
    return strcmp(name->service->label, NODE_LABEL) == 0;
}

/* nodes.c: adds, updates or removes the names of all cluster nodes and hosts. */
void pub_nodes_build(struct publisher *p, struct snapshot *snap);
bool pub_nodes_are_outdated(const struct publisher *p);
void pub_nodes_update(struct publisher *p); /* Does one step of that work. */
/* Call it when a service gains or loses a normalised tag or ID, because the service `node` competes with the hosts. */
void pub_nodes_note_label(struct publisher *p, const struct pub_name *head, const char *label);
/* If `n` is a tag or an ID of that service, decides whether a host has the name instead. */
void pub_nodes_review_label(struct publisher *p, struct snapshot *snap, const struct pub_name *n);
void pub_nodes_note_token(struct publisher *p); /* A token has changed, and so may have the invited names. */
bool pub_reverse_name(const char *address, struct dns_name *out); /* Returns false unless it is an IP address. */

/* virtual.c: copies the virtual addresses. */
void pub_virtuals_init(struct pub_virtuals *t, const struct publish_options *o);
void pub_virtuals_fini(struct pub_virtuals *t);
/* Appends the domain to a spelling of config_virtual.name. Returns false if the result is too long. */
bool pub_virtual_name(const char *labels, const struct snapshot_domain *d, struct dns_name *out);

/* zone_names.c: the names of the zone files. */
/* Returns true if p->zone_names has the domains and records of the options. */
bool pub_zones_are_current(const struct publisher *p, const struct publish_options *o);
/* Gives a new snapshot the local domains and the names of p->zone_names. */
void pub_zones_share(struct publisher *p, struct snapshot *snap);
/* Calls `each` for at least the nodes whose names belong to a registered service. */
void pub_zones_each_overlap(const struct publisher *p, const struct zone_names *names,
                            void (*each)(void *arg, struct answer_node *n), void *arg);
void pub_zones_retire_some(struct publisher *p); /* Continues with p->obsolete, for about a millisecond. */

/* static.c: adds the names below the apexes of the zone files to an empty snapshot, which has only their domains. */
void pub_static_build_zones(struct answer_db *db, struct snapshot *snap, const struct publish_domain *domains);
/* Adds the apexes, the virtual names and the hosts to a new snapshot. */
void pub_static_build(struct publisher *p, struct snapshot *snap, const struct publish_options *o);

/* failed.c: called when a service leaves the registry. Forgets any earlier failure, and remembers this one for a day if
 * the last instance expired or was removed and a zone has wildcards. */
void pub_failed_update(struct publisher *p, const char *folded, enum change_kind kind);
/* Forgets the failed services whose time has passed, and the oldest ones while there are too many. */
void pub_failed_expire(struct publisher *p, uint64_t now_ms);

/* serial.c: publishes the SOA serial, which is the time of the latest change or else the registry's revision. */
void pub_serial_update(struct publisher *p, uint64_t mono_ms);
/* Bases the serial on `clock` and publishes it, or bases it on the registry's revision if `clock` is NULL.
 * `has_changed` says that the reload has changed the zone. */
void pub_serial_configure(struct publisher *p, const struct loop_time *clock, bool has_changed);

/* reload_key.c: serialises the options that a snapshot is built from, apart from the domains and their zones. */
void pub_reload_key_write(struct buf *out, const struct publish_options *o);

/* Returns the configured minimum TTL, raised to at least one second. */
static inline uint32_t publish_ttl_floor_s(const struct publish_options *o)
{
    return MAX(o->ttl_min_s, 1);
}

/* publish.c: publishes the dirty names. */
void pub_flush_names(struct publisher *p);
/* Builds NAME.node.DOMAIN, or NAME.DOMAIN in a domain such as node.consul. Returns false if the name is invalid. */
bool pub_node_name(const char *node, const struct dns_name *apex, struct dns_name *out);

#endif
