/* The registry of services, instances, leases, states and revisions, implemented as a step function:
 *
 *     event + now  ->  registry_step  ->  effects
 *
 * It uses no clock, socket, file or thread. The caller (the control thread or a test) submits events, executes the
 * effects in order, and submits their results as further events. Times are on the lease clock (base/clock.h).
 *
 * A write, from request to reply:
 *
 *     EVENT_REGISTER ──► validate ──► EFFECT_PERSIST(op, ticket)
 *                                         │  the store commits in order, or fails
 *     EVENT_STORE(update) ──► apply, revision ──► EFFECT_CHANGE (publish, check, notify) ──► EFFECT_REPLY
 *
 * A write becomes visible only after it commits. Writes to one instance are queued and take effect in request order. A
 * failed commit changes nothing, and the reply is ERR_UNAVAILABLE. In standalone mode, lease expiry and health changes
 * apply even if the store fails: an expired instance is no longer served, except in protection mode (protection.c), and
 * its delete is retried every second.
 *
 * In a cluster (is_shared), the registry is one of several replicas; see docs/design/lease-protocol.md.
 * - One node owns each instance, tracks its lease and runs its checks. Other nodes proxy renewals to the owner
 *   (STORE_PROXY), or take ownership if it is unreachable.
 * - Writes from other nodes arrive as UPDATE_REPLICATED and apply immediately. A conflicting request is restarted.
 * - Every change, including an expiry, must commit before it takes effect. EVENT_OVERLAY is the exception.
 * - Between UPDATE_PAUSED and UPDATE_RESUMED, requests are rejected and leases do not expire. Afterwards, every lease
 *   lasts for at least half its duration.
 * - The owner expires an instance lease_slack_ms + lease/1000 after the acknowledged deadline.
 * - An instance is reported as unknown only after STORE_SYNC.
 *
 * A renewal is O(1): it moves the deadline without touching the store or the timer. Each EVENT_TIME processes at most
 * `expiry_slice` deadlines, and registry_next_ms reports whether more are due. */
#ifndef REGISTRY_REGISTRY_H
#define REGISTRY_REGISTRY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "base/map.h"
#include "base/metrics.h"
#include "base/wheel.h"
#include "dns/name.h"
#include "registry/check.h"
#include "registry/store.h"
#include "spec/spec.h"

enum instance_state {
    STATE_NONE, /* Not registered. Callers see this only as the old or new state of a change. */
    STATE_STARTING,
    STATE_PASSING,
    STATE_WARNING,
    STATE_CRITICAL,
    STATE_DRAINING,
    STATE_MAINTENANCE, /* The host is drained. This state is never stored. */
    /* Excluded from DNS by flap suppression. */
    STATE_HELD,
    /* The lease has expired, but the instance is retained for protection mode or its delete has failed. */
    STATE_LOST,
};
const char *instance_state_name(enum instance_state s); /* Returns a name such as "starting". */
/* Returns whether instances in this state are normally included in DNS responses. */
static inline bool instance_state_is_served(enum instance_state s)
{
    return s == STATE_PASSING || s == STATE_WARNING;
}

/* Which addresses an A or AAAA response has. */
enum answer_mode {
    ANSWER_AUTO,     /* All that fit of the lowest priority value, or ANSWER_BALANCED if their weights are unequal. */
    ANSWER_ALL,      /* Those of every priority. TC is set if they do not fit. */
    ANSWER_ONE,      /* One, of any priority. */
    ANSWER_BALANCED, /* Those of the lowest priority value that keep the shares (answer/db/balance.h). */
};
extern const char *const answer_mode_names[]; /* Indexed by the enum, and terminated by NULL. */

enum answer_order { ORDER_ROTATE, ORDER_RANDOM, ORDER_FIXED };
enum on_empty { ON_EMPTY_NODATA, ON_EMPTY_NXDOMAIN, ON_EMPTY_ALL };

/* The response policy of a service comes from the [dns] options, overridden by its [service NAME] section. */
#define FAILOVER_MAX 4

