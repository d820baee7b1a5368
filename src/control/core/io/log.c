/* Formats registry changes, such as registrations and changes of health, as log lines.
 *
 *     event=registered service=web id=a-1 address=10.0.0.5 port=80 state=passing
 *     event=state service=web id=a-1 old=passing new=critical reason="http://:80/: connection refused" */
#include "control/core/io/log.h"

#include <stdio.h>

#include "model/access/access.h"
#include "base/log.h"
#include "model/registry/setting/summary.h"

/* Writes the reason for a flap suppression to `out`, with its count and the check's message, and returns `out`. */
static const char *suppression_reason(const struct registry_change *x, char out[CHECKS_REASON_MAX])
{
    char health[CHECKS_REASON_MAX];
    snprintf(out, CHECKS_REASON_MAX, "flapping, consecutive suppression %u; %.120s",
             x->instance->checks->n_suppressions, change_health_reason(x, health));
    return out;
}

static const char *maintenance_reason(const struct instance *i)
{
    if ((i->maintenance & MAINTENANCE_HOST) != 0)
        return "HOST DRAIN";
    if ((i->maintenance & MAINTENANCE_REGION) != 0)
        return "REGION DRAIN";
    return i->maintenance != 0 ? "TAG DRAIN" : "DRAIN OFF";
}

/* Returns the reason for a state change: a DRAIN command, lease expiry, flap suppression or a check result. */
static const char *state_reason(const struct registry_change *x, char out[CHECKS_REASON_MAX])
{
    const struct instance *i = x->instance;
    enum instance_state old_state = x->old_state;
    enum instance_state new_state = x->new_state;
    if (i->drains != 0)
        return "DRAIN";
    bool was_in_maintenance = old_state == STATE_MAINTENANCE;
    bool is_in_maintenance = new_state == STATE_MAINTENANCE;
    if (was_in_maintenance != is_in_maintenance)
        return maintenance_reason(i);
    if (i->remote_owner != NULL)
        return change_health_reason(x, out);
    if (new_state == STATE_LOST)
        return "lease expired, but the removal could not be written to the store";
    if (new_state == STATE_SUPPRESSED && old_state != STATE_LOST)
        return suppression_reason(x, out);
    if (old_state == STATE_DRAINING)
        return "DRAIN OFF";
    return change_health_reason(x, out);
}

static struct actor actor_or_empty(const struct actor *a)
{
    return a != NULL ? *a : (struct actor){.token = ""};
}

static void log_state(const struct registry_change *x, struct actor by)
{
    char reason[CHECKS_REASON_MAX];
    log_event(LOG_LEVEL_INFO, change_kind_name(CHANGE_STATE), "service", x->service->name, "id", x->new_spec->id, "old",
              instance_state_name(x->old_state), "new", instance_state_name(x->new_state), "reason",
              state_reason(x, reason), "grade", grade_name(instance_grade(x->instance)), ACTOR_LOG(by), NULL);
}

/* Logs a change of the tags that come from passing checks, and also the change of state if there is one. */
static void log_tags(const struct registry_change *x, struct actor by)
{
    char before[CHECK_TAGS_SIZE], after[CHECK_TAGS_SIZE];
    log_event(LOG_LEVEL_INFO, change_kind_name(CHANGE_TAGS), "service", x->service->name, "id", x->new_spec->id, "old",
              spec_check_tags(x->old_spec, before), "new", spec_check_tags(x->new_spec, after), ACTOR_LOG(by), NULL);
    if (x->old_state != x->new_state)
        log_state(x, by);
}

/* Logs a change of a service's options at debug level, or warns if the zone file hides the service. */
static void log_policy(const struct registry_change *x)
{
    const struct service *s = x->service;
    if (s->is_hidden && service_name_is_in_dns(s->name)) {
        log_event(LOG_LEVEL_WARN, "service_hidden", "service", s->name, "reason",
                  "the zone file defines the same name, and its records take precedence over the service", NULL);
    } else {
        log_event(LOG_LEVEL_DEBUG, "service_options", "service", s->name, NULL);
    }
}

/* Charges a change to the token that made it, or else to the one that registered the instance. Administrators often
 * deploy many services with one token, so their instances are charged by service. `d` may be NULL. Returns false if the
 * change must not be logged. */
static bool admit_change(const char *service, const struct instance_spec *d, const struct actor *by)
{
    if (d != NULL && spec_token(d) == NULL)
        return log_admit("service", service);
    if (by->token[0] != '\0')
        return log_admit("token", by->token);
    if (d != NULL)
        return log_admit("token", spec_token(d));
    return log_admit("service", service);
}

