/* Turns registry changes into alert events.
 *
 * When an instance without an active alert fails, an alert is raised and an event is recorded. When the instance
 * recovers, a second event resolves the alert. A change that leaves the alert as it was produces no event. Every
 * instance change also re-evaluates the service.
 *
 * If a new alert cannot be stored (out of memory or table full), it appears in notifications only as a count. If a
 * recovery cannot be stored, the alert is marked unverified until alert_tracker_verify compares it with the
 * registry. */
#include "notify/alert_event.h"

#include <stdlib.h>
#include <string.h>

#include "notify/alerts.h"
#include "notify/options.h"

struct alert_tracker {
    const struct registry *registry;
    struct alert_table alerts;
    struct alert_record **ring; /* event history: a ring of `cap` counted references */
    uint32_t cap, first, n;
    uint64_t last;       /* number of the newest event */
    bool has_new_events; /* this process has generated an event, in addition to any restored ones */
};

const char *alert_kind_name(enum alert_kind k)
{
    return config_event_words[k];
}

const char *alert_severity_name(enum alert_severity s)
{
    return config_severity_words[s];
}

bool alert_kind_is_failure(enum alert_kind k)
{
    return k == ALERT_CRITICAL || k == ALERT_EXPIRED || k == ALERT_FLAPPING || k == ALERT_SERVICE_DOWN ||
           k == ALERT_DEGRADED;
}

int alert_tracker_new(uint32_t cap, uint64_t hash_key, const struct registry *r, struct alert_tracker **out)
{
    struct alert_tracker *n = calloc(1, sizeof(*n));
    if (n == NULL)
        return ERR_NOMEM;
    n->registry = r;
    n->cap = cap > 0 ? cap : 1;
    n->ring = calloc(n->cap, sizeof(struct alert_record *));
    if (alerts_init(&n->alerts, hash_key) != 0 || n->ring == NULL) {
        alert_tracker_free(n);
        return ERR_NOMEM;
    }
    *out = n;
    return 0;
}

void alert_tracker_free(struct alert_tracker *n)
{
    if (n == NULL)
        return;
    for (uint32_t i = 0; i < n->n; i++)
        alert_record_unref(n->ring[(n->first + i) % n->cap]);
    free(n->ring);
    alerts_fini(&n->alerts);
    free(n);
}

const struct service *alert_tracker_service(const struct alert_tracker *n, const struct alert_event *x)
{
    return x->service != NULL ? registry_service(n->registry, x->service) : NULL;
}

struct alert_table *alert_tracker_table(struct alert_tracker *n)
{
    return &n->alerts;
}

/* ── history ── */

static const struct alert_event *entry(const struct alert_tracker *n, uint32_t i)
{
    return &n->ring[((uint64_t)n->first + i) % n->cap]->event;
}

static void append_history(struct alert_tracker *n, struct alert_record *r)
{
    if (n->n == n->cap) {
        alert_record_unref(n->ring[n->first]);
        n->first = (n->first + 1) % n->cap;
        n->n--;
    }
    n->ring[((uint64_t)n->first + n->n++) % n->cap] = alert_record_ref(r);
    n->last = r->event.number;
}

const struct alert_event *alert_history_next(const struct alert_tracker *n, uint64_t after)
{
    uint32_t low = 0, high = n->n; /* entries before `low` are <= after; entries from `high` on are > after */
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (entry(n, middle)->number <= after)
            low = middle + 1;
        else
            high = middle;
    }
    return low < n->n ? entry(n, low) : NULL;
}

bool alert_event_matches(const struct alert_event *n, const char *service)
{
    char folded[SERVICE_NAME_MAX + 1];
    return service[0] == '\0' || (n->service != NULL && strcmp(label_fold(n->service, folded), service) == 0);
}

void alert_history_restore(struct alert_tracker *n, const struct alert_event *saved)
{
    struct alert_record *r;
    if (n->has_new_events || saved->number <= n->last || alert_record_new(saved, NULL, &r) != 0)
        return;
    append_history(n, r);
    alert_record_unref(r);
}

uint64_t alert_history_tail(const struct alert_tracker *n, uint32_t count)
{
    return count < n->n ? entry(n, n->n - count - 1)->number : 0;
}

/* ── raising and resolving alerts ── */

struct alert_update {
    struct alert_event event;
    struct instance_spec *spec; /* becomes alert_record.spec */
    bool is_quiet;              /* update the alert without adding the event to the history */
    bool is_unregistered;       /* the instance or service is no longer registered */
    bool has_vanished;          /* it left without deregistering, even if that is not a failure */
    bool is_cluster_wide;
};

