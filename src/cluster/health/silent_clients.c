#include "cluster/health/silent_clients.h"

#include <stdlib.h>
#include <string.h>

#include "cluster/membership/messages.h"
#include "cluster/store/record.h"
#include "control/core/core.h"
#include "model/registry/lease/overdue.h"

/* The latest renewal that any node has refused. Instances with the same hash share it, which only keeps them served. */
struct renewal {
    struct map_node by_path;
    uint64_t heard_ms;
};

int silent_clients_init(struct silent_clients *s, const struct shared_health_deps *deps)
{
    s->deps = deps;
    return map_init(&s->renewals);
}

static void forget_renewals(struct silent_clients *s)
{
    MAP_FOR_EACH_SAFE (struct renewal, r, &s->renewals, by_path) {
        map_remove(&s->renewals, &r->by_path);
        free(r);
    }
    s->since_ms = s->until_ms = 0;
}

void silent_clients_fini(struct silent_clients *s)
{
    forget_renewals(s);
    map_fini(&s->renewals);
}

void silent_clients_begin_scan(struct silent_clients *s, bool lacks_etcd, bool is_settling)
{
    bool has_working_peer = cluster_store_progress(s->deps->store).relay != NULL; /* The clients renew there. */
    bool may_send_heard = nodes_may_use(liveness_node_list(s->deps->membership), FEATURE_PEER_HEARD);
    bool was_listening = s->is_listening;
    s->is_listening = lacks_etcd && !has_working_peer && may_send_heard;
    bool keeps_verdicts = s->is_listening ? was_listening : is_settling && !lacks_etcd;
    if (!keeps_verdicts && s->since_ms != 0)
        forget_renewals(s);
    if (!s->is_listening)
        return;
    s->until_ms = s->deps->time->now_ms;
    if (s->since_ms == 0)
        s->since_ms = s->until_ms;
    s->are_most_heard = s->heard.n > 0 && s->heard.n >= s->quiet.n;
    memset(&s->heard, 0, sizeof(s->heard));
    memset(&s->quiet, 0, sizeof(s->quiet));
}

/* Returns the silence that makes the instance overdue, or 0 for none. It allows for attempts at dead nodes. */
static uint64_t limit_ms(const struct instance *i)
{
    if (spec_is_checked_by_server(i->spec, i->service->policy.check))
        return 0;
    return (uint64_t)renew_timeout_ms(i->spec) * 3 / 2;
}

static uint64_t path_hash(const struct silent_clients *s, const struct instance *i)
{
    char path[RECORD_PATH_MAX];
    (void)record_path(i->service->name, i->spec->id, path);
    return context_hash(s->deps->ctx, path);
}

static struct renewal *find_renewal(const struct silent_clients *s, const struct instance *i)
{
    return map_entry(map_first(&s->renewals, path_hash(s, i)), offsetof(struct renewal, by_path));
}

void silent_clients_receive(struct silent_clients *s, const struct instance *i)
{
    if (!s->is_listening)
        return;
    struct renewal *r = find_renewal(s, i);
    if (r == NULL) {
        r = malloc(sizeof(*r));
        if (r == NULL) {
            s->since_ms = s->until_ms; /* The client must not count as silent. */
            return;
        }
        map_insert(&s->renewals, &r->by_path, path_hash(s, i));
    }
    r->heard_ms = s->until_ms;
}

static void add_client(const struct silent_clients *s, struct client_set *set, const struct instance *i)
{
    const char *holder = attribute_text(i->spec, ATTRIBUTE_HOLDER);
    uint64_t bit = context_hash(s->deps->ctx, holder != NULL ? holder : i->spec->id) % CLIENT_SET_BITS;
    uint8_t mask = (uint8_t)(1U << (bit % 8));
    if ((set->bits[bit / 8] & mask) == 0)
        set->n++;
    set->bits[bit / 8] |= mask;
}

void silent_clients_update(struct silent_clients *s, struct instance *i)
{
    bool was_refused = instance_take_refused_renewal(i);
    if (!s->is_listening || limit_ms(i) == 0)
        return;
    if (was_refused) {
        const struct proxy_request q = {.kind = PEER_HEARD, .service = i->service->name, .id = i->spec->id};
        silent_clients_receive(s, i);
        LIST_FOR_EACH (const struct node, n, membership_nodes(s->deps->membership), link)
            if (node_has_session(n))
                message_send(s->deps->membership, n, q);
    }
    /* Of clients that fall silent together, all count as quiet before the first one reaches its limit. */
    const struct renewal *r = find_renewal(s, i);
    bool is_quiet = r == NULL || s->until_ms - r->heard_ms > limit_ms(i) / 2;
    add_client(s, is_quiet ? &s->quiet : &s->heard, i);
}

enum client_activity silent_clients_verdict(const struct silent_clients *s, const struct instance *i)
{
    if (s->since_ms == 0 || limit_ms(i) == 0)
        return CLIENT_UNKNOWN;
    const struct renewal *r = find_renewal(s, i);
    if (r != NULL && s->until_ms - r->heard_ms < limit_ms(i))
        return CLIENT_HEARD;
    bool has_listened_enough = s->until_ms - s->since_ms >= limit_ms(i);
    if (!has_listened_enough || !s->are_most_heard || instance_is_last_of_a_name(i, NULL))
        return CLIENT_UNKNOWN;
    return CLIENT_SILENT;
}