struct service_policy {
    uint32_t ttl_s;
    uint16_t max_answers;       /* Addresses per response, or 0 for the default of the answer mode. */
    uint16_t protect_threshold; /* Protection mode starts below this percentage of healthy instances; 0 disables it. */
    enum answer_mode answer;
    enum answer_order order;
    enum on_empty on_empty;
    uint32_t protect_time_ms;       /* Time limit for protection mode and for retaining expired instances. */
    const struct check_spec *check; /* Default check for instances that define none, or NULL. */
    /* Clusters to query in order if no local instance is available, as forward_route.number. A 0 ends the list. */
    uint8_t failover[FAILOVER_MAX];
};

struct registry_options {
    uint32_t lease_default_ms, lease_min_ms, lease_max_ms, session_grace_ms;
    bool allow_permanent;
    uint32_t max_services, max_instances; /* max_instances applies per service. */
    struct spec_limits limits;
    uint32_t expiry_slice;          /* Maximum number of timers processed per step. */
    const struct dns_name *domains; /* Local domains (borrowed). Instance host names must be outside them. */
    size_t n_domains;
    bool is_shared;          /* The store is shared by a cluster. Cannot change on reload. */
    uint32_t lease_slack_ms; /* In a cluster, extra time before the owning node expires a lease. */
    uint32_t flap_changes;   /* Health changes allowed per flap_window_ms before suppression; 0 disables it. */
    uint32_t flap_window_ms, flap_hold_ms, flap_hold_max_ms;
};

struct registry;

/* The health check state of an instance. */
struct instance_checks {
    const struct check_spec *specs; /* `n` checks, from the instance spec or the service's default. */
    struct instance_spec *owner;    /* Contains `specs`. Take a reference to use them after the next step. */
    /* Generation number, renewed whenever the checks change and never reused. Probe results from another epoch are
     * dropped. After CHANGE_POLICY, compare it for every instance of the service. */
    uint32_t epoch;
    uint16_t n;                   /* Number of checks; 0 if they have been removed. */
    uint8_t n_suppressions;       /* Recent flap suppressions. Each doubles the duration of the next. */
    uint64_t flap_ms;             /* Lease clock time at which the leaky bucket of health changes will be empty. */
    uint64_t suppressed_until_ms; /* End of the latest flap suppression on the lease clock, or 0. */
    uint64_t movable_ms;          /* In a cluster, the end of the hold-down after a takeover, on the lease clock. */
    uint64_t renew_by_ms;         /* When RENEW_TIMEOUT ends on the lease clock; 0 unless it is running. */
    uint32_t renew_timeout_ms;
    bool is_overdue; /* RENEW_TIMEOUT has ended, which makes the instance critical. */
    void *health;    /* Private to the probe scheduler, which clears it when the instance is removed. */
    struct check_state states[];
};

#define CHECKS_REASON_MAX 160
/* Formats the worst health check and its output as one line, or an overdue renewal, or else "". Accepts NULL. Returns
 * `out`. */
char *checks_reason(const struct instance_checks *checks, char out[CHECKS_REASON_MAX]);

/* The public part of an instance, embedded in struct entry (registry/private.h). It is read-only outside the registry,
 * and pointers to it are valid until the next step. */
struct instance {
    struct map_node node; /* In registry->instances, keyed by service and normalized ID. */
    struct service *service;
    struct instance_spec *spec; /* NULL before the first registration commits, and after removal. */
    /* Lease expiry including slack, or UINT64_MAX if permanent. After DEREGISTER with HOLD, the end of the block. */
    uint64_t deadline_ms;
    struct instance_checks *checks; /* May be NULL if there are no checks or another node runs them. */
    /* The node that owns the lease, or NULL for this node. With a remote owner, deadline_ms is UINT64_MAX. */
    struct owner *owner;
    void *publish;                    /* Private to the publisher, which clears it when the instance is removed. */
    struct list link;                 /* In service->ordered while registered. */
    uint64_t registered_ms;           /* Time of the first registration, on the lease clock. */
    uint64_t revision;                /* Revision of the last change or, in a cluster, the last write. */
    uint64_t order : 48;              /* Registration sequence number, increasing along service->ordered. */
    enum instance_state state : 4;    /* STATE_NONE while not registered */
    enum instance_state overlaid : 4; /* The stored state under an overlay or a host drain, otherwise STATE_NONE. */
    bool is_draining : 1, is_host_drained : 1, has_override : 1;
    bool has_passed : 1;    /* Has been healthy since it was registered or last in STATE_STARTING. */
    bool is_failed : 1;     /* Was served until its checks failed or its lease expired. */
    bool is_unresolved : 1; /* Not served, because this node has no address for its host name. */
};

