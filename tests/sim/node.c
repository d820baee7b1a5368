/* Assembles a node as the daemon assembles its server, with the etcd model and simulated messages instead of sockets;
 * see node.h. */
#include "tests/sim/node.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "nameserver/answer/db/db.h"
#include "base/must.h"
#include "tests/lib/c/sample_result.h"

#define BOOT_MS          UINT64_C(5000000)
#define ITERATION_MAX_US 1000    /* Maximum duration of an event loop iteration. */
#define RESTART_US       1000000 /* Delay before the simulated supervisor restarts a process that has exited. */
#define SLEEP_US         900000
#define HISTORY          100
#define PROBES_MAX       100

uint64_t node_boot_ms(const struct node *n)
{
    int64_t us = (int64_t)n->all->time->now_us;
    return BOOT_MS * (n->index + 1) + (uint64_t)(us + us / 1000000 * n->drift_ppm) / 1000;
}

/* ── core callbacks ── */

static void on_reply(void *arg, const struct effect *reply)
{
    struct node *n = arg;
    if (!node_peers_reply(n, reply))
        n->all->callbacks.reply(n->all->callbacks.arg, n, reply);
}

struct simulated_probe {
    struct vtimer timer;
    struct list link;
    uint64_t id;
    struct probe_result result;
};

static void free_probe(struct simulated_probe *p)
{
    vtimer_disarm(&p->timer);
    list_remove(&p->link);
    free(p);
}

static void on_probe_done(struct vtimer *t)
{
    struct simulated_probe *p = CONTAINER_OF(t, struct simulated_probe, timer);
    struct node *n = CONTAINER_OF(t->host, struct node, host);
    core_probe_done(n->core, p->id, &p->result, &n->time);
    free_probe(p);
}

/* Asks the test for the result of a probe, and returns its duration in ms. */
static uint32_t answer_probe(const struct node *n, const struct probe_job *job, struct probe_result *out)
{
    const struct node_callbacks *callbacks = &n->all->callbacks;
    if (callbacks->probe_in_detail != NULL)
        return callbacks->probe_in_detail(callbacks->arg, job, out);
    const char *failure = callbacks->probe(callbacks->arg, n, job);
    *out = sample_result(failure != NULL ? CHECK_CRITICAL : CHECK_PASSING, failure);
    bool is_slow = failure != NULL && strcmp(failure, PROBE_TIMEOUT) == 0;
    if (!is_slow)
        return 1;
    return job->connect_timeout_ms != 0 ? job->connect_timeout_ms : job->check_spec->timeout_ms;
}

static void on_probe(void *arg, const struct probe_job *job)
{
    struct node *n = arg;
    if (n->all->callbacks.probe == NULL && n->all->callbacks.probe_in_detail == NULL) {
        core_probe_done(n->core, job->probe, &(struct probe_result){.summary = ""}, &n->time);
        return;
    }
    struct simulated_probe *p = calloc(1, sizeof(*p));
    must(p != NULL);
    p->id = job->probe;
    uint32_t duration_ms = answer_probe(n, job, &p->result);
    list_push(&n->probes, &p->link);
    vtimer_init(&p->timer, n->all->time, &n->host, on_probe_done);
    vtimer_arm(&p->timer, duration_ms * UINT64_C(1000));
}

static void on_changed(void *arg)
{
    (void)arg;
}

static void on_change(void *arg, const struct registry_change *change)
{
    struct node *n = arg;
    n->all->callbacks.change(n->all->callbacks.arg, n, change);
}

static bool is_stalled(void *arg)
{
    const struct node *n = arg;
    return n->cluster != NULL && cluster_is_stalled(n->cluster, node_boot_ms(n));
}

static void on_log(void *arg, int level, const char *event, const char *subject, const char *reason)
{
    struct node *n = arg;
    (void)level;
    n->all->callbacks.log(n->all->callbacks.arg, n, event, subject, reason);
}

/* ── event loop ── */

/* Schedules another event loop iteration as soon as possible. May be called during an iteration. */
static void request_wakeup(void *arg)
{
    struct node *n = arg;
    n->is_wake_pending = true;
    if (!n->is_in_iteration)
        vtimer_arm(&n->wake, 0);
}

