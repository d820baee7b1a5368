/* Imports into a cluster's shared registry. Every node watches the keys, and the leader registers their instances like
 * a normal client, so they are checked, rebalanced and served like all others. Each instance records its key in its
 * metadata.
 *
 * A changed key queues its instance. At the end of the event loop iteration, the leader compares the key with the
 * registry and issues REGISTER or DEREGISTER if they differ. The same reconciliation handles a leader change, a
 * rejected request and a manual deregistration. A direct registration with the same ID takes precedence. */
#include "config.h" /* _GNU_SOURCE */

#include "control/sync/io/imports_private.h"

#include <stdlib.h>
#include <string.h>

#include "base/log.h"

#define RETRY_MS        5000    /* Delay before a full reconciliation after a rejected request. */
#define LOG_INTERVAL_MS 3600000 /* Minimum interval between log messages about rejected requests. */

struct pending_import {
    struct list link;
    char service[SERVICE_NAME_MAX + 1], id[INSTANCE_ID_MAX + 1];
};

/* Queues an instance for reconciliation with the registry, and wakes the event loop. Returns 0 or ERR_NOMEM. */
static int enqueue(struct imports *m, const char *service, const char *id)
{
    struct pending_import *item = malloc(sizeof(*item));
    if (item == NULL)
        return ERR_NOMEM;
    strcpy(item->service, service); /* Both names have been validated, so they fit. */
    strcpy(item->id, id);
    list_push(&m->pending, &item->link);
    main_loop_wake(m->deps.main_loop);
    return 0;
}

int imports_cluster_withdraw(void *arg, const struct import_instance *i)
{
    struct imports *m = arg;
    if (!m->is_leader)
        return 0;
    return enqueue(m, i->service, i->spec->id);
}

/* Adding and withdrawing are the same: reconcile decides later what the instance needs. */
int imports_cluster_add(void *arg, const struct import_instance *i, const char *key, struct err *e)
{
    return imports_cluster_withdraw(arg, i);
}

/* ── reconciling one instance ── */

/* Registers or deregisters an instance so that the registry agrees with the imported keys. */
static void reconcile(struct imports *m, const struct pending_import *item)
{
    const struct import_instance *desired = import_find(m->import, item->service, item->id);
    const struct instance *existing = registry_find(m->deps.registry, item->service, item->id);
    struct event ev = {.request = m->request, .service = item->service, .id = item->id};
    if (existing != NULL && !spec_is_imported(existing->spec)) /* A direct registration takes precedence. */
        return;
    if (desired != NULL) {
        if (existing != NULL && spec_equal(existing->spec, desired->spec))
            return;
        ev.type = EVENT_REGISTER;
        ev.u.reg.spec = desired->spec;
        ev.u.reg.is_imported = true;
        core_event(m->deps.core, &ev, m->time);
    } else if (existing != NULL) {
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

/* Queues an imported instance that a client has replaced or removed, so that the leader can restore it. */
void imports_change(struct imports *m, const struct effect *change)
{
    if (m == NULL || !m->is_leader)
        return;
    const struct instance_spec *old = change->u.change.old_spec;
    if (old == NULL || old == change->u.change.new_spec)
        return;
    const char *service = change->u.change.service->name;
    if (import_find(m->import, service, old->id) == NULL)
        return;
    if (enqueue(m, service, old->id) != 0)
        m->rescan_ms = m->time->mono_ms + RETRY_MS;
}

/* ── full reconciliation ── */

/* Queues the imported instances whose keys were deleted, for example while the cluster had no leader. */
static int enqueue_orphans(struct imports *m)
{
    for (struct service *s = registry_each(m->deps.registry, NULL); s != NULL; s = registry_each(m->deps.registry, s)) {
        LIST_FOR_EACH (const struct instance, i, &s->ordered, link) {
            if (!spec_is_imported(i->spec) || import_find(m->import, s->name, i->spec->id) != NULL)
                continue;
            int rc = enqueue(m, s->name, i->spec->id);
            if (rc != 0)
                return rc;
        }
    }
    return 0;
}

/* Queues every instance that has an imported key, and every imported one whose key is gone. Returns 0 or ERR_NOMEM. */
static int enqueue_all(struct imports *m)
{
    int rc = enqueue_orphans(m);
    if (rc != 0)
        return rc;
    for (const struct import_instance *i = import_each(m->import, NULL); i != NULL; i = import_each(m->import, i)) {
        rc = enqueue(m, i->service, i->spec->id);
        if (rc != 0)
            return rc;
    }
    return 0;
}

void imports_cluster_tick(struct imports *m)
{
    struct import_counts counts;
    import_counts(m->import, &counts);
    bool was_leader = m->is_leader;
    bool has_registry = m->deps.lifecycle->upgrade != UPGRADE_HANDED_OVER;
    m->is_leader = counts.is_complete && has_registry && m->deps.role->is_leader;
    if (!m->is_leader) {
        imports_cluster_clear(m);
        return;
    }
    if (!was_leader || m->time->mono_ms >= m->rescan_ms) {
        if (enqueue_all(m) == 0)
            m->rescan_ms = UINT64_MAX;
        else
            m->rescan_ms = m->time->mono_ms + RETRY_MS;
    }
    while (!list_is_empty(&m->pending) && !core_is_full(m->deps.core)) {
        struct pending_import *item = CONTAINER_OF(m->pending.next, struct pending_import, link);
        reconcile(m, item);
        list_remove(&item->link);
        free(item);
    }
}

uint64_t imports_cluster_next_ms(const struct imports *m)
{
    if (!list_is_empty(&m->pending))
        return 0;
    if (m->is_leader)
        return m->rescan_ms;
    return UINT64_MAX;
}

void imports_cluster_clear(struct imports *m)
{
    LIST_WHILE_FIRST (struct pending_import, item, &m->pending, link) {
        list_remove(&item->link);
        free(item);
    }
}
