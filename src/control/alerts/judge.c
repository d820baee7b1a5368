/* Keeps the alerts in line with the present state of the registry.
 *
 * A change, the end of a start allowance and the verification of a saved alert all take the same steps. They update the
 * alert of the instance, and then judge its service: its shortages, and whether it is down (control/alerts/rules.h). An
 * update that leaves an alert as it was produces no event.
 *
 * Three states look like the end of trouble but often are not: the failed instance is gone, as in the middle of a
 * deployment; one was stopped before it became healthy, as before a retry; or only a looping instance is served. The
 * alert then stays as it is for one allowance. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/alerts/rules.h"
#include "control/alerts/phrases.h"
#include "control/alerts/tracker.h"
#include "model/spec/attribute.h"

#define NEVER_HEALTHY       "no instance has become healthy"
#define REASON_MAX          (CHECKS_REASON_MAX + SOURCE_MAX) /* holds check output or the description of a crash */
#define ALLOWANCES_PER_TICK 500
/* A name that serves only critical instances may be riding out a short overload, so it pages only after this time. */
#define OUTAGE_ALLOWANCE_MS 30000

struct occasion occasion_now(const struct alert_tracker *tracker, const char *service, uint64_t wall_us)
{
    static const struct service absent = {.n_registered = 0};
    struct occasion o = {.service = registry_service(tracker->registry, service),
                         .revision = registry_revision(tracker->registry),
                         .wall_us = wall_us};
    CSTR_COPY(o.name, service);
    if (o.service == NULL)
        o.service = &absent;
    return o;
}

struct alert_update update_for(const struct occasion *o, const char *subject, enum alert_kind kind)
{
    return (struct alert_update){
        .event = {.number = instance_event_number(o->revision) + (subject == NULL),
                  .wall_us = o->wall_us,
                  .since_us = o->since_us,
                  .kind = kind,
                  .severity = alert_kind_is_failure(kind) ? SEVERITY_WARNING : SEVERITY_INFO,
                  .service = o->name,
                  .subject = subject,
                  .n_served = o->service->n_chosen,
                  .n_registered = o->service->n_registered},
        .skips_history = o->is_quiet,
        .is_cluster_wide = true,
    };
}

/* ── registered instances ── */

/* A drain counts as a removal, which resolves an alert. STATE_STARTING is a failure once the allowance is over. */
const enum alert_kind kind_of_state[] = {
    [STATE_STARTING] = ALERT_CRITICAL, [STATE_PASSING] = ALERT_PASSING,     [STATE_WARNING] = ALERT_PASSING,
    [STATE_CRITICAL] = ALERT_CRITICAL, [STATE_SUPPRESSED] = ALERT_FLAPPING, [STATE_LOST] = ALERT_EXPIRED,
    [STATE_DRAINING] = ALERT_REMOVED,  [STATE_MAINTENANCE] = ALERT_REMOVED,
};

static bool is_unhealthy(enum instance_state state)
{
    return state == STATE_STARTING || state == STATE_CRITICAL;
}

/* Begins the allowance of an instance whose checks start over, and ends it once the instance is no longer waiting for
 * its first success. The agent knows a container's health settings, so it times that allowance itself, and reports no
 * failure meanwhile. */
static void track_allowance(struct allowances *all, const struct registry_change *x, uint64_t wall_us)
{
    const struct instance *i = x->instance;
    enum instance_state old = x->old_state;
    struct allowance *a = allowance_of_instance(all, i);
    bool awaits_success = is_unhealthy(i->verdict.state) && !i->is_failed;
    if (!awaits_success || spec_is_container(i->spec)) {
        allowance_end(all, a);
        return;
    }
    bool starts_over = !is_unhealthy(old) || (old == STATE_CRITICAL && i->verdict.state == STATE_STARTING);
    if (starts_over)
        a = allowance_begin_instance(all, i, wall_us);
    if (a == NULL || i->verdict.state == old)
        return;
    char reason[CHECKS_REASON_MAX];
    free(a->reason);
    a->reason = i->verdict.state == STATE_CRITICAL ? xstrdup(change_health_reason(x, reason)) : NULL;
}

bool alert_awaits_start(const struct alert_tracker *tracker, const struct instance *i)
{
    if (spec_is_container(i->spec))
        return i->verdict.state == STATE_STARTING;
    return allowance_of_instance(&tracker->allowances, i) != NULL;
}

