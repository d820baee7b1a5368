/* Runs HTTP, HTTPS, TCP and TLS health probes through libcurl.
 *
 * platform/net/curl_loop.h provides name resolution, TLS and connection reuse. A TLS probe, or a TCP probe of a host
 * name, is a CONNECT_ONLY transfer, so all types share one code path and one pool of handles.
 *
 * control/health/io/request.h builds the requests and evaluates the response. Each redirect is a further transfer
 * within the probe's timeout. A transfer closes its connection, unless control/health/io/persistent.h lets it stay
 * open.
 *
 * A failure of the target is critical. A local failure (no file descriptors, ports or memory) yields CHECK_NONE,
 * because it must not take healthy instances out of service. If a reused connection is dead, libcurl retries on a new
 * one. */
#include "config.h" /* _GNU_SOURCE */
#include "control/health/io/probe_net.h"

#include <curl/curl.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/bucket.h"
#include "base/compat.h"
#include "base/hash.h"
#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/list.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/health/io/connect_watch.h"
#include "control/health/io/idle.h"
#include "control/health/io/lookups.h"
#include "control/health/io/persistent.h"
#include "control/health/io/request.h"
#include "control/health/io/result.h"
#include "platform/net/curl_loop.h"
#include "platform/net/dial_error.h"
#include "platform/net/sockopt.h"
#include "platform/net/tls.h"
#include "base/minmax.h"

#define SHARDS          64    /* targets are spread over this many libcurl multi handles; see get_or_create_shard */
#define CACHING_SHARDS  8     /* shards reserved for HTTPS checks and checks that name a host */
#define SHARD_IDLE_MIN  8     /* minimum capacity of each shard's idle connection cache */
#define POOL_MAX        128   /* maximum number of spare libcurl handles kept for reuse */
#define TEST_TIMEOUT_MS 10000 /* of a concurrency test, so that a target that was blocked can still send its response */

/* The tail of a body is what follows the first REQUEST_BODY_MAX bytes. It is counted in blocks of that size. It is read
 * and discarded, because a server such as node_exporter logs an error for every write after a hangup. */
#define TAIL_BLOCKS_MAX   64 /* With the start of the body, that makes 4 MiB. */
#define TAIL_TIMEOUT_MS   1000
#define TAIL_BLOCK_GAP_MS 1  /* All probes together read 64 MiB of tails a second. */
#define TAIL_BURST_STEP   64 /* Each further block of a tail may use that many fewer blocks of the common burst. */

struct probe_transfer {
    struct list link; /* in net->running or net->spare */
    struct probe_net *prober;
    CURL *easy;
    struct curl_loop *loop; /* the shard that runs this transfer */
    uint64_t probe, deadline_ms;
    struct persistent_entry *persistent; /* NULL unless the transfer may reuse a connection and leave one open */
    long tested_status; /* 0 for a probe. A concurrency test expects this HTTP status, and has no request.spec. */
    struct connect_watch connect;
    struct compat_peer_check peer_check;
    ev_timer tail_timeout;
    uint64_t tail_start_ms;       /* 0 unless the body has a tail */
    int fd;                       /* the socket that this transfer opened last, or -1 */
    struct probe_request request; /* valid while the transfer is running */
    const char *denial;           /* why the guard rejected an address, or NULL */
    bool must_reconnect;          /* see struct probe_job */
    bool is_insecure, is_hidden;  /* derived from the check, which a concurrency test may outlive */
    bool has_socket;              /* The guard allowed an address. */
    bool is_unanswered;           /* See connection_is_unanswered. It was true of `fd` when that was closed. */
    int open_errno;               /* errno of a failed socket() call, which libcurl does not report */
    char error[CURL_ERROR_SIZE];  /* libcurl's error message */
};

struct probe_net {
    struct ev_loop *loop;
    struct curl_loop *shards[SHARDS]; /* each shard is created on first use */
    struct idle_connections *connections;
    struct persistent_pool pool;
    uint64_t seed;
    char *ca_file;
    struct tls *trust;          /* the CA certificates, or NULL until a probe needs them */
    struct list running, spare; /* transfers */
    size_t n_spare;
    uint64_t tail_bucket_ms;
    struct lookups *lookups;
    probe_done_fn *done;
    probe_cost_fn *cost;
    void *arg;
};