/* Records the event and updates its alert, which is created if *p is NULL. Returns 0, ERR_NOMEM or ERR_LIMIT. */
static int record_event(struct alert_tracker *n, struct alert_update *x, struct alert **p)
{
    struct alert_event *event = &x->event;
    struct alert_record *r;
    if (!x->is_quiet && event->number <= n->last)
        event->number = n->last + 1;
    if (!alert_kind_is_failure(event->kind) && *p != NULL)
        event->since_us = (*p)->began_us;
    int rc = alert_record_new(event, x->spec, &r);
    if (rc != 0)
        return rc;
    if (!x->is_quiet) {
        append_history(n, r);
        n->has_new_events = true;
    }
    if (*p == NULL) {
        rc = alerts_add(&n->alerts, r, p);
        if (rc != 0)
            alert_record_unref(r);
        return rc;
    }
    if (alert_kind_is_failure(event->kind) && !alert_is_active(*p)) {
        (*p)->began_us = event->wall_us;
        (*p)->severity = event->severity;
    }
    alerts_update(&n->alerts, *p, r);
    return 0;
}

/* Attaches the instance spec to an alert that was restored before its instance was registered again. The alert is then
 * re-evaluated, because the spec's tags may match a notifier's filter. */
static void attach_spec(struct alert_tracker *n, struct alert *p, struct instance_spec *spec)
{
    struct alert_record *r = p->newest;
    if (r->spec == NULL && spec != NULL)
        r->spec = spec_ref(spec);
    r->event.spec = r->event.subject != NULL ? r->spec : NULL;
    alerts_update(&n->alerts, p, alert_record_ref(r));
}

static void update_alert(struct alert_tracker *n, struct alert_update *x)
{
    bool is_failure = alert_kind_is_failure(x->event.kind);
    struct alert *p = alerts_find(&n->alerts, x->event.service, x->event.subject);
    bool is_active = p != NULL && alert_is_active(p);
    x->is_quiet |= !is_failure && !is_active; /* nothing to resolve; only alert_next_vanished needs the record */
    if (is_failure ? !is_active || p->newest->event.kind != x->event.kind
                   : is_active || (x->is_unregistered && x->has_vanished)) {
        int rc = record_event(n, x, &p);
        if (rc != 0 && !is_active) {
            n->alerts.dropped[x->event.kind] += is_failure;
            return;
        }
        alerts_set_unverified(&n->alerts, p, rc != 0);
    } else if (p != NULL) {
        if (p->is_unverified)
            attach_spec(n, p, x->spec);
        alerts_set_unverified(&n->alerts, p, false);
    }
    if (p != NULL) {
        if (p->is_cluster_wide && !x->is_cluster_wide)
            alerts_update(&n->alerts, p, alert_record_ref(p->newest)); /* re-evaluate: this node must now notify */
        p->is_cluster_wide = x->is_cluster_wide;
        p->has_vanished = x->event.service != NULL && x->is_unregistered && (is_failure || x->has_vanished);
        alerts_set_evictable(&n->alerts, p, x->is_unregistered || !is_failure);
    }
}

/* ── instances ── */

/* Maps an instance state to an event kind. Returns false if the state is neither a failure nor a recovery. */
static bool classify_state(enum instance_state s, enum alert_kind *out)
{
    static const struct {
        bool has_event;
        enum alert_kind kind;
    } by_state[] = {
        [STATE_PASSING] = {true, ALERT_PASSING},     [STATE_WARNING] = {true, ALERT_PASSING},
        [STATE_CRITICAL] = {true, ALERT_CRITICAL},   [STATE_HELD] = {true, ALERT_FLAPPING},
        [STATE_LOST] = {true, ALERT_EXPIRED},        [STATE_DRAINING] = {true, ALERT_REMOVED},
        [STATE_MAINTENANCE] = {true, ALERT_REMOVED},
    };
    *out = by_state[s].kind;
    return by_state[s].has_event;
}

static bool classify_change(const struct effect *x, enum alert_kind *out)
{
    enum instance_state old = x->u.change.old_state;
    if (!x->u.change.is_removed)
        return classify_state(x->u.change.new_state, out);
    bool has_failed = x->u.change.kind == CHANGE_EXPIRED && old != STATE_DRAINING && old != STATE_MAINTENANCE;
    *out = has_failed ? ALERT_EXPIRED : ALERT_REMOVED;
    return true;
}

static void count_served(struct alert_event *n, const struct service *s)
{
    n->service = s->name;
    n->n_served = service_served_count(s);
    n->n_registered = s->n_registered;
}