/* Returns true if a failure of the instance raises no alert for now. */
static bool is_excused(const struct alert_tracker *tracker, const struct instance *i)
{
    bool is_still_served = i->verdict.state == STATE_CRITICAL && instance_is_served(i);
    return is_still_served || alert_awaits_start(tracker, i);
}

void judge_instance(struct alert_tracker *tracker, const struct occasion *o, const struct instance *i,
                    const char *reason)
{
    struct alert *alert = alerts_find(&tracker->alerts, o->name, i->spec->id);
    struct alert_update update = update_for(o, i->spec->id, kind_of_state[i->verdict.state]);
    if (is_excused(tracker, i)) {
        if (!is_raised(alert))
            return;
        update.event.kind = alert->newest->event.kind;
    }

    if (i->verdict.state == STATE_STARTING && spec_is_unready(i->spec))
        update.event.reason = "its port has not opened";
    else if (i->verdict.state == STATE_STARTING)
        update.event.reason = "its checks have no result, although its start allowance is over";
    else if (i->verdict.state == STATE_CRITICAL || i->verdict.state == STATE_SUPPRESSED)
        update.event.reason = reason;
    if (alert_failing_since(tracker, i) != 0)
        update.event.since_us = alert_failing_since(tracker, i);
    update.spec = i->spec;
    if (!o->is_quiet) /* Otherwise the other instances may not be loaded yet. */
        update.n_expected = MAX(o->service->n_healthy + i->has_passed, 1U);
    update_alert(tracker, alert, &update);
}

/* ── instances that are gone ── */

/* Returns the alert of the instance that `i` has replaced after a crash, or NULL. Instances that were running side by
 * side are no loop. */
static struct alert *crashed_predecessor(const struct alert_table *table, const struct instance *i)
{
    const struct alert_group *group = alerts_find_group(table, i->service->name);
    if (group == NULL || group->last_crashed == NULL || i->order <= group->last_order)
        return NULL;
    bool is_back = list_is_empty(&group->last_crashed->evictable);
    return is_back ? NULL : group->last_crashed;
}

static void note_predecessor(struct alert *alert, const struct instance *crashed)
{
    const struct service *s = crashed->service;
    alert->group->last_crashed = alert;
    alert->group->last_order = crashed->order;
    if (s->n_registered > 0) {
        const struct instance *newest = CONTAINER_OF(s->ordered.prev, struct instance, link);
        alert->group->last_order = MAX((uint64_t)crashed->order, (uint64_t)newest->order);
    }
}

void end_loss(struct alert_tracker *tracker, const struct occasion *o, struct alert *alert, const char *reason)
{
    struct alert_update update = update_for(o, alert->newest->event.subject, ALERT_REMOVED);
    update.event.reason = reason;
    update.spec = alert->newest->spec;
    update.is_unregistered = true;
    update_alert(tracker, alert, &update);
}

void end_loss_if_replaced(struct alert_tracker *tracker, const struct occasion *o, struct alert *alert)
{
    if (o->service->n_healthy >= alert->n_expected && !alert_is_looping(alert))
        end_loss(tracker, o, alert, "the service has as many healthy instances as before");
}

/* Chooses the kind of event for a removal. An expiry is a failure outside a drain or maintenance. A crash is one during
 * a drain too, because the agent drains a container that is being killed. In maintenance, it is one if the instance has
 * started during it: that is a broken release, and its alert makes `drain --off --wait` fail. */
static enum alert_kind kind_of_removal(const struct registry_change *x)
{
    bool was_in_maintenance = x->old_state == STATE_MAINTENANCE;
    bool was_drained = x->old_state == STATE_DRAINING || was_in_maintenance;
    if (x->kind == CHANGE_EXPIRED && !was_drained)
        return ALERT_EXPIRED;
    if (x->kind == CHANGE_CRASHED && (!was_in_maintenance || x->instance->is_unreleased))
        return ALERT_CRASHED;
    return ALERT_REMOVED;
}

/* Writes what has crashed and, in a loop, how often: "container web1 on app1, 3 times in a row". The instance's ID does
 * not tell a reader that. */
static void describe_crash(const struct instance_spec *spec, uint32_t n_crashes, char out[REASON_MAX])
{
    const char *source = attribute_text(spec, ATTRIBUTE_SOURCE);
    const char *separator = source != NULL ? ", " : "";
    if (n_crashes < CRASH_LOOP_CRASHES)
        snprintf(out, REASON_MAX, "%s", cstr_or_empty(source));
    else
        snprintf(out, REASON_MAX, "%s%s%" PRIu32 " times in a row", cstr_or_empty(source), separator, n_crashes);
}