/* ── results ── */

/* Returns the errno of the transfer's last failed system call, or 0. libcurl may keep one from an earlier transfer. */
static int transfer_errno(const struct probe_transfer *t)
{
    long os_errno = 0;
    curl_easy_getinfo(t->easy, CURLINFO_OS_ERRNO, &os_errno);
    if (os_errno == 0 || dial_is_local_error(t->open_errno))
        return t->open_errno;
    return (int)os_errno;
}

/* Returns the result of a transfer that libcurl has failed with `code`. */
static struct probe_result failure_of(const struct probe_transfer *t, CURLcode code, char summary[CHECK_OUTPUT_MAX])
{
    if (code == CURLE_OPERATION_TIMEDOUT && t->connect.is_late)
        return result_timeout(TIMEOUT_CONNECT, RESULT_NO_CONNECTION);
    if (code == CURLE_OPERATION_TIMEDOUT)
        return result_timeout(TIMEOUT_RESPONSE, result_timeout_text(t->request.spec->timeout_ms, summary));
    if (code == CURLE_COULDNT_RESOLVE_HOST) {
        snprintf(summary, CHECK_OUTPUT_MAX, "cannot resolve %s", target_address(&t->request.target, t->request.host));
        return result_timeout(TIMEOUT_NONE, summary);
    }
    if (code == CURLE_GOT_NOTHING)
        return result_error("connection closed without a response");

    int os_errno = transfer_errno(t);
    if (code == CURLE_COULDNT_CONNECT && os_errno == ECONNREFUSED && t->is_unanswered)
        os_errno = DIAL_REJECTED;
    if (code == CURLE_COULDNT_CONNECT && os_errno != 0)
        return result_of_errno(os_errno, dial_strerror(os_errno));
    bool has_lost_connection = code == CURLE_RECV_ERROR || code == CURLE_SEND_ERROR;
    if (has_lost_connection && strstr(t->error, strerror(os_errno)) != NULL) /* Only the wording depends on this. */
        return result_error(dial_strerror(os_errno));

    snprintf(summary, CHECK_OUTPUT_MAX, "%s", t->error[0] != '\0' ? t->error : curl_easy_strerror(code));
    if (code == CURLE_OUT_OF_MEMORY || code == CURLE_FAILED_INIT)
        return result_unknown(summary);
    return result_error(summary);
}

static bool is_connect_only(const struct check_spec *spec)
{
    return spec->type == CHECK_TCP || spec->type == CHECK_TLS;
}

/* Returns the time between two points of a finished transfer. */
static uint32_t phase_ms(const struct probe_transfer *t, CURLINFO from, CURLINFO to)
{
    curl_off_t from_us = 0, to_us = 0;
    curl_easy_getinfo(t->easy, from, &from_us);
    curl_easy_getinfo(t->easy, to, &to_us);
    return (uint32_t)(MAX(to_us - from_us, 0) / 1000);
}

/* Returns the result of a finished transfer. `status` is the HTTP status. */
static struct probe_result evaluate(const struct probe_transfer *t, CURLcode code, long status,
                                    struct result_texts *texts)
{
    /* A denial does not matter if another address of the host was allowed and used. */
    bool sent_no_request = !t->has_socket || code == CURLE_ABORTED_BY_CALLBACK;
    if (t->denial != NULL && sent_no_request) {
        snprintf(texts->summary, sizeof(texts->summary), "%s%s", t->denial,
                 t->request.n_redirects > 0 ? " (after a redirect)" : "");
        return result_error(texts->summary);
    }
    if (code != CURLE_OK)
        return failure_of(t, code, texts->summary);
    if (is_connect_only(t->request.spec))
        return result_passing("connected");
    return request_verdict(&t->request, status, texts);
}

/* ── transfers ── */

static void transfer_free(struct probe_transfer *t)
{
    curl_easy_cleanup(t->easy);
    free(t);
}

