/* Overrides in a simulated cluster: scenarios, and then random writes under random faults.
 *
 *     test_cluster_overrides            runs the scenarios and a few seeds
 *     test_cluster_overrides FROM TO    runs a range of seeds */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "tests/sim/simulation.h"

#define SEEDS        20
#define CLIENTS_MAX  1000
#define OVERRIDE_BIT (UINT64_C(1) << 30) /* Marks the request IDs of this test's clients. */
#define NO_REPLY     1
#define KEY_PREFIX   "/rollcall/settings/override/"
#define ACTOR        "ops 10.9.9.9 resp"

/* One request. Like the server's interfaces, it waits for EVENT_SYNC and then submits EVENT_OVERRIDE. */
struct override_client {
    struct vtimer timer;
    struct node *node;
    unsigned process_id;
    const char *key;
    const char *field; /* "weight", "priority" or "reason", or NULL for a reset */
    char value[8];
    int64_t sent_revision;
    bool is_synced;
    int code; /* of the reply, or NO_REPLY */
};

static struct {
    struct simulation sim;
    struct node_callbacks checker; /* the callbacks of the simulation's own invariant checker */
    struct override_client clients[CLIENTS_MAX];
    unsigned n_clients;
    bool checks_log; /* etcd is not restored in this run, so its log is complete. */
    uint64_t seed;
} test;

static unsigned n_acknowledged, n_refused;

#define expect(condition) check(condition, #condition, __LINE__)
static void check(bool is_true, const char *condition, int line)
{
    if (is_true)
        return;
    printf("%s\nline %d, seed %" PRIu64 ": expected %s\n", buf_cstr(&test.sim.invariants.trace), line, test.seed,
           condition);
    exit(1);
}

static void run_for(uint64_t us)
{
    uint64_t end_us = test.sim.time.now_us + us;
    while (simulation_step(&test.sim, end_us))
        continue;
    if (test.sim.invariants.violation[0] != '\0')
        check(false, test.sim.invariants.violation, __LINE__);
}

/* ── etcd ── */

static const struct etcd_store *etcd(void)
{
    return etcd_model_store(test.sim.nodes.etcd);
}

/* Returns the override's value at a revision as a string in a static buffer, or NULL if it did not exist. */
static const char *stored_at(const char *key, int64_t revision)
{
    static char value[OVERRIDE_VALUE_SIZE];
    char name[128];
    int len = snprintf(name, sizeof(name), KEY_PREFIX "%s", key);
    const struct etcd_kv *kv = etcd_store_get(etcd(), name, (size_t)len, revision);
    if (kv == NULL)
        return NULL;
    snprintf(value, sizeof(value), "%.*s", (int)kv->value_len, kv->value_len > 0 ? kv->value : "");
    return value;
}

/* Returns the number in a field of a stored value, or 0 if the value or the field is absent. */
static long field_at(const char *key, const char *field, int64_t revision)
{
    const char *value = stored_at(key, revision);
    const char *line = value != NULL ? strstr(value, field) : NULL;
    return line != NULL ? atol(line + strlen(field)) : 0;
}

static void ignore_result(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
}

/* Writes a key as another program would. */
static void put_directly(const char *key, const char *value)
{
    const struct etcd_op op = {
        .type = ETCD_PUT, .key = key, .key_len = strlen(key), .value = value, .value_len = strlen(value)};
    struct etcd *client = etcd_model_connect(test.sim.nodes.etcd, NULL);
    client->vtable->txn(client, &(struct etcd_txn){.then = &op, .n_then = 1}, 1000, ignore_result, NULL);
    run_for(SECOND);
    etcd_model_shutdown(client);
    etcd_model_disconnect(client);
}

/* ── clients ── */

/* An acknowledged request must have been in effect at some revision between its submission and its reply. */
static bool was_in_effect(const struct override_client *c)
{
    for (int64_t revision = c->sent_revision; revision <= etcd()->revision; revision++) {
        if (c->field == NULL && stored_at(c->key, revision) == NULL)
            return true;
        if (c->field != NULL && field_at(c->key, c->field, revision) == atol(c->value))
            return true;
    }
    return false;
}

static void on_reply(void *arg, struct node *n, const struct effect *reply)
{
    if ((reply->u.reply.request & OVERRIDE_BIT) == 0) {
        test.checker.reply(arg, n, reply);
        return;
    }
    struct override_client *c = &test.clients[reply->u.reply.request - OVERRIDE_BIT];
    expect(c->code == NO_REPLY);
    if (!c->is_synced && reply->u.reply.code == 0) {
        c->is_synced = true;
        vtimer_arm(&c->timer, 0);
        return;
    }
    c->code = reply->u.reply.code;
    invariants_trace(&test.sim.invariants, n->name, "%s %s %s: %d", c->key, c->field != NULL ? c->field : "reset",
                     c->value, c->code);
    expect(c->code == 0 || c->code == ERR_UNAVAILABLE);
    n_acknowledged += c->code == 0;
    n_refused += c->code != 0;
    if (c->code == 0 && test.checks_log)
        expect(was_in_effect(c));
}