/* Records a crash. An instance with a new ID continues the count of its predecessor and, if that is still active, its
 * alert, so that a loop is one alert. */
static void record_crash(struct alert_tracker *tracker, const struct instance *i, struct alert *alert,
                         struct alert_update update)
{
    char reason[REASON_MAX];
    struct alert *counted = alert != NULL ? alert : crashed_predecessor(&tracker->alerts, i);
    update.n_crashes = count_crashes(counted, update.event.wall_us);
    describe_crash(update.spec, update.n_crashes, reason);
    update.event.reason = reason;
    if (alert == NULL && update.n_crashes > 1 && alert_is_active(counted)) {
        alert = counted;
        update.event.subject = alert->newest->event.subject;
        update.spec = alert->newest->spec;
    }
    alert = update_alert(tracker, alert, &update);
    note_predecessor(alert, i);
}

static void judge_removal(struct alert_tracker *tracker, const struct occasion *o, const struct registry_change *x)
{
    struct alert *alert = alerts_find(&tracker->alerts, o->name, o->spec->id);
    struct alert_update update = update_for(o, o->spec->id, kind_of_removal(x));
    bool was_healthy = !is_unhealthy(x->old_state);
    update.spec = o->spec;
    update.is_unregistered = true;
    update.is_automatic_removal = x->kind == CHANGE_REMOVED || x->kind == CHANGE_EXPIRED;
    update.n_expected = MAX(o->service->n_healthy + was_healthy, 1U);

    struct alert_group *group = alerts_find_group(&tracker->alerts, o->name);
    if (group != NULL && alert_kind_is_loss(update.event.kind))
        group->has_outlived_losses = false;

    if (update.event.kind == ALERT_CRASHED) {
        record_crash(tracker, x->instance, alert, update);
        return;
    }
    if (update.event.kind == ALERT_REMOVED && x->kind == CHANGE_EXPIRED)
        update.event.reason = "its lease expired during a drain";
    alert = update_alert(tracker, alert, &update);
    if (is_raised(alert)) /* The replacement may have come first. */
        end_loss_if_replaced(tracker, o, alert);
}

/* ── shortages ── */

static bool has_tag_check(const struct instance *i, const char *tag)
{
    char text[CHECK_SPEC_TEXT_MAX];
    const struct check_spec *fallback = i->service->policy.check;
    if (i->spec->n_checks == 0)
        return fallback != NULL && strcmp(check_tag(fallback, text), tag) == 0;
    for (size_t k = 0; k < i->spec->n_checks; k++)
        if (strcmp(check_tag(&i->spec->more->checks[k], text), tag) == 0)
            return true;
    return false;
}

enum tag_state {
    TAG_UNUSED,
    TAG_MISSING, /* An instance could get the check tag. */
    TAG_FAILING, /* Its name serves only critical instances, of which one may still work. */
    TAG_WORKING,
};

static enum tag_state judge_tag(const struct service *s, const char *tag)
{
    enum tag_state best = TAG_UNUSED;
    if (s->n_registered == 0)
        return best;
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link) {
        bool has_tag = spec_has_check_tag(i->spec, tag);
        bool is_drained = kind_of_state[i->verdict.state] == ALERT_REMOVED;
        bool may_work = instance_grade(i) != GRADE_DOWN && instance_finding(i) != FINDING_REFUSED;
        if (has_tag && instance_is_healthy(i))
            return TAG_WORKING;
        if (has_tag && may_work)
            best = TAG_FAILING;
        else if (best == TAG_UNUSED && !is_drained && has_tag_check(i, tag))
            best = TAG_MISSING;
    }
    return best;
}

static void set_allowance_reason(struct allowance *a, const char *reason)
{
    if (a == NULL)
        return;
    free(a->reason);
    a->reason = xstrdup(reason);
}

/* Times the outage of a name that serves only critical instances (`is_failing`). Returns whether its alert has yet to
 * wait. `tag` is "" for the name of the service. */
