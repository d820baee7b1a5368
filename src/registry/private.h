/* Internal definitions of the registry.
 *
 * Each instance is embedded in a `struct entry`, which is created by the first REGISTER of its ID:
 *
 *     reserved  ──put commits──►  registered  ──delete commits──►  blocked (HOLD)  ──timeout──►  freed
 *     (spec NULL, pending)        (spec set)                       (spec NULL)
 *
 * An entry has at most one store operation in flight (`pending`). Later requests are queued in `pending->waiting` and
 * started in order. The entry's single timer fires at its earliest deadline; renewals do not move the timer. State
 * changes and removals are level-triggered: after each event, entry_reconcile compares the actual state with the
 * desired one and starts a write if they differ. */
#ifndef REGISTRY_PRIVATE_H
#define REGISTRY_PRIVATE_H

#include "base/fair.h"
#include "registry/override/override.h"

#define RETRY_MS      1000 /* Delay before a failed delete or state write is retried. */
#define START_EFFECTS 4    /* Maximum number of effects from starting one operation or reconciling one entry. */

enum op_cause {
    /* Client requests. */
    OP_REGISTER,
    OP_RENEW,
    OP_DEREGISTER,
    OP_DRAIN,
    OP_REPORT,
    /* Changes that the registry starts itself. */
    OP_EXPIRE,
    OP_REMOVE,
    OP_STATE,
    /* Changes to static (file-defined) instances. */
    OP_ADD_STATIC,
    OP_REMOVE_STATIC,
    /* Operations that occur only in a cluster. */
    OP_ADOPT,
    OP_STRAND,
    OP_SYNC,
};

/* Whether a request must wait until the local replica has all writes that other nodes committed before it. */
enum op_sync { SYNC_NONE, SYNC_NEEDED, SYNC_DONE };

/* An operation on an instance, either queued or in flight to the store. */
struct op {
    struct map_node node; /* In registry->ops, keyed by ticket, while in flight. */
    struct list link;     /* In the `waiting` list of the entry's in-flight operation, while queued. */
    struct list waiting;  /* Later operations on the same entry, queued while this one is in flight. */
    uint32_t n_waiting;
    struct entry *entry; /* NULL for OP_SYNC. */
    enum op_cause cause;
    char actor[ACTOR_MAX]; /* Empty unless a client requested the operation. */
    uint64_t request;
    enum instance_state state; /* The state to write, together with is_draining. */
    bool is_draining;
    bool is_leaving;         /* Counted in the service's n_leaving while in flight. */
    enum store_op_kind kind; /* Set when the operation is sent to the store. */
    uint64_t ticket;
    struct instance_spec *spec;     /* Reference to the spec to write (REGISTER, RENEW if lost, new check tags). */
    struct instance_checks *checks; /* Check state for `spec`, preallocated before the write is sent. */
    struct binding *binding;        /* For REGISTER with SESSION. Ownership passes to the entry on commit. */
    bool no_takeover;               /* For REGISTER: see struct event. */
    struct instance_spec *base;     /* For REGISTER: see struct event. Holds a reference. */
    uint64_t hold_ms;               /* For DEREGISTER: how long to block re-registration of the ID. */
    enum check_status status;       /* For REPORT: the reported status. */
    char *note;                     /* For REPORT: the sanitized note. Owned. */
    char *check;                    /* For REPORT: see struct event. Owned. */

    /* The remaining members are used only in a cluster. */
    bool is_proxied;   /* Another node proxied this request here. */
    uint8_t n_tries;   /* Number of times that the operation was restarted. */
    uint64_t since_ms; /* Submission time on the lease clock. */
    enum op_sync sync;
    struct owner *unreachable; /* An unreachable node from which to take over the instance, or NULL. */
};

