/* Dispatches each health probe to the implementation for its check type, such as HTTP, TCP, gRPC or script.
 *
 * A check that names an unconfigured script or an invalid URL is critical. Results must be delivered asynchronously, so
 * this result is queued and reported from a zero-delay timer. */
#include "control/health/io/prober.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/list.h"
#include "base/log.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/health/io/idle.h"
#include "control/health/io/lookups.h"
#include "control/health/io/probe_exchange.h"
#include "control/health/io/probe_grpc.h"
#include "control/health/io/probe_net.h"
#include "control/health/io/probe_script.h"
#include "control/health/io/probe_tcp.h"
#include "control/health/io/result.h"
#include "platform/sys/exec_table.h"

struct queued_result { /* a result that is known immediately but must be reported asynchronously */
    struct list link;
    uint64_t probe;
    char output[ERR_TEXT_MAX];
};

struct prober {
    struct ev_loop *loop;
    probe_done_fn *done;
    void *arg;
    struct probe_net *net;
    struct probe_grpc *grpc;
    struct probe_tcp tcp;
    struct probe_exchange *exchange;
    struct idle_connections idle;
    const struct guard *guard;
    struct script_runner *runner;
    struct program_table *scripts;
    struct lookups lookups;
    struct list results;
    ev_timer result_timer;
};

/* Reports and frees the critical results that report_invalid has queued. */
static void deliver_results(struct ev_loop *loop, ev_timer *timer, int revents)
{
    struct prober *p = timer->data;
    LIST_WHILE_FIRST (struct queued_result, a, &p->results, link) {
        const struct probe_result result = result_error(a->output);
        list_remove(&a->link);
        p->done(p->arg, a->probe, &result);
        free(a);
    }
}

/* Queues `message` as the probe's critical result, which a timer delivers after prober_start has returned. */
static void report_invalid(struct prober *p, const struct probe_job *job, const char *message)
{
    struct queued_result *a = xmalloc(sizeof(*a));
    a->probe = job->probe;
    CSTR_COPY(a->output, message);
    list_push(&p->results, &a->link);
    if (!ev_is_active(&p->result_timer)) {
        ev_timer_set(&p->result_timer, 0., 0.);
        ev_timer_start(p->loop, &p->result_timer);
    }
}

/* Starts a script probe. An unknown script or a denied address yields a critical result instead of an error. A script
 * makes its own connections, so the guard can judge only the instance's address and port. */
static int start_script(struct prober *p, const struct probe_job *job, const struct probe_target *t, struct err *e)
{
    const struct program *s = job->program;
    if (s == NULL)
        s = program_table_find(p->scripts, job->check_spec->script);
    const char *denial = target_denial(t, t->instance, t->port);
    if (s == NULL) {
        char message[ERR_TEXT_MAX];
        snprintf(message, sizeof(message), "there is no [script %s] in the configuration", job->check_spec->script);
        report_invalid(p, job, message);
        return 0;
    }
    if (denial != NULL) {
        report_invalid(p, job, denial);
        return 0;
    }
    return script_start(p->runner, s, job, e);
}

int prober_start(struct prober *p, const struct probe_job *job, struct err *e)
{
    enum check_type type = job->check_spec->type;
    struct probe_target target;
    target_init(&target, job, p->guard);
    if (type == CHECK_SCRIPT)
        return start_script(p, job, &target, e);
    if (type == CHECK_TTL)
        return err_set(e, ERR_BADARG, "cannot probe checks of type %s", check_type_name(type));

    bool needs_lookup = target_needs_lookup(&target, target.host);
    if (needs_lookup && lookups_at_limit(&p->lookups, target.client, clock_mono_ms()))
        return err_set(e, ERR_LIMIT, LOOKUPS_STALLED);

    if (type == CHECK_UDP || job->check_spec->has_stream_payload)
        return probe_exchange_start(p->exchange, job, &target, e);
    if (type == CHECK_TCP && !needs_lookup)
        return probe_tcp_start(&p->tcp, job, &target, e);
    if (type == CHECK_GRPC || type == CHECK_GRPCS)
        return probe_grpc_start(p->grpc, job, &target, e);

    int rc = probe_net_start(p->net, job, &target, e);
    if (rc != ERR_BADARG)
        return rc;
    report_invalid(p, job, e->text);
    return 0;
}

static void warn_if_root(const struct config_script *scripts, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (scripts[i].user == NULL && geteuid() == 0)
            log_event(LOG_LEVEL_WARN, "script_runs_as_root", "script", scripts[i].name, "remedy",
                      "set an unprivileged user in the [script] section or in [server]", NULL);
}

int prober_set_scripts(struct prober *p, const struct config_script *scripts, size_t n, struct err *e)
{
    struct program_table *table;
    int rc = program_table_new(scripts, n, &table, e);
    if (rc != 0)
        return rc;
    warn_if_root(scripts, n);
    program_table_free(p->scripts);
    p->scripts = table;
    return 0;
}

int prober_new(const struct prober_options *o, struct prober **out, struct err *e)
{
    if (o->ca_file != NULL && access(o->ca_file, R_OK) != 0)
        return err_set(e, ERR_BADARG, "[health] ca_file %s: %s", o->ca_file, strerror(errno));

    struct prober *p = xcalloc(1, sizeof(*p));
    *p = (struct prober){.loop = o->loop, .guard = o->guard, .done = o->done, .arg = o->arg};
    p->tcp = (struct probe_tcp){.loop = o->loop, .done = o->done, .arg = o->arg};
    idle_init(&p->idle, o);
    list_init(&p->tcp.running);
    list_init(&p->results);
    ev_timer_init(&p->result_timer, deliver_results, 0., 0.);
    p->result_timer.data = p;

    struct prober_options options = *o;
    options.lookups = &p->lookups;
    options.idle = &p->idle;
    p->runner = script_runner_new(o->loop, o->done, o->arg);
    p->net = probe_net_new(&options);
    p->grpc = probe_grpc_new(&options);
    p->exchange = probe_exchange_new(&options);

    int rc = prober_set_scripts(p, o->scripts, o->n_scripts, e);
    if (rc != 0) {
        prober_free(p);
        return rc;
    }

    *out = p;
    return 0;
}

void prober_free(struct prober *p)
{
    if (p == NULL)
        return;
    probe_net_free(p->net);
    probe_grpc_free(p->grpc);
    probe_tcp_fini(&p->tcp);
    probe_exchange_free(p->exchange);
    idle_fini(&p->idle);
    script_runner_free(p->runner);
    program_table_free(p->scripts);
    ev_timer_stop(p->loop, &p->result_timer);
    LIST_WHILE_FIRST (struct queued_result, a, &p->results, link) {
        list_remove(&a->link);
        free(a);
    }
    free(p);
}
