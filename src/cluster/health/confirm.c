/* Has peers repeat a failed network probe before its check becomes critical. Any failure can be local to the owner: a
 * firewall can drop, reject or reset, and a proxy can respond with an error status or a wrong certificate.
 *
 * The owner withholds the probe result and sends PEER_PROBE or PEER_TAKEOVER to two peers. The first successful verdict
 * replaces the result. Otherwise the failure applies once both have replied or the probe's timeout has passed. A
 * success of the owner's own probes cancels the confirmation.
 *
 * An adaptive check has no time for that. The peers are asked at its first failure and probe while the owner retries,
 * so their failures are usually known when the deciding result arrives. An early success is ignored, because a single
 * failure may be a lost packet.
 *
 * Further failures are confirmed again, because only the peers can see a recovery while the owner is cut off.
 *
 * The peers also confirm that a host seems to be dead (control/health/suspicion.h), or that a port without a check
 * has failed (control/health/syn_scheduler.h), with one SYN each. */
#include "cluster/health/confirm.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/fair.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "cluster/membership/messages.h"
#include "control/core/core.h"
#include "control/health/syn_scheduler.h"
#include "model/registry/addresses.h"
#include "model/registry/registry.h"

#define RUNNING_MAX      512  /* Concurrent confirmations of one owner. */
#define PEER_PROBES_MAX  1024 /* Concurrent probes on behalf of other nodes. */
#define BATCH_MS         100  /* Also gives the peers time to receive an instance that has just registered. */
#define REPEATS_MAX      100  /* Confirmations per second and token of failures that have been confirmed before. */
#define REPEAT_BUCKETS   256
#define TRANSIT_MS       500    /* Allowance for the request and the verdict, in addition to the probe's timeout. */
#define CONNECT_MS       1500   /* For an adaptive check: two SYNs, and a verdict before the owner's retries end. */
#define EARLY_MS         3000   /* Lifetime of an early verdict. */
#define PORT_FINGERPRINT 0      /* Requests the SYN for a suspicion, whose key is the request's serial. */
#define ALERT_MS         300000 /* The alert about a partition lasts this long after the latest refuted failure. */

enum stage {
    STAGE_QUEUED,    /* In confirmer.queue. */
    STAGE_RUNNING,   /* In confirmer.running. The peers have been asked. */
    STAGE_CONFIRMED, /* In confirmer.confirmed. A peer has failed too, before the owner's deciding result. */
};

struct confirmation {
    struct map_node by_check; /* The hash is the check's fingerprint. */
    struct list link;
    enum stage stage;
    struct fair_share *share;
    struct event result; /* The owner's failure. Its strings are those below. */
    uint64_t serial;     /* Distinguishes it from earlier confirmations of the same check. */
    uint64_t due_ms;     /* When the stage ends. */
    uint32_t timeout_ms; /* Of the peers' probes. */
    unsigned n_awaited;  /* Verdicts that are outstanding. */
    bool may_move;       /* A peer that reaches the instance may take it over. */
    bool is_suspect;     /* A peer's success would show a fault of this node, rather than a recovery. */
    bool is_early;       /* No result is withheld yet. */
    char service[SERVICE_NAME_MAX + 1], id[INSTANCE_ID_MAX + 1];
    char texts[]; /* The summary and the detail. */
};

/* A probe on behalf of another node, or for confirm_probe_port. */
struct peer_probe {
    const struct node *from; /* NULL for confirm_probe_port, which sets `listener` instead. */
    struct port_listener listener;
    struct instance_spec *spec; /* Holds a reference. NULL if the slot is free. */
    struct check_spec *check;   /* Owned, because a reload can free a service's default check. */
    struct fair_share *share;
    struct proxy_request request; /* Its strings are no longer valid. */
    bool is_syn;                  /* It tries one of the instance's addresses, */
    uint8_t address;              /* which is this one. */
    char service[SERVICE_NAME_MAX + 1];
};

struct confirmer {
    struct shared_health_deps deps;
    struct cluster_context *ctx;
    struct registry *registry;

