/* The registry: services, instances, leases, states and revisions, as a pure step function on virtual time.
 *
 *     event + now  ->  registry_step  ->  effects
 *
 * No clock, socket, file or thread in here. The caller (the control thread, or a test on virtual time) feeds events,
 * carries out the effects in their order and feeds completions back as events.
 *
 * A write, from request to reply:
 *
 *     EVENT_REGISTER ──► validate ──► EFFECT_PERSIST(op, ticket)
 *                                         │  the store commits, in order, or fails
 *     EVENT_STORE(news) ──► apply, revision ──► EFFECT_CHANGE (publish, check, notify) ──► EFFECT_REPLY
 *
 * Nothing is visible before it is committed. While an instance has an op on its way (it is "busy"), later writes for
 * the same instance wait in its queue, so that the order of the requests is the order of the effects. A failed commit
 * changes nothing and replies ERR_UNAVAILABLE. Two kinds of op cannot be refused by a store: the end of a lease and a
 * change of state; they are applied whatever the store says (an expired instance is not served while its delete is
 * retried once a second, unless its service has a guard and that is on: guard.c).
 *
 * With a store that several nodes share (is_shared) this registry is one of many copies. Each instance has one owner,
 * the node that keeps its lease and runs its checks. A renewal for one of another owner is passed on to that node
 * (STORE_PASS); if it cannot be reached this one makes itself the owner first. What others write comes as NEWS_COPIED
 * and takes effect at once; a request whose write was overtaken by it is decided again, from what is there then.
 * Nothing takes effect that is not committed, the end of a lease included; between NEWS_PAUSED and NEWS_RESUMED nothing
 * is promised and nothing ends, and after it each lease lasts half its time at least. An owner lets an instance go
 * lease_slack_ms and a thousandth of its lease later than it promised. "No such instance" is said only after
 * STORE_SYNC.
 *
 * Renewal is O(1) and touches no store: it moves the deadline; the wheel entry is moved lazily when it fires.
 * Expiry is time-boxed: registry_step(EVENT_TIME) works off at most `expiry_slice` deadlines and reports by
 * registry_next_ms that more are due. */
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
#include "registry/description.h"
#include "registry/store.h"

enum instance_state {
    STATE_NONE, /* not registered; only as `old` or `new` of a change */
    STATE_STARTING,
    STATE_PASSING,
    STATE_WARNING,
    STATE_CRITICAL,
    STATE_DRAINING,
    STATE_MAINTENANCE,
    STATE_HELD,
    STATE_LOST,
};
const char *instance_state_name(enum instance_state s); /* "starting", ... "none" */
/* Served in DNS: passing and warning, nothing else. */
static inline bool instance_state_is_served(enum instance_state s)
{
    return s == STATE_PASSING || s == STATE_WARNING;
}

enum answer_mode { ANSWER_FEW, ANSWER_ALL, ANSWER_ONE };
enum answer_order { ORDER_ROTATE, ORDER_RANDOM, ORDER_FIXED };
enum on_empty { ON_EMPTY_NODATA, ON_EMPTY_NXDOMAIN, ON_EMPTY_ALL };

/* How a service is answered: the [dns] options, overridden by its [service NAME] section. */
#define FAILOVER_MAX 4

struct service_policy {
    uint32_t ttl_s;
    uint16_t max_answers;
    uint16_t protect_threshold; /* percent: below this share of passing instances the guard begins; 0: there is none */
    enum answer_mode answer;
    enum answer_order order;
    enum on_empty on_empty;
    uint32_t protect_time_ms;       /* how long the guard lasts, and keeps a lost instance */
    const struct check_spec *check; /* for each instance that brings none of its own; NULL: none */
    /* Other clusters that are asked, in this order, for what nobody here can serve: forward_route.number; 0: no
     * more. */
    uint8_t failover[FAILOVER_MAX];
};

struct registry_options {
    uint32_t lease_default_ms, lease_min_ms, lease_max_ms, session_grace_ms;
    bool allow_permanent;
    uint32_t max_services, max_instances; /* of a service */
    struct description_limits limits;
    uint32_t expiry_slice;          /* deadlines worked off per step at most */
    const struct dns_name *domains; /* this server's own; borrowed. No host of an instance may be below them */
    size_t n_domains;
    bool is_shared;          /* the store is; never changes */
    uint32_t lease_slack_ms; /* of a shared one: see above */
    uint32_t flap_changes;   /* in flap_window_ms; one more and the instance is held. 0: nobody is */
    uint32_t flap_window_ms, flap_hold_ms, flap_hold_max_ms;
};

