/* Assigns a revision number to each change of the registry, and reports the change to the registry's caller.
 *
 * A standalone registry counts its own revisions. In a cluster they come from the store, except for changes that only
 * this node makes. */
#include "model/registry/change.h"

#include "base/minmax.h"
#include "model/registry/emit.h"
#include "model/registry/entry.h"
#include "model/registry/private.h"

void revision_advance(struct registry *r, uint64_t from_store)
{
    if (r->options.is_shared) /* In a cluster, replica_advance_revision has already done this. */
        return;
    r->revision = MAX(from_store, r->revision + 1);
}

struct registry_change *change_add(struct registry *r, struct effects *out, struct entry *e, enum change_kind kind,
                                   enum instance_state old_state)
{
    struct registry_change *change = &effects_add(out, EFFECT_CHANGE)->u.change;
    e->has_unreported_status = false;
    e->pub.revision = r->revision;
    e->pub.service->revision = r->revision;
    *change = (struct registry_change){.kind = kind,
                                       .service = e->pub.service,
                                       .instance = &e->pub,
                                       .old_spec = e->pub.spec,
                                       .new_spec = e->pub.spec,
                                       .old_state = old_state,
                                       .new_state = e->pub.verdict.state,
                                       .revision = r->revision};
    return change;
}

struct registry_change *change_add_local(struct registry *r, struct effects *out, struct entry *e,
                                         enum change_kind kind, enum instance_state old)
{
    uint64_t revision = e->pub.revision;
    r->local_revision = ++r->revision;
    struct registry_change *change = change_add(r, out, e, kind, old);
    if (r->options.is_shared)
        e->pub.revision = revision;
    return change;
}

void change_add_reweighted(struct registry *r, struct effects *out, struct entry *e)
{
    effects_add(out, EFFECT_CHANGE)->u.change = (struct registry_change){.kind = CHANGE_OVERRIDDEN,
                                                                         .service = e->pub.service,
                                                                         .instance = &e->pub,
                                                                         .old_spec = e->pub.spec,
                                                                         .new_spec = e->pub.spec,
                                                                         .old_state = e->pub.verdict.state,
                                                                         .new_state = e->pub.verdict.state,
                                                                         .revision = r->revision,
                                                                         .is_quiet = true,
                                                                         .is_reweighted = true};
}

void registry_count_quiet_change(struct registry *r)
{
    r->counts.quiet_changes++;
}

struct registry_change *service_changed(struct registry *r, struct service_entry *s, enum change_kind kind,
                                        struct effects *out)
{
    struct registry_change *change = &effects_add(out, EFFECT_CHANGE)->u.change;
    r->counts.quiet_changes++;
    *change = (struct registry_change){.kind = kind, .service = &s->pub, .revision = r->revision};
    return change;
}

void registry_set_observer(struct registry *r, registry_observer_fn *fn, void *arg)
{
    r->observer = fn;
    r->observer_arg = arg;
}

void service_touch(const struct registry *r, struct service *s, bool is_catalog)
{
    if (r->observer != NULL)
        r->observer(r->observer_arg, s, is_catalog);
}

/* ── revisions in a cluster ── */

void replica_advance_revision(struct registry *r, uint64_t revision)
{
    bool is_used_locally = revision > r->stored_revision && revision <= r->local_revision;

    if (revision > r->revision) {
        r->revision = revision;
    } else if (is_used_locally) {
        if (r->private_until == r->revision) /* The overlays have overtaken the store's numbers. */
            r->private_until++;
        r->local_revision = ++r->revision;
    } else {
        r->has_gap = true;
    }
    r->stored_revision = MAX(revision, r->stored_revision);
}

bool registry_shares_revision(const struct registry *r, uint64_t revision)
{
    return revision > r->private_until;
}

void registry_end_overlays(struct registry *r)
{
    r->private_until = MIN(r->private_until, r->revision);
}

/* The gap gets a revision of its own, so that even watchers that have seen the latest revision resynchronize. */
void replica_close_gap(struct registry *r, struct effects *out)
{
    r->has_gap = false;
    effects_add(out, EFFECT_GAP)->u.gap.revision = ++r->revision;
}

/* Returns whether watchers should see a change. They do not see a CHANGE_STATE that leaves the verdict as it was, which
 * reports only a new owning node or new evidence. */
static bool is_visible(const struct registry_change *x)
{
    bool has_new_verdict = x->old_state != x->new_state || x->has_new_finding;
    return x->kind != CHANGE_STATE || has_new_verdict;
}

void replica_finish_write(struct registry *r, struct effects *out, size_t from)
{
    for (size_t i = from; i < out->n; i++) {
        struct effect *x = &out->items[i];
        if (x->type == EFFECT_CHANGE && x->u.change.instance != NULL)
            x->u.change.is_quiet = r->has_gap || !is_visible(&x->u.change);
    }
    if (r->has_gap && !r->is_paused)
        replica_close_gap(r, out);
}
