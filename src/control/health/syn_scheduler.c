#include "control/health/syn_scheduler.h"

#include <stdlib.h>

#include "base/bucket.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/xalloc.h"
#include "model/registry/addresses.h"

#define RESET_REPEATS   1
#define SILENCE_REPEATS 2 /* A packet or two may be lost. */
#define CONFIRM_MS      (SYN_TIMEOUT_MS + 500)
#define SYN_GAP_MS      2  /* on average, between any two SYNs, */
#define SYN_BURST       50 /* after this many at once. Sent in such batches, they take less CPU time. */
#define DUE_BATCH       1024

struct syn_scheduler {
    struct registry *registry;
    const struct health *health;
    struct syn_callbacks callbacks;
    struct syn_table table;
    struct fair_queue queue;
    struct check_spec *syn;
    uint64_t bucket_empty_us, resume_ms; /* of the rate limit */
    uint32_t n_running;
};

struct syn_scheduler *syn_scheduler_new(struct registry *registry, const struct health *health,
                                        struct syn_callbacks callbacks, bool tries_all, uint64_t seed)
{
    struct syn_scheduler *s = xcalloc(1, sizeof(*s));
    s->registry = registry;
    s->health = health;
    s->callbacks = callbacks;
    syn_table_init(&s->table, tries_all, seed);
    fair_init(&s->queue, 1, seed);
    must(check_spec_new(PORT_PROBE, &s->syn, NULL) == 0);
    s->syn->timeout_ms = SYN_TIMEOUT_MS;
    return s;
}

void syn_scheduler_free(struct syn_scheduler *s)
{
    syn_table_fini(&s->table);
    fair_fini(&s->queue);
    free(s->syn);
    free(s);
}

void syn_scheduler_change(struct syn_scheduler *s, const struct registry_change *change, uint64_t now_ms)
{
    if (change->instance != NULL)
        syn_table_update(&s->table, change->instance, now_ms);
    else if (change->kind == CHANGE_POLICY) /* The default check may have changed. */
        LIST_FOR_EACH (struct instance, i, &change->service->ordered, link)
            syn_table_update(&s->table, i, now_ms);
}

void syn_scheduler_report(struct syn_scheduler *s, struct instance *i, uint64_t now_ms)
{
    if (i != NULL && instance_doubted_port(i) != NULL)
        syn_table_update(&s->table, i, now_ms);
}

/* ── doubts ── */

static bool has_doubt(const struct syn_destination *at)
{
    LIST_FOR_EACH (const struct syn_user, u, &at->users, link)
        if (syn_user_is_doubted(u))
            return true;
    return false;
}

static bool has_unanswered_doubt(const struct syn_destination *at)
{
    LIST_FOR_EACH (const struct syn_user, u, &at->users, link)
        if (syn_user_awaits_witness(u))
            return true;
    return false;
}

/* The client has seen the refusal too, so one reply needs neither a repetition nor a second node. */
static void answer_doubts(struct syn_scheduler *s, const struct syn_destination *at, enum syn_reply reply,
                          uint64_t now_ms)
{
    enum witness witness = WITNESS_UNREACHED;
    if (reply == REPLY_TO_SYN_NOT_SENT)
        return;
    if (reply == REPLY_TO_SYN_ACCEPTED)
        witness = WITNESS_ACCEPTED;
    else if (reply == REPLY_TO_SYN_RESET)
        witness = WITNESS_REFUSED;

    LIST_FOR_EACH (const struct syn_user, u, &at->users, link)
        if (syn_user_is_doubted(u))
            registry_note_witness(s->registry, u->instance, witness, now_ms);
}

/* ── results ── */

/* What a reply means for the users of a destination, whose `result` has the details. */
struct impact {
    enum syn_reply reply;
    enum syn_outcome outcome;      /* the gravest */
    const struct syn_user *failed; /* one for which it is a failure, or NULL */
};

