/* Updates the HTTP API's state when the registry changes, and converts registry revisions to the indexes that blocking
 * queries use. */
#include "base/minmax.h"
#include "api/http/consul/ids.h"
#include "api/http/http.h"
#include "model/registry/host_name.h"

#define US_PER_INDEX   16
#define INDEX_BASE_MAX UINT64_C(90000000000000) /* leaves 10^13 indexes for the changes after the first revision */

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

uint64_t http_latest_index(const struct http_server *s)
{
    uint64_t revision = registry_revision(s->deps->registry);
    if (s->nodes != NULL)
        revision = MAX(revision, s->nodes->revision);
    return http_index(s, revision);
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
    if (is_catalog)
        raise_to(&s->catalog_revision, x->revision);
    if (x->is_removed && x->service->n_registered == 0)
        raise_to(&s->removal_revision, x->revision);

    /* The name of a node also depends on inputs that have no revision. Their change counts with the next one. */
    uint64_t inputs = s->generation + registry_claim_changes(s->deps->registry);
    bool affects_nodes = http_ids_change(s, x) || inputs != s->node_inputs;
    if (affects_nodes && x->revision > s->node_revision)
        s->node_inputs = inputs;
    if (affects_nodes)
        raise_to(&s->node_revision, x->revision);
    return is_catalog || affects_nodes;
}
