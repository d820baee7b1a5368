/* Registry creation, event dispatch, restoring from a store, and lookups.
 *
 * The event handlers are in register.c, lease.c, session.c, checks.c, state.c and removal.c, and op.c connects them to
 * the store. private.h describes the life cycle of an entry. */
#include "registry/private.h"

#include <stdlib.h>

#include "base/must.h"

/* ── creation and destruction ── */

void registry_free_dead(struct registry *r)
{
    while (!list_is_empty(&r->dead_entries)) {
        struct instance *i = CONTAINER_OF(r->dead_entries.next, struct instance, link);
        list_remove(&i->link);
        entry_free(entry_of(i));
    }
    while (!list_is_empty(&r->dead_services)) {
        struct service_entry *s = CONTAINER_OF(r->dead_services.next, struct service_entry, link);
        list_remove(&s->link);
        service_free(s);
    }
    spec_unref(r->dead_spec);
    r->dead_spec = NULL;
}

int registry_new(const struct registry_options *o, const struct service_policy *policy, uint64_t first_revision,
                 uint64_t key, uint64_t now_ms, struct registry **out)
{
    struct registry *r = calloc(1, sizeof(*r));
    if (r == NULL)
        return ERR_NOMEM;
    r->options = *o;
    r->defaults = *policy;
    r->defaults.check = NULL;
    r->revision = first_revision;
    r->is_paused = r->has_gap = o->is_shared; /* A cluster node starts paused until its replica is loaded. */
    r->key = key;
    list_init(&r->order);
    list_init(&r->closing);
    list_init(&r->cursors);
    list_init(&r->dead_entries);
    list_init(&r->dead_services);
    wheel_init(&r->wheel, now_ms);
    wheel_init(&r->protections, now_ms);
    int rc = map_init(&r->services);
    rc = rc != 0 ? rc : map_init(&r->instances);
    rc = rc != 0 ? rc : map_init(&r->ops);
    rc = rc != 0 ? rc : map_init(&r->sessions);
    rc = rc != 0 ? rc : map_init(&r->reserved);
    rc = rc != 0 ? rc : fair_init(&r->shares, 0, key);
    if (rc == 0 && policy->check != NULL)
        rc = check_block_new(policy->check, &r->default_check);
    if (rc != 0) {
        registry_free(r);
        return rc;
    }
    if (r->default_check != NULL)
        r->defaults.check = r->default_check->more->checks;
    *out = r;
    return 0;
}

static void free_entry_and_ops(struct registry *r, struct entry *e)
{
    op_free(r, e->pending);
    entry_unbind(r, e);
    entry_free(e);
}

static void free_entries(struct registry *r)
{
    if (r->instances.buckets == NULL) /* The map was never initialized. */
        return;
    MAP_FOR_EACH_SAFE (struct instance, instance, &r->instances, node)
        free_entry_and_ops(r, entry_of(instance));
}

void registry_free(struct registry *r)
{
    if (r == NULL)
        return;
    registry_free_dead(r);
    syncs_free(r);
    free_entries(r);
    while (!list_is_empty(&r->order)) {
        struct service_entry *s = CONTAINER_OF(r->order.next, struct service_entry, link);
        list_remove(&s->link);
        service_free(s);
    }
    static_defs_free(r);
    resolved_free(r);
    reserved_free(&r->reserved);
    map_fini(&r->services);
    map_fini(&r->instances);
    map_fini(&r->ops);
    map_fini(&r->sessions);
    if (r->shares.shares.buckets != NULL)
        fair_fini(&r->shares);
    spec_unref(r->default_check);
    free(r);
}

/* ── event dispatch ── */

void reply_not_found(struct registry *r, const struct event *ev, struct effects *out)
{
    struct err x;
    if (service_name_check(ev->service, &x) != 0 || instance_id_check(ev->id, &x) != 0)
        reply_err(r, out, ev->request, &x);
    else if (ev->type == EVENT_DEREGISTER)
        reply_ok(r, out, ev->request); /* Deregistering an unknown instance succeeds with removed = false. */
    else
        reply_error(r, out, ev->request, ERR_NOLEASE, "no instance \"%s\" of service \"%s\"; register again", ev->id,
                    ev->service);
}

/* Copies the request's arguments from the event to the operation. */
static int copy_arguments(struct op *op, const struct event *ev)
{
    op->is_proxied = ev->is_proxied;
    if (ev->type == EVENT_DEREGISTER)
        op->hold_ms = ev->u.deregister.hold_ms;
    else if (ev->type == EVENT_DRAIN)
        op->is_draining = !ev->u.drain.off;
    else if (ev->type == EVENT_REPORT)
        op->status = ev->u.report.status;
    if (ev->type == EVENT_REPORT && ev->u.report.check != NULL &&
        (op->check = strndup(ev->u.report.check, CHECK_ID_SIZE)) == NULL)
        return ERR_NOMEM;
    return ev->type == EVENT_REPORT ? check_output_copy(ev->u.report.note, &op->note) : 0;
}

