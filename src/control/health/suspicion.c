/* Detects a dead host by probing its addresses when the client that registered its instances misses a heartbeat.
 *
 * The instances of one client at one address die together, so they share a `struct address_watch`, on every node. It
 * passes through these phases:
 *
 *             is up                 late heartbeat          no answer
 *     idle ◄────────► first probe   idle ◄────────► burst ───────────► suspected ──► idle
 *
 * The SYNs of all watches share one rate limit, for which tokens take turns, as do the hosts of a token. */
#include "control/health/suspicion.h"

#include <stdlib.h>
#include <string.h>

#include "base/backoff.h"
#include "base/bucket.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/xalloc.h"

#define HEARTBEAT_MS        500
#define HEARTBEAT_MAX_MS    2000 /* Whatever the budget says. A client renews nearly as often anyway. */
#define UNUSED_HEARTBEAT_MS 5000 /* For a client that has no watch. */
#define LATE_MS             300  /* Allows for one retransmission of a heartbeat. */
/* Heartbeats have a budget of their own, which counts them as adaptive checks on a faster clock. This cost makes it
 * 250 heartbeats a second. */
#define HEARTBEAT_COST      12
#define HEARTBEAT_SPEEDUP   (CHECK_ADAPTIVE_INTERVAL_MS / HEARTBEAT_MS)
#define RENEW_TIMEOUT_MAX_S RENEW_TIMEOUT_DEFAULT_S
#define SYN_GAP_US          500 /* On average, between any two SYNs, */
#define SYN_BURST           64  /* after this many at once. */
/* The ports of an address that take turns in a burst. A single one may drop SYNs because its backlog is full. */
#define PROVEN_MAX 3
/* The pause between rounds of first probes at an address that answers none. It doubles each time. */
#define RETRY_MIN_MS 60000
#define RETRY_MAX_MS (16 * 60000)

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

struct client_watch {
    struct list link; /* In suspicions.clients. */
    struct host_client *record;
    struct list watches;
    struct wheel_entry late; /* Armed while its heartbeats are on time. */
    struct budget_account *account;
    struct fair_share *share; /* Of suspicions.waiting. */
};

struct address_watch {
    struct map_node node; /* The hash, of the client and the address, is the watch's key. */
    struct list in_client;
    struct list waiting; /* In its client's share while a SYN is due. */
    struct wheel_entry next_syn;
    struct client_watch *client;
    struct list untried; /* The usable ports that have had no first probe. */
    struct list proven;  /* Those that have answered it. During a suspicion, the untried ones are here too. */
    struct list others;  /* Those that have not, and the unusable ones. */
    enum phase phase;
    uint64_t last_old_probe;  /* Probes up to this one belong to earlier phases. */
    uint8_t n_sent, n_missed; /* SYNs of this phase. */
    uint8_t n_failed;         /* Ports that have not answered in this round of first probes. */
    uint64_t retry_ms;        /* The latest pause between such rounds, or 0. */
    bool is_confirmed;        /* A peer has had no answer either, in this burst. */
};

struct port_watch {
    struct list link;
    struct list notice; /* In suspicions.notices while `action` is due. */
    struct address_watch *address;
    const struct instance *instance;
    enum suspicion_action action;
    uint16_t number;
    bool is_usable; /* The instance is healthy and not silent. Otherwise other evidence has taken over. */
    bool is_suspected;
};

/* A running probe. It holds what the prober reads, because the instance may be removed meanwhile. */
struct syn {
    struct map_node node;
    uint64_t probe, key;
    struct instance_spec *spec;
    char service[SERVICE_NAME_MAX + 1];
};

struct suspicions {
    struct map watches, syns;
    struct wheel heartbeats, pauses; /* Of client_watch.late and address_watch.next_syn. */
    struct list clients, notices;
    struct fair_queue waiting;
    bool probes_unheard; /* Clients whose heartbeats this node does not get have first probes too. */
    struct probe_budget budget;
    struct check_spec *port_probe;
    uint64_t seed, last_probe;
    uint64_t now_ms;          /* As of the latest suspicions_next_task. */
    uint64_t bucket_empty_us; /* Of the rate limit. */
    uint64_t resume_ms;       /* When that limit allows the next SYN. */
};