/* The private state of an instance. There may be millions, so rarely needed data is allocated separately. */
struct entry {
    struct instance pub; /* Must be the first member. */
    struct wheel_entry timer;
    struct op *pending;          /* The operation in flight, or NULL. Owned. */
    struct binding *binding;     /* Link to the client session, or NULL. Owned. */
    uint64_t retry_ms : 58;      /* Earliest lease clock time to retry a failed write, or 0. */
    bool is_shortened : 1;       /* The lease was shortened because its session closed. */
    bool is_delete_in_doubt : 1; /* This node sent a delete that may have committed or still could. */
    bool is_unsaved : 1;         /* Writing the current state to the store failed. */
    bool is_static : 1;          /* Defined by a file; the registration is not in the store. */
    bool is_static_dirty : 1;    /* A change to the static definition has yet to be applied. */
    bool is_override_dirty : 1;  /* overrides_apply has work here. The service and the registry repeat the flag. */
    char folded[];               /* Instance ID, normalized by label_fold. */
};

/* The definition of a static instance, and the file that it comes from. */
struct static_def {
    struct map_node node; /* In registry->static_defs, keyed by entry. */
    struct entry *entry;
    struct instance_spec *spec; /* Holds a reference. */
    char file[];
};

struct service_entry {
    struct service pub; /* Must be the first member. */
    const struct registry *registry;
    struct list link;   /* In the registry->order list. */
    uint32_t n_entries; /* Includes pending registrations and IDs blocked by HOLD. */
    bool is_override_dirty;
    bool is_answer_dirty; /* The override of the answer mode has changed, and overrides_apply must report that. */
    struct instance_spec *check_owner; /* The block that contains policy.check, or NULL. */
    struct protection *protection;     /* Owned. NULL if policy.protect_threshold is 0. */
    struct fair_share *share;          /* Of the token that created the service, or NULL. */
    uint64_t old_ttl_until_ms;         /* Until then, caches may hold records with a longer, pre-reload TTL. */
    char names[];                      /* The original name, followed by the normalized name if it differs. */
};

/* The protection mode state of a service (protection.c). */
struct protection {
    struct wheel_entry timer; /* Armed in registry->protections while protection is active. */
    struct service_entry *service;
    uint64_t began_ms;     /* Start of the current protection period, on the lease clock. */
    uint64_t used_ms;      /* Part of the protect_time budget that earlier periods have consumed. */
    uint64_t recovered_ms; /* Lease clock time at which the healthy ratio last returned to the threshold. */
    bool is_low;           /* The ratio of healthy instances is below protect_threshold. */
};

/* A client connection that registered instances with SESSION. It is freed with its last binding. */
struct session {
    struct map_node node; /* In registry->sessions while the connection is open. */
    struct list link;     /* In registry->closing after the close, until all its leases are shortened. */
    struct list bindings; /* Bindings of registered instances. */
    uint64_t id;
    uint64_t expiry_ms; /* Once closed, the lease clock time at which its instances expire. */
    size_t n_bindings;  /* Includes the bindings of pending operations. */
    bool is_closed;
};

/* Binds an instance to a session. It is allocated with the request, so that applying the commit cannot fail. */
struct binding {
    struct list link; /* In session->bindings once the registration has committed. */
    struct session *session;
    struct entry *entry;
};

struct reserved_name {
    struct map_node node;
    char folded[];
};

struct registry {
    struct registry_options options;
    struct service_policy defaults;
    struct instance_spec *default_check; /* The block that contains defaults.check. */
    uint64_t key, revision, next_ticket, last_order;
    uint32_t next_epoch;
    struct map services, instances, ops, sessions, reserved;
    uint64_t reserved_digest;         /* Lets a reload with the same names skip the services. */
    struct map static_defs, resolved; /* Initialized on first use. */
    bool is_changing_static;          /* See registry_set_changing_static. */
    struct list order;                /* All services, in order of creation. */
    struct list closing;              /* Closed sessions whose leases have yet to be shortened. */
    struct list cursors;              /* All open cursors. */
    struct wheel wheel;               /* Entry timers. */
    struct wheel protections;         /* Timeouts of the services in protection mode. */
    struct fair_queue shares;         /* One share per token; its references count the token's services. */
    registry_verify_fn *verify;       /* May be NULL. */
    void *verify_arg;
    struct registry_counts counts, internal_counts;
    bool is_override_dirty;
    uint32_t n_overrides, n_dirty_hosts;
    struct override_host dirty_host;         /* The last host whose drain has changed. */
    struct list dead_entries, dead_services; /* Freed by the next step, as effects may point to them. */
    struct instance_spec *dead_spec;         /* The one spec that this step replaced or removed, or NULL. */
    struct effect discarded_reply;           /* Scratch space for replies that the caller did not request. */