static const char *value_of(const struct override_client *c, const char *field)
{
    return c->field != NULL && strcmp(c->field, field) == 0 ? c->value : NULL;
}

static void submit(struct vtimer *timer)
{
    struct override_client *c = CONTAINER_OF(timer, struct override_client, timer);
    if (!c->node->is_up || c->node->process_id != c->process_id)
        return;
    bool is_host = strncmp(c->key, "host/", strlen("host/")) == 0;
    const struct actor actor = actor_parse(ACTOR);
    const struct event ev = {.type = c->is_synced ? EVENT_OVERRIDE : EVENT_SYNC,
                             .request = OVERRIDE_BIT + (uint64_t)(c - test.clients),
                             .service = is_host ? NULL : "web",
                             .id = strrchr(c->key, '/') + 1,
                             .actor = &actor,
                             .u.override = {.weight = value_of(c, "weight"),
                                            .priority = value_of(c, "priority"),
                                            .reason = value_of(c, "reason"),
                                            .is_off = c->field == NULL,
                                            .is_forced = true}};
    core_event(c->node->core, &ev, &c->node->time);
}

/* Sets a field to the client's number, which starts at 1, or resets the override if `field` is NULL. `key` is
 * instance/web/ID or host/HOST. */
static const struct override_client *send_request(struct node *n, const char *key, const char *field)
{
    must(test.n_clients < CLIENTS_MAX);
    struct override_client *c = &test.clients[test.n_clients++];
    *c = (struct override_client){.node = n,
                                  .process_id = n->process_id,
                                  .key = key,
                                  .field = field,
                                  .sent_revision = etcd()->revision,
                                  .code = NO_REPLY};
    snprintf(c->value, sizeof(c->value), "%u", test.n_clients);
    vtimer_init(&c->timer, &test.sim.time, &n->host, submit);
    vtimer_arm(&c->timer, 50);
    return c;
}

/* ── the cluster ── */

static struct node *node(unsigned index)
{
    return test.sim.nodes.node[index];
}

static void start(uint64_t seed, bool has_ideal_network)
{
    const struct simulation_options o = {.n_nodes = 3,
                                         .session_ms = 3000,
                                         .max_staleness_ms = 1000,
                                         .rebalance_threshold = 100,
                                         .has_ideal_network = has_ideal_network};
    simulation_init(&test.sim, &o, seed);
    test.seed = seed;
    test.n_clients = 0;
    test.checks_log = true;
    test.checker = test.sim.nodes.callbacks;
    test.sim.nodes.callbacks.reply = on_reply;
    simulation_start(&test.sim);
    run_for(2 * SECOND);
}

static void finish(void)
{
    for (unsigned i = 0; i < test.n_clients; i++)
        vtimer_disarm(&test.clients[i].timer);
    simulation_fini(&test.sim);
}

static void write_and_wait(struct node *n, const char *key, const char *field)
{
    const struct override_client *c = send_request(n, key, field);
    run_for(SECOND);
    expect(c->code == 0);
}

/* Checks that every node has exactly the `n_expected` overrides, with the values that etcd has. */
static void expect_everywhere(unsigned n_expected)
{
    for (unsigned i = 0; i < test.sim.nodes.n; i++) {
        uint64_t cursor = 0;
        unsigned n = 0;
        for (const struct registry_setting *s; (s = registry_next_setting(node(i)->registry, &cursor)) != NULL; n++) {
            const char *stored = stored_at(s->key, etcd()->revision);
            expect(stored != NULL && strlen(stored) == s->len && memcmp(stored, s->value, s->len) == 0);
        }
        expect(n == n_expected);
    }
}

static uint64_t n_resyncs(struct node *n)
{
    struct cluster_status status;
    cluster_status(n->cluster, &status);
    return status.counts.resyncs;
}

static void restore_empty_etcd(void)
{
    etcd_model_restore(test.sim.nodes.etcd, 0);
    invariants_on_restore(&test.sim.invariants);
}

/* ── scenarios ── */

