/* Explains why a DNS name does or does not resolve. Instances store no time of their last state change; the history
 * supplies it.
 *
 * No result, not even the choice between an explanation and an error, may depend on a service that the client may not
 * read. Such services are therefore removed from the lookup, and access is decided by the name alone. */
#include "api/explain/explain.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/explain/departure.h"
#include "api/explain/steering.h"
#include "base/duration.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/text/nearest.h"
#include "control/alerts/alerts.h"
#include "control/alerts/host_reports.h"
#include "control/alerts/state_times.h"
#include "model/registry/addresses.h"
#include "model/registry/cluster/host.h"
#include "model/registry/port_set.h"
#include "model/spec/skipped.h"
#include "nameserver/publish/virtual.h"

#define AGE_TEXT_MAX   (sizeof("for at least ") + DURATION_TEXT_MAX)
#define ROWS_MAX       1000              /* registered instances listed, and likewise expired ones */
#define CANDIDATES_MAX 10000             /* names compared with a mistyped one */
#define TEXT_MAX       DNS_NAME_TEXT_MAX /* buffer size for a sentence or a reason */
#define CAUSE_MAX      (2 * TEXT_MAX)    /* the same for a cause, which may name several drains */

#define OWN_NAME_ADVICE                                                                                                \
    "Its host name is the server's, and a program that binds that name listens only on loopback; let it listen on "    \
    "the host's address, or register the loopback address"

struct explanation {
    const struct render_context *context;
    struct writer *w;
    struct publish_lookup match;
    const struct service *service;              /* also set if only the tag or instance ID is unknown */
    unsigned n_registered, n_served, n_expired; /* instances of the name */
    unsigned n_up;                              /* those with GRADE_UP */
    unsigned n_skipped;                         /* containers that have a warning */
    bool has_last_resorts;
    bool is_fallback; /* on_empty = all has added instances to the name. */
    struct state_times state_times;
};

/* One element of the member "instances". */
struct explain_row {
    const char *id, *state;
    const struct served_rule
        *rule;           /* NULL if the instance has vanished; `state` then names the event that removed it */
    const char *finding; /* NULL unless it says more than the state */
    const char *owner;   /* another node that knows the details of that finding, or NULL */
    const char *cause;   /* may be "" */
    const char *outlook; /* why and until when it is served although it is not up, or NULL */
    const char *advice;  /* a sentence on a likely cause, or NULL */
    const char *source;  /* NULL if unknown */
    uint64_t since_us;
    bool is_exact; /* false if the state may have begun before since_us */
};

/* ── instances ── */

/* Returns a text followed by its detail, which may be NULL. The result may point into `buffer`. */
static const char *with_detail(const char *text, const char *detail, char buffer[TEXT_MAX])
{
    if (detail == NULL)
        return text;
    snprintf(buffer, TEXT_MAX, "%s; %s", text, detail);
    return buffer;
}

/* Gives the finding behind the instance's grade, and what this node knows of the evidence. May use `buffer`. */
static const char *describe_finding(const struct explanation *x, const struct instance *i, char buffer[TEXT_MAX])
{
    char detail[CHECKS_REASON_MAX], age[DURATION_TEXT_MAX];
    bool is_probed = spec_is_checked_by_server(i->spec, i->service->policy.check);
    bool is_judged_by_renewals = !is_probed && spec_has_keeper(i->spec);
    if (i->is_silent && i->remote_owner == NULL && is_judged_by_renewals)
        snprintf(detail, sizeof(detail), "its client has not been heard for at least %s",
                 duration_format_approx(x->context->time->now_ms - i->checks->renewed_ms, age));
    else
        (void)checks_reason(i->checks, detail);
    return with_detail(instance_finding_text(i), detail[0] != '\0' ? detail : NULL, buffer);
}

/* Names the first address that has left alone, and counts the others. Returns `buffer`. */
static const char *describe_omitted(const struct instance *i, uint32_t syns, char buffer[TEXT_MAX])
{
    char address[IP_ADDRESS_TEXT_MAX], others[32] = "";
    const struct address_set tried = instance_tried_addresses(i, i->spec);
    unsigned omitted = syns_omitted(syns);
    unsigned first = (unsigned)__builtin_ctz(omitted);
    if (__builtin_popcount(omitted) > 1)
        snprintf(others, sizeof(others), ", like %d more", __builtin_popcount(omitted) - 1);
    snprintf(buffer, TEXT_MAX, "%s is not served%s: %s", address_set_text(&tried, first, address), others,
             syn_failure_text(syns_get(syns, first)));
    return buffer;
}

