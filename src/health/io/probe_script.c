/* Runs the scripts of checks: what the instance says of itself becomes the environment, and the end of the program a
 * result. */
#include "health/io/probe_script.h"

#include <stdlib.h>

#include "sys/exec.h"
#include "sys/exec_env.h"

struct script_runner {
    struct program_runner *programs;
    probe_done_fn *done;
    void *arg;
};

static enum check_status status_of(int exit_status)
{
    return exit_status == 0              ? CHECK_PASSING
           : exit_status == 1            ? CHECK_WARNING
           : exit_status == PROGRAM_LOST ? CHECK_NONE
                                         : CHECK_CRITICAL;
}

static void on_end(void *arg, uint64_t number, const struct program_result *end)
{
    struct script_runner *r = arg;
    char output[CHECK_OUTPUT_MAX];
    r->done(r->arg, number, status_of(end->status), program_describe(end, output, sizeof(output)));
}

/* The configuration says how long a script may take; a check may ask for less. */
static uint32_t timeout_of(const struct program *s, const struct check_spec *spec)
{
    bool is_less = spec->timeout_ms != 0 && spec->timeout_ms < s->timeout_ms;
    return is_less ? spec->timeout_ms : s->timeout_ms;
}

int script_start(struct script_runner *r, const struct program *s, const struct probe_job *job, struct err *e)
{
    char **env = program_env_of_probe(job);
    if (env == NULL)
        return err_set(e, ERR_NOMEM, "%s", err_meaning(ERR_NOMEM));
    const struct program_job program = {
        .arg = r, .number = job->probe, .program = s, .env = env, .timeout_ms = timeout_of(s, job->spec)};
    int rc = program_start(r->programs, &program, e);
    free(env);
    return rc;
}

int script_runner_new(struct ev_loop *loop, probe_done_fn *done, void *arg, struct script_runner **out)
{
    struct script_runner *r = calloc(1, sizeof(*r));
    if (r == NULL)
        return ERR_NOMEM;
    r->done = done;
    r->arg = arg;
    int rc = program_runner_new(loop, on_end, &r->programs);
    if (rc != 0) {
        free(r);
        return rc;
    }
    *out = r;
    return 0;
}

void script_runner_free(struct script_runner *r)
{
    if (r == NULL)
        return;
    program_runner_free(r->programs);
    free(r);
}