static bool awaits_outage(struct alert_tracker *tracker, const struct occasion *o, const char *tag, bool is_failing)
{
    bool is_overdue = cstr_equal(o->overdue_outage, tag);
    if (!is_failing || is_overdue) {
        allowance_end(&tracker->allowances, allowance_of_name(&tracker->allowances, ALLOWANCE_OUTAGE, o->name, tag));
        return false;
    }
    struct allowance *a = allowance_begin_name(&tracker->allowances, ALLOWANCE_OUTAGE, o->name, tag, o->wall_us);
    if (o->failure != NULL) /* A last resort has no alert that would remember it. */
        set_allowance_reason(a, o->failure);
    return true;
}

static void update_tag_alert(struct alert_tracker *tracker, const struct occasion *o, const char *tag)
{
    static const enum alert_kind kinds[] = {ALERT_REMOVED, ALERT_SHORTAGE, ALERT_SHORTAGE, ALERT_RESTORED};
    char subject[ALERT_SUBJECT_MAX];
    snprintf(subject, sizeof(subject), SHORTAGE_OF_TAG "%s", tag);
    struct alert *alert = alerts_find(&tracker->alerts, o->name, subject);
    enum tag_state state = judge_tag(o->service, tag);
    if (awaits_outage(tracker, o, tag, state == TAG_FAILING && !is_raised(alert)))
        return;
    struct alert_update update = update_for(o, subject, kinds[state]);
    if (update.event.kind == ALERT_SHORTAGE) {
        update.event.severity = SEVERITY_CRITICAL;
        update.event.reason = "no healthy instance has it any more";
    }
    update_alert(tracker, alert, &update);
}

/* Delays the alert for a missing tag by a start allowance. Returns false if it is not missing. */
static bool await_tag(struct alert_tracker *tracker, const struct occasion *o, const char *tag)
{
    if (judge_tag(o->service, tag) != TAG_MISSING)
        return false;
    allowance_begin_name(&tracker->allowances, ALLOWANCE_TAG, o->name, tag, o->wall_us);
    return true;
}

/* Raises an alert for each check tag that has lost its last holder by this change, unless that is a drain or a restart.
 * A tag that no instance has ever had, such as `replica` on a single database server, raises none. */
static void judge_former_tags(struct alert_tracker *tracker, const struct occasion *o, const struct registry_change *x)
{
    const struct instance_spec *old = x->old_spec;
    if (old == NULL && x->new_state == STATE_CRITICAL) /* It is restored, perhaps as a last resort. */
        old = x->new_spec;
    enum instance_state state = x->new_state;
    bool is_paused = kind_of_state[state] == ALERT_REMOVED || state == STATE_STARTING;
    if (old == NULL || (is_paused && !x->is_removed))
        return;
    bool is_clean_stop = x->is_removed && kind_of_removal(x) == ALERT_REMOVED;
    for (size_t k = spec_n_registered_tags(old); k < old->n_tags; k++)
        if (!is_clean_stop || !await_tag(tracker, o, old->more->tags[k]))
            update_tag_alert(tracker, o, old->more->tags[k]);
}

/* Compares the service with min_instances. A shortage must outlast an allowance, in which a restart can complete. */
static void judge_count(struct alert_tracker *tracker, const struct occasion *o)
{
    const struct service *s = o->service;
    struct alert *alert = alerts_find(&tracker->alerts, o->name, SHORTAGE_OF_INSTANCES);
    uint32_t n_counted = s->n_healthy;
    if (!is_raised(alert))
        n_counted += s->by_state[STATE_STARTING];
    bool is_short = n_counted < s->policy.min_instances;
    if (is_short && !is_raised(alert) && !o->is_count_overdue) {
        allowance_begin_name(&tracker->allowances, ALLOWANCE_COUNT, o->name, "", o->wall_us);
        return;
    }
    allowance_end(&tracker->allowances, allowance_of_name(&tracker->allowances, ALLOWANCE_COUNT, o->name, ""));

    char reason[sizeof("min_instances is 65535")];
    struct alert_update update = update_for(o, SHORTAGE_OF_INSTANCES, is_short ? ALERT_SHORTAGE : ALERT_RESTORED);
    if (is_short) {
        snprintf(reason, sizeof(reason), "min_instances is %u", s->policy.min_instances);
        update.event.reason = reason;
    }
    update_alert(tracker, alert, &update);
}

/* ── services ── */

/* Returns the drain of a tag that keeps an instance out of an empty name, or NULL. Such a drain outlasts a rollback,
 * and takes a later release that reuses the tag. The drain of a host, a region or an instance is an intended gap. */