static bool has_only_external_checks(const struct instance_spec *spec)
{
    for (size_t k = 0; k < spec->n_checks; k++)
        if (spec_external_status(spec, k) == CHECK_NONE)
            return false;
    return spec->n_checks > 0;
}

/* Says what is known about the health of a passing, warning or critical instance, or returns "". The result may point
 * into `buffer`. */
static const char *describe_health(const struct explanation *x, const struct instance *i, char buffer[TEXT_MAX])
{
    if (spec_is_from_consul(i->spec) && !i->is_silent)
        return cstr_or_empty(spec_check_meta(i->spec, META_OUTPUT, 0));
    if (finding_is_notable(i->verdict.finding))
        return describe_finding(x, i, buffer);
    if (i->is_silent && instance_is_healthy(i))
        return spec_is_from_consul(i->spec) ? SILENT_CONSUL_REASON : SILENT_CLIENT_REASON;
    if (instance_has_lost_address(i, i->spec))
        return LOST_ADDRESS_REASON;
    if (i->verdict.state == STATE_PASSING && spec_id_is_check_tag(i->spec, i->service->policy.check))
        return "its ID keeps the name of a check's tag after a failover, so register it under another ID";

    uint32_t syns = instance_shown_syns(i);
    if (instance_is_healthy(i) && syns_omitted(syns) != 0)
        return describe_omitted(i, syns, buffer);

    const char *limit = host_instances_limit(x->context->host_instances, i);
    if (limit != NULL && i->verdict.state == STATE_PASSING)
        return with_detail("its addresses may be incomplete", limit, buffer);
    if (i->verdict.state == STATE_PASSING && alert_instance_is_looping(x->context->alerts, i)) {
        char gap[DURATION_TEXT_MAX];
        snprintf(buffer, TEXT_MAX, "it is in a crash loop, so its alert remains until %s after the last crash",
                 duration_format(CRASH_LOOP_GAP_US / 1000, gap));
        return buffer;
    }
    if (i->verdict.state == STATE_PASSING && instance_n_check_specs(i) == 0)
        return syns != 0 ? "only its port is tried" : "nothing checks it";
    if (has_only_external_checks(i->spec))
        return EXTERNAL_CHECK_LABEL ": " EXTERNAL_CHECK_OUTPUT;

    /* If another node runs the checks, only the alert has their output. */
    bool has_results = instance_is_overdue(i) || instance_n_checks(i) > 0;
    if (!has_results)
        return alert_failure_reason(x->context->alerts, i);
    return checks_reason(i->checks, buffer);
}

/* Says why the instance is a standby or else why it is in its state, as far as the name of the state does not. The
 * result may be "", or point into `buffer`. */
static const char *describe_cause(const struct explanation *x, const struct instance *i, enum served_reason reason,
                                  char buffer[CAUSE_MAX])
{
    enum served_reason own = instance_own_reason(i);
    if (reason == REASON_STANDBY && instance_is_healthy(i))
        return served_rules[reason].text;
    switch (own) {
    case REASON_PASSING:
    case REASON_WARNING:
    case REASON_CRITICAL:
        return describe_health(x, i, buffer);
    case REASON_DRAINING:
    case REASON_MAINTENANCE:
        return steering_describe_drains(x->context, i, buffer, CAUSE_MAX);
    case REASON_UNRESOLVED:
        return with_detail(served_rules[own].text, host_instances_error(x->context->host_instances, i), buffer);
    default:
        return served_rules[own].text;
    }
}

/* Formats what else ends the use of an instance that is not up, as a clause that begins with a comma, or as "". */
static const char *describe_limit(const struct explanation *x, const struct instance *i, char buffer[TEXT_MAX])
{
    char duration[DURATION_TEXT_MAX];
    const struct evidence evidence = instance_evidence(i, x->context->time->now_ms);
    uint32_t remaining_ms = grade_remaining_ms(&evidence);
    if (remaining_ms == UINT32_MAX)
        return i->is_silent ? ", or until its lease expires, which the server may postpone for up to a day" : "";
    if (i->remote_owner != NULL || remaining_ms == 0) /* Only the owner knows when the failures began. */
        snprintf(buffer, TEXT_MAX, ", or until its checks have failed for %s",
                 duration_format(GRADE_PATIENCE_MS, duration));
    else
        snprintf(buffer, TEXT_MAX, ", or for about %us more if it keeps failing", (remaining_ms + 999) / 1000);
    return buffer;
}

/* Says why and until when an instance that is not up is served, or returns NULL. `reason` is that for the explained
 * name. If that name ignores health, the result is about the service's name. It may point into `buffer`. */