struct registry;

/* The checks of an instance that has some. */
struct instance_checks {
    const struct check_spec *specs; /* n of them: the description's, or the service's own */
    struct description *owner;      /* what specs is part of: reference it to use a spec beyond the next step */
    /* another number whenever the checks are other ones, never reused: results of another epoch are dropped. After
     * CHANGE_POLICY compare it for each instance of the service */
    uint32_t epoch;
    uint16_t n;             /* 0: it has none any more */
    uint8_t n_holds;        /* not yet forgotten: each doubles the next one */
    uint64_t flap_ms;       /* lease clock: when all changes between served and critical will be forgotten */
    uint64_t held_until_ms; /* lease clock: end of the latest hold; 0: there was none */
    void *health;           /* of health/scheduler, set by it; cleared before EFFECT_CHANGE `gone` returns */
    struct check_state states[];
};

#define CHECKS_WHY_MAX 160
/* The worst check and what it has said, in one line; "" if there is none, or no checks (NULL). Returns out. */
char *checks_why(const struct instance_checks *checks, char out[CHECKS_WHY_MAX]);

/* Read-only outside registry/. Valid until the next step. Each is the head of a larger block (registry/private.h) that
 * also holds the op on its way, waiting requests, timer and session. */
struct instance {
    struct map_node node; /* in the registry's map, by service and folded id */
    struct service *service;
    struct description *desc; /* NULL while only reserved (first commit on its way), held by HOLD, or gone */
    /* end of the lease and its slack, lease clock; UINT64_MAX: permanent. While held: end of the hold */
    uint64_t deadline_ms;
    struct instance_checks *checks; /* NULL: none, or its owner has them */
    struct owner *owner;            /* NULL: this node; else its deadline is not known here, and UINT64_MAX */
    void *publish;                  /* of publish/publish, set by it, cleared before EFFECT_CHANGE `gone` returns */
    struct list link;               /* in service->ordered, in order of first registration; only while registered */
    uint64_t registered_ms;         /* lease clock, first registration */
    uint64_t revision;              /* of its last change; in a shared registry that of its last write */
    uint64_t order : 48;            /* grows along service->ordered */
    enum instance_state state : 8;  /* STATE_NONE while not registered */
    bool is_draining : 1;
    bool has_passed : 1;    /* was served, and did not start anew since */
    bool is_failed : 1;     /* it would still be served, had its checks not failed or its lease not ended */
    bool is_unresolved : 1; /* nobody here knows yet what its host name stands for: not served */
};

static inline uint16_t instance_n_checks(const struct instance *i)
{
    return i->checks != NULL ? i->checks->n : 0;
}

struct service {
    struct map_node node; /* by folded name */
    const char *name;     /* as first registered or configured */
    const char *folded;
    struct list ordered; /* registered instances */
    uint32_t n_registered, n_served;
    uint32_t by_state[STATE_LOST + 1]; /* of the registered ones */
    uint32_t n_failed;                 /* is_failed: what the guard counts against the served ones */
    struct service_policy policy;
    bool is_configured; /* has a [service NAME] section: exists without instances */
    bool is_hidden;     /* a static name of the same name wins */
    bool is_guarded;    /* the guard is on: failed instances are served, too */
    uint64_t revision;  /* of the last change of any of its instances */
    void *publish;      /* of publish/publish */
};

/* Is it served for what its state is? */
static inline bool instance_passes(const struct instance *i)
{
    return instance_state_is_served(i->state) && !i->is_unresolved;
}
/* Is it in the answers of its service? */
static inline bool instance_is_served(const struct instance *i)
{
    return instance_passes(i) || (i->is_failed && i->service->is_guarded);
}
/* How many of its instances are in its answers. */
static inline uint32_t service_in_answers(const struct service *s)
{
    return s->n_served + (s->is_guarded ? s->n_failed : 0);
}
/* Does it become lost when its lease ends, rather than be removed? */
static inline bool instance_is_kept(const struct instance *i)
{
    return i->service->policy.protect_threshold > 0 && i->has_passed && !i->is_draining;
}
/* When it is removed if nobody renews: the end of its lease, and for how long it is kept then. UINT64_MAX: never. */
static inline uint64_t instance_end_ms(const struct instance *i)
{
    bool is_longer = i->deadline_ms != UINT64_MAX && instance_is_kept(i);
    return i->deadline_ms + (is_longer ? i->service->policy.protect_time_ms : 0);
}
/* When its state ends by itself, if it is held or lost; UINT64_MAX: it does not. */
uint64_t instance_state_end_ms(const struct instance *i);
/* When the guard ends, even if nobody comes back; UINT64_MAX: it is off. */
uint64_t service_guard_end_ms(const struct service *s);

