/* The probe scheduler. Instances come and go while slow probes run, yet no check may be missed or probed twice
 * concurrently, so scheduling is kept separate from I/O.
 *
 * An instance with checks has a `plan` with one slot per check. Each slot cycles through three states:
 *
 *          arm(now)            due               within its share
 *     new ─────────► wheel ─────────►  fair queue  ─────────► running
 *                      ▲                                         │ health_done
 *                      └──────── max(start + interval, now) ◄────┘
 *
 * A `struct active_probe` holds references to everything that the prober reads, because the instance may be replaced,
 * reconfigured or freed during the probe. The probe is then detached from its slot. It counts as running until it ends,
 * and its result is discarded.
 *
 * A service's slots wait in the order in which they became due. If a probe cannot be allocated, its
 * slot stays at the head of the queue and is retried after RETRY_MS. If a plan cannot be allocated, the caller must
 * call health_resync. */
#include "health/scheduler.h"

#include <stdlib.h>
#include <string.h>

#include "base/fair.h"
#include "base/must.h"
#include "base/wheel.h"

#define RETRY_MS     100
#define FIRST_GAP_US 500 /* spacing of new checks' first probes, so that they do not delay other checks */
#define FIRST_BURST  64  /* number of first probes that may start in a burst, without spacing */

const uint32_t health_late_ms[HEALTH_LATE_BUCKETS] = {10, 50, 200, 1000};

struct slot {
    struct wheel_entry timer; /* after the timer fires, deadline_ms still holds the probe's due time */
    struct list waiting;
    struct plan *plan;
    struct active_probe *run; /* the running probe, or NULL */
};

struct plan { /* one instance's probe schedule, stored in instance->checks->health */
    struct list link;
    struct instance *instance;
    struct fair_share *share;
    uint32_t epoch;
    uint16_t n_slots;
    struct slot slots[]; /* one per check; the slots of TTL checks are never scheduled */
};

struct active_probe {
    struct map_node node; /* in health->runs, keyed by probe ID */
    uint64_t probe;
    struct fair_share *share;
    struct slot *slot; /* NULL if the check was removed and the result must be discarded */
    uint64_t next_ms;  /* due time of the next probe: start time plus the jittered interval */
    uint32_t epoch;
    uint16_t check;
    struct instance_spec *desc, *spec_owner; /* both are counted references */
    const struct check_spec *spec;
    char service[SERVICE_NAME_MAX + 1];
};

struct health {
    struct wheel wheel;
    struct fair_queue queue; /* due slots */
    struct list plans;
    struct map runs;
    struct active_probe *last; /* last completed probe; the event from health_done points into it */
    struct rng rng;
    uint64_t first_us; /* pacing clock for the first probes of new checks */
    uint64_t last_probe;
    uint64_t retry_ms; /* after an allocation failure, no probe starts before this time */
    struct health_counts counts;
};

static uint64_t probe_hash(uint64_t probe)
{
    return hash_mix(probe, UINT64_C(0x9e3779b97f4a7c15));
}

int health_new(uint32_t max_probes, uint64_t seed, uint64_t now_ms, struct health **out)
{
    must(max_probes > 0);
    struct health *h = calloc(1, sizeof(*h));
    if (h == NULL)
        return ERR_NOMEM;
    wheel_init(&h->wheel, now_ms);
    list_init(&h->plans);
    h->rng.state = seed;
    if (map_init(&h->runs) != 0 || fair_init(&h->queue, max_probes, seed) != 0) {
        health_free(h);
        return ERR_NOMEM;
    }
    *out = h;
    return 0;
}

static void run_free(struct active_probe *run)
{
    if (run == NULL)
        return;
    spec_unref(run->desc);
    spec_unref(run->spec_owner);
    free(run);
}

void health_free(struct health *h)
{
    if (h == NULL)
        return;
    struct map_node *next;
    for (struct map_node *n = map_each(&h->runs, NULL); n != NULL; n = next) {
        next = map_each(&h->runs, n);
        run_free(CONTAINER_OF(n, struct active_probe, node));
    }
    map_fini(&h->runs);
    fair_fini(&h->queue);
    run_free(h->last);
    while (!list_is_empty(&h->plans)) {
        struct plan *plan = CONTAINER_OF(h->plans.next, struct plan, link);
        list_remove(&plan->link);
        free(plan);
    }
    free(h);
}

void health_set_max_probes(struct health *h, uint32_t max_probes)
{
    must(max_probes > 0);
    h->queue.limit = max_probes;
}

/* ── slots and plans ── */

