/* Runs check scripts with the instance's attributes in the environment, and maps the exit status to a check result. */
#include "health/io/probe_script.h"

#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>

#include "sys/exec.h"
#include "sys/exec_env.h"

/* A metadata key becomes a variable only if it consists of these characters. */
#define KEY_CHARS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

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

/* A check may shorten the script's configured timeout, but not extend it. */
static uint32_t timeout_of(const struct program *s, const struct check_spec *spec)
{
    bool is_shorter = spec->timeout_ms != 0 && spec->timeout_ms < s->timeout_ms;
    return is_shorter ? spec->timeout_ms : s->timeout_ms;
}

static void put_addresses(struct exec_env *e, const struct probe_job *job)
{
    const struct instance_spec *d = job->spec;
    const struct host_addresses *host = job->resolved;
    char text[ADDRESS_TEXT_MAX];
    exec_env_put(e, "ROLLCALL_ADDRESS", "", spec_target(d, host, text));
    if (d->has_v4 || (host != NULL && host->n_v4 > 0))
        exec_env_put(e, "ROLLCALL_ADDRESS_V4", "",
                     inet_ntop(AF_INET, d->has_v4 ? d->v4 : host->v4[0], text, sizeof(text)));
    if (d->has_v6 || (host != NULL && host->n_v6 > 0))
        exec_env_put(e, "ROLLCALL_ADDRESS_V6", "",
                     inet_ntop(AF_INET6, d->has_v6 ? d->more->v6 : host->v6[0], text, sizeof(text)));
    if (d->has_host)
        exec_env_put(e, "ROLLCALL_HOST", "", d->more->host);
}

static void put_instance(struct exec_env *e, const struct probe_job *job)
{
    const struct instance_spec *d = job->spec;
    put_addresses(e, job);
    exec_env_put_number(e, "ROLLCALL_PORT", "", d->port);
    for (uint16_t i = 0; i < d->n_ports; i++)
        exec_env_put_number(e, "ROLLCALL_PORT_", d->more->ports[i].name, d->more->ports[i].number);
    buf_puts(&e->text, "ROLLCALL_TAGS=");
    for (uint16_t i = 0; i < d->n_tags; i++)
        buf_printf(&e->text, "%s%s", i > 0 ? "," : "", d->more->tags[i]);
    buf_putc(&e->text, '\0');
    e->n++;
    for (uint16_t i = 0; i < d->n_meta; i++)
        if (d->more->meta[i].key[0] != '\0' && d->more->meta[i].key[strspn(d->more->meta[i].key, KEY_CHARS)] == '\0')
            exec_env_put(e, "ROLLCALL_META_", d->more->meta[i].key, d->more->meta[i].value);
}

/* The values come from the network, so a script must quote them. */
static char **script_env(const struct probe_job *job)
{
    struct exec_env e;
    exec_env_init(&e);
    exec_env_put(&e, "ROLLCALL_SERVICE", "", job->service);
    exec_env_put(&e, "ROLLCALL_ID", "", job->id);
    put_instance(&e, job);
    return exec_env_finish(&e);
}

int script_start(struct script_runner *r, const struct program *s, const struct probe_job *job, struct err *e)
{
    char **env = script_env(job);
    if (env == NULL)
        return err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    const struct program_job program = {
        .arg = r, .number = job->probe, .program = s, .env = env, .timeout_ms = timeout_of(s, job->check_spec)};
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
