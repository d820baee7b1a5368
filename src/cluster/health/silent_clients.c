#include "cluster/health/silent_clients.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "cluster/health/confirm.h"
#include "cluster/membership/messages.h"
#include "cluster/store/record.h"
#include "control/core/core.h"
#include "model/registry/lease/overdue.h"

#define CLOSED_PROBES 2 /* A port counts as closed after this many failures in a row. */

/* What is known of the client of one instance. Instances with the same key share it. */
struct client_record {
    struct map_node by_key;
    uint64_t since_ms;   /* When any node last refused a renewal, or else when this node began to listen. */
    bool was_heard;      /* It is the former. */
    unsigned n_failures; /* Of the latest probes of the port since then. */
};

int silent_clients_init(struct silent_clients *s, const struct shared_health_deps *deps)
{
    s->deps = deps;
    return map_init(&s->clients);
}

static void forget_clients(struct silent_clients *s)
{
    MAP_FOR_EACH_SAFE (struct client_record, c, &s->clients, by_key) {
        map_remove(&s->clients, &c->by_key);
        free(c);
    }
}

void silent_clients_fini(struct silent_clients *s)
{
    forget_clients(s);
    map_fini(&s->clients);
}

void silent_clients_begin_scan(struct silent_clients *s, bool lacks_etcd, uint64_t settling_ms)
{
    bool has_working_peer = cluster_store_progress(s->deps->store).relay != NULL; /* The clients renew there. */
    bool may_send_heard = nodes_may_use(liveness_node_list(s->deps->membership), FEATURE_PEER_HEARD);
    bool was_listening = s->is_listening;
    s->is_listening = lacks_etcd && !has_working_peer && may_send_heard;
    if (!s->is_listening)
        return;
    if (!was_listening)
        forget_clients(s);
    s->until_ms = s->deps->time->now_ms;
    s->settled_ms = s->until_ms + settling_ms;
    s->are_most_heard = s->heard.n > 0 && s->heard.n >= s->quiet.n;
    memset(&s->heard, 0, sizeof(s->heard));
    memset(&s->quiet, 0, sizeof(s->quiet));
}

/* Returns the silence that makes the instance overdue, or 0 for none. It allows for attempts at dead nodes. */
static uint64_t limit_ms(const struct instance *i)
{
    return (uint64_t)renew_timeout_ms(i->spec) * 3 / 2;
}

static bool is_checked(const struct instance *i)
{
    return spec_is_checked_by_server(i->spec, i->service->policy.check);
}

static uint64_t holder_hash(const struct silent_clients *s, const struct instance *i)
{
    const char *holder = attribute_text(i->spec, ATTRIBUTE_HOLDER);
    return context_hash(s->deps->ctx, holder != NULL ? holder : i->spec->id);
}

/* The key includes the holder, so that a client that registers after the outage inherits no verdict. */
static uint64_t key_of(const struct silent_clients *s, const struct instance *i)
{
    char path[RECORD_PATH_MAX];
    (void)record_path(i->service->name, i->spec->id, path);
    return hash_text(path, holder_hash(s, i));
}

static struct client_record *find_client(const struct silent_clients *s, uint64_t key)
{
    return map_entry(map_first(&s->clients, key), offsetof(struct client_record, by_key));
}

/* Returns the instance's client, which is created if necessary, or NULL if out of memory. */
static struct client_record *get_client(struct silent_clients *s, const struct instance *i)
{
    uint64_t key = key_of(s, i);
    struct client_record *c = find_client(s, key);
    if (c != NULL)
        return c;
    c = calloc(1, sizeof(*c));
    if (c == NULL)
        return NULL;
    c->since_ms = s->until_ms;
    map_insert(&s->clients, &c->by_key, key);
    return c;
}

static uint64_t silence_ms(const struct silent_clients *s, const struct client_record *c)
{
    return s->until_ms - c->since_ms;
}

void silent_clients_receive(struct silent_clients *s, const struct instance *i)
{
    struct client_record *c = s->is_listening ? get_client(s, i) : NULL;
    if (c == NULL)
        return;
    c->since_ms = s->until_ms;
    c->was_heard = true;
    c->n_failures = 0;
}

static void add_client(const struct silent_clients *s, struct client_set *set, const struct instance *i)
{
    uint64_t bit = holder_hash(s, i) % CLIENT_SET_BITS;
    uint8_t mask = (uint8_t)(1U << (bit % 8));
    if ((set->bits[bit / 8] & mask) == 0)
        set->n++;
    set->bits[bit / 8] |= mask;
}

/* Ends the verdict on a silent client once etcd has it. The client may return before the next scan. */
static void forget_if_stored(struct silent_clients *s, const struct instance *i)
{
    if (s->clients.len == 0 || instance_state_is_served(instance_stored_state(i)))
        return;
    struct client_record *c = find_client(s, key_of(s, i));
    if (c != NULL && silence_ms(s, c) >= limit_ms(i)) {
        map_remove(&s->clients, &c->by_key);
        free(c);
    }
}

void silent_clients_update(struct silent_clients *s, struct instance *i)
{
    bool was_refused = instance_take_refused_renewal(i);
    if (!s->is_listening)
        forget_if_stored(s, i);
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
    const struct client_record *c = get_client(s, i);
    bool is_heard = c != NULL && c->was_heard && silence_ms(s, c) <= limit_ms(i) / 2;
    add_client(s, is_heard ? &s->heard : &s->quiet, i);
}

/* Returns the instance's client, or NULL if it has no verdict any more. */
static const struct client_record *find_judged_client(const struct silent_clients *s, const struct instance *i)
{
    if (s->clients.len == 0 || limit_ms(i) == 0)
        return NULL;
    if (s->deps->time->now_ms >= s->settled_ms + i->spec->lease_ms)
        return NULL;
    return find_client(s, key_of(s, i));
}

static void on_port_result(void *arg, uint64_t key, bool is_open)
{
    struct client_record *c = find_client(arg, key);
    if (c != NULL)
        c->n_failures = is_open ? 0 : c->n_failures + 1;
}

void silent_clients_probe(struct silent_clients *s, struct confirmer *confirmer, const struct instance *i)
{
    const struct client_record *c = find_judged_client(s, i);
    bool is_silent = c != NULL && s->are_most_heard && silence_ms(s, c) >= limit_ms(i);
    if (!is_silent || is_checked(i))
        return;
    if (spec_has_keeper(i->spec) && spec_may_accept_tcp(i->spec))
        confirm_probe_port(confirmer, i,
                           (struct port_listener){.on_result = on_port_result, .arg = s, .key = c->by_key.hash});
}

enum client_activity silent_clients_verdict(const struct silent_clients *s, const struct instance *i, bool fails_checks)
{
    const struct client_record *c = find_judged_client(s, i);
    if (c == NULL)
        return CLIENT_UNKNOWN;
    bool is_port_closed = c->n_failures >= CLOSED_PROBES;
    bool is_unreachable = is_checked(i) ? fails_checks : is_port_closed;
    if (s->are_most_heard && is_unreachable && silence_ms(s, c) >= i->spec->lease_ms)
        return CLIENT_LOST;
    if (is_checked(i) || s->deps->time->now_ms >= s->settled_ms)
        return CLIENT_UNKNOWN;
    if (silence_ms(s, c) < limit_ms(i))
        return c->was_heard ? CLIENT_HEARD : CLIENT_UNKNOWN;
    bool is_needed = !is_port_closed && instance_is_last_of_a_name(i, NULL);
    return s->are_most_heard && !is_needed ? CLIENT_SILENT : CLIENT_UNKNOWN;
}