/* Returns true if the slot is scheduled, waiting or running, which holds for every check except TTL checks. */
static bool is_probed(const struct slot *s)
{
    return wheel_is_armed(&s->timer) || !list_is_empty(&s->waiting) || s->run != NULL;
}

/* Unschedules the slot. A running probe continues, but its result will be discarded. */
static void slot_clear(struct health *h, struct slot *s)
{
    h->counts.checks -= is_probed(s);
    wheel_disarm(&h->wheel, &s->timer);
    if (!list_is_empty(&s->waiting)) {
        fair_remove(s->plan->share, &s->waiting);
        h->counts.waiting--;
    }
    if (s->run != NULL) {
        s->run->slot = NULL;
        s->run = NULL;
    }
}

static void plan_remove(struct health *h, struct instance *i)
{
    struct plan *plan = i->checks != NULL ? i->checks->health : NULL;
    if (plan == NULL)
        return;
    for (uint16_t k = 0; k < plan->n_slots; k++)
        slot_clear(h, &plan->slots[k]);
    list_remove(&plan->link);
    fair_put(&h->queue, plan->share);
    free(plan);
    i->checks->health = NULL;
}

static bool has_probes(const struct instance *i)
{
    for (uint16_t k = 0; k < instance_n_checks(i); k++)
        if (i->checks->specs[k].type != CHECK_TTL)
            return true;
    return false;
}

static uint64_t first_due(struct health *h, uint64_t now_ms)
{
    uint64_t now_us = now_ms * 1000, lead_us = FIRST_BURST * FIRST_GAP_US;
    if (h->first_us + lead_us < now_us)
        h->first_us = now_us - lead_us;
    h->first_us += FIRST_GAP_US;
    return h->first_us <= now_us ? now_ms : (h->first_us + 999) / 1000;
}

/* Rebuilds the instance's probe schedule if its checks or address changed, as indicated by a new epoch. */
static int plan_sync(struct health *h, struct instance *i, uint64_t now_ms)
{
    const struct plan *old = i->checks != NULL ? i->checks->health : NULL;
    if (old != NULL && i->checks->n > 0 && old->epoch == i->checks->epoch)
        return 0;
    plan_remove(h, i);
    if (!has_probes(i))
        return 0;
    struct plan *plan = calloc(1, sizeof(*plan) + instance_n_checks(i) * sizeof(plan->slots[0]));
    if (plan == NULL || (plan->share = fair_get(&h->queue, spec_token(i->desc), i->service->name)) == NULL) {
        free(plan);
        return ERR_NOMEM;
    }
    plan->instance = i;
    plan->epoch = i->checks->epoch;
    plan->n_slots = instance_n_checks(i);
    for (uint16_t k = 0; k < plan->n_slots; k++) {
        wheel_entry_init(&plan->slots[k].timer);
        list_init(&plan->slots[k].waiting);
        plan->slots[k].plan = plan;
        if (i->checks->specs[k].type != CHECK_TTL) {
            wheel_arm(&h->wheel, &plan->slots[k].timer, first_due(h, now_ms));
            h->counts.checks++;
        }
    }
    list_push(&h->plans, &plan->link);
    i->checks->health = plan;
    return 0;
}

static int service_sync(struct health *h, struct service *s, uint64_t now_ms)
{
    int rc = 0;
    LIST_FOR_EACH (struct instance, instance, &s->ordered, link)
        if (plan_sync(h, instance, now_ms) != 0)
            rc = ERR_NOMEM;
    return rc;
}

int health_effect(struct health *h, const struct effect *x, uint64_t now_ms)
{
    if (x->type != EFFECT_CHANGE)
        return 0;
    struct instance *i = x->u.change.instance;
    if (i == NULL)
        return x->u.change.kind == CHANGE_POLICY ? service_sync(h, x->u.change.service, now_ms) : 0;
    if (x->u.change.is_removed) {
        plan_remove(h, i);
        return 0;
    }
    return plan_sync(h, i, now_ms);
}

int health_resync(struct health *h, const struct registry *r, uint64_t now_ms)
{
    int rc = 0;
    for (struct service *s = registry_each(r, NULL); s != NULL; s = registry_each(r, s))
        if (service_sync(h, s, now_ms) != 0)
            rc = ERR_NOMEM;
    return rc;
}

/* ── probes ── */

static uint32_t with_jitter(struct rng *rng, uint32_t interval_ms)
{
    uint32_t spread = (uint32_t)((uint64_t)interval_ms * HEALTH_JITTER_PERCENT / 100);
    return interval_ms - spread + rng_below(rng, 2 * spread + 1);
}