static enum syn_outcome outcome_of(const struct syn_user *u)
{
    if (u->result == SYN_UNKNOWN)
        return OUTCOME_OF_SYN_NONE;
    if (u->result == SYN_ACCEPTED)
        return OUTCOME_OF_SYN_SUCCESS;
    return syn_is_failure(syn_user_known_result(u)) ? OUTCOME_OF_SYN_FAILURE : OUTCOME_OF_SYN_NEW_FAILURE;
}

static struct impact judge_users(struct syn_scheduler *s, struct syn_destination *at, enum syn_reply reply,
                                 uint64_t now_ms)
{
    struct impact impact = {.reply = reply, .outcome = OUTCOME_OF_SYN_NONE};
    LIST_FOR_EACH (struct syn_user, u, &at->users, link) {
        if (!u->is_tried)
            continue;
        const struct syn_verdict verdict = syn_judge(s->registry, u->instance, u->address, reply, at->history);
        if (verdict.n_references > 0) { /* They take turns, because some may use UDP or be behind a firewall. */
            struct instance *reference = syn_find_reference(u->instance->service, u->n_turns++ % verdict.n_references);
            syn_table_add_reference(&s->table, reference, now_ms);
        }

        u->result = (uint8_t)verdict.result;
        impact.outcome = MAX(impact.outcome, outcome_of(u));
        if (syn_is_failure(verdict.result))
            impact.failed = u;
    }
    return impact;
}

/* Resets that have said nothing so far count once the instance, or a reference for its service, has accepted. */
static void note_acceptance(struct syn_scheduler *s, const struct syn_user *u, uint64_t now_ms)
{
    if (u->is_tried) {
        if (!syn_has_accepted(syn_user_known_result(u)))
            syn_table_retry_resets(&s->table, u->instance, now_ms);
        return;
    }

    registry_note_tcp(u->instance);
    if (u->is_reference)
        LIST_FOR_EACH (const struct instance, other, &u->instance->service->ordered, link)
            syn_table_retry_resets(&s->table, other, now_ms);
}

/* Records the results of judge_users, and schedules the next SYN. */
static void conclude(struct syn_scheduler *s, struct syn_destination *at, struct impact impact, uint64_t now_ms)
{
    at->history.has_accepted |= impact.reply == REPLY_TO_SYN_ACCEPTED;
    LIST_FOR_EACH (struct syn_user, u, &at->users, link) {
        if (impact.reply == REPLY_TO_SYN_ACCEPTED)
            note_acceptance(s, u, now_ms);
        if (u->is_tried)
            registry_note_syn(s->registry, u->instance, u->address, (enum syn_result)u->result, now_ms);
        u->is_reference = false;
    }

    uint64_t due_ms = syn_pace_next_ms(&at->pace, impact.reply, impact.outcome);
    if (has_unanswered_doubt(at)) /* It has arisen during the confirmation, or the SYN could not be sent. */
        due_ms = at->pace.sent_ms + SYN_REPEAT_MS;
    syn_table_wait(&s->table, at, due_ms);
}

static void judge_and_conclude(struct syn_scheduler *s, struct syn_destination *at, enum syn_reply reply,
                               uint64_t now_ms)
{
    conclude(s, at, judge_users(s, at, reply, now_ms), now_ms);
}

static void end_confirmation(struct syn_scheduler *s, struct syn_destination *at, uint64_t now_ms)
{
    judge_and_conclude(s, at, at->is_confirmed ? (enum syn_reply)at->reply : REPLY_TO_SYN_NOT_SENT, now_ms);
}

/* A failure that is known is confirmed again, because a firewall may hide the recovery from this node. */
static void confirm(struct syn_scheduler *s, struct syn_destination *at, struct impact impact, uint64_t now_ms)
{
    const struct syn_user *failed = impact.failed;
    int n_asked = s->callbacks.ask_peers(s->callbacks.arg, failed->instance, failed->address, at->node.hash);
    if (n_asked == SYN_NO_PEERS) {
        conclude(s, at, impact, now_ms);
        return;
    }

    at->stage = SYN_CONFIRMING;
    at->reply = (uint8_t)impact.reply;
    at->is_confirmed = false;
    at->n_awaited = (uint8_t)n_asked;
    wheel_arm(&s->table.wheel, &at->timer, n_asked > 0 ? now_ms + CONFIRM_MS : now_ms);
}

