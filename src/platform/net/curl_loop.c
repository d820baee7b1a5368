/* curl_multi_add_handle requests a 0 ms timer, which starts the transfer. curl then registers the sockets to watch.
 * Each event is passed to curl_multi_socket_action, after which the finished transfers are removed and reported.
 *
 * curl must not be re-entered from its own callbacks, so they only start and stop watchers, and even a timeout of 0
 * goes through the timer. `done` runs outside those callbacks and may start another transfer. If a watcher cannot be
 * allocated, the socket callback returns an error and curl fails the transfers. */
#include "platform/net/curl_loop.h"

#include <stdbool.h>
#include <stdlib.h>

#include "base/io/timer.h"
#include "base/must.h"

struct curl_loop {
    struct ev_loop *loop;
    CURLM *multi;
    ev_timer timer;
    bool stays_connected;
    curl_done_fn *done;
    void *arg;
};

struct socket_watcher { /* watches one curl socket; attached to it with curl_multi_assign */
    ev_io io;
    struct curl_loop *owner;
};

/* Calls `done` for each finished transfer, after removing its handle unless connections are to stay open. */
static void report_finished(struct curl_loop *c)
{
    for (;;) {
        int left;
        CURLMsg *msg = curl_multi_info_read(c->multi, &left);
        if (msg == NULL)
            return;
        if (msg->msg != CURLMSG_DONE)
            continue;
        CURL *easy = msg->easy_handle;
        CURLcode code = msg->data.result; /* Removing the handle invalidates `msg`. */
        if (!c->stays_connected)
            must(curl_multi_remove_handle(c->multi, easy) == CURLM_OK);
        c->done(c->arg, easy, code);
    }
}

/* Lets curl handle events on a socket, or its timeout, and reports the transfers that have finished. */
static void step(struct curl_loop *c, curl_socket_t fd, int events)
{
    int running;
    /* This fails only when out of memory. The affected transfers then end with an error or time out. */
    (void)curl_multi_socket_action(c->multi, fd, events, &running);
    report_finished(c);
}

static void on_io(struct ev_loop *loop, ev_io *io, int revents)
{
    struct curl_loop *c = ((struct socket_watcher *)io)->owner;
    int events = 0;
    if (revents & EV_READ)
        events |= CURL_CSELECT_IN;
    if (revents & EV_WRITE)
        events |= CURL_CSELECT_OUT;
    step(c, io->fd, events);
}

static void on_timer(struct ev_loop *loop, ev_timer *timer, int revents)
{
    step(timer->data, CURL_SOCKET_TIMEOUT, 0);
}

/* Called by curl to set its single timer. A negative timeout stops the timer. Always returns 0. */
static int set_timer(CURLM *multi, long timeout_ms, void *arg)
{
    struct curl_loop *c = arg;
    ev_timer_stop(c->loop, &c->timer);
    if (timeout_ms < 0)
        return 0;
    timer_restart_from_now(c->loop, &c->timer, (uint64_t)timeout_ms);
    return 0;
}

/* Called by curl with the events that it needs on a socket. Creates, updates or frees the socket's watcher, which curl
 * passes back as `assigned`. Returns 0, or -1 if a watcher cannot be created. */
static int set_socket(CURL *easy, curl_socket_t fd, int what, void *arg, void *assigned)
{
    struct curl_loop *c = arg;
    struct socket_watcher *w = assigned;
    if (w != NULL)
        ev_io_stop(c->loop, &w->io);
    if (what == CURL_POLL_REMOVE) {
        free(w);
        return 0;
    }
    if (w == NULL) {
        w = malloc(sizeof(*w));
        if (w == NULL)
            return -1;
        if (curl_multi_assign(c->multi, fd, w) != CURLM_OK) {
            free(w);
            return -1;
        }
        w->owner = c;
    }
    int events = 0;
    if (what & CURL_POLL_IN)
        events |= EV_READ;
    if (what & CURL_POLL_OUT)
        events |= EV_WRITE;
    ev_io_init(&w->io, on_io, fd, events);
    ev_io_start(c->loop, &w->io);
    return 0;
}

int curl_loop_new(struct ev_loop *loop, long max_idle, curl_done_fn *done, void *arg, struct curl_loop **out)
{
    if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
        return ERR_NOMEM;
    struct curl_loop *c = calloc(1, sizeof(*c));
    CURLM *multi = curl_multi_init();
    if (c == NULL || multi == NULL) {
        free(c);
        curl_multi_cleanup(multi);
        curl_global_cleanup();
        return ERR_NOMEM;
    }
    *c = (struct curl_loop){.loop = loop, .multi = multi, .done = done, .arg = arg};
    ev_timer_init(&c->timer, on_timer, 0., 0.);
    c->timer.data = c;
    curl_multi_setopt(multi, CURLMOPT_SOCKETFUNCTION, set_socket);
    curl_multi_setopt(multi, CURLMOPT_SOCKETDATA, c);
    curl_multi_setopt(multi, CURLMOPT_TIMERFUNCTION, set_timer);
    curl_multi_setopt(multi, CURLMOPT_TIMERDATA, c);
    curl_multi_setopt(multi, CURLMOPT_MAXCONNECTS, max_idle);
    *out = c;
    return 0;
}

void curl_loop_stay_connected(struct curl_loop *c)
{
    c->stays_connected = true;
}

void curl_loop_free(struct curl_loop *c)
{
    if (c == NULL)
        return;
    curl_multi_cleanup(c->multi); /* may still call set_socket */
    ev_timer_stop(c->loop, &c->timer);
    curl_global_cleanup();
    free(c);
}

int curl_loop_add(struct curl_loop *c, CURL *easy)
{
    if (curl_multi_add_handle(c->multi, easy) != CURLM_OK)
        return ERR_NOMEM;
    return 0;
}

void curl_loop_remove(struct curl_loop *c, CURL *easy)
{
    must(curl_multi_remove_handle(c->multi, easy) == CURLM_OK);
}