static struct active_probe *run_new(struct health *h, struct slot *s, uint64_t now_ms)
{
    struct active_probe *run = malloc(sizeof(*run));
    if (run == NULL)
        return NULL;
    const struct instance *i = s->plan->instance;
    uint16_t check = (uint16_t)(s - s->plan->slots);
    *run = (struct active_probe){
        .probe = ++h->last_probe,
        .share = s->plan->share,
        .slot = s,
        .next_ms = now_ms + with_jitter(&h->rng, i->checks->specs[check].interval_ms),
        .epoch = s->plan->epoch,
        .check = check,
        .desc = spec_ref(i->desc),
        .spec_owner = spec_ref(i->checks->owner),
        .spec = &i->checks->specs[check],
    };
    strncpy(run->service, i->service->name, SERVICE_NAME_MAX);
    map_insert(&h->runs, &run->node, probe_hash(run->probe));
    s->run = run;
    return run;
}

/* Moves at most HEALTH_BATCH due slots to the waiting queue, because every check may be due after a stall. The rest
 * stay in the timing wheel with their original due times. */
static void enqueue_due(struct health *h, uint64_t now_ms)
{
    struct wheel_entry *e;
    for (int i = 0; i < HEALTH_BATCH && (e = wheel_pop(&h->wheel, now_ms)) != NULL; i++) {
        struct slot *s = CONTAINER_OF(e, struct slot, timer);
        fair_push(s->plan->share, &s->waiting);
        h->counts.waiting++;
    }
}

static void count_late(struct health *h, uint64_t late_ms, uint32_t interval_ms)
{
    struct health_counts *n = &h->counts;
    for (size_t i = 0; i < HEALTH_LATE_BUCKETS; i++)
        n->late[i] += late_ms > health_late_ms[i];
    n->skipped += late_ms / interval_ms;
    if (late_ms > n->late_max_ms)
        n->late_max_ms = late_ms;
}

size_t health_due(struct health *h, uint64_t now_ms, struct probe_job *out, size_t cap)
{
    enqueue_due(h, now_ms);
    if (now_ms < h->retry_ms)
        return 0;
    size_t n = 0;
    for (struct list *next; n < cap && (next = fair_peek(&h->queue)) != NULL;) {
        struct slot *s = CONTAINER_OF(next, struct slot, waiting);
        struct active_probe *run = run_new(h, s, now_ms);
        if (run == NULL) {
            h->retry_ms = now_ms + RETRY_MS;
            break;
        }
        fair_start(run->share, &s->waiting);
        h->counts.waiting--;
        h->counts.running++;
        h->counts.started++;
        uint64_t late_ms = now_ms - s->timer.deadline_ms;
        count_late(h, late_ms, run->spec->interval_ms);
        out[n++] = (struct probe_job){
            .probe = run->probe,
            .spec = run->spec,
            .desc = run->desc,
            .service = run->service,
            .id = run->desc->id,
            .instance = s->plan->instance,
            .check = run->check,
            .late_ms = late_ms,
            .fills_share = fair_is_full(&h->queue, run->share),
        };
    }
    return n;
}

static struct active_probe *run_take(struct health *h, uint64_t probe)
{
    struct map_node *n = map_first(&h->runs, probe_hash(probe));
    while (n != NULL && CONTAINER_OF(n, struct active_probe, node)->probe != probe)
        n = map_next(n);
    must(n != NULL);
    map_remove(&h->runs, n);
    return CONTAINER_OF(n, struct active_probe, node);
}

bool health_done(struct health *h, uint64_t probe, enum check_status status, const char *output, uint64_t now_ms,
                 struct event *ev)
{
    struct active_probe *run = run_take(h, probe);
    run_free(h->last);
    h->last = run;
    fair_finish(&h->queue, run->share);
    h->counts.running--;
    h->counts.results[status]++;
    if (status == CHECK_NONE)
        h->counts.failed++;
    struct slot *s = run->slot;
    if (s == NULL)
        return false;
    s->run = NULL;
    wheel_arm(&h->wheel, &s->timer, run->next_ms > now_ms ? run->next_ms : now_ms);
    if (status == CHECK_NONE)
        return false;
    *ev = (struct event){
        .type = EVENT_PROBE_RESULT,
        .service = run->service,
        .id = run->desc->id,
        .u.probe = {.check = run->check, .epoch = run->epoch, .status = status, .output = output},
    };
    return true;
}

uint64_t health_next_ms(const struct health *h)
{
    if (fair_peek(&h->queue) != NULL)
        return h->retry_ms;
    return wheel_next_ms(&h->wheel);
}

void health_counts(const struct health *h, struct health_counts *out)
{
    *out = h->counts;
}
