/* Exchanges health messages with the other nodes, and detects from their replies whether this node is isolated. */
#include "cluster/checks.h"

#include <stdlib.h>

#define REPLY_MS        1000 /* Must equal the timeout of proxied requests, which share the connection's queue. */
#define CONTACT_MS      3000 /* A reply proves for this long that the node is not isolated. */
#define SETTLE_SESSIONS 5    /* Session durations that checks get to recover after an isolation. */

static int start(struct cluster *c, struct core *core, const struct loop_time *time)
{
    struct cluster_checks *h = c->checks = calloc(1, sizeof(*h));
    if (h == NULL || map_init(&h->confirmations) != 0 || map_init(&h->results) != 0 ||
        fair_init(&h->queue, RUNNING_MAX, c->options.seed) != 0 ||
        fair_init(&h->peer_slots, PEER_PROBES_MAX, c->options.seed) != 0) {
        cluster_stop_checks(c);
        return ERR_NOMEM;
    }
    h->core = core;
    h->registry = core_deps(core)->registry;
    h->time = time;
    list_init(&h->running);
    list_init(&h->confirmed);
    core_set_confirmer(core, (struct core_confirmer){c, confirm_intercept, confirm_probe_done});
    return 0;
}

/* Each entry must begin with its map_node. */
static void free_map(struct map *m)
{
    for (struct map_node *n = m->len > 0 ? map_each(m, NULL) : NULL, *next; n != NULL; n = next) {
        next = map_each(m, n);
        map_remove(m, n);
        free(n);
    }
    map_fini(m);
}

void cluster_stop_checks(struct cluster *c)
{
    struct cluster_checks *h = c != NULL ? c->checks : NULL;
    if (h == NULL)
        return;
    if (h->is_scanning)
        registry_walk_end(&h->cursor);
    for (size_t i = 0; i < PEER_PROBES_MAX; i++) {
        spec_unref(h->probes[i].spec);
        free(h->probes[i].check);
    }
    free_map(&h->confirmations);
    free_map(&h->results);
    fair_fini(&h->queue);
    fair_fini(&h->peer_slots);
    free(h);
    c->checks = NULL;
}

void cluster_run_checks(struct cluster *c, struct core *core, const struct loop_time *time)
{
    if (c->checks == NULL && start(c, core, time) != 0)
        return;
    confirm_begin(c);
    if (!c->is_ready || c->has_left)
        return;
    heartbeat_begin(c);
    overlay_begin(c);
}

void cluster_receive(struct cluster *c, const struct proxy_request *q)
{
    struct node *from = node_find(c, q->from);
    if (from == NULL || c->checks == NULL)
        return;
    if (q->kind == PEER_PROBE || q->kind == PEER_TAKE)
        confirm_probe(c, from, q);
    else if (q->kind == PEER_VERDICT)
        confirm_verdict(c, q);
    else if (q->kind == PEER_FAILED)
        heartbeat_receive(c, q);
    else if (q->kind != PEER_PING)
        overlay_receive(c, from, q);
}

static void on_reply(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct cluster *c = arg;
    c->checks->n_unanswered--;
    if (peer_has_replied(code))
        c->checks->reached_ms = c->now_ms;
}

void checks_send(struct cluster *c, const struct node *to, struct proxy_request q)
{
    const struct peer_address address = {.node = to->name, .address = to->address, .token = to->token};
    if (to == c->self || to->token == NULL)
        return;
    q.from = c->self->name;
    c->checks->n_unanswered++;
    c->deps.peers->vtable->request(c->deps.peers, &address, &q, REPLY_MS, on_reply, c);
}

unsigned checks_send_to_some(struct cluster *c, struct proxy_request q)
{
    unsigned n_left = 0, n_sent = 0;
    LIST_FOR_EACH (const struct node, n, &c->nodes, link)
        n_left += node_is_working_peer(c, n);
    LIST_FOR_EACH (const struct node, n, &c->nodes, link) {
        if (node_is_working_peer(c, n) && rng_below(&c->rng, n_left--) < CONFIRMERS - n_sent) {
            checks_send(c, n, q);
            n_sent++;
        }
    }
    return n_sent;
}

static bool has_peers(const struct cluster *c)
{
    LIST_FOR_EACH (const struct node, n, &c->nodes, link)
        if (n != c->self && node_is_listed(c, n))
            return true;
    return false;
}

bool checks_may_remove(struct cluster *c)
{
    struct cluster_checks *h = c->checks;
    if (h == NULL || !has_peers(c))
        return true;
    if (c->now_ms < h->reached_ms + CONTACT_MS)
        return c->now_ms >= h->removable_ms;
    if (c->now_ms >= h->pinged_ms + CONTACT_MS) {
        if (h->reached_ms < h->pinged_ms)
            h->removable_ms = c->now_ms + SETTLE_SESSIONS * (uint64_t)c->options.session_ms;
        h->pinged_ms = c->now_ms;
        (void)checks_send_to_some(c, (struct proxy_request){.kind = PEER_PING, .service = "", .id = ""});
    }
    return false;
}