void syn_scheduler_probe_done(struct syn_scheduler *s, uint64_t probe, const struct probe_result *result,
                              uint64_t now_ms)
{
    struct syn_destination *at = syn_table_find(&s->table, probe);
    spec_unref(at->spec);
    s->n_running--;
    s->resume_ms = MIN(s->resume_ms, now_ms);
    at->history.skips_prerouting = result->skips_prerouting;

    enum syn_reply reply = syn_pace_note_reply(&at->pace, &s->table.hosts, syn_reply_of(result), now_ms);
    answer_doubts(s, at, reply, now_ms);

    const struct impact impact = judge_users(s, at, reply, now_ms);
    bool is_failure = impact.failed != NULL && (reply == REPLY_TO_SYN_RESET || reply == REPLY_TO_SYN_NONE);
    unsigned n_repeats = reply == REPLY_TO_SYN_RESET ? RESET_REPEATS : SILENCE_REPEATS;
    if (!is_failure) {
        at->n_repeats = 0;
        conclude(s, at, impact, now_ms);
    } else if (impact.outcome == OUTCOME_OF_SYN_NEW_FAILURE && at->n_repeats < n_repeats) {
        at->n_repeats++;
        syn_table_wait(&s->table, at, at->pace.sent_ms + SYN_REPEAT_MS);
    } else {
        confirm(s, at, impact, now_ms);
    }
}

void syn_scheduler_peer_done(struct syn_scheduler *s, uint64_t key, enum check_status status, uint64_t now_ms)
{
    struct syn_destination *at = syn_table_find(&s->table, key);
    if (at == NULL || at->stage != SYN_CONFIRMING)
        return;

    bool is_refuted = status == CHECK_PASSING || (status == CHECK_WARNING && at->reply == REPLY_TO_SYN_NONE);
    if (is_refuted) {
        judge_and_conclude(s, at, REPLY_TO_SYN_ACCEPTED, now_ms);
        return;
    }
    at->is_confirmed |= status != CHECK_NONE;
    at->n_awaited--;
    if (at->n_awaited == 0)
        end_confirmation(s, at, now_ms);
}

bool syn_scheduler_has_tried_host(const struct syn_scheduler *s, const struct instance *i, uint64_t now_ms)
{
    const struct address_set all = instance_addresses(i, i->spec);
    if (address_set_count(&all) == 0)
        return false;
    const struct address_set checked = address_set_at(&all, instance_first_served(i));
    return syn_host_has_had_syns(&s->table.hosts.slots[syn_host_slot(&checked, s->table.seed)], now_ms);
}

/* ── sending ── */

/* Returns the user whose author's checks may reach the most. The destination must have one. */
static const struct syn_user *choose_sender(const struct syn_destination *at)
{
    const struct syn_user *best = NULL;
    enum probe_reach best_reach = REACH_NETWORK;
    LIST_FOR_EACH (const struct syn_user, u, &at->users, link) {
        enum probe_reach reach = author_reach(spec_author(u->instance->spec));
        if (best == NULL || reach > best_reach) {
            best = u;
            best_reach = reach;
        }
    }
    must(best != NULL);
    return best;
}

static bool has_passing_check(const struct syn_scheduler *s, const struct syn_destination *at)
{
    LIST_FOR_EACH (const struct syn_user, u, &at->users, link)
        if (syn_is_needless(s->health, u->instance, u->address))
            return true;
    return false;
}

