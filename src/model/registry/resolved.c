/* Applies the resolved addresses of instances that were registered by host name.
 *
 * The addresses are not part of the spec and are not persisted. Each node resolves the name itself and submits
 * EVENT_RESOLVED, again if memory ran out. An instance without addresses is not served, regardless of its state.
 * CHANGE_RESOLVED informs the publisher, but it does not advance the revision or reach watchers. */
#include "model/registry/resolved.h"

#include <string.h>

#include "model/registry/change.h"
#include "model/registry/emit.h"
#include "model/registry/entry.h"
#include "model/registry/override/apply.h"
#include "model/registry/private.h"
#include "model/registry/resolved_table.h"

int resolved_event(struct registry *r, const struct event *ev, struct effects *out)
{
    struct entry *e = entry_lookup(r, ev->service, ev->id, 0);
    bool is_unresolved = ev->u.resolved == NULL;
    if (e == NULL || !entry_is_registered(e) || !e->pub.spec->has_host)
        return 0; /* The instance was removed or replaced. */
    if (is_unresolved && e->pub.is_unresolved)
        return 0;
    int rc = effects_reserve(out, 2, 0); /* for override_refresh and this change */
    if (rc == 0)
        rc = resolved_set(r, e, ev->u.resolved);
    if (rc != 0)
        return rc;
    entry_set_unresolved(r, e, is_unresolved);
    (void)override_refresh(r, e, NULL, out); /* Its effects are reserved. */
    struct registry_change *change = service_changed(r, service_of(e), CHANGE_RESOLVED, out);
    change->instance = &e->pub;
    change->old_spec = change->new_spec = e->pub.spec;
    change->old_state = change->new_state = e->pub.verdict.state;
    change->is_quiet = true;
    return 0;
}

void resolved_spec_changed(struct registry *r, struct entry *e, const struct instance_spec *before)
{
    const struct instance_spec *current = e->pub.spec;
    bool has_host = current != NULL && current->has_host;
    bool had_host = before != NULL && before->has_host;
    if (has_host && had_host && strcmp(current->more->host, before->more->host) == 0)
        return;
    if (had_host)
        resolved_forget(r, e);
    if (has_host || had_host)
        entry_set_unresolved(r, e, has_host);
}