/* Ends the use of a transfer. It is kept for a later probe, or freed if there are enough spare ones. */
static void transfer_release(struct probe_net *n, struct probe_transfer *t)
{
    if (t->persistent != NULL)
        persistent_cancel(t->persistent);
    t->persistent = NULL;
    t->tested_status = 0;
    t->tail_start_ms = 0;
    ev_timer_stop(n->loop, &t->tail_timeout);
    connect_watch_stop(&t->connect, n->loop);
    request_fini(&t->request);
    list_remove(&t->link);
    if (n->n_spare == POOL_MAX) {
        transfer_free(t);
        return;
    }
    list_push(&n->spare, &t->link);
    n->n_spare++;
}

/* Called by libcurl to create a socket. Returns CURL_SOCKET_BAD, and records the reason in the transfer, if the guard
 * denies the address or socket() fails. A new socket is counted, and is watched for a hangup if it may be reused. */
static curl_socket_t open_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *at)
{
    struct probe_transfer *t = arg;
    t->denial = target_filter(&t->request.target, &at->addr);
    if (t->denial != NULL)
        return CURL_SOCKET_BAD;
    if (t->has_socket && dial_lacks_ipv6_source(&at->addr))
        return CURL_SOCKET_BAD;

    t->has_socket = true;
    t->fd = socket(at->family, at->socktype | SOCK_CLOEXEC, at->protocol);
    if (t->fd < 0) {
        t->open_errno = errno;
        return CURL_SOCKET_BAD;
    }

    if (t->persistent != NULL)
        persistent_add_socket(t->persistent, t->fd);
    t->is_unanswered = false;
    if (t->is_hidden)
        hide_connection(t->fd);
    t->prober->connections->n++;
    return t->fd;
}

/* Called by libcurl to close a socket that open_socket has created and counted. */
static int close_socket(void *arg, curl_socket_t fd)
{
    struct probe_net *n = arg;
    if (connection_is_unanswered(fd)) /* libcurl closes a failed socket before it ends the transfer. */
        LIST_FOR_EACH (struct probe_transfer, t, &n->running, link)
            t->is_unanswered |= t->fd == fd;
    persistent_pool_forget_socket(&n->pool, fd);
    n->connections->n--;
    return close(fd);
}

/* Called before a request is sent. Returns false if the guard denies the connection's address. A reused connection may
 * have been opened by a more privileged check, or before a reload. */
static bool allows_peer(void *arg, const char *address, uint16_t port)
{
    struct probe_transfer *t = arg;
    t->denial = target_denial(&t->request.target, address, port);
    return t->denial == NULL;
}

static curl_done_fn on_done;

static void on_tail_timeout(struct ev_loop *loop, ev_timer *timer, int revents)
{
    struct probe_transfer *t = timer->data;
    curl_loop_remove(t->loop, t->easy);
    on_done(t->prober, t->easy, CURLE_WRITE_ERROR);
}

/* Returns whether to read the block with this index, which is at least 1. The verdict does not need it, but many
 * servers log an error if their client hangs up. When the common budget runs out, the longest bodies end first. */
static bool admit_tail_block(struct probe_transfer *t, size_t block)
{
    struct probe_net *n = t->prober;
    bool is_redirect = t->request.location.len > 0; /* The next request needs the remaining time. */
    if (is_redirect || block >= TAIL_BLOCKS_MAX)
        return false;

    uint64_t now_ms = clock_mono_ms();
    if (t->tail_start_ms == 0) {
        t->tail_start_ms = now_ms;
        connect_watch_stop(&t->connect, n->loop); /* It could start the request again. */
        timer_restart_from_now(n->loop, &t->tail_timeout, TAIL_TIMEOUT_MS);
    }
    unsigned burst = TAIL_BURST_STEP * (unsigned)(2 * TAIL_BLOCKS_MAX - block);
    return bucket_admit(&n->tail_bucket_ms, TAIL_BLOCK_GAP_MS, burst, now_ms);
}