/* ── events ── */

enum event_type {
    EVENT_REGISTER,
    EVENT_RENEW,
    EVENT_DEREGISTER,
    EVENT_DRAIN,
    EVENT_REPORT,
    EVENT_PROBE_RESULT,   /* from the prober */
    EVENT_SESSION_CLOSED, /* a connection ended */
    EVENT_SYNC,           /* answered when all that was committed before, by anybody, is known here */
    EVENT_STORE,          /* news of the store, in its order */
    EVENT_TIME,           /* deadlines */
    EVENT_RESOLVED,       /* what the host name of an instance stands for; fed again after ERR_NOMEM */
};

struct event {
    enum event_type type;
    uint64_t request;         /* comes back in EFFECT_REPLY; 0: no reply wanted */
    const char *service, *id; /* as given; validated here */
    bool is_passed;           /* RENEW, REPORT: another node asks; ERR_MOVED if this one is not the owner */
    union {
        struct {
            struct description *desc; /* borrowed; the registry takes its own reference */
            uint64_t session;         /* connection that owns it (SESSION), 0: none */
            bool is_imported;         /* for a key in etcd: only then the metadata may name one (META_ETCD_KEY) */
            bool spares_others;       /* ERR_MOVED if another node has this id at another address or port */
        } reg;
        struct {
            uint64_t hash;
        } renew; /* 0, or what registry_look_ahead has left there */
        struct {
            uint64_t hold_ms;
        } deregister;
        struct {
            bool off;
        } drain;
        struct {
            enum check_status status;
            const char *note;
        } report; /* note may be NULL */
        struct {
            uint16_t check; /* index */
            uint32_t epoch; /* instance->probe_epoch when the probe started */
            enum check_status status;
            const char *output; /* may be NULL; cut to CHECK_OUTPUT_MAX */
        } probe;
        struct {
            uint64_t session;
        } closed;
        const struct host_addresses *resolved; /* copied */
        const struct store_news *news;         /* revision 0: the registry numbers the change */
    } u;
};

/* ── effects ── */

enum effect_type {
    EFFECT_REPLY,
    EFFECT_PERSIST,
    EFFECT_CHANGE,
    EFFECT_LEASE,
    /* of a shared registry: much has changed that was not told one by one; who follows the changes starts over */
    EFFECT_GAP,
};

enum change_kind {
    CHANGE_REGISTERED,
    CHANGE_REPLACED,
    CHANGE_STATE,
    CHANGE_DEREGISTERED,
    CHANGE_EXPIRED,
    CHANGE_REMOVED,     /* critical for `remove` */
    CHANGE_POLICY,      /* the service's options changed, or it was hidden or shown; no instance */
    CHANGE_GUARD_BEGAN, /* of the service; no instance */
    CHANGE_GUARD_ENDED, /* likewise */
    CHANGE_RESOLVED,    /* its host name stands for other addresses; quiet, and of no revision */
};
const char *change_kind_name(enum change_kind k); /* "registered", "replaced", ... */

struct effect {
    enum effect_type type;
    union {
        struct {
            uint64_t request;
            int code; /* 0 or ERR_* */
            uint64_t revision;
            uint32_t lease_ms;        /* REGISTER, RENEW; 0: permanent */
            uint32_t safe_s;          /* DRAIN: seconds until it is safe to stop */
            bool removed;             /* DEREGISTER: there was one */
            struct description *desc; /* REGISTER: what is registered; valid until the next step, or reference it */
            const char *text;         /* if code != 0: why; kept by the vector until effects_clear or effects_fini */
        } reply;
        struct store_op persist; /* pointers valid until the next step: the store copies or references */
        struct {
            enum change_kind kind;
            struct service *service;
            /* NULL for CHANGE_POLICY and CHANGE_GUARD_*; when `gone` it is freed by the next step */
            struct instance *instance;
            struct description *old_desc, *new_desc; /* NULL: none; valid until the next step, or reference it */
            const char *why; /* what another node's checks have said; NULL: unknown, or they are here */
            enum instance_state old_state, new_state;
            uint64_t revision;
            /* nothing that anybody who follows the changes is told: another owner, or part of what EFFECT_GAP stands
             * for */
            bool is_quiet;
            bool gone; /* the instance is no longer registered */
            /* and the service no longer exists: freed by the next step, or later (a hold keeps its memory, and it may
             * come back): clear service->publish */
            bool service_gone;
        } change;
        struct {
            struct instance *instance;
            uint64_t old_deadline_ms;
        } lease; /* the deadline moved */
        struct {
            uint64_t revision;
        } gap; /* from which on all is told again */
    } u;
};

