/* Each kept instance with a TCP port has a `struct port_watch`, on every node. It passes through these phases:
 *
 *             is up                 late heartbeat          no answer
 *     idle ◄────────► first probe   idle ◄────────► burst ───────────► suspected ──► idle
 *
 * The SYNs of all watches share one rate limit. */
#include "control/health/suspicion.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "control/health/group.h"

#define HEARTBEAT_MS        500
#define UNUSED_HEARTBEAT_MS 5000 /* For a client that has no watch. */
#define LATE_MS             300  /* Allows for one retransmission of a heartbeat. */
/* Heartbeats have a budget of their own, which counts them as adaptive checks on a faster clock. This cost makes it
 * 250 heartbeats a second. */
#define HEARTBEAT_COST      12
#define HEARTBEAT_SPEEDUP   (CHECK_ADAPTIVE_INTERVAL_MS / HEARTBEAT_MS)
#define RENEW_TIMEOUT_MAX_S 10
#define SYN_GAP_US          500 /* On average, between any two SYNs, */
#define SYN_BURST           64  /* after this many at once. */

enum phase { PHASE_IDLE, PHASE_FIRST_PROBE, PHASE_BURST, PHASE_SUSPECTED };

/* The most SYNs that a phase sends, and the time between them. */
static const struct {
    uint8_t n_syns;
    uint16_t gap_ms;
} phases[] = {
    [PHASE_FIRST_PROBE] = {3, 1000},
    [PHASE_BURST] = {10, 60},
    [PHASE_SUSPECTED] = {20, 500}, /* The client counts as silent before these end. */
};

struct kept_client {
    struct map_node node; /* The hash of its KEEPER and HOLDER is its whole identity. */
    struct list watches;
    struct wheel_entry late; /* Armed while its heartbeats are on time. */
    struct budget_account *account;
};

struct port_watch {
    struct map_node node; /* The hash, of the instance's pointer, is the watch's key. */
    struct list in_client;
    struct list waiting; /* In suspicions.waiting while a SYN is due. */
    struct list notice;  /* In suspicions.notices while `action` is due. */
    struct wheel_entry next_syn;
    struct kept_client *client;
    const struct instance *instance;
    uint64_t endpoint;      /* A hash of the address and port. */
    uint64_t owner_failure; /* See suspicions_owner_failed. */
    enum phase phase;
    enum suspicion_action action;
    uint8_t n_sent, n_missed; /* SYNs of this phase. */
    bool was_probed;          /* It has had its first probe since the instance came up. */
    bool has_answered;
    bool is_confirmed; /* A peer has had no answer either, in this burst. */
};

/* A running probe. It holds what the prober reads, because the instance may be removed meanwhile. */
struct syn {
    struct map_node node;
    uint64_t probe, key;
    struct instance_spec *spec;
    char service[SERVICE_NAME_MAX + 1];
};

struct suspicions {
    struct map clients, watches, syns;
    struct wheel heartbeats, pauses; /* Of kept_client.late and watch.next_syn. */
    struct list waiting, notices;
    struct probe_budget budget;
    struct check_spec *port_probe;
    uint64_t seed, last_probe;
    uint64_t bucket_empty_us; /* Of the rate limit. */
    uint64_t resume_ms;       /* When that limit allows the next SYN. */
};

int suspicions_new(uint64_t seed, struct suspicions **out)
{
    struct suspicions *s = calloc(1, sizeof(*s));
    if (s == NULL)
        return ERR_NOMEM;
    s->seed = seed;
    wheel_init(&s->heartbeats, 0);
    wheel_init(&s->pauses, 0);
    list_init(&s->waiting);
    list_init(&s->notices);
    budget_init(&s->budget);
    if (check_spec_new(PORT_PROBE, &s->port_probe, NULL) != 0) {
        suspicions_free(s);
        return ERR_NOMEM;
    }
    s->port_probe->timeout_ms = SUSPICION_SYN_MS;
    *out = s;
    return 0;
}

static void syn_free(struct syn *syn)
{
    spec_unref(syn->spec);
    free(syn);
}

void suspicions_free(struct suspicions *s)
{
    if (s == NULL)
        return;
    MAP_FOR_EACH_SAFE (struct syn, syn, &s->syns, node)
        syn_free(syn);
    MAP_FOR_EACH_SAFE (struct port_watch, w, &s->watches, node)
        free(w);
    MAP_FOR_EACH_SAFE (struct kept_client, client, &s->clients, node)
        free(client);
    map_fini(&s->syns);
    map_fini(&s->watches);
    map_fini(&s->clients);
    budget_fini(&s->budget);
    free(s->port_probe);
    free(s);
}

/* ── phases ── */

