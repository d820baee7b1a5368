/* See explain.h. Instances store no time of their last state change; the change log and the alerts supply it. */
#include "explain/explain.h"

#include <stdio.h>

#include "base/duration.h"
#include "base/text/nearest.h"
#include "registry/port_set.h"

#define ROWS_MAX       1000  /* registered instances listed, and likewise expired ones */
#define CANDIDATES_MAX 10000 /* names compared with a mistyped one */

struct explanation {
    const struct explain_request *rq;
    struct writer *w;
    struct publish_lookup match;
    const struct service *service;             /* also set if only the tag or instance ID is unknown */
    unsigned n, n_served, n_expired, priority; /* `priority` is the lowest value among the served instances. */
    bool serves_all;                           /* The name returns its instances whatever their state. */
    char text[DNS_NAME_TEXT_MAX];
};

#define SENTENCE(x, ...) (snprintf((x)->text, sizeof((x)->text), __VA_ARGS__), writer_text((x)->w, NULL, (x)->text))

/* Returns whether an adaptive check is failing, and only the lack of other instances delays its effect. */
static bool is_kept_despite_failures(const struct instance *i)
{
    for (size_t k = 0; k < instance_n_checks(i); k++) {
        const struct check_spec *spec = &i->checks->specs[k];
        const struct check_state *c = &i->checks->states[k];
        bool is_failing = spec->is_adaptive && !spec->has_tag && c->fall > 0;
        if (is_failing && !instance_may_fail_fast(i, check_failure_kind(c->output)))
            return true;
    }
    return false;
}

static const char *reason_of(struct explanation *x, const struct instance *i, const struct alert_event *alert)
{
    const char *drain = instance_drain_reason(i);
    if (i->state == STATE_HELD || i->state == STATE_LOST)
        return i->state == STATE_HELD ? "its health changes too often" : "its lease was not renewed";
    snprintf(x->text, sizeof(x->text), "its host is drained; %s", drain != NULL && *drain ? drain : "no reason given");
    if (i->state == STATE_DRAINING || i->state == STATE_MAINTENANCE)
        return drain != NULL ? x->text : "";
    if (i->is_unresolved || i->state == STATE_STARTING)
        return i->is_unresolved ? "its host name has no address" : "its checks have not passed yet";
    if (instance_is_healthy(i) && instance_priority(i) > x->priority && !x->match.is_peers)
        return "standby, because another instance has a lower priority value";
    if (is_kept_despite_failures(i))
        return "a check is failing, but too few instances would remain; it leaves after about 30 s of failures";
    if (instance_is_overdue(i))
        return checks_reason(i->checks, x->text);
    return instance_n_checks(i) == 0 && alert != NULL ? alert->reason : checks_reason(i->checks, x->text);
}

/* `is_exact` is false if the state may have begun before `since_us`. */
static void write_row(struct explanation *x, const char *id, const char *state, bool is_served, uint64_t since_us,
                      bool is_exact, const char *reason)
{
    char age[DURATION_TEXT_MAX], text[INSTANCE_ID_MAX + 2 * CHECKS_REASON_MAX];
    duration_format_approx(x->rq->time->wall_us > since_us ? (x->rq->time->wall_us - since_us) / 1000 : 0, age);
    snprintf(text, sizeof(text), "%s is %s, %s for %s%s%s%.160s", id, is_served ? "served" : "excluded", state,
             is_exact ? "" : "at least ", age, reason[0] != '\0' ? ": " : "", reason);
    writer_open_map(x->w, NULL);
    writer_text(x->w, "id", id);
    writer_text(x->w, "state", state);
    writer_bool(x->w, "served", is_served);
    writer_number(x->w, "since_us", since_us);
    writer_text(x->w, "text", text);
    writer_close_map(x->w);
}

static void write_instance(struct explanation *x, const struct instance *i)
{
    const struct alert_event *alert = alert_latest(x->rq->alerts, i->service->name, i->spec->id);
    const struct change *c = changelog_after(x->rq->changelog, i->revision - 1);
    uint64_t since_us = c != NULL ? c->wall_us : x->rq->time->wall_us - (x->rq->time->now_ms - i->registered_ms) * 1000;
    bool has_alert = alert != NULL && alert_kind_is_failure(alert->kind) && i->state != STATE_STARTING;
    bool is_exact = c != NULL && c->spec == i->spec && c->old_state != i->state;
    bool is_served = !x->match.is_static && (x->serves_all ? !i->is_unresolved : instance_is_served(i));
    write_row(x, i->spec->id, instance_state_name(i->state), is_served, has_alert ? alert->wall_us : since_us, is_exact,
              reason_of(x, i, alert));
}

