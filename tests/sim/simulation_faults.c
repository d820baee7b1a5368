/* Fault injection for the cluster simulation (simulation.h): partitions, process failures, message loss and etcd
 * failures. */
#include <stdlib.h>

#include "base/must.h"
#include "tests/sim/simulation.h"

static const char *const fault_names[N_FAULTS] = {
    "cannot reach etcd",
    "does not hear etcd",
    "cannot reach a node",
    "is alone",
    "is killed",
    "leaves",
    "is stopped",
    "no majority",
    "another leader",
    "compaction",
    "messages are late and lost",
    "is stopped, and started again elsewhere",
    "etcd is restored",
};

struct timed_fault {
    struct vtimer timer;
    struct list link;
    struct simulation *sim;
    enum fault fault;
    struct node *node, *other;
};

void simulation_set_network(struct simulation *t, bool is_degraded)
{
    struct etcd_faults *f = etcd_model_faults(t->nodes.etcd);
    *f = (struct etcd_faults){
        .delay_us = 3000, .late_permille = 20, .late_us = 200000, .lost_permille = 2, .repeat_permille = 20};
    f->dead_sender_delay_us = 4000000;
    f->stale_permille = 300;
    f->stale_us = 2000000;
    if (is_degraded) {
        f->late_permille = 200;
        f->late_us = 3000000;
        f->lost_permille = 100;
    }
    f->skip_compare = t->nodes.disabled_rule == DISABLE_CAS     ? "/instances/"
                      : t->nodes.disabled_rule == DISABLE_FENCE ? "/nodes/"
                                                                : NULL;
    f->skip_permille = t->options.has_lossy_watches ? 30 : 0;
    if (t->is_healed)
        f->lost_permille = f->late_permille = f->skip_permille = 0;
    if (t->options.has_ideal_network)
        *f = (struct etcd_faults){0};
    t->nodes.links = (struct node_links){f->delay_us, f->late_permille, f->late_us, f->lost_permille};
}

static void set_isolated(struct simulation *t, const struct node *n, bool is_isolated)
{
    for (unsigned i = 0; i < t->nodes.n; i++)
        t->nodes.is_blocked[n->index][i] = t->nodes.is_blocked[i][n->index] = is_isolated;
    if (n->is_up)
        etcd_model_partition(n->etcd, is_isolated, is_isolated);
}

/* Restores etcd from a backup that is up to 20 s old. */
static void restore(struct simulation *t)
{
    uint64_t age_us = rng_below(&t->rng, 20000000);
    uint64_t at_us = t->time.now_us > age_us ? t->time.now_us - age_us : 0;
    if (rng_chance(&t->rng, 500))
        etcd_model_restore(t->nodes.etcd, at_us);
    else
        etcd_model_restore_in_place(t->nodes.etcd, at_us, rng_below(&t->rng, 200));
    invariants_on_restore(&t->invariants);
}

void simulation_set_fault(struct simulation *t, enum fault fault, struct node *n, const struct node *other, bool is_on)
{
    switch (fault) {
    case FAULT_ETCD_PARTITION:
    case FAULT_ETCD_NO_RESPONSES:
        if (n->is_up)
            etcd_model_partition(n->etcd, is_on && fault == FAULT_ETCD_PARTITION, is_on);
        break;
    case FAULT_PEER_PARTITION:
        t->nodes.is_blocked[n->index][other->index] = is_on;
        break;
    case FAULT_ISOLATE:
        set_isolated(t, n, is_on);
        break;
    case FAULT_KILL:
        if (n->is_up == is_on && (is_on || n == t->nodes.node[n->index]))
            (is_on ? node_kill : node_start)(n);
        break;
    case FAULT_LEAVE:
        if (n->is_up && !n->is_leaving && !n->host.is_stopped && is_on)
            node_leave(n);
        else if (!n->is_up && !is_on && n == t->nodes.node[n->index])
            node_start(n);
        break;
    case FAULT_STOP:
        if (n->is_up)
            (is_on ? node_stop : node_resume)(n);
        break;
    case FAULT_QUORUM_LOSS:
        etcd_model_set_quorum(t->nodes.etcd, !is_on);
        break;
    case FAULT_ELECTION:
        if (is_on)
            etcd_model_change_leader(t->nodes.etcd);
        break;
    case FAULT_COMPACT:
        if (is_on)
            etcd_model_compact(t->nodes.etcd, rng_below(&t->rng, 20));
        break;
    case FAULT_DEGRADED_NETWORK:
        simulation_set_network(t, is_on);
        break;
    case FAULT_REPLACE: /* A stalled process is assumed dead, and a second one starts under its name. */
        if (n->is_up && is_on) {
            node_stop(n);
            (void)node_replace(n);
        } else if (n->is_up) {
            node_resume(n);
        }
        break;
    case FAULT_RESTORE:
        if (is_on)
            restore(t);
        break;
    case N_FAULTS:
        break;
    }
}

static void free_timed_fault(struct timed_fault *h)
{
    vtimer_disarm(&h->timer);
    list_remove(&h->link);
    free(h);
}

static void on_fault_end(struct vtimer *timer)
{
    struct timed_fault *h = CONTAINER_OF(timer, struct timed_fault, timer);
    invariants_trace(&h->sim->invariants, "!", "over: %s %s", h->node->name, fault_names[h->fault]);
    simulation_set_fault(h->sim, h->fault, h->node, h->other, false);
    free_timed_fault(h);
}

void simulation_inject(struct simulation *t, enum fault fault, struct node *node, uint32_t max_us)
{
    struct timed_fault *h = calloc(1, sizeof(*h));
    must(h != NULL);
    *h = (struct timed_fault){.sim = t, .fault = fault, .node = node, .other = simulation_random_node(t)};
    invariants_trace(&t->invariants, "!", "%s %s", h->node->name, fault_names[h->fault]);
    simulation_set_fault(t, h->fault, h->node, h->other, true);
    list_push(&t->timed_faults, &h->link);
    vtimer_init(&h->timer, &t->time, NULL, on_fault_end);
    vtimer_arm(&h->timer, rng_below(&t->rng, max_us));
}

void simulation_cancel_fault_timers(struct simulation *t)
{
    while (!list_is_empty(&t->timed_faults))
        free_timed_fault(CONTAINER_OF(t->timed_faults.next, struct timed_fault, link));
}

void simulation_heal(struct simulation *t)
{
    invariants_trace(&t->invariants, "!", "all is healed");
    simulation_cancel_fault_timers(t);
    t->is_healed = true;
    simulation_set_network(t, false);
    etcd_model_set_quorum(t->nodes.etcd, true);
    for (unsigned i = 0; i < t->nodes.n; i++) {
        struct node *n = t->nodes.node[i];
        for (struct node *former = n->previous; former != NULL; former = former->previous)
            if (former->is_up) {
                etcd_model_partition(former->etcd, false, false);
                node_resume(former);
            }
        if (n->is_up && n->is_leaving)
            node_kill(n);
        if (n->is_up)
            node_resume(n);
        else
            node_start(n);
        set_isolated(t, n, false);
    }
}