static uint64_t number_hash(const struct suspicions *s, uint64_t number)
{
    return hash_bytes(&number, sizeof(number), s->seed);
}

static struct port_watch *watch_find(const struct suspicions *s, uint64_t key)
{
    return map_entry(map_first(&s->watches, key), offsetof(struct port_watch, node));
}

static struct port_watch *watch_of(const struct suspicions *s, const struct instance *i)
{
    return s->watches.len > 0 ? watch_find(s, number_hash(s, (uintptr_t)i)) : NULL;
}

static void notify(struct suspicions *s, struct port_watch *w, enum suspicion_action action)
{
    w->action = action;
    list_move(&s->notices, &w->notice);
}

static void enter(struct suspicions *s, struct port_watch *w, enum phase phase)
{
    w->phase = phase;
    w->n_sent = w->n_missed = 0;
    w->is_confirmed = false;
    wheel_disarm(&s->pauses, &w->next_syn);
    list_remove(&w->waiting);
    if (phase != PHASE_IDLE)
        list_push(&s->waiting, &w->waiting);
}

/* A silent instance is probed anyway. */
static bool is_up(const struct instance *i)
{
    return instance_grade(i) == GRADE_UP && !i->is_silent;
}

static bool is_kept_on_other_node(const struct instance *i)
{
    return i->remote_owner != NULL && !keeper_host_is_remote(spec_keeper_host(i->spec));
}

/* Starts the first probe if it is needed, which it is only on a node that may later have a reason for a burst. */
static void consider_first_probe(struct suspicions *s, struct port_watch *w)
{
    bool is_untried = !w->has_answered && !w->was_probed;
    if (w->phase != PHASE_IDLE || !is_untried || !is_up(w->instance))
        return;
    if (!wheel_is_armed(&w->client->late) && !is_kept_on_other_node(w->instance))
        return;
    w->was_probed = true;
    enter(s, w, PHASE_FIRST_PROBE);
}

static void consider_burst(struct suspicions *s, struct port_watch *w)
{
    if (w->phase == PHASE_IDLE && w->has_answered && is_up(w->instance))
        enter(s, w, PHASE_BURST);
}

static void consider_suspicion(struct suspicions *s, struct port_watch *w)
{
    if (w->n_missed < phases[PHASE_BURST].n_syns || !w->is_confirmed)
        return;
    w->has_answered = w->was_probed = false; /* If the host is alive, a new firewall rule may be the cause. */
    enter(s, w, PHASE_SUSPECTED);
    notify(s, w, SUSPICION_RAISE);
}

static void note_alive(struct suspicions *s, struct port_watch *w)
{
    if (w->phase == PHASE_SUSPECTED)
        notify(s, w, SUSPICION_CLEAR);
    enter(s, w, PHASE_IDLE);
}

/* ── registry changes ── */

uint64_t suspicions_client_key(const struct suspicions *s, const char *keeper, const char *holder)
{
    return hash_text(keeper, hash_text(cstr_or_empty(holder), s->seed));
}

static struct kept_client *client_find(const struct suspicions *s, uint64_t hash)
{
    return map_entry(map_first(&s->clients, hash), offsetof(struct kept_client, node));
}

/* Returns the client, which is created if necessary, or NULL if out of memory. */
static struct kept_client *client_get(struct suspicions *s, uint64_t hash, const char *token)
{
    struct kept_client *client = client_find(s, hash);
    if (client != NULL)
        return client;
    client = malloc(sizeof(*client));
    if (client == NULL)
        return NULL;
    client->account = budget_get(&s->budget, token);
    if (client->account == NULL) {
        free(client);
        return NULL;
    }
    list_init(&client->watches);
    wheel_entry_init(&client->late);
    map_insert(&s->clients, &client->node, hash);
    return client;
}

static void stop_awaiting_heartbeats(struct suspicions *s, struct kept_client *client)
{
    if (wheel_is_armed(&client->late))
        budget_charge(client->account, BUDGET_ADAPTIVE, HEARTBEAT_COST, 0);
    wheel_disarm(&s->heartbeats, &client->late);
}

static void watch_free(struct suspicions *s, struct port_watch *w)
{
    struct kept_client *client = w->client;
    enter(s, w, PHASE_IDLE);
    list_remove(&w->notice);
    list_remove(&w->in_client);
    map_remove(&s->watches, &w->node);
    free(w);
    if (!list_is_empty(&client->watches))
        return;
    stop_awaiting_heartbeats(s, client);
    budget_put(client->account);
    map_remove(&s->clients, &client->node);
    free(client);
}

