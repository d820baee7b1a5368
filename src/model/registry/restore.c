/* Restores stored records at startup. */
#include "model/registry/registry.h"

#include "base/minmax.h"
#include "model/registry/change.h"
#include "model/registry/emit.h"
#include "model/registry/entry.h"
#include "model/registry/health/check_tags.h"
#include "model/registry/health/checks.h"
#include "model/registry/lease/lease.h"
#include "model/registry/lease/overdue.h"
#include "model/registry/lease/timer.h"
#include "model/registry/private.h"
#include "model/registry/setting/write.h"
#include "model/registry/write/install.h"
#include "model/registry/write/op.h"
#include "model/registry/write/reconcile.h"

/* Returns whether the server was down for less than the instance's lease, so that its saved health is still
 * credible. */
static bool is_recent(const struct registry *r, const struct instance_spec *d, const struct store_record *rec)
{
    uint32_t lease_ms = d->lease_ms != 0 ? d->lease_ms : r->options.lease_default_ms;
    return rec->downtime_ms < lease_ms;
}

/* After a short downtime, restores a saved healthy state, so that a restart does not remove the instance from DNS.
 * Otherwise the checks start without a result. */
static void restore_health(const struct registry *r, struct entry *e, const struct store_record *rec)
{
    enum instance_state saved = (enum instance_state)rec->state;
    bool is_credible = e->pub.is_silent || is_recent(r, e->pub.spec, rec); /* No report will come, but a probe. */
    if (is_credible && instance_state_is_served(saved))
        checks_restore(e->pub.checks, saved);
    else /* A check's initial status must not revive an instance that has failed since its registration. */
        checks_restore(e->pub.checks, STATE_STARTING);
}

/* Registers a stored instance in the new entry `e`, with a full lease, and reports it. Its health and check tags
 * survive only a short downtime. After an error, the entry is still unregistered. */
static int restore_entry(struct registry *r, struct entry *e, const struct store_record *rec, uint64_t now_ms,
                         struct effects *out)
{
    struct instance_checks *checks;
    struct instance_spec *spec = NULL;
    char tags[CHECK_TAGS_SIZE] = "";
    if (is_recent(r, rec->spec, rec)) /* After a long downtime, another instance may have taken over a role. */
        spec_check_tags(rec->spec, tags);
    int rc = effects_reserve(out, 1, 0);
    if (rc == 0)
        rc = spec_with_check_tags(rec->spec, tags, &spec);
    if (rc == 0)
        rc = hosts_prepare(r, spec);
    if (rc == 0)
        rc = checks_alloc(spec, &checks);
    if (rc != 0) {
        spec_unref(spec);
        return rc;
    }
    entry_install(r, e, spec, checks, now_ms);
    e->is_unsaved = spec != rec->spec; /* The stored check tags were dropped. */
    spec_unref(spec);
    e->pub.drains = rec->drains;
    restore_health(r, e, rec);
    check_tags_resume(e);
    overdue_restore(e, (enum instance_state)rec->state);
    entry_append(r, e, now_ms);
    e->pub.deadline_ms = lease_end(r, e, false, now_ms);
    entry_set_state(r, e, entry_desired_state(e, now_ms));
    change_add(r, out, e, CHANGE_REGISTERED, STATE_NONE)->u.change.old_spec = NULL;
    entry_arm(r, e, now_ms);
    return 0;
}

/* Resumes the re-registration block that DEREGISTER with HOLD has left. */
static void restore_hold(struct registry *r, struct entry *e, uint64_t hold_ms, uint64_t now_ms)
{
    uint64_t max_ms = r->options.lease_max_ms; /* Apply DEREGISTER's limit on HOLD to the stored value too. */
    entry_set_block(e, now_ms + MIN(hold_ms, max_ms));
    entry_arm(r, e, now_ms);
}

int registry_restore(struct registry *r, const struct store_record *rec, uint64_t now_ms, struct effects *out)
{
    struct entry *e;
    registry_free_dead(r);
    if (rec->setting != NULL)
        return setting_restore(r, rec->setting);
    const char *id = rec->spec != NULL ? rec->spec->id : rec->id;
    bool is_empty = rec->spec == NULL && rec->hold_ms == 0;
    if (is_empty || entry_lookup(r, rec->service, id, 0) != NULL)
        return ERR_BADARG;
    int rc = entry_create_unlimited(r, rec->service, id, &e);
    if (rc != 0)
        return rc;
    if (rec->spec == NULL)
        restore_hold(r, e, rec->hold_ms, now_ms);
    else
        rc = restore_entry(r, e, rec, now_ms, out);
    if (rc != 0)
        entry_discard(r, e);
    return rc;
}

int registry_restore_health(struct registry *r, const struct store_record *rec, uint64_t now_ms, struct effects *out)
{
    struct entry *e = entry_lookup(r, rec->service, rec->id, 0);
    registry_free_dead(r);
    if (e == NULL || !e->is_static || !entry_is_registered(e))
        return ERR_NOTFOUND;
    int rc = effects_reserve(out, START_EFFECTS, 0);
    if (rc != 0)
        return rc;
    e->pub.drains = rec->drains;
    restore_health(r, e, rec);
    if (is_recent(r, e->pub.spec, rec))
        check_tags_restore(e->pub.checks, rec->check_tags);
    return entry_reconcile(r, e, NULL, now_ms, out);
}
