/* Runs libcurl transfers on a libev event loop.
 *
 * curl_multi_add_handle requests a 0 ms timer, which starts the transfer. curl then registers the sockets to watch.
 * Each event is passed to curl_multi_socket_action, after which the finished transfers are removed and reported.
 *
 * curl must not be re-entered from its own callbacks, so they only start and stop watchers, and even a timeout of 0
 * goes through the timer. `done` runs outside those callbacks and may start another transfer. The socket callback must
 * not return an error, because curl would then stop the timers of all transfers, and they would never end.
 *
 * curl must not look up names, because ending a transfer would block until its resolver thread exits. Only 7.87 and
 * later can be told otherwise. A transfer to a host name therefore runs like this:
 *
 *     curl has a connection or a cached address ──────────────────────────────────────────► done
 *     curl asks to start a lookup, which is refused ──► our lookup ──► the transfer again ──► done
 *
 * CURLOPT_RESOLVE puts the addresses into curl's cache, where they never expire. The cache is therefore a share handle
 * that is replaced every minute. */
#include "config.h" /* _GNU_SOURCE */
#include "platform/net/curl_loop.h"

#include <arpa/inet.h>
#include <fnmatch.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/compat.h"
#include "base/io/timer.h"
#include "base/list.h"
#include "base/must.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "platform/net/dial.h"
#include "platform/net/tls.h"

#define NAME_CACHE_MS     60000
#define LOOKUP_TIMEOUT_MS 30000 /* for a transfer without a deadline */

struct curl_loop {
    struct ev_loop *loop;
    CURLM *multi;
    ev_timer timer;
    bool stays_connected;
    curl_done_fn *done;
    void *arg;
    struct list named; /* of struct named_transfer */
    CURLSH *cache;     /* the resolved names, or NULL before the first transfer to a host name */
    uint64_t cache_end_ms;
};

struct named_transfer { /* a transfer to a host name */
    struct list link;
    struct curl_loop *parent;
    CURL *easy;
    CURLSH *cache;        /* the one that `easy` uses */
    uint64_t deadline_ms; /* or UINT64_MAX */
    struct dial *lookup;  /* NULL unless it is running */
    ev_timer timeout;     /* of the lookup */
    bool wants_lookup, has_looked_up;
    struct buf entry;           /* "HOST:PORT:ADDRESS,ADDRESS..." */
    struct curl_slist *entries; /* for CURLOPT_RESOLVE */
    uint16_t port;
    char host[];
};

struct socket_watcher { /* watches one curl socket; attached to it with curl_multi_assign */
    ev_io io;
    struct curl_loop *parent;
};

/* ── host names ── */

/* Called by curl if it needs a lookup. The transfer then fails with CURLE_COULDNT_RESOLVE_HOST. */
static int refuse_lookup(void *resolver, void *reserved, void *arg)
{
    struct named_transfer *t = arg;
    t->wants_lookup = true;
    return 1;
}

/* Returns the current cache of resolved names, or NULL if libcurl is out of memory. */
static CURLSH *current_cache(struct curl_loop *c)
{
    uint64_t now_ms = clock_mono_ms();
    if (now_ms < c->cache_end_ms)
        return c->cache;
    CURLSH *cache = curl_share_init();
    if (cache == NULL || curl_share_setopt(cache, CURLSHOPT_SHARE, CURL_LOCK_DATA_DNS) != CURLSHE_OK) {
        curl_share_cleanup(cache);
        return NULL;
    }
    curl_share_cleanup(c->cache); /* This does nothing while a transfer uses it; see named_free. */
    c->cache = cache;
    c->cache_end_ms = now_ms + NAME_CACHE_MS;
    return cache;
}

static struct named_transfer *named_find(const struct curl_loop *c, const CURL *easy)
{
    LIST_FOR_EACH (struct named_transfer, t, &c->named, link)
        if (t->easy == easy)
            return t;
    return NULL;
}

