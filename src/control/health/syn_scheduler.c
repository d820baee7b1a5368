/* Instances with the same address and port share one destination, which goes through these stages:
 *
 *     waiting ──► queued ──► running ──► confirming ──► waiting
 *        ▲                      │ a success, or a failure that is to be repeated or counts for nobody
 *        └──────────────────────┘
 *
 * `ufw limit` allows five connections in 30 s. A crash costs exactly those: two regular SYNs before it, two that find
 * it, and one that looks for a quick restart. A destination without instances stays until its next SYN is due, so that
 * registering again and again sends no more. */
#include "control/health/syn_scheduler.h"

#include <stdlib.h>

#include "base/bucket.h"
#include "base/clock.h"
#include "base/fair.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/wheel.h"
#include "base/xalloc.h"
#include "control/health/syn_judge.h"
#include "model/registry/addresses.h"

#define INTERVAL_MS       10000
#define REPEAT_MS         1000 /* until a new failure is tried again */
#define RESET_REPEATS     1
#define SILENCE_REPEATS   2    /* A packet or two may be lost. */
#define RESTART_MS        3000 /* from the last of those until the first look for a recovery */
#define NEWCOMER_MS       7000 /* the least interval, if new instances keep joining a destination */
#define CONFIRM_MS        (SYN_TIMEOUT_MS + 500)
#define DOUBLINGS_MAX     6  /* about ten minutes */
#define OUT_DOUBLINGS_MAX 2  /* while an instance is out because of the destination */
#define LIMITED_DOUBLINGS 4  /* at least, once a firewall has begun to reject the SYNs */
#define SYN_GAP_MS        2  /* on average, between any two SYNs, */
#define SYN_BURST         16 /* after this many at once */
#define DUE_BATCH         1024

enum stage { STAGE_WAITING, STAGE_QUEUED, STAGE_RUNNING, STAGE_CONFIRMING };

struct destination {
    struct map_node node;     /* The hash stands for the address and port, and is the ID of their probes. */
    struct wheel_entry timer; /* In STAGE_QUEUED, its link is in the queue instead. */
    struct list users;
    union {
        struct fair_share *share;   /* in STAGE_QUEUED */
        struct instance_spec *spec; /* in STAGE_RUNNING, a reference for the probe */
    };
    uint64_t sent_ms;
    uint8_t stage;
    uint8_t reply;       /* in STAGE_CONFIRMING, the enum syn_reply to confirm */
    uint8_t n_awaited;   /* in STAGE_CONFIRMING, the peers that have not replied */
    uint8_t n_repeats;   /* of the present failure */
    uint8_t n_doublings; /* of the interval */
    bool is_confirmed : 1, has_accepted : 1, has_replied : 1, may_be_limited : 1;
};

struct user {             /* one address of one instance */
    struct map_node node; /* See user_key. */
    struct list link;
    struct destination *destination;
    struct instance *instance;
    uint8_t address;
    bool was_ready;
};

struct syn_scheduler {
    struct registry *registry;
    const struct health *health;
    struct syn_callbacks callbacks;
    struct map destinations, users;
    struct wheel wheel;
    struct fair_queue queue;
    struct check_spec *syn;
    uint64_t seed;
    uint64_t bucket_empty_us, resume_ms; /* of the rate limit */
    uint32_t n_running;
};

struct syn_scheduler *syn_scheduler_new(struct registry *registry, const struct health *health,
                                        struct syn_callbacks callbacks, uint64_t seed)
{
    struct syn_scheduler *s = xcalloc(1, sizeof(*s));
    s->registry = registry;
    s->health = health;
    s->callbacks = callbacks;
    s->seed = seed;
    wheel_init(&s->wheel, 0);
    fair_init(&s->queue, 1, seed);
    must(check_spec_new(PORT_PROBE, &s->syn, NULL) == 0);
    s->syn->timeout_ms = SYN_TIMEOUT_MS;
    return s;
}

void syn_scheduler_free(struct syn_scheduler *s)
{
    if (s == NULL)
        return;
    MAP_FOR_EACH (struct destination, at, &s->destinations, node)
        if (at->stage == STAGE_RUNNING)
            spec_unref(at->spec);
    map_free_entries(&s->destinations, offsetof(struct destination, node));
    map_free_entries(&s->users, offsetof(struct user, node));
    fair_fini(&s->queue);
    free(s->syn);
    free(s);
}

/* ── destinations and their users ── */

static uint64_t destination_key(const struct syn_scheduler *s, const struct address_set *all, unsigned address,
                                uint16_t port)
{
    const struct address_set one = address_set_at(all, address);
    uint64_t hash = one.n_v4 > 0 ? hash_bytes(one.v4, sizeof(one.v4[0]), s->seed + port)
                                 : hash_bytes(one.v6, sizeof(one.v6[0]), s->seed + port);
    return SYN_PROBE_BIT | hash % SYN_PROBE_BIT;
}