int request_submit(struct registry *r, const struct event *ev, enum op_cause cause, struct entry *e, uint64_t now_ms,
                   struct effects *out)
{
    struct op *op = NULL;
    int rc = e == NULL && r->options.is_shared ? entry_create_unlimited(r, ev->service, ev->id, &e) : 0;
    if (e == NULL && rc != ERR_NOMEM) {
        reply_not_found(r, ev, out);
        return 0;
    }
    if (rc == 0)
        rc = op_new(cause, e, ev, &op);
    if (rc == 0)
        rc = copy_arguments(op, ev);
    if (rc == 0)
        rc = op_submit(r, op, now_ms, out);
    if (rc == 0)
        return 0;
    op_free(r, op);
    if (e != NULL)
        entry_discard_if_unused(r, e);
    return rc;
}

/* Handles DEREGISTER, DRAIN and REPORT, which modify an existing instance. */
static int write_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    static const enum op_cause causes[] = {
        [EVENT_DEREGISTER] = OP_DEREGISTER, [EVENT_DRAIN] = OP_DRAIN, [EVENT_REPORT] = OP_REPORT};
    int rc = effects_reserve(out, 1, 1);
    if (rc != 0)
        return rc;
    return request_submit(r, ev, causes[ev->type], entry_lookup(r, ev->service, ev->id, 0), now_ms, out);
}

static int dispatch(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    registry_free_dead(r);
    switch (ev->type) {
    case EVENT_REGISTER:
        return register_event(r, ev, now_ms, out);
    case EVENT_RENEW:
        return renew_event(r, ev, now_ms, out);
    case EVENT_DEREGISTER:
    case EVENT_DRAIN:
    case EVENT_REPORT:
        return write_event(r, ev, now_ms, out);
    case EVENT_OVERRIDE:
        return override_event(r, ev, now_ms, out);
    case EVENT_PROBE_RESULT:
        return probe_event(r, ev, now_ms, out);
    case EVENT_SESSION_CLOSED:
        return session_closed_event(r, ev, now_ms, out);
    case EVENT_SYNC:
        return sync_event(r, ev, out);
    case EVENT_STORE:
        return r->options.is_shared ? replica_store_event(r, ev->u.update, now_ms, out)
                                    : op_complete(r, ev->u.update, now_ms, out);
    case EVENT_TIME:
        return time_event(r, now_ms, out);
    case EVENT_OVERLAY:
        return overlay_event(r, ev, now_ms, out);
    case EVENT_STAND_IN:
        return stand_in_event(r, ev, now_ms, out);
    case EVENT_RESOLVED:
        return resolved_event(r, ev, now_ms, out);
    }
    must(!"an event type of the enum");
    return 0;
}

int registry_step(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    size_t at = out->n;
    int rc = dispatch(r, ev, now_ms, out);
    if (r->is_override_dirty && !r->has_gap && at < out->n && out->items[at].type == EFFECT_CHANGE)
        (void)overrides_apply(r, out->items[at].u.change.actor, now_ms, out); /* The core retries after ERR_NOMEM. */
    return rc;
}

/* ── restoring from a store ── */

static bool is_recent(const struct registry *r, const struct instance_spec *d, const struct store_record *rec)
{
    uint32_t lease_ms = d->lease_ms != 0 ? d->lease_ms : r->options.lease_default_ms;
    return rec->downtime_ms < lease_ms;
}

/* After a short downtime, restores a saved healthy state, so that a restart does not remove the instance from DNS. */
static void restore_health(const struct registry *r, struct entry *e, const struct store_record *rec)
{
    bool is_healthy = is_recent(r, e->pub.spec, rec) && instance_state_is_served((enum instance_state)rec->state);
    /* A check's initial status must not revive an instance that has failed since its registration. */
    checks_restore(e->pub.checks, is_healthy ? (enum instance_state)rec->state : STATE_STARTING);
}

static int restore_entry(struct registry *r, struct entry *e, const struct store_record *rec, uint64_t now_ms,
                         struct effects *out)
{
    struct instance_checks *checks;
    struct instance_spec *spec = NULL;
    char tags[CHECK_TAGS_SIZE] = "";
    if (is_recent(r, rec->spec, rec)) /* After a long downtime, another instance may have taken over a role. */
        spec_check_tags(rec->spec, tags);
    int rc = effects_reserve(out, 1, 0);
    if (rc == 0)
        rc = spec_with_check_tags(rec->spec, tags, &spec);
    if (rc == 0)
        rc = checks_alloc(spec, &checks);
    if (rc != 0) {
        spec_unref(spec);
        return rc;
    }
    entry_install(r, e, spec, checks, now_ms);
    e->is_unsaved = spec != rec->spec;
    spec_unref(spec);
    e->pub.is_draining = rec->is_draining;
    restore_health(r, e, rec);
    check_tags_resume(e);
    overdue_restore(e, (enum instance_state)rec->state);
    entry_append(r, e, now_ms);
    e->pub.deadline_ms = lease_end(r, e, false, now_ms);
    entry_set_state(r, e, entry_desired_state(e, now_ms));
    change_add(r, out, e, CHANGE_REGISTERED, STATE_NONE)->u.change.old_spec = NULL;
    entry_arm(r, e, now_ms);
    return 0;
}