static const char *describe_outlook(const struct explanation *x, const struct instance *i, enum served_reason reason,
                                    char buffer[TEXT_MAX])
{
    const char *name = "this name";
    unsigned n_up = x->n_up;
    if (x->match.is_id || x->match.is_peers) {
        name = i->service->name;
        n_up = i->service->tally.n[GRADE_UP];
        reason = publish_listed(x->context->publisher, i, LISTED_SERVICE, "").reason;
    }

    if (instance_grade(i) == GRADE_UP || reason == REASON_HIDDEN || !served_rules[reason].is_in_name)
        return NULL;

    char limit[TEXT_MAX];
    if (reason == REASON_ON_EMPTY)
        snprintf(buffer, TEXT_MAX, "It stays in %s because of on_empty = all, until a better instance appears", name);
    else if (n_up > 0)
        snprintf(buffer, TEXT_MAX,
                 "It stays in %s because the instances that are up might not cope alone, until enough of them work "
                 "steadily%.100s",
                 name, describe_limit(x, i, limit));
    else
        snprintf(buffer, TEXT_MAX, "It stays in %s because there is no better instance, until one appears%.100s", name,
                 describe_limit(x, i, limit));
    return buffer;
}

/* Writes when the row's state began, such as "for at least 5m" or "40s ago". */
static void format_age(const struct explanation *x, const struct explain_row *row, char out[AGE_TEXT_MAX])
{
    char duration[DURATION_TEXT_MAX];
    duration_format_approx(render_age_ms(x->context, row->since_us), duration);
    if (row->rule == NULL)
        snprintf(out, AGE_TEXT_MAX, "%s ago", duration);
    else if (row->is_exact)
        snprintf(out, AGE_TEXT_MAX, "for %s", duration);
    else
        snprintf(out, AGE_TEXT_MAX, "for at least %s", duration);
}

/* Writes a row, with a text such as "web-1 is excluded, critical for at least 5m: connection refused". */
static void write_row(struct explanation *x, const struct explain_row *row)
{
    char subject[INSTANCE_ID_MAX + SOURCE_MAX + sizeof(" ()")];
    if (row->source != NULL)
        snprintf(subject, sizeof(subject), "%s (%s)", row->id, row->source);
    else
        CSTR_COPY(subject, row->id);

    char age[AGE_TEXT_MAX], text[sizeof(subject) + CAUSE_MAX + 2 * TEXT_MAX];
    format_age(x, row, age);
    bool is_served = row->rule != NULL && row->rule->is_in_name;
    const char *verdict = is_served ? "served" : "excluded";
    const char *colon = row->cause[0] != '\0' ? ": " : "";
    snprintf(text, sizeof(text), "%s is %s, %s %s%s%s", subject, verdict, row->state, age, colon, row->cause);
    size_t len = strlen(text);
    if (row->outlook != NULL)
        snprintf(text + len, sizeof(text) - len, ". %s.", row->outlook);
    len = strlen(text);
    if (row->advice != NULL)
        snprintf(text + len, sizeof(text) - len, "%s %s.", row->outlook != NULL ? "" : ".", row->advice);

    writer_open_map(x->w, NULL);
    writer_text(x->w, "id", row->id);
    writer_text(x->w, "state", row->state);
    writer_bool(x->w, "served", is_served);
    if (row->rule != NULL)
        writer_text(x->w, "reason", row->rule->name);
    if (row->finding != NULL)
        writer_text(x->w, "finding", row->finding);
    if (row->owner != NULL)
        writer_text(x->w, "owner", row->owner);
    writer_number(x->w, "since_us", row->since_us);
    writer_text(x->w, "source", row->source);
    writer_text(x->w, "text", text);
    writer_close_map(x->w);
}

/* Sets the time at which the instance's state or failure began. If the history cannot tell, it is the time since which
 * that would have had a change. */
static void date_state(struct explanation *x, const struct instance *i, struct explain_row *row)
{
    const struct render_context *context = x->context;
    if (i->verdict.state == STATE_CRITICAL)
        row->since_us = alert_failing_since(context->alerts, i);
    if (row->since_us == 0)
        row->since_us = state_times_find(&x->state_times, context->alerts, i);
    row->is_exact = row->since_us != 0;
    if (row->is_exact)
        return;
    uint64_t registered_us = context->time->wall_us - (context->time->now_ms - i->registered_ms) * 1000;
    row->since_us = MAX(registered_us, alert_history_complete_since(context->alerts));
}