static void other_nodes_see_the_change_and_its_actor(void)
{
    start(1, true);
    for (int is_reset = 0; is_reset <= 1; is_reset++) {
        uint64_t before = registry_revision(node(1)->registry);
        write_and_wait(node(0), "instance/web/x", is_reset ? NULL : "weight");
        const struct change *c = changelog_after(node(1)->changelog, before);
        expect(c != NULL && c->setting != NULL && (c->setting->value == NULL) == is_reset);
        expect(strcmp(c->service, "web") == 0 && strcmp(c->actor, ACTOR) == 0);
        expect(c->revision == changelog_after(node(0)->changelog, before)->revision);
        expect_everywhere(!is_reset);
    }
    finish();
}

static void simultaneous_changes_of_different_fields_both_apply(void)
{
    start(1, true);
    const struct override_client *weight = send_request(node(0), "instance/web/x", "weight");
    const struct override_client *priority = send_request(node(1), "instance/web/x", "priority");
    run_for(SECOND);
    expect(weight->code == 0 && priority->code == 0);
    expect(strcmp(stored_at("instance/web/x", etcd()->revision), "weight 1\npriority 2\ntoken ops\n") == 0);
    expect_everywhere(1);
    finish();
}

static void overrides_outlive_all_processes(void)
{
    start(1, true);
    write_and_wait(node(0), "instance/web/x", "weight");
    put_directly(KEY_PREFIX "host/10.0.0.1", ""); /* A drain without a reason has an empty value. */
    for (unsigned i = 0; i < 3; i++)
        node_kill(node(i));
    run_for(10 * SECOND);
    simulation_start(&test.sim);
    run_for(10 * SECOND);
    expect_everywhere(2);
    finish();
}

static void overrides_are_written_again_after_an_etcd_restore(void)
{
    start(1, true);
    write_and_wait(node(0), "instance/web/x", "weight");
    write_and_wait(node(1), "host/10.0.0.1", "reason");
    node_kill(node(0)); /* The node that wrote an override is not needed. */
    restore_empty_etcd();
    run_for(20 * SECOND);
    node_start(node(0));
    run_for(5 * SECOND);
    expect_everywhere(2);
    expect(field_at("instance/web/x", "weight", etcd()->revision) == 1);

    /* Even if it is the only one left, and has not seen the override in a watch event of another node. */
    write_and_wait(node(0), "instance/web/y", "weight");
    node_kill(node(1));
    node_kill(node(2));
    restore_empty_etcd();
    run_for(20 * SECOND);
    node_start(node(1));
    node_start(node(2));
    run_for(5 * SECOND);
    expect_everywhere(3);
    finish();
}

static void only_lost_overrides_are_written_again(void)
{
    static const char key[] = KEY_PREFIX "instance/web/x";
    start(1, true);
    write_and_wait(node(0), "instance/web/x", "weight");
    int64_t revision = etcd_store_last(etcd(), key, strlen(key))->kv.mod_revision;
    uint64_t backup_us = test.sim.time.now_us;
    run_for(SECOND);
    write_and_wait(node(0), "instance/web/y", "weight");
    etcd_model_restore(test.sim.nodes.etcd, backup_us);
    invariants_on_restore(&test.sim.invariants);
    run_for(20 * SECOND);
    expect_everywhere(2);
    expect(etcd_store_last(etcd(), key, strlen(key))->kv.mod_revision == revision);
    finish();
}

static void node_that_missed_a_restore_does_not_revive_a_drain(void)
{
    start(1, true);
    write_and_wait(node(0), "host/10.0.0.1", "reason");
    simulation_set_fault(&test.sim, FAULT_ETCD_PARTITION, node(0), NULL, true);
    restore_empty_etcd();
    run_for(10 * SECOND);
    write_and_wait(node(1), "host/10.0.0.1", NULL);
    simulation_set_fault(&test.sim, FAULT_ETCD_PARTITION, node(0), NULL, false);
    run_for(20 * SECOND);
    expect_everywhere(0);
    finish();
}

/* A creation and a deletion change the number of keys. A new value changes only a revision. */
static void audit_repairs_lost_watch_events(void)
{
    static const char *const fields[] = {"weight", "priority", NULL};
    start(1, true);
    test.sim.invariants.has_lossy_watches = true;
    for (unsigned i = 0; i < 3; i++) {
        etcd_model_faults(test.sim.nodes.etcd)->skip_permille = 1000;
        send_request(node(0), "instance/web/x", fields[i]);
        run_for(50 * MS);
        etcd_model_faults(test.sim.nodes.etcd)->skip_permille = 0;
        send_request(node(1), "host/10.0.0.1", "reason"); /* A later event hides the gap from the other checks. */
        run_for(100 * SECOND);
        expect((stored_at("instance/web/x", etcd()->revision) != NULL) == (fields[i] != NULL));
        expect_everywhere(fields[i] != NULL ? 2 : 1);
    }
    finish();
}