struct suspicions *suspicions_new(uint64_t seed, bool is_clustered)
{
    struct suspicions *s = xcalloc(1, sizeof(*s));
    s->seed = seed;
    wheel_init(&s->heartbeats, 0);
    wheel_init(&s->pauses, 0);
    s->probes_unheard = is_clustered;
    fair_init(&s->waiting, 0, seed);
    list_init(&s->clients);
    list_init(&s->notices);
    budget_init(&s->budget);
    must(check_spec_new(PORT_PROBE, &s->port_probe, NULL) == 0);
    s->port_probe->timeout_ms = SUSPICION_SYN_MS;
    return s;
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
    MAP_FOR_EACH_SAFE (struct address_watch, w, &s->watches, node) {
        list_splice(&w->others, &w->proven);
        list_splice(&w->others, &w->untried);
        LIST_FOR_EACH_SAFE (struct port_watch, port, &w->others, link)
            free(port);
        free(w);
    }
    LIST_FOR_EACH_SAFE (struct client_watch, client, &s->clients, link)
        free(client);

    map_fini(&s->syns);
    map_fini(&s->watches);
    fair_fini(&s->waiting);
    budget_fini(&s->budget);
    free(s->port_probe);
    free(s);
}

/* ── phases ── */

static uint64_t number_hash(const struct suspicions *s, uint64_t number)
{
    return hash_bytes(&number, sizeof(number), s->seed);
}

static struct address_watch *watch_find(const struct suspicions *s, uint64_t key)
{
    return map_entry(map_first(&s->watches, key), offsetof(struct address_watch, node));
}

/* Returns the port for the next SYN of the watch's phase, or NULL. */
static struct port_watch *next_port(const struct address_watch *w)
{
    const struct list *ports = w->phase == PHASE_FIRST_PROBE ? &w->untried : &w->proven;
    return list_is_empty(ports) ? NULL : CONTAINER_OF(ports->next, struct port_watch, link);
}

static void notify(struct suspicions *s, struct port_watch *port, enum suspicion_action action)
{
    port->action = action;
    list_move(&s->notices, &port->notice);
}

static void set_suspected(struct suspicions *s, struct address_watch *w, bool is_suspected)
{
    LIST_FOR_EACH (struct port_watch, port, &w->proven, link) {
        port->is_suspected = is_suspected;
        notify(s, port, is_suspected ? SUSPICION_RAISE : SUSPICION_CLEAR);
    }
}

/* After a suspicion, the ports must answer again. If the host is alive, a new firewall rule may have been the cause. */
static void forget_answers(struct address_watch *w)
{
    LIST_FOR_EACH (struct port_watch, port, &w->proven, link)
        port->is_suspected = false;
    list_splice(&w->untried, &w->proven);
}

static void enter(struct suspicions *s, struct address_watch *w, enum phase phase)
{
    if (w->phase == PHASE_SUSPECTED)
        forget_answers(w);
    w->phase = phase;
    w->last_old_probe = s->last_probe;
    w->n_sent = w->n_missed = 0;
    w->is_confirmed = false;
    wheel_disarm(&s->pauses, &w->next_syn);
    fair_remove(w->client->share, &w->waiting);
    if (phase != PHASE_IDLE)
        fair_push(w->client->share, &w->waiting);
}

/* Starts the first probe of another port if it is needed, and if this node may have a use for the result. */
static void consider_first_probe(struct suspicions *s, struct address_watch *w)
{
    if (w->phase != PHASE_IDLE)
        return;
    unsigned n_proven = 0;
    LIST_FOR_EACH (const struct port_watch, port, &w->proven, link)
        n_proven++;
    bool is_needed = !list_is_empty(&w->untried) && n_proven + w->n_failed < PROVEN_MAX;
    if (is_needed && (s->probes_unheard || wheel_is_armed(&w->client->late))) {
        enter(s, w, PHASE_FIRST_PROBE);
    } else if (n_proven == 0 && w->n_failed > 0 && !wheel_is_armed(&w->next_syn)) {
        w->retry_ms = backoff_double(w->retry_ms, RETRY_MIN_MS, RETRY_MAX_MS);
        wheel_arm(&s->pauses, &w->next_syn, s->now_ms + w->retry_ms);
    }
}

static void retry_first_probes(struct suspicions *s, struct address_watch *w)
{
    LIST_FOR_EACH_SAFE (struct port_watch, port, &w->others, link)
        if (port->is_usable)
            list_move(&w->untried, &port->link);
    w->n_failed = 0;
    consider_first_probe(s, w);
}

static void end_phase(struct suspicions *s, struct address_watch *w)
{
    enter(s, w, PHASE_IDLE);
    consider_first_probe(s, w);
}

static void start_bursts(struct suspicions *s, struct client_watch *client)
{
    LIST_FOR_EACH (struct address_watch, w, &client->watches, in_client) {
        bool is_unconfirmed = w->phase == PHASE_BURST && w->n_missed == phases[PHASE_BURST].n_syns;
        if ((w->phase < PHASE_BURST || is_unconfirmed) && !list_is_empty(&w->proven))
            enter(s, w, PHASE_BURST);
    }
}