/* Returns the watch for the instance's current client and endpoint, or NULL if out of memory. Frees any other. */
static struct port_watch *watch_get(struct suspicions *s, const struct instance *i)
{
    char address[ADDRESS_TEXT_MAX];
    const struct instance_spec *d = i->spec;
    uint64_t client =
        suspicions_client_key(s, attribute_text(d, ATTRIBUTE_KEEPER), attribute_text(d, ATTRIBUTE_HOLDER));
    uint64_t endpoint = hash_text(spec_target(d, NULL, address), d->port);
    struct port_watch *w = watch_of(s, i);
    if (w != NULL && w->client->node.hash == client && w->endpoint == endpoint)
        return w;
    if (w != NULL)
        watch_free(s, w);
    w = malloc(sizeof(*w));
    if (w == NULL)
        return NULL;
    *w = (struct port_watch){.client = client_get(s, client, spec_token(d)), .instance = i, .endpoint = endpoint};
    if (w->client == NULL) {
        free(w);
        return NULL;
    }
    list_init(&w->waiting);
    list_init(&w->notice);
    wheel_entry_init(&w->next_syn);
    list_push(&w->client->watches, &w->in_client);
    map_insert(&s->watches, &w->node, number_hash(s, (uintptr_t)i));
    return w;
}

/* A client that has chosen a longer RENEW_TIMEOUT than the default, or none, wants late renewals to be tolerated. */
static bool needs_watch(const struct instance_spec *d)
{
    if (d == NULL || !spec_has_keeper(d) || !spec_may_accept_tcp(d))
        return false;
    uint32_t timeout_s = attribute_number(d, ATTRIBUTE_RENEW_TIMEOUT);
    return timeout_s != 0 && timeout_s <= RENEW_TIMEOUT_MAX_S;
}

void suspicions_change(struct suspicions *s, const struct registry_change *change)
{
    const struct instance *i = change->instance;
    if (i == NULL)
        return;
    if (!needs_watch(i->spec)) {
        struct port_watch *old = watch_of(s, i);
        if (old != NULL)
            watch_free(s, old);
        return;
    }
    struct port_watch *w = watch_get(s, i);
    if (w == NULL)
        return;
    if (!instance_is_healthy(i) || i->is_silent) { /* Other evidence has taken over. */
        w->was_probed = false;
        enter(s, w, PHASE_IDLE);
    }
    consider_first_probe(s, w);
}

/* ── heartbeats ── */

static void note_return(struct suspicions *s, struct kept_client *client)
{
    LIST_FOR_EACH (struct port_watch, w, &client->watches, in_client) {
        if (w->phase != PHASE_FIRST_PROBE)
            note_alive(s, w);
        consider_first_probe(s, w);
    }
}

uint32_t suspicions_heartbeat(struct suspicions *s, uint64_t client_key, uint64_t now_ms)
{
    struct kept_client *client = client_find(s, client_key);
    if (client == NULL)
        return UNUSED_HEARTBEAT_MS;
    bool was_on_time = wheel_is_armed(&client->late);
    if (!was_on_time)
        budget_charge(client->account, BUDGET_ADAPTIVE, 0, HEARTBEAT_COST);
    uint64_t due_ms = now_ms + MAX(HEARTBEAT_MS, budget_min_interval_ms(client->account) / HEARTBEAT_SPEEDUP);
    due_ms = (due_ms + HEARTBEAT_BATCH_MS / 2) / HEARTBEAT_BATCH_MS * HEARTBEAT_BATCH_MS;
    wheel_arm(&s->heartbeats, &client->late, due_ms + LATE_MS);
    if (!was_on_time)
        note_return(s, client);
    return (uint32_t)(due_ms - now_ms);
}

void suspicions_disconnected(struct suspicions *s, uint64_t client_key)
{
    struct kept_client *client = client_find(s, client_key);
    if (client != NULL)
        stop_awaiting_heartbeats(s, client);
}

static void handle_late_heartbeats(struct suspicions *s, uint64_t now_ms)
{
    for (struct wheel_entry *timer; (timer = wheel_pop(&s->heartbeats, now_ms)) != NULL;) {
        struct kept_client *client = CONTAINER_OF(timer, struct kept_client, late);
        if (now_ms > timer->deadline_ms + LATE_MS) { /* This node has stalled, and may not have read it yet. */
            wheel_arm(&s->heartbeats, timer, now_ms + LATE_MS);
            continue;
        }
        budget_charge(client->account, BUDGET_ADAPTIVE, HEARTBEAT_COST, 0);
        LIST_FOR_EACH (struct port_watch, w, &client->watches, in_client)
            consider_burst(s, w);
    }
}

void suspicions_owner_failed(struct suspicions *s, const struct instance *i, uint64_t failure)
{
    struct port_watch *w = watch_of(s, i);
    if (w == NULL || w->owner_failure == failure || !is_kept_on_other_node(i))
        return;
    w->owner_failure = failure;
    consider_burst(s, w);
}