static inline uint16_t instance_n_checks(const struct instance *i) /* Counts the health checks in i->checks. */
{
    return i->checks != NULL ? i->checks->n : 0;
}

static inline bool instance_is_overdue(const struct instance *i) /* Known only to the node that owns the instance. */
{
    return i->checks != NULL && i->checks->is_overdue;
}

static inline enum instance_state instance_stored_state(const struct instance *i) /* Disregards the overlay. */
{
    return i->overlaid != STATE_NONE ? i->overlaid : i->state;
}
static inline enum instance_state instance_own_state(const struct instance *i) /* Disregards a host drain. */
{
    return i->state == STATE_MAINTENANCE ? instance_stored_state(i) : i->state;
}
const char *instance_drain_reason(const struct instance *i); /* NULL unless its host is drained. */
/* These return the values in effect: an operator's override, or else what the instance registered. */
uint16_t instance_override(const struct instance *i, const char *key, uint16_t registered);
static inline uint16_t instance_weight(const struct instance *i)
{
    return i->has_override ? instance_override(i, "weight", i->spec->weight) : i->spec->weight;
}
static inline uint16_t instance_priority(const struct instance *i)
{
    return i->has_override ? instance_override(i, "priority", i->spec->priority) : i->spec->priority;
}
/* For an instance with local checks: the state that they indicate, and whether another node may take them over. */
enum instance_state instance_checked_state(struct instance *i, uint64_t now_ms);
bool instance_is_movable(struct instance *i, uint64_t now_ms);
/* Lists the check tags that the local checks indicate, like spec_check_tags. Returns `out`. */
char *instance_checked_tags(const struct instance *i, char out[CHECK_TAGS_SIZE]);

struct service {
    struct map_node node; /* In registry->services, keyed by normalized name. */
    const char *name;     /* Spelled as it was first registered or configured. */
    const char *folded;
    struct list ordered; /* Registered instances, in order of first registration. */
    uint32_t n_registered, n_served;
    uint32_t by_state[STATE_LOST + 1]; /* Number of registered instances in each state. */
    uint32_t n_failed;                 /* Number of instances with is_failed set, for protection mode. */
    uint32_t n_leaving;                /* Healthy instances whose pending write will take them out of DNS. */
    struct service_policy policy;
    bool is_configured;     /* Has a [service NAME] section, so it exists even without instances. */
    bool is_hidden;         /* Not in DNS, because the name contains a dot or a zone file defines it. */
    bool is_internal;       /* OVERRIDE_SERVICE, which iterators and registry_counts omit. */
    bool is_protected;      /* In protection mode, which also serves failed instances. */
    uint32_t check_changes; /* Increases when the status or output of a check changes, even without a revision. */
    uint64_t revision;      /* Revision of the latest change to any of its instances. */
    void *publish;          /* Private to the publisher. */
};

/* Returns the answer mode in effect: an operator's override, or else that of the policy. */
enum answer_mode service_answer_mode(const struct service *s);

/* Returns whether the instance is passing or warning and has an address. */
static inline bool instance_is_healthy(const struct instance *i)
{
    return instance_state_is_served(i->state) && !i->is_unresolved;
}
/* Returns whether the instance is included in DNS responses, either as healthy or through protection mode. */
static inline bool instance_is_served(const struct instance *i)
{
    return instance_is_healthy(i) || (i->is_failed && i->service->is_protected);
}
/* Returns the number of the service's instances that are included in DNS responses. */
static inline uint32_t service_served_count(const struct service *s)
{
    return s->n_served + (s->is_protected ? s->n_failed : 0);
}
/* Returns whether a few seconds of this kind of failure may take the instance out of DNS. Refused connections may,
 * unless nothing else could serve the name. Other failures may only if half of the service remains, because overload or
 * a network fault can cause them at every instance. */
bool instance_may_fail_fast(const struct instance *i, enum failure_kind kind);
/* Returns whether the instance's local checks or RENEW_TIMEOUT indicate a failure only because instance_may_fail_fast
 * allowed it. If so, sets *kind to the argument that decides whether it still does. */