static void consider_suspicion(struct suspicions *s, struct address_watch *w)
{
    if (w->n_missed < phases[PHASE_BURST].n_syns || !w->is_confirmed)
        return;
    enter(s, w, PHASE_SUSPECTED);
    list_splice(&w->proven, &w->untried);
    set_suspected(s, w, true);
}

static void note_alive(struct suspicions *s, struct address_watch *w)
{
    if (w->phase == PHASE_SUSPECTED)
        set_suspected(s, w, false);
    end_phase(s, w);
}

/* ── registry changes ── */

static void stop_awaiting_heartbeats(struct suspicions *s, struct client_watch *client)
{
    if (wheel_is_armed(&client->late))
        budget_charge(client->account, BUDGET_ADAPTIVE, HEARTBEAT_COST, 0);
    wheel_disarm(&s->heartbeats, &client->late);
}

static void client_free(struct suspicions *s, struct client_watch *client)
{
    stop_awaiting_heartbeats(s, client);
    budget_put(client->account);
    fair_put(&s->waiting, client->share);
    list_remove(&client->link);
    client->record->watch = NULL;
    free(client);
}

/* Returns the watch of the instance's client, which is created if necessary. */
static struct client_watch *client_get(struct suspicions *s, const struct instance *i)
{
    struct host_client *record = instance_client(i);
    if (record->watch != NULL)
        return record->watch;
    struct client_watch *client = xmalloc(sizeof(*client));
    *client = (struct client_watch){.record = record,
                                    .account = budget_get(&s->budget, spec_token(i->spec)),
                                    .share = fair_get(&s->waiting, spec_token(i->spec), record->host->address)};
    list_init(&client->watches);
    wheel_entry_init(&client->late);
    list_push(&s->clients, &client->link);
    record->watch = client;
    return client;
}

static uint64_t watch_key(const struct instance *i)
{
    char address[ADDRESS_TEXT_MAX];
    return hash_text(spec_target(i->spec, NULL, address), instance_client(i)->node.hash);
}

/* Like client_get, for the instance's address. */
static struct address_watch *watch_get(struct suspicions *s, const struct instance *i)
{
    uint64_t key = watch_key(i);
    struct address_watch *w = watch_find(s, key);
    if (w != NULL)
        return w;
    w = xmalloc(sizeof(*w));
    *w = (struct address_watch){.client = client_get(s, i)};
    list_init(&w->waiting);
    list_init(&w->untried);
    list_init(&w->proven);
    list_init(&w->others);
    wheel_entry_init(&w->next_syn);
    list_push(&w->client->watches, &w->in_client);
    map_insert(&s->watches, &w->node, key);
    return w;
}

static void watch_free(struct suspicions *s, struct address_watch *w)
{
    enter(s, w, PHASE_IDLE);
    list_remove(&w->in_client);
    map_remove(&s->watches, &w->node);
    if (list_is_empty(&w->client->watches))
        client_free(s, w->client);
    free(w);
}

static struct port_watch *port_new(struct suspicions *s, const struct instance *i)
{
    struct port_watch *port = xmalloc(sizeof(*port));
    *port = (struct port_watch){.address = watch_get(s, i), .instance = i, .number = i->spec->port};
    list_init(&port->notice);
    list_push(&port->address->others, &port->link);
    return port;
}

static void set_usable(struct suspicions *s, struct port_watch *port, bool is_usable)
{
    if (port->is_usable == is_usable)
        return;
    struct address_watch *w = port->address;
    bool ends_first_probe = w->phase == PHASE_FIRST_PROBE && next_port(w) == port;
    if (is_usable)
        w->n_failed = 0;
    port->is_usable = is_usable;
    port->is_suspected = false;
    list_move(is_usable ? &w->untried : &w->others, &port->link);
    if (ends_first_probe || next_port(w) == NULL)
        enter(s, w, PHASE_IDLE);
    consider_first_probe(s, w);
}

static void port_free(struct suspicions *s, struct port_watch *port)
{
    struct address_watch *w = port->address;
    set_usable(s, port, false);
    list_remove(&port->notice);
    list_remove(&port->link);
    port->instance->kept->watch = NULL;
    free(port);
    if (list_is_empty(&w->untried) && list_is_empty(&w->proven) && list_is_empty(&w->others))
        watch_free(s, w);
}