    struct map confirmations;
    struct fair_queue queue; /* Hanging checks of one client must not delay those of others. */
    struct list running;
    struct list confirmed;              /* In order of expiry. */
    uint64_t batch_ms;                  /* When confirm_begin next runs. */
    uint64_t serial;                    /* Of the latest confirmation. */
    uint64_t repeats_ms;                /* When the second ends for which n_repeats counts. */
    unsigned n_repeats[REPEAT_BUCKETS]; /* By a hash of the token. */
    uint64_t lacked_etcd_ms;            /* When the replica was last not current. */
    uint64_t n_started, n_refuted;
    char partition[ERR_TEXT_MAX]; /* The alert: a failure that a peer has refuted, or "". */
    uint64_t alert_until_ms;

    struct fair_queue peer_slots;
    struct peer_probe probes[PEER_PROBES_MAX];
};

/* Identifies a check and its target on all nodes, even if their replicas are at different revisions. */
static uint64_t fingerprint(const struct instance *i, const struct check_spec *spec, uint16_t index)
{
    char address[ADDRESS_TEXT_MAX];
    const char *const parts[] = {i->service->folded, i->spec->id, spec_address(i->spec, address), spec->text};
    uint64_t hash = (uint64_t)i->spec->port << 16 | index;
    for (size_t k = 0; k < ARRAY_LEN(parts); k++)
        hash = hash_text(parts[k], hash);
    return hash;
}

/* Identifies an address and port that get SYNs. Nodes may resolve a host name to different sets of addresses. */
static uint64_t syn_fingerprint(const struct instance *i, const char *address)
{
    return hash_text(address, i->spec->port);
}

/* Returns true if the check would test something else on another node, because it is a script or its target is a
 * loopback address. A Consul check of a loopback host counts as a check of the instance's own address. */
static bool is_node_specific(const struct instance *i, const struct check_spec *spec)
{
    char address[ADDRESS_TEXT_MAX];
    if (spec->type == CHECK_SCRIPT)
        return true;
    bool probes_instance = spec->host[0] == '\0' || (spec->is_consul && host_is_loopback(spec->host));
    if (probes_instance)
        return host_is_loopback(spec_target(i->spec, NULL, address));
    return host_is_loopback(spec->host);
}

/* Returns true if any node can run this probe of the instance: it is no script, loopback or host-bound check. */
static bool is_network_check(const struct confirmer *c, const struct instance *i, const struct check_spec *spec)
{
    return !is_node_specific(i, spec) && !cluster_store_is_bound(c->deps.store, i->service->name, i->spec->id);
}

/* A failure of a healthy instance's adaptive check only moves traffic, so it need not wait for the full timeout. */
static uint32_t peer_timeout_ms(const struct instance *i, const struct check_spec *check)
{
    return check->is_adaptive && instance_is_healthy(i) ? CHECK_SHORT_TIMEOUT_MS : check->timeout_ms;
}

/* ── the owner ── */

/* Returns the confirmation that is in progress for a check, or NULL. */
static struct confirmation *find_confirmation(const struct confirmer *c, uint64_t check_fingerprint)
{
    return map_entry(map_first(&c->confirmations, check_fingerprint), offsetof(struct confirmation, by_check));
}

/* Unlinks a queued or running confirmation, and releases its share of the fair queue, including any running slot. */
static void leave_queue(struct confirmer *c, struct confirmation *x)
{
    fair_remove(x->share, &x->link);
    if (x->stage == STAGE_RUNNING)
        fair_finish(&c->queue, x->share);
    fair_put(&c->queue, x->share);
}

/* Unlinks and frees a confirmation in any stage, without applying its result. */
static void discard(struct confirmer *c, struct confirmation *x)
{
    map_remove(&c->confirmations, &x->by_check);
    if (x->stage == STAGE_CONFIRMED)
        list_remove(&x->link);
    else
        leave_queue(c, x);
    free(x);
}

/* Returns true if another node could own the instance and run all of its checks. */
static bool may_move(const struct confirmer *c, struct instance *i)
{
    for (uint16_t k = 0; k < i->checks->n; k++)
        if (is_node_specific(i, &i->checks->specs[k]))
            return false;
    return i->checks->movable_s <= c->deps.time->now_ms / 1000;
}