/* Writes the row of a registered instance. */
static void write_instance(struct explanation *x, const struct instance *i)
{
    enum served_reason reason = publish_lookup_reason(x->context->publisher, &x->match, i);
    char cause[CAUSE_MAX], outlook[TEXT_MAX], source[SOURCE_MAX + 1];
    bool is_failing = instance_grade(i) != GRADE_UP && i->drains == 0;

    struct explain_row row = {
        .id = i->spec->id,
        .state = instance_state_name(i->verdict.state),
        .rule = &served_rules[reason],
        .finding = finding_is_notable(i->verdict.finding) ? finding_rules[i->verdict.finding].name : NULL,
        .cause = describe_cause(x, i, reason, cause),
        .outlook = describe_outlook(x, i, reason, outlook),
        .source = registry_source(x->context->registry, i, source),
    };
    if (row.finding != NULL && i->remote_owner != NULL)
        row.owner = i->remote_owner->name;
    if (is_failing && host_instances_has_own_name(x->context->host_instances, i))
        row.advice = OWN_NAME_ADVICE;
    date_state(x, i, &row);
    write_row(x, &row);
}

/* Sets the counts and flags in `x` from the instances of the name. Returns the number of healthy instances. */
static unsigned count_instances(struct explanation *x)
{
    unsigned n_healthy = 0;
    struct publish_lookup at = x->match;
    for (const struct instance *i = publish_lookup_next(&at); i != NULL; i = publish_lookup_next(&at)) {
        x->n_registered++;
        if (instance_is_healthy(i))
            n_healthy++;
        if (instance_grade(i) == GRADE_UP)
            x->n_up++;
        enum served_reason reason = publish_lookup_reason(x->context->publisher, &x->match, i);
        if (served_rules[reason].is_served)
            x->n_served++;
        if (reason == REASON_LAST_RESORT)
            x->has_last_resorts = true;
        if (reason == REASON_ON_EMPTY)
            x->is_fallback = true;
    }
    return n_healthy;
}

/* Writes the first `count` healthy or unhealthy instances of the name. */
static void write_by_health(struct explanation *x, bool is_healthy, unsigned count)
{
    struct publish_lookup at = x->match;
    while (count > 0) {
        const struct instance *i = publish_lookup_next(&at);
        if (i == NULL)
            return;
        if (instance_is_healthy(i) == is_healthy) {
            write_instance(x, i);
            count--;
        }
    }
}

/* Says why an instance left the registry without deregistering, given its latest event. */
static const char *vanishing_reason(const struct alert_event *event)
{
    if (event->kind == ALERT_EXPIRED)
        return served_rules[REASON_LOST].text;
    if (event->kind == ALERT_CRASHED)
        return "its process ended unexpectedly";
    if (event->reason[0] != '\0')
        return event->reason;
    return "its checks failed for too long";
}

/* Writes a row for each of the first ROWS_MAX instances of the service that left the registry without deregistering,
 * and counts all of them in x->n_expired. Does nothing if the name has no service label. */
static void write_vanished(struct explanation *x)
{
    if (x->match.service_label[0] == '\0')
        return;
    struct alert *at = NULL;
    for (;;) {
        const struct alert_event *event =
            alert_next_vanished(x->context->alerts, x->context->client, x->match.service_label, &at);
        if (event == NULL)
            return;
        x->n_expired++;
        if (x->n_expired > ROWS_MAX)
            continue;
        const struct explain_row row = {.id = event->subject,
                                        .state = alert_kind_name(event->kind),
                                        .cause = vanishing_reason(event),
                                        .since_us = event->wall_us};
        write_row(x, &row);
    }
}

/* Writes the member "instances", and sets the counts in `x`. Unhealthy instances come first, so that the limit does not
 * hide them. */
static void write_instances(struct explanation *x)
{
    unsigned n_healthy = count_instances(x);
    unsigned n_unhealthy_rows = MIN(x->n_registered - n_healthy, ROWS_MAX);
    unsigned n_healthy_rows = MIN(n_healthy, ROWS_MAX - n_unhealthy_rows);
    writer_open_array(x->w, "instances");
    write_by_health(x, false, n_unhealthy_rows);
    write_by_health(x, true, n_healthy_rows);
    state_times_fini(&x->state_times);
    write_vanished(x);
    writer_close_array(x->w);
}

/* ── sentences ── */

/* Appends a formatted sentence to the open array. */
PRINTF_LIKE(2, 3) static void add_sentence(struct explanation *x, const char *fmt, ...)
{
    char text[TEXT_MAX];
    va_list args;
    va_start(args, fmt);
    vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    writer_text(x->w, NULL, text);
}

/* Returns a service that the client may read and whose name is similar to the one asked for, or NULL. Also considers
 * services whose last instance left without deregistering. */
