/* Runs the health probes that send given bytes over UDP, TCP or TLS and look for a text in the response.
 *
 * A probe dials, performs any TLS handshake, sends, and then reads. A stream may deliver the text of `match` in parts,
 * so it is collected up to RESPONSE_MAX. The response never appears in the output: it could be that of any service that
 * this server can reach. */
#include "config.h" /* _GNU_SOURCE */
#include "control/health/io/probe_exchange.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/io/clock.h"
#include "base/list.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "control/health/io/lookups.h"
#include "control/health/io/result.h"
#include "platform/net/dial.h"
#include "platform/net/tls.h"

#define RESPONSE_MAX   (64 * 1024)
#define READ_MAX       (16 * 1024) /* a whole TLS record, so that nothing stays behind in OpenSSL's buffer */
#define DIAL_MARGIN_MS 500
#define MISMATCH       "the response does not match"
#define MATCH          "response received"

struct probe_exchange {
    struct ev_loop *loop;
    struct lookups *lookups;
    char *ca_file;
    struct tls *tls[2]; /* indexed by is_insecure; created on first use, because loading the trust store is slow */
    probe_done_fn *done;
    probe_cost_fn *cost;
    void *arg;
    struct list running;
};

struct exchange_attempt {
    struct list link;
    struct probe_exchange *prober;
    uint64_t probe;
    const struct check_spec *spec;
    struct probe_target target;
    uint32_t timeout_ms;
    uint64_t started_ms, connected_ms; /* The latter is 0 until then. */
    struct dial *dial;                 /* NULL once the socket is open */
    struct tls_conn *tls;              /* NULL without TLS */
    size_t sent_len;
    struct buf response;
    ev_io io;
    ev_timer timeout;
};

static void exchange_free(struct exchange_attempt *x)
{
    ev_timer_stop(x->prober->loop, &x->timeout);
    ev_io_stop(x->prober->loop, &x->io);
    tls_close(x->tls);
    if (x->io.fd >= 0)
        close(x->io.fd);
    dial_cancel(x->dial);
    buf_fini(&x->response);
    list_remove(&x->link);
    free(x);
}

/* Reports the probe's result, closes its socket and frees it. */
static void finish(struct exchange_attempt *x, struct probe_result result)
{
    char summary[CHECK_OUTPUT_MAX];
    if (x->connected_ms != 0) {
        result.round_trip_ms = 1 + (uint32_t)(x->connected_ms - x->started_ms);
        result.response_ms = (uint32_t)(clock_mono_ms() - x->connected_ms);
    }
    target_annotate(&x->target, &result, summary);
    x->prober->done(x->prober->arg, x->probe, &result);
    exchange_free(x);
}

static bool has_match(const struct exchange_attempt *x)
{
    char match[CHECK_SPEC_TEXT_MAX];
    return check_option(x->spec, "match", match) > 0;
}

/* Returns whether a response contains the check's `match`, or the check has none. The first `searched_len` bytes are
 * known not to contain it. */
static bool matches(const struct exchange_attempt *x, const uint8_t *response, size_t len, size_t searched_len)
{
    char match[CHECK_SPEC_TEXT_MAX];
    size_t match_len = check_option(x->spec, "match", match);
    size_t start = searched_len - MIN(searched_len, match_len);
    return memmem(response + start, len - start, match, match_len) != NULL;
}

/* Makes `callback` the next step, once the socket is ready for `events`. */
static void wait_for(struct exchange_attempt *x, int events, void (*callback)(struct ev_loop *, ev_io *, int))
{
    ev_io_stop(x->prober->loop, &x->io);
    ev_io_set(&x->io, x->io.fd, events);
    ev_set_cb(&x->io, callback);
    ev_io_start(x->prober->loop, &x->io);
}

/* ── UDP ── */

/* Ends the probe when a response or an ICMP error arrives. */
static void on_datagram(struct ev_loop *loop, ev_io *io, int events)
{
    struct exchange_attempt *x = io->data;
    uint8_t response[UINT16_MAX];
    ssize_t len = recv(io->fd, response, sizeof(response), 0);
    if (len < 0 && errno == EAGAIN)
        return;
    if (len < 0)
        finish(x, result_of_errno(errno, dial_strerror(errno)));
    else if (matches(x, response, (size_t)len, 0))
        finish(x, result_passing(MATCH));
    else
        finish(x, result_error(MISMATCH));
}