static void stop_lookup(struct named_transfer *t)
{
    dial_cancel(t->lookup);
    t->lookup = NULL;
    ev_timer_stop(t->parent->loop, &t->timeout);
}

/* Accepts NULL. The handle must not be in the multi handle. */
static void named_free(struct named_transfer *t)
{
    if (t == NULL)
        return;
    stop_lookup(t);
    curl_easy_setopt(t->easy, CURLOPT_RESOLVER_START_FUNCTION, NULL);
    curl_easy_setopt(t->easy, CURLOPT_RESOLVE, NULL);
    curl_easy_setopt(t->easy, CURLOPT_SHARE, NULL);
    if (t->cache != t->parent->cache)
        curl_share_cleanup(t->cache);
    curl_slist_free_all(t->entries);
    buf_fini(&t->entry);
    list_remove(&t->link);
    free(t);
}

/* Reports the end of a transfer whose handle is not in the multi handle. */
static void named_fail(struct named_transfer *t, CURLcode code)
{
    struct curl_loop *c = t->parent;
    CURL *easy = t->easy;
    named_free(t);
    c->done(c->arg, easy, code);
}

static void on_lookup_timeout(struct ev_loop *loop, ev_timer *timer, int revents)
{
    struct named_transfer *t = timer->data;
    named_fail(t, t->deadline_ms != UINT64_MAX ? CURLE_OPERATION_TIMEDOUT : CURLE_COULDNT_RESOLVE_HOST);
}

/* Returns NULL if libcurl is out of memory. */
static struct named_transfer *named_new(struct curl_loop *c, CURL *easy, const char *host, uint16_t port)
{
    struct named_transfer *t = xcalloc(1, sizeof(*t) + strlen(host) + 1);
    t->parent = c;
    t->easy = easy;
    t->cache = current_cache(c);
    t->deadline_ms = UINT64_MAX;
    t->port = port;
    strcpy(t->host, host);
    ev_timer_init(&t->timeout, on_lookup_timeout, 0., 0.);
    t->timeout.data = t;
    list_push(&c->named, &t->link);
    if (t->cache == NULL || curl_easy_setopt(easy, CURLOPT_SHARE, t->cache) != CURLE_OK) {
        named_free(t);
        return NULL;
    }
    curl_easy_setopt(easy, CURLOPT_RESOLVER_START_FUNCTION, refuse_lookup);
    curl_easy_setopt(easy, CURLOPT_RESOLVER_START_DATA, t);
    return t;
}

/* Runs the transfer with the addresses in t->entry. */
static CURLcode resume(struct named_transfer *t)
{
    uint64_t now_ms = clock_mono_ms();
    if (now_ms >= t->deadline_ms)
        return CURLE_OPERATION_TIMEDOUT;
    if (t->deadline_ms != UINT64_MAX)
        curl_easy_setopt(t->easy, CURLOPT_TIMEOUT_MS, (long)(t->deadline_ms - now_ms));
    t->entries = curl_slist_append(NULL, buf_cstr(&t->entry));
    if (t->entries == NULL)
        return CURLE_OUT_OF_MEMORY;
    curl_easy_setopt(t->easy, CURLOPT_RESOLVE, t->entries);
    if (curl_multi_add_handle(t->parent->multi, t->easy) != CURLM_OK)
        return CURLE_OUT_OF_MEMORY;
    return CURLE_OK;
}

/* A dial_filter_fn that appends each address to the transfer's entry and skips it, so that the dial only resolves. */
static const char *collect_address(const void *arg, const struct sockaddr *to)
{
    struct buf *entry = &((struct named_transfer *)(uintptr_t)arg)->entry;
    char text[INET6_ADDRSTRLEN];
    if (entry->len > 0 && entry->data[entry->len - 1] != ':')
        buf_putc(entry, ',');
    if (to->sa_family == AF_INET6) {
        const struct sockaddr_in6 *v6 = (const void *)to;
        buf_printf(entry, "[%s]", inet_ntop(AF_INET6, &v6->sin6_addr, text, sizeof(text)));
    } else {
        const struct sockaddr_in *v4 = (const void *)to;
        buf_puts(entry, inet_ntop(AF_INET, &v4->sin_addr, text, sizeof(text)));
    }
    return "collected";
}