static const char *find_similar_service(const struct explanation *x)
{
    const struct render_context *context = x->context;
    if (x->match.service_label[0] == '\0')
        return NULL;

    struct nearest near;
    nearest_init(&near, x->match.service_label);

    size_t n_candidates = 0;
    for (const struct service *s = registry_each(context->registry, NULL); s != NULL;
         s = registry_each(context->registry, s)) {
        if (!access_allows(context->client, RIGHT_READ, s->name))
            continue;
        nearest_offer(&near, s->name);
        n_candidates++;
        if (n_candidates == CANDIDATES_MAX)
            break;
    }

    struct alert *at = NULL;
    for (;;) {
        const struct alert_event *down = alert_next_vanished(context->alerts, context->client, NULL, &at);
        if (down == NULL)
            break;
        nearest_offer(&near, down->service);
    }

    return nearest_best(&near);
}

/* Returns true if the service or any of its instances has a check with tag=, which decides a tag instead of health. */
static bool has_tag_check(const struct service *s)
{
    if (s->policy.check != NULL && s->policy.check->has_tag)
        return true;
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link)
        for (size_t k = 0; k < i->spec->n_checks; k++)
            if (i->spec->more->checks[k].has_tag)
                return true;
    return false;
}

/* Explains a name whose service exists, but whose tag, instance ID or port name matches no instance. */
static void describe_unknown_label(struct explanation *x)
{
    const char *name = x->service->name;
    if (x->match.is_combination) {
        add_sentence(x, "The service %s has both parts of this name, but tags, IDs and port names do not combine.",
                     name);
        add_sentence(x, "Use only one of them.");
        return;
    }

    add_sentence(x, "The service %s has no instance with this tag, ID or port name.", name);
    if (has_tag_check(x->service))
        add_sentence(x, "A check with tag= gives its tag only while it passes; `rollcall ls %s` shows the results.",
                     name);
}

/* Returns true if the name has a service, but static data or a dot in the service's name keeps it out of DNS. */
static bool is_unpublished(const struct explanation *x)
{
    if (x->service == NULL)
        return false;
    return x->service->is_hidden || (x->match.is_static && x->n_registered > 0);
}

static bool has_only_expired_instances(const struct explanation *x)
{
    return x->n_expired > 0 && (x->service == NULL || x->service->n_registered == 0);
}

/* Adds a sentence that says what the name refers to. `name` is that of the service, which may not exist. */
static void describe_match(struct explanation *x, const char *name)
{
    const char *label = x->match.label;
    const char *plural = x->n_registered == 1 ? "" : "s";
    const char *with = label[0] != '\0' ? " with " : "";
    if (x->match.is_host)
        add_sentence(x, "The name belongs to a host; it resolves regardless of health.");
    else if (!x->match.is_local)
        add_sentence(x, "The name is outside this server's domains.");
    else if (is_unpublished(x) && strchr(name, '.') != NULL)
        add_sentence(x, "This name of the service %s is not published, because the service's name contains a dot.",
                     name);
    else if (is_unpublished(x))
        add_sentence(x, "This name of the service %s is not published, because the zone file shadows it.", name);
    else if (x->match.is_static)
        add_sentence(x, "The name is defined by static zone data.");
    else if (x->service != NULL && publish_is_withheld(x->context->publisher, x->service->folded))
        add_sentence(x, "The names of %s get SERVFAIL, because it has crashed this server; see `rollcall alerts`.",
                     name);
    else if (has_only_expired_instances(x))
        add_sentence(x, "The service %s is down: no instance is registered, and %u expired or crashed.", name,
                     x->n_expired);
    else if (x->match.is_id && x->n_registered > 1)
        add_sentence(x, "%u instances of %s state the ID %s; its name ignores their health.", x->n_registered, name,
                     label);
    else if (x->match.is_id)
        add_sentence(x, "This is the instance %s of %s; an instance name resolves regardless of its health.", label,
                     name);
    else if (x->match.is_peers)
        add_sentence(x,
                     "%u instance%s of %s%s%s; a peers name includes them regardless of health, priority and region.",
                     x->n_registered, plural, name, with, label);
    else if (x->is_fallback)
        add_sentence(x,
                     "No instance of this name is healthy, so on_empty = all serves all that are not drained or lost.");
    else if (x->match.service != NULL)
        add_sentence(x, "%u instance%s of %s%s%s, %u of them included in responses%s.", x->n_registered, plural, name,
                     with, label, x->n_served, x->has_last_resorts ? " as a last resort" : "");
    else if (x->service != NULL)
        describe_unknown_label(x);
    else if (x->match.has_supplement)
        add_sentence(x, "The name is defined by static zone data, which leaves its addresses to a service.");
    else if (!access_allows(x->context->client, RIGHT_READ, x->match.service_label))
        add_sentence(x,
                     "No static record has this name, but a wildcard, delegation or DNAME may cover it, or a service "
                     "that the token may not read.");
    else if (x->match.may_be_covered)
        add_sentence(
            x,
            "No registered instance or static record has this name, but a wildcard, delegation or DNAME may cover it.");
    else
        add_sentence(x, "No registered instance or static record has this name.");
}