/* Queues a request that peers repeat the failed probe `ev`, and schedules the next batch. `is_early` means that the
 * failure does not make the check critical yet. */
static void queue_confirmation(struct confirmer *c, struct instance *i, const struct event *ev,
                               uint64_t check_fingerprint, bool is_early)
{
    const struct probe_result *failure = &ev->u.probe.result;
    const char *detail = cstr_or_empty(failure->detail);
    size_t summary_size = strlen(failure->summary) + 1;
    struct confirmation *x = xcalloc(1, sizeof(*x) + summary_size + strlen(detail) + 1);

    /* Repeated confirmations have a share of their own, so that new failures do not queue behind them. */
    const struct check_state *state = &i->checks->states[ev->u.probe.check];
    bool is_repeated = state->status == CHECK_CRITICAL;
    x->share = fair_get(&c->queue, spec_token(i->spec), is_repeated ? "" : ev->service);

    x->result = *ev;
    x->result.service = strcpy(x->service, ev->service);
    x->result.id = strcpy(x->id, ev->id);
    x->result.u.probe.result.summary = strcpy(x->texts, failure->summary);
    x->result.u.probe.result.detail = strcpy(x->texts + summary_size, detail);

    c->serial++;
    x->serial = c->serial;
    x->is_early = is_early;
    x->timeout_ms = peer_timeout_ms(i, &i->checks->specs[ev->u.probe.check]);

    /* A target that responds with a failure often recovers before the peers probe it, for example while it starts. So
     * does a host that has been down, but moving its instance does no harm. */
    bool has_timed_out = failure->kind == FAILURE_TIMEOUT;
    bool may_be_recovering = is_repeated || i->verdict.state == STATE_CRITICAL || i->is_silent;
    x->is_suspect = state->is_refuted || (has_timed_out && !may_be_recovering);
    x->may_move = (state->is_refuted || has_timed_out) && may_move(c, i);

    if (context_due_or_schedule(c->ctx, c->batch_ms))
        c->batch_ms = context_schedule_in(c->ctx, BATCH_MS);
    map_insert(&c->confirmations, &x->by_check, check_fingerprint);
    fair_push(x->share, &x->link);
}

/* Returns true if the check would be critical after this result. */
static bool is_deciding(const struct confirmer *c, const struct instance *i, uint16_t check,
                        const struct check_result *result)
{
    struct check_state next = i->checks->states[check];
    check_step(&next, &i->checks->specs[check], result, c->deps.time->now_ms);
    return next.status == CHECK_CRITICAL;
}

/* Returns true if `is_wanted` holds for any node. */
static bool has_node(const struct confirmer *c, bool (*is_wanted)(const struct node *n))
{
    LIST_FOR_EACH (const struct node, n, membership_nodes(c->deps.membership), link)
        if (is_wanted(n))
            return true;
    return false;
}

/* Submits a withheld failure to the registry. */
static void submit_failure(struct confirmer *c, struct event failure)
{
    bool has_lacked_etcd = c->ctx->now_ms < c->lacked_etcd_ms + c->ctx->options.session_ms;
    failure.u.probe.is_cut_off = failure.u.probe.is_unconfirmed && has_lacked_etcd;
    core_event(c->deps.core, &failure, c->deps.time);
}

/* Returns false if the check is critical from a confirmed failure, and REPEATS_MAX such checks of its token have been
 * confirmed again in this second. Otherwise a mass failure would triple the load of probes for as long as it lasts. */
static bool claim_confirmation(struct confirmer *c, const char *token, const struct check_state *state)
{
    bool is_confirmed = state->status == CHECK_CRITICAL && state->fall > 0 && !state->is_unconfirmed;
    if (!is_confirmed)
        return true;
    if (c->ctx->now_ms >= c->repeats_ms) {
        c->repeats_ms = c->ctx->now_ms + 1000;
        memset(c->n_repeats, 0, sizeof(c->n_repeats));
    }
    size_t bucket = 0;
    if (token != NULL)
        bucket = hash_text(token, c->ctx->options.seed) % REPEAT_BUCKETS;
    c->n_repeats[bucket]++;
    return c->n_repeats[bucket] <= REPEATS_MAX;
}

