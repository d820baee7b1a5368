/* The publisher's own structures, shared by publish*.c.
 *
 *     publisher ──► pub_service ───────► pub_name (NAME, tags, named ports, cached ids) ──► a place in each domain
 *                   (service->publish)      │    ▲
 *                       │                   ▼    │
 *                       ▼                pub_carrier: links one instance to one of these names, except NAME.
 *                   roster of ids        An instance's links form one block, its pub_instance (instance->publish).
 *
 * A name is cold until it is asked for: it has its nodes, with &body_cold, and nothing is done for it but when it comes
 * and goes. A question makes it hot (lazy.c): it has an answer, which each change of it marks and a flush
 * builds again, until nobody has asked for a while. An id has no pub_name at all while it is cold: the roster knows it.
 *
 * A pub_service outlives its service until its names are unpublished, and is found again by its folded name if the
 * service comes back in the same turn. */
#ifndef PUBLISH_PRIVATE_H
#define PUBLISH_PRIVATE_H

#include "answer/db/snapshot.h"
#include "answer/db/spillover.h"
#include "base/buf.h"
#include "base/list.h"
#include "base/map.h"
#include "base/wheel.h"
#include "publish/publish.h"

#define NODES_OF_NAME 3 /* the name and at most two aliases */

struct pub_place {            /* of one name in one domain */
    struct answer_body *body; /* NULL: cold, or not published */
    struct answer_node *nodes[NODES_OF_NAME];
};

enum pub_kind { PUB_SERVICE, PUB_LABEL, PUB_PORT };

/* What a name has while its answers are built. */
struct pub_hot {
    struct list link; /* in publisher->hot, in order of since_ms */
    struct pub_name *name;
    uint64_t since_ms;        /* when it was looked at whether it is asked for */
    uint64_t lapse_ms;        /* as published */
    struct wheel_entry bound; /* when the lapse bound is to be looked at */
    uint64_t looked_ms;
    uint64_t rest_ms;        /* lease clock: until then it is not built again for changes that nobody waits for */
    uint64_t regions;        /* whose clients ask for it: the bit of a region is its number less 1 */
    uint64_t spilling, told; /* of a service: regions that spill over, and those that people know of; bits as above */
    struct list untold;      /* in publisher->untold until that is told */
    uint64_t tell_ms;
};

struct pub_name {
    struct map_node node; /* in publisher->names, by service, kind and label; not PUB_SERVICE */
    struct list link;     /* in pub_service->names; not PUB_SERVICE */
    struct list dirty;    /* in pub_service->dirty while marked */
    struct pub_service *service;
    uint8_t kind;                /* enum pub_kind */
    bool is_udp;                 /* PUB_PORT */
    bool is_placed;              /* its nodes are there, or were found not to be wanted */
    bool is_awaited;             /* marked by a change that somebody waits for */
    bool is_unordered;           /* a carrier came out of order: pub_next puts it right */
    uint32_t pick;               /* position of PICK, counts up */
    struct list carriers;        /* pub_carriers; PUB_SERVICE: empty, it has service->ordered */
    struct instance *owner;      /* PUB_LABEL: the instance with this id; NULL: only a tag */
    struct pub_hot *hot;         /* owned; NULL: cold */
    struct pub_place *places;    /* owned, one for each domain of the world */
    struct spill_memory *normal; /* owned, one for each region; NULL: nothing is known */
    struct pub_place *next;      /* owned, of the world that is being built by publish_configure */
    char label[];                /* folded */
};

struct pub_carrier {
    struct list link; /* in name->carriers */
    struct pub_name *name;
    struct instance *instance;
};

struct pub_instance {
    size_t n;
    struct pub_carrier carried[]; /* tags, ports */
};

struct pub_service {
    struct map_node node;    /* in publisher->services, by folded name */
    struct list dirty_link;  /* in publisher->dirty while there is work, or ->resting while that may wait */
    struct list dirty;       /* marked names */
    struct list names;       /* all but its own */
    struct pub_name *self;   /* PUB_SERVICE */
    struct service *service; /* NULL: gone */
    struct roster *roster;   /* of the attached instances; nodes of `self` point to it */
    bool needs_sync;         /* memory was short: take the instances from the registry */
    uint8_t nodes_as;        /* pub_nodes_as of the service that the nodes are for; 0: not known */
    char folded[];
};

