#include "control/health/io/probe_tcp.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "platform/net/dial.h"

struct tcp_attempt {
    struct list link;
    struct probe_tcp *owner;
    uint64_t probe;
    uint32_t timeout_ms;
    struct probe_target target;
    struct dial *dial;
};

/* Called when the connection attempt has ended. Closes the socket, reports the probe's result and frees the attempt. A
 * negative `fd` is an error code; ERR_LIMIT means that this host lacked resources, so the health is unknown. */
static void on_dialled(void *arg, int fd, const char *reason)
{
    struct tcp_attempt *a = arg;
    char timeout[TARGET_TIMEOUT_MAX], output[CHECK_OUTPUT_MAX];
    enum check_status status = CHECK_CRITICAL;
    if (fd >= 0) {
        close(fd);
        status = CHECK_PASSING;
        reason = "connected";
    } else if (fd == ERR_LIMIT) {
        status = CHECK_NONE;
    } else if (strcmp(reason, dial_strerror(ETIMEDOUT)) == 0) {
        reason = target_timeout_text(a->timeout_ms, timeout);
    }
    list_remove(&a->link);
    a->owner->done(a->owner->arg, a->probe, status, target_output(&a->target, reason, output));
    free(a);
}

int probe_tcp_start(struct probe_tcp *t, const struct probe_job *job, const struct probe_target *target, struct err *e)
{
    struct tcp_attempt *a = malloc(sizeof(*a));
    if (a == NULL)
        return err_set(e, ERR_NOMEM, "cannot start the probe: out of memory");
    *a = (struct tcp_attempt){
        .owner = t, .probe = job->probe, .timeout_ms = job->check_spec->timeout_ms, .target = *target};
    uint32_t limit_ms = a->timeout_ms;
    if (job->connect_timeout_ms != 0)
        limit_ms = job->connect_timeout_ms;
    ev_now_update(t->loop); /* libev's cached time may be stale in a long event loop iteration */
    int rc = dial_start(t->loop, target_address(target, target->host), target->port, limit_ms, on_dialled, a, &a->dial);
    if (rc != 0) {
        free(a);
        return err_set(e, rc, "cannot start the probe: %s", err_string(rc));
    }
    dial_set_filter(a->dial, target_filter, &a->target);
    list_push(&t->running, &a->link);
    return 0;
}

void probe_tcp_fini(struct probe_tcp *t)
{
    LIST_FOR_EACH_SAFE (struct tcp_attempt, a, &t->running, link) {
        dial_cancel(a->dial);
        free(a);
    }
    list_init(&t->running);
}