static void read_clocks(struct node *n)
{
    n->time.mono_ms = node_boot_ms(n);
    n->time.now_ms = lease_clock_advance(&n->clock, n->time.mono_ms);
    n->time.wall_us = NODE_WALL_US + n->all->time->now_us;
}

static void begin_cluster_iteration(struct node *n)
{
    cluster_begin(n->cluster, n->time.mono_ms, n->time.wall_us);
    if (cluster_is_superseded(n->cluster))
        vtimer_arm(&n->exit_timer, 0); /* A newer process has taken the node name; exit, as the daemon does. */
    core_begin(n->core, &n->time);
    n->is_in_overlay = true;
    cluster_run_checks(n->cluster, n->core, &n->time);
    n->is_in_overlay = false;
}

static void begin_iteration(struct vhost *h)
{
    struct node *n = CONTAINER_OF(h, struct node, host);
    if (n->is_in_iteration || !n->is_up)
        return;
    n->is_in_iteration = true;
    n->is_wake_pending = false;
    n->n_iterations++;
    read_clocks(n);
    if (n->cluster != NULL)
        begin_cluster_iteration(n);
    else
        core_begin(n->core, &n->time);
    vtimer_arm(&n->end, rng_below(&n->all->rng, ITERATION_MAX_US));
    if (n->is_stop_pending)
        vhost_stop(h);
    n->is_stop_pending = false;
}

static void on_wake(struct vtimer *t)
{
    (void)t; /* Nothing to do: firing this timer has already called begin_iteration. */
}

static uint64_t ms_until(uint64_t next_ms, uint64_t now_ms)
{
    return next_ms > now_ms ? next_ms - now_ms : 0;
}

static void end_iteration(struct vtimer *t)
{
    struct node *n = CONTAINER_OF(t, struct node, end);
    core_tick(n->core, &n->time);
    if (n->all->callbacks.ticked != NULL)
        n->all->callbacks.ticked(n->all->callbacks.arg, n);
    n->is_in_iteration = false;
    uint64_t wait_ms = ms_until(core_next_ms(n->core), n->time.now_ms);
    if (n->cluster != NULL)
        wait_ms = clock_earlier(wait_ms, ms_until(cluster_next_ms(n->cluster), n->time.mono_ms));
    if (n->is_wake_pending)
        wait_ms = 0;
    vtimer_arm(&n->wake, wait_ms < SLEEP_US / 1000 ? wait_ms * 1000 + 10 : SLEEP_US);
}

void node_submit(struct node *n, const struct event *ev)
{
    must(n->is_up && n->is_in_iteration);
    if (n->all->callbacks.request != NULL)
        n->all->callbacks.request(n->all->callbacks.arg, n, ev);
    core_event(n->core, ev, &n->time);
}

/* ── process lifecycle ── */

static void configure(struct publisher *p, uint64_t now_ms)
{
    struct publish_domain domain = {0};
    int rc = dns_name_parse("service.local", &domain.apex, NULL);
    must(rc == 0);
    dns_name_fold_exact(&domain.apex);
    const struct publish_options o = {.domains = &domain,
                                      .n_domains = 1,
                                      .negative_ttl_s = 5,
                                      .ttl_min_s = 1,
                                      .ttl_s = 5,
                                      .answer = {.version = "", .server_id = ""}};
    publish_configure(p, &o, now_ms);
}

static void make_core(struct node *n, struct store *store, uint64_t first_revision)
{
    static const struct service_policy policy = {.ttl_s = 5, .max_answers = 8};
    const struct core_callbacks callbacks = {
        .arg = n, .probe = on_probe, .changed = on_changed, .change = on_change, .is_stalled = is_stalled};
    uint64_t seed = rng_u64(&n->all->rng), now_ms = n->clock.now_ms;
    n->registry = registry_new(&n->all->registry, &policy, first_revision, seed, now_ms);
    n->answer_db = answer_db_new(1, seed);
    n->publisher = publisher_new(n->answer_db, n->registry);
    configure(n->publisher, now_ms);
    n->health = health_new(PROBES_MAX, seed, now_ms);
    n->changelog = changelog_new(HISTORY, first_revision);
    const struct core_deps deps = {
        .registry = n->registry,
        .publisher = n->publisher,
        .health = n->health,
        .changelog = n->changelog,
        .store_vtable = store->vtable,
        .store = store,
        .first_revision = first_revision,
    };
    n->core = core_new(&deps, &callbacks);
    core_add_reply_handler(n->core, on_reply, n);
}