static const struct override *find_emptying_drain(const struct service *s)
{
    if (s->n_healthy > 0 || s->by_state[STATE_MAINTENANCE] == 0)
        return NULL;
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link) {
        struct instance_drains drains;
        if (i->maintenance != MAINTENANCE_TAG || i->drains != 0)
            continue;
        instance_list_drains(i, &drains);
        if (drains.n > 0)
            return drains.items[0];
    }
    return NULL;
}

static struct service_facts gather_facts(const struct alert_table *table, const struct occasion *o, bool was_down)
{
    const struct service *s = o->service;
    const struct alert_group *group = alerts_find_group(table, o->name);
    struct service_facts f = {
        .n_healthy = s->n_healthy,
        .has_failure = s->n_failed > 0, /* The table may have no room for their alerts. */
        .has_candidate = s->n_registered > s->by_state[STATE_DRAINING] + s->by_state[STATE_MAINTENANCE],
        .was_down = was_down,
        .has_abandoned_start = o->has_abandoned_start,
        .is_overdue = o->is_verdict_overdue,
    };
    f.has_failure |= find_emptying_drain(s) != NULL;
    if (group == NULL)
        return f;

    bool has_fatal_loss = !list_is_empty(&group->losses) && !group->has_outlived_losses;
    if (has_fatal_loss || !list_is_empty(&group->failures) || !list_is_empty(&group->shortages))
        f.has_failure = true;
    if (was_down) {
        LIST_FOR_EACH (const struct alert, alert, &table->looping, looping)
            if (alert->group == group && alert_is_active(alert))
                f.n_looping++;
    }
    return f;
}

/* Returns the kind of event that describes the service now, and times a pending verdict. */
static enum alert_kind reach_verdict(struct alert_tracker *tracker, const struct occasion *o, struct alert *alert)
{
    bool was_down = is_raised(alert);
    struct allowance *pending = allowance_of_name(&tracker->allowances, ALLOWANCE_VERDICT, o->name, "");
    struct service_facts facts = gather_facts(&tracker->alerts, o, was_down);
    facts.has_abandoned_start |= pending != NULL;
    if (alert != NULL) {
        bool is_lasting = was_down && facts.n_healthy == 0 && !o->is_verdict_overdue;
        alert->has_removed_instance = is_lasting && (alert->has_removed_instance || o->is_removed_by_check);
        facts.has_failure |= alert->has_removed_instance;
    }

    bool awaits_port = o->service->n_closed > 0 && !facts.has_failure; /* A program may still be starting. */
    facts.has_abandoned_start |= awaits_port;
    bool serves_only_critical = facts.n_healthy == 0 && o->service->n_chosen > 0 && !awaits_port;
    if (awaits_outage(tracker, o, "", serves_only_critical && !was_down))
        return ALERT_SERVICE_UP;

    enum service_verdict verdict = service_verdict(facts);
    if (verdict == VERDICT_PENDING)
        allowance_begin_name(&tracker->allowances, ALLOWANCE_VERDICT, o->name, "", o->wall_us);
    else
        allowance_end(&tracker->allowances, pending);

    if (verdict == VERDICT_DOWN || (verdict == VERDICT_PENDING && was_down))
        return ALERT_SERVICE_DOWN;
    return facts.n_healthy > 0 ? ALERT_SERVICE_UP : ALERT_REMOVED;
}

static void describe_failure(struct instance_spec *spec, const char *reason, char out[REASON_MAX])
{
    const struct alert_event failure = {.kind = ALERT_CRITICAL, .subject = spec->id, .spec = spec, .reason = reason};
    alert_describe(&failure, out, REASON_MAX);
}

/* Returns the latest event in one of a group's lists of alerts, or NULL. */
static const struct alert_event *latest_in(const struct list *alerts)
{
    if (list_is_empty(alerts))
        return NULL;
    return &CONTAINER_OF(alerts->prev, struct alert, in_group)->newest->event;
}

const struct alert_event *latest_failure(const struct alert_group *group)
{
    const struct alert_event *failure = latest_in(&group->failures);
    const struct alert_event *loss = group->has_outlived_losses ? NULL : latest_in(&group->losses);
    if (failure == NULL || (loss != NULL && loss->number > failure->number))
        return loss;
    return failure;
}

static const struct instance *first_critical(const struct service *s)
{
    if (s->by_state[STATE_CRITICAL] == 0)
        return NULL;
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link)
        if (i->verdict.state == STATE_CRITICAL)
            return i;
    return NULL;
}