/* Describes the health of the instance in an EFFECT_CHANGE: its worst check and that check's output, or the node that
 * reported the state. Returns `out`, which is empty if there is no such check. */
char *effect_health_reason(const struct effect *change, char out[CHECKS_WHY_MAX]);

struct effect_texts;

/* A reused vector; the registry appends. */
struct effects {
    struct effect *items; /* owned */
    size_t n, cap;
    struct effect_texts *texts; /* owned: blocks with the texts of replies that are errors, the newest first */
};
void effects_init(struct effects *x);
void effects_clear(struct effects *x); /* keeps the memory */
void effects_fini(struct effects *x);
/* Frees texts that were taken out of a vector (its `texts` set to NULL), to outlive what is appended meanwhile. */
void effect_texts_free(struct effect_texts *t);

/* ── the registry ── */

/* `first_revision`: where revisions go on (wall-clock microseconds for the memory store). `key`: for hashing names.
 * `policy` holds the defaults for services without a section. */
int registry_new(const struct registry_options *o, const struct service_policy *policy, uint64_t first_revision,
                 uint64_t key, uint64_t now_ms, struct registry **out) MUST_CHECK;
void registry_free(struct registry *r);

/* The heart. Appends effects to `out` (which the caller empties between calls by effects_clear). Returns 0, or
 * ERR_NOMEM with nothing changed and no effect appended (a request among them is answered by the caller). EVENT_STORE,
 * EVENT_TIME and EVENT_SESSION_CLOSED that met ERR_NOMEM must be fed again later: nothing is lost. Bad requests are not
 * errors of the step: they are an EFFECT_REPLY with a code. Every request other than 0 gets exactly one reply. */
