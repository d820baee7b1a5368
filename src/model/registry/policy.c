/* Applies the configuration to services: their response options, their default health check, and the names that zone
 * file records reserve.
 *
 * A reload first allocates everything that it needs into a plan. If memory runs out, the plan is discarded and nothing
 * changes. Otherwise the plan is applied, with a CHANGE_POLICY for each affected service. A new check inherits the
 * current health of each instance, so a reload does not remove instances from DNS. */
#include "model/registry/policy.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/must.h"
#include "model/registry/change.h"
#include "model/registry/emit.h"
#include "model/registry/entry.h"
#include "model/registry/health/check_tags.h"
#include "model/registry/health/checks.h"
#include "model/registry/lease/timer.h"
#include "model/registry/names.h"
#include "model/registry/private.h"

/* ── a service's default check, stored in a reference-counted block ── */

int check_block_new(const struct check_spec *spec, struct instance_spec **out)
{
    struct instance_spec *d = calloc(1, sizeof(*d) + sizeof(*d->more) + sizeof(*spec) + check_strings_size(spec->text));
    if (d == NULL)
        return ERR_NOMEM;
    struct spec_more *more = (struct spec_more *)(void *)(d + 1);
    struct check_spec *copy = (struct check_spec *)(void *)(more + 1);
    int rc = check_spec_parse(spec->text, (char *)(copy + 1), copy, NULL);
    must(rc == 0); /* The text of a parsed check is always valid. */
    more->checks = copy;
    d->more = more;
    d->refs = 1;
    d->n_checks = 1;
    *out = d;
    return 0;
}

/* Returns the check in a block from check_block_new, or NULL if `block` is NULL. */
static const struct check_spec *check_of_block(const struct instance_spec *block)
{
    if (block == NULL)
        return NULL;
    return block->more->checks;
}

/* Returns whether the default check in `block` has the text of `spec`. Either may be NULL, which means no check. */
static bool is_same_check(const struct instance_spec *block, const struct check_spec *spec)
{
    if (block == NULL || spec == NULL)
        return block == NULL && spec == NULL;
    return strcmp(block->more->checks[0].text, spec->text) == 0;
}

static bool is_same_policy(const struct service_policy *a, const struct service_policy *b)
{
    bool has_same_records = a->ttl_s == b->ttl_s && a->answer == b->answer;
    bool has_same_selection = a->max_answers == b->max_answers && a->order == b->order;
    bool has_same_fallback = a->on_empty == b->on_empty && memcmp(a->failover, b->failover, sizeof(a->failover)) == 0;
    if (!has_same_records || !has_same_selection || !has_same_fallback)
        return false;
    return a->min_instances == b->min_instances && a->virtual_hash == b->virtual_hash;
}

/* ── planning a reload ── */

/* The planned changes to one service. */
struct policy_plan {
    struct service_entry *service;
    struct service_policy policy; /* policy.check is ignored; `check` below is used instead. */
    bool is_configured, is_new, is_check_new;
    struct instance_spec *check;     /* If is_check_new, a reference to the new default check, or NULL. */
    struct instance_checks **states; /* If is_check_new, state for each instance that uses the default check. */
    size_t n_states;
};

struct reload {
    struct policy_plan *plans;
    size_t n;
    struct instance_spec *default_check;
};

/* An element of the index of [service NAME] sections, which is sorted by normalized name for binary search. */
struct section_ref {
    char folded[FOLDED_MAX];
    const struct service_section *section;
};

static int by_name(const void *a, const void *b)
{
    const struct section_ref *x = a, *y = b;
    return strcmp(x->folded, y->folded);
}

static int name_to_ref(const void *key, const void *ref)
{
    const struct section_ref *x = ref;
    return strcmp(key, x->folded);
}

/* Builds an index of the sections that is sorted by normalized name. The caller frees *out. Returns 0 or ERR_NOMEM. */
static int sort_sections(const struct service_section *sections, size_t n, struct section_ref **out)
{
    struct section_ref *refs = calloc(n + 1, sizeof(*refs)); /* A size of 0 may yield NULL. */
    if (refs == NULL)
        return ERR_NOMEM;
    for (size_t i = 0; i < n; i++) {
        (void)fold_name(sections[i].name, refs[i].folded); /* An overlong name is rejected later. */
        refs[i].section = &sections[i];
    }
    qsort(refs, n, sizeof(*refs), by_name);
    *out = refs;
    return 0;
}

/* Returns whether the service's default check applies here: the instance has no checks, and this node owns it. */
static bool uses_service_check(const struct entry *e)
{
    return entry_is_registered(e) && e->pub.spec->n_checks == 0 && e->pub.remote_owner == NULL;
}

