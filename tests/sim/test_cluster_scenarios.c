/* Replays the scenarios in tests/sim/cluster, which show how a three-node cluster handles a node failure, an etcd
 * outage and so on. Each command is followed by the expected etcd changes and client replies, with timestamps in
 * seconds. The invariants of tests/sim/invariants.h are checked as well.
 *
 *     test_cluster_scenarios                 replays every scenario
 *     test_cluster_scenarios --write FILE    runs the commands in FILE and prints the actual transcript
 *
 * The nodes are a, b and c. The instances are web/x, web/y and web/z, with leases of 4, 7 and 15 seconds, and db/y,
 * which is bound to node a. The grace period is 5 seconds. Commands:
 *     at SECONDS                                    advances the clock to that time
 *     register NODE INSTANCE PORT | renew, deregister, drain, undrain NODE INSTANCE | list NODE
 *     keep NODE INSTANCE | forget INSTANCE          starts or stops a client that renews at NODE every second
 *     kill, start, leave, stop, resume NODE         SIGKILL, restart, SIGTERM, SIGSTOP, SIGCONT
 *     alone, join NODE                              isolates the node from etcd and its peers, or reconnects it
 *     drop-responses, pass-responses NODE           blocks or unblocks etcd's responses to the node
 *     cut, uncut NODE                               blocks or unblocks only the node's connection to etcd
 *     majority lost | majority back | leader        etcd loses or regains its quorum, or elects a new leader
 *     restore SECONDS                               restores etcd from a backup of that age
 *     show                                          prints each node's view of the instances */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "tests/sim/simulation.h"
#include "tests/sim/transcript.h"

#define INSTANCES TRACKED_INSTANCES

struct scenario {
    struct simulation sim;
    struct buf out;
    struct renewer {
        struct node *node; /* Node that receives the renewals, or NULL if the instance is not being renewed. */
        uint64_t next_us, request;
        int code; /* Result code of the latest renewal. */
    } renewers[INSTANCES];
};

static const char *result(const struct scenario *s, uint64_t request)
{
    int code = s->sim.invariants.requests[request - 1].code;
    return code == 0 ? "ok" : code == 1 ? "the connection is lost" : s->sim.invariants.last_error;
}

/* Renews the instance once per second, and adds a trace line when renewals start to fail or succeed again. */
static void run_renewer(struct scenario *s, unsigned instance)
{
    struct renewer *k = &s->renewers[instance];
    struct invariants *invariants = &s->sim.invariants;
    if (k->node == NULL)
        return;
    if (k->request != 0 && invariants->requests[k->request - 1].is_finished) {
        int code = invariants->requests[k->request - 1].code;
        if (code != k->code)
            invariants_trace(invariants, k->node->name, "renewal of %s: %s", invariants->instances[instance].name,
                             result(s, k->request));
        k->code = code;
        k->request = 0;
    }
    if (k->request == 0 && s->sim.time.now_us >= k->next_us) {
        k->request = simulation_send(
            &s->sim, &(struct simulation_request){.type = EVENT_RENEW, .instance = instance, .node = k->node});
        k->next_us = s->sim.time.now_us + SECOND;
    }
}

static void advance(struct scenario *s, uint64_t until_us)
{
    while (simulation_step(&s->sim, until_us))
        for (unsigned i = 0; i < INSTANCES; i++)
            run_renewer(s, i);
}

/* ── commands ── */

static struct node *node_of(struct scenario *s, const char *name)
{
    unsigned i = (unsigned)(name[0] - 'a');
    must(i < s->sim.nodes.n && name[1] == '\0');
    return s->sim.nodes.node[i];
}

static unsigned instance_of(const struct scenario *s, const char *name)
{
    unsigned i = 0;
    while (i < INSTANCES && strcmp(s->sim.invariants.instances[i].name, name) != 0)
        i++;
    must(i < INSTANCES);
    return i;
}

static bool send_request(struct scenario *s, char *const word[4])
{
    static const struct {
        const char *name;
        enum event_type type;
        bool is_off;
    } commands[] = {{"register", EVENT_REGISTER, false},     {"renew", EVENT_RENEW, false},
                    {"deregister", EVENT_DEREGISTER, false}, {"drain", EVENT_DRAIN, false},
                    {"undrain", EVENT_DRAIN, true},          {"list", EVENT_SYNC, false}};
    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        if (strcmp(commands[i].name, word[0]) != 0)
            continue;
        struct simulation_request r = {
            .type = commands[i].type, .node = node_of(s, word[1]), .is_off = commands[i].is_off};
        r.instance = r.type != EVENT_SYNC ? instance_of(s, word[2]) : 0;
        r.variant = r.type == EVENT_REGISTER ? (unsigned)atoi(word[3]) - 8000 : 0;
        uint64_t request = simulation_send(&s->sim, &r);
        while (!s->sim.invariants.requests[request - 1].is_finished &&
               simulation_step(&s->sim, s->sim.time.now_us + 20 * SECOND))
            ;
        invariants_trace(&s->sim.invariants, r.node->name, "%s", result(s, request));
        return true;
    }
    return false;
}

