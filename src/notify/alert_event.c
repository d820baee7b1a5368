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

struct notices {
    const struct registry *registry;
    struct problems problems;
    struct alert_record **ring; /* event history: a ring of `cap` counted references */
    uint32_t cap, first, n;
    uint64_t last; /* number of the newest event */
    bool has_own;  /* this process has generated an event, in addition to any restored ones */
};

const char *notice_kind_name(enum notice_kind k)
{
    return config_event_words[k];
}

const char *notice_severity_name(enum notice_severity s)
{
    return config_severity_words[s];
}

bool notice_is_problem(enum notice_kind k)
{
    return k == NOTICE_CRITICAL || k == NOTICE_EXPIRED || k == NOTICE_FLAPPING || k == NOTICE_EMPTY ||
           k == NOTICE_DEGRADED;
}

int notices_new(uint32_t cap, uint64_t hash_key, const struct registry *r, struct notices **out)
{
    struct notices *n = calloc(1, sizeof(*n));
    if (n == NULL)
        return ERR_NOMEM;
    n->registry = r;
    n->cap = cap > 0 ? cap : 1;
    n->ring = calloc(n->cap, sizeof(struct alert_record *));
    if (problems_init(&n->problems, hash_key) != 0 || n->ring == NULL) {
        notices_free(n);
        return ERR_NOMEM;
    }
    *out = n;
    return 0;
}

void notices_free(struct notices *n)
{
    if (n == NULL)
        return;
    for (uint32_t i = 0; i < n->n; i++)
        record_unref(n->ring[(n->first + i) % n->cap]);
    free(n->ring);
    problems_fini(&n->problems);
    free(n);
}

const struct service *notices_service(const struct notices *n, const struct notice *x)
{
    return x->service != NULL ? registry_service(n->registry, x->service) : NULL;
}

struct problems *notices_problems(struct notices *n)
{
    return &n->problems;
}

/* ── history ── */

static const struct notice *entry(const struct notices *n, uint32_t i)
{
    return &n->ring[((uint64_t)n->first + i) % n->cap]->notice;
}

static void remember(struct notices *n, struct alert_record *r)
{
    if (n->n == n->cap) {
        record_unref(n->ring[n->first]);
        n->first = (n->first + 1) % n->cap;
        n->n--;
    }
    n->ring[((uint64_t)n->first + n->n++) % n->cap] = record_ref(r);
    n->last = r->notice.number;
}

const struct notice *notices_after(const struct notices *n, uint64_t after)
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

bool notice_is_of(const struct notice *n, const char *service)
{
    char folded[SERVICE_NAME_MAX + 1];
    return service[0] == '\0' || (n->service != NULL && strcmp(label_fold(n->service, folded), service) == 0);
}

void notices_restore(struct notices *n, const struct notice *was)
{
    struct alert_record *r;
    if (n->has_own || was->number <= n->last || record_new(was, NULL, &r) != 0)
        return;
    remember(n, r);
    record_unref(r);
}

uint64_t notices_before(const struct notices *n, uint32_t count)
{
    return count < n->n ? entry(n, n->n - count - 1)->number : 0;
}

/* ── raising and resolving alerts ── */

struct news {
    struct notice notice;
    struct description *desc; /* becomes alert_record.desc */
    bool is_quiet;            /* update the alert without adding the event to the history */
    bool has_lapsed;          /* the instance or service is no longer registered */
    bool is_common;
};

/* Records the event and updates its alert, which is created if *p is NULL. Returns 0, ERR_NOMEM or ERR_LIMIT. */
static int put(struct notices *n, struct news *x, struct problem **p)
{
    struct notice *notice = &x->notice;
    struct alert_record *r;
    if (!x->is_quiet && notice->number <= n->last)
        notice->number = n->last + 1;
    if (!notice_is_problem(notice->kind))
        notice->since_us = (*p)->began_us;
    int rc = record_new(notice, x->desc, &r);
    if (rc != 0)
        return rc;
    if (!x->is_quiet) {
        remember(n, r);
        n->has_own = true;
    }
    if (*p == NULL) {
        rc = problems_add(&n->problems, r, p);
        if (rc != 0)
            record_unref(r);
        return rc;
    }
    if (notice_is_problem(notice->kind) && !problem_lasts(*p)) {
        (*p)->began_us = notice->wall_us;
        (*p)->severity = notice->severity;
    }
    problems_renew(&n->problems, *p, r);
    return 0;
}

/* Attaches the instance spec to an alert that was restored before its instance was registered again. The alert is then
 * re-evaluated, because the spec's tags may match a notifier's filter. */