static struct destination *find_destination(const struct syn_scheduler *s, uint64_t key)
{
    return map_entry(map_first(&s->destinations, key), offsetof(struct destination, node));
}

static uint64_t user_key(const struct syn_scheduler *s, const struct instance *i, unsigned address)
{
    uintptr_t place = (uintptr_t)i + address; /* An instance has more bytes than addresses. */
    return hash_bytes(&place, sizeof(place), s->seed);
}

static struct user *find_user(const struct syn_scheduler *s, const struct instance *i, unsigned address)
{
    MAP_FOR_EACH_HASH (struct user, u, &s->users, node, user_key(s, i, address))
        if (u->instance == i && u->address == address)
            return u;
    return NULL;
}

static enum syn_result result_of(const struct user *u)
{
    return syns_get(instance_syns(u->instance, u->instance->spec), u->address);
}

static void wait_until(struct syn_scheduler *s, struct destination *at, uint64_t due_ms)
{
    at->stage = STAGE_WAITING;
    wheel_arm(&s->wheel, &at->timer, due_ms);
}

/* Brings the next SYN forward, but not closer than `gap_ms` to the previous one. */
static void hurry(struct syn_scheduler *s, struct destination *at, uint64_t gap_ms, uint64_t now_ms)
{
    uint64_t due_ms = MAX(now_ms, at->sent_ms + gap_ms);
    if (at->stage == STAGE_WAITING && due_ms < at->timer.deadline_ms)
        wait_until(s, at, due_ms);
}

static bool is_ready(const struct instance *i)
{
    return syn_checks_pass(i) && !instance_is_drained(i);
}

static void user_add(struct syn_scheduler *s, struct instance *i, unsigned address, uint64_t key, uint64_t now_ms)
{
    struct destination *at = find_destination(s, key);
    if (at == NULL) {
        at = xcalloc(1, sizeof(*at));
        list_init(&at->users);
        wheel_entry_init(&at->timer);
        map_insert(&s->destinations, &at->node, key);
        wait_until(s, at, now_ms);
    } else {
        hurry(s, at, NEWCOMER_MS, now_ms);
    }

    struct user *u = xmalloc(sizeof(*u));
    *u = (struct user){.destination = at, .instance = i, .address = (uint8_t)address, .was_ready = is_ready(i)};
    map_insert(&s->users, &u->node, user_key(s, i, address));
    list_push(&at->users, &u->link);
}

static void user_free(struct syn_scheduler *s, struct user *u)
{
    map_remove(&s->users, &u->node);
    list_remove(&u->link);
    free(u);
}

/* A check or the end of a drain shows first that a program has returned, and a check that it needs another address. */
static void follow_readiness(struct syn_scheduler *s, struct user *u, unsigned n_addresses, uint64_t now_ms)
{
    if (is_ready(u->instance) == u->was_ready)
        return;
    u->was_ready = !u->was_ready;

    bool may_have_returned = u->was_ready && syn_is_failure(result_of(u));
    bool may_need_other_address = !syn_checks_pass(u->instance) && n_addresses > 1;
    if (may_have_returned || may_need_other_address)
        hurry(s, u->destination, REPEAT_MS, now_ms);
}

/* Gives the instance a user for each address that this node must try, and no other. */
static void update_users(struct syn_scheduler *s, struct instance *i, uint64_t now_ms)
{
    struct address_set tried = {.n_v4 = 0};
    if (i->spec != NULL && i->remote_owner == NULL)
        tried = instance_tried_addresses(i, i->spec);
    unsigned n_tried = (unsigned)tried.n_v4 + tried.n_v6;

    for (unsigned address = 0; address < SYN_ADDRESSES_MAX; address++) {
        struct user *u = find_user(s, i, address);
        if (u == NULL && address >= n_tried)
            return;
        uint64_t key = address < n_tried ? destination_key(s, &tried, address, i->spec->port) : 0;
        if (u != NULL && u->destination->node.hash == key) {
            follow_readiness(s, u, n_tried, now_ms);
            continue;
        }
        if (u != NULL)
            user_free(s, u);
        if (key != 0)
            user_add(s, i, address, key, now_ms);
    }
}

void syn_scheduler_change(struct syn_scheduler *s, const struct registry_change *change, uint64_t now_ms)
{
    if (change->instance != NULL)
        update_users(s, change->instance, now_ms);
    else if (change->kind == CHANGE_POLICY) /* The default check may have changed. */
        LIST_FOR_EACH (struct instance, i, &change->service->ordered, link)
            update_users(s, i, now_ms);
}

/* ── results ── */

static enum syn_result judge(const struct syn_scheduler *s, const struct user *u, enum syn_reply reply)
{
    return syn_judge(s->registry, u->instance, u->address, reply, u->destination->has_accepted);
}