/* Allocates check state for each instance that will use the service's new default check. */
static int plan_states(struct policy_plan *p)
{
    size_t n = p->service->pub.n_registered;
    if (n == 0)
        return 0;
    p->states = calloc(n, sizeof(struct instance_checks *));
    if (p->states == NULL)
        return ERR_NOMEM;
    LIST_FOR_EACH (struct instance, instance, &p->service->pub.ordered, link) {
        if (!uses_service_check(entry_of(instance)))
            continue;
        if (checks_alloc(p->check, &p->states[p->n_states]) != 0)
            return ERR_NOMEM;
        p->n_states++;
    }
    return 0;
}

/* Adds a service to the plan, unless `policy` changes nothing for it. `is_configured` means that it has a section, and
 * `is_new` that this reload has created it. After ERR_NOMEM, plan_free releases the partial plan. */
static int plan_service(struct reload *plan, struct service_entry *s, const struct service_policy *policy,
                        bool is_configured, bool is_new)
{
    bool is_check_new = !is_same_check(s->check_source, policy->check);
    bool is_same_section = is_configured == s->pub.is_configured && is_same_policy(policy, &s->pub.policy);
    if (is_same_section && !is_new && !is_check_new)
        return 0;
    struct policy_plan *p = &plan->plans[plan->n++];
    *p = (struct policy_plan){.service = s, .policy = *policy, .is_configured = is_configured, .is_new = is_new};
    p->is_check_new = is_check_new;
    if (!is_check_new || policy->check == NULL)
        return 0;
    int rc = check_block_new(policy->check, &p->check);
    if (rc != 0)
        return rc;
    return plan_states(p);
}

/* Frees what the plan still owns, and discards the services that it created but did not apply. */
static void plan_free(struct registry *r, struct reload *plan)
{
    for (size_t i = 0; i < plan->n; i++) {
        struct policy_plan *p = &plan->plans[i];
        for (size_t j = 0; j < p->n_states; j++)
            free(p->states[j]);
        free(p->states);
        spec_unref(p->check);
        if (p->is_new)
            service_discard_if_unused(r, p->service);
    }
    spec_unref(plan->default_check);
    free(plan->plans);
}

/* Plans each service that the registry has with its section, or with `defaults` if it has none. */
static int plan_existing_services(struct registry *r, const struct service_policy *defaults,
                                  const struct service_section *sections, size_t n, struct reload *plan)
{
    struct section_ref *refs;
    int rc = sort_sections(sections, n, &refs);
    if (rc != 0)
        return rc;
    LIST_FOR_EACH (struct service_entry, s, &r->order, link) {
        const struct section_ref *ref = bsearch(s->pub.folded, refs, n, sizeof(*refs), name_to_ref);
        if (ref != NULL)
            rc = plan_service(plan, s, &ref->section->policy, true, false);
        else
            rc = plan_service(plan, s, defaults, false, false);
        if (rc != 0)
            break;
    }
    free(refs);
    return rc;
}

/* Creates and plans the service of a section, unless the registry already has it. */
static int plan_new_service(struct registry *r, const struct service_section *section, struct reload *plan)
{
    if (service_find(r, section->name) != NULL)
        return 0;
    int rc = stored_service_name_check(section->name, NULL);
    if (rc != 0)
        return rc;
    struct service_entry *s;
    rc = service_create(r, section->name, &s);
    if (rc != 0)
        return rc;
    return plan_service(plan, s, &section->policy, true, true);
}

/* Fills in a zeroed plan. The caller frees it with plan_free, also after a failure. */
static int plan_make(struct registry *r, const struct service_policy *defaults, const struct service_section *sections,
                     size_t n, struct reload *plan)
{
    plan->plans = calloc(r->services.len + n + 1, sizeof(*plan->plans));
    if (plan->plans == NULL)
        return ERR_NOMEM;
    if (defaults->check != NULL) {
        int rc = check_block_new(defaults->check, &plan->default_check);
        if (rc != 0)
            return rc;
    }
    int rc = plan_existing_services(r, defaults, sections, n, plan);
    for (size_t i = 0; rc == 0 && i < n; i++)
        rc = plan_new_service(r, &sections[i], plan);
    return rc;
}

/* ── applying the plan ── */

/* Replaces an instance's default check. The new check inherits the instance's current health. */
static void replace_check(struct registry *r, struct entry *e, struct instance_spec *block,
                          struct instance_checks *checks, uint64_t now_ms)
{
    enum check_outcome outcome =
        e->pub.verdict.state == STATE_CRITICAL ? CHECK_OUTCOME_CRITICAL : CHECK_OUTCOME_PASSING;
    if (instance_n_checks(&e->pub) > 0 && !e->pub.checks->specs[0].has_tag)
        outcome = check_outcome(&e->pub.checks->states[0]);
    checks_attach(checks, block, ++r->next_epoch);
    checks_replace(e, checks);
    check_begin(&checks->states[0], &checks->specs[0], now_ms);
    check_restore(&checks->states[0], outcome, false);
    check_tags_resume(e);
}

