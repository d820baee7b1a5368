/* Runs check scripts with the instance's attributes in the environment, and maps the exit status to a check result. */
#include "control/health/io/probe_script.h"

#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "control/health/io/result.h"
#include "platform/sys/exec.h"
#include "platform/sys/exec_env.h"
#include "base/minmax.h"

/* A metadata key becomes a variable only if it consists of these characters. */
#define KEY_CHARS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

struct script_runner {
    struct program_runner *programs;
    probe_done_fn *done;
    void *arg;
};

/* Maps a script's exit status to a result. Whatever the script prints decides nothing. */
static struct probe_result result_of(int exit_status, const char *summary)
{
    switch (exit_status) {
    case 0:
        return result_passing(summary);
    case 1:
        return (struct probe_result){.status = CHECK_WARNING, .summary = summary};
    case PROGRAM_LOST:
        return result_unknown(summary);
    case PROGRAM_TIMED_OUT:
        return result_timeout(TIMEOUT_RESPONSE, summary);
    default:
        return result_error(summary);
    }
}

/* Called when a script has ended. Reports the result of its probe, whose ID is `number`. */
static void on_end(void *arg, uint64_t number, const struct program_result *end)
{
    struct script_runner *r = arg;
    char text[CHECK_OUTPUT_MAX];
    struct probe_result result = result_of(end->status, end->summary);
    if (end->has_failed_setup)
        result.summary = program_describe(end, text, sizeof(text));
    else /* A script's error message may quote a connection string. */
        result.detail = program_first_line(end, text);
    r->done(r->arg, number, &result);
}

/* Returns the script's timeout in milliseconds. A check may shorten the script's configured timeout, but not extend
 * it. */
static uint32_t timeout_of(const struct program *s, const struct check_spec *spec)
{
    if (spec->timeout_ms == 0)
        return s->timeout_ms;
    return MIN(spec->timeout_ms, s->timeout_ms);
}

static void put_address(struct exec_env *e, const char *name, int family, const void *bytes)
{
    char text[INET6_ADDRSTRLEN];
    exec_env_put(e, name, "", inet_ntop(family, bytes, text, sizeof(text)));
}

/* Adds the address variables to a script's environment. For a host name, they hold its first resolved addresses. */
static void put_addresses(struct exec_env *e, const struct probe_job *job)
{
    const struct instance_spec *spec = job->spec;
    const struct address_set *host = job->resolved;
    char text[ADDRESS_TEXT_MAX];
    exec_env_put(e, "ROLLCALL_ADDRESS", "", spec_target(spec, host, text));
    if (spec->has_v4)
        put_address(e, "ROLLCALL_ADDRESS_V4", AF_INET, spec->v4);
    else if (host != NULL && host->n_v4 > 0)
        put_address(e, "ROLLCALL_ADDRESS_V4", AF_INET, host->v4[0]);
    if (spec->has_v6)
        put_address(e, "ROLLCALL_ADDRESS_V6", AF_INET6, spec->more->v6);
    else if (host != NULL && host->n_v6 > 0)
        put_address(e, "ROLLCALL_ADDRESS_V6", AF_INET6, host->v6[0]);
    if (spec->has_host)
        exec_env_put(e, "ROLLCALL_HOST", "", spec->more->host);
}

/* Adds the instance's addresses, ports, tags and metadata to a script's environment. A metadata key that cannot be part
 * of a variable's name is skipped. */
static void put_instance(struct exec_env *e, const struct probe_job *job)
{
    const struct instance_spec *spec = job->spec;
    put_addresses(e, job);
    exec_env_put_number(e, "ROLLCALL_PORT", "", spec->port);
    for (uint16_t i = 0; i < spec->n_ports; i++)
        exec_env_put_number(e, "ROLLCALL_PORT_", spec->more->ports[i].name, spec->more->ports[i].number);
    buf_puts(&e->text, "ROLLCALL_TAGS=");
    for (uint16_t i = 0; i < spec->n_tags; i++)
        buf_printf(&e->text, "%s%s", i > 0 ? "," : "", spec->more->tags[i]);
    buf_putc(&e->text, '\0');
    e->n++;
    for (uint16_t i = 0; i < spec->n_meta; i++) {
        const struct meta *item = &spec->more->meta[i];
        bool is_variable_name = item->key[0] != '\0' && strspn(item->key, KEY_CHARS) == strlen(item->key);
        if (is_variable_name)
            exec_env_put(e, "ROLLCALL_META_", item->key, item->value);
    }
}

/* Returns a script's environment, which the caller frees. The values come from the network, so a script must quote
 * them. */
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
    const struct program_job program = {
        .arg = r, .number = job->probe, .program = s, .env = env, .timeout_ms = timeout_of(s, job->check_spec)};
    int rc = program_start(r->programs, &program, e);
    free(env);
    return rc;
}

struct script_runner *script_runner_new(struct ev_loop *loop, probe_done_fn *done, void *arg)
{
    struct script_runner *r = xmalloc(sizeof(*r));
    *r = (struct script_runner){.programs = program_runner_new(loop, on_end), .done = done, .arg = arg};
    return r;
}

void script_runner_free(struct script_runner *r)
{
    program_runner_free(r->programs);
    free(r);
}
