/* Imports into a cluster's shared registry. Every node watches the keys, and the leader registers their instances like
 * a normal client, so they are checked, rebalanced and served like all others. Each instance records its key in its
 * metadata.
 *
 * A changed key queues its instance. At the end of the event loop iteration, the leader compares the key with the
 * registry and issues REGISTER or DEREGISTER if they differ. The same reconciliation handles a leader change, a
 * rejected request and a manual deregistration. A direct registration with the same ID takes precedence. */
#include "config.h" /* _GNU_SOURCE */

#include "etcdsync/io/imports_private.h"

#include <stdlib.h>
#include <string.h>

#include "base/log.h"

#define RETRY_MS        5000    /* Delay before a full reconciliation after a rejected request. */
#define LOG_INTERVAL_MS 3600000 /* Minimum interval between log messages about rejected requests. */

struct pending_import {
    struct list link;
    char service[SERVICE_NAME_MAX + 1], id[INSTANCE_ID_MAX + 1];
};

static int enqueue(struct imports *m, const char *service, const char *id)
{
    struct pending_import *d = malloc(sizeof(*d));
    if (d == NULL)
        return ERR_NOMEM;
    strcpy(d->service, service); /* Both names have been validated, so they fit. */
    strcpy(d->id, id);
    list_push(&m->pending, &d->link);
    main_loop_wake(m->deps.main_loop);
    return 0;
}

int imports_cluster_withdraw(void *arg, const struct import_instance *i)
{
    struct imports *m = arg;
    return m->is_leader ? enqueue(m, i->service, i->spec->id) : 0;
}

int imports_cluster_add(void *arg, const struct import_instance *i, const char *key, struct err *e)
{
    return imports_cluster_withdraw(arg, i);
}

/* ── reconciling one instance ── */

static void reconcile(struct imports *m, const struct pending_import *d)
{
    const struct import_instance *desired = import_find(m->import, d->service, d->id);
    const struct instance *existing = registry_find(m->deps.registry, d->service, d->id);
    struct event ev = {.request = m->request, .service = d->service, .id = d->id};
    if (existing != NULL && !spec_is_imported(existing->spec))
        return;
    if (desired != NULL && (existing == NULL || !spec_equal(existing->spec, desired->spec))) {
        ev.type = EVENT_REGISTER;
        ev.u.reg.spec = desired->spec;
        ev.u.reg.is_imported = true;
        core_event(m->deps.core, &ev, m->time);
    } else if (desired == NULL && existing != NULL) {
        ev.type = EVENT_DEREGISTER;
        core_event(m->deps.core, &ev, m->time);
    }
}

void imports_reply(void *arg, const struct effect *reply)
{
    struct imports *m = arg;
    const char *reason = reply->u.reply.text;
    if (reply->u.reply.code == 0)
        return;
    if (m->time->mono_ms >= m->log_ms) { /* Rate limit: an error usually affects many instances on every retry. */
        m->log_ms = m->time->mono_ms + LOG_INTERVAL_MS;
        log_event(LOG_LEVEL_WARN, "import_refused", "reason", reason, "impact", "the operation will be retried", NULL);
    }
    m->rescan_ms = m->time->mono_ms + RETRY_MS;
}

void imports_change(struct imports *m, const struct effect *change)
{
    const struct instance_spec *old = change->u.change.old_spec;
    if (m == NULL || !m->is_leader || old == NULL || old == change->u.change.new_spec)
        return;
    const char *service = change->u.change.service->name;
    if (import_find(m->import, service, old->id) != NULL && enqueue(m, service, old->id) != 0)
        m->rescan_ms = m->time->mono_ms + RETRY_MS;
}

/* ── full reconciliation ── */

/* Queues the imported instances whose keys were deleted, for example while the cluster had no leader. */
static int enqueue_orphans(struct imports *m)
{
    int rc = 0;
    for (struct service *s = registry_each(m->deps.registry, NULL); s != NULL; s = registry_each(m->deps.registry, s)) {
        for (struct list *at = s->ordered.next; at != &s->ordered && rc == 0; at = at->next) {
            const struct instance *i = CONTAINER_OF(at, struct instance, link);
            if (spec_is_imported(i->spec) && import_find(m->import, s->name, i->spec->id) == NULL)
                rc = enqueue(m, s->name, i->spec->id);
        }
    }
    return rc;
}

static int enqueue_all(struct imports *m)
{
    int rc = enqueue_orphans(m);
    for (const struct import_instance *i = import_each(m->import, NULL); i != NULL && rc == 0;
         i = import_each(m->import, i))
        rc = enqueue(m, i->service, i->spec->id);
    return rc;
}

void imports_cluster_tick(struct imports *m)
{
    struct import_counts counts;
    import_counts(m->import, &counts);
    bool is_leader = counts.is_complete && m->deps.lifecycle->upgrade != UPGRADE_HANDED_OVER && m->deps.role->is_leader;
    if (is_leader && (!m->is_leader || m->time->mono_ms >= m->rescan_ms))
        m->rescan_ms = enqueue_all(m) == 0 ? UINT64_MAX : m->time->mono_ms + RETRY_MS;
    m->is_leader = is_leader;
    while (!list_is_empty(&m->pending) && !(is_leader && core_is_full(m->deps.core))) {
        struct pending_import *d = CONTAINER_OF(m->pending.next, struct pending_import, link);
        if (is_leader)
            reconcile(m, d);
        list_remove(&d->link);
        free(d);
    }
}

uint64_t imports_cluster_next_ms(const struct imports *m)
{
    return !list_is_empty(&m->pending) ? 0 : m->is_leader ? m->rescan_ms : UINT64_MAX;
}

void imports_cluster_fini(struct imports *m)
{
    while (!list_is_empty(&m->pending)) {
        struct pending_import *d = CONTAINER_OF(m->pending.next, struct pending_import, link);
        list_remove(&d->link);
        free(d);
    }
}