/* Returns true for another error response after the peers have confirmed one, from a target that has recently passed
 * this node's probes. If it fails only some requests, two more probes would often find a success and bring it back. */
static bool repeats_confirmed_error(const struct check_state *state, const struct probe_result *result)
{
    bool is_confirmed = state->status == CHECK_CRITICAL && !state->is_unconfirmed;
    bool has_passed_recently = state->has_succeeded && state->failing_s * 1000 < GRADE_PATIENCE_MS;
    bool is_another_error = result->kind == FAILURE_ERROR && state->last_failure == CHECK_OUTCOME_ERROR;
    return is_another_error && is_confirmed && has_passed_recently;
}

/* Handles a failure that would make or keep its check critical, and has no confirmation yet. Returns true if the caller
 * must not submit it. */
static bool withhold(struct confirmer *c, struct instance *i, const struct event *ev, uint64_t check_fingerprint)
{
    if (!has_node(c, node_is_witness)) {
        struct event failure = *ev;
        failure.u.probe.is_unconfirmed = has_node(c, node_is_working_peer);
        submit_failure(c, failure);
        return true;
    }
    const struct check_state *state = &i->checks->states[ev->u.probe.check];
    if (repeats_confirmed_error(state, &ev->u.probe.result) || !claim_confirmation(c, spec_token(i->spec), state))
        return false;
    queue_confirmation(c, i, ev, check_fingerprint, false);
    return true;
}

/* Sees each result of this node's own probes, and returns true to withhold it from the registry. It withholds a failure
 * that would make the check critical, and queues a confirmation by peers, unless they have already confirmed it or
 * cannot run the check. A success cancels the check's confirmation. */
static bool intercept(void *arg, const struct event *ev)
{
    struct confirmer *c = arg;
    bool has_failed = ev->u.probe.result.status == CHECK_CRITICAL;
    if (!has_failed && c->confirmations.len == 0)
        return false;

    struct instance *i = registry_find(c->registry, ev->service, ev->id);
    const struct check_spec *spec = &i->checks->specs[ev->u.probe.check];
    uint64_t check_fingerprint = fingerprint(i, spec, ev->u.probe.check);
    struct confirmation *x = find_confirmation(c, check_fingerprint);
    if (x != NULL) {
        bool has_check_restarted = x->result.u.probe.epoch != ev->u.probe.epoch;
        if (!has_failed || has_check_restarted) {
            discard(c, x);
            x = NULL;
        }
    }
    if (!has_failed || !is_network_check(c, i, spec))
        return false;

    const struct check_result result = instance_probe_result(i, ev);
    if (!is_deciding(c, i, ev->u.probe.check, &result)) {
        if (x == NULL && spec->is_adaptive &&
            has_node(c, node_is_witness)) /* Ask early, but let this result through. */
            queue_confirmation(c, i, ev, check_fingerprint, true);
        return false;
    }
    if (x == NULL)
        return withhold(c, i, ev, check_fingerprint);
    if (x->stage == STAGE_CONFIRMED) {
        discard(c, x);
        return false;
    }
    x->is_early = false; /* Its copy of an earlier failure stands for this one. */
    return true;
}

/* Ends a running confirmation in which no peer has succeeded. A withheld failure now goes to the registry. An early
 * confirmation has none: it is kept for EARLY_MS if the failure counts as confirmed, and freed otherwise. */
static void finish(struct confirmer *c, struct confirmation *x)
{
    if (!x->is_early) {
        submit_failure(c, x->result);
        discard(c, x);
    } else if (x->result.u.probe.is_unconfirmed) {
        discard(c, x);
    } else { /* Keep the verdict for the deciding result. */
        leave_queue(c, x);
        x->stage = STAGE_CONFIRMED;
        x->due_ms = c->ctx->now_ms + EARLY_MS;
        list_push(&c->confirmed, &x->link);
    }
}

/* Raises or prolongs the alert about a network partition. A new alert is logged and suspends rebalancing. */
static void raise_alert(struct confirmer *c, const char *id, const char *reason)
{
    if (c->partition[0] == '\0') {
        snprintf(c->partition, sizeof(c->partition), "%.*s", ERR_TEXT_MAX - 1, reason);
        context_log(c->ctx, LOG_LEVEL_WARN, "instance_unreachable", id, reason);
        cluster_store_suspend_rebalancing(c->deps.store, true); /* The instances would only have to move back. */
    }
    c->alert_until_ms = c->ctx->now_ms + ALERT_MS;
}