/* Returns why the service has gone down, which is normally the latest failure of an instance. The text has only what
 * the alerts of the service's instances may have, so it is fit for the same readers. `group` may be NULL. */
static const char *outage_reason(const struct alert_group *group, const struct occasion *o, char out[REASON_MAX])
{
    char output[CHECKS_REASON_MAX];
    if (o->failure != NULL)
        return o->failure;
    const struct alert_event *failure = group != NULL ? latest_failure(group) : NULL;
    const struct alert_event *shortage = group != NULL ? latest_in(&group->shortages) : NULL;
    const struct instance *critical = first_critical(o->service);
    if (failure != NULL)
        alert_describe(failure, out, REASON_MAX);
    else if (critical != NULL) /* It has no alert: it is a last resort, or in its start allowance. */
        describe_failure(critical->spec, instance_health_reason(critical, output), out);
    else if (shortage != NULL)
        alert_describe(shortage, out, REASON_MAX);
    else
        return NEVER_HEALTHY;
    return out;
}

/* Adds the drain of a tag to the reason for an outage, if that keeps the name empty. */
static const char *add_emptying_drain(const struct service *s, const char *reason, char out[REASON_MAX])
{
    const struct override *drain = find_emptying_drain(s);
    if (drain == NULL)
        return reason;
    struct buf text = {0};
    buf_printf(&text, "the tag %s is drained", drain->group);
    if (drain->reason[0] != '\0')
        buf_printf(&text, " (%s)", drain->reason);
    if (strcmp(reason, NEVER_HEALTHY) != 0)
        buf_printf(&text, "; %s", reason);
    snprintf(out, REASON_MAX, "%s", buf_cstr(&text));
    buf_fini(&text);
    return out;
}

/* Returns true if the service has no healthy instance, and may yet be found down. */
static bool is_undecided(const struct alert_tracker *tracker, const struct occasion *o)
{
    if (o->service->n_healthy > 0)
        return false;
    bool awaits_verdict = allowance_of_name(&tracker->allowances, ALLOWANCE_VERDICT, o->name, "") != NULL;
    bool awaits_count = allowance_of_name(&tracker->allowances, ALLOWANCE_COUNT, o->name, "") != NULL;
    return onset_may_be_outage(o->service) || awaits_verdict || awaits_count;
}

void judge_service(struct alert_tracker *tracker, const struct occasion *o)
{
    struct alert_group *group = alerts_find_group(&tracker->alerts, o->name);
    if (group != NULL) {
        LIST_FOR_EACH_SAFE (struct alert, shortage, &group->shortages, in_group) {
            const char *tag = ascii_after_prefix(shortage->newest->event.subject, SHORTAGE_OF_TAG);
            if (tag != NULL)
                update_tag_alert(tracker, o, tag);
        }
    }
    judge_count(tracker, o);

    char reason[REASON_MAX];
    struct alert *alert = alerts_find(&tracker->alerts, o->name, NULL);
    struct alert_update update = update_for(o, NULL, reach_verdict(tracker, o, alert));
    update.event.since_us = onset_of_service(tracker, o);
    onset_follow_service(tracker, o, update.event.kind != ALERT_SERVICE_DOWN && is_undecided(tracker, o));
    group = alerts_find_group(&tracker->alerts, o->name); /* The updates above may have replaced it. */
    if (group != NULL && update.event.kind == ALERT_SERVICE_UP)
        group->has_outlived_losses = true;
    if (update.event.kind == ALERT_SERVICE_DOWN)
        update.event.severity = SEVERITY_CRITICAL;
    if (update.event.kind == ALERT_SERVICE_DOWN && !is_raised(alert)) /* Later failures do not raise it again. */
        update.event.reason = add_emptying_drain(o->service, outage_reason(group, o, reason), reason);
    update.spec = o->spec;
    update.is_unregistered = o->service->n_registered == 0;
    update.is_automatic_removal = o->is_automatic_removal;
    update_alert(tracker, alert, &update);
}

/* Updates the alert of an instance that is still registered. If it has become healthy, it may replace lost instances,
 * unless it was lost itself. */
