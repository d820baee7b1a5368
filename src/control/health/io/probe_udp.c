#include "config.h" /* _GNU_SOURCE */
#include "control/health/io/probe_udp.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "control/health/io/lookups.h"
#include "control/health/io/result.h"
#include "platform/net/dial.h"

struct udp_exchange {
    struct list link;
    struct probe_udp *owner;
    uint64_t probe;
    const struct check_spec *spec;
    struct probe_target target;
    struct dial *dial; /* NULL once the socket is open */
    ev_io io;
    ev_timer timeout;
};

static void exchange_free(struct udp_exchange *x)
{
    ev_timer_stop(x->owner->loop, &x->timeout);
    ev_io_stop(x->owner->loop, &x->io);
    if (x->io.fd >= 0)
        close(x->io.fd);
    dial_cancel(x->dial);
    list_remove(&x->link);
    free(x);
}

/* Reports the probe's result, closes its socket and frees it. */
static void finish(struct udp_exchange *x, struct probe_result result)
{
    char summary[CHECK_OUTPUT_MAX];
    target_annotate(&x->target, &result, summary);
    x->owner->done(x->owner->arg, x->probe, &result);
    exchange_free(x);
}

/* Ends the probe as critical if the lookup is still running, which is recorded as abandoned. After the datagram was
 * sent, silence passes unless the check has `match`. Between those two stages it does nothing, and the timer
 * repeats. */
static void on_timeout(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct udp_exchange *x = timer->data;
    char match[CHECK_SPEC_TEXT_MAX];
    if (x->dial != NULL && dial_is_resolving(x->dial)) {
        lookups_abandon(x->owner->lookups, x->target.client, clock_mono_ms());
        finish(x, result_timeout(TIMEOUT_RESPONSE, "timeout while resolving the host name"));
    } else if (x->dial == NULL) {
        bool expects_response = check_option(x->spec, "match", match) > 0;
        if (expects_response)
            finish(x, result_timeout(TIMEOUT_RESPONSE, "no response"));
        else
            finish(x, result_passing("no response"));
    }
}

/* Ends the probe when a response or an ICMP error arrives. Without a `match` option, any response passes. */
static void on_readable(struct ev_loop *loop, ev_io *io, int events)
{
    struct udp_exchange *x = io->data;
    char match[CHECK_SPEC_TEXT_MAX], response[UINT16_MAX];
    size_t match_len = check_option(x->spec, "match", match);
    ssize_t len = recv(io->fd, response, sizeof(response), 0);
    if (len < 0 && errno == EAGAIN)
        return;
    if (len < 0)
        finish(x, result_of_errno(errno, dial_strerror(errno)));
    else if (memmem(response, (size_t)len, match, match_len) == NULL)
        finish(x, result_error("the response does not match"));
    else
        finish(x, result_passing("response received"));
}

/* Called with the connected socket, or a negative error code. Sends the check's `body` and waits for a response. A
 * failure ends the probe as critical, or without a verdict (CHECK_NONE) if this host lacked resources. */
static void on_dialled(void *arg, int fd, int os_errno, const char *reason)
{
    struct udp_exchange *x = arg;
    char body[CHECK_SPEC_TEXT_MAX];
    x->dial = NULL;
    ev_io_set(&x->io, fd, EV_READ);
    if (fd < 0) {
        finish(x, result_of_errno(os_errno, reason));
        return;
    }
    size_t body_len = check_option(x->spec, "body", body);
    if (send(fd, body, body_len, 0) < 0) {
        finish(x, result_of_errno(errno, dial_strerror(errno)));
        return;
    }
    ev_io_start(x->owner->loop, &x->io);
    ev_timer_again(x->owner->loop, &x->timeout); /* A timeout passes, so the target gets all of it. */
}

int probe_udp_start(struct probe_udp *u, const struct probe_job *job, const struct probe_target *target, struct err *e)
{
    struct udp_exchange *x = malloc(sizeof(*x));
    if (x == NULL)
        return err_set(e, ERR_NOMEM, "cannot start the probe: out of memory");
    *x = (struct udp_exchange){.owner = u, .probe = job->probe, .spec = job->check_spec, .target = *target};
    const char *host = target_address(target, target->host);
    if (strcasecmp(host, "localhost") == 0) /* UDP has no handshake whose failure would select the next address. */
        host = "127.0.0.1";
    ev_now_update(u->loop);
    int rc = dial_start(u->loop, host, target->port, UINT32_MAX, on_dialled, x, &x->dial);
    if (rc != 0) {
        free(x);
        return err_set(e, rc, "cannot start the probe: %s", err_string(rc));
    }
    dial_use_udp(x->dial);
    dial_set_filter(x->dial, target_filter, &x->target);
    ev_io_init(&x->io, on_readable, -1, 0);
    ev_timer_init(&x->timeout, on_timeout, job->check_spec->timeout_ms / 1e3, job->check_spec->timeout_ms / 1e3);
    ev_set_priority(&x->timeout, EV_MINPRI); /* After a stall, a pending ICMP error must win over the timeout. */
    x->io.data = x->timeout.data = x;
    ev_timer_start(u->loop, &x->timeout);
    list_push(&u->running, &x->link);
    return 0;
}

void probe_udp_fini(struct probe_udp *u)
{
    LIST_WHILE_FIRST (struct udp_exchange, first, &u->running, link)
        exchange_free(first);
}