static void recognise(struct notices *n, struct problem *p, struct description *desc)
{
    struct alert_record *r = p->newest;
    if (r->desc == NULL && desc != NULL)
        r->desc = description_ref(desc);
    r->notice.desc = r->notice.subject != NULL ? r->desc : NULL;
    problems_renew(&n->problems, p, record_ref(r));
}

static void follow(struct notices *n, struct news *x)
{
    bool is_problem = notice_is_problem(x->notice.kind);
    struct problem *p = problems_find(&n->problems, x->notice.service, x->notice.subject);
    bool lasts = p != NULL && problem_lasts(p);
    if (is_problem ? !lasts || p->newest->notice.kind != x->notice.kind : lasts) {
        int rc = put(n, x, &p);
        if (rc != 0 && !lasts) {
            n->problems.missed[x->notice.kind]++;
            return;
        }
        problems_doubt(&n->problems, p, rc != 0);
    } else if (p != NULL) {
        if (p->is_unsure)
            recognise(n, p, x->desc);
        problems_doubt(&n->problems, p, false);
    }
    if (p != NULL) {
        if (p->is_common && !x->is_common)
            problems_renew(&n->problems, p, record_ref(p->newest)); /* re-evaluate: this node must now notify */
        p->is_common = x->is_common;
        problems_lapse(&n->problems, p, x->has_lapsed || !is_problem);
    }
}

/* ── instances ── */

/* Maps an instance state to an event kind. Returns false if the state is neither a failure nor a recovery. */
static bool judge_state(enum instance_state s, enum notice_kind *out)
{
    static const struct {
        bool says_something;
        enum notice_kind kind;
    } judgements[] = {
        [STATE_PASSING] = {true, NOTICE_PASSING},   [STATE_WARNING] = {true, NOTICE_PASSING},
        [STATE_CRITICAL] = {true, NOTICE_CRITICAL}, [STATE_HELD] = {true, NOTICE_FLAPPING},
        [STATE_LOST] = {true, NOTICE_EXPIRED},      [STATE_DRAINING] = {true, NOTICE_GONE},
        [STATE_MAINTENANCE] = {true, NOTICE_GONE},
    };
    *out = judgements[s].kind;
    return judgements[s].says_something;
}

static bool judge(const struct effect *x, enum notice_kind *out)
{
    enum instance_state old = x->u.change.old_state;
    if (!x->u.change.gone)
        return judge_state(x->u.change.new_state, out);
    bool has_failed = x->u.change.kind == CHANGE_EXPIRED && old != STATE_DRAINING && old != STATE_MAINTENANCE;
    *out = has_failed ? NOTICE_EXPIRED : NOTICE_GONE;
    return true;
}

static void count_served(struct notice *n, const struct service *s)
{
    n->service = s->name;
    n->n_served = service_in_answers(s);
    n->n_registered = s->n_registered;
}

static void follow_instance(struct notices *n, const struct effect *x, enum notice_kind kind, uint64_t wall_us)
{
    char why[CHECKS_WHY_MAX] = "";
    struct description *desc = x->u.change.new_desc != NULL ? x->u.change.new_desc : x->u.change.old_desc;
    struct news news = {
        .desc = desc, .is_quiet = x->u.change.is_quiet, .has_lapsed = x->u.change.gone, .is_common = true};
    if (kind == NOTICE_CRITICAL || kind == NOTICE_FLAPPING)
        effect_health_reason(x, why);
    news.notice = (struct notice){
        .number = 2 * x->u.change.revision,
        .wall_us = wall_us,
        .kind = kind,
        .severity = notice_is_problem(kind) ? SEVERITY_WARNING : SEVERITY_INFO,
        .subject = desc->id,
        .why = why,
    };
    count_served(&news.notice, x->u.change.service);
    follow(n, &news);
}

/* ── services ── */

/* Chooses the event for a service, if any. A service is down only if its instances failed, not if they were removed. */
static bool judge_service(const struct effect *x, bool has_expired, enum notice_kind *out)
{
    const struct service *s = x->u.change.service;
    bool was_last = s->n_registered == 0 || instance_state_is_served(x->u.change.old_state);
    if (service_in_answers(s) > 0)
        *out = NOTICE_BACK;
    else if (s->n_failed > 0 || (has_expired && was_last))
        *out = NOTICE_EMPTY;
    else if (s->n_registered == 0 && !has_expired)
        *out = NOTICE_GONE;
    else
        return false;
    return true;
}

