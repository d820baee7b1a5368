/* See simulation.h. A client request reaches its node after a delay, like a packet. It is queued if the node is
 * stopped, and dropped if the node has died. */
#include "tests/sim/simulation.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"

/* ── clients ── */

struct client_message {
    struct vtimer timer;
    struct list link;
    struct event event;
    struct node *node;
    unsigned process_id;
};

static void free_message(struct client_message *e)
{
    vtimer_disarm(&e->timer);
    list_remove(&e->link);
    free(e);
}

static void on_message(struct vtimer *t)
{
    struct client_message *e = CONTAINER_OF(t, struct client_message, timer);
    if (e->node->is_up && e->node->process_id == e->process_id)
        node_submit(e->node, &e->event);
    free_message(e);
}

static const char *event_command(enum event_type type)
{
    static const char *const names[] = {
        [EVENT_REGISTER] = "REGISTER", [EVENT_RENEW] = "RENEW",   [EVENT_DEREGISTER] = "DEREGISTER",
        [EVENT_DRAIN] = "DRAIN",       [EVENT_REPORT] = "REPORT", [EVENT_SYNC] = "LIST CONSISTENT"};
    return names[type];
}

uint64_t simulation_send(struct simulation *t, const struct simulation_request *r)
{
    struct tracked_instance *c = &t->invariants.instances[r->instance];
    struct tracked_request request = {.type = r->type, .node = r->node, .variant = r->variant, .is_off = r->is_off};
    struct client_message *e = calloc(1, sizeof(*e));
    must(e != NULL);
    *e = (struct client_message){.node = r->node, .process_id = r->node->process_id, .event = {.type = r->type}};
    if (r->type != EVENT_SYNC) {
        request.instance = c;
        e->event.service = c->service;
        e->event.id = c->id;
    }
    if (r->type == EVENT_REGISTER)
        e->event.u.reg.spec = t->specs[r->instance][r->variant];
    else if (r->type == EVENT_DEREGISTER)
        e->event.u.deregister.hold_ms = r->hold_ms;
    else if (r->type == EVENT_DRAIN)
        e->event.u.drain.off = r->is_off;
    else if (r->type == EVENT_REPORT)
        e->event.u.report.status = r->status;
    e->event.request = invariants_track_request(&t->invariants, &request);
    invariants_trace_detail(&t->invariants, "client", "%" PRIu64 " to %s: %s %s", e->event.request, r->node->name,
                            event_command(r->type), r->type != EVENT_SYNC ? c->name : "");
    list_push(&t->in_flight, &e->link);
    vtimer_init(&e->timer, &t->time, &r->node->host, on_message);
    vtimer_arm(&e->timer,
               50 + rng_below(&t->rng, !t->options.has_ideal_network && rng_chance(&t->rng, 50) ? 500000 : 2000));
    return e->event.request;
}

struct node *simulation_random_node(struct simulation *t)
{
    struct node *n = t->nodes.node[rng_below(&t->rng, t->nodes.n)];
    return n->previous != NULL && n->previous->is_up && rng_chance(&t->rng, 300) ? n->previous : n;
}

/* ── setup, teardown and stepping ── */

static struct instance_spec *make_spec(const struct tracked_instance *c, unsigned variant, bool has_check)
{
    static const struct spec_limits limits = {.tags = 4, .meta = 4, .ports = 4, .checks = 4, .meta_bytes = 100};
    static const char *const checks[] = {"ttl 6s"};
    char port[8];
    (void)snprintf(port, sizeof(port), "%u", 8000 + variant);
    const struct spec_input in = {.id = c->id,
                                  .address = "10.0.0.1",
                                  .port = port,
                                  .node = c->bound_to,
                                  .bound = c->bound_to != NULL ? ATTRIBUTE_FLAG_SET : NULL,
                                  .lease_ms = c->lease_ms,
                                  .checks = checks,
                                  .n_checks = has_check};
    struct instance_spec *d;
    int rc = spec_new(&in, &limits, &d, NULL);
    must(rc == 0);
    return d;
}

static void set_options(struct nodes *nodes, const struct simulation_options *o)
{
    nodes->options = (struct cluster_options){.prefix = "/rollcall/",
                                              .session_ms = o->session_ms,
                                              .max_staleness_ms = o->max_staleness_ms,
                                              .stale_ms = 5000,
                                              .grace_ms = 5000,
                                              .compact_ms = o->compact_ms,
                                              .max_proxied = 49152,
                                              .imbalance = o->rebalance_threshold};
    nodes->registry =
        (struct registry_options){.lease_default_ms = 10000,
                                  .lease_min_ms = 1000,
                                  .lease_max_ms = 60000,
                                  .max_services = 10,
                                  .max_instances = 10,
                                  .expiry_slice = 100,
                                  .is_shared = true,
                                  .lease_slack_ms = o->disabled_rule != DISABLE_SLACK ? o->max_staleness_ms : 0};
    nodes->has_mixed_timing = o->has_mixed_timing;
    nodes->disabled_rule = o->disabled_rule;
}

void simulation_init(struct simulation *t, const struct simulation_options *o, uint64_t seed)
{
    *t = (struct simulation){.options = *o, .rng.state = seed};
    vtime_init(&t->time);
    list_init(&t->in_flight);
    list_init(&t->timed_faults);
    t->nodes.time = &t->time;
    t->nodes.etcd = etcd_model_new(&t->time, 3, rng_u64(&t->rng));
    set_options(&t->nodes, o);
    invariants_init(&t->invariants, &t->nodes);
    nodes_init(&t->nodes, o->n_nodes, rng_u64(&t->rng));
    for (unsigned i = 0; i < o->n_nodes; i++)
        t->nodes.node[i]->drift_ppm = (int)rng_below(&t->rng, 2001) - 1000;
    for (unsigned c = 0; c < TRACKED_INSTANCES; c++)
        for (unsigned v = 0; v < TRACKED_VARIANTS; v++)
            t->specs[c][v] = make_spec(&t->invariants.instances[c], v, c % 3 == 2);
    t->invariants.has_lossy_watches = o->has_lossy_watches;
    simulation_set_network(t, false);
}

void simulation_fini(struct simulation *t)
{
    while (!list_is_empty(&t->in_flight))
        free_message(CONTAINER_OF(t->in_flight.next, struct client_message, link));
    simulation_cancel_fault_timers(t);
    nodes_fini(&t->nodes);
    /* Let requests that are still in flight to etcd finish, which frees them. */
    while (vtime_step(&t->time, UINT64_MAX))
        ;
    etcd_model_free(t->nodes.etcd);
    invariants_fini(&t->invariants);
    for (unsigned c = 0; c < TRACKED_INSTANCES; c++)
        for (unsigned v = 0; v < TRACKED_VARIANTS; v++)
            spec_unref(t->specs[c][v]);
    vtime_fini(&t->time);
}

void simulation_start(struct simulation *t)
{
    for (unsigned i = 0; i < t->nodes.n; i++)
        node_start(t->nodes.node[i]);
}

bool simulation_step(struct simulation *t, uint64_t until_us)
{
    if (t->invariants.violation[0] != '\0' || !vtime_step(&t->time, until_us))
        return false;
    invariants_check(&t->invariants);
    return true;
}