static void restore_hold(struct registry *r, struct entry *e, uint64_t hold_ms, uint64_t now_ms)
{
    uint64_t max_ms = r->options.lease_max_ms; /* Apply DEREGISTER's limit on HOLD to the stored value too. */
    e->pub.deadline_ms = now_ms + (hold_ms < max_ms ? hold_ms : max_ms);
    entry_arm(r, e, now_ms);
}

int registry_restore(struct registry *r, const struct store_record *rec, uint64_t now_ms, struct effects *out)
{
    struct entry *e;
    registry_free_dead(r);
    const char *id = rec->spec != NULL ? rec->spec->id : rec->id;
    if ((rec->spec == NULL && rec->hold_ms == 0) || entry_lookup(r, rec->service, id, 0) != NULL)
        return ERR_BADARG;
    int rc = entry_create_unlimited(r, rec->service, id, &e);
    if (rc != 0)
        return rc;
    if (rec->spec == NULL)
        restore_hold(r, e, rec->hold_ms, now_ms);
    else
        rc = restore_entry(r, e, rec, now_ms, out);
    if (rc != 0)
        entry_discard(r, e);
    return rc;
}

int registry_restore_health(struct registry *r, const struct store_record *rec, uint64_t now_ms, struct effects *out)
{
    struct entry *e = entry_lookup(r, rec->service, rec->id, 0);
    registry_free_dead(r);
    if (e == NULL || !e->is_static || !entry_is_registered(e))
        return ERR_NOTFOUND;
    int rc = effects_reserve(out, START_EFFECTS, 0);
    if (rc != 0)
        return rc;
    e->pub.is_draining = rec->is_draining;
    restore_health(r, e, rec);
    if (is_recent(r, e->pub.spec, rec))
        check_tags_restore(e->pub.checks, rec->check_tags);
    return entry_reconcile(r, e, NULL, now_ms, out);
}

/* ── accessors ── */

uint64_t registry_next_ms(const struct registry *r)
{
    uint64_t entries_ms = wheel_next_ms(&r->wheel), protections_ms = wheel_next_ms(&r->protections);
    if (r->is_paused)
        return UINT64_MAX;
    if (!list_is_empty(&r->closing))
        return 0;
    return entries_ms < protections_ms ? entries_ms : protections_ms;
}

uint64_t registry_revision(const struct registry *r)
{
    return r->revision;
}

struct service *registry_service(const struct registry *r, const char *name)
{
    struct service_entry *s = service_find(r, name);
    return s != NULL && service_exists(&s->pub) ? &s->pub : NULL;
}

struct instance *registry_instance(const struct service *s, const char *id)
{
    struct entry *e = entry_find(CONTAINER_OF((struct service *)(uintptr_t)s, struct service_entry, pub), id);
    return e != NULL && entry_is_registered(e) ? &e->pub : NULL;
}

struct instance *registry_find(const struct registry *r, const char *service, const char *id)
{
    const struct service *s = registry_service(r, service);
    return s != NULL ? registry_instance(s, id) : NULL;
}

struct service *registry_each(const struct registry *r, const struct service *after)
{
    const struct list *at = &r->order;
    if (after != NULL)
        at = &CONTAINER_OF((struct service *)(uintptr_t)after, struct service_entry, pub)->link;
    for (at = at->next; at != &r->order; at = at->next) {
        struct service *s = &CONTAINER_OF((struct list *)(uintptr_t)at, struct service_entry, link)->pub;
        if (service_exists(s) && !s->is_internal)
            return s;
    }
    return NULL;
}

void registry_counts(const struct registry *r, struct registry_counts *out)
{
    *out = r->counts;
}

const char *instance_state_name(enum instance_state s)
{
    static const char *const names[] = {"none",     "starting",    "passing", "warning", "critical",
                                        "draining", "maintenance", "held",    "lost"};
    must((size_t)s < sizeof(names) / sizeof(names[0]));
    return names[s];
}

const char *change_kind_name(enum change_kind k)
{
    static const char *const names[] = {"registered",       "replaced", "state",  "deregistered",
                                        "expired",          "removed",  "policy", "protection_started",
                                        "protection_ended", "resolved", "tags"};
    must((size_t)k < sizeof(names) / sizeof(names[0]));
    return names[k];
}
