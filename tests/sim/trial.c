/* See simulation.h. A client request reaches its node after a delay, like a packet. It is queued if the node is
 * stopped, and dropped if the node has died. */
#include "tests/sim/trial.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"

/* ── clients ── */

struct errand {
    struct vtimer timer;
    struct list link;
    struct event event;
    struct node *node;
    unsigned life;
};

static void end_errand(struct errand *e)
{
    vtimer_disarm(&e->timer);
    list_remove(&e->link);
    free(e);
}

static void on_errand(struct vtimer *t)
{
    struct errand *e = CONTAINER_OF(t, struct errand, timer);
    if (e->node->is_up && e->node->life == e->life)
        node_ask(e->node, &e->event);
    end_errand(e);
}

static const char *verb(enum event_type type)
{
    static const char *const verbs[] = {
        [EVENT_REGISTER] = "REGISTER", [EVENT_RENEW] = "RENEW",   [EVENT_DEREGISTER] = "DEREGISTER",
        [EVENT_DRAIN] = "DRAIN",       [EVENT_REPORT] = "REPORT", [EVENT_SYNC] = "LIST CONSISTENT"};
    return verbs[type];
}

uint64_t trial_ask(struct trial *t, const struct trial_request *r)
{
    struct truth_cell *c = &t->truth.cells[r->cell];
    struct truth_request request = {.type = r->type, .node = r->node, .variant = r->variant, .is_off = r->is_off};
    struct errand *e = calloc(1, sizeof(*e));
    must(e != NULL);
    *e = (struct errand){.node = r->node, .life = r->node->life, .event = {.type = r->type}};
    if (r->type != EVENT_SYNC) {
        request.cell = c;
        e->event.service = c->service;
        e->event.id = c->id;
    }
    if (r->type == EVENT_REGISTER)
        e->event.u.reg.desc = t->descs[r->cell][r->variant];
    else if (r->type == EVENT_DEREGISTER)
        e->event.u.deregister.hold_ms = r->hold_ms;
    else if (r->type == EVENT_DRAIN)
        e->event.u.drain.off = r->is_off;
    else if (r->type == EVENT_REPORT)
        e->event.u.report.status = r->status;
    e->event.request = truth_sent(&t->truth, &request);
    truth_detail(&t->truth, "client", "%" PRIu64 " to %s: %s %s", e->event.request, r->node->name, verb(r->type),
                 r->type != EVENT_SYNC ? c->name : "");
    list_push(&t->errands, &e->link);
    vtimer_init(&e->timer, &t->time, &r->node->host, on_errand);
    vtimer_arm(&e->timer, 50 + rng_below(&t->rng, !t->options.is_quiet && rng_chance(&t->rng, 50) ? 500000 : 2000));
    return e->event.request;
}

struct node *trial_any_node(struct trial *t)
{
    struct node *n = t->nodes.node[rng_below(&t->rng, t->nodes.n)];
    return n->before != NULL && n->before->is_up && rng_chance(&t->rng, 300) ? n->before : n;
}

/* ── setup, teardown and stepping ── */

static struct description *describe(const struct truth_cell *c, unsigned variant, bool has_check)
{
    static const struct description_limits limits = {.tags = 4, .meta = 4, .ports = 4, .checks = 4, .meta_bytes = 100};
    static const char *const checks[] = {"ttl 6s"};
    char port[8];
    (void)snprintf(port, sizeof(port), "%u", 8000 + variant);
    const struct description_input in = {.id = c->id,
                                         .address = "10.0.0.1",
                                         .port = port,
                                         .lease_ms = c->lease_ms,
                                         .checks = checks,
                                         .n_checks = has_check};
    struct description *d;
    int rc = description_new(&in, &limits, &d, NULL);
    must(rc == 0);
    return d;
}

static void set_options(struct nodes *nodes, const struct trial_options *o)
{
    nodes->options = (struct cluster_options){.prefix = "/rollcall/",
                                              .session_ms = o->session_ms,
                                              .freshness_ms = o->freshness_ms,
                                              .stale_ms = 5000,
                                              .compact_ms = o->compact_ms,
                                              .uneven = o->uneven};
    nodes->registry = (struct registry_options){.lease_default_ms = 10000,
                                                .lease_min_ms = 1000,
                                                .lease_max_ms = 60000,
                                                .session_grace_ms = 1000,
                                                .max_services = 10,
                                                .max_instances = 10,
                                                .expiry_slice = 100,
                                                .is_shared = true,
                                                .lease_slack_ms = o->broken != BROKEN_SLACK ? o->freshness_ms : 0};
    nodes->broken = o->broken;
}

void trial_init(struct trial *t, const struct trial_options *o, uint64_t seed)
{
    *t = (struct trial){.options = *o, .rng.state = seed};
    vtime_init(&t->time);
    list_init(&t->errands);
    list_init(&t->heals);
    t->nodes.time = &t->time;
    t->nodes.etcd = etcd_model_new(&t->time, 3, rng_u64(&t->rng));
    set_options(&t->nodes, o);
    truth_init(&t->truth, &t->nodes);
    nodes_init(&t->nodes, o->n_nodes, rng_u64(&t->rng));
    for (unsigned i = 0; i < o->n_nodes; i++)
        t->nodes.node[i]->drift_ppm = (int)rng_below(&t->rng, 2001) - 1000;
    for (unsigned c = 0; c < TRUTH_CELLS; c++)
        for (unsigned v = 0; v < TRUTH_VARIANTS; v++)
            t->descs[c][v] = describe(&t->truth.cells[c], v, c % 3 == 2);
    t->truth.is_lossy = o->is_lossy;
    trial_set_messages(t, false);
}

void trial_fini(struct trial *t)
{
    while (!list_is_empty(&t->errands))
        end_errand(CONTAINER_OF(t->errands.next, struct errand, link));
    trial_forget_faults(t);
    nodes_fini(&t->nodes);
    /* Let requests that are still in flight to etcd finish, which frees them. */
    while (vtime_step(&t->time, UINT64_MAX))
        ;
    etcd_model_free(t->nodes.etcd);
    truth_fini(&t->truth);
    for (unsigned c = 0; c < TRUTH_CELLS; c++)
        for (unsigned v = 0; v < TRUTH_VARIANTS; v++)
            description_unref(t->descs[c][v]);
    vtime_fini(&t->time);
}

void trial_start(struct trial *t)
{
    for (unsigned i = 0; i < t->nodes.n; i++)
        node_start(t->nodes.node[i]);
}

bool trial_step(struct trial *t, uint64_t until_us)
{
    if (t->truth.wrong[0] != '\0' || !vtime_step(&t->time, until_us))
        return false;
    truth_look(&t->truth);
    return true;
}