/* Called by libcurl for each part of the body, of at most 16 KiB. Returns `len`, or 0 to end the transfer. */
static size_t on_body(char *data, size_t size, size_t len, void *arg)
{
    struct probe_transfer *t = arg;
    size_t offset = t->request.body_len;
    request_add_body(&t->request, data, len);

    size_t block = (offset + len - 1) / REQUEST_BODY_MAX; /* that of the last byte */
    bool starts_tail_block = block > 0 && offset <= block * REQUEST_BODY_MAX;
    if (starts_tail_block && !admit_tail_block(t, block))
        return 0;
    return len;
}

/* Called by libcurl before a TLS handshake, with its SSL_CTX and the transfer. Supplies the CA
 * certificates, because loading them for each connection would block for 14 ms or more. */
static CURLcode on_tls_context(CURL *easy, void *ctx, void *arg)
{
    const struct probe_transfer *t = arg;
    struct probe_net *n = t->prober;
    tls_accept_old_servers(ctx, t->is_insecure);
    if (t->is_insecure)
        return CURLE_OK;
    if (n->trust == NULL && tls_new(&(struct tls_files){.ca = n->ca_file}, &n->trust, NULL) != 0)
        return CURLE_SSL_CACERT_BADFILE;
    tls_share_ca_store(n->trust, ctx);
    return CURLE_OK;
}

/* Requires TLS 1.2 or later, but otherwise accepts old servers. Returns false if libcurl rejects an option. */
static bool set_tls_policy(struct probe_transfer *t)
{
    return curl_easy_setopt(t->easy, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_SSL_CTX_FUNCTION, on_tls_context) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_SSL_CTX_DATA, t) == CURLE_OK;
}

/* Sets the libcurl options that all probes share. Returns false if libcurl rejects one. */
static bool set_common(struct probe_transfer *t)
{
    CURL *e = t->easy;
    t->peer_check = (struct compat_peer_check){.easy = e, .allows = allows_peer, .arg = t};
    return compat_check_peers(&t->peer_check) && set_tls_policy(t) &&
           curl_easy_setopt(e, CURLOPT_PRIVATE, t) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_ERRORBUFFER, t->error) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_WRITEFUNCTION, on_body) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_WRITEDATA, t) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_OPENSOCKETFUNCTION, open_socket) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_OPENSOCKETDATA, t) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_CLOSESOCKETFUNCTION, close_socket) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_CLOSESOCKETDATA, t->prober) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_HTTP_VERSION, CURL_HTTP_VERSION_1_1) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_PATH_AS_IS, 1L) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_USERAGENT, PACKAGE_NAME "/" PACKAGE_VERSION) == CURLE_OK &&
           curl_easy_setopt(e, CURLOPT_DNS_CACHE_TIMEOUT, 0L) == CURLE_OK && /* curl_loop caches names. */
           curl_easy_setopt(e, CURLOPT_CAINFO, NULL) == CURLE_OK &&          /* See on_tls_context. */
           curl_easy_setopt(e, CURLOPT_CAPATH, NULL) == CURLE_OK;
}

/* Takes a spare transfer, or creates one. The result is in no list. Returns NULL if libcurl is out of memory. */
static struct probe_transfer *transfer_get(struct probe_net *n)
{
    if (n->n_spare > 0) {
        struct probe_transfer *t = CONTAINER_OF(n->spare.next, struct probe_transfer, link);
        list_remove(&t->link);
        n->n_spare--;
        return t;
    }
    struct probe_transfer *t = xcalloc(1, sizeof(*t));
    list_init(&t->link);
    t->prober = n;
    ev_init(&t->tail_timeout, on_tail_timeout);
    t->tail_timeout.data = t;
    t->easy = curl_easy_init();
    if (t->easy == NULL || !set_common(t)) {
        transfer_free(t);
        return NULL;
    }
    return t;
}

/* Selects the libcurl multi handle (shard) for a target, creating it if needed. Returns 0, or ERR_NOMEM from libcurl.
 *
 * libcurl 7.88 scans all cached connections every second and again for each dead one, and scans its DNS cache for each
 * transfer. With 10,000 targets in one handle, a probe costs 1 ms and a failure of all targets takes minutes. Targets
 * are therefore spread over many shards without DNS caching. Those that need cached TLS sessions or lookups share a
 * few separate shards. */
