/* Installs or removes an instance's registered data (its spec), owning node and health check state in the registry.
 * Unchanged checks keep their state. */
#include "model/registry/write/install.h"

#include <string.h>

#include "model/registry/change.h"
#include "model/registry/entry.h"
#include "model/registry/health/checks.h"
#include "model/registry/health/evidence.h"
#include "model/registry/health/verdict.h"
#include "model/registry/lease/overdue.h"
#include "model/registry/override/apply.h"
#include "model/registry/private.h"
#include "model/registry/resolved.h"

/* ── preserving check state across re-registration ── */

/* Returns whether check `k` of the spec has the same text as one of the checks before it. */
static bool repeats_earlier_check(const struct instance_spec *check_source, size_t k)
{
    for (size_t i = 0; i < k; i++)
        if (strcmp(check_source->more->checks[i].text, check_source->more->checks[k].text) == 0)
            return true;
    return false;
}

/* Returns the index of the check in `old_source`, which may be NULL, that check `k` of `check_source` continues, or -1.
 * Checks are matched by CheckID if both have one. Otherwise the first check with the same text matches. */
static int previous_check(const struct instance_spec *old_source, const struct instance_spec *check_source, size_t k)
{
    if (old_source == NULL)
        return -1;

    char new_buffer[CHECK_ID_SIZE], old_buffer[CHECK_ID_SIZE];
    const char *new_id = spec_check_id(check_source, k, new_buffer);
    bool may_match_by_text = !repeats_earlier_check(check_source, k);
    for (uint16_t i = 0; i < old_source->n_checks; i++) {
        const char *old_id = NULL;
        if (new_id != NULL)
            old_id = spec_check_id(old_source, i, old_buffer);
        bool is_match;
        if (old_id != NULL)
            is_match = strcmp(old_id, new_id) == 0;
        else
            is_match =
                may_match_by_text && strcmp(old_source->more->checks[i].text, check_source->more->checks[k].text) == 0;
        if (is_match)
            return i;
    }
    return -1;
}

/* If check `k` of `check_source` continues one that another node has run, gives `c` the outcome of that. */
static void inherit_remote_check(const struct entry *e, const struct instance_spec *check_source, size_t k,
                                 struct check_state *c)
{
    const struct instance_spec *old_source = e->pub.spec != NULL ? check_source_for(e, e->pub.spec) : NULL;
    if (old_source == NULL || check_is_port_probe(check_source, k))
        return;
    const struct verdict old = instance_own_verdict(&e->pub);
    bool is_unsteady = old.finding == FINDING_UNSTEADY;
    int previous = previous_check(old_source, check_source, k);
    if (spec_same_checks(old_source, check_source))
        check_restore(c, stored_outcome(old.evidence, k), is_unsteady);
    else if (previous >= 0)
        check_restore(c, certain_outcome(old.evidence, (size_t)previous), is_unsteady);
}

/* Computes the state with which check `k` of the spec `check_source` starts: the result that the registration states
 * for an external check, the state of the check that it continues, or else a new state. Returns the continued check,
 * which still owns out->output, or NULL. */
static struct check_state *inherit_check(const struct entry *e, const struct instance_spec *check_source, size_t k,
                                         uint64_t now_ms, struct check_state *out)
{
    const struct check_spec *spec = &check_source->more->checks[k];
    enum check_status result = spec_external_status(check_source, k);
    if (result != CHECK_NONE) {
        *out = (struct check_state){.status = result, .is_external = true, .since_ms = now_ms, .expiry_ms = UINT64_MAX};
        return NULL;
    }

    check_begin(out, spec, now_ms);
    if (k + 1 == check_source->n_checks && spec_has_port_probe(check_source) && spec_is_from_consul(check_source))
        out->status = CHECK_PASSING; /* The instance is healthy until that probe says otherwise. */

    if (instance_n_checks(&e->pub) == 0) {
        inherit_remote_check(e, check_source, k, out);
        return NULL;
    }
    int i = previous_check(e->pub.checks->source, check_source, k);
    if (i < 0 || e->pub.checks->states[i].is_external)
        return NULL;

    uint64_t new_expiry_ms = out->expiry_ms;
    *out = e->pub.checks->states[i];
    if (strcmp(e->pub.checks->specs[i].text, spec->text) != 0) /* The TTL may have changed. */
        out->expiry_ms = new_expiry_ms;
    return &e->pub.checks->states[i];
}

struct verdict entry_verdict_with(const struct entry *e, struct instance_spec *spec, uint64_t now_ms)
{
    const struct instance_spec *check_source = check_source_for(e, spec);
    struct evidence ev = evidence_begin(&e->pub, now_ms);
    for (size_t k = 0; check_source != NULL && k < check_source->n_checks; k++) {
        struct check_state c;
        (void)inherit_check(e, check_source, k, now_ms, &c);
        evidence_add_check(&ev, check_source, k, &c, now_ms);
    }
    evidence_add_syns(&ev, &e->pub, spec);
    return verdict_build(&e->pub, spec, &ev, now_ms);
}

