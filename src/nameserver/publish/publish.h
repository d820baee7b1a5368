/* Publishes the registry's services and instances to the database from which the worker threads answer DNS queries.
 * publish_effect edits the member lists of the names that a change affects, and publish_flush swaps them in. Replaced
 * data is freed by a later flush (base/rcu.h), so nothing here waits for a worker. Control thread only; `now_ms` is on
 * the lease clock. */
#ifndef NAMESERVER_PUBLISH_PUBLISH_H
#define NAMESERVER_PUBLISH_PUBLISH_H

#include <stddef.h>
#include <stdint.h>

#include "nameserver/answer/db/db.h"
#include "nameserver/answer/db/snapshot.h"
#include "platform/config/regions.h"
#include "nameserver/answer/db/spillover.h"
#include "base/clock.h"
#include "base/metrics.h"
#include "dns/zone.h"
#include "model/registry/registry.h"
#include "model/spec/listed_names.h"

struct publisher;

struct publish_domain {
    struct dns_name apex;    /* In lower case; at most CONFIG_DOMAIN_MAX bytes. */
    const struct zone *zone; /* Borrowed until the next publish_configure; NULL without a zone file. */
};

struct publish_options {
    const struct publish_domain *domains;
    size_t n_domains;
    struct zone_names *zone_names; /* Built from `domains` in advance, or NULL. The publisher takes ownership. */
    uint32_t negative_ttl_s, ttl_min_s;
    uint32_t ttl_s;            /* TTL of synthesised apex records, from [dns] ttl. */
    const uint8_t (*ns_v4)[4]; /* Addresses of the synthesised name server ns.DOMAIN. */
    size_t n_ns_v4;
    const uint8_t (*ns_v6)[16];
    size_t n_ns_v6;
    struct answer_options answer;
    const struct dns_name *clusters; /* The subdomains of remote clusters, in lower case. */
    size_t n_clusters;
    struct dns_name own_subdomain;  /* The one of `clusters` that stands for this cluster, or of length 0. */
    uint8_t failover[FAILOVER_MAX]; /* Clusters to query for unknown services, as in service_policy.failover. */
    bool has_failover;              /* At least one service has cross-cluster failover configured. */
    struct regions_options regions;
    const struct config_service *services; /* For their virtual addresses, which are copied. */
    size_t n_services;
    /* The current time, from which SOA serials are derived. If NULL, the serial is the registry's revision. */
    const struct loop_time *serial_clock;
};

/* Creates a publisher, which borrows the database and the registry. */
struct publisher *publisher_new(struct answer_db *db, struct registry *r);
/* Frees the publisher. Call after the workers have stopped and before answer_db_free and registry_free. */
void publisher_free(struct publisher *p);
/* Builds the names of the zone files, which takes most of the time of a reload. Any thread may call it. */
struct zone_names *zone_names_new(const struct publisher *p, const struct publish_domain *domains, size_t n);
void zone_names_discard(struct publisher *p, struct zone_names *names); /* Later flushes free it. Accepts NULL. */
/* Applies domains, static records and options at startup or on reload. Costs a pass over the names if any of them
 * changed. In a large registry, new policies and regions reach some names only in later flushes;
 * publish_is_catching_up returns true until then. */
void publish_configure(struct publisher *p, const struct publish_options *o, uint64_t now_ms);
/* Returns true while names that a reload has outdated are still waiting to be published in the background. */
bool publish_is_catching_up(const struct publisher *p);
/* Applies an EFFECT_CHANGE or EFFECT_LEASE in O(names of the instance), notes the EFFECT_SETTING of a token, and
 * ignores other effects. */
void publish_effect(struct publisher *p, const struct effect *x);
/* Publishes the dirty names. Call once per event loop iteration, before replies are sent. Workers derive the
 * lease clock from the difference between `now_ms` and the monotonic time `mono_ms`. Returns 0, or ERR_UNAVAILABLE
 * while publishing is stalled. The dirty names then serve their old data until a later flush. */
int publish_flush(struct publisher *p, uint64_t now_ms, uint64_t mono_ms) MUST_CHECK;
/* Limit on the retired bytes queued for the next RCU grace period; one flush may overshoot it. Above it, publishing
 * stalls and names stay dirty, because memory use would grow until the stalled worker resumes. Workers are normally
 * online for microseconds. At 10,000 changes per second to lists of 250 members, the limit covers a three-second
 * stall. */