/* Adds a sentence about the deregistration of the service's last instance. Returns false if there is none. */
static bool describe_departure(struct explanation *x, const char *service)
{
    char text[DEPARTURE_TEXT_MAX];
    const struct alert_event *departure = departure_find(x->context, service);
    if (departure == NULL || x->match.is_static || x->match.is_host)
        return false;
    writer_text(x->w, NULL, departure_describe(x->context, departure, text));
    return true;
}

/* Adds the sentences that say what the name refers to and who has deregistered its service, or else a similar name if
 * it may be mistyped. */
static void describe_name(struct explanation *x)
{
    if (x->service == NULL) {
        describe_match(x, x->match.service_label);
        if (describe_departure(x, x->match.service_label))
            return;
        if (x->match.is_static || x->match.has_supplement || x->n_expired > 0)
            return;
        const char *similar = find_similar_service(x);
        if (similar != NULL)
            add_sentence(x, "Did you mean %s?", similar);
        return;
    }
    describe_match(x, x->service->name);
    describe_departure(x, x->service->name);
    if (x->match.has_static_srv)
        add_sentence(x, "The zone file replaces the SRV records of this name; they do not depend on health.");
    else if (x->match.has_supplement)
        add_sentence(x, "The zone file also has records at this name, which replace only their own types.");
}

/* Adds sentences that say why responses omit addresses, and where to find them all. */
static void describe_balancing(struct explanation *x, const char *name)
{
    enum answer_mode mode = service_answer_mode(x->service);
    if (mode != service_requested_answer_mode(x->service))
        add_sentence(x, "A and AAAA responses omit addresses to keep that share.");
    else if (mode == ANSWER_AUTO)
        add_sentence(x, "The weights are unequal, so A and AAAA responses omit addresses to keep the shares.");
    else
        add_sentence(x, "With answer = %s, A and AAAA responses omit addresses to keep the shares.",
                     answer_mode_names[mode]);
    if (x->service->share != NULL) /* all.NAME has no weights, so it would give the canary a full part. */
        add_sentence(x, "Proxies, gRPC and other clients that need every address must use SRV records or "
                        "`rollcall export`, which keep the share.");
    else
        add_sentence(x, "Proxies, gRPC and other clients that need every address must use all.%.255s", name);
}

/* Returns true if the full name is that of the virtual address. */
static bool is_virtual_name(const struct config_virtual *v, const char *full_name)
{
    char start[sizeof(v->name)];
    CSTR_COPY_N(start, full_name, strlen(v->name));
    return label_equal(start, v->name) && full_name[strlen(v->name)] == '.';
}

/* Adds a sentence for each virtual address of the service: those of the name `of_name`, or all for NULL.
 * Returns whether there was any. */
static bool describe_virtuals(struct explanation *x, const char *of_name)
{
    size_t n = 0;
    bool has_any = false;
    const struct config_virtual *all =
        x->service != NULL ? publish_virtuals(x->context->publisher, x->service->name, &n) : NULL;
    for (size_t i = 0; i < n; i++) {
        char address[IP_ENDPOINT_TEXT_MAX];
        struct virtual_targets targets;
        if (of_name != NULL && !is_virtual_name(&all[i], of_name))
            continue;
        publish_virtual_targets(x->context->publisher, &all[i], NULL, 0, &targets);
        add_sentence(x, "%s has the address %s, which leads to %zu instance%s on hosts that run rollcall-virtual.",
                     all[i].name, ip_endpoint_text(&all[i].at, address), targets.n, targets.n == 1 ? "" : "s");
        if (targets.n_unusable > 0)
            add_sentence(x, "It omits %u without a port or a usable address of its family.", targets.n_unusable);
        free(targets.items);
        has_any = true;
    }
    return has_any;
}

/* Says where the data comes from on a cluster node that has lost etcd. */
static void describe_outage(struct explanation *x)
{
    const struct node_list *nodes = x->context->nodes;
    if (nodes == NULL || !nodes->lacks_etcd)
        return;
    if (nodes->feeder != NULL)
        add_sentence(x, "This node cannot use etcd, and receives changes through the node %s.", nodes->feeder->name);
    else
        add_sentence(x, "This node cannot use etcd and has found no peer that can, so its data may be out of date.");
}