/* A client that has chosen a longer RENEW_TIMEOUT than the default, or none, wants late renewals to be tolerated. */
static bool needs_watch(const struct instance_spec *d)
{
    if (!spec_may_accept_tcp(d))
        return false;
    uint32_t timeout_s = attribute_number(d, ATTRIBUTE_RENEW_TIMEOUT);
    return timeout_s != 0 && timeout_s <= RENEW_TIMEOUT_MAX_S;
}

void suspicions_change(struct suspicions *s, const struct registry_change *change)
{
    const struct instance *i = change->instance;
    if (i == NULL || i->kept == NULL)
        return;
    bool is_needed = instance_client(i) != NULL && needs_watch(i->spec);
    struct port_watch *old = i->kept->watch;
    if (old != NULL) {
        bool is_current = is_needed && old->number == i->spec->port && old->address->node.hash == watch_key(i);
        if (!is_current)
            port_free(s, old);
    }
    if (is_needed && i->kept->watch == NULL)
        i->kept->watch = port_new(s, i);
    if (i->kept->watch != NULL)
        set_usable(s, i->kept->watch, instance_is_healthy(i) && !i->is_silent);
}

/* ── heartbeats ── */

static void note_return(struct suspicions *s, struct client_watch *client)
{
    LIST_FOR_EACH (struct address_watch, w, &client->watches, in_client)
        if (w->phase != PHASE_FIRST_PROBE)
            note_alive(s, w);
}

uint32_t suspicions_heartbeat(struct suspicions *s, struct host_client *record, bool is_behind, uint64_t now_ms)
{
    struct client_watch *client = record != NULL ? record->watch : NULL;
    if (client == NULL)
        return UNUSED_HEARTBEAT_MS;
    record->host->has_shown_life = true;
    bool was_on_time = wheel_is_armed(&client->late);
    if (!was_on_time)
        budget_charge(client->account, BUDGET_ADAPTIVE, 0, HEARTBEAT_COST);
    uint32_t interval_ms = MIN(budget_min_interval_ms(client->account) / HEARTBEAT_SPEEDUP, HEARTBEAT_MAX_MS);
    uint64_t due_ms = now_ms + MAX(is_behind ? HEARTBEAT_MAX_MS : HEARTBEAT_MS, interval_ms);
    due_ms = (due_ms + HEARTBEAT_BATCH_MS / 2) / HEARTBEAT_BATCH_MS * HEARTBEAT_BATCH_MS;
    wheel_arm(&s->heartbeats, &client->late, due_ms + LATE_MS);
    if (!was_on_time)
        note_return(s, client);
    return (uint32_t)(due_ms - now_ms);
}

void suspicions_disconnected(struct suspicions *s, const struct host_client *client)
{
    if (client != NULL && client->watch != NULL)
        stop_awaiting_heartbeats(s, client->watch);
}

static void handle_late_heartbeats(struct suspicions *s, uint64_t now_ms)
{
    for (struct wheel_entry *timer; (timer = wheel_pop(&s->heartbeats, now_ms)) != NULL;) {
        struct client_watch *client = CONTAINER_OF(timer, struct client_watch, late);
        if (now_ms > timer->deadline_ms + LATE_MS) { /* This node has stalled, and may not have read it yet. */
            wheel_arm(&s->heartbeats, timer, now_ms + LATE_MS);
            continue;
        }
        budget_charge(client->account, BUDGET_ADAPTIVE, HEARTBEAT_COST, 0);
        start_bursts(s, client);
    }
}

void suspicions_node_failed(struct suspicions *s)
{
    LIST_FOR_EACH (struct client_watch, client, &s->clients, link)
        if (!wheel_is_armed(&client->late))
            start_bursts(s, client);
}

void suspicions_note_backlog(struct suspicions *s)
{
    if (s->probes_unheard)
        return;
    s->probes_unheard = true;
    MAP_FOR_EACH (struct address_watch, w, &s->watches, node)
        consider_first_probe(s, w);
}

bool suspicions_hear(const struct host_client *client)
{
    const struct client_watch *watch = client->watch;
    return watch != NULL && wheel_is_armed(&watch->late);
}

bool suspicions_include(const struct instance *i)
{
    const struct port_watch *port = i->kept != NULL ? i->kept->watch : NULL;
    return port != NULL && port->is_suspected;
}

/* ── probes ── */