/* Submits a peer's success to the registry in place of the withheld failure. */
static void refute(struct confirmer *c, struct confirmation *x, const struct proxy_request *verdict)
{
    char output[CHECK_OUTPUT_MAX];
    if (x->is_suspect) {
        snprintf(output, sizeof(output), "node %.64s cannot reach %s/%s, but node %.64s can", c->ctx->options.node,
                 x->service, x->id, verdict->from);
        raise_alert(c, x->id, output);
    } else {
        snprintf(output, sizeof(output), "reported by node %.64s", verdict->from);
    }
    c->n_refuted++;
    x->result.u.probe.result = (struct probe_result){.status = verdict->status, .summary = output};
    x->result.u.probe.is_unconfirmed = true;
    core_event(c->deps.core, &x->result, c->deps.time);
}

void confirm_verdict(struct confirmer *c, const struct proxy_request *q)
{
    if (q->value == PORT_FINGERPRINT && q->status != CHECK_NONE)
        suspicions_confirm(core_suspicions(c->deps.core), q->serial, q->status != CHECK_CRITICAL);
    struct syn_scheduler *syns = core_syn_scheduler(c->deps.core);
    syn_scheduler_peer_done(syns, q->serial, (enum check_status)q->status, c->deps.time->now_ms);
    struct confirmation *x = find_confirmation(c, q->value);
    if (x == NULL || x->serial != q->serial || x->stage != STAGE_RUNNING)
        return;
    bool has_succeeded = q->status != CHECK_NONE && q->status != CHECK_CRITICAL;
    if (has_succeeded) {
        if (!x->is_early)
            refute(c, x, q);
        discard(c, x);
        return;
    }
    if (q->status == CHECK_CRITICAL)
        x->result.u.probe.is_unconfirmed = false;
    x->n_awaited--;
    if (x->n_awaited == 0)
        finish(c, x);
}

/* Moves a queued confirmation to the running ones, and asks peers to repeat the probe; PEER_TAKEOVER also offers them
 * the instance. If no witness is left, the failure applies in the next batch. */
static void start(struct confirmer *c, struct confirmation *x)
{
    struct proxy_request q = {
        .kind = PEER_PROBE, .service = x->service, .id = x->id, .serial = x->serial, .value = x->by_check.hash};
    if (x->may_move && !x->is_early)
        q.kind = PEER_TAKEOVER;
    x->n_awaited = message_send_to_witnesses(c->deps.membership, q);
    x->due_ms = c->ctx->now_ms;
    if (x->n_awaited > 0)
        x->due_ms += x->timeout_ms + TRANSIT_MS;
    x->result.u.probe.is_unconfirmed = true;
    c->n_started++;
    x->stage = STAGE_RUNNING;
    fair_start(x->share, &x->link);
    list_push(&c->running, &x->link);
}

void confirm_begin(struct confirmer *c)
{
    uint64_t now_ms = c->ctx->now_ms;
    if (now_ms >= c->alert_until_ms) {
        c->partition[0] = '\0';
        cluster_store_suspend_rebalancing(c->deps.store, false);
    }
    if (!cluster_store_is_current(c->deps.store))
        c->lacked_etcd_ms = now_ms;

    if (c->confirmations.len == 0)
        return;
    if (!context_due_or_schedule(c->ctx, c->batch_ms))
        return;
    c->batch_ms = context_schedule_in(c->ctx, BATCH_MS);

    LIST_FOR_EACH_SAFE (struct confirmation, x, &c->running, link)
        if (x->due_ms <= now_ms)
            finish(c, x);
    LIST_FOR_EACH_SAFE (struct confirmation, x, &c->confirmed, link) {
        if (x->due_ms > now_ms)
            break;
        discard(c, x);
    }

    for (struct list *next = fair_peek(&c->queue); next != NULL; next = fair_peek(&c->queue))
        start(c, CONTAINER_OF(next, struct confirmation, link));
}