static void write_instances(struct explanation *x)
{
    const struct instance *i;
    const struct alert_event *gone;
    unsigned n_by_health[2] = {0}, n_rows = 0;
    for (struct publish_lookup at = x->match; (i = publish_lookup_next(&at)) != NULL; x->n++) {
        x->n_served += instance_is_served(i);
        n_by_health[instance_is_healthy(i)]++;
        if (instance_is_served(i) && instance_priority(i) < x->priority)
            x->priority = instance_priority(i);
    }
    bool is_fallback = x->n > 0 && x->n_served == 0 && x->service->policy.on_empty == ON_EMPTY_ALL;
    x->serves_all = x->match.is_id || x->match.is_peers || is_fallback;
    writer_open_array(x->w, "instances");
    for (int is_healthy = 0; is_healthy < 2; is_healthy++) {
        unsigned end = n_rows + n_by_health[is_healthy] < ROWS_MAX ? n_rows + n_by_health[is_healthy] : ROWS_MAX;
        for (struct publish_lookup at = x->match; n_rows < end && (i = publish_lookup_next(&at)) != NULL;) {
            if (instance_is_healthy(i) == is_healthy) {
                write_instance(x, i);
                n_rows++;
            }
        }
    }
    for (struct alert *at = NULL; (gone = alert_next_vanished(x->rq->alerts, x->rq->client, x->match.owner, &at));)
        if (x->match.owner[0] != '\0' && x->n_expired++ < ROWS_MAX)
            write_row(x, gone->subject, alert_kind_name(gone->kind), false, gone->wall_us, true,
                      gone->kind == ALERT_EXPIRED ? "its lease was not renewed"
                      : gone->reason[0] != '\0'   ? gone->reason
                                                  : "its checks failed for too long");
    writer_close_array(x->w);
}

static void suggest(struct explanation *x)
{
    const struct alert_event *down;
    struct nearest near;
    size_t n = 0;
    nearest_init(&near, x->match.owner);
    for (const struct service *s = NULL; n < CANDIDATES_MAX && (s = registry_each(x->rq->registry, s)) != NULL;) {
        if (access_allows(x->rq->client, RIGHT_READ, s->name)) {
            nearest_offer(&near, s->name);
            n++;
        }
    }
    for (struct alert *at = NULL; (down = alert_next_vanished(x->rq->alerts, x->rq->client, NULL, &at)) != NULL;)
        nearest_offer(&near, down->service);
    if (nearest_best(&near) != NULL)
        SENTENCE(x, "Did you mean %s?", nearest_best(&near));
}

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

static void describe_unknown_label(struct explanation *x)
{
    const char *name = x->service->name;
    SENTENCE(x, "The service %s has no instance with this tag, ID or port name.", name);
    if (has_tag_check(x->service))
        SENTENCE(x, "A check with tag= gives its tag only while it passes; `rollcall ls %s` shows the results.", name);
}

static void describe(struct explanation *x)
{
    const struct service *s = x->service;
    const char *name = s != NULL ? s->name : x->match.owner, *label = x->match.label;
    if (!x->match.is_local)
        SENTENCE(x, "The name is outside this server's domains.");
    else if (s != NULL && (s->is_hidden || (x->match.is_static && x->n > 0)))
        SENTENCE(x, "This name of the service %s is not published, because %s.", name,
                 strchr(name, '.') != NULL ? "the service's name contains a dot" : "the zone file shadows it");
    else if (x->match.is_static)
        SENTENCE(x, "The name is defined by static zone data.");
    else if (x->n_expired > 0 && (s == NULL || s->n_registered == 0))
        SENTENCE(x, "The service %s is down: no instance is registered, and %u expired.", name, x->n_expired);
    else if (x->match.is_id)
        SENTENCE(x, "This is the instance %s of %s; an instance name resolves regardless of its health.", label, name);
    else if (x->match.is_peers)
        SENTENCE(x, "%u instance%s of %s%s%s; a peers name includes them regardless of health, priority and region.",
                 x->n, x->n == 1 ? "" : "s", name, label[0] != '\0' ? " with " : "", label);
    else if (x->serves_all)
        SENTENCE(x, "No instance of this name is healthy, so on_empty = all serves all of them.");
    else if (x->match.service != NULL)
        SENTENCE(x, "%u instance%s of %s%s%s, %u of them included in responses.", x->n, x->n == 1 ? "" : "s", name,
                 label[0] != '\0' ? " with " : "", label, x->n_served);
    else if (s != NULL)
        describe_unknown_label(x);
    else
        SENTENCE(x, "No registered instance or static record has this name%s.",
                 x->match.may_be_covered ? ", but a wildcard, delegation or DNAME may cover it" : "");
    bool depends_on_health = !x->match.is_id && !x->match.is_peers;
    if (s != NULL && s->is_protected && depends_on_health)
        SENTENCE(x, "Too few instances are healthy, so protection mode also serves the failed ones.");
    if (s == NULL && name[0] != '\0' && !x->match.is_static && x->n_expired == 0)
        suggest(x);
}

