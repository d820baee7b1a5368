/* Registry to answers. Fed with the registry's effects, it marks the names that a change touches; publish_flush
 * rebuilds each marked name once and swaps it in. Control thread only. What was replaced is freed by a later flush
 * (base/rcu.h); nothing here waits for a worker. */
#ifndef PUBLISH_PUBLISH_H
#define PUBLISH_PUBLISH_H

#include <stddef.h>
#include <stdint.h>

#include "answer/db/db.h"
#include "answer/db/regions.h"
#include "answer/db/spillover.h"
#include "base/metrics.h"
#include "dns/zone.h"
#include "registry/registry.h"

struct publisher;

struct publish_domain {
    struct dns_name apex;    /* folded exact */
    const struct zone *zone; /* borrowed until the next publish_configure; NULL: no zone file */
};

struct publish_options {
    const struct publish_domain *domains;
    size_t n_domains;
    uint32_t negative_ttl_s, ttl_min_s;
    uint32_t ttl_s;            /* [dns] ttl: of synthesised apex records */
    const uint8_t (*ns_v4)[4]; /* addresses of the synthesised ns.D */
    size_t n_ns_v4;
    const uint8_t (*ns_v6)[16];
    size_t n_ns_v6;
    struct answer_limits limits;
    const struct dns_name *clusters; /* folded exact: parts of the domains that other clusters have */
    size_t n_clusters;
    uint8_t failover[FAILOVER_MAX]; /* for services that nobody has heard of: service_policy.failover */
    bool has_failover;              /* some service has */
    struct regions_options regions;
};

int publisher_new(struct answers *a, const struct registry *r, struct publisher **out) MUST_CHECK;
/* After the workers have ended, before answers_free and registry_free. */
void publisher_free(struct publisher *p);
/* Domains, static records and options, at start and on reload. All or nothing; takes effect at once. Costs O(names) if
 * the domains, their records or a TTL changed, else O(static records), and the building of the names that are
 * marked. */
int publish_configure(struct publisher *p, const struct publish_options *o, uint64_t now_ms) MUST_CHECK;
/* EFFECT_CHANGE and EFFECT_LEASE; others are ignored. O(names of the instance), no building. When memory is short the
 * touched names stay marked and are built at a later flush: nothing is lost. `can_wait`: no reply tells of it, so the
 * next flush need not show it: a large answer is built again for such changes a fifth of the time at most. */
void publish_effect(struct publisher *p, const struct effect *x, bool can_wait);
/* Builds and swaps what is marked. Once per loop turn, before replies are sent. `mono_ms` is clock_mono_ms of the turn:
 * workers turn it into lease time by the difference. Returns 0, or ERR_NOMEM, or ERR_UNAVAILABLE while the answers are
 * behind: some names still serve what they served before and will be tried again at the next flush. */
int publish_flush(struct publisher *p, uint64_t now_ms, uint64_t mono_ms) MUST_CHECK;
/* Bytes that may wait for one grace period, beside the last flush before and those that wait for an earlier one. A
 * worker is online for microseconds; at 10,000 changes a second of answers of 2 kB this is three seconds of standing
 * still. What is retired beyond it would only grow until the worker goes on, so nothing more is built: names stay
 * marked. */
#define PUBLISH_RETIRED_MAX ((size_t)64 << 20)
/* Since when (clock_mono_ms of a flush) nothing is built because of that; 0: all is well. */
uint64_t publish_behind_since_ms(const struct publisher *p);
/* When publish_flush has work again without a change: lower bounds of leases to look at; UINT64_MAX: none. */
uint64_t publish_next_ms(const struct publisher *p);
/* Names, by what is kept for them. Ids count while they are hot. */
struct publish_counts {
    uint64_t names, hot; /* known; of them with answers */
    uint64_t wants;      /* taken from the workers since the start */
};
void publish_counts(const struct publisher *p, struct publish_counts *out);
/* Names built, and instances looked at for them, since the start: what changes cost, without a clock. */
uint64_t publish_visits(const struct publisher *p);

/* How clients of regions are answered when they ask for a service: see answer/db/spillover.h. */
struct publish_shares {
    size_t n;         /* regions, by their numbers less 1 */
    bool is_regional; /* false: nobody is in a region, so all clients get all instances */
    /* Weight in each region, with its part of those that are in none: in answers; registered, and in answers at some
     * time; and what is normal there. */
    uint64_t served[SPILL_REGIONS_MAX], present[SPILL_REGIONS_MAX], expected[SPILL_REGIONS_MAX];
    uint8_t shares[SPILL_REGIONS_MAX * SPILL_REGIONS_MAX]; /* as spill_plan fills them */
};
/* Whether anybody asks or not. O(instances). */
void publish_shares(struct publisher *p, const struct service *s, struct publish_shares *out);
const char *publish_region_of(const struct publisher *p, const struct instance *i); /* NULL: it is in none */
const char *publish_region_name(const struct publisher *p, size_t region);          /* NULL: there are no more */
/* Told when clients of a region have begun to be sent elsewhere for a service that they ask for, and when all of them
 * are at home again: after SPILL_TELL_MS, so that it is known how far it goes, and only if it is still so. From within
 * a flush. */
#define SPILL_TELL_MS 10000
typedef void publish_spill_hook(void *arg, const struct service *s, size_t region, const struct publish_shares *now);
void publish_on_spill(struct publisher *p, publish_spill_hook *hook, void *arg);
bool publish_is_spilling(const struct service *s, size_t region);
uint64_t publish_spilling(const struct publisher *p, size_t region); /* for how many services */

/* description_new for an instance that is registered here. If it does not say where it is, nor does its address, it is
 * where it was before, else in the region of this server. `in` may be changed. */
int publish_describe(const struct publisher *p, const char *service, struct description_input *in,
                     const struct description_limits *limits, struct description **out, struct err *e) MUST_CHECK;

/* One instance, balanced as DNS would (the PICK verb). ERR_NOTFOUND: nobody to give, the text says why. */
struct publish_wanted {
    const char *service, *tag, *port; /* the last two may be NULL */
    const uint8_t *client;            /* its address, for its region; of 4 or 16 bytes, or 0: it came by no network */
    size_t client_len;
};
struct publish_pick {
    const struct instance *instance;
    const struct region_address *address; /* how this client reaches it; NULL: at its own address */
    uint16_t port;
};
int publish_pick(struct publisher *p, const struct publish_wanted *w, struct publish_pick *out,
                 struct err *e) MUST_CHECK;

#define REVERSE_MAX 8 /* instances that the name of an address leads to */

/* What the name of a question stands for, and who may be in its answer: to tell why that is as it is. */
struct publish_whose {
    const struct instance *at_address[REVERSE_MAX]; /* if it is the name of an address; the rest is not set then */
    size_t n_at_address;
    const struct service *service; /* NULL: the name is no service's; a static record may have it */
    const char *label;             /* the tag, id or named port that it picks by; "": none */
    bool is_id;                    /* of one instance, which is answered whatever its state */
    void *name, *at;               /* of publish_whose_next */
};
/* `name` folded exactly. ERR_NOMEM. Valid until the next change. */
int publish_whose(struct publisher *p, const struct dns_name *name, struct publish_whose *out) MUST_CHECK;
const struct instance *publish_whose_next(struct publish_whose *w); /* NULL: no more */
/* The domains, by number; NULL: there are no more. In wire form. */
const struct dns_name *publish_domain_at(const struct publisher *p, size_t i);

extern const struct metric_table publish_metrics, region_metrics;
void publish_collect(const struct publisher *p, uint64_t mono_ms, struct metric_sink *sink);

#endif
