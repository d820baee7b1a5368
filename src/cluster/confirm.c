/* Confirms that an instance is unreachable before its check becomes critical.
 *
 * The owner withholds the probe result and sends PEER_PROBE or PEER_TAKE to two peers. The first successful verdict
 * replaces the result. Otherwise the failure applies once both have replied or the probe's timeout has passed. Any
 * other kind of result from the owner's own probes cancels the confirmation.
 *
 * An adaptive check has no time for that. The peers are asked at its first timeout and probe while the owner retries,
 * so their failures are usually known when the deciding result arrives. An early success is ignored, because a single
 * timeout may be a lost packet.
 *
 * Every further failure is confirmed again, because only the peers can see a recovery while the owner is cut off. */
#include "cluster/checks.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"

#define BATCH_MS   100 /* Also gives the peers time to receive an instance that has just registered. */
#define BATCH_MAX  100
#define TRANSIT_MS 500  /* Allowance for the request and the verdict, in addition to the probe's timeout. */
#define CONNECT_MS 1500 /* For an adaptive check: two SYNs, and a verdict before the owner's retries end. */
#define EARLY_MS   3000 /* Lifetime of an early verdict. */
#define ALERT_MS   300000

enum stage { STAGE_QUEUED, STAGE_RUNNING, STAGE_CONFIRMED };

struct confirmation {
    struct map_node node; /* In checks->confirmations. The hash is the check's fingerprint. */
    struct list link;
    struct fair_share *share;
    struct event result;
    uint64_t serial, due_ms;
    uint32_t timeout_ms;
    unsigned n_awaited;
    enum stage stage;
    bool may_move;
    bool is_early; /* No result is withheld yet. */
    char service[SERVICE_NAME_MAX + 1], id[INSTANCE_ID_MAX + 1], output[];
};

/* Identifies a check and its target on all nodes, even if their replicas are at different revisions. */
static uint64_t fingerprint(const struct instance *i, const struct check_spec *spec, uint16_t index)
{
    char address[ADDRESS_TEXT_MAX];
    const char *const parts[] = {i->service->folded, i->spec->id, spec_address(i->spec, address), spec->text};
    uint64_t hash = (uint64_t)i->spec->port << 16 | index;
    for (size_t k = 0; k < sizeof(parts) / sizeof(parts[0]); k++)
        hash = hash_bytes(parts[k], strlen(parts[k]), hash);
    return hash;
}

/* Returns whether the check would test something else on another node. */
static bool is_local(const struct instance *i, const struct check_spec *spec)
{
    char address[ADDRESS_TEXT_MAX];
    bool is_instance = spec->host[0] == '\0' || (spec->is_consul && host_is_loopback(spec->host));
    return spec->type == CHECK_SCRIPT ||
           host_is_loopback(is_instance ? spec_target(i->spec, NULL, address) : spec->host);
}

/* ── the owner ── */

static bool is_host_bound(const struct cluster *c, const struct event *ev)
{
    char path[RECORD_PATH_MAX];
    (void)record_path(ev->service, ev->id, path);
    const struct key *k = key_find(c, path);
    return k != NULL && k->binding != KEY_MOVABLE;
}

static struct confirmation *find(const struct cluster *c, uint64_t hash)
{
    return map_entry(map_first(&c->checks->confirmations, hash), offsetof(struct confirmation, node));
}

static void leave_queue(struct cluster *c, struct confirmation *x)
{
    fair_remove(x->share, &x->link);
    if (x->stage == STAGE_RUNNING)
        fair_finish(&c->checks->queue, x->share);
    fair_put(&c->checks->queue, x->share);
}

static void discard(struct cluster *c, struct confirmation *x)
{
    map_remove(&c->checks->confirmations, &x->node);
    if (x->stage == STAGE_CONFIRMED)
        list_remove(&x->link);
    else
        leave_queue(c, x);
    free(x);
}