static void judge_change(struct alert_tracker *tracker, const struct occasion *o, const struct registry_change *x)
{
    char reason[CHECKS_REASON_MAX] = "";
    const struct instance *i = x->instance;
    const struct alert_event *latest = alert_latest(tracker, o->name, i->spec->id);
    bool is_back = latest != NULL && alert_kind_is_loss(latest->kind);
    if (i->verdict.state == STATE_CRITICAL || i->verdict.state == STATE_SUPPRESSED)
        change_health_reason(x, reason);
    judge_instance(tracker, o, i, reason);
    if (i->is_silent)
        host_alert_note_silence(tracker, x, o->wall_us);

    struct alert_group *group = alerts_find_group(&tracker->alerts, o->name);
    bool has_become_healthy = instance_is_healthy(i) && !instance_state_is_healthy(x->old_state);
    if (group == NULL || !has_become_healthy || is_back)
        return;
    LIST_FOR_EACH_SAFE (struct alert, lost, &group->losses, in_group)
        end_loss_if_replaced(tracker, o, lost);
}

/* Returns true if the change leaves a registered instance critical. */
static bool is_critical_change(const struct registry_change *x)
{
    const struct instance *i = x->instance;
    return i != NULL && !x->is_removed && i->verdict.state == STATE_CRITICAL;
}

void alert_tracker_note_failure(struct alert_tracker *tracker, const struct instance *i, const char *reason)
{
    const char *service = i->service->name;
    struct alert *alert = alerts_find(&tracker->alerts, service, i->spec->id);
    struct alert *outage = alerts_find(&tracker->alerts, service, NULL);
    set_allowance_reason(allowance_of_instance(&tracker->allowances, i), reason);
    if (alert != NULL && alert->newest->event.kind == ALERT_CRITICAL)
        alerts_set_reason(alert, reason);
    if (is_raised(alert) && latest_failure(alert->group) != &alert->newest->event)
        return;

    char failure[REASON_MAX];
    describe_failure(i->spec, reason, failure);
    set_allowance_reason(allowance_of_name(&tracker->allowances, ALLOWANCE_OUTAGE, service, ""), failure);
    if (is_raised(outage))
        alerts_set_reason(outage, add_emptying_drain(i->service, failure, failure));
}

/* Returns true if the change of an instance is about to add an event of that instance's alert to the history. */
static bool causes_alert_event(const struct alert_tracker *tracker, const struct occasion *o,
                               const struct registry_change *x)
{
    const struct alert *alert = alerts_find(&tracker->alerts, o->name, o->spec->id);
    if (spec_is_from_consul(o->spec))
        return false;
    if (x->is_removed)
        return is_raised(alert) || alert_kind_is_failure(kind_of_removal(x));
    if (is_excused(tracker, x->instance))
        return false;
    if (!is_raised(alert))
        return alert_kind_is_failure(kind_of_state[x->new_state]);
    return !alert_is_looping(alert) && alert->newest->event.kind != kind_of_state[x->new_state];
}

/* Times the change of an instance, and records it ahead of the alerts that it causes. */
static void follow_instance(struct alert_tracker *tracker, struct occasion *o, const struct registry_change *x)
{
    if (!spec_is_from_consul(o->spec))
        track_allowance(&tracker->allowances, x, o->wall_us);
    const struct onset previous = onset_follow_instance(tracker, o, x);
    if (x->is_removed)
        o->since_us = previous.since_us;
    notice_instance(tracker, o, x, &previous, causes_alert_event(tracker, o, x));
}

void alert_tracker_change(struct alert_tracker *tracker, const struct registry_change *change, uint64_t wall_us)
{
    if (change->is_reweighted)
        return;
    bool has_expired_in_maintenance = change->kind == CHANGE_EXPIRED && change->old_state == STATE_MAINTENANCE;
    struct occasion o = {
        .service = change->service,
        .spec = change->is_removed ? change->old_spec : change->new_spec,
        .revision = change->revision,
        .wall_us = wall_us,
        .is_quiet = change->is_quiet,
        /* These raise no alert, but `rollcall explain` must still know the service afterwards. */
        .is_automatic_removal = change->kind == CHANGE_REMOVED || has_expired_in_maintenance,
        .is_removed_by_check = change->kind == CHANGE_REMOVED,
    };
    CSTR_COPY(o.name, o.service->name);

    char reason[CHECKS_REASON_MAX], failure[REASON_MAX];
    if (is_critical_change(change) && o.service->n_healthy == 0) {
        describe_failure(o.spec, change_health_reason(change, reason), failure);
        o.failure = failure;
    }

    if (change->instance != NULL)
        follow_instance(tracker, &o, change);
    if (change->instance != NULL && spec_is_from_consul(o.spec)) {
        /* Consul's own monitoring covers it. It only counts towards the alerts that its service has anyway. */
        if (o.service->policy.min_instances == 0 && alerts_find_group(&tracker->alerts, o.name) == NULL)
            return;
    } else if (change->instance != NULL) {
        bool is_stopped = change->is_removed || kind_of_state[change->new_state] == ALERT_REMOVED;
        o.has_abandoned_start = is_stopped && is_unhealthy(change->old_state);
        if (change->is_removed)
            judge_removal(tracker, &o, change);
        else
            judge_change(tracker, &o, change);
        judge_former_tags(tracker, &o, change);
    }

    judge_service(tracker, &o);
    if (is_critical_change(change) && change->has_new_finding)
        alert_tracker_note_failure(tracker, change->instance, change_health_reason(change, reason));
}