static bool set_fault(struct scenario *s, char *const word[4])
{
    static const struct {
        const char *name;
        enum fault fault;
        bool is_on;
    } commands[] = {{"kill", FAULT_KILL, true},
                    {"start", FAULT_KILL, false},
                    {"leave", FAULT_LEAVE, true},
                    {"stop", FAULT_STOP, true},
                    {"resume", FAULT_STOP, false},
                    {"alone", FAULT_ISOLATE, true},
                    {"join", FAULT_ISOLATE, false},
                    {"drop-responses", FAULT_ETCD_NO_RESPONSES, true},
                    {"pass-responses", FAULT_ETCD_NO_RESPONSES, false},
                    {"cut", FAULT_ETCD_PARTITION, true},
                    {"uncut", FAULT_ETCD_PARTITION, false},
                    {"leader", FAULT_ELECTION, true}};
    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++)
        if (strcmp(commands[i].name, word[0]) == 0) {
            simulation_set_fault(&s->sim, commands[i].fault, word[1] != NULL ? node_of(s, word[1]) : NULL, NULL,
                                 commands[i].is_on);
            return true;
        }
    return false;
}

static void show_node(struct scenario *s, const struct node *n)
{
    struct cluster_status status;
    if (!n->is_up) {
        invariants_trace(&s->sim.invariants, n->name, "is not running");
        return;
    }
    cluster_status(n->cluster, &status);
    char line[256] = "";
    for (unsigned i = 0; i < INSTANCES; i++) {
        const struct tracked_instance *c = &s->sim.invariants.instances[i];
        const struct instance *instance = registry_find(n->registry, c->service, c->id);
        size_t len = strlen(line);
        if (instance != NULL)
            (void)snprintf(line + len, sizeof(line) - len, "; %s port %u %s, owner %s", c->name, instance->spec->port,
                           instance_state_name(instance->verdict.state),
                           instance->remote_owner != NULL ? instance->remote_owner->name : n->name);
    }
    invariants_trace(&s->sim.invariants, n->name, "%s%s",
                     status.is_fresh   ? "up to date"
                     : status.is_stale ? "stale"
                                       : "behind",
                     line);
}

static void set_renewer(struct scenario *s, char *const word[4])
{
    struct renewer *k = &s->renewers[instance_of(s, word[0][0] == 'k' ? word[2] : word[1])];
    *k = (struct renewer){.next_us = s->sim.time.now_us};
    if (word[0][0] == 'k')
        k->node = node_of(s, word[1]);
}

static void restore(struct scenario *s, uint64_t age_s)
{
    etcd_model_restore(s->sim.nodes.etcd, s->sim.time.now_us - age_s * SECOND);
    invariants_on_restore(&s->sim.invariants);
}

static void command(void *arg, const char *line)
{
    struct scenario *s = arg;
    char copy[128], *word[4] = {0}, *rest = copy;
    (void)snprintf(copy, sizeof(copy), "%s", line);
    for (unsigned i = 0; i < 4; i++)
        word[i] = strtok_r(rest, " ", &rest);
    buf_reset(&s->sim.invariants.trace);
    if (strcmp(word[0], "at") == 0)
        advance(s, (uint64_t)atoi(word[1]) * SECOND);
    else if (strcmp(word[0], "keep") == 0 || strcmp(word[0], "forget") == 0)
        set_renewer(s, word);
    else if (strcmp(word[0], "majority") == 0)
        simulation_set_fault(&s->sim, FAULT_QUORUM_LOSS, NULL, NULL, strcmp(word[1], "lost") == 0);
    else if (strcmp(word[0], "restore") == 0)
        restore(s, (uint64_t)atoi(word[1]));
    else if (strcmp(word[0], "show") == 0)
        for (unsigned i = 0; i < s->sim.nodes.n; i++)
            show_node(s, s->sim.nodes.node[i]);
    else if (!send_request(s, word) && !set_fault(s, word))
        invariants_fail(&s->sim.invariants, "there is no command \"%s\"", word[0]);
    buf_puts(&s->out, buf_cstr(&s->sim.invariants.trace));
}

/* ── replaying a scenario ── */

static char *run_scenario(char *text)
{
    static const struct simulation_options o = {.n_nodes = 3,
                                                .session_ms = 6000,
                                                .max_staleness_ms = 2000,
                                                .rebalance_threshold = 100,
                                                .has_ideal_network = true};
    struct scenario *s = calloc(1, sizeof(*s));
    must(s != NULL);
    buf_init(&s->out, 0);
    simulation_init(&s->sim, &o, 1);
    s->sim.invariants.is_brief = true;
    simulation_start(&s->sim);
    advance(s, SECOND);
    transcript_play(text, &s->out, command, s);
    char *actual = strdup(buf_cstr(&s->out));
    must(actual != NULL);
    simulation_fini(&s->sim);
    buf_fini(&s->out);
    free(s);
    return actual;
}

static bool replay(const char *path)
{
    char *text = transcript_read(path), *actual = run_scenario(text);
    bool is_same = strcmp(text, actual) == 0;
    if (!is_same)
        transcript_print_diff(path, text, actual);
    free(text);
    free(actual);
    return is_same;
}

int main(int argc, char **argv)
{
    if (argc != 3 || strcmp(argv[1], "--write") != 0)
        return transcript_each("tests/sim/cluster", replay);
    char *text = transcript_read(argv[2]), *actual = run_scenario(text);
    fputs(actual, stdout);
    free(text);
    free(actual);
    return 0;
}