    /* The remaining members are used only in a cluster. */
    bool is_paused; /* The replica may be stale, so requests are rejected and timers are suspended. */
    bool has_gap;   /* Replicated writes arrived out of revision order; see EFFECT_GAP. */
    uint64_t stored_revision, overlay_revision; /* Latest revision from the store, and latest one issued locally. */
    uint64_t resumed_ms;                        /* Lease clock time at which the last pause ended, or 0. */
};

static inline struct entry *entry_of(struct instance *i)
{
    return CONTAINER_OF(i, struct entry, pub);
}
static inline struct service_entry *service_of(const struct entry *e)
{
    return CONTAINER_OF(e->pub.service, struct service_entry, pub);
}
static inline bool entry_is_registered(const struct entry *e)
{
    return e->pub.spec != NULL;
}
static inline bool entry_has_waiting(const struct entry *e)
{
    return e->pending != NULL && e->pending->n_waiting > 0;
}
/* Returns whether an unregistered entry still has a record (left by HOLD) in the cluster store. The entry must then
 * stay, because the next write of this ID needs the record's revision. */
static inline bool entry_has_tombstone(const struct entry *e)
{
    return e->pub.spec == NULL && e->pub.revision != 0 && service_of(e)->registry->options.is_shared;
}
static inline bool service_exists(const struct service *s)
{
    return s->n_registered > 0 || s->is_configured;
}

/* Frees the removed objects that effects of the previous step could point to. */
void registry_free_dead(struct registry *r);
/* Creates and submits the operation for a request that targets an existing instance. `e` is NULL if it was not found.
 * The caller must have reserved space for an error reply. Returns 0 or ERR_NOMEM. */
int request_submit(struct registry *r, const struct event *ev, enum op_cause cause, struct entry *e, uint64_t now_ms,
                   struct effects *out) MUST_CHECK;
/* Replies to a request for an unknown instance: success for DEREGISTER, otherwise an error. */
void reply_not_found(struct registry *r, const struct event *ev, struct effects *out);

/* Reserves space for `more` effects, of which up to `replies` may be error replies, or returns ERR_NOMEM. The following
 * functions append to reserved space and cannot fail. */
int effects_reserve(struct effects *x, size_t more, size_t replies) MUST_CHECK;
/* Attributes the changes from index `from` on to `actor`, unless it is empty. Uses space reserved with a reply. */
void effects_set_actor(struct effects *x, size_t from, const char *actor);
struct effect *effects_add(struct effects *x, enum effect_type type);
/* Appends a success reply with the current revision. The caller sets any command-specific fields. */
struct effect *reply_ok(struct registry *r, struct effects *x, uint64_t request);
/* These two append an error reply with a copy of the message. */
void reply_error(struct registry *r, struct effects *x, uint64_t request, int code, const char *fmt, ...)
    PRINTF_LIKE(5, 6);
void reply_err(struct registry *r, struct effects *x, uint64_t request, const struct err *e);
/* Appends EFFECT_LEASE if the entry's deadline differs from the old one. */
void lease_changed(struct effects *x, struct entry *e, uint64_t old_deadline_ms);

