#include "control/health/io/probe_tcp.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "control/health/io/result.h"
#include "platform/net/dial.h"

struct tcp_attempt {
    struct list link;
    struct probe_tcp *prober;
    uint64_t probe;
    uint32_t timeout_ms;
    struct probe_target target;
    struct dial *dial;
};

/* Called when the connection attempt has ended. Closes the socket, reports the probe's result and frees the attempt. */
static void on_dialled(void *arg, int fd, int os_errno, const char *reason)
{
    struct tcp_attempt *a = arg;
    char timeout[RESULT_TIMEOUT_MAX], summary[CHECK_OUTPUT_MAX];
    struct probe_result result = result_passing("connected");
    if (fd >= 0)
        close(fd);
    else if (os_errno == ETIMEDOUT)
        result = result_timeout(TIMEOUT_CONNECT, result_timeout_text(a->timeout_ms, timeout));
    else
        result = result_of_errno(os_errno, reason);
    result.is_denied = fd < 0 && os_errno == 0;
    result.skips_prerouting = target_is_own_external(&a->target);
    target_annotate(&a->target, &result, summary);
    list_remove(&a->link);
    a->prober->done(a->prober->arg, a->probe, &result);
    free(a);
}

int probe_tcp_start(struct probe_tcp *t, const struct probe_job *job, const struct probe_target *target, struct err *e)
{
    struct tcp_attempt *a = xmalloc(sizeof(*a));
    *a = (struct tcp_attempt){
        .prober = t, .probe = job->probe, .timeout_ms = job->check_spec->timeout_ms, .target = *target};
    uint32_t limit_ms = a->timeout_ms;
    if (job->connect_timeout_ms != 0)
        limit_ms = job->connect_timeout_ms;
    ev_now_update(t->loop); /* libev's cached time may be stale in a long event loop iteration */
    int rc = dial_start(t->loop, target_address(target, target->host), target->port, limit_ms, on_dialled, a, &a->dial);
    if (rc != 0) {
        free(a);
        return err_set(e, rc, "cannot start the probe: %s", err_string(rc));
    }
    dial_hide(a->dial);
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