static int get_or_create_shard(struct probe_net *n, const struct probe_request *r, struct curl_loop **out)
{
    const char *host = target_address(&r->target, r->host);
    uint64_t hash = hash_bytes(host, strlen(host), n->seed + r->port);
    bool needs_cache = r->is_tls || target_needs_lookup(&r->target, r->host);
    size_t index = CACHING_SHARDS + hash % (SHARDS - CACHING_SHARDS);
    if (needs_cache)
        index = hash % CACHING_SHARDS;
    if (n->shards[index] == NULL) {
        long max_idle = (long)(n->connections->max / (SHARDS - CACHING_SHARDS) * 5 / 4); /* 25 % for uneven hashing */
        int rc = curl_loop_new(n->loop, MAX(max_idle, SHARD_IDLE_MIN), on_done, n, &n->shards[index]);
        if (rc != 0)
            return rc;
    }
    *out = n->shards[index];
    return 0;
}

/* Sets the libcurl options for TLS and for the connection. A TLS check, or one in Consul's mode, resumes no TLS
 * session, which would hide an expired certificate. Returns false if libcurl is out of memory. */
static bool set_connection_options(const struct probe_net *n, struct probe_transfer *t)
{
    const struct probe_request *r = &t->request;
    long verifies_peer = !r->spec->is_insecure;
    long verifies_host = verifies_peer ? 2 : 0;
    long connects_only = is_connect_only(r->spec);
    long resumes_session = !connects_only && !r->spec->is_consul;
    long is_fresh = t->persistent == NULL || t->must_reconnect;
    long closes = t->persistent == NULL || idle_is_full(n->connections, r->target.has_large_token);
    return curl_easy_setopt(t->easy, CURLOPT_SSL_VERIFYPEER, verifies_peer) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_SSL_VERIFYHOST, verifies_host) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_SSL_ENABLE_ALPN, (long)!connects_only) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_SSL_SESSIONID_CACHE, resumes_session) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_FRESH_CONNECT, is_fresh) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_FORBID_REUSE, closes) == CURLE_OK &&
           curl_easy_setopt(t->easy, CURLOPT_CONNECT_ONLY, connects_only) == CURLE_OK;
}

/* Sends the current request. Returns 0, or ERR_NOMEM from libcurl. */
static int transfer_start(struct probe_net *n, struct probe_transfer *t, uint64_t now_ms)
{
    t->fd = -1;
    t->denial = NULL;
    t->is_insecure = t->request.spec->is_insecure;
    t->is_hidden = t->request.spec->type == CHECK_TCP;
    t->has_socket = false;
    t->connect.is_late = false;
    t->open_errno = 0;
    t->error[0] = '\0';

    if (get_or_create_shard(n, &t->request, &t->loop) != 0)
        return ERR_NOMEM;
    if (!request_apply(&t->request, t->easy))
        return ERR_NOMEM;
    if (!set_connection_options(n, t))
        return ERR_NOMEM;
    const struct curl_destination to = {.host = target_address(&t->request.target, t->request.host),
                                        .port = (uint16_t)t->request.port,
                                        .timeout_ms = t->deadline_ms - now_ms};
    return curl_loop_add_to(t->loop, t->easy, &to);
}

/* Sets the transfer's error message and returns `code`. It does not end the probe. */
static CURLcode set_error(struct probe_transfer *t, CURLcode code, const char *message)
{
    CSTR_COPY(t->error, message);
    return code;
}

/* Starts the transfer for a redirect to `location`. Once a redirect has left the origin, the probe may reach only what
 * the redirecting server could. Returns CURLE_OK, or the error with which the caller ends the probe. */
