/* Runs the agent's health checks, and confines those that are scripts.
 *
 * The agent's access to a container engine equals root, and its token can change the registry. A script gets neither:
 * it runs as another user, without supplementary groups, and only if that user cannot open the sockets or the token.
 *
 * That access depends on modes, ACLs and parent directories, and can change at any time, so the child process tries it
 * before each execve. Consul's TTL checks stay on the server, because receiving their heartbeats would need an HTTP API
 * in a root process.
 *
 * Only a script's process group is killed. Finding a descendant that has called setsid would need a cgroup or a PID
 * namespace for each run, and the unit denies both. */
#include "agent/io/checker.h"

#include <pwd.h>
#include <unistd.h>

#include "agent/container/io/containers.h"
#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/log.h"
#include "base/text/cstr.h"
#include "control/health/io/prober.h"
#include "platform/sys/random.h"

#define SCRIPT_USER_DEFAULT  "nobody"
#define PROBE_BATCH          32 /* per iteration, because a probe may fork */
#define IDLE_CONNECTIONS_MAX 400
#define WARNING_INTERVAL_MS  10000

static void on_done(void *arg, uint64_t probe, const struct probe_result *result)
{
    struct checker *c = arg;
    uint64_t now_ms = clock_mono_ms();
    bool may_warn = c->warned_ms == 0 || now_ms - c->warned_ms >= WARNING_INTERVAL_MS;
    if (result->status == CHECK_NONE && may_warn) {
        c->warned_ms = now_ms;
        log_event(LOG_LEVEL_WARN, "probe_not_started", "reason", result->summary, NULL);
    }
    inventory_done(c->inventory, probe, result, now_ms);
}

static void on_prober_done(void *arg, uint64_t probe, const struct probe_result *result)
{
    struct checker *c = arg;
    dual_prober_done(&c->dual_prober, probe, result);
}

static void on_closed(void *arg, uint64_t endpoint)
{
    struct checker *c = arg;
    health_connection_closed(inventory_scheduler(c->inventory), endpoint, clock_mono_ms());
}

static void on_cost(void *arg, uint64_t probe, enum probe_cost cost)
{
    struct checker *c = arg;
    health_set_cost(inventory_scheduler(c->inventory), probe, cost);
}

static int start_script(struct checker *c, struct inventory_probe *p, struct err *e)
{
    struct program program = c->script;
    program.argv = (char **)(uintptr_t)p->argv;
    program.timeout_ms = UINT32_MAX; /* The check has a timeout. */
    p->job.program = &program;
    int rc = prober_start(c->prober, &p->job, e);
    p->job.program = NULL;
    return rc;
}

void checker_run(struct checker *c)
{
    struct inventory_probe p;
    struct err e;
    for (size_t n = 0; n < PROBE_BATCH && inventory_due(c->inventory, clock_mono_ms(), &p); n++) {
        health_set_domains(inventory_scheduler(c->inventory), &p.job, &c->domains);
        int rc = p.argv != NULL ? start_script(c, &p, &e) : dual_prober_start(&c->dual_prober, &p.job, &e);
        if (rc != 0)
            on_done(c, p.job.probe, &(struct probe_result){.status = CHECK_NONE, .summary = e.text});
    }
    timer_restart_at(c->loop, &c->timer, inventory_next_ms(c->inventory));
}

/* The timer only ends the loop's wait. */
static void on_timer(struct ev_loop *loop, ev_timer *timer, int revents)
{
}

static void set_private_paths(struct checker *c, const struct agent_options *o)
{
    size_t n = 0;
    c->private_paths[n++] = c->token_file;
    c->private_paths[n++] = DOCKER_SOCKET;
    c->private_paths[n++] = PODMAN_SOCKET;
    for (size_t i = 0; i < o->n_engines; i++)
        c->private_paths[n++] = o->engines[i];
    c->script.private_paths = c->private_paths;
}

/* An ordinary user's scripts can do whatever the agent can, so that user must ask for them by name. */
static int choose_script_user(struct checker *c, const struct agent_options *o, struct err *e)
{
    bool is_root = geteuid() == 0;
    const struct passwd *pw = getpwnam(o->script_user != NULL ? o->script_user : SCRIPT_USER_DEFAULT);
    if (o->script_user == NULL && !is_root) {
        c->script_refusal = "only root can confine them; to run them with all your rights, give your own name to "
                            "--script-user";
        return 0;
    }
    if (o->script_user == NULL && pw == NULL) {
        c->script_refusal = "there is no user " SCRIPT_USER_DEFAULT "; set --script-user";
        return 0;
    }
    if (pw == NULL)
        return err_set(e, ERR_BADARG, "--script-user: unknown user \"%.64s\"", o->script_user);

    CSTR_COPY(c->script_user, pw->pw_name);
    if (!is_root && pw->pw_uid == geteuid())
        return 0;
    if (!is_root)
        return err_set(e, ERR_BADARG, "--script-user: only root can switch to \"%.64s\"", pw->pw_name);
    if (pw->pw_uid == 0 || pw->pw_gid == 0)
        return err_set(e, ERR_BADARG, "--script-user: \"%.64s\" has the user or group ID 0; name an unprivileged user",
                       pw->pw_name);

    c->script.switches_user = true;
    c->script.uid = pw->pw_uid;
    c->script.gid = pw->pw_gid;
    set_private_paths(c, o);
    return 0;
}

int checker_init(struct checker *c, struct ev_loop *loop, struct inventory *inventory, const struct agent_options *o,
                 struct err *e)
{
    const struct prober_options options = {.loop = loop,
                                           .guard = &c->guard,
                                           .max_idle = IDLE_CONNECTIONS_MAX,
                                           .seed = random_u64(),
                                           .done = on_prober_done,
                                           .closed = on_closed,
                                           .cost = on_cost,
                                           .arg = c};
    c->loop = loop;
    c->inventory = inventory;
    c->script.has_no_new_privs = true;
    ev_init(&c->timer, on_timer);
    int rc = choose_script_user(c, o, e);
    if (rc != 0)
        return rc;
    rc = prober_new(&options, &c->prober, e);
    c->dual_prober = (struct dual_prober){
        .inventory = inventory, .prober = c->prober, .guard = &c->guard, .done = on_done, .arg = c};
    return rc;
}

void checker_fini(struct checker *c)
{
    if (c->loop != NULL)
        ev_timer_stop(c->loop, &c->timer);
    prober_free(c->prober);
    dual_prober_fini(&c->dual_prober);
}