static void on_slack_changed(void *arg, uint32_t slack_ms)
{
    struct node *n = arg;
    if (n->all->disabled_rule != DISABLE_SLACK && n->all->disabled_rule != DISABLE_ANNOUNCEMENT)
        registry_set_lease_slack(n->registry, slack_ms);
}

/* Returns the common options, with random timing if the nodes differ in it. */
static struct cluster_options choose_options(struct nodes *all)
{
    struct cluster_options o = all->options;
    if (!all->has_mixed_timing)
        return o;
    if (rng_chance(&all->rng, 600))
        o.max_staleness_ms = 400 + 100 * rng_below(&all->rng, 4);
    if (rng_chance(&all->rng, 500))
        o.session_ms = 2000;
    return o;
}

void node_change_timing(struct node *n)
{
    const struct cluster_options o = choose_options(n->all);
    cluster_set_timing(n->cluster, &o);
}

static void start_in_cluster(struct node *n)
{
    struct cluster_options o = choose_options(n->all);
    n->etcd = etcd_model_connect(n->all->etcd, &n->host);
    n->peers = (struct node_peers){{&node_peers_vtable}, n};
    o.node = n->name;
    o.address = n->address;
    struct rng process = {.state = rng_u64(&n->all->rng)};
    o.token_bits[0] = rng_u64(&process);
    o.token_bits[1] = rng_u64(&process);
    o.seed = process.state;
    const struct cluster_deps deps = {.etcd = n->etcd,
                                      .peers = &n->peers.peers,
                                      .wake = request_wakeup,
                                      .wake_arg = n,
                                      .log = n->all->callbacks.log != NULL ? on_log : NULL,
                                      .log_arg = n,
                                      .slack_changed = on_slack_changed,
                                      .slack_arg = n};
    int rc = cluster_new(&o, &deps, &n->cluster, NULL);
    must(rc == 0);
    node_store_init(n);
    make_core(n, (struct store *)(void *)&n->store, 0);
    if (n->all->disabled_rule != DISABLE_SLACK)
        registry_set_lease_slack(n->registry, o.max_staleness_ms);
}

static void start_standalone(struct node *n)
{
    int rc = store_memory.open(NULL, request_wakeup, n, &n->memory_store, NULL);
    must(rc == 0);
    read_clocks(n);
    make_core(n, n->memory_store, n->time.wall_us); /* The time keeps revisions increasing across restarts. */
}

void node_start(struct node *n)
{
    must(!n->is_up);
    n->is_up = true;
    n->is_leaving = false;
    n->synced_us = 0;
    n->process_id = ++n->all->n_processes;
    lease_clock_init(&n->clock, node_boot_ms(n));
    if (n->all->etcd != NULL)
        start_in_cluster(n);
    else
        start_standalone(n);
    if (n->all->callbacks.started != NULL)
        n->all->callbacks.started(n->all->callbacks.arg, n);
    vtimer_arm(&n->wake, 0);
}

/* Moves a running process, if any, to the head of the list of processes that share a node name. */
static void move_running_to_front(struct node **first)
{
    struct node **at = first;
    while (*at != NULL && !(*at)->is_up)
        at = &(*at)->previous;
    struct node *n = *at;
    if (n == NULL || n == *first)
        return;
    *at = n->previous;
    n->previous = *first;
    *first = n;
}