/* Implements core_confirmer.delegate. A node that has peers but reaches none gets no confirmation, as it should. */
static bool delegate(void *arg, const struct suspicion_task *task)
{
    struct confirmer *c = arg;
    const struct instance *i = task->job.instance;
    struct proxy_request q = {.service = i->service->name, .id = i->spec->id};
    if (task->action == SUSPICION_ASK_PEERS) {
        q.kind = PEER_PROBE;
        q.serial = task->key;
        q.value = PORT_FINGERPRINT;
        (void)message_send_to_witnesses(c->deps.membership, q);
        return has_node(c, node_is_working_peer);
    }
    if (i->remote_owner == NULL)
        return false;
    q.kind = PEER_SUSPICION;
    q.value = task->action == SUSPICION_RAISE;
    message_send(c->deps.membership, node_of_info(c->deps.membership, i->remote_owner), q);
    return true;
}

/* Implements core_confirmer.ask_about_port. A node of 4.0 finds no such check, and so confirms nothing. */
static int ask_about_port(void *arg, const struct instance *i, unsigned address, uint64_t key)
{
    struct confirmer *c = arg;
    char text[IP_ADDRESS_TEXT_MAX];
    const struct address_set tried = instance_tried_addresses(i, i->spec);
    address_set_text(&tried, address, text);
    bool is_only_here = host_is_loopback(text) || cluster_store_is_bound(c->deps.store, i->service->name, i->spec->id);
    if (is_only_here || !has_node(c, node_is_working_peer))
        return SYN_NO_PEERS;

    const struct proxy_request q = {.kind = PEER_PROBE,
                                    .service = i->service->name,
                                    .id = i->spec->id,
                                    .serial = key,
                                    .value = syn_fingerprint(i, text)};
    return (int)message_send_to_witnesses(c->deps.membership, q);
}

void confirm_suspicion(struct confirmer *c, const struct proxy_request *q)
{
    const struct event ev = {.type = EVENT_SUSPICION, .service = q->service, .id = q->id, .u.is_suspected = q->value};
    core_event(c->deps.core, &ev, c->deps.time);
}

/* Returns true if the node has kept its etcd session although it has not replied to this node for longer than a session
 * lasts. Only a partition explains that. A stale node has an alert of its own. */
static bool is_partitioned(const struct confirmer *c, const struct node *n)
{
    if (!node_has_session(n) || !n->heartbeat.has_failed || n->info.is_behind)
        return false;
    uint64_t since_ms = MAX(n->heartbeat.failing_since_ms, n->joined_ms);
    since_ms = MAX(since_ms, c->lacked_etcd_ms); /* Sessions start over after an etcd outage. */
    uint64_t session_ms = c->ctx->options.session_ms;
    return c->ctx->now_ms > since_ms + session_ms + session_ms / 2; /* So they do after an election in etcd. */
}

/* Describes a partition between this node and its peers in `out`, or leaves it unchanged if there is none. */
static void describe_partition(const struct confirmer *c, char out[ERR_TEXT_MAX])
{
    const struct node *example = NULL;
    unsigned n_nodes = 0;
    LIST_FOR_EACH (const struct node, n, membership_nodes(c->deps.membership), link) {
        if (is_partitioned(c, n)) {
            example = n;
            n_nodes++;
        }
    }
    if (n_nodes == 1)
        snprintf(out, ERR_TEXT_MAX, "node %.64s cannot reach node %.64s, although both reach etcd",
                 c->ctx->options.node, example->name);
    else if (n_nodes > 1)
        snprintf(out, ERR_TEXT_MAX, "node %.64s cannot reach %u nodes that reach etcd, such as %.64s",
                 c->ctx->options.node, n_nodes, example->name);
}

void confirm_status(const struct confirmer *c, struct cluster_status *out)
{
    out->confirmations = c->n_started;
    out->refuted = c->n_refuted;
    strcpy(out->partition, c->partition);
    describe_partition(c, out->partition);
}

/* ── the peer ── */