static void invalid_keys_and_values_are_ignored(void)
{
    char long_key[1000] = KEY_PREFIX;
    memset(long_key + strlen(long_key), 'x', sizeof(long_key) - 1 - strlen(long_key));
    start(1, true);
    write_and_wait(node(0), "instance/web/x", "weight");
    put_directly(KEY_PREFIX "instance/web/x", "weight 0\n");
    put_directly(KEY_PREFIX "instance/web/y", "colour blue\n");
    put_directly(KEY_PREFIX "instance/Web/z", "weight 1\n");
    put_directly("/rollcall/settings/other/host/10.0.0.1", "");
    put_directly("/rollcall/settings/override", "");
    put_directly("/rollcall/instances//override/host/10.0.0.1", "");
    put_directly(long_key, "");
    expect_everywhere(0);
    write_and_wait(node(1), "instance/web/x", "priority");
    run_for(200 * SECOND);
    expect_everywhere(1);
    expect(n_resyncs(node(2)) == 1); /* The audit counts the invalid keys too. */
    restore_empty_etcd();
    run_for(20 * SECOND);
    expect_everywhere(1);
    finish();
}

/* ── random writes under faults ── */

static const char *const keys[] = {"instance/web/x", "instance/web/y", "host/10.0.0.1"};
#define N_KEYS 3

static void send_random_request(void)
{
    struct rng *rng = &test.sim.rng;
    unsigned key = rng_below(rng, N_KEYS);
    const char *field = rng_chance(rng, 500) ? "weight" : "priority";
    if (key == N_KEYS - 1)
        field = "reason";
    if (rng_chance(rng, 250))
        field = NULL;
    send_request(simulation_random_node(&test.sim), keys[key], field);
}

/* Every write of an instance's override must change exactly one field. A write that is based on an outdated value would
 * also undo another request. */
static void check_no_update_was_lost(const char *key)
{
    for (int64_t revision = 2; revision <= etcd()->revision; revision++) {
        bool is_weight_new = field_at(key, "weight", revision) != field_at(key, "weight", revision - 1);
        bool is_priority_new = field_at(key, "priority", revision) != field_at(key, "priority", revision - 1);
        expect(stored_at(key, revision) == NULL || !(is_weight_new && is_priority_new));
    }
}

static void run_seed(uint64_t seed)
{
    struct rng *rng = &test.sim.rng;
    start(seed, false);
    test.checks_log = seed % 4 != 0;
    for (unsigned round = 0; round < 150; round++) {
        for (unsigned n = 1 + rng_below(rng, 4); n > 0; n--)
            send_random_request();
        run_for(rng_below(rng, 5 * MS));
        if (rng_chance(rng, 100))
            simulation_inject(&test.sim, (enum fault)rng_below(rng, test.checks_log ? FAULT_RESTORE : N_FAULTS),
                              simulation_random_node(&test.sim), 6 * SECOND);
        run_for(rng_below(rng, 400 * MS));
    }
    simulation_heal(&test.sim);
    run_for(30 * SECOND);
    size_t n_changes = etcd()->n;
    run_for(5 * SECOND);
    expect(etcd()->n == n_changes);

    unsigned n_stored = 0;
    for (unsigned i = 0; i < N_KEYS; i++)
        n_stored += stored_at(keys[i], etcd()->revision) != NULL;
    expect_everywhere(n_stored);
    for (unsigned i = 0; i < test.n_clients; i++) {
        const struct override_client *c = &test.clients[i];
        bool has_process_ended = !c->node->is_up || c->node->process_id != c->process_id;
        expect(c->code != NO_REPLY || has_process_ended);
    }
    if (test.checks_log) {
        check_no_update_was_lost(keys[0]);
        check_no_update_was_lost(keys[1]);
    }
    finish();
}

int main(int argc, char **argv)
{
    uint64_t first = 1;
    uint64_t last = SEEDS;
    if (argc == 3) {
        first = strtoull(argv[1], NULL, 10);
        last = strtoull(argv[2], NULL, 10);
    } else {
        other_nodes_see_the_change_and_its_actor();
        simultaneous_changes_of_different_fields_both_apply();
        overrides_outlive_all_processes();
        overrides_are_written_again_after_an_etcd_restore();
        only_lost_overrides_are_written_again();
        node_that_missed_a_restore_does_not_revive_a_drain();
        audit_repairs_lost_watch_events();
        invalid_keys_and_values_are_ignored();
    }
    for (uint64_t seed = first; seed <= last; seed++)
        run_seed(seed);
    printf("%u requests acknowledged, %u refused\n", n_acknowledged, n_refused);
    return argc == 1 && (n_acknowledged < 1000 || n_refused < 100);
}
