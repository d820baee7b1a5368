/* Connects to a host and port without blocking the event loop.
 *
 * A numeric address is used directly in a non-blocking connect. A host name is resolved with getaddrinfo, so that the
 * result matches that of other programs (hosts file, search domains, NSS). getaddrinfo blocks, so each lookup runs in
 * its own thread, which signals completion by closing its end of a pipe.
 *
 * Each address gets a share of the timeout before the next one is tried. The event loop does not wait for a hung
 * lookup: it shares the lookup state with the thread, and the last of the two to release it frees it. Threads can
 * therefore accumulate only for the duration of the resolver's own timeout, about 10 s. Callers limit them by pausing
 * between attempts or by counting them (control/health/io/lookups.h). */
#include "config.h" /* _GNU_SOURCE */
#include "platform/net/dial.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/timer.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "platform/net/sockopt.h"
#include "platform/sys/thread.h"

struct dial_lookup {         /* shared by the event loop and the lookup thread */
    atomic_bool is_released; /* One of the two owners has released the lookup, so the other frees it. */
    int done_fd;             /* the thread's end of the pipe */
    int code;                /* return value of getaddrinfo */
    struct addrinfo *found;
    char port[8], host[];
};

struct dial {
    struct ev_loop *loop;
    dial_done_fn *done;
    void *arg;
    struct dial_lookup *lookup; /* NULL once the host is resolved */
    struct addrinfo *found, *next;
    ev_io io;           /* watches the lookup's pipe, and later the socket */
    ev_timer timer;     /* timeout of the lookup, and later of each connection attempt */
    ev_tstamp deadline; /* deadline for the whole operation */
    int os_errno;       /* of the last failed attempt; see dial_done_fn */
    dial_filter_fn *filter;
    const void *filter_arg;
    bool is_udp, is_hidden;
    char reason[ERR_TEXT_MAX];
};

/* ── name resolution ── */

/* Gives up one of the lookup's two references, of the event loop and of the thread. The second call frees it. */
static void lookup_release(struct dial_lookup *l)
{
    if (!atomic_exchange(&l->is_released, true))
        return;
    if (l->found != NULL)
        freeaddrinfo(l->found);
    free(l);
}

/* Resolves the host and port into l->found, which may block. Returns the result of getaddrinfo. */
static int resolve(struct dial_lookup *l, int flags)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV | flags};
    return getaddrinfo(l->host, l->port, &hints, &l->found);
}

/* The lookup thread. Resolves the host, and then closes its end of the pipe to wake the event loop. */
static void *lookup_run(void *arg)
{
    struct dial_lookup *l = arg;
    int done_fd = l->done_fd;
    l->code = resolve(l, 0);
    lookup_release(l);
    close(done_fd);
    return NULL;
}

/* Starts the lookup thread with signals blocked, because the event loop handles them. */
static int lookup_start(struct dial_lookup *l)
{
    pthread_attr_t attr;
    pthread_t thread;
    if (pthread_attr_init(&attr) != 0)
        return ERR_IO;
    pthread_attr_setdetachstate(&attr, PTHREAD_CREATE_DETACHED);
    int rc = thread_start(&thread, &attr, lookup_run, l);
    pthread_attr_destroy(&attr);
    if (rc != 0)
        return ERR_IO;
    return 0;
}

/* ── connection attempts ── */

/* Stops the watchers, and closes the current descriptor: the lookup's pipe or the connecting socket. */
static void stop(struct dial *d)
{
    ev_timer_stop(d->loop, &d->timer);
    ev_io_stop(d->loop, &d->io);
    if (d->io.fd >= 0)
        close(d->io.fd);
    d->io.fd = -1;
}

/* Records why an attempt has failed. */
static void set_error(struct dial *d, int os_errno, const char *reason)
{
    d->os_errno = os_errno;
    CSTR_COPY(d->reason, reason);
}

/* Frees the dial, and then calls its callback with the connected socket, or with the last failure if `fd` is -1. */
static void finish(struct dial *d, int fd)
{
    const struct dial ended = *d;
    dial_cancel(d);
    if (fd >= 0)
        ended.done(ended.arg, fd, 0, "");
    else if (dial_is_local_error(ended.os_errno))
        ended.done(ended.arg, ERR_LIMIT, ended.os_errno, ended.reason);
    else
        ended.done(ended.arg, ERR_UNAVAILABLE, ended.os_errno, ended.reason);
}

/* Starts watching the current descriptor for `events`, with a timeout of `s` seconds. Does not block. */
static void start_watching(struct dial *d, int events, double s)
{
    ev_io_set(&d->io, d->io.fd, events);
    ev_io_start(d->loop, &d->io);
    timer_restart(d->loop, &d->timer, MAX(s, 0.));
}

/* Returns a socket that is connecting to the address, or -1 after recording the reason. */
static int start_connect(struct dial *d, const struct addrinfo *a)
{
    if (d->filter != NULL) {
        const char *denial = d->filter(d->filter_arg, a->ai_addr);
        if (denial != NULL) {
            set_error(d, 0, denial);
            return -1;
        }
    }

    int type = d->is_udp ? SOCK_DGRAM : SOCK_STREAM;
    int fd = socket(a->ai_family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        set_error(d, errno, dial_strerror(errno));
        return -1;
    }
    if (d->is_hidden) {
        hide_connection(fd);
        dial_keep_icmp_errors(fd);
    }

    int rc = connect(fd, a->ai_addr, a->ai_addrlen);
    if (rc != 0 && errno != EINPROGRESS) {
        set_error(d, errno, dial_strerror(errno));
        close(fd);
        return -1;
    }
    return fd;
}