static void send_datagram(struct exchange_attempt *x)
{
    char body[CHECK_SPEC_TEXT_MAX];
    size_t body_len = check_option(x->spec, "body", body);
    if (send(x->io.fd, body, body_len, 0) < 0)
        finish(x, result_of_errno(errno, dial_strerror(errno)));
    else
        wait_for(x, EV_READ, on_datagram);
}

/* ── TCP and TLS ── */

/* Returns the events that a step waits for: what TLS needs, or else `plain_events`. */
static int stream_events(const struct exchange_attempt *x, int plain_events)
{
    if (x->tls == NULL)
        return plain_events;
    return tls_wants_write(x->tls) ? EV_WRITE : EV_READ;
}

static void on_stream_data(struct ev_loop *loop, ev_io *io, int events)
{
    struct exchange_attempt *x = io->data;
    struct buf *response = &x->response;
    uint8_t part[READ_MAX];
    struct err e;
    size_t searched_len = response->len;
    ssize_t len = transport_read(io->fd, x->tls, part, MIN(sizeof(part), RESPONSE_MAX - response->len), &e);
    if (len < 0) {
        finish(x, result_error(response->len > 0 ? MISMATCH : e.text));
        return;
    }
    if (len == 0) {
        wait_for(x, stream_events(x, EV_READ), on_stream_data);
        return;
    }

    buf_append(response, part, (size_t)len);
    if (matches(x, response->data, response->len, searched_len))
        finish(x, result_passing(MATCH));
    else if (response->len == RESPONSE_MAX)
        finish(x, result_error(MISMATCH));
    else
        wait_for(x, EV_READ, on_stream_data);
}

/* Sends the rest of the body, and then waits for the response if the check has `match`. Without a body, the target
 * speaks first, and reading performs the TLS handshake. */
static void on_stream_ready(struct ev_loop *loop, ev_io *io, int events)
{
    struct exchange_attempt *x = io->data;
    char body[CHECK_SPEC_TEXT_MAX];
    struct err e;
    size_t body_len = check_option(x->spec, "body", body);
    while (x->sent_len < body_len) {
        ssize_t len = transport_write(io->fd, x->tls, body + x->sent_len, body_len - x->sent_len, &e);
        if (len < 0) {
            finish(x, result_error(e.text));
            return;
        }
        if (len == 0) {
            wait_for(x, stream_events(x, EV_WRITE), on_stream_ready);
            return;
        }
        x->sent_len += (size_t)len;
    }

    if (has_match(x))
        on_stream_data(loop, io, events);
    else
        finish(x, result_passing("connected"));
}

/* Returns 0, ERR_NOMEM from OpenSSL, or ERR_BADARG if the CA file is invalid. */
static int start_tls(struct exchange_attempt *x, struct err *e)
{
    struct tls **context = &x->prober->tls[x->spec->is_insecure];
    if (*context == NULL) {
        const struct tls_files files = {
            .ca = x->prober->ca_file, .is_insecure = x->spec->is_insecure, .is_probe = true, .is_resp = true};
        int rc = tls_new(&files, context, e);
        if (rc != 0)
            return rc;
    }
    tls_refresh(*context);
    char sni[CHECK_SPEC_TEXT_MAX];
    const char *name = x->target.host;
    if (check_option(x->spec, "sni", sni) > 0)
        name = sni;
    if (tls_open(*context, x->io.fd, name, &x->tls) != 0)
        return err_set_code(e, ERR_NOMEM);
    return 0;
}

static void start_stream(struct exchange_attempt *x)
{
    struct err e;
    bool is_tls = x->spec->type == CHECK_TLS;
    if (is_tls && start_tls(x, &e) != 0) {
        finish(x, result_unknown(e.text));
        return;
    }
    x->prober->cost(x->prober->arg, x->probe, is_tls ? PROBE_COST_HANDSHAKE : PROBE_COST_CONNECTION);
    wait_for(x, EV_WRITE, on_stream_ready);
}

/* ── probes ── */

/* Ends the probe, and records a lookup that is still running as abandoned. A UDP probe that has resolved its host but
 * not sent yet continues, and the timer repeats. */
