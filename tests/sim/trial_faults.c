/* Fault injection for the cluster simulation (simulation.h): partitions, process failures, message loss and etcd
 * failures. */
#include <stdlib.h>

#include "base/must.h"
#include "tests/sim/trial.h"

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

struct heal {
    struct vtimer timer;
    struct list link;
    struct trial *trial;
    enum fault fault;
    struct node *node, *other;
};

void trial_set_messages(struct trial *t, bool is_bad)
{
    struct etcd_faults *f = etcd_model_faults(t->nodes.etcd);
    *f = (struct etcd_faults){
        .delay_us = 3000, .late_permille = 20, .late_us = 200000, .lost_permille = 2, .repeat_permille = 20};
    f->dead_us = 4000000;
    f->old_permille = 300;
    f->old_us = 2000000;
    if (is_bad) {
        f->late_permille = 200;
        f->late_us = 3000000;
        f->lost_permille = 100;
    }
    f->blind = t->nodes.broken == BROKEN_SWAP ? "/instances/" : t->nodes.broken == BROKEN_FENCE ? "/nodes/" : NULL;
    f->skip_permille = t->options.is_lossy ? 30 : 0;
    if (t->is_healed)
        f->lost_permille = f->late_permille = f->skip_permille = 0;
    if (t->options.is_quiet)
        *f = (struct etcd_faults){0};
    t->nodes.links = (struct node_links){f->delay_us, f->late_permille, f->late_us, f->lost_permille};
}

static void set_alone(struct trial *t, const struct node *n, bool is_alone)
{
    for (unsigned i = 0; i < t->nodes.n; i++)
        t->nodes.is_cut[n->index][i] = t->nodes.is_cut[i][n->index] = is_alone;
    if (n->is_up)
        etcd_model_cut(n->etcd, is_alone, is_alone);
}

/* Restores etcd from a backup that is up to 20 s old. */
static void restore(struct trial *t)
{
    uint64_t ago_us = rng_below(&t->rng, 20000000);
    etcd_model_restore(t->nodes.etcd, t->time.now_us > ago_us ? t->time.now_us - ago_us : 0);
    truth_restored(&t->truth);
}

void trial_fault(struct trial *t, enum fault fault, struct node *n, const struct node *other, bool is_on)
{
    switch (fault) {
    case FAULT_CUT:
    case FAULT_CUT_BACK:
        if (n->is_up)
            etcd_model_cut(n->etcd, is_on && fault == FAULT_CUT, is_on);
        break;
    case FAULT_NODES_CUT:
        t->nodes.is_cut[n->index][other->index] = is_on;
        break;
    case FAULT_ALONE:
        set_alone(t, n, is_on);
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
            (is_on ? node_stop : node_go_on)(n);
        break;
    case FAULT_MAJORITY:
        etcd_model_set_majority(t->nodes.etcd, !is_on);
        break;
    case FAULT_LEADER:
        if (is_on)
            etcd_model_change_leader(t->nodes.etcd);
        break;
    case FAULT_COMPACT:
        if (is_on)
            etcd_model_compact(t->nodes.etcd, rng_below(&t->rng, 20));
        break;
    case FAULT_MESSAGES:
        trial_set_messages(t, is_on);
        break;
    case FAULT_REPLACE: /* A stalled process is assumed dead, and a second one starts under its name. */
        if (n->is_up && is_on) {
            node_stop(n);
            (void)node_replace(n);
        } else if (n->is_up) {
            node_go_on(n);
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

static void end_heal(struct heal *h)
{
    vtimer_disarm(&h->timer);
    list_remove(&h->link);
    free(h);
}

static void on_heal(struct vtimer *timer)
{
    struct heal *h = CONTAINER_OF(timer, struct heal, timer);
    truth_tell(&h->trial->truth, "!", "over: %s %s", h->node->name, fault_names[h->fault]);
    trial_fault(h->trial, h->fault, h->node, h->other, false);
    end_heal(h);
}

void trial_strike(struct trial *t, enum fault fault, struct node *node, uint32_t most_us)
{
    struct heal *h = calloc(1, sizeof(*h));
    must(h != NULL);
    *h = (struct heal){.trial = t, .fault = fault, .node = node, .other = trial_any_node(t)};
    truth_tell(&t->truth, "!", "%s %s", h->node->name, fault_names[h->fault]);
    trial_fault(t, h->fault, h->node, h->other, true);
    list_push(&t->heals, &h->link);
    vtimer_init(&h->timer, &t->time, NULL, on_heal);
    vtimer_arm(&h->timer, rng_below(&t->rng, most_us));
}

void trial_forget_faults(struct trial *t)
{
    while (!list_is_empty(&t->heals))
        end_heal(CONTAINER_OF(t->heals.next, struct heal, link));
}

void trial_heal(struct trial *t)
{
    truth_tell(&t->truth, "!", "all is healed");
    trial_forget_faults(t);
    t->is_healed = true;
    trial_set_messages(t, false);
    etcd_model_set_majority(t->nodes.etcd, true);
    for (unsigned i = 0; i < t->nodes.n; i++) {
        struct node *n = t->nodes.node[i];
        for (struct node *former = n->before; former != NULL; former = former->before)
            if (former->is_up) {
                etcd_model_cut(former->etcd, false, false);
                node_go_on(former);
            }
        if (n->is_up && n->is_leaving)
            node_kill(n);
        if (n->is_up)
            node_go_on(n);
        else
            node_start(n);
        set_alone(t, n, false);
    }
}