static CURLcode follow(struct probe_net *n, struct probe_transfer *t, long status, const char *location)
{
    struct probe_request *r = &t->request;
    uint64_t now_ms = clock_mono_ms();
    connect_watch_stop(&t->connect, n->loop);
    if (now_ms >= t->deadline_ms)
        return CURLE_OPERATION_TIMEDOUT;
    if (r->n_redirects == r->spec->redirects)
        return set_error(t, CURLE_TOO_MANY_REDIRECTS, "too many redirects");

    int rc = request_redirect(r, status, location);
    if (rc == ERR_BADARG)
        return set_error(t, CURLE_URL_MALFORMAT, "redirect to a location that is not an HTTP or HTTPS URL");
    char *address = NULL;
    curl_easy_getinfo(t->easy, CURLINFO_PRIMARY_IP, &address);
    if (r->has_left_origin)
        target_redirected(&r->target, address);
    if (rc != 0)
        return CURLE_OUT_OF_MEMORY;

    if (lookups_at_limit(n->lookups, r->target.client, now_ms) && target_needs_lookup(&r->target, r->host))
        return set_error(t, CURLE_FAILED_INIT, LOOKUPS_STALLED);
    if (transfer_start(n, t, now_ms) != 0)
        return CURLE_OUT_OF_MEMORY;
    return CURLE_OK;
}

/* Evaluates the transfer, releases it, and then reports the probe's result. */
static void finish(struct probe_net *n, struct probe_transfer *t, CURLcode code, long http_status)
{
    char annotated[CHECK_OUTPUT_MAX];
    struct result_texts texts;
    struct probe_result result = evaluate(t, code, http_status, &texts);
    uint64_t probe = t->probe;
    if (code == CURLE_OK && !is_connect_only(t->request.spec))
        result.response_ms = phase_ms(t, CURLINFO_PRETRANSFER_TIME_T, CURLINFO_TOTAL_TIME_T);
    if (t->tail_start_ms != 0)
        result.tail_ms = (uint32_t)(clock_mono_ms() - t->tail_start_ms);
    if (code == CURLE_OK && t->has_socket)
        result.round_trip_ms = 1 + phase_ms(t, CURLINFO_NAMELOOKUP_TIME_T, CURLINFO_CONNECT_TIME_T);
    target_annotate(&t->request.target, &result, annotated);
    transfer_release(n, t);
    n->done(n->arg, probe, &result);
}

/* Sends the current request again, after a late connection was discarded. Ends the probe instead if its
 * deadline has passed or libcurl runs out of memory. */
static void restart(struct probe_net *n, struct probe_transfer *t)
{
    uint64_t now_ms = clock_mono_ms();
    if (now_ms >= t->deadline_ms)
        finish(n, t, CURLE_OPERATION_TIMEDOUT, 0);
    else if (transfer_start(n, t, now_ms) != 0)
        finish(n, t, CURLE_OUT_OF_MEMORY, 0);
}

/* Returns whether the transfer has opened a socket whose TCP handshake has not completed. */
static bool is_connecting(const void *arg)
{
    const struct probe_transfer *t = arg;
    struct sockaddr_storage peer;
    socklen_t len = sizeof(peer);
    return t->fd >= 0 && getpeername(t->fd, (struct sockaddr *)&peer, &len) != 0;
}

/* Starts the transfer again with its whole timeout, because libcurl cannot extend that of a running one. */
static void on_late_connection(void *arg)
{
    struct probe_transfer *t = arg;
    curl_loop_remove(t->loop, t->easy);
    t->deadline_ms = clock_mono_ms() + t->request.spec->timeout_ms;
    restart(t->prober, t);
}

static void on_connect_timeout(void *arg)
{
    struct probe_transfer *t = arg;
    curl_loop_remove(t->loop, t->easy);
    finish(t->prober, t, CURLE_OPERATION_TIMEDOUT, 0);
}

/* Watches the handshake if the target is an IP address. With a host name, libcurl may try several addresses at once, so
 * no single socket shows the progress. */
static void watch_connect(struct probe_net *n, struct probe_transfer *t, const struct probe_job *job)
{
    static const struct connect_callbacks callbacks = {is_connecting, on_late_connection, on_connect_timeout};
    connect_watch_init(&t->connect, &callbacks, t);
    if (!target_needs_lookup(&t->request.target, t->request.host))
        connect_watch_start(&t->connect, n->loop, job);
}