static void enqueue(struct cluster *c, struct instance *i, const struct event *ev, uint64_t hash, bool is_early)
{
    struct cluster_checks *h = c->checks;
    struct confirmation *x = calloc(1, sizeof(*x) + strlen(ev->u.probe.output) + 1);
    /* Repeated confirmations have a share of their own, so that new failures do not queue behind them. */
    const char *share = i->checks->states[ev->u.probe.check].status != CHECK_CRITICAL ? ev->service : "";
    if (x == NULL || (x->share = fair_get(&h->queue, spec_token(i->spec), share)) == NULL) {
        free(x);
        return; /* The result is lost until the next probe. */
    }
    x->result = *ev;
    x->result.service = strcpy(x->service, ev->service);
    x->result.id = strcpy(x->id, ev->id);
    x->result.u.probe.output = strcpy(x->output, ev->u.probe.output);
    x->serial = ++h->serial;
    x->is_early = is_early;
    x->timeout_ms = i->checks->specs[ev->u.probe.check].timeout_ms;
    x->may_move = instance_is_movable(i, h->time->now_ms);
    for (uint16_t k = 0; k < i->checks->n; k++)
        x->may_move &= !is_local(i, &i->checks->specs[k]);
    if (h->batch_ms <= c->now_ms)
        h->batch_ms = due_in(c, BATCH_MS);
    map_insert(&h->confirmations, &x->node, hash);
    fair_push(x->share, &x->link);
}

bool confirm_intercept(void *cluster, const struct event *ev)
{
    struct cluster *c = cluster;
    bool is_unreachable = ev->u.probe.status == CHECK_CRITICAL && check_output_is_unreachable(ev->u.probe.output);
    if (!is_unreachable && c->checks->confirmations.len == 0)
        return false;
    struct instance *i = registry_find(c->checks->registry, ev->service, ev->id);
    const struct check_spec *spec = &i->checks->specs[ev->u.probe.check];
    uint64_t hash = fingerprint(i, spec, ev->u.probe.check);
    struct confirmation *x = find(c, hash);
    if (x != NULL && (!is_unreachable || x->result.u.probe.epoch != ev->u.probe.epoch)) {
        discard(c, x);
        x = NULL;
    }
    if (!is_unreachable || is_local(i, spec) || is_host_bound(c, ev))
        return false;
    struct check_state next = i->checks->states[ev->u.probe.check];
    const struct check_result result = instance_probe_result(i, ev);
    (void)check_step(&next, spec, &result, c->checks->time->now_ms);
    bool is_deciding = next.status == CHECK_CRITICAL;
    if (x == NULL) {
        bool decides_soon = spec->is_adaptive && result.may_fail_fast;
        if (is_deciding || decides_soon)
            enqueue(c, i, ev, hash, !is_deciding);
        return is_deciding;
    }
    if (!is_deciding)
        return false;
    if (x->stage == STAGE_CONFIRMED) {
        discard(c, x);
        return false;
    }
    x->is_early = false; /* Its copy of an earlier timeout stands for this one. */
    return true;
}

static void finish(struct cluster *c, struct confirmation *x)
{
    if (x->is_early && !x->result.u.probe.is_unconfirmed) {
        leave_queue(c, x);
        x->stage = STAGE_CONFIRMED;
        x->due_ms = c->now_ms + EARLY_MS;
        list_push(&c->checks->confirmed, &x->link);
        return;
    }
    if (!x->is_early)
        core_event(c->checks->core, &x->result, c->checks->time);
    discard(c, x);
}

void confirm_verdict(struct cluster *c, const struct proxy_request *q)
{
    char output[CHECK_OUTPUT_MAX];
    struct confirmation *x = find(c, q->value);
    if (x == NULL || x->serial != q->serial || x->stage != STAGE_RUNNING)
        return;
    if (q->status == CHECK_NONE || q->status == CHECK_CRITICAL) {
        x->result.u.probe.is_unconfirmed &= q->status == CHECK_NONE;
        if (--x->n_awaited == 0)
            finish(c, x);
        return;
    }
    if (x->is_early) {
        discard(c, x);
        return;
    }
    (void)snprintf(output, sizeof(output), "node %.64s cannot reach %s/%s, but node %.64s can", c->self->name,
                   x->service, x->id, q->from);
    if (c->counts.partition[0] == '\0') {
        (void)snprintf(c->counts.partition, sizeof(c->counts.partition), "%.*s", ERR_TEXT_MAX - 1, output);
        cluster_log(c, LOG_LEVEL_WARN, "instance_unreachable", x->id, output);
    }
    c->checks->alert_until_ms = c->now_ms + ALERT_MS;
    c->counts.refuted++;
    x->result.u.probe.status = q->status;
    x->result.u.probe.output = output;
    x->result.u.probe.is_unconfirmed = true;
    core_event(c->checks->core, &x->result, c->checks->time);
    discard(c, x);
}

