/* Updates the HTTP API's state when the registry changes, and converts registry revisions to the indexes that blocking
 * queries use.
 *
 * Some changes have no revision, such as the status of a check whose instance is out anyway, or a node that is down.
 * Giving them one would make the nodes of a cluster number their changes differently. Each response therefore remembers
 * its index, and counts such changes itself. */
#include "base/hash.h"
#include "base/minmax.h"
#include "api/http/consul/ids.h"
#include "api/http/http.h"

#define US_PER_INDEX     16
#define INDEX_BASE_MAX   UINT64_C(90000000000000) /* leaves 10^13 indexes for the changes after the first revision */
#define FOREIGN_LEAD_MAX 255 /* the indexes between two transactions of etcd, which each node counts for itself */

/* Only the first revision, a time in microseconds, is scaled down. Lua formats numbers from 10^14 with an exponent, and
 * Consul's clients must send the index back. Dividing the whole revision would hide changes, and a plain modulus would
 * wrap every 19 months. */
uint64_t http_index(const struct http_server *s, uint64_t revision)
{
    const struct core_deps *deps = s->deps;
    uint64_t first = deps->first_revision;
    if (deps->store_vtable->first_revision != NULL)
        first = deps->store_vtable->first_revision(deps->store);
    uint64_t base = first / US_PER_INDEX % INDEX_BASE_MAX;
    uint64_t n_revisions = MAX(revision, first) - first;
    /* The step of 2 must stay, or an upgrade would lower the indexes. The 1 keeps them positive. */
    return base + 2 * n_revisions + 1;
}

static uint64_t latest_revision(const struct http_server *s)
{
    uint64_t revision = registry_revision(s->deps->registry);
    return s->nodes != NULL ? MAX(revision, s->nodes->revision) : revision;
}

/* Changes are counted when they are read, so that an index runs ahead of the revisions as little as possible. */
uint64_t http_current_index(struct http_server *s, struct blocking_index *index, uint64_t revision)
{
    uint64_t of_revision = http_index(s, revision);
    uint64_t known = MAX(index->value, s->foreign_index);
    if (index->is_outdated && of_revision <= known)
        index->value = MAX(known, http_index(s, latest_revision(s))) + 1;
    else
        index->value = MAX(index->value, of_revision);
    index->is_outdated = false;
    return index->value;
}

uint64_t http_latest_index(struct http_server *s)
{
    return http_current_index(s, &s->all_index, latest_revision(s));
}

uint64_t http_service_index(struct http_server *s, struct service *service)
{
    if (service == NULL || service->n_registered == 0)
        return http_current_index(s, &s->missing_index, s->removal_revision);
    return http_current_index(s, &service->index, service->revision);
}

bool http_accept_index(struct http_server *s, uint64_t known)
{
    uint64_t latest = http_index(s, latest_revision(s));
    if (known <= latest)
        return true;
    if (s->nodes == NULL || known > latest + FOREIGN_LEAD_MAX)
        return false;
    s->foreign_index = MAX(s->foreign_index, known);
    return true;
}

/* ── changes ── */

void http_server_touch(struct http_server *s, struct service *service, bool is_catalog)
{
    s->all_index.is_outdated = true;
    if (is_catalog)
        s->catalog_index.is_outdated = s->node_index.is_outdated = s->some_nodes_index.is_outdated = true;
    if (service != NULL)
        service->index.is_outdated = true;
}

/* Raises *index to `revision` if it is lower. A cluster resync delivers revisions out of order, but an index must never
 * decrease. */
static void raise_to(uint64_t *index, uint64_t revision)
{
    *index = MAX(*index, revision);
}

bool http_server_changed(struct http_server *s, const struct registry_change *x)
{
    enum change_kind kind = x->kind;
    bool has_new_spec =
        kind == CHANGE_REGISTERED || kind == CHANGE_REPLACED || kind == CHANGE_TAGS || kind == CHANGE_OVERRIDDEN;
    bool is_catalog = has_new_spec || x->is_removed;
    if (is_catalog) {
        raise_to(&s->catalog_revision, x->revision);
        s->catalog_index.is_outdated = s->some_nodes_index.is_outdated = true;
    }
    if (http_ids_change(s, x)) {
        raise_to(&s->node_revision, x->revision);
        s->node_index.is_outdated = s->some_nodes_index.is_outdated = is_catalog = true;
    }

    /* A service's index must also rise when it gains its first instance or loses its last. */
    struct blocking_index *own = &x->service->index;
    if (x->service->n_registered == 0) {
        if (x->is_removed)
            raise_to(&s->removal_revision, x->revision);
        s->missing_index = (struct blocking_index){MAX(s->missing_index.value, own->value), .is_outdated = true};
        own->value = 0;
    } else if (own->value == 0) {
        own->value = s->missing_index.value;
    }
    if (!x->is_for_scheduler)
        http_server_touch(s, x->service, false);
    return is_catalog;
}

/* The names and addresses of the servers appear in all responses, and whether they are live only in the list of checks
 * and beside critical instances. */
void http_server_review(struct http_server *s, registry_observer_fn *touch, void *arg)
{
    uint64_t names =
        hash_text(s->datacenter, hash_text(s->node_address, s->has_agent_per_host + 2U * s->are_guests_local));
    uint64_t liveness = 0;
    for (const struct node_info *node = s->nodes != NULL ? s->nodes->self : NULL; node != NULL; node = node->next) {
        names = hash_text(node->name, hash_text(node->host, names + node->is_listed));
        liveness = hash_text(node->name, liveness + node->is_live + 2U * node->is_down);
    }
    bool has_new_names = names != s->names_hash;
    if (!has_new_names && liveness == s->liveness_hash)
        return;
    s->names_hash = names;
    s->liveness_hash = liveness;

    touch(arg, NULL, has_new_names);
    struct registry *r = s->deps->registry;
    for (struct service *service = registry_each(r, NULL); service != NULL; service = registry_each(r, service))
        if (has_new_names || service->by_state[STATE_CRITICAL] > 0)
            touch(arg, service, false);
}