/* Gives the service its new default check, or none, and updates the instances that use it. */
static void replace_checks(struct registry *r, struct policy_plan *p, uint64_t now_ms)
{
    struct service_entry *s = p->service;
    size_t n = 0;
    LIST_FOR_EACH (struct instance, instance, &s->pub.ordered, link) {
        struct entry *e = entry_of(instance);
        if (!uses_service_check(e))
            continue;
        if (p->check != NULL)
            replace_check(r, e, p->check, p->states[n++], now_ms);
        else
            checks_clear(e->pub.checks);
        entry_arm(r, e, now_ms); /* The timer fires immediately if the instance's state must change. */
    }
    must(n == p->n_states);
    p->n_states = 0;
    s->pub.check_changes++;
    spec_unref(s->check_source);
    s->check_source = p->check;
    p->check = NULL;
}

/* Gives a service its planned policy and default check, and reports CHANGE_POLICY if clients could or can see it. A
 * lowered TTL is remembered for the drain time. A service that is now unused is discarded. */
static void apply_plan(struct registry *r, struct policy_plan *p, uint64_t now_ms, struct effects *out)
{
    struct service_entry *s = p->service;
    bool did_exist = service_exists(&s->pub) && !p->is_new;
    if (p->policy.ttl_s < s->pub.policy.ttl_s && did_exist) {
        uint64_t cached_until_ms = now_ms + (uint64_t)s->pub.policy.ttl_s * 1000;
        s->old_ttl_until_ms = MAX(cached_until_ms, s->old_ttl_until_ms);
    }
    if (p->is_check_new)
        replace_checks(r, p, now_ms);
    s->pub.policy = p->policy;
    s->pub.policy.check = check_of_block(s->check_source);
    s->pub.is_configured = p->is_configured;
    bool does_exist = service_exists(&s->pub);
    r->counts.services += (uint64_t)does_exist - (uint64_t)did_exist;
    if (does_exist && !did_exist)
        service_move_to_end(r, s);
    if (did_exist || does_exist) {
        struct registry_change *change = service_changed(r, s, CHANGE_POLICY, out);
        change->is_service_removed = !does_exist;
    }
    service_discard_if_unused(r, s);
}

int registry_configure(struct registry *r, const struct registry_options *o, const struct service_policy *defaults,
                       const struct service_section *sections, size_t n_sections, uint64_t now_ms, struct effects *out)
{
    struct reload plan = {0};
    registry_free_dead(r);
    int rc = plan_make(r, defaults, sections, n_sections, &plan);
    if (rc == 0)
        rc = effects_reserve(out, plan.n, 0);
    if (rc != 0) {
        plan_free(r, &plan);
        return rc;
    }
    uint32_t slack_ms = r->options.lease_slack_ms;
    r->options = *o;
    r->options.lease_slack_ms = slack_ms;
    for (size_t i = 0; i < plan.n; i++) {
        apply_plan(r, &plan.plans[i], now_ms, out);
        plan.plans[i].is_new = false;
    }
    r->defaults = *defaults;
    spec_unref(r->default_check);
    r->default_check = plan.default_check;
    r->defaults.check = check_of_block(plan.default_check);
    plan.default_check = NULL;
    plan_free(r, &plan);
    return 0;
}

/* ── names reserved by zone file records ── */

int registry_reserve(struct registry *r, const char *const *names, size_t n, uint64_t now_ms, struct effects *out)
{
    struct map reserved = {0};
    (void)now_ms;
    registry_free_dead(r);
    uint64_t digest = 0;
    for (size_t i = 0; i < n; i++)
        digest += name_hash(r, names[i], strlen(names[i]));
    if (digest == r->reserved_digest)
        return 0;
    int rc = effects_reserve(out, r->services.len, 0);
    if (rc == 0)
        rc = reserved_make(r, names, n, &reserved);
    if (rc != 0)
        return rc;
    reserved_free(&r->reserved);
    r->reserved = reserved;
    r->reserved_digest = digest;
    LIST_FOR_EACH (struct service_entry, s, &r->order, link) {
        bool is_hidden = !service_name_is_in_dns(s->pub.name) || is_reserved(r, s->pub.name, NULL);
        if (is_hidden == s->pub.is_hidden)
            continue;
        s->pub.is_hidden = is_hidden;
        if (service_exists(&s->pub))
            service_changed(r, s, CHANGE_POLICY, out);
    }
    return 0;
}