/* What a reply would mean for the users of a destination. */
struct impact {
    const struct user *failed; /* one for which it is a failure, or NULL */
    bool is_new;               /* Such a user has not failed so far. */
    bool has_result;           /* It is a success or a failure for any. */
};

static struct impact impact_of(const struct syn_scheduler *s, const struct destination *at, enum syn_reply reply)
{
    struct impact impact = {.failed = NULL};
    LIST_FOR_EACH (const struct user, u, &at->users, link) {
        enum syn_result result = judge(s, u, reply);
        impact.has_result |= result != SYN_UNKNOWN;
        if (!syn_is_failure(result))
            continue;
        impact.failed = u;
        impact.is_new |= !syn_is_failure(result_of(u));
    }
    return impact;
}

/* An address that may not exist costs ARP requests, and a firewall logs each SYN or counts it towards a lock-out. */
static uint64_t next_interval_ms(struct destination *at, enum syn_reply reply, const struct impact *impact)
{
    bool has_never_replied = reply == REPLY_TO_SYN_NONE && !at->has_replied && !impact->has_result;
    if (reply == REPLY_TO_SYN_BARRED || reply == REPLY_TO_SYN_REJECTED || has_never_replied)
        at->n_doublings = MIN(at->n_doublings + 1, DOUBLINGS_MAX);
    else if (reply != REPLY_TO_SYN_NOT_SENT)
        at->n_doublings = 0;
    if (impact->is_new)
        return RESTART_MS;

    /* A rate limit counts the SYNs to all its ports together with this host's checks and real connections. Those would
     * be locked out again and again if the interval returned to its old length. */
    unsigned n_doublings = MAX(at->n_doublings, at->may_be_limited ? LIMITED_DOUBLINGS : 0);
    return (uint64_t)INTERVAL_MS << (impact->failed != NULL ? MIN(n_doublings, OUT_DOUBLINGS_MAX) : n_doublings);
}

/* Gives all users the result that follows from `reply`, and schedules the next SYN. */
static void conclude(struct syn_scheduler *s, struct destination *at, enum syn_reply reply, uint64_t now_ms)
{
    const struct impact impact = impact_of(s, at, reply);
    at->has_accepted |= reply == REPLY_TO_SYN_ACCEPTED;
    LIST_FOR_EACH (struct user, u, &at->users, link)
        registry_note_syn(s->registry, u->instance, u->address, judge(s, u, reply), now_ms);
    wait_until(s, at, at->sent_ms + next_interval_ms(at, reply, &impact));
}

static void end_confirmation(struct syn_scheduler *s, struct destination *at, uint64_t now_ms)
{
    conclude(s, at, at->is_confirmed ? (enum syn_reply)at->reply : REPLY_TO_SYN_NOT_SENT, now_ms);
}

/* A failure that is known is confirmed again, because a firewall may hide the recovery from this node. */
static void confirm(struct syn_scheduler *s, struct destination *at, const struct user *failed, enum syn_reply reply,
                    uint64_t now_ms)
{
    int n_asked = s->callbacks.ask_peers(s->callbacks.arg, failed->instance, failed->address, at->node.hash);
    at->reply = (uint8_t)reply;
    at->is_confirmed = n_asked == SYN_NO_PEERS;
    if (n_asked <= 0) {
        end_confirmation(s, at, now_ms);
        return;
    }
    at->stage = STAGE_CONFIRMING;
    at->n_awaited = (uint8_t)n_asked;
    wheel_arm(&s->wheel, &at->timer, now_ms + CONFIRM_MS);
}

void syn_scheduler_probe_done(struct syn_scheduler *s, uint64_t probe, const struct probe_result *result,
                              uint64_t now_ms)
{
    struct destination *at = find_destination(s, probe);
    enum syn_reply reply = syn_reply_of(result);
    spec_unref(at->spec);
    s->n_running--;
    s->resume_ms = MIN(s->resume_ms, now_ms);
    at->has_replied |= reply == REPLY_TO_SYN_ACCEPTED || reply == REPLY_TO_SYN_RESET;
    at->may_be_limited |= reply == REPLY_TO_SYN_REJECTED && at->has_replied;

    bool may_be_failure = reply == REPLY_TO_SYN_RESET || reply == REPLY_TO_SYN_NONE;
    const struct impact impact = may_be_failure ? impact_of(s, at, reply) : (struct impact){.failed = NULL};
    unsigned n_repeats = reply == REPLY_TO_SYN_RESET ? RESET_REPEATS : SILENCE_REPEATS;
    if (impact.failed == NULL) {
        at->n_repeats = 0;
        conclude(s, at, reply, now_ms);
    } else if (impact.is_new && at->n_repeats < n_repeats) {
        at->n_repeats++;
        wait_until(s, at, at->sent_ms + REPEAT_MS);
    } else {
        confirm(s, at, impact.failed, reply, now_ms);
    }
}