static void on_looked_up(void *arg, int fd, int os_errno, const char *reason)
{
    struct named_transfer *t = arg;
    t->lookup = NULL;
    stop_lookup(t);
    CURLcode code = CURLE_COULDNT_RESOLVE_HOST;
    if (os_errno == 0) /* The dial has skipped all addresses. */
        code = resume(t);
    if (code != CURLE_OK)
        named_fail(t, code);
}

/* These names need no entry in the hosts file (RFC 6761 section 6.3). */
static bool is_localhost(const char *host)
{
    return strcasecmp(host, "localhost") == 0 || fnmatch("*.localhost", host, FNM_CASEFOLD) == 0;
}

/* Starts the lookup for a handle that is not in the multi handle. The transfer follows it. */
static CURLcode look_up(struct named_transfer *t)
{
    struct ev_loop *loop = t->parent->loop;
    t->has_looked_up = true;
    buf_printf(&t->entry, "%s:%u:", t->host, t->port);
    if (is_localhost(t->host)) {
        buf_puts(&t->entry, "127.0.0.1,[::1]");
        return resume(t);
    }
    if (dial_start(loop, t->host, t->port, UINT32_MAX, on_looked_up, t, &t->lookup) != 0)
        return CURLE_OUT_OF_MEMORY;
    dial_set_filter(t->lookup, collect_address, t);
    if (t->deadline_ms != UINT64_MAX)
        timer_restart_at(loop, &t->timeout, t->deadline_ms);
    else
        timer_restart_from_now(loop, &t->timeout, LOOKUP_TIMEOUT_MS);
    return CURLE_OK;
}

/* ── the event loop ── */

/* Handles the end of curl's attempt at a transfer. */
static void on_finished(struct curl_loop *c, CURL *easy, CURLcode code)
{
    struct named_transfer *t = named_find(c, easy);
    if (t != NULL && t->wants_lookup && !t->has_looked_up) {
        must(curl_multi_remove_handle(c->multi, easy) == CURLM_OK);
        code = look_up(t);
        if (code != CURLE_OK)
            named_fail(t, code);
        return;
    }
    if (!c->stays_connected)
        curl_loop_remove(c, easy);
    c->done(c->arg, easy, code);
}

/* Calls `done` for each finished transfer, after removing its handle unless connections are to stay open. */
static void report_finished(struct curl_loop *c)
{
    for (;;) {
        int left;
        CURLMsg *msg = curl_multi_info_read(c->multi, &left);
        if (msg == NULL)
            return;
        if (msg->msg == CURLMSG_DONE)
            on_finished(c, msg->easy_handle, msg->data.result);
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
    struct curl_loop *c = ((struct socket_watcher *)io)->parent;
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
 * passes back as `assigned`. Always returns 0. */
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
        w = xmalloc(sizeof(*w));
        if (curl_multi_assign(c->multi, fd, w) != CURLM_OK) {
            free(w);
            return 0;
        }
        w->parent = c;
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
    CURLM *multi = curl_multi_init();
    if (multi == NULL) {
        curl_global_cleanup();
        return ERR_NOMEM;
    }

    struct curl_loop *c = xmalloc(sizeof(*c));
    *c = (struct curl_loop){.loop = loop, .multi = multi, .done = done, .arg = arg};
    ev_timer_init(&c->timer, on_timer, 0., 0.);
    c->timer.data = c;
    list_init(&c->named);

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
    curl_share_cleanup(c->cache);
    curl_global_cleanup();
    free(c);
}

/* Accepts an IPv6 address with or without brackets. */
static bool is_numeric(const char *host)
{
    struct in_addr v4;
    return strchr(host, ':') != NULL || inet_aton(host, &v4) != 0;
}

/* Sets what all transfers need. An empty proxy overrides the proxy environment variables. */
static bool set_common(CURL *easy)
{
    return compat_limit_protocols(easy) == CURLE_OK && curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L) == CURLE_OK &&
           curl_easy_setopt(easy, CURLOPT_PROXY, "") == CURLE_OK;
}