void notices_change(struct notices *n, const struct effect *x, uint64_t wall_us)
{
    enum notice_kind kind = NOTICE_GONE;
    bool is_judged = x->u.change.instance != NULL && judge(x, &kind);
    struct description *desc = x->u.change.new_desc != NULL ? x->u.change.new_desc : x->u.change.old_desc;
    if (is_judged)
        follow_instance(n, x, kind, wall_us);
    if (!judge_service(x, is_judged && kind == NOTICE_EXPIRED, &kind))
        return;
    struct news news = {.desc = desc,
                        .is_quiet = x->u.change.is_quiet,
                        .has_lapsed = x->u.change.service->n_registered == 0,
                        .is_common = true,
                        .notice = {.number = 2 * x->u.change.revision + 1,
                                   .wall_us = wall_us,
                                   .kind = kind,
                                   .severity = kind == NOTICE_EMPTY ? SEVERITY_CRITICAL : SEVERITY_INFO}};
    count_served(&news.notice, x->u.change.service);
    follow(n, &news);
}

/* ── server self-checks ── */

void notices_condition(struct notices *n, const struct condition *c, uint64_t wall_us)
{
    struct news news = {.has_lapsed = c->is_common,
                        .is_common = c->is_common,
                        .notice = {.number = 2 * registry_revision(n->registry),
                                   .wall_us = wall_us,
                                   .kind = c->why != NULL ? NOTICE_DEGRADED : NOTICE_RESTORED,
                                   .severity = c->why != NULL ? c->severity : SEVERITY_INFO,
                                   .subject = c->subject,
                                   .why = c->why}};
    follow(n, &news);
}

/* ── alerts saved by a previous process or leader ── */

struct problem *notices_recall(struct notices *n, const struct notice *was, uint64_t began_us, enum notice_severity s)
{
    struct problem *p = problems_find(&n->problems, was->service, was->subject);
    struct alert_record *r;
    if (p == NULL) {
        bool is_of_instance = was->service != NULL && was->subject != NULL;
        const struct instance *i = is_of_instance ? registry_find(n->registry, was->service, was->subject) : NULL;
        if (record_new(was, i != NULL ? i->desc : NULL, &r) != 0)
            return NULL;
        if (problems_add(&n->problems, r, &p) != 0) {
            record_unref(r);
            return NULL;
        }
        p->severity = s;
        p->is_common = was->service != NULL;
        problems_doubt(&n->problems, p, problem_lasts(p));
    } else if (was->service != NULL && was->number > p->newest->notice.number &&
               record_new(was, p->newest->desc, &r) == 0) {
        problems_renew(&n->problems, p, r); /* another notifier's saved copy was older; use the newer event */
        problems_doubt(&n->problems, p, problem_lasts(p));
    }
    p->began_us = began_us;
    return p;
}

static void settle(struct notices *n, struct problem *p, uint64_t wall_us)
{
    struct notice *was = &p->newest->notice;
    struct news news = {.is_common = true,
                        .notice = {.wall_us = wall_us, .kind = NOTICE_GONE, .subject = was->subject}};
    const struct service *s = was->service != NULL ? registry_service(n->registry, was->service) : NULL;
    const struct instance *i = s != NULL && was->subject != NULL ? registry_instance(s, was->subject) : NULL;
    if (was->service == NULL) {
        problems_drop(&n->problems, p); /* a self-check would have reported the fault again if it persisted */
        return;
    }
    news.notice.service = was->service;
    if (s != NULL)
        count_served(&news.notice, s);
    if (i != NULL) {
        news.desc = i->desc;
        news.notice.number = 2 * i->revision;
    }
    if (was->subject == NULL)
        news.notice.kind = s != NULL && service_in_answers(s) > 0 ? NOTICE_BACK : NOTICE_EMPTY;
    else if (i == NULL && was->kind == NOTICE_EXPIRED)
        news.notice.kind = NOTICE_EXPIRED;
    else if (i != NULL && !judge_state(i->state, &news.notice.kind))
        news.notice.kind = was->kind;
    news.has_lapsed = was->subject != NULL ? i == NULL : s == NULL || s->n_registered == 0;
    follow(n, &news);
}

/* Returns true if the event's instance or service is registered and its health is known, so that the alert can be
 * verified before the registry is fully loaded. */
static bool is_clear(const struct notices *n, const struct notice *x)
{
    enum notice_kind kind;
    const struct service *s = notices_service(n, x);
    if (s == NULL || x->subject == NULL)
        return s != NULL && (service_in_answers(s) > 0 || s->n_registered > s->by_state[STATE_STARTING]);
    const struct instance *i = registry_instance(s, x->subject);
    return i != NULL && judge_state(i->state, &kind);
}

void notices_settle(struct notices *n, bool is_complete, uint64_t wall_us)
{
    struct list *next;
    for (struct list *at = n->problems.all.next; n->problems.n_unsure > 0 && at != &n->problems.all; at = next) {
        struct problem *p = CONTAINER_OF(at, struct problem, link);
        next = at->next;
        if (p->is_unsure && (is_complete || is_clear(n, &p->newest->notice)))
            settle(n, p, wall_us);
    }
}