int registry_step(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;

/* A hint: these renewals are fed next, one after the other. A million instances are in no cache; the memory of all n is
 * asked for at once, so that the steps do not wait for it one by one. */
void registry_look_ahead(const struct registry *r, struct event *renewals, size_t n);

/* When EVENT_TIME is due next, lease clock; now or earlier when more is due; UINT64_MAX when nothing is armed. */
uint64_t registry_next_ms(const struct registry *r);
uint64_t registry_revision(const struct registry *r);

/* Takes back what a store holds, before the first step: an instance as if registered now, with a full lease. It starts
 * as served if it was passing or warning and nobody was away for longer than its lease (lease_default_ms if it is
 * permanent), until its checks say otherwise; else from `starting`. A held id is held for what is left, at most
 * lease_max_ms. No revision grows. ERR_BADARG: a bad name, a hold of nothing, or an id that is there already. */
int registry_restore(struct registry *r, const struct store_record *rec, uint64_t now_ms,
                     struct effects *out) MUST_CHECK;

/* After the files were placed at start: what a note of the store says of one of their instances. It goes on as
 * registry_restore would have had it. ERR_NOTFOUND: no file defines it. ERR_NOMEM. */
int registry_presume(struct registry *r, const struct store_record *note, uint64_t now_ms,
                     struct effects *out) MUST_CHECK;

/* The other way round: the ops that make an empty store hold what is here, as registry_restore and registry_presume
 * take it back. `each` returns 0 or an error that ends the walk and is returned. */
int registry_save(const struct registry *r, uint64_t now_ms, int (*each)(const struct store_op *op, void *arg),
                  void *arg) MUST_CHECK;
/* What is left of a lease for whoever goes on with it, and in any case the time that clients get to connect again.
 * UINT64_MAX: it is permanent. */
uint64_t registry_left_ms(const struct registry *r, struct instance *i, uint64_t now_ms);
/* This is left of a restored lease. Nothing if less is, or if it is not registered. ERR_NOMEM. */
int registry_shorten(struct registry *r, const char *service, const char *id, uint64_t left_ms, uint64_t now_ms,
                     struct effects *out) MUST_CHECK;
/* No op is on its way to the store. */
bool registry_is_settled(const struct registry *r);

/* Configuration, at start and on reload. Appends CHANGE_POLICY for services that it touches. `sections` are all
 * [service NAME] sections; services that lost theirs fall back to `defaults`. */
struct service_section {
    const char *name;
    struct service_policy policy;
};
int registry_configure(struct registry *r, const struct registry_options *o, const struct service_policy *defaults,
                       const struct service_section *sections, size_t n_sections, uint64_t now_ms,
                       struct effects *out) MUST_CHECK;
/* Static names as dotted labels relative to the domain ("ns", "id.web", "_http._tcp.web"), replacing the former set.
 * REGISTER of an equal service or instance name is refused; services that are there are hidden (CHANGE_POLICY). */
int registry_reserve(struct registry *r, const char *const *names, size_t n, uint64_t now_ms,
                     struct effects *out) MUST_CHECK;

/* Instances that files define, or keys of others in etcd: permanent, not in the store, and nobody but the file takes
 * them away. While one does, REGISTER and DEREGISTER of its id are ERR_BADARG (a REGISTER that says the same but for
 * its lease is a renewal) and `remove=` means nothing. A registration of that id before is replaced for good: it leaves
 * the store first.
 *
 * registry_place takes descriptions without a lease, and replaces what a file said before of the id. ERR_BADARG,
 * ERR_LIMIT: it cannot be, and what a file said before holds. ERR_NOMEM: call again, or it may be done later.
 * registry_unplace: 0 also if there is none. */
int registry_place(struct registry *r, const char *service, struct description *desc, const char *file, uint64_t now_ms,
                   struct effects *out, struct err *e) MUST_CHECK;
int registry_unplace(struct registry *r, const char *service, const char *id, uint64_t now_ms,
                     struct effects *out) MUST_CHECK;
/* What its host name stands for; NULL: it has none, or nobody here knows yet. Valid until the next step. */
const struct host_addresses *registry_addresses(const struct registry *r, const struct instance *i);
const char *registry_file(const struct registry *r, const struct instance *i); /* NULL: registered by somebody */

/* An instance imported from etcd has this prefix and its key in place of a file name: "etcd:/svc/web/a". */
#define IMPORT_ORIGIN "etcd:"
enum origin_kind { ORIGIN_FILE, ORIGIN_ETCD };
/* Returns the file name or prefixed key that defines an instance, or NULL if the instance is unknown or has another
 * kind of origin. The string is valid until the registry changes. */
const char *registry_origin(const struct registry *r, const char *service, const char *id, enum origin_kind kind);

/* Reading. Names in any case and with '_' or '-'. */
struct service *registry_service(const struct registry *r, const char *name);
struct instance *registry_instance(const struct service *s, const char *id); /* registered ones only */
struct instance *registry_find(const struct registry *r, const char *service, const char *id); /* both in one */
/* Services in the order in which they began to exist: NULL starts, NULL ends. */
struct service *registry_each(const struct registry *r, const struct service *after);

/* A walk that may pause while anything changes: each that was there at its beginning and was not removed meanwhile is
 * given once, before those that came later. The cursor is the caller's, must not move, and ends by registry_walk_end,
 * before the registry. */
struct registry_cursor {
    struct registry *registry;
    struct list *service;  /* of the one given last; before the first, and after the last is gone, a list's head */
    struct list *instance; /* likewise, of that service; NULL: it has no more */
    struct list link;
};
/* Before the first service; or at `s`, if that is not NULL, and before its first instance. */
void registry_walk(struct registry *r, struct service *s, struct registry_cursor *c);
struct service *registry_walk_service(struct registry_cursor *c);   /* the next one; NULL: no more now */
struct instance *registry_walk_instance(struct registry_cursor *c); /* the next one of that service; likewise */
void registry_walk_skip(struct registry_cursor *c);                 /* no more of its instances */
void registry_walk_end(struct registry_cursor *c);

struct registry_counts {
    uint64_t services, instances, served;
    uint64_t by_state[STATE_LOST + 1];
    uint64_t registers, renews, deregisters, expiries, state_changes, store_failures, holds;
    uint64_t guards, guards_begun; /* on now; since the start */
};
void registry_counts(const struct registry *r, struct registry_counts *out);

extern const struct metric_table registry_metrics; /* describes a struct registry */

#endif