/* ── services.c: lookup, creation and removal of services and entries ── */
#define FOLDED_MAX 64 /* Buffer size for a normalized service name or instance ID. */
/* Normalizes `name` into `out` with label_fold. Returns its length, or 0 if it is too long. */
size_t fold_name(const char *name, char out[FOLDED_MAX]);
/* Finds a service, even one that clients cannot see because it has no registered instances. Returns NULL if absent. */
struct service_entry *service_find(const struct registry *r, const char *name);
/* Adds a service with a valid, unused name. Returns 0 or ERR_NOMEM. */
int service_create(struct registry *r, const char *name, struct service_entry **out) MUST_CHECK;
/* Unlinks a service that has no entries and no configuration section. The next step calls service_free. */
void service_discard_if_unused(struct registry *r, struct service_entry *s);
void service_free(struct service_entry *s);
/* Finds an entry, registered or not. Returns NULL if absent. */
struct entry *entry_find(const struct service_entry *s, const char *id);
/* Like entry_find, but by service name. `hash` is the result of entry_hash, or 0 to compute it. */
struct entry *entry_lookup(const struct registry *r, const char *service, const char *id, uint64_t hash);
/* Returns the lookup hash of an instance, or 0 if either name is empty or too long. */
uint64_t entry_hash(const struct registry *r, const char *service, const char *id);
/* Prefetches the rest of an entry whose map node is already in the CPU cache. */
void entry_prefetch(const struct registry *r, uint64_t hash);
/* Adds an unregistered entry with a valid, unused ID. Returns 0 or ERR_NOMEM. */
int entry_create(struct registry *r, struct service_entry *s, const char *id, struct entry **out) MUST_CHECK;
/* Creates an entry and, if needed, its service, ignoring the limits. Returns 0, ERR_BADARG or ERR_NOMEM. */
int entry_create_unlimited(struct registry *r, const char *service, const char *id, struct entry **out) MUST_CHECK;
/* Unlinks an unregistered entry. The next step calls entry_free. */
void entry_discard(struct registry *r, struct entry *e);
/* Discards an entry that was created for a request that then failed, unless it is otherwise in use. */
void entry_discard_if_unused(struct registry *r, struct entry *e);
void entry_free(struct entry *e);
/* These two setters also update the counters of the service and the registry. */
void entry_set_state(struct registry *r, struct entry *e, enum instance_state state);
void entry_set_unresolved(struct registry *r, struct entry *e, bool is_unresolved);
/* Returns whether registry_reserve reserved the name "id.service", or "service" if `id` is NULL. Ignores case. */
bool is_reserved(const struct registry *r, const char *service, const char *id);
/* Hashes a normalized name with the registry's key. */
uint64_t name_hash(const struct registry *r, const char *folded, size_t len);
/* Moves a service that has just become visible to the end of the iteration order. */
void service_move_to_end(struct registry *r, struct service_entry *s);

/* Moves all cursors off a service or instance list node. Must be called before the node is unlinked. */
void cursors_step_back(struct registry *r, const struct list *node);