/* Counts the watch's next SYN, and fills `job` to send it. */
static void start_syn(struct suspicions *s, struct address_watch *w, uint64_t now_ms, struct probe_job *job)
{
    struct port_watch *port = next_port(w);
    const struct instance *i = port->instance;
    struct syn *syn = xmalloc(sizeof(*syn));
    *syn = (struct syn){.probe = ++s->last_probe, .key = w->node.hash, .spec = spec_ref(i->spec)};
    strcpy(syn->service, i->service->name);
    map_insert(&s->syns, &syn->node, number_hash(s, syn->probe));
    if (w->phase != PHASE_FIRST_PROBE)
        list_move(&w->proven, &port->link);
    w->n_sent++;
    if (w->n_sent < phases[w->phase].n_syns)
        wheel_arm(&s->pauses, &w->next_syn, now_ms + phases[w->phase].gap_ms);
    *job = (struct probe_job){.probe = syn->probe,
                              .check_spec = s->port_probe,
                              .spec = syn->spec,
                              .service = syn->service,
                              .id = syn->spec->id,
                              .instance = i};
}

bool suspicions_next_task(struct suspicions *s, uint64_t now_ms, struct suspicion_task *out)
{
    if (!list_is_empty(&s->notices)) {
        struct port_watch *port = CONTAINER_OF(s->notices.next, struct port_watch, notice);
        list_remove(&port->notice);
        *out = (struct suspicion_task){
            .action = port->action, .job.instance = port->instance, .key = port->address->node.hash};
        return true;
    }

    s->now_ms = now_ms;
    handle_late_heartbeats(s, now_ms);
    for (struct wheel_entry *timer; (timer = wheel_pop(&s->pauses, now_ms)) != NULL;) {
        struct address_watch *w = CONTAINER_OF(timer, struct address_watch, next_syn);
        if (w->phase == PHASE_IDLE)
            retry_first_probes(s, w);
        else
            fair_push(w->client->share, &w->waiting);
    }

    if (fair_is_empty(&s->waiting))
        return false;
    if (!bucket_admit(&s->bucket_empty_us, SYN_GAP_US, SYN_BURST, now_ms * 1000)) {
        s->resume_ms = now_ms + WHEEL_TICK_MS;
        return false;
    }

    out->action = SUSPICION_PROBE;
    start_syn(s, CONTAINER_OF(fair_pop(&s->waiting), struct address_watch, waiting), now_ms, &out->job);
    return true;
}

uint64_t suspicions_next_ms(const struct suspicions *s)
{
    if (!list_is_empty(&s->notices))
        return 0;
    if (!fair_is_empty(&s->waiting))
        return s->resume_ms;
    return MIN(wheel_next_ms(&s->heartbeats), wheel_next_ms(&s->pauses));
}

static void give_up(struct suspicions *s, struct address_watch *w)
{
    if (w->phase == PHASE_FIRST_PROBE) {
        list_move(&w->others, &next_port(w)->link);
        w->n_failed++;
    }
    end_phase(s, w);
}

static void note_miss(struct suspicions *s, struct address_watch *w)
{
    w->n_missed++;
    bool is_last = w->n_missed == phases[w->phase].n_syns;
    if (w->phase != PHASE_BURST) {
        if (is_last) {
            w->client->record->host->has_missed_probe = true;
            give_up(s, w);
        }
    } else if (w->is_confirmed) {
        consider_suspicion(s, w);
    } else if (w->n_missed == 1 || is_last) { /* The peers probe while the burst goes on, unless they are too busy. */
        notify(s, next_port(w), SUSPICION_ASK_PEERS);
    }
}

void suspicions_probe_done(struct suspicions *s, uint64_t probe, const struct probe_result *result)
{
    struct syn *syn = map_entry(map_first(&s->syns, number_hash(s, probe)), offsetof(struct syn, node));
    must(syn != NULL);
    struct address_watch *w = watch_find(s, syn->key);
    map_remove(&s->syns, &syn->node);
    syn_free(syn);
    if (w == NULL || w->phase == PHASE_IDLE || probe <= w->last_old_probe)
        return;

    if (probe_has_reached_host(result)) {
        if (w->phase == PHASE_FIRST_PROBE)
            list_move(&w->proven, &next_port(w)->link);
        w->retry_ms = 0;
        w->client->record->host->has_shown_life = true;
        note_alive(s, w);
    } else if (result->kind == FAILURE_TIMEOUT) {
        note_miss(s, w);
    } else { /* This node cannot probe, or may not. */
        give_up(s, w);
    }
}

void suspicions_confirm(struct suspicions *s, uint64_t key, bool has_answered)
{
    struct address_watch *w = watch_find(s, key);
    if (w == NULL || w->phase < PHASE_BURST)
        return;
    if (has_answered) {
        note_alive(s, w);
    } else if (w->phase == PHASE_BURST) {
        w->is_confirmed = true;
        consider_suspicion(s, w);
    }
}