/* Reports to the scheduler's budget that the transfer has opened a new connection to the target, if it has. Failed
 * attempts to connect count as plain probes, so that an outage does not delay the recovery. */
static void report_cost(struct probe_net *n, const struct probe_transfer *t, CURLcode code)
{
    bool has_reached_target = code == CURLE_OK || code == CURLE_PEER_FAILED_VERIFICATION;
    if (!t->has_socket || !has_reached_target)
        return;
    n->cost(n->arg, t->probe, t->request.is_tls ? PROBE_COST_HANDSHAKE : PROBE_COST_CONNECTION);
}

/* Returns the outcome of a transfer for the purpose of a check, which can differ from libcurl's `code`. For an
 * incomplete header, it also sets the transfer's error message. */
static CURLcode corrected_code(struct probe_transfer *t, CURLcode code, long http_status)
{
    const struct probe_request *r = &t->request;
    curl_off_t responded_us = 0;
    curl_easy_getinfo(t->easy, CURLINFO_STARTTRANSFER_TIME_T, &responded_us);
    bool has_partial_header = responded_us > 0 && !r->is_header_complete && !is_connect_only(r->spec);
    /* libcurl accepts a truncated header, and reports a line over 100 KiB as a lack of memory. */
    if (has_partial_header && (code == CURLE_OK || code == CURLE_OUT_OF_MEMORY))
        return set_error(t, CURLE_WEIRD_SERVER_REPLY, "the response header is incomplete or too large");

    if (r->body_len > REQUEST_BODY_MAX) /* Nothing that happens to the tail changes the verdict. */
        return CURLE_OK;
    bool has_final_header = r->is_header_complete && http_status >= 200;
    if (r->spec->is_consul && has_final_header) /* Consul ignores errors while it reads the body. */
        return CURLE_OK;
    return code;
}

/* ── persistent connections ── */

/* Repeats the first request of the probe `t` on a second connection, as the concurrency test for its entry. The test
 * runs on its own, so it neither delays nor changes the result. It takes over the entry. */
static void start_test(struct probe_net *n, const struct probe_transfer *t, long http_status)
{
    struct probe_transfer *test = transfer_get(n);
    if (test == NULL) {
        persistent_cancel(t->persistent);
        return;
    }

    uint64_t now_ms = clock_mono_ms();
    list_push(&n->running, &test->link);
    test->persistent = t->persistent;
    test->tested_status = http_status;
    test->must_reconnect = true;
    test->deadline_ms = now_ms + TEST_TIMEOUT_MS;

    test->request = (struct probe_request){.spec = t->request.spec, .target = t->request.target};
    int rc = request_init(&test->request);
    if (rc == 0)
        rc = transfer_start(n, test, now_ms);
    test->request.spec = NULL;
    if (rc != 0)
        transfer_release(n, test);
}

/* A target that limits the rate gets no further request. One that has no free worker may reject a test with a status
 * such as 503. */
static enum persistent_outcome outcome_of(const struct probe_transfer *t, CURLcode code, long http_status)
{
    if (code == CURLE_COULDNT_CONNECT)
        return PERSISTENT_REFUSED;
    if (code != CURLE_OK || http_status == 0)
        return PERSISTENT_FAILED;
    bool is_test_rejected = t->tested_status != 0 && http_status != t->tested_status;
    if (http_status == HTTP_TOO_MANY_REQUESTS || is_test_rejected)
        return PERSISTENT_FAILED;
    return PERSISTENT_RESPONDED;
}

/* Ends the transfer's use of its entry, if it has one, and starts a concurrency test if the entry needs that. */
static void end_persistent(struct probe_net *n, struct probe_transfer *t, CURLcode code, long http_status)
{
    if (t->persistent == NULL)
        return;
    curl_off_t elapsed_us = 0;
    curl_easy_getinfo(t->easy, CURLINFO_TOTAL_TIME_T, &elapsed_us);
    if (persistent_end(t->persistent, outcome_of(t, code, http_status), (uint64_t)elapsed_us / 1000))
        start_test(n, t, http_status);
    t->persistent = NULL;
}