struct pub_member {
    struct instance *instance;
    uint32_t order;
    uint16_t port;
    uint8_t region; /* where it is; 0: in none, or that does not matter */
};

/* Who is in an answer; reused. */
struct pub_members {
    struct pub_member *items, *by_priority; /* owned; the second is sorted for SRV */
    size_t n, cap;
    /* that carry the name; served ones may pass or be guarded */
    uint32_t n_registered, n_passing, n_served, n_starting;
    uint32_t n_named; /* of `items`, by the name of a host, which may have several addresses */
    uint64_t lapse_ms;
    bool is_one_priority;
    bool is_regional; /* it matters who asks */
    /* regions that have some, and those whose clients get other addresses of some; bits as in pub_hot */
    uint64_t homes, reached;
};

/* For whom a body is built; all 0: for everybody. */
struct pub_view {
    uint8_t client; /* region of those who ask */
    uint8_t home;   /* region whose instances they get; 0: all instances */
};

struct publisher {
    struct answers *answers;
    const struct registry *registry;
    uint64_t key;
    struct list dirty, resting;
    uint64_t resting_ms; /* lease clock: when one of `resting` is due */
    bool can_wait;       /* nobody waits for the effect at hand */
    struct map services, names;
    struct {
        struct map names;         /* pub_reverses, by hash of their address */
        struct list kept, marked; /* all of them, the one wanted longest ago first; those to be built */
    } reverse;
    struct wheel bounds; /* of hot names */
    struct list hot;     /* pub_hots, the one that was looked at longest ago first */
    struct publish_counts counts;
    uint64_t visits;
    uint64_t work;  /* members of the bodies that were built for the name at hand */
    bool has_wants; /* some were left for the next turn */
    bool needs_sync;
    uint64_t now_ms;          /* of the latest flush */
    uint64_t retry_ms;        /* after a flush for which memory was short */
    uint64_t behind_since_ms; /* clock_mono_ms; 0: not behind */
    uint32_t ttl_floor_s;
    struct buf recipe;                      /* of the world */
    const struct regions *regions;          /* of the world that is there, or being built; NULL: there are none */
    uint32_t n_spilling[SPILL_REGIONS_MAX]; /* services, by region */
    struct list untold;                     /* pub_hots, the one that is to be told first at the front */
    publish_spill_hook *spilled;            /* NULL: nobody is told */
    void *spilled_arg;
    struct pub_view view;                                  /* while a body is built */
    uint8_t shares[SPILL_REGIONS_MAX * SPILL_REGIONS_MAX]; /* of the name at hand; see spill_plan */
    struct body_source source;
    struct pub_members members;
    uint32_t *dedupe;               /* owned: a hash table for addresses */
    size_t dedupe_cap, dedupe_mask; /* allocated; in use for the set at hand, less one */
};

/* names.c: the names of services and instances, without building. */
struct pub_service *pub_service_get(struct publisher *p, struct service *s); /* NULL: no memory */
void pub_service_mark(struct publisher *p, struct pub_service *s);
void pub_service_mark_all(struct publisher *p, struct pub_service *s);
void pub_name_mark(struct publisher *p, struct pub_name *n);
/* Marks it if the change can be seen: not if it is cold and stays where it is. */
void pub_name_changed(struct publisher *p, struct pub_name *n);
struct pub_name *pub_name_find(const struct publisher *p, const struct pub_service *s, enum pub_kind kind,
                               const char *label, bool is_udp);
struct pub_name *pub_name_get(struct publisher *p, struct pub_service *s, enum pub_kind kind, const char *label,
                              bool is_udp); /* NULL: no memory */
bool pub_name_exists(const struct pub_name *n);
/* The name of the instance's id, NULL while it is cold and no tag either. */
struct pub_name *pub_id_find(const struct publisher *p, const struct pub_service *s, const char *id);
/* Of the instance's names but its id's: all that its state matters to. */
void pub_instance_changed(struct publisher *p, struct pub_service *s, struct instance *i);
/* Also for one that is attached and has another description; its id is known all the while. ERR_NOMEM: it is not wholly
 * attached. */