static void start(struct cluster *c, struct confirmation *x)
{
    struct proxy_request q = {.service = x->service, .id = x->id, .serial = x->serial, .value = x->node.hash};
    q.kind = PEER_PROBE;
    if (x->may_move && !x->is_early)
        q.kind = PEER_TAKE;
    x->n_awaited = checks_send_to_some(c, q);
    x->result.u.probe.is_unconfirmed = x->n_awaited > 0; /* Without live peers, checks_may_remove decides alone. */
    x->due_ms = c->now_ms + (x->n_awaited > 0 ? x->timeout_ms + TRANSIT_MS : 0);
    c->counts.confirmations++;
    x->stage = STAGE_RUNNING;
    fair_start(x->share, &x->link);
    list_push(&c->checks->running, &x->link);
}

void confirm_begin(struct cluster *c)
{
    struct cluster_checks *h = c->checks;
    struct list *next;
    if (c->now_ms >= h->alert_until_ms)
        c->counts.partition[0] = '\0';
    if (h->confirmations.len == 0 || !is_due(c, h->batch_ms))
        return;
    h->batch_ms = due_in(c, BATCH_MS);
    LIST_FOR_EACH_SAFE (struct confirmation, x, &h->running, link)
        if (x->due_ms <= c->now_ms)
            finish(c, x);
    LIST_FOR_EACH_SAFE (struct confirmation, x, &h->confirmed, link) {
        if (x->due_ms > c->now_ms)
            break;
        discard(c, x);
    }
    for (size_t n = 0; n < BATCH_MAX && (next = fair_peek(&h->queue)) != NULL; n++)
        start(c, CONTAINER_OF(next, struct confirmation, link));
}

/* ── the peer ── */

static void send_verdict(struct cluster *c, const struct node *to, struct proxy_request q, enum check_status status)
{
    q.kind = PEER_VERDICT;
    q.service = q.id = "";
    q.status = (uint8_t)status;
    checks_send(c, to, q);
}

/* The check comes from the replica, so a peer cannot make this node probe anything that is not registered. */
static const struct check_spec *find_check(const struct instance *i, uint64_t hash)
{
    const struct check_spec *specs = i->spec->n_checks > 0 ? i->spec->more->checks : i->service->policy.check;
    for (uint16_t k = 0; specs != NULL && (k == 0 || k < i->spec->n_checks); k++)
        if (fingerprint(i, &specs[k], k) == hash && specs[k].type != CHECK_TTL && !is_local(i, &specs[k]))
            return &specs[k];
    return NULL;
}

void confirm_probe(struct cluster *c, struct node *from, const struct proxy_request *q)
{
    const struct instance *i = registry_find(c->checks->registry, q->service, q->id);
    const struct check_spec *spec = i != NULL ? find_check(i, q->value) : NULL;
    struct fair_queue *slots = &c->checks->peer_slots;
    struct fair_share *share = spec != NULL ? fair_get(slots, spec_token(i->spec), i->service->name) : NULL;
    struct check_spec *copy;
    struct list item;
    size_t slot = 0;
    if (share == NULL || fair_is_full(slots, share) || check_spec_new(spec->text, &copy, NULL) != 0) {
        fair_put(slots, share);
        send_verdict(c, from, *q, CHECK_NONE);
        return;
    }
    fair_push(share, &item);
    fair_start(share, &item);
    fair_put(slots, share);
    while (c->checks->probes[slot].from != NULL)
        slot++;
    struct peer_probe *p = &c->checks->probes[slot];
    *p = (struct peer_probe){.from = from, .spec = spec_ref(i->spec), .check = copy, .share = share, .request = *q};
    struct probe_job job = {.probe = CORE_PEER_PROBE | slot, .check_spec = p->check, .spec = p->spec, .instance = i};
    job.service = strcpy(p->service, i->service->name);
    job.id = p->spec->id;
    if (spec->is_adaptive)
        job.connect_timeout_ms = CONNECT_MS;
    core_start_probe(c->checks->core, &job);
}

void confirm_probe_done(void *cluster, uint64_t probe, enum check_status status)
{
    char path[RECORD_PATH_MAX];
    struct cluster *c = cluster;
    struct peer_probe *p = &c->checks->probes[probe & ~CORE_PEER_PROBE];
    const struct instance *i = registry_find(c->checks->registry, p->service, p->spec->id);
    send_verdict(c, p->from, p->request, status);
    (void)record_path(p->service, p->spec->id, path);
    if ((status == CHECK_PASSING || status == CHECK_WARNING) && p->request.kind == PEER_TAKE && i != NULL &&
        i->owner == &p->from->owner && cluster_can_write(c))
        (void)!updates_add_orphan(c, path); /* If out of memory, the owner's next failure repeats the request. */
    fair_finish(&c->checks->peer_slots, p->share);
    spec_unref(p->spec);
    free(p->check);
    *p = (struct peer_probe){.from = NULL};
}