#define PUBLISH_RETIRED_MAX ((size_t)64 << 20)
/* Returns the monotonic time since which PUBLISH_RETIRED_MAX has stalled publishing, or 0 if it is not stalled. */
uint64_t publish_stalled_since_ms(const struct publisher *p);
/* Returns when publish_flush must run next even without further changes (lease clock), or UINT64_MAX. */
uint64_t publish_next_ms(const struct publisher *p);
/* Returns the monotonic time of the latest DNS query for the service, rounded down to a second, or 0. Only queries that
 * were answered in a view other than VIEW_CURRENT count, so that the others do not pay for it. */
uint64_t publish_queried_ms(const struct service *s);
/* Returns the number of published services, tags and named ports. */
uint64_t publish_name_count(const struct publisher *p);
/* Returns the number of list edits plus names published since startup, a clock-independent measure of work. */
uint64_t publish_visits(const struct publisher *p);

/* Returns the normalised name of the service that is being published, or NULL. Async-signal-safe. */
const char *publish_current_service(const struct publisher *p);
/* Keeps a service out of DNS: its names get SERVFAIL unless a static name hides them. Call it at most once for a
 * normalised name, before the first effect and before the workers start. */
void publish_withhold(struct publisher *p, const char *folded);
bool publish_is_withheld(const struct publisher *p, const char *folded);
/* Publishes a withheld service at once. Call it after publish_configure, and not between the effects of a step. */
void publish_release(struct publisher *p, const char *folded);

/* How the queries for one service are distributed among regions; see nameserver/answer/db/spillover.h. */
struct publish_shares {
    size_t n;         /* Number of regions. The arrays are indexed by region number - 1. */
    bool is_regional; /* False if no instance has a region, so that all clients get all instances. */
    /* Weight per region: currently healthy; registered and healthy now or earlier; and the normal (baseline) weight.
     * Instances without a region are divided equally among all regions. */
    uint64_t served[SPILLOVER_REGIONS_MAX], present[SPILLOVER_REGIONS_MAX], expected[SPILLOVER_REGIONS_MAX];
    uint8_t shares[SPILLOVER_REGIONS_MAX * SPILLOVER_REGIONS_MAX]; /* The output of spillover_plan. */
};
/* Computes the service's current shares. Costs up to O(instances). */
void publish_shares(struct publisher *p, const struct service *s, struct publish_shares *out);
/* Returns the name of the instance's region, or NULL if it is in no configured region. */
const char *publish_region_of(const struct publisher *p, const struct instance *i);
/* Returns the name of the region with this zero-based index, or NULL if there is none. */
const char *publish_region_name(const struct publisher *p, size_t region);
#define SPILLOVER_REPORT_MS 10000
typedef void publish_spillover_fn(void *arg, const struct service *s, size_t region, const struct publish_shares *now);
/* Sets the callback that publish_flush calls when a region starts or stops spilling over for a service. The call is
 * delayed by SPILLOVER_REPORT_MS so that it shows the full extent of a failure, and is skipped if the change has
 * reverted by then. */
void publish_on_spillover(struct publisher *p, publish_spillover_fn *callback, void *arg);
/* Returns true if other regions serve some of the service's clients in a region, which is a zero-based index. */
bool publish_has_spillover(const struct service *s, size_t region);
/* Returns the number of services that spill over from a region, which is a zero-based index. */
uint64_t publish_spillover_count(const struct publisher *p, size_t region);

/* Publishes NAME.node.DOMAIN for each listed node; call it again when the list changes. Borrows the list. */
void publish_nodes(struct publisher *p, const struct node_list *nodes);

/* Arguments of publish_pick. */
struct pick_request {
    const char *service, *tag, *port; /* `tag` and `port` are optional and may be NULL. */
    const uint8_t *client;            /* Client address for region selection; client_len is 4, 16, or 0 if unknown. */
    size_t client_len;
};
/* The result of publish_pick. */
struct publish_pick {
    const struct instance *instance;
    const struct region_address *address; /* Address for the client's region, or NULL to use the default. */
    unsigned resolved_index;              /* Which of the addresses of its host name to use, as in address_set_text. */
    uint16_t port;
};
/* Selects one instance for the PICK command, with the same load balancing as DNS, and advances the name's rotation if
 * it uses one. Returns 0, or ERR_NOTFOUND with the reason in `e` if the service is unknown or no instance is
 * eligible. */
int publish_pick(struct publisher *p, const struct pick_request *rq, struct publish_pick *out,
                 struct err *e) MUST_CHECK;