/* Sends the result of a probe to the node that requested it. CHECK_NONE means that the probe did not run. */
static void send_verdict(struct confirmer *c, const struct node *to, const struct proxy_request *request,
                         enum check_status status)
{
    const struct proxy_request verdict = {.kind = PEER_VERDICT,
                                          .service = "",
                                          .id = "",
                                          .status = (uint8_t)status,
                                          .serial = request->serial,
                                          .value = request->value};
    message_send(c->deps.membership, to, verdict);
}

/* Returns the check with this fingerprint if a peer can run it, or NULL. An instance without checks of its own has the
 * service's default. The check comes from the replica, so a peer cannot make this node probe anything that is not
 * registered. */
static const struct check_spec *find_check(const struct instance *i, uint64_t check_fingerprint)
{
    const struct check_spec *specs = i->service->policy.check;
    uint16_t n_specs = specs != NULL ? 1 : 0;
    if (i->spec->n_checks > 0) {
        specs = i->spec->more->checks;
        n_specs = i->spec->n_checks;
    }
    for (uint16_t k = 0; k < n_specs; k++) {
        bool can_run_here = specs[k].type != CHECK_TTL && !is_node_specific(i, &specs[k]);
        if (can_run_here && fingerprint(i, &specs[k], k) == check_fingerprint)
            return &specs[k];
    }
    return NULL;
}

/* Reserves a slot for a peer's probe of the instance, from the fair share of its token and service. Returns that share,
 * with which fair_finish releases the slot, or NULL if the share is full. */
static struct fair_share *take_slot(struct confirmer *c, const struct instance *i)
{
    struct fair_share *share = fair_get(&c->peer_slots, spec_token(i->spec), i->service->name);
    if (fair_is_full(&c->peer_slots, share)) {
        fair_put(&c->peer_slots, share);
        return NULL;
    }
    struct list item; /* A placeholder: only a queued item can be started, and fair_start unlinks it again. */
    fair_push(share, &item);
    fair_start(share, &item);
    fair_put(&c->peer_slots, share);
    return share;
}

static bool is_for_suspicion(const struct peer_probe *p)
{
    return p->from != NULL && p->request.value == PORT_FINGERPRINT;
}

/* Probes the instance with the check `text`, in a slot that starts as a copy of `purpose`. Returns false if this node
 * is too busy or cannot parse the check. */
static bool start_probe(struct confirmer *c, const struct instance *i, const char *text, struct peer_probe purpose)
{
    struct fair_share *share = take_slot(c, i);
    if (share == NULL)
        return false;
    if (check_spec_new(text, &purpose.check, NULL) != 0) {
        fair_finish(&c->peer_slots, share);
        return false;
    }

    size_t slot = 0;
    while (c->probes[slot].spec != NULL) /* take_slot guarantees a free one. */
        slot++;
    struct peer_probe *p = &c->probes[slot];
    *p = purpose;
    p->spec = spec_ref(i->spec);
    p->share = share;
    p->check->timeout_ms = peer_timeout_ms(i, p->check);

    struct probe_job job = {.probe = CORE_PEER_PROBE | slot, .check_spec = p->check, .spec = p->spec, .instance = i};
    job.service = strcpy(p->service, i->service->name);
    job.id = p->spec->id;
    if (p->check->is_adaptive)
        job.connect_timeout_ms = is_for_suspicion(p) ? SUSPICION_SYN_MS : CONNECT_MS;

    struct address_set target;
    if (p->is_syn) {
        const struct address_set tried = instance_tried_addresses(i, i->spec);
        target = address_set_at(&tried, p->address);
        job.resolved = &target;
        job.connect_timeout_ms = SYN_TIMEOUT_MS;
    }
    core_start_probe(c->deps.core, &job);
    return true;
}

/* Returns true if this node sends SYNs, and one of the instance's tried addresses has the fingerprint. */
static bool find_tried_address(const struct confirmer *c, const struct instance *i, uint64_t wanted, uint8_t *out)
{
    char text[IP_ADDRESS_TEXT_MAX];
    if (!core_deps(c->deps.core)->sends_syns)
        return false;
    const struct address_set tried = instance_tried_addresses(i, i->spec);
    for (*out = 0; address_set_text(&tried, *out, text) != NULL; ++*out)
        if (syn_fingerprint(i, text) == wanted)
            return true;
    return false;
}