static void on_timeout(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct exchange_attempt *x = timer->data;
    char text[RESULT_TIMEOUT_MAX];
    bool is_udp = x->spec->type == CHECK_UDP;
    if (x->dial != NULL && dial_is_resolving(x->dial)) {
        lookups_abandon(x->prober->lookups, x->target.client, clock_mono_ms());
        finish(x, result_timeout(TIMEOUT_RESPONSE, "timeout while resolving the host name"));
    } else if (x->dial != NULL) {
        if (!is_udp)
            finish(x, result_timeout(TIMEOUT_CONNECT, RESULT_NO_CONNECTION));
    } else if (x->response.len > 0) {
        finish(x, result_error(MISMATCH));
    } else if (!is_udp) {
        finish(x, result_timeout(TIMEOUT_RESPONSE, result_timeout_text(x->timeout_ms, text)));
    } else if (has_match(x)) {
        finish(x, result_timeout(TIMEOUT_RESPONSE, "no response"));
    } else {
        finish(x, result_passing("no response"));
    }
}

/* Called with the connected socket, or a negative error code. A failure ends the probe as critical, or without a
 * verdict (CHECK_NONE) if this host lacked resources. */
static void on_dialled(void *arg, int fd, int os_errno, const char *reason)
{
    struct exchange_attempt *x = arg;
    x->dial = NULL;
    if (fd < 0) {
        if (os_errno == ETIMEDOUT)
            finish(x, result_timeout(TIMEOUT_CONNECT, RESULT_NO_CONNECTION));
        else
            finish(x, result_of_errno(os_errno, reason));
        return;
    }

    ev_io_set(&x->io, fd, 0);
    x->connected_ms = clock_mono_ms();
    bool is_udp = x->spec->type == CHECK_UDP;
    /* A UDP timeout may pass, and a lost SYN must not count against an adaptive check, so their targets get it all. */
    if (is_udp || x->spec->is_adaptive)
        ev_timer_again(x->prober->loop, &x->timeout);
    if (is_udp)
        send_datagram(x);
    else
        start_stream(x);
}

/* Returns the time for the lookup and the connection. The probe's own timer must end a hung lookup, to record it. */
static uint32_t dial_timeout_ms(const struct exchange_attempt *x, const struct probe_job *job)
{
    if (x->spec->type == CHECK_UDP)
        return UINT32_MAX;
    if (job->connect_timeout_ms != 0 && !target_needs_lookup(&x->target, x->target.host))
        return job->connect_timeout_ms;
    return x->timeout_ms + DIAL_MARGIN_MS;
}

int probe_exchange_start(struct probe_exchange *p, const struct probe_job *job, const struct probe_target *target,
                         struct err *e)
{
    struct exchange_attempt *x = xmalloc(sizeof(*x));
    *x = (struct exchange_attempt){.prober = p, .probe = job->probe, .spec = job->check_spec, .target = *target};
    x->timeout_ms = job->check_spec->timeout_ms;
    x->started_ms = clock_mono_ms();

    bool is_udp = x->spec->type == CHECK_UDP;
    const char *host = target_address(target, target->host);
    if (is_udp && strcasecmp(host, "localhost") == 0) /* No failed handshake would select the next address. */
        host = "127.0.0.1";
    ev_now_update(p->loop);
    int rc = dial_start(p->loop, host, target->port, dial_timeout_ms(x, job), on_dialled, x, &x->dial);
    if (rc != 0) {
        free(x);
        return err_set(e, rc, "cannot start the probe: %s", err_string(rc));
    }
    if (is_udp)
        dial_use_udp(x->dial);
    dial_set_filter(x->dial, target_filter, &x->target);

    ev_io_init(&x->io, NULL, -1, 0);
    ev_timer_init(&x->timeout, on_timeout, x->timeout_ms / 1e3, x->timeout_ms / 1e3);
    ev_set_priority(&x->timeout, EV_MINPRI); /* After a stall, a pending response or error must win over the timeout. */
    x->io.data = x->timeout.data = x;
    ev_timer_start(p->loop, &x->timeout);

    list_push(&p->running, &x->link);
    return 0;
}

struct probe_exchange *probe_exchange_new(const struct prober_options *o)
{
    struct probe_exchange *p = xmalloc(sizeof(*p));
    *p = (struct probe_exchange){
        .loop = o->loop, .lookups = o->lookups, .done = o->done, .cost = o->cost, .arg = o->arg};
    list_init(&p->running);
    if (o->ca_file != NULL)
        p->ca_file = xstrdup(o->ca_file);
    return p;
}

void probe_exchange_free(struct probe_exchange *p)
{
    LIST_WHILE_FIRST (struct exchange_attempt, first, &p->running, link)
        exchange_free(first);
    tls_free(p->tls[0]);
    tls_free(p->tls[1]);
    free(p->ca_file);
    free(p);
}