static void update_instance_alert(struct alert_tracker *n, const struct effect *x, enum alert_kind kind,
                                  uint64_t wall_us)
{
    char reason[CHECKS_REASON_MAX] = "";
    struct instance_spec *spec = x->u.change.new_spec != NULL ? x->u.change.new_spec : x->u.change.old_spec;
    struct alert_update update = {.spec = spec,
                                  .is_quiet = x->u.change.is_quiet,
                                  .is_unregistered = x->u.change.is_removed,
                                  .has_vanished =
                                      x->u.change.kind == CHANGE_REMOVED || x->u.change.kind == CHANGE_EXPIRED,
                                  .is_cluster_wide = true};
    if (kind == ALERT_CRITICAL || kind == ALERT_FLAPPING)
        effect_health_reason(x, reason);
    update.event = (struct alert_event){
        .number = 2 * x->u.change.revision,
        .wall_us = wall_us,
        .kind = kind,
        .severity = alert_kind_is_failure(kind) ? SEVERITY_WARNING : SEVERITY_INFO,
        .subject = spec->id,
        .reason =
            kind == ALERT_REMOVED && x->u.change.kind == CHANGE_EXPIRED ? "its lease expired during a drain" : reason,
    };
    count_served(&update.event, x->u.change.service);
    update_alert(n, &update);
}

/* ── services ── */

/* Chooses the event for a service, if any. A service is down only if its instances failed, not if they were removed. */
static bool classify_service(const struct effect *x, bool has_expired, enum alert_kind *out)
{
    const struct service *s = x->u.change.service;
    bool was_last = s->n_registered == 0 || instance_state_is_served(x->u.change.old_state);
    if (service_served_count(s) > 0)
        *out = ALERT_SERVICE_UP;
    else if (s->n_failed > 0 || (has_expired && was_last))
        *out = ALERT_SERVICE_DOWN;
    else if (s->n_registered == 0 && !has_expired)
        *out = ALERT_REMOVED;
    else
        return false;
    return true;
}

void alert_tracker_change(struct alert_tracker *n, const struct effect *x, uint64_t wall_us)
{
    enum alert_kind kind = ALERT_REMOVED;
    bool has_event = x->u.change.instance != NULL && classify_change(x, &kind);
    struct instance_spec *spec = x->u.change.new_spec != NULL ? x->u.change.new_spec : x->u.change.old_spec;
    if (has_event)
        update_instance_alert(n, x, kind, wall_us);
    if (!classify_service(x, has_event && kind == ALERT_EXPIRED, &kind))
        return;
    struct alert_update update = {
        .spec = spec,
        .is_quiet = x->u.change.is_quiet,
        .is_unregistered = x->u.change.service->n_registered == 0,
        .has_vanished = x->u.change.kind == CHANGE_REMOVED ||
                        (x->u.change.kind == CHANGE_EXPIRED && x->u.change.old_state == STATE_MAINTENANCE),
        .is_cluster_wide = true,
        .event = {.number = 2 * x->u.change.revision + 1,
                  .wall_us = wall_us,
                  .kind = kind,
                  .severity = kind == ALERT_SERVICE_DOWN ? SEVERITY_CRITICAL : SEVERITY_INFO}};
    count_served(&update.event, x->u.change.service);
    update_alert(n, &update);
}

/* ── server self-checks ── */

void alert_tracker_condition(struct alert_tracker *n, const struct condition *c, uint64_t wall_us)
{
    struct alert_update update = {.is_unregistered = c->is_cluster_wide,
                                  .is_cluster_wide = c->is_cluster_wide,
                                  .event = {.number = 2 * registry_revision(n->registry),
                                            .wall_us = wall_us,
                                            .kind = c->reason != NULL ? ALERT_DEGRADED : ALERT_RESTORED,
                                            .severity = c->reason != NULL ? c->severity : SEVERITY_INFO,
                                            .subject = c->subject,
                                            .reason = c->reason}};
    update_alert(n, &update);
}

/* ── alerts saved by a previous process or leader ── */

struct alert *alert_tracker_restore(struct alert_tracker *n, const struct alert_event *saved, uint64_t began_us,
                                    enum alert_severity s)
{
    struct alert *p = alerts_find(&n->alerts, saved->service, saved->subject);
    struct alert_record *r;
    if (p == NULL) {
        bool is_instance = saved->service != NULL && saved->subject != NULL;
        const struct instance *i = is_instance ? registry_find(n->registry, saved->service, saved->subject) : NULL;
        if (alert_record_new(saved, i != NULL ? i->spec : NULL, &r) != 0)
            return NULL;
        if (alerts_add(&n->alerts, r, &p) != 0) {
            alert_record_unref(r);
            return NULL;
        }
        p->severity = s;
        p->is_cluster_wide = saved->service != NULL;
        alerts_set_unverified(&n->alerts, p, alert_is_active(p));
    } else if (saved->service != NULL && saved->number > p->newest->event.number &&
               alert_record_new(saved, p->newest->spec, &r) == 0) {
        alerts_update(&n->alerts, p, r); /* another notifier's saved copy was older; use the newer event */
        alerts_set_unverified(&n->alerts, p, alert_is_active(p));
    }
    p->began_us = began_us;
    return p;
}

