/* Replays the scenarios in tests/sim/cluster, which show how a three-node cluster handles a node failure, an etcd
 * outage and so on. Each command is followed by the expected etcd changes and client replies, with timestamps in
 * seconds. The invariants of tests/sim/invariants.h are checked as well.
 *
 *     test_cluster_scenarios                 replays every scenario
 *     test_cluster_scenarios --write FILE    runs the commands in FILE and prints the actual transcript
 *
 * The nodes are a, b and c. The instances are web/x, web/y and web/z, with leases of 4, 7 and 15 seconds. Commands:
 *     at SECONDS                                    advances the clock to that time
 *     register NODE INSTANCE PORT | renew, deregister, drain, undrain NODE INSTANCE | list NODE
 *     keep NODE INSTANCE | forget INSTANCE          starts or stops a client that renews at NODE every second
 *     kill, start, leave, stop, go-on NODE          SIGKILL, restart, SIGTERM, SIGSTOP, SIGCONT
 *     alone, join NODE                              isolates the node from etcd and its peers, or reconnects it
 *     deaf, hear NODE                               blocks or unblocks etcd's responses to the node
 *     majority lost | majority back | leader        etcd loses or regains its quorum, or elects a new leader
 *     restore SECONDS                               restores etcd from a backup of that age
 *     show                                          prints each node's view of the instances */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "tests/sim/transcript.h"
#include "tests/sim/trial.h"

#define INSTANCES 3 /* Scenarios use only the first three tracked instances, those of the service "web". */

struct story {
    struct trial trial;
    struct buf out;
    struct keeper {
        struct node *node; /* Node that receives the renewals, or NULL if the instance is not being renewed. */
        uint64_t next_us, request;
        int code; /* Result code of the latest renewal. */
    } keepers[INSTANCES];
};

static const char *result(const struct story *s, uint64_t request)
{
    int code = s->trial.truth.requests[request - 1].code;
    return code == 0 ? "ok" : code == 1 ? "the connection is lost" : s->trial.truth.said;
}

/* Renews the instance once per second, and adds a trace line when renewals start to fail or succeed again. */
static void keep(struct story *s, unsigned instance)
{
    struct keeper *k = &s->keepers[instance];
    struct truth *truth = &s->trial.truth;
    if (k->node == NULL)
        return;
    if (k->request != 0 && truth->requests[k->request - 1].is_over) {
        int code = truth->requests[k->request - 1].code;
        if (code != k->code)
            truth_tell(truth, k->node->name, "renewal of %s: %s", truth->cells[instance].name, result(s, k->request));
        k->code = code;
        k->request = 0;
    }
    if (k->request == 0 && s->trial.time.now_us >= k->next_us) {
        k->request =
            trial_ask(&s->trial, &(struct trial_request){.type = EVENT_RENEW, .cell = instance, .node = k->node});
        k->next_us = s->trial.time.now_us + SECOND;
    }
}

static void pass(struct story *s, uint64_t until_us)
{
    while (trial_step(&s->trial, until_us))
        for (unsigned i = 0; i < INSTANCES; i++)
            keep(s, i);
}

/* ── commands ── */

static struct node *node_of(struct story *s, const char *name)
{
    unsigned i = (unsigned)(name[0] - 'a');
    must(i < s->trial.nodes.n && name[1] == '\0');
    return s->trial.nodes.node[i];
}

static unsigned instance_of(const struct story *s, const char *name)
{
    unsigned i = 0;
    while (i < INSTANCES && strcmp(s->trial.truth.cells[i].name, name) != 0)
        i++;
    must(i < INSTANCES);
    return i;
}

static bool ask(struct story *s, char *const word[4])
{
    static const struct {
        const char *verb;
        enum event_type type;
        bool is_off;
    } verbs[] = {{"register", EVENT_REGISTER, false},     {"renew", EVENT_RENEW, false},
                 {"deregister", EVENT_DEREGISTER, false}, {"drain", EVENT_DRAIN, false},
                 {"undrain", EVENT_DRAIN, true},          {"list", EVENT_SYNC, false}};
    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++) {
        if (strcmp(verbs[i].verb, word[0]) != 0)
            continue;
        struct trial_request r = {.type = verbs[i].type, .node = node_of(s, word[1]), .is_off = verbs[i].is_off};
        r.cell = r.type != EVENT_SYNC ? instance_of(s, word[2]) : 0;
        r.variant = r.type == EVENT_REGISTER ? (unsigned)atoi(word[3]) - 8000 : 0;
        uint64_t request = trial_ask(&s->trial, &r);
        while (!s->trial.truth.requests[request - 1].is_over &&
               trial_step(&s->trial, s->trial.time.now_us + 20 * SECOND))
            ;
        truth_tell(&s->trial.truth, r.node->name, "%s", result(s, request));
        return true;
    }
    return false;
}

