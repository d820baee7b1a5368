#include "model/registry/lease/hosts.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "model/registry/private.h"

#define CLAIMS     4096
#define BACKLOG_MS 1000 /* The instances of a few hosts are marked as silent well within this time. */

struct client_host {
    struct map_node node;
    struct list reportable;
    uint32_t n_instances, n_silent;
    bool is_gone; /* Its last instance left while most hosts were silent. It still counts towards that majority. */
    bool is_remote;
    char name[];
};

struct claim {
    uint64_t endpoint, holder; /* hashes */
    uint64_t at_ms;
};

/* ── counting ── */

static int hosts_init(struct client_hosts *h)
{
    if (h->claims != NULL)
        return 0;
    list_init(&h->reportable);
    h->claims = calloc(CLAIMS, sizeof(*h->claims));
    return h->claims != NULL ? 0 : ERR_NOMEM;
}

void hosts_fini(struct client_hosts *h)
{
    MAP_FOR_EACH_SAFE (struct client_host, host, &h->by_name, node)
        free(host);
    map_fini(&h->by_name);
    free(h->claims);
}

/* Returns the host, which is created if necessary, or NULL if memory runs out. */
static struct client_host *host_get(struct registry *r, const char *name)
{
    if (hosts_init(&r->hosts) != 0)
        return NULL;
    uint64_t hash = hash_text(name, r->key);
    MAP_FOR_EACH_HASH (struct client_host, host, &r->hosts.by_name, node, hash)
        if (strcmp(host->name, name) == 0)
            return host;
    struct client_host *host = calloc(1, sizeof(*host) + strlen(name) + 1);
    if (host == NULL)
        return NULL;
    strcpy(host->name, name);
    host->is_remote = keeper_host_is_remote(name);
    list_push(&r->hosts.reportable, &host->reportable);
    map_insert(&r->hosts.by_name, &host->node, hash);
    return host;
}

int hosts_prepare(struct registry *r, const struct instance_spec *d)
{
    if (spec_has_keeper(d) && host_get(r, spec_keeper_host(d)) == NULL)
        return ERR_NOMEM;
    return 0;
}

/* Adds the host to the totals, or with a `change` of -1 takes it out. */
static void count_host(struct client_hosts *h, const struct client_host *host, int change)
{
    if (host->n_instances == 0 && !host->is_gone)
        return;
    h->n_hosts += (uint32_t)change;
    bool is_silent = host->n_silent >= host->n_instances;
    if (is_silent)
        h->n_silent += (uint32_t)change;
    if (host->is_remote)
        h->n_remote += (uint32_t)change;
    if (host->is_remote && is_silent)
        h->n_remote_silent += (uint32_t)change;
    if (host->is_gone)
        h->n_gone += (uint32_t)change;
}

static void add(uint32_t *n, int change)
{
    if (change > 0 || *n > 0) /* The instance may not have been counted, for lack of memory. */
        *n += (uint32_t)change;
}

void hosts_count(struct registry *r, struct service *s, const struct instance_spec *d, enum instance_state state,
                 int change)
{
    bool has_lease = state != STATE_NONE && state != STATE_LOST;
    bool is_drained = state == STATE_DRAINING || state == STATE_MAINTENANCE;
    if (!has_lease || is_drained)
        return;
    if (d == NULL || !spec_has_keeper(d))
        return;
    if (spec_is_silent(d) && instance_state_is_healthy(state))
        add(&s->n_silent, change);
    struct client_hosts *h = &r->hosts;
    struct client_host *host = host_get(r, spec_keeper_host(d));
    if (host == NULL)
        return;
    bool is_silent_with_most = spec_is_silent(d) && registry_silent_counts(r).is_mass;
    count_host(h, host, -1);
    add(&host->n_instances, change);
    if (spec_is_silent(d))
        add(&host->n_silent, change);
    host->is_gone = host->n_instances == 0 && is_silent_with_most;
    count_host(h, host, 1);
    if (host->n_silent > 0 || host->n_instances == 0)
        list_move(&h->reportable, &host->reportable);
}

struct silent_counts registry_silent_counts(const struct registry *r)
{
    const struct client_hosts *h = &r->hosts;
    bool is_majority = h->n_silent >= 2 && 2 * h->n_silent > h->n_hosts;
    bool is_mass = is_majority && h->n_silent > h->n_gone; /* It ends with the last silent instance. */
    return (struct silent_counts){.n_hosts = h->n_hosts, .n_silent = h->n_silent, .is_mass = is_mass};
}

bool hosts_are_all_silent(const struct client_hosts *h)
{
    return h->n_remote >= 2 && h->n_remote_silent == h->n_remote;
}

void hosts_observe(struct client_hosts *h, uint64_t now_ms)
{
    bool is_store_behind = h->n_writes > 0 && now_ms >= h->writing_ms + BACKLOG_MS;
    if (hosts_are_all_silent(h) || (h->n_remote >= 2 && is_store_behind))
        h->blind_ms = now_ms;
}

void registry_report_hosts(struct registry *r, host_report_fn *report, void *arg)
{
    struct client_hosts *h = &r->hosts;
    if (h->claims == NULL)
        return;
    bool is_mass = registry_silent_counts(r).is_mass;
    LIST_FOR_EACH_SAFE (struct client_host, host, &h->reportable, reportable) {
        if (host->is_gone && is_mass)
            continue;
        report(arg, host->name, host->n_silent > 0, host->n_instances);
        if (host->n_silent > 0)
            continue;
        list_remove(&host->reportable);
        if (host->n_instances > 0)
            continue;
        count_host(h, host, -1);
        map_remove(&h->by_name, &host->node);
        free(host);
    }
}

/* ── reused addresses ── */

static struct claim claim_of(const struct registry *r, const struct instance_spec *d)
{
    char address[ADDRESS_TEXT_MAX];
    const char *holder = attribute_text(d, ATTRIBUTE_HOLDER);
    return (struct claim){.endpoint = hash_text(spec_target(d, NULL, address), r->key) + d->port,
                          .holder = holder != NULL ? hash_text(holder, r->key) : 0};
}

/* Any writer can register any address, but only the host that has an address can send from it. */
static bool is_sent_from_own_address(const struct instance_spec *d, const struct actor *actor)
{
    char address[ADDRESS_TEXT_MAX];
    return actor != NULL && strcmp(spec_target(d, NULL, address), actor->client) == 0;
}

void hosts_note_claim(struct registry *r, const struct instance_spec *old, const struct instance_spec *d,
                      const struct actor *actor, uint64_t now_ms)
{
    if (r->hosts.claims == NULL || (old != NULL && spec_same_endpoint(old, d)))
        return;
    if (!is_sent_from_own_address(d, actor))
        return;
    struct claim claim = claim_of(r, d);
    claim.at_ms = now_ms;
    r->hosts.claims[claim.endpoint % CLAIMS] = claim;
}

bool hosts_have_rival_claim(const struct registry *r, const struct instance_spec *d, uint64_t since_ms)
{
    if (r->hosts.claims == NULL)
        return false;
    const struct claim own = claim_of(r, d);
    const struct claim *latest = &r->hosts.claims[own.endpoint % CLAIMS];
    return latest->endpoint == own.endpoint && latest->holder != own.holder && latest->at_ms > since_ms;
}
