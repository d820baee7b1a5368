/* Updates the shared state in struct http_server when the registry changes. */
#include <string.h>

#include "http/consul/ids.h"
#include "http/http.h"

/* A cluster resync delivers revisions out of order, but an index must never decrease. */
static void raise_to(uint64_t *index, uint64_t revision)
{
    *index = revision > *index ? revision : *index;
}

static void record_protection(struct http_protection_log *g, const struct service *s)
{
    char *name = g->services[g->n++ % HTTP_PROTECTION_LOG_LEN];
    memcpy(name, s->name, strlen(s->name) + 1);
}

bool http_server_changed(struct http_server *s, const struct effect *x)
{
    enum change_kind kind = x->u.change.kind;
    bool is_catalog = kind == CHANGE_REGISTERED || kind == CHANGE_REPLACED || x->u.change.is_removed;
    if (kind == CHANGE_PROTECTION_STARTED || kind == CHANGE_PROTECTION_ENDED)
        record_protection(&s->protection_log, x->u.change.service);
    if (is_catalog)
        raise_to(&s->catalog_revision, x->u.change.revision);
    if (x->u.change.is_removed && x->u.change.service->n_registered == 0)
        raise_to(&s->removal_revision, x->u.change.revision);
    http_ids_change(s->ids, x);
    return is_catalog;
}