/* Starts a transfer. `to->timeout_ms` is 0 if it has no deadline. */
static int start(struct curl_loop *c, CURL *easy, const struct curl_destination *to)
{
    /* The first transfer certainly needs a lookup. A refused one would appear as an error in a transcript. */
    bool looks_up_first = c->cache == NULL && to->timeout_ms == 0;
    if (!set_common(easy))
        return ERR_NOMEM;
    if (is_numeric(to->host))
        return curl_multi_add_handle(c->multi, easy) == CURLM_OK ? 0 : ERR_NOMEM;
    struct named_transfer *t = named_new(c, easy, to->host, to->port);
    if (t == NULL)
        return ERR_NOMEM;
    if (to->timeout_ms > 0)
        t->deadline_ms = clock_mono_ms() + to->timeout_ms;
    bool has_started = looks_up_first ? look_up(t) == CURLE_OK : curl_multi_add_handle(c->multi, easy) == CURLM_OK;
    if (has_started)
        return 0;
    named_free(t);
    return ERR_NOMEM;
}

/* Called by libcurl before a TLS handshake, with its SSL_CTX. */
static CURLcode on_tls_context(CURL *easy, void *ctx, void *trust)
{
    tls_share_ca_store(trust, ctx);
    return CURLE_OK;
}

bool curl_loop_set_trust(CURL *easy, struct tls *trust)
{
    return curl_easy_setopt(easy, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2) == CURLE_OK && /* the minimum */
           curl_easy_setopt(easy, CURLOPT_CAINFO, NULL) == CURLE_OK &&
           curl_easy_setopt(easy, CURLOPT_CAPATH, NULL) == CURLE_OK &&
           curl_easy_setopt(easy, CURLOPT_SSL_CTX_FUNCTION, on_tls_context) == CURLE_OK &&
           curl_easy_setopt(easy, CURLOPT_SSL_CTX_DATA, trust) == CURLE_OK;
}

int curl_loop_add(struct curl_loop *c, CURL *easy)
{
    char *text = NULL, *host = NULL, *port = NULL;
    CURLU *url = curl_url();
    curl_easy_getinfo(easy, CURLINFO_EFFECTIVE_URL, &text);
    if (url != NULL && curl_url_set(url, CURLUPART_URL, text, 0) == CURLUE_OK) {
        curl_url_get(url, CURLUPART_HOST, &host, 0);
        curl_url_get(url, CURLUPART_PORT, &port, CURLU_DEFAULT_PORT);
    }
    int rc = ERR_NOMEM;
    if (host != NULL && port != NULL)
        rc = start(c, easy, &(struct curl_destination){.host = host, .port = (uint16_t)number_at_start(port)});
    curl_free(host);
    curl_free(port);
    curl_url_cleanup(url);
    return rc;
}

int curl_loop_add_to(struct curl_loop *c, CURL *easy, const struct curl_destination *to)
{
    curl_easy_setopt(easy, CURLOPT_TIMEOUT_MS, (long)to->timeout_ms);
    return start(c, easy, to);
}

void curl_loop_remove(struct curl_loop *c, CURL *easy)
{
    struct named_transfer *t = named_find(c, easy);
    if (t == NULL || t->lookup == NULL)
        must(curl_multi_remove_handle(c->multi, easy) == CURLM_OK);
    named_free(t);
}