enum check_status syn_peer_status(const struct registry *r, const struct instance *i, unsigned address,
                                  const struct probe_result *result)
{
    enum syn_reply reply = syn_reply_of(result);
    if (reply == REPLY_TO_SYN_ACCEPTED)
        return CHECK_PASSING;
    if (reply == REPLY_TO_SYN_NONE)
        return syn_host_is_heard(r, i, address) ? CHECK_WARNING : CHECK_CRITICAL;
    return reply == REPLY_TO_SYN_RESET ? CHECK_CRITICAL : CHECK_NONE;
}

void syn_scheduler_peer_done(struct syn_scheduler *s, uint64_t key, enum check_status status, uint64_t now_ms)
{
    struct destination *at = find_destination(s, key);
    if (at == NULL || at->stage != STAGE_CONFIRMING)
        return;

    bool is_refuted = status == CHECK_PASSING || (status == CHECK_WARNING && at->reply == REPLY_TO_SYN_NONE);
    if (is_refuted) {
        conclude(s, at, REPLY_TO_SYN_ACCEPTED, now_ms);
        return;
    }
    at->is_confirmed |= status != CHECK_NONE;
    at->n_awaited--;
    if (at->n_awaited == 0)
        end_confirmation(s, at, now_ms);
}

/* ── sending ── */

/* Returns the user whose author's checks may reach the most, or NULL if there is none. */
static const struct user *choose_sender(const struct destination *at)
{
    const struct user *best = NULL;
    enum probe_reach best_reach = REACH_NETWORK;
    LIST_FOR_EACH (const struct user, u, &at->users, link) {
        enum probe_reach reach = author_reach(spec_author(u->instance->spec));
        if (best == NULL || reach > best_reach) {
            best = u;
            best_reach = reach;
        }
    }
    return best;
}

/* Returns true if the destination needs no SYN now. It is then scheduled again, or freed. */
static bool skip(struct syn_scheduler *s, struct destination *at, uint64_t now_ms)
{
    if (list_is_empty(&at->users)) {
        map_remove(&s->destinations, &at->node);
        free(at);
        return true;
    }
    LIST_FOR_EACH (const struct user, u, &at->users, link) {
        if (syn_is_needless(s->health, u->instance, u->address)) {
            at->sent_ms = now_ms;
            at->n_repeats = 0;
            conclude(s, at, REPLY_TO_SYN_ACCEPTED, now_ms);
            return true;
        }
        if (u->address == 0 && instance_doubted_port(u->instance) != NULL) { /* witness.h has its own SYNs. */
            wait_until(s, at, now_ms + RESTART_MS);
            return true;
        }
    }
    return false;
}

/* Tokens take turns. The repetition of a failure goes first, or it would wait for a whole round at the rate limit. */
static void enqueue(struct syn_scheduler *s, struct destination *at)
{
    at->stage = STAGE_QUEUED;
    at->share = fair_get(&s->queue, spec_token(choose_sender(at)->instance->spec), "");
    if (at->n_repeats > 0 && at->timer.deadline_ms <= at->sent_ms + RESTART_MS)
        fair_push_first(at->share, &at->timer.link);
    else
        fair_push(at->share, &at->timer.link);
}

static struct destination *dequeue(struct syn_scheduler *s)
{
    struct destination *at = CONTAINER_OF(fair_pop(&s->queue), struct destination, timer.link);
    fair_put(&s->queue, at->share);
    wheel_entry_init(&at->timer);
    return at;
}

static void send_syn(struct syn_scheduler *s, struct destination *at, uint64_t now_ms)
{
    const struct user *sender = choose_sender(at);
    const struct instance *i = sender->instance;
    const struct address_set tried = instance_tried_addresses(i, i->spec);
    const struct address_set target = address_set_at(&tried, sender->address);

    at->stage = STAGE_RUNNING;
    at->spec = spec_ref(i->spec);
    at->sent_ms = now_ms;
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
        struct wheel_entry *timer = wheel_pop(&s->wheel, now_ms);
        if (timer == NULL)
            return;
        struct destination *at = CONTAINER_OF(timer, struct destination, timer);
        if (at->stage == STAGE_CONFIRMING)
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
            s->resume_ms = now_ms + SYN_GAP_MS * SYN_BURST / 2;
        } else {
            struct destination *at = dequeue(s);
            if (!skip(s, at, now_ms))
                send_syn(s, at, now_ms);
        }
    }
}

uint64_t syn_scheduler_next_ms(const struct syn_scheduler *s)
{
    return clock_earlier(wheel_next_ms(&s->wheel), fair_is_empty(&s->queue) ? UINT64_MAX : s->resume_ms);
}