void confirm_probe(struct confirmer *c, const struct node *from, const struct proxy_request *q)
{
    const struct instance *i = registry_find(c->registry, q->service, q->id);
    const struct check_spec *spec = i != NULL ? find_check(i, q->value) : NULL;
    const char *text = spec != NULL ? spec->text : NULL;
    const struct host_client *client = i != NULL ? instance_client(i) : NULL;
    if (client != NULL && q->value == PORT_FINGERPRINT) {
        if (suspicions_hear(client)) { /* This node will notice by itself if the host is dead. */
            send_verdict(c, from, q, CHECK_PASSING);
            return;
        }
        text = PORT_PROBE;
    }

    struct peer_probe purpose = {.from = from, .request = *q};
    purpose.is_syn = i != NULL && text == NULL && find_tried_address(c, i, q->value, &purpose.address);
    if (purpose.is_syn)
        text = PORT_PROBE;
    if (text == NULL || !start_probe(c, i, text, purpose))
        send_verdict(c, from, q, CHECK_NONE);
}

void confirm_probe_port(struct confirmer *c, const struct instance *i, struct port_listener listener)
{
    (void)start_probe(c, i, PORT_PROBE, (struct peer_probe){.listener = listener});
}

/* Returns true if this node's probe has succeeded, the owner has offered the instance (PEER_TAKEOVER) and still has it,
 * and this node can write to etcd. */
static bool should_take_over(const struct confirmer *c, const struct peer_probe *p, const struct instance *i,
                             enum check_status status)
{
    bool has_succeeded = status == CHECK_PASSING || status == CHECK_WARNING;
    if (!has_succeeded || p->request.kind != PEER_TAKEOVER || !cluster_store_can_write(c->deps.store))
        return false;
    return i != NULL && i->remote_owner == &p->from->info;
}

/* Passes on the result of a probe, takes over the instance if it was offered and is reachable, and frees the slot. */
static void on_peer_probe_done(void *arg, uint64_t probe, const struct probe_result *result)
{
    struct confirmer *c = arg;
    enum check_status status = result->status;
    struct peer_probe *p = &c->probes[probe & ~CORE_PEER_PROBE];
    const struct instance *i = registry_find(c->registry, p->service, p->spec->id);
    if (is_for_suspicion(p) && probe_has_reached_host(result))
        status = CHECK_PASSING;
    if (p->is_syn)
        status = i != NULL ? syn_peer_status(c->registry, i, p->address, result) : CHECK_NONE;
    if (p->from != NULL)
        send_verdict(c, p->from, &p->request, status);
    else if (status != CHECK_NONE && i != NULL && spec_same_endpoint(i->spec, p->spec))
        p->listener.on_result(p->listener.arg, i, result);
    if (should_take_over(c, p, i, status))
        cluster_store_take_over(c->deps.store, p->service, p->spec->id);
    fair_finish(&c->peer_slots, p->share);
    spec_unref(p->spec);
    free(p->check);
    *p = (struct peer_probe){.spec = NULL};
}

/* ── lifecycle ── */

struct confirmer *confirmer_new(const struct shared_health_deps *deps)
{
    struct confirmer *c = xcalloc(1, sizeof(*c));
    c->deps = *deps;
    c->ctx = deps->ctx;
    c->registry = core_deps(deps->core)->registry;
    list_init(&c->running);
    list_init(&c->confirmed);
    fair_init(&c->queue, RUNNING_MAX, c->ctx->options.seed);
    fair_init(&c->peer_slots, PEER_PROBES_MAX, c->ctx->options.seed);
    core_set_confirmer(deps->core, (struct core_confirmer){c, intercept, on_peer_probe_done, delegate, ask_about_port});
    return c;
}

void confirmer_free(struct confirmer *c)
{
    for (size_t i = 0; i < PEER_PROBES_MAX; i++) {
        spec_unref(c->probes[i].spec);
        free(c->probes[i].check);
    }
    map_free_entries(&c->confirmations, offsetof(struct confirmation, by_check));
    fair_fini(&c->queue);
    fair_fini(&c->peer_slots);
    free(c);
}
