#include "config.h" /* _GNU_SOURCE */

#include "control/sync/io/reconciler.h"

#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "base/xalloc.h"

#define RETRY_MS        5000 /* Delay before a full reconciliation after a rejected request. */
#define ITEMS_PER_TICK  1000
#define LOG_INTERVAL_MS 3600000 /* Minimum interval between log messages about rejected requests. */

struct pending_import {
    struct list link;
    char service[SERVICE_NAME_MAX + 1], id[INSTANCE_ID_MAX + 1];
};

void reconciler_enqueue(struct reconciler *m, const char *service, const char *id)
{
    if (!m->is_active)
        return;
    struct pending_import *item = xmalloc(sizeof(*item));
    strcpy(item->service, service); /* Both names have been validated, so they fit. */
    strcpy(item->id, id);
    list_push(&m->pending, &item->link);
    main_loop_wake(m->main_loop);
}

static bool owns(const struct reconciler *m, const struct instance_spec *spec)
{
    return spec != NULL && spec_meta(spec, m->marker) != NULL;
}

void reconciler_retry(struct reconciler *m)
{
    m->rescan_ms = clock_earlier(m->rescan_ms, m->time->mono_ms + RETRY_MS);
}

/* ── reconciling one instance ── */

/* Registers or deregisters an instance so that the registry agrees with the imported keys. */
static void reconcile(struct reconciler *m, const struct pending_import *item)
{
    const struct instance *existing = registry_find(core_deps(m->core)->registry, item->service, item->id);
    if (existing != NULL && !owns(m, existing->spec)) /* A direct registration takes precedence. */
        return;

    const struct import_instance *key = m->import != NULL ? import_find(m->import, item->service, item->id) : NULL;
    struct instance_spec *desired = key != NULL ? spec_ref(key->spec) : NULL;
    if (m->amend != NULL)
        m->amend(m->arg, item->service, existing, &desired);

    struct event ev = {.request = m->request, .service = item->service, .id = item->id};
    if (desired != NULL && (existing == NULL || !spec_equal(existing->spec, desired))) {
        ev.type = EVENT_REGISTER;
        ev.u.reg.spec = desired;
        ev.u.reg.is_imported = true;
        core_event(m->core, &ev, m->time);
    } else if (desired == NULL && existing != NULL) {
        ev.type = EVENT_DEREGISTER;
        ev.u.deregister.is_imported = true;
        core_event(m->core, &ev, m->time);
    }
    spec_unref(desired);
}

/* Logs a rejected request, and schedules a full reconciliation. */
static void on_reply(void *arg, const struct effect *reply)
{
    struct reconciler *m = arg;
    const char *reason = reply->u.reply.text;
    if (reply->u.reply.code == 0)
        return;
    if (m->time->mono_ms >= m->log_ms) { /* Rate limit: an error usually affects many instances on every retry. */
        m->log_ms = m->time->mono_ms + LOG_INTERVAL_MS;
        log_event(LOG_LEVEL_WARN, "import_refused", "reason", reason, "impact", "the operation will be retried", NULL);
    }
    reconciler_retry(m);
}

void reconciler_init(struct reconciler *m)
{
    list_init(&m->pending);
    m->request = core_add_reply_handler(m->core, on_reply, m) | 1; /* A request ID must not be 0. */
}

void reconciler_change(struct reconciler *m, const struct registry_change *change)
{
    const struct instance_spec *old = change->old_spec;
    const struct instance_spec *new = change->new_spec;
    if (!m->is_active || old == new)
        return;
    const char *service = change->service->name;
    const char *id = old != NULL ? old->id : new->id;
    bool has_key = m->import != NULL && import_find(m->import, service, id) != NULL;
    /* The key may have been deleted while the registration was being written. */
    if (has_key || owns(m, new))
        reconciler_enqueue(m, service, id);
}

/* ── full reconciliation ── */

/* Queues the registered instances of this source. Their keys may have been deleted while there was no leader. */
static void enqueue_registered(struct reconciler *m)
{
    const struct registry *registry = core_deps(m->core)->registry;
    for (struct service *s = registry_each(registry, NULL); s != NULL; s = registry_each(registry, s))
        LIST_FOR_EACH (const struct instance, i, &s->ordered, link)
            if (owns(m, i->spec))
                reconciler_enqueue(m, s->name, i->spec->id);
}

/* Queues every instance that has an imported key, and every imported one whose key is gone. */
static void enqueue_all(struct reconciler *m)
{
    enqueue_registered(m);
    if (m->import == NULL)
        return;
    for (const struct import_instance *i = import_each(m->import, NULL); i != NULL; i = import_each(m->import, i))
        reconciler_enqueue(m, i->service, i->spec->id);
}

void reconciler_tick(struct reconciler *m, bool is_active)
{
    if (!is_active) {
        reconciler_stop(m);
        return;
    }
    if (!m->is_active || m->time->mono_ms >= m->rescan_ms) {
        m->is_active = true;
        m->rescan_ms = UINT64_MAX;
        enqueue_all(m);
    }
    for (int n = 0; n < ITEMS_PER_TICK && !list_is_empty(&m->pending) && !core_is_full(m->core); n++) {
        struct pending_import *item = CONTAINER_OF(m->pending.next, struct pending_import, link);
        reconcile(m, item);
        list_remove(&item->link);
        free(item);
    }
}

uint64_t reconciler_next_ms(const struct reconciler *m)
{
    if (!list_is_empty(&m->pending))
        return 0;
    if (m->is_active)
        return m->rescan_ms;
    return UINT64_MAX;
}

void reconciler_stop(struct reconciler *m)
{
    m->is_active = false;
    LIST_WHILE_FIRST (struct pending_import, item, &m->pending, link) {
        list_remove(&item->link);
        free(item);
    }
}