static void describe_balancing(struct explanation *x, const char *name)
{
    enum answer_mode mode = service_answer_mode(x->service);
    if (mode == ANSWER_AUTO)
        SENTENCE(x, "The weights are unequal, so A and AAAA responses omit addresses to keep the shares.");
    else
        SENTENCE(x, "With answer = %s, A and AAAA responses omit addresses to keep the shares.",
                 answer_mode_names[mode]);
    SENTENCE(x, "Proxies, gRPC and other clients that need every address must use all.%.255s", name);
}

/* Appends the first domain to a single label, an SRV alias, or a name that ends with a known service. */
static int look_up(struct explanation *x, const char *text, struct dns_name *name)
{
    const struct dns_name *apex = publish_domain_at(x->rq->publisher, 0);
    const char *dot = strrchr(text, '.');
    int rc = publish_lookup(x->rq->publisher, name, &x->match);
    bool is_relative = dot == NULL || dot[1] == '_' || x->service != NULL ||
                       registry_service(x->rq->registry, dot + 1) != NULL ||
                       (service_name_check(dot + 1, NULL) == 0 && alert_latest(x->rq->alerts, dot + 1, NULL) != NULL);
    if (x->match.is_local || !is_relative || apex == NULL || name->len + apex->len > DNS_NAME_MAX)
        return rc;
    memcpy(name->wire + name->len - 1, apex->wire, apex->len);
    name->len += apex->len - 1;
    return publish_lookup(x->rq->publisher, name, &x->match);
}

/* Warns about different ports, unless the name has no address records of instances. */
static void write_warnings(struct explanation *x, const struct dns_name *name)
{
    bool is_srv_only = name->wire[0] > 0 && name->wire[1] == '_';
    writer_open_array(x->w, "warnings");
    if (x->match.service != NULL && !x->match.is_static && !is_srv_only) {
        struct port_set ports = {.n = 0};
        const struct instance *i;
        for (struct publish_lookup at = x->match; (i = publish_lookup_next(&at)) != NULL;)
            port_set_add(&ports, i->spec->port);
        if (port_set_warning(&ports, x->match.service->name, x->text))
            writer_text(x->w, NULL, x->text);
    }
    writer_close_array(x->w);
}

int explain_name(const struct explain_request *rq, const char *text, const char *const notes[2], struct writer *w,
                 struct err *e)
{
    struct explanation x = {.rq = rq, .w = w, .priority = UINT16_MAX, .service = registry_service(rq->registry, text)};
    struct dns_name name;
    if (dns_name_parse(text, &name, e) != 0)
        return ERR_BADARG;
    dns_name_fold_exact(&name);
    w->out->failed |= look_up(&x, text, &name) != 0;
    if (x.match.service != NULL || x.service == NULL)
        x.service = x.match.service != NULL ? x.match.service : registry_service(rq->registry, x.match.owner);
    if (!explain_may_read(rq->client, x.service, &x.match))
        return err_set(e, ERR_NOPERM, "token \"%s\" may not read \"%.100s\"", access_name(rq->client), text);
    char full_name[DNS_NAME_TEXT_MAX];
    writer_text(w, "name", dns_name_text(name.wire, full_name));
    writer_bool(w, "balanced", x.match.is_balanced);
    write_instances(&x);
    writer_open_array(w, "explanation");
    for (const struct instance **i = x.match.at_address; i < x.match.at_address + x.match.n_at_address; i++)
        SENTENCE(&x, "The instance %s of %s is registered at this address.", (*i)->spec->id, (*i)->service->name);
    if (x.match.n_at_address == 0)
        describe(&x);
    if (x.match.is_balanced)
        describe_balancing(&x, full_name);
    if (x.n > ROWS_MAX || x.n_expired > ROWS_MAX)
        SENTENCE(&x, "At most %d registered and %d expired instances are listed.", ROWS_MAX, ROWS_MAX);
    for (size_t i = 0; i < 2; i++)
        if (notes[i] != NULL)
            writer_text(w, NULL, notes[i]);
    writer_close_array(w);
    write_warnings(&x, &name);
    writer_close_map(w);
    return w->out->failed ? err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM)) : 0;
}

bool explain_may_read(const struct access_client *c, const struct service *s, const struct publish_lookup *match)
{
    bool is_allowed = s == NULL || access_allows(c, RIGHT_READ, s->name);
    for (size_t i = 0; i < match->n_at_address; i++)
        is_allowed = is_allowed && access_allows(c, RIGHT_READ, match->at_address[i]->service->name);
    return is_allowed;
}