char *entry_check_tags_with(const struct entry *e, struct instance_spec *spec, uint64_t now_ms,
                            char out[CHECK_TAGS_SIZE])
{
    const struct instance_spec *check_source = check_source_for(e, spec);
    /* Another node runs the checks, so they have no local state. */
    if (e->pub.remote_owner != NULL && spec_same_checks(e->pub.spec, spec))
        return spec_check_tags(e->pub.spec, out);
    out[0] = '\0';
    for (size_t i = 0; check_source != NULL && i < check_source->n_checks; i++) {
        struct check_state c;
        if (!check_source->more->checks[i].has_tag)
            continue;
        (void)inherit_check(e, check_source, i, now_ms, &c);
        if (check_grants_tag(&c))
            check_tags_add(out, spec, &check_source->more->checks[i]);
    }
    return out;
}

/* Returns whether the endpoint, the author and the checks are unchanged, so that the results of running probes remain
 * valid. `check_source` holds the checks that `spec` will have. */
static bool is_same_target(const struct entry *e, const struct instance_spec *spec,
                           const struct instance_spec *check_source)
{
    const struct instance_spec *old = e->pub.spec;
    size_t n = check_source->n_checks;
    if (old == NULL || n != instance_n_checks(&e->pub))
        return false;
    if (!spec_same_endpoint(old, spec) || !spec_same_author(old, spec))
        return false;
    for (size_t i = 0; i < n; i++)
        if (strcmp(e->pub.checks->specs[i].text, check_source->more->checks[i].text) != 0)
            return false;
    return true;
}

/* Fills in the states of new `checks`, and moves the outputs of the entry's continued checks there. */
static void begin_checks(const struct entry *e, struct instance_checks *checks, uint64_t now_ms)
{
    for (size_t i = 0; i < checks->n; i++) {
        struct check_state *previous = inherit_check(e, checks->source, i, now_ms, &checks->states[i]);
        if (previous != NULL)
            previous->output = NULL; /* The new state now owns the string. */
    }
}

/* ── installing and removing ── */

void entry_append(struct registry *r, struct entry *e, uint64_t now_ms)
{
    e->pub.registered_ms = now_ms;
    e->pub.order = ++r->last_order;
    list_push(&e->pub.service->ordered, &e->pub.link);
}

void entry_install(struct registry *r, struct entry *e, struct instance_spec *spec, uint64_t now_ms)
{
    struct instance_spec *check_source = check_source_for(e, spec);
    if (check_source != NULL) {
        uint32_t epoch = is_same_target(e, spec, check_source) ? e->pub.checks->epoch : ++r->next_epoch;
        struct instance_checks *checks = checks_new(check_source, epoch);
        begin_checks(e, checks, now_ms);
        checks_replace(e, checks);
    } else if (renew_timeout_ms(spec) > 0 || spec_is_silent(spec)) {
        checks_replace(e, checks_new(NULL, 0)); /* It holds the state of the timeout and of a silent client. */
    } else {
        checks_clear(e->pub.checks);
    }
    if (e->pub.spec == NULL || !spec_same_endpoint(e->pub.spec, spec))
        e->pub.syns = 0;
    entry_set_spec(r, e, spec);
    (void)overdue_restart(e, now_ms);
    resolved_spec_changed(r, e, r->dead_spec);
    override_update_flags(r, e);
}

void entry_set_remote_owner(struct entry *e, struct node_info *remote_owner)
{
    if (e->pub.remote_owner != NULL)
        e->pub.remote_owner->n_instances--;
    if (remote_owner != NULL)
        remote_owner->n_instances++;
    e->pub.remote_owner = remote_owner;
    e->pub.service->check_changes++; /* The callers drop or restore the results. */
}

void entry_hand_over(struct entry *e, struct node_info *remote_owner)
{
    checks_clear(e->pub.checks);
    e->pub.deadline_ms = UINT64_MAX;
    entry_set_remote_owner(e, remote_owner);
}

/* Resets a registered entry to the unregistered state. Its spec stays alive until the next step. */
static void uninstall(struct registry *r, struct entry *e)
{
    entry_set_remote_owner(e, NULL);
    checks_clear(e->pub.checks);
    cursors_step_back(r, &e->pub.link);
    list_remove(&e->pub.link);
    entry_set_spec(r, e, NULL);
    resolved_spec_changed(r, e, r->dead_spec);
    entry_set_drains(r, e, 0, NULL);
    e->pub.has_share = false;
    e->is_unsaved = e->is_static = false;
    e->pub.deadline_ms = 0;
    e->retry_ms = 0;
    entry_set_verdict(r, e, plain_verdict(STATE_NONE));
}

void entry_unregister(struct registry *r, struct entry *e, enum change_kind kind, struct effects *out)
{
    enum instance_state old = e->pub.verdict.state;
    struct instance_spec *spec = e->pub.spec;
    uninstall(r, e);
    struct registry_change *change = change_add(r, out, e, kind, old);
    change->old_spec = spec;
    change->is_removed = true;
    change->is_service_removed = !service_exists(e->pub.service);
}