static bool set_fault(struct story *s, char *const word[4])
{
    static const struct {
        const char *verb;
        enum fault fault;
        bool is_on;
    } verbs[] = {{"kill", FAULT_KILL, true},    {"start", FAULT_KILL, false},   {"leave", FAULT_LEAVE, true},
                 {"stop", FAULT_STOP, true},    {"go-on", FAULT_STOP, false},   {"alone", FAULT_ALONE, true},
                 {"join", FAULT_ALONE, false},  {"deaf", FAULT_CUT_BACK, true}, {"hear", FAULT_CUT_BACK, false},
                 {"leader", FAULT_LEADER, true}};
    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++)
        if (strcmp(verbs[i].verb, word[0]) == 0) {
            trial_fault(&s->trial, verbs[i].fault, word[1] != NULL ? node_of(s, word[1]) : NULL, NULL, verbs[i].is_on);
            return true;
        }
    return false;
}

static void show_node(struct story *s, const struct node *n)
{
    const struct service *web = n->is_up ? registry_service(n->registry, "web") : NULL;
    struct cluster_status now;
    if (!n->is_up) {
        truth_tell(&s->trial.truth, n->name, "is not running");
        return;
    }
    cluster_status(n->cluster, &now);
    char line[256] = "";
    for (unsigned i = 0; i < INSTANCES; i++) {
        const struct instance *at = web != NULL ? registry_instance(web, s->trial.truth.cells[i].id) : NULL;
        size_t len = strlen(line);
        if (at != NULL)
            (void)snprintf(line + len, sizeof(line) - len, "; web/%s port %u %s, owner %s", at->desc->id,
                           at->desc->port, instance_state_name(at->state),
                           at->owner != NULL ? at->owner->name : n->name);
    }
    truth_tell(&s->trial.truth, n->name, "%s%s", now.is_fresh ? "up to date" : now.is_stale ? "stale" : "behind", line);
}

static void set_keeper(struct story *s, char *const word[4])
{
    struct keeper *k = &s->keepers[instance_of(s, word[0][0] == 'k' ? word[2] : word[1])];
    *k = (struct keeper){.next_us = s->trial.time.now_us};
    if (word[0][0] == 'k')
        k->node = node_of(s, word[1]);
}

static void restore(struct story *s, uint64_t ago_s)
{
    etcd_model_restore(s->trial.nodes.etcd, s->trial.time.now_us - ago_s * SECOND);
    truth_restored(&s->trial.truth);
}

static void command(void *arg, const char *line)
{
    struct story *s = arg;
    char copy[128], *word[4] = {0}, *rest = copy;
    (void)snprintf(copy, sizeof(copy), "%s", line);
    for (unsigned i = 0; i < 4; i++)
        word[i] = strtok_r(rest, " ", &rest);
    buf_reset(&s->trial.truth.story);
    if (strcmp(word[0], "at") == 0)
        pass(s, (uint64_t)atoi(word[1]) * SECOND);
    else if (strcmp(word[0], "keep") == 0 || strcmp(word[0], "forget") == 0)
        set_keeper(s, word);
    else if (strcmp(word[0], "majority") == 0)
        trial_fault(&s->trial, FAULT_MAJORITY, NULL, NULL, strcmp(word[1], "lost") == 0);
    else if (strcmp(word[0], "restore") == 0)
        restore(s, (uint64_t)atoi(word[1]));
    else if (strcmp(word[0], "show") == 0)
        for (unsigned i = 0; i < s->trial.nodes.n; i++)
            show_node(s, s->trial.nodes.node[i]);
    else if (!ask(s, word) && !set_fault(s, word))
        truth_fail(&s->trial.truth, "there is no command \"%s\"", word[0]);
    buf_puts(&s->out, buf_cstr(&s->trial.truth.story));
}

/* ── replaying a scenario ── */

static char *tell(char *text)
{
    static const struct trial_options o = {
        .n_nodes = 3, .session_ms = 6000, .freshness_ms = 2000, .uneven = 100, .is_quiet = true};
    struct story *s = calloc(1, sizeof(*s));
    must(s != NULL);
    buf_init(&s->out, 0);
    trial_init(&s->trial, &o, 1);
    s->trial.truth.is_brief = true;
    trial_start(&s->trial);
    pass(s, SECOND);
    transcript_play(text, &s->out, command, s);
    char *told = strdup(buf_cstr(&s->out));
    must(told != NULL);
    trial_fini(&s->trial);
    buf_fini(&s->out);
    free(s);
    return told;
}

static bool replay(const char *path)
{
    char *text = transcript_read(path), *told = tell(text);
    bool is_same = strcmp(text, told) == 0;
    if (!is_same)
        transcript_difference(path, text, told);
    free(text);
    free(told);
    return is_same;
}

int main(int argc, char **argv)
{
    if (argc != 3 || strcmp(argv[1], "--write") != 0)
        return transcript_each("tests/sim/cluster", replay);
    char *text = transcript_read(argv[2]), *told = tell(text);
    fputs(told, stdout);
    free(text);
    free(told);
    return 0;
}