/* Allocates an operation, which the caller owns. Returns 0 or ERR_NOMEM. */
int op_new(enum op_cause cause, struct entry *e, const struct event *request, struct op **out) MUST_CHECK;
void op_free(struct registry *r, struct op *op); /* Also frees the operations queued behind it. Accepts NULL. */
/* Makes `op` the pending operation of its entry, and appends the EFFECT_PERSIST that sends it to the store. */
void op_persist(struct registry *r, struct op *op, enum store_op_kind kind, struct effects *out);
/* Assigns a ticket to `op` and appends an EFFECT_PERSIST without instance data. `op` need not have an entry. */
struct effect *op_send(struct registry *r, struct op *op, enum store_op_kind kind, struct effects *out);
/* Sends a state change to the store, or applies it immediately for a static instance. Takes ownership of `op`. */
void op_write_state(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out);
/* Starts `op`, or queues it behind the pending one. On ERR_NOMEM nothing changes and the caller still owns `op`. */
int op_submit(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Handles the store's result for an in-flight operation. On ERR_NOMEM nothing changes. */
int op_complete(struct registry *r, const struct store_update *update, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Applies a committed write to the registry, or handles its failure. */
void op_apply(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
              struct effects *out);
/* Stops tracking an in-flight operation, so that any later result from the store is ignored. */
void op_untrack(struct registry *r, struct op *op);
/* Restarts a request ahead of those queued behind it, and reconciles the entry. An internal operation, such as an
 * expiry, is dropped instead, and reconciliation decides whether it is still needed. */
void op_restart(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out);
/* Increments the revision, or raises it to `from_store` if that is higher. Does nothing in a cluster. */
void revision_advance(struct registry *r, uint64_t from_store);
/* Stamps the entry and its service with the current revision, and appends an EFFECT_CHANGE. */
struct effect *change_add(struct registry *r, struct effects *out, struct entry *e, enum change_kind kind,
                          enum instance_state old_state);
/* Brings an entry up to date: starts the requests queued behind `spare`, starts any change that is due, and rearms the
 * timer or discards the entry. `spare` is a finished operation to reuse or free, or NULL. The caller reserves the
 * effects. On ERR_NOMEM the timer is due immediately, to retry the remaining work. */
int entry_reconcile(struct registry *r, struct entry *e, struct op *spare, uint64_t now_ms, struct effects *out);

/* Each of these starts one kind of request and takes ownership of `op`: it sends it to the store, or replies and frees
 * it. On ERR_NOMEM nothing changes. */
int register_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
int renew_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
int deregister_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
int drain_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
int report_apply(const struct op *op, uint64_t now_ms) MUST_CHECK; /* Updates only the local TTL checks, if any. */
int report_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;

/* Each of these handles the commit or failure of one kind of write. They cannot fail. */
void put_apply(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
               struct effects *out);
void delete_apply(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
                  struct effects *out);
void state_apply(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
                 struct effects *out);

/* Handles EVENT_REGISTER. Like all event handlers, it follows the contract of registry_step. */
int register_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Finds or creates the service and the entry. Returns 0, ERR_LIMIT or ERR_NOMEM. */
int entry_find_or_create(struct registry *r, const char *service, const struct instance_spec *spec, struct entry **out,
                         struct err *x) MUST_CHECK;
/* Returns ERR_BADARG if a name is reserved or the host name is in a local domain. */
int check_name_conflicts(const struct registry *r, const struct entry *e, const struct instance_spec *spec,
                         struct err *x) MUST_CHECK;
/* Appends a newly registered instance to its service's list. */
void entry_append(struct registry *r, struct entry *e, uint64_t now_ms);
/* Sets an entry's spec and checks; unchanged checks keep their state. Takes ownership of `checks`. */
void entry_install(struct registry *r, struct entry *e, struct instance_spec *spec, struct instance_checks *checks,
                   uint64_t now_ms);
/* Preallocates everything that put_apply needs for op->spec. Returns 0 or ERR_NOMEM. */
int put_prepare(struct registry *r, struct op *op, uint64_t now_ms) MUST_CHECK;
/* Writes the instance to the store again, using its current spec if `op` has none. Returns 0 or ERR_NOMEM. */
int put_rewrite(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
void put_release(struct registry *r, struct op *op); /* Releases the resources from put_prepare. */

/* ── static.c: instances defined by files ── */
/* If a file defines the instance, appends an error reply and returns true. The caller reserves the effect. */
bool static_reject_write(struct registry *r, const struct op *op, struct effects *out);
/* Applies a changed static definition. Returns 1 if it made, started or deferred a change, 0 if none is due, or
 * ERR_NOMEM. May consume the reusable operation *spare. */
int static_reconcile(struct registry *r, struct entry *e, struct op **spare, uint64_t now_ms,
                     struct effects *out) MUST_CHECK;
/* Called when the store has deleted the registration that a static definition replaces. */
void static_row_deleted(struct entry *e);
/* Frees all static definitions at shutdown. */
void static_defs_free(struct registry *r);

/* ── lease.c: EVENT_RENEW, EVENT_TIME and entry timers ── */
int renew_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Returns the deadline of a lease that starts now. `is_shortened` caps it at the grace period of a closed session. */
uint64_t lease_end(const struct registry *r, struct entry *e, bool is_shortened, uint64_t now_ms);
/* Milliseconds for which a lease outlasts its acknowledged deadline (rule 4 of docs/design/lease-protocol.md). */
uint64_t lease_slack(const struct registry *r, const struct entry *e);
/* Restarts the lease, with at most one EFFECT_LEASE. Does not write to the store. */
void lease_renew(struct registry *r, struct entry *e, bool is_shortened, uint64_t now_ms, struct effects *out);
int time_event(struct registry *r, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Returns when the entry's timer must fire, or UINT64_MAX while a write is pending. entry_arm sets the timer to it. */
uint64_t entry_due_ms(const struct entry *e, uint64_t now_ms);
void entry_arm(struct registry *r, struct entry *e, uint64_t now_ms);

/* ── overdue.c: RENEW_TIMEOUT. These do nothing for an instance that has health checks or lacks the attribute. ── */
uint32_t renew_timeout_ms(const struct instance_spec *d); /* Returns 0 if the attribute is unset or has no effect. */
/* Restarts the timeout together with the lease. Returns true if it was not running, so the timer needs rearming. */
bool overdue_restart(struct entry *e, uint64_t now_ms);
/* Call one of these after overdue_restart if the lease started without a renewal. `state` is the last known state. */
void overdue_restore(struct entry *e, enum instance_state state);
void overdue_adopt(struct entry *e, enum instance_state state, const struct owner *previous);
void overdue_extend(struct entry *e, uint64_t resumed_ms); /* Grants a full timeout after a pause of the node. */
uint64_t overdue_due_ms(const struct entry *e);            /* Returns UINT64_MAX unless the timeout is running. */
void overdue_expire(struct entry *e, uint64_t now_ms);     /* Applies the timeout if it is due. */
void overdue_postpone(struct entry *e, uint64_t now_ms);   /* Revokes an ended timeout, and retries it shortly. */

/* ── session.c: instances bound to a client connection ── */
/* Allocates a binding and, if necessary, its session. Returns 0 or ERR_NOMEM. */
int binding_new(struct registry *r, uint64_t session, struct binding **out) MUST_CHECK;
void binding_free(struct registry *r, struct binding *t); /* Accepts NULL. */
static inline bool binding_is_closed(const struct binding *t)
{
    return t != NULL && t->session->is_closed;
}
/* Replaces the entry's binding and takes ownership of *t. Only unbinds if *t is NULL or its session is closed. */
void entry_bind(struct registry *r, struct entry *e, struct binding **t);
void entry_unbind(struct registry *r, struct entry *e);
/* Shortens up to `max` leases of closed sessions. Returns their number, or ERR_NOMEM if it made no progress. */
int sessions_shorten_leases(struct registry *r, uint32_t max, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Handles EVENT_SESSION_CLOSED. */
int session_closed_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;

/* ── checks.c: instance health ── */
enum instance_state check_health(const struct check_state *c); /* Maps a check's status to an instance state. */
/* Returns STATE_STARTING if a health check has no result yet, otherwise the worst state. No checks means passing. */
enum instance_state health_state(const struct instance_checks *checks);
/* Returns the state that results from the entry's health checks and flap suppression. */
enum instance_state entry_health(const struct entry *e, uint64_t now_ms);
/* Like entry_health, but also accounts for draining and lease expiry. */
enum instance_state entry_desired_state(const struct entry *e, uint64_t now_ms);
/* Revokes a fast failure if the instance is still served and its service can no longer spare it. In a cluster, other
 * nodes can remove instances between the decision and its commit. */
void checks_reconsider(struct entry *e, uint64_t now_ms);
uint64_t checks_due_ms(const struct entry *e); /* Earliest expiry of a TTL check, or UINT64_MAX. */
/* Returns when a check's `remove=` option removes the instance, or UINT64_MAX. Static instances are never removed. */
uint64_t remove_due_ms(const struct entry *e);
/* Marks TTL checks as critical if their report is overdue. On ERR_NOMEM nothing changes. */
int checks_expire(struct entry *e, uint64_t now_ms) MUST_CHECK;
/* Handles EVENT_PROBE_RESULT. */
int probe_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Initializes the state of a new check. A TTL check starts its countdown. */
void check_begin(struct check_state *c, const struct check_spec *spec, uint64_t now_ms);
/* Allocates empty state for the checks of `d`, or for the service's default check. Returns 0 or ERR_NOMEM. */
int checks_alloc(const struct instance_spec *d, struct instance_checks **out) MUST_CHECK;
/* Points `checks` to the check specs in `owner`, and takes a reference to `owner`. */
void checks_attach(struct instance_checks *checks, struct instance_spec *owner, uint32_t epoch);
/* Gives `checks` to the entry and frees its old checks. The flap suppression state is preserved. */
void checks_replace(struct entry *e, struct instance_checks *checks);
/* Removes all checks, but keeps the struct and its `health` pointer. Accepts NULL. */
void checks_clear(struct instance_checks *checks);
void checks_free(struct instance_checks *checks); /* Accepts NULL. */

/* Sets each health check to match `state` if that is passing, warning or critical, else to CHECK_NONE. Accepts NULL. */
void checks_restore(struct instance_checks *checks, enum instance_state state);

/* Unregisters an instance and appends the change. The caller sets the revision first, and any HOLD afterwards. */
void entry_unregister(struct registry *r, struct entry *e, enum change_kind kind, uint64_t now_ms, struct effects *out);
/* Returns the kind of change to report for a delete with this cause. */
enum change_kind removal_kind(enum op_cause cause);

/* ── check_tags.c: tags that follow a check. `tags` is a list separated by commas. ── */
/* Returns whether the checks of a locally owned instance call for other check tags than its spec has. */
bool check_tags_are_outdated(const struct entry *e);
/* Sets op->spec for a state write if the instance's check tags differ from `tags`. Returns 0 or ERR_NOMEM. */
int check_tags_prepare(struct registry *r, struct op *op, const char *tags) MUST_CHECK;
/* Replaces the entry's spec with one that differs only in its check tags. */
void check_tags_install(struct registry *r, struct entry *e, struct instance_spec *spec);
/* Makes the checks of `tags` passing, and resets the other tag checks. Accepts NULL for `checks`. */
void check_tags_restore(struct instance_checks *checks, const char *tags);
/* Like check_tags_restore with the entry's current tags, which then last until the checks say otherwise. */
void check_tags_resume(struct entry *e);
/* Returns the kind of change to report for a write that installs `after`. `before` may be NULL. */
enum change_kind change_kind_between(const struct instance_spec *before, const struct instance_spec *after);

/* ── proxy.c: request handling in a cluster ── */
/* Applies the cluster rules before an operation starts. Returns 1 if it took ownership of `op`, 0 if the operation
 * proceeds as in standalone mode, or ERR_NOMEM. */
int proxy_op_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Handles the cluster store's result for an operation. Returns true if it freed or restarted `op`. */
bool proxy_op_complete(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
                       struct effects *out);
/* Handles EVENT_SYNC. */
int sync_event(struct registry *r, const struct event *ev, struct effects *out) MUST_CHECK;
/* Frees the OP_SYNC operations that are still in flight at shutdown. */
void syncs_free(struct registry *r);

/* Handles EVENT_STORE in a cluster: operation results, replicated writes, orphans and pauses. */
int replica_store_event(struct registry *r, const struct store_update *update, uint64_t now_ms,
                        struct effects *out) MUST_CHECK;
int overlay_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* The results of a stand-in's checks have no effect in the registry until this node takes ownership. */
int stand_in_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Sets the node that owns the lease (NULL for this node), and updates the per-node instance counts. */
void entry_set_owner(struct entry *e, struct owner *owner);
/* Like entry_set_owner for another node, and also drops the local lease, session and checks. */
void entry_hand_over(struct registry *r, struct entry *e, struct owner *owner);
/* Call the first before applying a committed write, and the second afterwards with the index of the write's first
 * effect. Together they detect revision gaps and mark the changes that watchers must not see. */
void replica_advance_revision(struct registry *r, uint64_t revision);
void replica_finish_write(struct registry *r, struct effects *out, size_t from);
/* Extends the lease and TTL checks so that at least half of their duration remains after the node's last pause. */
void entry_extend_after_pause(struct registry *r, struct entry *e, struct effects *out);

/* Like change_add, for a change that is not stored. In a cluster, the instance keeps the revision that writes
 * compare. */
struct effect *change_add_local(struct registry *r, struct effects *out, struct entry *e, enum change_kind kind,
                                enum instance_state old);

/* ── override/override.c ── */
int override_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Applies the records to one instance. Adds up to two effects. Returns 0 or ERR_NOMEM. */
int override_refresh(struct registry *r, struct entry *e, const char *actor, uint64_t now_ms, struct effects *out);
/* Like entry_find_or_create, with the limits for overrides. */
int override_entry(struct registry *r, const struct instance_spec *record, struct entry **out, struct err *x);
/* Updates the override flags after the spec has changed from `before`, which may be NULL. Set the state afterwards. */
void override_spec_changed(struct registry *r, struct entry *e, const struct instance_spec *before);
/* Return the seconds until caches have dropped a service's records, or all records of the host that `e` drains. */
uint32_t service_safe_s(const struct service_entry *s, uint64_t now_ms);
uint32_t override_safe_s(const struct registry *r, const struct entry *e, uint64_t now_ms);

/* ── resolved.c: instances registered by host name ── */
int resolved_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Discards the resolved addresses if the entry's host name differs from that in `before`. Either spec may be NULL. */
void resolved_spec_changed(struct registry *r, struct entry *e, const struct instance_spec *before);
/* Frees all resolved addresses at shutdown. */
void resolved_free(struct registry *r);

/* Returns whether flap suppression is in effect for the entry. */
bool entry_is_suppressed(const struct entry *e, uint64_t now_ms);
/* Returns the state to write next. Counts the transition, and starts suppression if the instance is flapping. */
enum instance_state flap_next_state(struct registry *r, struct entry *e, uint64_t now_ms);

/* Allocates the protection mode state for a service; release it with free(). Returns 0 or ERR_NOMEM. */
int protection_new(struct service_entry *s, struct protection **out) MUST_CHECK;
/* Updates is_failed and the service's n_failed after the entry's state or is_draining has changed. */
void protection_count(struct entry *e);
/* Starts (only if `may_begin`) or ends protection mode after the service's counters have changed. Appends at most one
 * effect, which the caller has reserved. */
void protection_update(struct registry *r, struct service_entry *s, bool may_begin, uint64_t now_ms,
                       struct effects *out);
/* Like protection_update, but after a policy change. s->protection must be allocated if a threshold is set. */
void protection_configured(struct registry *r, struct service_entry *s, bool may_begin, uint64_t now_ms,
                           struct effects *out);
/* Ends up to `max` protection periods that have timed out. Returns their number, or ERR_NOMEM if it made no
 * progress. */
int protections_expire(struct registry *r, uint32_t max, uint64_t now_ms, struct effects *out) MUST_CHECK;

/* ── policy.c: service configuration ── */
/* Appends an EFFECT_CHANGE for a service as a whole. */
struct effect *service_changed(const struct registry *r, struct service_entry *s, enum change_kind kind,
                               struct effects *out);
/* Wraps a copy of a check in an otherwise empty instance spec, for reference counting. Returns 0 or ERR_NOMEM. */
int check_block_new(const struct check_spec *spec, struct instance_spec **out) MUST_CHECK;
void reserved_free(struct map *names); /* Frees the map and its entries. */

#endif