bool instance_has_failed_fast(const struct instance *i, uint64_t now_ms, enum failure_kind *kind);
/* Returns whether lease expiry leaves the instance in STATE_LOST, for protection mode, instead of removing it. */
static inline bool instance_is_retained(const struct instance *i)
{
    return i->service->policy.protect_threshold > 0 && i->has_passed && !i->is_draining && !i->is_host_drained;
}
/* Returns when the instance is removed unless renewed: lease expiry plus any retention, or UINT64_MAX for never. */
static inline uint64_t instance_end_ms(const struct instance *i)
{
    bool is_longer = i->deadline_ms != UINT64_MAX && instance_is_retained(i);
    return i->deadline_ms + (is_longer ? i->service->policy.protect_time_ms : 0);
}
/* Returns when the instance's flap suppression or lost state times out, or UINT64_MAX if it has no such timeout. */
uint64_t instance_state_end_ms(const struct instance *i);
/* Returns when the service's protection mode times out, or UINT64_MAX if it is not active. */
uint64_t service_protection_end_ms(const struct service *s);

/* ── events ── */

enum event_type {
    EVENT_REGISTER,
    EVENT_RENEW,
    EVENT_DEREGISTER,
    EVENT_DRAIN,
    EVENT_REPORT,
    EVENT_OVERRIDE,       /* Submit EVENT_SYNC first. Without `id` it is for a service; without `service`, a host. */
    EVENT_PROBE_RESULT,   /* A health probe has finished. */
    EVENT_SESSION_CLOSED, /* A client connection has closed. */
    EVENT_SYNC,           /* Requests a reply once this node has applied all earlier commits of the cluster. */
    EVENT_STORE,          /* An update from the store. Updates must be submitted in order. */
    EVENT_TIME,           /* Processes the timers that are due. */
    EVENT_OVERLAY,        /* Overrides an instance's state on this node, until the next write of the instance. */
    EVENT_STAND_IN,       /* Starts or stops running the checks of an instance that another node owns. */
    EVENT_RESOLVED,       /* New addresses for an instance's host name. Resubmit after ERR_NOMEM. */
};

struct event {
    enum event_type type;
    uint64_t request;         /* Request ID that is echoed in EFFECT_REPLY, or 0 for no reply. */
    const char *service, *id; /* Unvalidated names from the client. */
    const char *actor;        /* See ACTOR_MAX. */
    bool is_proxied;          /* RENEW or REPORT from another node; ERR_MOVED unless this node owns the lease. */
    union {
        struct {
            struct instance_spec *spec; /* borrowed; the registry takes its own reference */
            uint64_t session;           /* ID of the connection to bind the lease to (SESSION), or 0. */
            bool is_imported;           /* Sent by the etcd importer, which alone may set META_ETCD_KEY. */
            bool no_takeover;           /* ERR_MOVED if the ID has another ServiceID, or another node and endpoint. */
            /* The spec that `spec` was derived from (borrowed), or NULL. ERR_NOLEASE if it is no longer current. */
            struct instance_spec *base;
        } reg;
        struct {
            uint64_t hash;
        } renew; /* `hash` is the lookup hash cached by registry_prefetch, or 0. */
        struct {
            uint64_t hold_ms;
        } deregister;
        struct {
            bool off;
        } drain;
        struct {
            enum check_status status;
            const char *note;
            const char *check; /* A CheckID or a number from 1, or NULL for all TTL checks. */
        } report;              /* note may be NULL */
        struct {
            uint16_t check; /* Index into the instance's checks. */
            uint32_t epoch; /* Value of instance_checks.epoch when the probe started. */
            enum check_status status;
            const char *output;   /* May be NULL. Truncated to CHECK_OUTPUT_MAX. */
            uint32_t duration_ms; /* From the start of the probe until this event is submitted. */
            bool is_unconfirmed;  /* See struct check_state. */
        } probe;
        struct override_request {
            const char *weight, *priority, *answer, *reason; /* Unvalidated. NULL keeps the earlier override. */
            bool is_off;
        } override;
        enum instance_state overlay;
        bool stands_in;
        struct {
            uint64_t session;
        } closed;
        const struct host_addresses *resolved; /* The registry makes a copy. */
        const struct store_update *update;     /* If its revision is 0, the registry assigns one. */
    } u;
};