int pub_instance_attach(struct publisher *p, struct pub_service *s, struct instance *i) MUST_CHECK;
bool pub_instance_is_attached(const struct instance *i);
/* Takes back what attaching did, if it was attached, and marks its names. `id`: the instance may have no description
 * any more. */
void pub_instance_detach(struct publisher *p, struct pub_service *s, struct instance *i, const char *id);
/* After a build: frees the name if nobody carries it and it is not published, and the service when it is gone and
 * empty.
 */
void pub_name_sweep(struct publisher *p, struct pub_name *n);
void pub_service_sweep(struct publisher *p, struct pub_service *s);
void pub_service_free(struct publisher *p, struct pub_service *s); /* retires bodies */

/* What of a service, beside its instances, decides which nodes its names have; not 0. */
static inline uint8_t pub_nodes_as(const struct service *s)
{
    return (uint8_t)(2 + 2 * s->policy.on_empty + s->is_hidden + 8 * (s->policy.failover[0] != 0));
}

/* members.c */
/* The instances of a name in order of first registration: NULL in `*at` starts, NULL ends. */
struct instance *pub_next(struct pub_name *n, struct list **at);
int pub_members_gather(struct publisher *p, struct pub_name *n) MUST_CHECK; /* ERR_NOMEM */
void pub_members_fini(struct pub_members *m);
const struct named_port *pub_member_port(const struct instance *i, const char *name, bool is_udp);

/* service.c: builds a name and swaps it into a world's places. */
int pub_name_place(struct publisher *p, struct world *w, struct pub_name *n, struct pub_place *places) MUST_CHECK;
void pub_name_unplace(struct publisher *p, struct world *w, struct pub_name *n, struct pub_place *places);

/* Fills p->source for p->view. */
void pub_source_fill(struct publisher *p, const struct pub_name *n, const struct dns_name *apex);

/* regions.c: answers that depend on who asks. */
void pub_regions_find(const struct publisher *p, const struct pub_name *n, struct pub_members *m); /* of the members */
void pub_regions_plan(struct publisher *p, struct pub_name *n); /* where the clients of each region are answered */
/* The region that answers a question of a client, by that plan; it may have nobody. */
uint8_t pub_regions_draw(struct publisher *p, struct pub_name *n, uint8_t client);
uint8_t pub_region_of(const struct regions *r, const struct description *d); /* 0: it is in none */
/* The addresses for the clients of a region, which may be 0; NULL: its own will do. */
const struct region_address *pub_region_address(const struct publisher *p, const struct description *d, uint8_t client);
/* The two halves of a plan. What is registered of a name in each region, in weight times the number of regions; false:
 * nobody is in one. Then that with what was lost, and the shares of it, as spill_plan has them. */
bool pub_regions_weigh(const struct publisher *p, struct pub_name *n, struct spill_region *regions);
void pub_regions_share(const struct publisher *p, const struct pub_name *n, struct spill_region *regions,
                       uint8_t *shares);
/* Is the instance one of those that the clients of p->view get? Inlined, since each region's body is made of few of
 * many. */
static inline bool pub_is_at_home(const struct publisher *p, const struct pub_member *m)
{
    return p->view.home == 0 || m->region == 0 || m->region == p->view.home;
}
/* The addresses of it that they get; NULL: its host is unknown. `own`: room for them. */
const struct host_addresses *pub_reach(const struct publisher *p, const struct pub_member *m,
                                       struct host_addresses *own);
/* What is known by the numbers of regions, which will mean others. */
void pub_regions_forget(struct publisher *p);
bool pub_regions_miss(const struct publisher *p, const struct pub_name *n); /* less is there than is normal */
/* Who is deregistered is not missed. */
void pub_regions_effect(struct publisher *p, struct pub_service *s, const struct effect *x);
/* Fills in what a new body of the name leads to. `before`: the one in whose place it comes, or NULL. ERR_NOMEM: some of
 * it is there. */
int pub_regions_build(struct publisher *p, struct pub_name *n, const struct dns_name *apex,
                      const struct answer_body *before, struct answer_body *b) MUST_CHECK;
/* These are for a body and all that it leads to. `kept`: what is served from now on, or NULL; rotation goes on
 * there. */