/* Starts connecting to the next address that does not fail immediately, or reports the last failure if none is left.
 * The remaining time is divided equally among the remaining addresses. Reporting the failure frees the dial. */
static void try_next(struct dial *d)
{
    while (d->next != NULL) {
        const struct addrinfo *a = d->next;
        d->next = a->ai_next;
        if (d->os_errno != 0 && dial_lacks_ipv6_source(a->ai_addr))
            continue;
        int fd = start_connect(d, a);
        if (fd < 0)
            continue;
        unsigned n_addresses = 0;
        for (; a != NULL; a = a->ai_next)
            n_addresses++;
        d->io.fd = fd;
        start_watching(d, EV_WRITE, (d->deadline - ev_now(d->loop)) / n_addresses);
        return;
    }
    finish(d, -1);
}

/* Handles a timeout. During the lookup it fails the dial, and during a connection attempt it moves on to the next
 * address. */
static void on_timer(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct dial *d = timer->data;
    stop(d);
    if (dial_is_resolving(d)) {
        set_error(d, EHOSTUNREACH, "timeout while resolving the host name");
        finish(d, -1);
        return;
    }
    set_error(d, ETIMEDOUT, dial_strerror(ETIMEDOUT));
    try_next(d);
}

/* Called when a connection attempt has ended. On success, frees the dial and passes the socket to the callback.
 * Otherwise tries the next address. */
static void on_connected(struct dial *d)
{
    int fd = d->io.fd;
    int code = dial_result(fd);
    if (code == 0) {
        ev_io_stop(d->loop, &d->io);
        d->io.fd = -1;     /* Ownership of the socket passes to the callback. */
        if (!d->is_hidden) /* A hidden connection sends nothing. */
            sockopt_set(fd, IPPROTO_TCP, TCP_NODELAY, 1);
        finish(d, fd);
        return;
    }
    set_error(d, code, dial_strerror(code));
    stop(d);
    try_next(d);
}

/* Called when the lookup has ended. Takes its addresses and connects to the first, or fails the dial if there is
 * none. */
static void on_resolved(struct dial *d)
{
    struct dial_lookup *l = d->lookup;
    stop(d);
    d->lookup = NULL;
    if (l->code != 0) {
        d->os_errno = EHOSTUNREACH;
        snprintf(d->reason, sizeof(d->reason), "cannot resolve %s: %s", l->host, gai_strerror(l->code));
    }
    d->found = d->next = l->found;
    l->found = NULL;
    lookup_release(l);
    try_next(d);
}

static void on_io(struct ev_loop *loop, ev_io *io, int events)
{
    struct dial *d = io->data;
    if (d->lookup != NULL)
        on_resolved(d);
    else
        on_connected(d);
}

/* ── lifecycle ── */

/* Starts resolving the host. A numeric address needs no thread, but the first attempt is still deferred to the event
 * loop, so that `done` is never called from within dial_start. */
static int start_resolving(struct dial *d, struct dial_lookup *l, double timeout_s)
{
    int ends[2];
    l->code = resolve(l, AI_NUMERICHOST);
    if (l->code != EAI_NONAME) {
        atomic_store(&l->is_released, true);
        ev_feed_event(d->loop, &d->io, EV_CUSTOM);
        return 0;
    }

    if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0)
        return ERR_IO;
    l->done_fd = ends[1];
    int rc = lookup_start(l);
    if (rc != 0) {
        close(ends[0]);
        close(ends[1]);
        return rc;
    }
    d->io.fd = ends[0];
    start_watching(d, EV_READ, timeout_s);
    return 0;
}

int dial_start(struct ev_loop *loop, const char *host, uint16_t port, uint32_t timeout_ms, dial_done_fn *done,
               void *arg, struct dial **out)
{
    size_t host_size = strlen(host) + 1;
    struct dial *d = xcalloc(1, sizeof(*d));
    struct dial_lookup *l = xcalloc(1, sizeof(*l) + host_size);
    memcpy(l->host, host, host_size);
    snprintf(l->port, sizeof(l->port), "%u", port);

    *d =
        (struct dial){.loop = loop, .done = done, .arg = arg, .lookup = l, .deadline = ev_now(loop) + timeout_ms / 1e3};
    ev_io_init(&d->io, on_io, -1, 0);
    ev_timer_init(&d->timer, on_timer, 0., 0.);
    ev_set_priority(&d->timer, -1); /* After a stall, a result that has arrived precedes the timeout. */
    d->io.data = d->timer.data = d;

    int rc = start_resolving(d, l, timeout_ms / 1e3);
    if (rc != 0) {
        if (l->found != NULL)
            freeaddrinfo(l->found);
        free(l);
        free(d);
        return rc;
    }

    *out = d;
    return 0;
}

void dial_use_udp(struct dial *d)
{
    d->is_udp = true;
}

void dial_hide(struct dial *d)
{
    d->is_hidden = true;
}

void dial_set_filter(struct dial *d, dial_filter_fn *filter, const void *arg)
{
    d->filter = filter;
    d->filter_arg = arg;
}

bool dial_is_resolving(const struct dial *d)
{
    return d->lookup != NULL;
}

void dial_cancel(struct dial *d)
{
    if (d == NULL)
        return;
    stop(d);
    if (d->lookup != NULL)
        lookup_release(d->lookup);
    if (d->found != NULL)
        freeaddrinfo(d->found);
    free(d);
}