static void verify_alert(struct alert_tracker *n, struct alert *p, uint64_t wall_us)
{
    struct alert_event *saved = &p->newest->event;
    struct alert_update update = {.is_cluster_wide = true,
                                  .event = {.wall_us = wall_us, .kind = ALERT_REMOVED, .subject = saved->subject}};
    const struct service *s = saved->service != NULL ? registry_service(n->registry, saved->service) : NULL;
    const struct instance *i = s != NULL && saved->subject != NULL ? registry_instance(s, saved->subject) : NULL;
    if (saved->service == NULL) {
        alerts_remove(&n->alerts, p); /* a self-check would have reported the fault again if it persisted */
        return;
    }
    update.event.service = saved->service;
    if (s != NULL)
        count_served(&update.event, s);
    if (i != NULL) {
        update.spec = i->spec;
        update.event.number = 2 * i->revision;
    }
    if (saved->subject == NULL)
        update.event.kind = s != NULL && service_served_count(s) > 0 ? ALERT_SERVICE_UP : ALERT_SERVICE_DOWN;
    else if (i == NULL && saved->kind == ALERT_EXPIRED)
        update.event.kind = ALERT_EXPIRED;
    else if (i != NULL && !classify_state(i->state, &update.event.kind))
        update.event.kind = saved->kind;
    update.is_unregistered = saved->subject != NULL ? i == NULL : s == NULL || s->n_registered == 0;
    update_alert(n, &update);
}

/* Returns true if the event's instance or service is registered and its health is known, so that the alert can be
 * verified before the registry is fully loaded. */
static bool is_health_known(const struct alert_tracker *n, const struct alert_event *x)
{
    enum alert_kind kind;
    const struct service *s = alert_tracker_service(n, x);
    if (s == NULL || x->subject == NULL)
        return s != NULL && (service_served_count(s) > 0 || s->n_registered > s->by_state[STATE_STARTING]);
    const struct instance *i = registry_instance(s, x->subject);
    return i != NULL && classify_state(i->state, &kind);
}

void alert_tracker_verify(struct alert_tracker *n, bool is_complete, uint64_t wall_us)
{
    struct list *next;
    for (struct list *at = n->alerts.all.next; n->alerts.n_unverified > 0 && at != &n->alerts.all; at = next) {
        struct alert *p = CONTAINER_OF(at, struct alert, link);
        next = at->next;
        if (p->is_unverified && (is_complete || is_health_known(n, &p->newest->event)))
            verify_alert(n, p, wall_us);
    }
}

/* ── vanished instances and services ── */

static bool is_registered(const struct alert_tracker *n, const struct alert_event *x)
{
    const struct service *s = alert_tracker_service(n, x);
    return s != NULL && (x->subject == NULL || registry_instance(s, x->subject) != NULL);
}

void alert_tracker_recall(struct alert_tracker *n, uint64_t wall_us)
{
    uint64_t first_change = n->alerts.n_changes;
    for (uint32_t i = 0; i < n->n; i++) {
        const struct alert_event *x = entry(n, i);
        if (x->service == NULL || x->wall_us + ALERT_RETENTION_MS * 1000 < wall_us || is_registered(n, x))
            continue;
        struct alert *p = alerts_find(&n->alerts, x->service, x->subject);
        bool has_vanished = x->kind == ALERT_EXPIRED || x->kind == ALERT_SERVICE_DOWN;
        if (p == NULL && has_vanished)
            update_alert(
                n, &(struct alert_update){*x, .is_quiet = true, .is_unregistered = true, .is_cluster_wide = true});
        else if (p != NULL && p->change <= first_change) /* from a notifier's state */
            p->has_vanished = has_vanished;
        else if (p != NULL && !has_vanished)
            alerts_remove(&n->alerts, p);
    }
}

const struct alert_event *alert_latest(const struct alert_tracker *n, const char *service, const char *id)
{
    const struct alert *p = alerts_find(&n->alerts, service, id);
    return p != NULL ? &p->newest->event : NULL;
}

const struct alert_event *alert_next_vanished(const struct alert_tracker *n, const struct access_client *c,
                                              const char *service, struct alert **at)
{
    while ((*at = alerts_next(&n->alerts, *at)) != NULL) {
        const struct alert_event *x = &(*at)->newest->event;
        if ((*at)->has_vanished && (x->subject == NULL) == (service == NULL) &&
            (service == NULL || alert_event_matches(x, service)) && !is_registered(n, x) &&
            access_allows(c, RIGHT_READ, x->service))
            return x;
    }
    return NULL;
}