/* Writes the member "explanation". Needs the counts from write_instances. */
static void write_sentences(struct explanation *x, const char *full_name, const char *const notes[2])
{
    writer_open_array(x->w, "explanation");
    bool is_virtual = x->match.is_static && describe_virtuals(x, full_name);
    if (!is_virtual) {
        describe_name(x);
        describe_virtuals(x, NULL);
    }
    if (x->service != NULL)
        steering_write_sentences(x->w, x->context, x->service);
    if (x->match.is_balanced)
        describe_balancing(x, full_name);
    if (x->n_registered > ROWS_MAX || x->n_expired > ROWS_MAX)
        add_sentence(x, "At most %d registered and %d expired instances are listed.", ROWS_MAX, ROWS_MAX);
    describe_outage(x);
    for (size_t k = 0; k < 2; k++)
        if (notes[k] != NULL)
            writer_text(x->w, NULL, notes[k]);
    writer_close_array(x->w);
}

/* ── the whole explanation ── */

/* Returns the service with this name if it exists and the client may read it, or else NULL. */
static const struct service *readable_service(const struct render_context *context, const char *name)
{
    if (!access_allows(context->client, RIGHT_READ, name))
        return NULL;
    return registry_service(context->registry, name);
}

/* Returns true if `name` is that of a service that the client may read, and that has lost its last instance. */
static bool is_vanished_service(const struct render_context *context, const char *name)
{
    if (stored_service_name_check(name, NULL) != 0 || !access_allows(context->client, RIGHT_READ, name))
        return false;
    return alert_has_vanished(context->alerts, name) || departure_find(context, name) != NULL;
}

/* Returns true if the user probably left out the domain: `text` is a single label, an SRV alias, the name of a service,
 * or ends with a service that is registered, has an alert or has just been deregistered. Only services that the client
 * may read count. */
static bool is_relative(const struct render_context *context, const char *text)
{
    const char *dot = strrchr(text, '.');
    if (dot == NULL || readable_service(context, text) != NULL || is_vanished_service(context, text))
        return true;
    const char *last_label = dot + 1;
    if (last_label[0] == '_' || readable_service(context, last_label) != NULL)
        return true;
    if (departure_find(context, last_label) != NULL)
        return true;
    if (!access_allows(context->client, RIGHT_READ, last_label))
        return false;
    return stored_service_name_check(last_label, NULL) == 0 && alert_latest(context->alerts, last_label, NULL) != NULL;
}

/* Sets x->match for `name`, the parsed form of `text`. If the name is relative and outside the local domains, appends
 * the first domain to `name` and looks that up instead. */
static void look_up(struct explanation *x, const char *text, struct dns_name *name)
{
    publish_lookup(x->context->publisher, name, &x->match);
    if (!x->match.is_local && is_relative(x->context, text) && publish_append_domain(x->context->publisher, name))
        publish_lookup(x->context->publisher, name, &x->match);
}

/* Removes from the match all that depends on services that the client may not read. */
static void hide_unreadable(const struct access_client *c, struct publish_lookup *match)
{
    if (match->service != NULL && !access_allows(c, RIGHT_READ, match->service->name))
        publish_lookup_drop_service(match);
}

/* Returns the service that the name matches, or else the one called `text`, or else the one in the name's service label
 * (match.service_label), as when only the tag or instance ID is unknown. Returns NULL if there is none to read. */
static const struct service *find_service(const struct explanation *x, const char *text)
{
    if (x->match.service != NULL)
        return x->match.service;
    const struct service *named = readable_service(x->context, text);
    if (named != NULL)
        return named;
    return readable_service(x->context, x->match.service_label);
}

static const char *source_of(const struct instance *i)
{
    return cstr_or_empty(attribute_text(i->spec, ATTRIBUTE_SOURCE));
}

struct collision_search {
    const struct access_client *client;
    const struct instance_spec *spec;
};

/* Returns true if the instance is a container that the client may read, on another host than the search's. */
static bool is_container_elsewhere(const void *arg, const struct instance *i)
{
    const struct collision_search *s = arg;
    if (!spec_is_container(i->spec) || strcmp(spec_agent_suffix(i->spec), spec_agent_suffix(s->spec)) == 0)
        return false;
    return access_allows(s->client, RIGHT_READ, i->service->name);
}

/* Warns if the instance is a container, and one on another host has the same IPv4 address. Returns whether it has. */
static bool warn_of_collision(struct explanation *x, const struct instance *i)
{
    if (!spec_is_container(i->spec) || !i->spec->has_v4)
        return false;

    const uint8_t *v4 = i->spec->v4;
    const struct collision_search search = {.client = x->context->client, .spec = i->spec};
    const struct instance *other =
        registry_find_at_address(x->context->registry, v4, sizeof(i->spec->v4), is_container_elsewhere, &search);
    if (other == NULL)
        return false;

    add_sentence(x,
                 "%s (%s) and %s (%s) both have the address %u.%u.%u.%u, so clients may reach the wrong one. "
                 "Publish their ports.",
                 i->service->name, source_of(i), other->service->name, source_of(other), v4[0], v4[1], v4[2], v4[3]);
    return true;
}