void node_kill(struct node *n)
{
    must(n->is_up);
    if (n->all->callbacks.exiting != NULL)
        n->all->callbacks.exiting(n->all->callbacks.arg, n);
    n->is_up = n->is_in_iteration = n->is_stop_pending = false;
    vtimer_disarm(&n->wake);
    vtimer_disarm(&n->end);
    vtimer_disarm(&n->exit_timer);
    if (n->etcd != NULL)
        etcd_model_shutdown(n->etcd);
    node_peers_abort(n);
    LIST_FOR_EACH_SAFE (struct simulated_probe, p, &n->probes, link)
        free_probe(p);
    cluster_stop_checks(n->cluster);
    vhost_resume(&n->host);
    core_free(n->core);
    changelog_free(n->changelog);
    health_free(n->health);
    publisher_free(n->publisher);
    answer_db_free(n->answer_db);
    registry_free(n->registry);
    cluster_free(n->cluster);
    store_memory.close(n->memory_store);
    if (n->etcd != NULL)
        etcd_model_disconnect(n->etcd);
    vtimer_disarm(&n->wake); /* Callbacks during the teardown may have rearmed the timer. */
    move_running_to_front(&n->all->node[n->index]);
}

void node_stop(struct node *n)
{
    n->is_stop_pending = rng_chance(&n->all->rng, 500);
    if (!n->is_stop_pending)
        vhost_stop(&n->host);
}

/* Simulates SIGCONT. A process that was stopped in mid-iteration may handle the events queued since then in that same
 * iteration, with outdated clock readings. */
void node_resume(struct node *n)
{
    n->is_stop_pending = false;
    vhost_resume(&n->host);
    if (n->is_in_iteration && rng_chance(&n->all->rng, 500))
        vtimer_arm(&n->end, 0);
}

static void on_left(void *arg)
{
    struct node *n = arg;
    vtimer_arm(&n->exit_timer, 0);
}

static void on_exit_timer(struct vtimer *t)
{
    struct node *n = CONTAINER_OF(t, struct node, exit_timer);
    bool is_leaving = n->is_leaving;
    node_kill(n);
    if (!is_leaving)
        vtimer_arm(&n->restart_timer, RESTART_US);
}

static void on_restart_timer(struct vtimer *t)
{
    struct node *n = CONTAINER_OF(t, struct node, restart_timer);
    if (!n->all->node[n->index]->is_up)
        node_start(n->all->node[n->index]);
}

void node_leave(struct node *n)
{
    n->is_leaving = true;
    cluster_leave(n->cluster, on_left, n);
}

static struct node *create_node(struct nodes *all, unsigned i)
{
    struct node *n = calloc(1, sizeof(*n));
    must(n != NULL);
    n->all = all;
    n->index = i;
    snprintf(n->name, sizeof(n->name), "%c", 'a' + (int)i);
    snprintf(n->address, sizeof(n->address), "10.9.0.%u:5380", i + 1);
    list_init(&n->probes);
    vhost_init(&n->host);
    n->host.on_wake = begin_iteration;
    vtimer_init(&n->wake, all->time, &n->host, on_wake);
    vtimer_init(&n->end, all->time, &n->host, end_iteration);
    vtimer_init(&n->exit_timer, all->time, NULL, on_exit_timer);
    vtimer_init(&n->restart_timer, all->time, NULL, on_restart_timer);
    n->previous = all->node[i];
    all->node[i] = n;
    return n;
}

struct node *node_replace(struct node *former)
{
    /* `former` may not be the newest process with this node name. */
    const struct node *n = former->all->node[former->index];
    struct node *replacement = create_node(former->all, former->index);
    replacement->drift_ppm = n->drift_ppm;
    node_start(replacement);
    return replacement;
}

void nodes_init(struct nodes *all, unsigned n, uint64_t seed)
{
    must(n <= NODES_MAX);
    all->n = n;
    all->rng.state = seed;
    list_init(&all->peer_calls);
    for (unsigned i = 0; i < n; i++)
        (void)create_node(all, i);
}

void nodes_fini(struct nodes *all)
{
    for (unsigned i = 0; i < all->n; i++)
        while (all->node[i]->is_up)
            node_kill(all->node[i]);
    node_peers_fini(all);
    for (unsigned i = 0; i < all->n; i++)
        for (struct node *n = all->node[i], *previous; n != NULL; n = previous) {
            previous = n->previous;
            vtimer_disarm(&n->restart_timer);
            free(n);
        }
}