/* ── timers ── */

void alert_tracker_resume(struct alert_tracker *tracker, uint64_t wall_us)
{
    for (const struct service *s = NULL; (s = registry_each(tracker->registry, s)) != NULL;) {
        if (s->by_state[STATE_STARTING] + s->by_state[STATE_CRITICAL] == 0)
            continue;
        LIST_FOR_EACH (const struct instance, i, &s->ordered, link)
            if (is_unhealthy(i->verdict.state) && !spec_is_from_consul(i->spec))
                allowance_begin_instance(&tracker->allowances, i, wall_us);
    }
}

static void expire_allowance(struct alert_tracker *tracker, struct allowance *a, uint64_t wall_us)
{
    char reason[REASON_MAX], tag[TAG_MAX + 1];
    const struct instance *i = a->instance;
    struct occasion o = occasion_now(tracker, a->service, wall_us);
    o.since_us = a->began_us;
    o.is_count_overdue = a->kind == ALLOWANCE_COUNT;
    o.is_verdict_overdue = a->kind == ALLOWANCE_VERDICT;
    o.has_abandoned_start = o.is_verdict_overdue; /* Otherwise the service is down, and this has no effect. */

    CSTR_COPY(reason, cstr_or_empty(a->reason));
    CSTR_COPY(tag, a->tag);
    if (a->kind == ALLOWANCE_OUTAGE) {
        o.overdue_outage = tag;
        o.failure = a->reason != NULL ? reason : NULL;
    }

    allowance_end(&tracker->allowances, a);
    if (tag[0] != '\0')
        update_tag_alert(tracker, &o, tag);
    if (i != NULL) {
        o.spec = i->spec;
        judge_instance(tracker, &o, i, reason[0] != '\0' ? reason : instance_health_reason(i, reason));
    }
    judge_service(tracker, &o);
}

static uint64_t end_allowances(struct alert_tracker *tracker, struct list *running, uint64_t duration_ms,
                               uint64_t wall_us)
{
    unsigned n_ended = 0;
    LIST_WHILE_FIRST (struct allowance, oldest, running, link) {
        uint64_t left_ms = remaining_ms(oldest->began_us, duration_ms * 1000, wall_us);
        if (left_ms > 0 || n_ended == ALLOWANCES_PER_TICK)
            return left_ms;
        expire_allowance(tracker, oldest, wall_us);
        n_ended++;
    }
    return UINT64_MAX;
}

static uint64_t end_loops(struct alert_table *table, uint64_t wall_us)
{
    LIST_WHILE_FIRST (struct alert, alert, &table->looping, looping) {
        uint64_t left_ms = remaining_ms(alert->last_crash_us, CRASH_LOOP_GAP_US, wall_us);
        if (left_ms > 0)
            return left_ms;
        list_remove(&alert->looping);
        if (alert_is_active(alert))
            alerts_set_unverified(table, alert, true);
    }
    return UINT64_MAX;
}

uint64_t alert_tracker_tick(struct alert_tracker *tracker, uint64_t wall_us)
{
    uint64_t start_ms = end_allowances(tracker, &tracker->allowances.starts, START_ALLOWANCE_MS, wall_us);
    uint64_t outage_ms = end_allowances(tracker, &tracker->allowances.outages, OUTAGE_ALLOWANCE_MS, wall_us);
    uint64_t loop_ms = end_loops(&tracker->alerts, wall_us);
    return MIN(MIN(start_ms, outage_ms), loop_ms);
}
