/* Applies the configuration to services: their response options, their default health check, and the names that zone
 * file records reserve.
 *
 * A reload reports a CHANGE_POLICY for each affected service. A new check inherits the current health of each instance,
 * so a reload does not remove instances from DNS. */
#include "model/registry/policy.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/must.h"
#include "base/xalloc.h"
#include "model/registry/change.h"
#include "model/registry/entry.h"
#include "model/registry/health/check_tags.h"
#include "model/registry/health/checks.h"
#include "model/registry/lease/timer.h"
#include "model/registry/names.h"
#include "model/registry/reserved.h"
#include "model/registry/private.h"

/* ── a service's default check, stored in a reference-counted block ── */

struct instance_spec *check_block_new(const struct check_spec *spec)
{
    struct instance_spec *d =
        xcalloc(1, sizeof(*d) + sizeof(*d->more) + sizeof(*spec) + check_strings_size(spec->text));
    struct spec_more *more = (struct spec_more *)(void *)(d + 1);
    struct check_spec *copy = (struct check_spec *)(void *)(more + 1);
    int rc = check_spec_parse(spec->text, (char *)(copy + 1), copy, NULL);
    must(rc == 0); /* The text of a parsed check is always valid. */
    more->checks = copy;
    d->more = more;
    d->refs = 1;
    d->n_checks = 1;
    return d;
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

/* ── applying the configuration ── */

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

/* Returns an index of the sections that is sorted by normalized name. The caller frees it. */
static struct section_ref *sort_sections(const struct service_section *sections, size_t n)
{
    struct section_ref *refs = xcalloc(n, sizeof(*refs));
    for (size_t i = 0; i < n; i++) {
        (void)fold_name(sections[i].name, refs[i].folded);
        refs[i].section = &sections[i];
    }
    qsort(refs, n, sizeof(*refs), by_name);
    return refs;
}

/* Returns whether the service's default check applies here: the instance has no checks, and this node owns it. */
static bool uses_service_check(const struct entry *e)
{
    return entry_is_registered(e) && e->pub.spec->n_checks == 0 && e->pub.remote_owner == NULL;
}

/* Replaces an instance's default check. The new check inherits the instance's current health. */
static void replace_check(struct registry *r, struct entry *e, struct instance_spec *block, uint64_t now_ms)
{
    enum check_outcome outcome =
        e->pub.verdict.state == STATE_CRITICAL ? CHECK_OUTCOME_CRITICAL : CHECK_OUTCOME_PASSING;
    if (instance_n_checks(&e->pub) > 0 && !e->pub.checks->specs[0].has_tag)
        outcome = check_outcome(&e->pub.checks->states[0]);
    struct instance_checks *checks = checks_new(block, ++r->next_epoch);
    checks_replace(e, checks);
    check_begin(&checks->states[0], &checks->specs[0], now_ms);
    check_restore(&checks->states[0], outcome, false);
    check_tags_resume(e);
}

/* Gives the service its new default check, or none, and updates the instances that use it. */
static void replace_checks(struct registry *r, struct service_entry *s, const struct check_spec *check, uint64_t now_ms)
{
    struct instance_spec *block = check != NULL ? check_block_new(check) : NULL;
    LIST_FOR_EACH (struct instance, instance, &s->pub.ordered, link) {
        struct entry *e = entry_of(instance);
        if (!uses_service_check(e))
            continue;
        if (block != NULL)
            replace_check(r, e, block, now_ms);
        else
            checks_clear(e->pub.checks);
        entry_arm(r, e, now_ms); /* The timer fires immediately if the instance's state must change. */
    }
    s->pub.check_changes++;
    spec_unref(s->check_source);
    s->check_source = block;
}

/* Gives a service its policy and default check, and reports CHANGE_POLICY if clients could or can see it. A lowered TTL
 * is remembered for the drain time. A service that is now unused is discarded. */
static void apply_policy(struct registry *r, struct service_entry *s, const struct service_policy *policy,
                         bool is_configured, uint64_t now_ms, struct effects *out)
{
    bool is_check_new = !is_same_check(s->check_source, policy->check);
    if (!is_check_new && is_configured == s->pub.is_configured && is_same_policy(policy, &s->pub.policy))
        return;

    bool did_exist = service_exists(&s->pub);
    if (policy->ttl_s < s->pub.policy.ttl_s && did_exist) {
        uint64_t cached_until_ms = now_ms + (uint64_t)s->pub.policy.ttl_s * 1000;
        s->old_ttl_until_ms = MAX(cached_until_ms, s->old_ttl_until_ms);
    }

    if (is_check_new)
        replace_checks(r, s, policy->check, now_ms);
    s->pub.policy = *policy;
    s->pub.policy.check = check_of_block(s->check_source);
    s->pub.is_configured = is_configured;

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
    registry_free_dead(r);
    for (size_t i = 0; i < n_sections; i++)
        if (service_find(r, sections[i].name) == NULL && stored_service_name_check(sections[i].name, NULL) != 0)
            return ERR_BADARG;

    uint32_t slack_ms = r->options.lease_slack_ms;
    r->options = *o;
    r->options.lease_slack_ms = slack_ms;

    for (size_t i = 0; i < n_sections; i++)
        if (service_find(r, sections[i].name) == NULL)
            service_create(r, sections[i].name);

    struct section_ref *refs = sort_sections(sections, n_sections);
    LIST_FOR_EACH_SAFE (struct service_entry, s, &r->order, link) {
        const struct section_ref *ref = bsearch(s->pub.folded, refs, n_sections, sizeof(*refs), name_to_ref);
        apply_policy(r, s, ref != NULL ? &ref->section->policy : defaults, ref != NULL, now_ms, out);
    }
    free(refs);

    r->defaults = *defaults;
    spec_unref(r->default_check);
    r->default_check = defaults->check != NULL ? check_block_new(defaults->check) : NULL;
    r->defaults.check = check_of_block(r->default_check);
    return 0;
}

/* ── names reserved by zone file records ── */

void registry_reserve(struct registry *r, const struct reserved_names *names, struct effects *out)
{
    registry_free_dead(r);
    r->reserved = names;
    if (names->digest == r->reserved_digest)
        return;
    r->reserved_digest = names->digest;
    LIST_FOR_EACH (struct service_entry, s, &r->order, link) {
        bool is_hidden = !service_name_is_in_dns(s->pub.name) || is_reserved(r, s->pub.name, NULL);
        if (is_hidden == s->pub.is_hidden)
            continue;
        s->pub.is_hidden = is_hidden;
        if (service_exists(&s->pub))
            service_changed(r, s, CHANGE_POLICY, out);
    }
}