/* Returns the input of check_step for an EVENT_PROBE_RESULT of the instance. */
struct check_result instance_probe_result(const struct instance *i, const struct event *ev);

/* ── effects ── */

enum effect_type {
    EFFECT_REPLY,
    EFFECT_PERSIST,
    EFFECT_CHANGE,
    EFFECT_LEASE,
    /* Cluster only: some changes were not reported individually, so watchers must resynchronize. */
    EFFECT_GAP,
};

enum change_kind {
    CHANGE_REGISTERED,
    CHANGE_REPLACED,
    CHANGE_STATE,
    CHANGE_DEREGISTERED,
    CHANGE_EXPIRED,
    CHANGE_REMOVED,            /* A check was critical for longer than its `remove=` option allows. */
    CHANGE_POLICY,             /* The service's options or is_hidden changed. */
    CHANGE_PROTECTION_STARTED, /* The service entered protection mode. */
    CHANGE_PROTECTION_ENDED,   /* The service left protection mode. */
    CHANGE_RESOLVED,           /* The host name has new addresses. Sets is_quiet and keeps the revision. */
    CHANGE_TAGS,               /* The check tags have changed, and possibly the state as well. */
};
const char *change_kind_name(enum change_kind k); /* Returns a name such as "registered". */

struct effect {
    enum effect_type type;
    union {
        struct {
            uint64_t request;
            int code; /* 0 or ERR_* */
            uint64_t revision;
            uint32_t lease_ms;          /* For REGISTER and RENEW: the lease duration, or 0 if permanent. */
            uint32_t safe_s;            /* For DRAIN: seconds until the instance can safely stop. */
            bool removed;               /* For DEREGISTER: the instance existed. */
            struct instance_spec *spec; /* For REGISTER: the spec, valid until the next step unless referenced. */
            const char *text;           /* Error message if code != 0, valid until effects_clear or effects_fini. */
        } reply;
        struct store_op persist; /* Its pointers are valid only until the next step. */
        struct {
            enum change_kind kind;
            struct service *service;
            /* NULL for a change to a whole service. If `is_removed` is set, the next step frees the instance. */
            struct instance *instance;
            /* Either may be NULL. Take a reference to use a spec after the next step. */
            struct instance_spec *old_spec, *new_spec;
            const char *reason; /* Check failure reported by the remote node that owns the instance, or NULL. */
            const char *actor;  /* See ACTOR_MAX. Valid until the next step. */
            enum instance_state old_state, new_state;
            uint64_t revision;
            /* Not reported to watchers, for example an ownership change or a change that EFFECT_GAP covers. */
            bool is_quiet;
            bool is_removed; /* The instance is no longer registered. */
            /* The service no longer exists, and the publisher must clear service->publish. The next step frees the
             * struct, unless an ID blocked by HOLD keeps it alive for possible reuse. */
            bool is_service_removed;
        } change;
        struct {
            struct instance *instance;
            uint64_t old_deadline_ms;
        } lease; /* EFFECT_LEASE: the instance's deadline has moved. */
        struct {
            uint64_t revision;
        } gap; /* EFFECT_GAP: changes after this revision are reported individually again. */
    } u;
};

/* Describes the health of the instance in an EFFECT_CHANGE: its worst check and that check's output, or the node that
 * reported the state. Returns `out`, which is empty if there is no such check. */
char *effect_health_reason(const struct effect *change, char out[CHECKS_REASON_MAX]);

struct effect_texts;

/* A reusable vector to which the registry appends its effects. */
struct effects {
    struct effect *items; /* owned */
    size_t n, cap;
    struct effect_texts *texts; /* Owned list of blocks that hold error messages, newest first. */
};
void effects_init(struct effects *x);
void effects_clear(struct effects *x); /* Empties the vector but keeps its memory, which effects_fini frees. */
void effects_fini(struct effects *x);
/* Frees message blocks that the caller detached from a vector (by setting `texts` to NULL) to extend their lifetime. */
void effect_texts_free(struct effect_texts *t);

/* ── the registry ── */