void pub_body_retire(struct publisher *p, struct answer_body *b, const struct answer_body *kept);
void pub_body_set_lapse(struct answer_body *b, uint64_t lapse_ms);
bool pub_body_is_used(const struct answer_body *b, uint64_t *regions); /* adds the regions whose clients asked */
void pub_body_set_used(struct answer_body *b, bool is_used, uint64_t regions);

/* spillover.c: tells who spills over. */
/* After p->shares were planned for the name of a service. */
void pub_spilling_note(struct publisher *p, struct pub_name *n, const struct spill_region *regions);
/* The name cools or goes, or its regions do. */
void pub_spilling_forget(struct publisher *p, struct pub_hot *hot);
void pub_spilling_tell(struct publisher *p);              /* what is due */
uint64_t pub_spilling_next_ms(const struct publisher *p); /* UINT64_MAX: nothing */

/* What the targets of a service end with: they are ID.NAME.D. False: too long. */
bool pub_target_suffix(struct dns_name *out, const struct service *s, const struct dns_name *apex);

/* lazy.c: what is asked for becomes hot, what is not asked for any more cold. */
int pub_name_warm(struct publisher *p, struct pub_name *n) MUST_CHECK;     /* ERR_NOMEM; marks it */
void pub_name_cool(struct publisher *p, struct pub_name *n);               /* without marking it */
int pub_wants_take(struct publisher *p, const struct world *w) MUST_CHECK; /* ERR_NOMEM: the others wait */
void pub_cool_run(struct publisher *p);
bool pub_has_wants(const struct publisher *p); /* not taken */
uint64_t pub_cool_next_ms(const struct publisher *p);

/* reverse.c: the names of addresses. */
/* Notes that the instance is where its description says. ERR_NOMEM: at some of its addresses only. */
int pub_reverse_attach(struct publisher *p, const struct instance *i) MUST_CHECK;
/* It is no longer where `old` says, unless `now` says so, too; `now` may be NULL. */
void pub_reverse_detach(struct publisher *p, const struct instance *i, const struct description *old,
                        const struct description *now);
/* What is told of the instance has changed. */
void pub_reverse_changed(struct publisher *p, const struct instance *i);
/* The address of a name that is wanted: it is built by the next flush. ERR_NOMEM. */
int pub_reverse_want(struct publisher *p, const struct dns_name *name) MUST_CHECK;
int pub_reverse_flush(struct publisher *p, struct world *w) MUST_CHECK; /* ERR_NOMEM: some stay marked */
uint64_t pub_reverse_next_ms(const struct publisher *p);                /* UINT64_MAX: nothing to do */
/* All that was asked for: the nodes and bodies are the world's, which goes. */
void pub_reverse_forget(struct publisher *p);
/* The instances that the name of an address stands for, those that were registered first, REVERSE_MAX at most; 0: it
 * is none, or a static name. */
size_t pub_reverse_members(struct publisher *p, const struct dns_name *name, const struct instance **out);

/* static.c: zone files and apexes into a fresh world. */
int pub_static_build(struct publisher *p, struct world *w, const struct publish_options *o) MUST_CHECK;

/* reload_key.c: all of a configuration that a world is made of, as bytes; `out` may have failed. Worlds of the same
 * recipe are the same but for what changes while they are there. */
void pub_recipe_write(struct buf *out, const struct publish_options *o);

static inline uint32_t publish_ttl_floor_s(const struct publish_options *o)
{
    return o->ttl_min_s > 1 ? o->ttl_min_s : 1;
}

/* ttl.c: lower bounds of the ends of leases. */
/* When what is said of the instance can end by itself. */
static inline uint64_t pub_lapse_of(const struct instance *i)
{
    return i->state == STATE_LOST ? instance_end_ms(i) : i->deadline_ms;
}
void pub_lapse_own(struct publisher *p, const struct instance *i); /* of the name of its id, after that has changed */
void pub_lapse_effect(struct publisher *p, const struct instance *i, uint64_t old_deadline_ms);
void pub_lapse_arm(struct publisher *p, struct pub_name *n); /* after lapse_ms has changed; only for hot names */
void pub_lapse_run(struct publisher *p);

static inline const struct world *publisher_world(const struct publisher *p)
{
    return atomic_load_explicit(&p->answers->world, memory_order_relaxed);
}

#endif