/* The service or instances that a DNS name refers to. Used to explain a response to the operator. */
struct publish_lookup {
    const struct service *service;    /* NULL if the name belongs to no service; it may still be a static name. */
    const char *label;                /* The tag, instance id or port name that selects instances, or "". */
    bool is_id;                       /* The name is an exact or stated ID, which resolves whatever the health. */
    bool is_peers;                    /* The name returns all its instances, whatever their state. */
    bool is_all;                      /* The name starts with "all.", so it includes standby instances. */
    bool is_combination;              /* It does not exist, but joins two tags, IDs or port names that do. */
    bool is_balanced;                 /* Load balancing may omit addresses from its responses, in some region. */
    bool is_local, is_static;         /* The name is in a local domain; static zone data defines it alone. */
    bool is_remote;                   /* The name is in the subdomain of another cluster. */
    bool has_supplement;              /* The zone file has records at the name that replace only their own types. */
    bool has_static_srv;              /* SRV is one of those types. */
    bool is_host;                     /* The name or reverse name of a host, which counts as static. */
    bool is_service_static;           /* Static zone data defines SERVICE.DOMAIN or *.SERVICE.DOMAIN. */
    bool may_be_covered;              /* Its domain has wildcards, delegations or DNAME records. */
    char service_label[DNS_NAME_MAX]; /* The name's normalised service, registered or not, or "". */
    const struct pub_name *name;      /* For publish/; NULL for an exact ID. */
    const struct instance *only;      /* This and `at` are the private iterator state of publish_lookup_next. */
    struct member_cursor at;
};
/* Describes what a lower-case name refers to, if anything. The result is valid until the next registry change. */
void publish_lookup(struct publisher *p, const struct dns_name *name, struct publish_lookup *out);
/* Makes the result that of a name whose service is not registered. */
void publish_lookup_drop_service(struct publish_lookup *lookup);
/* Returns the next instance of the name, served or not, or NULL after the last one. */
const struct instance *publish_lookup_next(struct publish_lookup *lookup);
/* Returns why the name does or does not have an instance that publish_lookup_next has returned. */
enum served_reason publish_lookup_reason(const struct publisher *p, const struct publish_lookup *name,
                                         const struct instance *i);

/* What a name has of one instance. */
struct publish_membership {
    bool is_published; /* False if the service is hidden, or if an instance ID takes precedence over the tag. */
    enum served_reason reason;
    unsigned records; /* The enum listed_record flags, for a client without a region and before any load balancing. */
};
/* Describes the instance in one of its listed names. `label` is the listed_label of `name`. */
struct publish_membership publish_listed(const struct publisher *p, const struct instance *i, size_t name,
                                         const char *label);
/* Describes the instance in the name of one of its tags, or in the service's if `tag` is NULL or has no name. It does
 * not matter whether the name is hidden from DNS, and is_published is not set. */
struct publish_membership publish_tagged(const struct publisher *p, const struct instance *i, const char *tag);
/* Returns true if a host has the name of a tag or an ID of the service, which happens only to the service `node`. */
bool publish_is_name_of_host(const struct publisher *p, const struct service *s, const char *label);
/* Returns STATED_NAME_OWN, STATED_NAME_SHARED, or NULL if no name of a stated ID has the instance. */
const char *publish_stated_name(const struct publisher *p, const struct instance *i);
registry_names_fn publish_has_chosen; /* Its `arg` is the publisher. */

/* Turns a lower-case name in this cluster's own subdomain, such as web.dc1.DOMAIN, into web.DOMAIN. Returns false, and
 * changes nothing, for any other name. */
bool publish_strip_own_subdomain(const struct publisher *p, struct dns_name *name);
/* Returns true if `host` is SERVICE.DOMAIN for one of the local domains, in any spelling. */
bool publish_is_service_name(const struct publisher *p, const char *host, const char *service);
/* Returns the apex of the i-th local domain, or NULL if `i` is out of range. */
const struct dns_name *publish_domain_at(const struct publisher *p, size_t i);
/* Appends the first local domain to a relative name. Returns false, and changes nothing, if it does not fit. */
bool publish_append_domain(const struct publisher *p, struct dns_name *name);
/* Appends one page of a domain's static records as lines "OWNER TTL IN TYPE RDATA", with tabs between these. `*cursor`
 * is 0 for the first page and after the last, and is valid while publish_zone_version stays the same. Returns 0, or
 * ERR_NOTFOUND if the lower-case `apex` is not a local domain. */
int publish_static_text(const struct publisher *p, const struct dns_name *apex, size_t *cursor,
                        struct buf *out) MUST_CHECK;

extern const struct metric_table publish_metrics, region_metrics;
/* Reports the publishing and region metrics. `mono_ms` is the current monotonic time. */
void publish_collect(const struct publisher *p, uint64_t mono_ms, struct metric_sink *sink);

#endif