/* ── probes ── */

/* Called when libcurl has finished a transfer. For a probe, it records an abandoned lookup and the cost, and follows a
 * redirect or reports the result. */
static void on_done(void *arg, CURL *easy, CURLcode code)
{
    struct probe_net *n = arg;
    struct probe_transfer *t = NULL;
    curl_easy_getinfo(easy, CURLINFO_PRIVATE, &t);
    long http_status = 0;
    curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &http_status);
    end_persistent(n, t, code, http_status);
    if (t->tested_status != 0) {
        transfer_release(n, t);
        return;
    }

    code = corrected_code(t, code, http_status);
    curl_off_t looked_up_us = 0;
    curl_easy_getinfo(easy, CURLINFO_NAMELOOKUP_TIME_T, &looked_up_us);
    if (code == CURLE_OPERATION_TIMEDOUT && looked_up_us == 0)
        lookups_abandon(n->lookups, t->request.target.client, clock_mono_ms());

    report_cost(n, t, code);
    const char *location = NULL;
    if (code == CURLE_OK)
        location = request_location(&t->request, http_status);
    if (location != NULL) {
        code = follow(n, t, http_status, location);
        if (code == CURLE_OK)
            return;
    }
    finish(n, t, code, http_status);
}

int probe_net_start(struct probe_net *n, const struct probe_job *job, const struct probe_target *target, struct err *e)
{
    uint64_t now_ms = clock_mono_ms();
    struct probe_transfer *t = transfer_get(n);
    if (t == NULL)
        return err_set(e, ERR_NOMEM, "cannot start the request: out of memory");
    list_push(&n->running, &t->link);

    t->probe = job->probe;
    bool may_persist = job->check_spec->is_adaptive && !is_connect_only(job->check_spec) && job->endpoint != 0;
    if (may_persist)
        t->persistent = persistent_begin(&n->pool, job->endpoint);
    t->must_reconnect = job->must_reconnect;
    t->deadline_ms = now_ms + job->check_spec->timeout_ms;

    t->request = (struct probe_request){.spec = job->check_spec, .target = *target};
    int rc = request_init(&t->request);
    if (rc == 0)
        rc = transfer_start(n, t, now_ms);
    if (rc == 0) {
        watch_connect(n, t, job);
        return 0;
    }
    transfer_release(n, t);
    return err_set(e, rc, "cannot start the request: %s", rc == ERR_NOMEM ? "out of memory" : "invalid URL");
}

/* ── lifecycle ── */

struct probe_net *probe_net_new(const struct prober_options *o)
{
    struct probe_net *n = xcalloc(1, sizeof(*n));
    list_init(&n->running);
    list_init(&n->spare);
    n->loop = o->loop;
    n->connections = o->idle;
    n->cost = o->cost;
    n->seed = o->seed;
    n->lookups = o->lookups;
    n->done = o->done;
    n->arg = o->arg;
    if (o->ca_file != NULL)
        n->ca_file = xstrdup(o->ca_file);
    persistent_pool_init(&n->pool, o->idle);
    return n;
}

static void free_all(struct list *transfers)
{
    LIST_WHILE_FIRST (struct probe_transfer, t, transfers, link) {
        list_remove(&t->link);
        transfer_free(t);
    }
}

void probe_net_free(struct probe_net *n)
{
    LIST_FOR_EACH (struct probe_transfer, t, &n->running, link) {
        ev_timer_stop(n->loop, &t->tail_timeout);
        connect_watch_stop(&t->connect, n->loop);
        curl_loop_remove(t->loop, t->easy);
        request_fini(&t->request);
    }
    free_all(&n->running);
    free_all(&n->spare);
    for (size_t i = 0; i < SHARDS; i++)
        curl_loop_free(n->shards[i]);
    persistent_pool_fini(&n->pool);
    tls_free(n->trust);
    free(n->ca_file);
    free(n);
}