bool suspicions_include(const struct suspicions *s, const struct instance *i)
{
    const struct port_watch *w = watch_of(s, i);
    return w != NULL && w->phase == PHASE_SUSPECTED;
}

/* ── probes ── */

/* Counts the watch's next SYN, and fills `job` to send it. Returns false if out of memory, which ends the phase. */
static bool start_syn(struct suspicions *s, struct port_watch *w, uint64_t now_ms, struct probe_job *job)
{
    const struct instance *i = w->instance;
    struct syn *syn = malloc(sizeof(*syn));
    if (syn == NULL) {
        enter(s, w, PHASE_IDLE);
        return false;
    }
    *syn = (struct syn){.probe = ++s->last_probe, .key = w->node.hash, .spec = spec_ref(i->spec)};
    strcpy(syn->service, i->service->name);
    map_insert(&s->syns, &syn->node, number_hash(s, syn->probe));
    list_remove(&w->waiting);
    w->n_sent++;
    if (w->n_sent < phases[w->phase].n_syns)
        wheel_arm(&s->pauses, &w->next_syn, now_ms + phases[w->phase].gap_ms);
    *job = (struct probe_job){.probe = syn->probe,
                              .check_spec = s->port_probe,
                              .spec = syn->spec,
                              .service = syn->service,
                              .id = syn->spec->id,
                              .instance = i};
    return true;
}

bool suspicions_next_task(struct suspicions *s, uint64_t now_ms, struct suspicion_task *out)
{
    if (!list_is_empty(&s->notices)) {
        struct port_watch *w = CONTAINER_OF(s->notices.next, struct port_watch, notice);
        list_remove(&w->notice);
        *out = (struct suspicion_task){.action = w->action, .job.instance = w->instance, .key = w->node.hash};
        return true;
    }
    handle_late_heartbeats(s, now_ms);
    for (struct wheel_entry *timer; (timer = wheel_pop(&s->pauses, now_ms)) != NULL;)
        list_push(&s->waiting, &CONTAINER_OF(timer, struct port_watch, next_syn)->waiting);
    if (list_is_empty(&s->waiting))
        return false;
    if (!group_admit(&s->bucket_empty_us, SYN_GAP_US, SYN_BURST, now_ms * 1000)) {
        s->resume_ms = now_ms + WHEEL_TICK_MS;
        return false;
    }
    out->action = SUSPICION_PROBE;
    return start_syn(s, CONTAINER_OF(s->waiting.next, struct port_watch, waiting), now_ms, &out->job);
}

uint64_t suspicions_next_ms(const struct suspicions *s)
{
    if (!list_is_empty(&s->notices))
        return 0;
    if (!list_is_empty(&s->waiting))
        return s->resume_ms;
    return MIN(wheel_next_ms(&s->heartbeats), wheel_next_ms(&s->pauses));
}

static void note_miss(struct suspicions *s, struct port_watch *w)
{
    w->n_missed = MIN(w->n_missed + 1, w->n_sent); /* The SYN may belong to the previous phase. */
    if (w->phase != PHASE_BURST) {
        if (w->n_missed == phases[w->phase].n_syns)
            enter(s, w, PHASE_IDLE);
    } else if (w->n_missed == 1) { /* The peers probe while the burst goes on. */
        notify(s, w, SUSPICION_ASK_PEERS);
    } else {
        consider_suspicion(s, w);
    }
}

void suspicions_probe_done(struct suspicions *s, uint64_t probe, const struct probe_result *result)
{
    struct syn *syn = map_entry(map_first(&s->syns, number_hash(s, probe)), offsetof(struct syn, node));
    must(syn != NULL);
    struct port_watch *w = watch_find(s, syn->key);
    map_remove(&s->syns, &syn->node);
    syn_free(syn);
    if (w == NULL || w->phase == PHASE_IDLE)
        return;
    if (probe_has_reached_host(result)) {
        w->has_answered = true;
        note_alive(s, w);
    } else if (result->kind == FAILURE_TIMEOUT) {
        note_miss(s, w);
    } else { /* This node cannot probe, or may not. */
        enter(s, w, PHASE_IDLE);
    }
}

void suspicions_confirm(struct suspicions *s, uint64_t key, bool has_answered)
{
    struct port_watch *w = watch_find(s, key);
    if (w == NULL || w->phase < PHASE_BURST)
        return;
    if (has_answered) {
        note_alive(s, w);
    } else if (w->phase == PHASE_BURST) {
        w->is_confirmed = true;
        consider_suspicion(s, w);
    }
}