static void warn_of_skipped(void *arg, const struct listed_host *host)
{
    struct explanation *x = arg;
    const char *service = x->service != NULL ? x->service->name : x->match.service_label;
    const char *list = host->report.skipped;
    for (struct skipped s; x->n_skipped < ROWS_MAX && skipped_next(&list, &s);) {
        if (!label_equal(s.service, service))
            continue;
        x->n_skipped++;
        add_sentence(x, "The agent on %s skips the container %s: %s.", host->report.name, s.container, s.reason);
    }
}

/* Writes the member "warnings": one if the name has address records of instances whose ports differ, one for the first
 * collision of addresses, and one for each container that an agent skips. */
static void write_warnings(struct explanation *x, const struct dns_name *name)
{
    bool is_srv_only = name->wire[0] > 0 && name->wire[1] == '_';
    writer_open_array(x->w, "warnings");

    if (x->match.service != NULL && !x->match.is_static && !is_srv_only) {
        struct port_set ports = {.n = 0};
        struct publish_lookup at = x->match;
        for (const struct instance *i = publish_lookup_next(&at); i != NULL; i = publish_lookup_next(&at))
            port_set_add(&ports, i->spec->port);

        char warning[PORT_SET_TEXT_MAX];
        size_t n;
        const struct config_virtual *first = publish_virtuals(x->context->publisher, x->match.service->name, &n);
        if (port_set_warning(&ports, x->match.service->name, n > 0 && first->tag[0] == '\0', warning))
            writer_text(x->w, NULL, warning);
    }

    struct publish_lookup rest = x->match;
    for (unsigned n = 0; n < ROWS_MAX; n++) {
        const struct instance *i = publish_lookup_next(&rest);
        if (i == NULL || warn_of_collision(x, i))
            break;
    }

    bool may_read = x->service != NULL || access_allows(x->context->client, RIGHT_READ, x->match.service_label);
    if (may_read && x->context->host_reports != NULL)
        host_reports_each_skipping(x->context->host_reports, warn_of_skipped, x);
    writer_close_array(x->w);
}

/* Returns true if the name is in the client's scope or belongs to the zone data. Needs hide_unreadable first. */
static bool may_explain(const struct explanation *x)
{
    if (x->service != NULL)
        return true;
    if (x->match.is_static || x->match.has_supplement || x->match.is_service_static)
        return true;
    bool has_label = x->match.service_label[0] != '\0';
    return access_allows(x->context->client, RIGHT_READ, has_label ? x->match.service_label : NULL);
}

#define REMEDY "run `sudo rollcall explain` on a server, or grant the right read=%s"

/* Returns ERR_NOPERM with a message for the name `text`, which may be a mistyped name in the client's scope. */
static int deny(const struct explanation *x, const char *text, struct err *e)
{
    const char *token = access_name(x->context->client);
    const char *similar = find_similar_service(x);
    const char *service = strchr(text, '.') == NULL ? text : "SERVICE"; /* The match would reveal what exists. */
    if (similar != NULL)
        return err_set(e, ERR_NOPERM, "token \"%s\" may not read \"%.100s\"; " REMEDY "; or did you mean %s?", token,
                       text, service, similar);
    return err_set(e, ERR_NOPERM, "token \"%s\" may not read \"%.100s\"; " REMEDY, token, text, service);
}

int explain_name(const struct render_context *context, const char *text, const char *const notes[2], struct writer *w,
                 struct err *e)
{
    struct dns_name name;
    if (dns_name_parse(text, &name, e) != 0)
        return ERR_BADARG;
    dns_name_fold_exact(&name);

    struct explanation x = {.context = context, .w = w};
    publish_strip_own_subdomain(context->publisher, &name);
    look_up(&x, text, &name);
    hide_unreadable(context->client, &x.match);
    bool is_unmatched = x.match.service == NULL && !x.match.is_static;
    if (is_unmatched &&
        is_vanished_service(context, text)) /* A name with a dot is not the service label of any name. */
        label_fold(text, x.match.service_label);
    x.service = find_service(&x, text);
    if (!may_explain(&x))
        return deny(&x, text, e);

    char full_name[DNS_NAME_TEXT_MAX];
    writer_text(w, "name", dns_name_text(name.wire, full_name));
    writer_bool(w, "balanced", x.match.is_balanced);
    writer_bool(w, "has_share", x.service != NULL && x.service->share != NULL);
    write_instances(&x);
    write_sentences(&x, full_name, notes);
    write_warnings(&x, &name);
    writer_close_map(w);
    return 0;
}