/* Logs the target and all values of an override. A value that is not overridden appears as "-". */
static void log_override(const struct setting_change *change)
{
    struct override o;
    if (override_decode(change->setting, &o, NULL) != 0)
        return;
    const struct actor by = actor_or_empty(change->actor);
    if (o.service[0] != '\0' && !admit_change(o.service, NULL, &by))
        return;

    const char *event = setting_event_name(change->setting);
    bool is_deleted = change->setting->value == NULL;
    switch (o.target) {
    case OVERRIDE_INSTANCE:
        log_event(LOG_LEVEL_INFO, event, "service", o.service, "id", o.id, "weight",
                  o.has_weight ? LOG_NUM(o.weight) : NULL, "priority", o.has_priority ? LOG_NUM(o.priority) : NULL,
                  ACTOR_LOG(by), NULL);
        break;
    case OVERRIDE_SERVICE:
        log_event(LOG_LEVEL_INFO, event, "service", o.service, "answer",
                  o.has_answer ? answer_mode_names[o.answer] : NULL, ACTOR_LOG(by), NULL);
        break;
    case OVERRIDE_HOST:
        log_event(LOG_LEVEL_INFO, event, "host", o.host, "reason", o.has_reason ? o.reason : NULL, ACTOR_LOG(by), NULL);
        break;
    case OVERRIDE_TAG:
    case OVERRIDE_REGION:
        log_event(LOG_LEVEL_INFO, event, "service", o.service[0] != '\0' ? o.service : NULL,
                  o.target == OVERRIDE_TAG ? "tag" : "region", o.group, "reason", o.has_reason ? o.reason : NULL,
                  ACTOR_LOG(by), NULL);
        break;
    case OVERRIDE_SHARE:
        log_event(LOG_LEVEL_INFO, event, "service", o.service, "tag", is_deleted ? NULL : o.group, "share",
                  is_deleted ? NULL : LOG_NUM(o.share), "reason", o.has_reason ? o.reason : NULL, ACTOR_LOG(by), NULL);
        break;
    case OVERRIDE_DRAIN: /* It is no setting. */
        break;
    }
}

static void log_setting(const struct setting_change *change)
{
    if (!setting_is_private(change->setting)) {
        log_override(change);
        return;
    }
    const struct actor by = actor_or_empty(change->actor);
    const char *name = change->setting->key;
    struct setting_summary summary;
    setting_summarize(change, &summary);
    if (summary.version != 0)
        log_event(LOG_LEVEL_INFO, summary.event, "name", name, ACTOR_LOG(by), "version", LOG_NUM(summary.version),
                  "sections", summary.sections, NULL);
    else if (summary.rights[0] != '\0')
        log_event(LOG_LEVEL_INFO, summary.event, "name", name, ACTOR_LOG(by), "rights", summary.rights, NULL);
    else
        log_event(LOG_LEVEL_INFO, summary.event, "name", name, ACTOR_LOG(by), NULL);
}

/* Returns true if the change of a service or an instance is logged above debug level. */
static bool has_log_line(const struct registry_change *x)
{
    if (x->kind == CHANGE_POLICY)
        return x->service->is_hidden;
    return x->kind != CHANGE_OVERRIDDEN && x->kind != CHANGE_RESOLVED;
}

static void log_change(const struct registry_change *x)
{
    const struct service *s = x->service;
    bool is_first_instance = x->kind == CHANGE_REGISTERED && s->n_registered == 1;
    if (is_first_instance && !service_name_is_in_dns(s->name) && log_admit("kind", "service_hidden"))
        log_event(LOG_LEVEL_WARN, "service_hidden", "service", s->name, "reason",
                  "a service whose name contains a dot is not served in DNS", NULL);

    if (log_get_level() < LOG_LEVEL_INFO && x->instance != NULL)
        return;
    const struct instance_spec *d = x->new_spec != NULL ? x->new_spec : x->old_spec;
    const struct actor by = actor_or_empty(x->actor);
    if (has_log_line(x) && !admit_change(s->name, d, &by))
        return;

    const char *kind = change_kind_name(x->kind);
    char text[ADDRESS_TEXT_MAX];
    switch (x->kind) {
    case CHANGE_POLICY:
        log_policy(x);
        break;
    case CHANGE_STATE:
        log_state(x, by);
        break;
    case CHANGE_TAGS:
        log_tags(x, by);
        break;
    case CHANGE_REGISTERED:
    case CHANGE_REPLACED:
        if (spec_is_silent(d))
            kind = "client_silent";
        log_event(LOG_LEVEL_INFO, kind, "service", s->name, "id", d->id, "address", spec_address(d, text), "port",
                  LOG_NUM(d->port), "state", instance_state_name(x->new_state), ACTOR_LOG(by), NULL);
        break;
    case CHANGE_DEREGISTERED:
    case CHANGE_EXPIRED:
    case CHANGE_REMOVED:
    case CHANGE_CRASHED:
        log_event(LOG_LEVEL_INFO, kind, "service", s->name, "id", d->id, "state", instance_state_name(x->old_state),
                  ACTOR_LOG(by), NULL);
        break;
    case CHANGE_OVERRIDDEN: /* log_override has logged the cause. */
    case CHANGE_RESOLVED:   /* Address changes of host names are not logged here. */
        break;
    }
}

void core_log_change(void *arg, const struct effect *x)
{
    if (x->type == EFFECT_SETTING)
        log_setting(&x->u.setting);
    else
        log_change(&x->u.change);
}