/* Returns true if the destination needs no SYN now. It is then scheduled again, or freed. */
static bool skip(struct syn_scheduler *s, struct syn_destination *at, uint64_t now_ms)
{
    syn_table_prune(&s->table, at);
    if (list_is_empty(&at->users)) {
        syn_table_remove(&s->table, at);
        return true;
    }

    uint64_t later_ms = has_unanswered_doubt(at) ? 0 : syn_pace_paused_until_ms(&at->pace, &s->table.hosts, now_ms);
    if (later_ms != 0) {
        syn_table_wait(&s->table, at, later_ms);
        return true;
    }

    if (has_doubt(at) || !has_passing_check(s, at)) /* A doubt may be newer than the check's result. */
        return false;

    at->pace.sent_ms = now_ms;
    at->n_repeats = 0;
    judge_and_conclude(s, at, REPLY_TO_SYN_ACCEPTED, now_ms);
    return true;
}

/* Tokens take turns. What may end in a new failure goes first, or it would wait for a whole round at the rate limit. */
static void enqueue(struct syn_scheduler *s, struct syn_destination *at)
{
    bool is_repetition = at->n_repeats > 0 && at->timer.deadline_ms <= at->pace.sent_ms + SYN_RESTART_MS;
    at->stage = SYN_QUEUED;
    at->share = fair_get(&s->queue, spec_token(choose_sender(at)->instance->spec), "");
    if (is_repetition || has_unanswered_doubt(at))
        fair_push_first(at->share, &at->timer.link);
    else
        fair_push(at->share, &at->timer.link);
}

static struct syn_destination *dequeue(struct syn_scheduler *s)
{
    struct syn_destination *at = CONTAINER_OF(fair_pop(&s->queue), struct syn_destination, timer.link);
    fair_put(&s->queue, at->share);
    wheel_entry_init(&at->timer);
    return at;
}

static void send_syn(struct syn_scheduler *s, struct syn_destination *at, uint64_t now_ms)
{
    const struct syn_user *sender = choose_sender(at);
    const struct instance *i = sender->instance;
    const struct address_set all = instance_addresses(i, i->spec);
    const struct address_set target = address_set_at(&all, sender->address);

    at->stage = SYN_RUNNING;
    at->spec = spec_ref(i->spec);
    at->was_for_doubt = has_doubt(at);
    syn_pace_note_sent(&at->pace, &s->table.hosts, now_ms);
    s->n_running++;
    s->callbacks.probe(s->callbacks.arg, &(struct probe_job){.probe = at->node.hash,
                                                             .check_spec = s->syn,
                                                             .spec = i->spec,
                                                             .service = i->service->name,
                                                             .id = i->spec->id,
                                                             .instance = i,
                                                             .resolved = &target});
}

static void expire_timers(struct syn_scheduler *s, uint64_t now_ms)
{
    for (unsigned n = 0; n < DUE_BATCH; n++) {
        struct wheel_entry *timer = wheel_pop(&s->table.wheel, now_ms);
        if (timer == NULL)
            return;
        struct syn_destination *at = CONTAINER_OF(timer, struct syn_destination, timer);
        if (at->stage == SYN_CONFIRMING)
            end_confirmation(s, at, now_ms);
        else if (!skip(s, at, now_ms))
            enqueue(s, at);
    }
}

void syn_scheduler_run(struct syn_scheduler *s, uint32_t max_running, uint64_t now_ms)
{
    expire_timers(s, now_ms);
    while (!fair_is_empty(&s->queue) && now_ms >= s->resume_ms) {
        if (s->n_running >= max_running) {
            s->resume_ms = UINT64_MAX; /* until one ends */
        } else if (!bucket_admit(&s->bucket_empty_us, SYN_GAP_MS * UINT64_C(1000), SYN_BURST, now_ms * 1000)) {
            s->resume_ms = now_ms + (uint64_t)SYN_GAP_MS * SYN_BURST;
        } else {
            struct syn_destination *at = dequeue(s);
            if (!skip(s, at, now_ms))
                send_syn(s, at, now_ms);
        }
    }
}

uint64_t syn_scheduler_next_ms(const struct syn_scheduler *s)
{
    return clock_earlier(wheel_next_ms(&s->table.wheel), fair_is_empty(&s->queue) ? UINT64_MAX : s->resume_ms);
}