/* Creates an empty registry, or returns ERR_NOMEM. `policy` applies to services without a configuration section.
 * Revisions continue from `first_revision` (Unix time in microseconds for the memory store). `key` seeds name
 * hashing. */
int registry_new(const struct registry_options *o, const struct service_policy *policy, uint64_t first_revision,
                 uint64_t key, uint64_t now_ms, struct registry **out) MUST_CHECK;
/* Frees the registry, including pending operations. Accepts NULL. */
void registry_free(struct registry *r);
/* Sets a function that can reject a new or changed EVENT_REGISTER with checks by returning ERR_BADARG. */
typedef int registry_verify_fn(void *arg, const struct event *ev, struct err *e);
void registry_set_verifier(struct registry *r, registry_verify_fn *fn, void *arg);

/* Processes one event and appends its effects to `out`, which the caller clears. Each event with a nonzero request ID
 * gets exactly one EFFECT_REPLY; an invalid request gets an error reply and does not fail the step.
 *
 * Returns 0, or ERR_NOMEM without changes or effects. The caller must then reply to a request itself, and must resubmit
 * EVENT_STORE, EVENT_TIME and EVENT_SESSION_CLOSED later. */
int registry_step(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;

/* Prefetches the instances for a batch of renewals that the caller is about to submit. A large registry does not fit in
 * the CPU cache, and this lets the cache misses overlap. */
void registry_prefetch(const struct registry *r, struct event *renewals, size_t n);

/* Returns the lease clock time of the next EVENT_TIME, which may be in the past, or UINT64_MAX if there is none. */
uint64_t registry_next_ms(const struct registry *r);
/* Returns the revision of the latest change. */
uint64_t registry_revision(const struct registry *r);

/* Restores a stored record before the first step, without advancing the revision. An instance gets a full lease. It
 * keeps a passing or warning state if the server's downtime was shorter than its lease (lease_default_ms if permanent);
 * otherwise its checks start over. A re-registration block resumes, capped at lease_max_ms. Returns ERR_BADARG for an
 * invalid name, an empty record or a duplicate ID, or ERR_NOMEM. */
int registry_restore(struct registry *r, const struct store_record *rec, uint64_t now_ms,
                     struct effects *out) MUST_CHECK;

/* Restores the saved health of a static instance, by the rules of registry_restore. Call it at startup after loading
 * the service files. Returns ERR_NOTFOUND if no file defines the instance, or ERR_NOMEM. */
int registry_restore_health(struct registry *r, const struct store_record *rec, uint64_t now_ms,
                            struct effects *out) MUST_CHECK;

/* Calls `each` with the operations that would copy the registry into an empty store, for use by registry_restore and
 * registry_restore_health. Stops at the first nonzero result and returns it. */
int registry_save(const struct registry *r, uint64_t now_ms, int (*each)(const struct store_op *op, void *arg),
                  void *arg) MUST_CHECK;
/* Returns the remaining lease time to hand to a new process, or UINT64_MAX if permanent. It is at least
 * session_grace_ms, so that clients have time to reconnect. */
uint64_t registry_remaining_ms(const struct registry *r, struct instance *i, uint64_t now_ms);
/* Shortens a restored lease to at most `left_ms`. Ignores unknown instances. Returns 0 or ERR_NOMEM. */
int registry_shorten(struct registry *r, const char *service, const char *id, uint64_t left_ms, uint64_t now_ms,
                     struct effects *out) MUST_CHECK;
/* Returns true if no store operation is in flight. */
bool registry_is_idle(const struct registry *r);

/* A [service NAME] section of the configuration. */
struct service_section {
    const char *name;
    struct service_policy policy;
};
/* Applies the configuration at startup or on reload, and appends CHANGE_POLICY for each affected service. Services
 * without a section use `defaults`. On ERR_BADARG (an invalid name) or ERR_NOMEM, nothing changes. */
int registry_configure(struct registry *r, const struct registry_options *o, const struct service_policy *defaults,
                       const struct service_section *sections, size_t n_sections, uint64_t now_ms,
                       struct effects *out) MUST_CHECK;
/* Replaces the set of names reserved by zone files, relative to the domain ("ns", "id.web", "_http._tcp.web"). REGISTER
 * rejects these names, and existing services that match are hidden (CHANGE_POLICY). Returns 0 or ERR_NOMEM. */
int registry_reserve(struct registry *r, const char *const *names, size_t n, uint64_t now_ms,
                     struct effects *out) MUST_CHECK;

/* Add and remove static instances, which a service file or an imported etcd key defines. They are permanent, are not
 * stored, and ignore `remove=`. REGISTER and DEREGISTER of their ID fail with ERR_BADARG, except that a REGISTER that
 * differs only in its lease is a renewal. An existing registration of the ID is first deleted from the store.
 *
 * registry_add_static requires a spec without a lease and replaces any earlier definition, which remains on ERR_BADARG
 * or ERR_LIMIT. After ERR_NOMEM, retry the call; the change may also complete later without one. registry_remove_static
 * succeeds even if there is no such instance. */
int registry_add_static(struct registry *r, const char *service, struct instance_spec *spec, const char *file,
                        uint64_t now_ms, struct effects *out, struct err *e) MUST_CHECK;
int registry_remove_static(struct registry *r, const char *service, const char *id, uint64_t now_ms,
                           struct effects *out) MUST_CHECK;
/* While many definitions change in steps, any of them may be about to be removed. A REGISTER of a static instance then
 * fails with ERR_UNAVAILABLE, because accepting it as a renewal could lose it. */
void registry_set_changing_static(struct registry *r, bool is_changing);
/* Returns the resolved addresses of the instance's host name, valid until the next step, or NULL if there are none. */
const struct host_addresses *registry_addresses(const struct registry *r, const struct instance *i);
/* Returns the file that defines a static instance, or NULL if a client registered the instance. */
const char *registry_file(const struct registry *r, const struct instance *i);

/* An instance imported from etcd has this prefix and its key in place of a file name: "etcd:/svc/web/a". */
#define IMPORT_ORIGIN "etcd:"
enum origin_kind { ORIGIN_FILE, ORIGIN_ETCD };
/* Returns the file name or prefixed key that defines an instance, or NULL if the instance is unknown or has another
 * kind of origin. The string is valid until the registry changes. */
const char *registry_origin(const struct registry *r, const char *service, const char *id, enum origin_kind kind);

/* Lookups ignore case and treat '_' as '-'. They return NULL for an unknown service or an unregistered instance. */
struct service *registry_service(const struct registry *r, const char *name);
struct instance *registry_instance(const struct service *s, const char *id);
struct instance *registry_find(const struct registry *r, const char *service, const char *id);
/* Iterates over services in order of creation: pass NULL for the first; returns NULL after the last. */
struct service *registry_each(const struct registry *r, const struct service *after);

/* An iterator that stays valid while the registry changes. Each item that existed at the start and has not been removed
 * is returned once, before any newer items. The caller owns the cursor, must not move it, and must call
 * registry_walk_end before freeing the registry. */
struct registry_cursor {
    struct registry *registry;
    struct list *service;  /* Node of the service returned last, or the list head. */
    struct list *instance; /* Position in that service's instance list, or NULL to return no more of them. */
    struct list link;
    bool includes_internal; /* The caller may set this after registry_walk. */
};
/* Opens a cursor before the first service or, if `s` is not NULL, before the first instance of `s`. */
void registry_walk(struct registry *r, struct service *s, struct registry_cursor *c);
struct service *registry_walk_service(struct registry_cursor *c); /* Returns the next service, or NULL. */
/* Returns the next instance of the current service, or NULL. */
struct instance *registry_walk_instance(struct registry_cursor *c);
void registry_walk_skip(struct registry_cursor *c); /* Skips the remaining instances of the current service. */
/* Opens `to` at the position of `from`. The caller must close both cursors. */
void registry_walk_copy(struct registry_cursor *to, const struct registry_cursor *from);
/* Closes the cursor. */
void registry_walk_end(struct registry_cursor *c);

struct registry_counts {
    uint64_t services, instances, served;
    uint64_t by_state[STATE_LOST + 1];
    uint64_t registers, renews, deregisters, expiries, state_changes, store_failures, suppressions;
    uint64_t protections, protections_started; /* Services now in protection mode, and activations since startup. */
};
void registry_counts(const struct registry *r, struct registry_counts *out);

extern const struct metric_table registry_metrics; /* Pass a struct registry as the values to metrics_emit. */

#endif
