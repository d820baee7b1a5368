#include "config.h" /* _GNU_SOURCE */

#include "nameserver/workers/module.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/saved.h"
#include "base/xalloc.h"
#include "nameserver/answer/db/balance.h"
#include "base/io/clock.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/must.h"
#include "platform/net/hostnet/clients.h"
#include "platform/sys/random.h"
#include "platform/sys/secret.h"

#define RRL_REVIEW_S            2.0
#define SECRET_ROTATION_S       86400.0 /* The cookie secret is replaced daily (RFC 7873 section 7.1). */
#define STALL_WARN_MS           1000
#define COOKIE_SECRETS_FILE_MAX 4096

/* ── worker options ── */

/* Derives the workers' options from the current configuration, forwarding state and cookie secrets. */
static void fill_options(const struct nameserver *n, struct worker_options *out)
{
    const struct config *c = n->config;
    memset(out, 0, sizeof(*out));
    acl_init(&out->acl);
    out->acl.allows_all = c->dns.n_allow == 0;
    for (size_t i = 0; i < c->dns.n_allow; i++)
        must(acl_add(&out->acl, &c->dns.allow[i])); /* An ACL has room for more networks than the option allows. */
    /* memcpy also copies the padding, because these options are compared with memcmp. */
    memcpy(&out->forward, &n->deps.forwarding->options, sizeof(out->forward));
    out->forward.udp_sockets = n->limits.upstream_sockets;
    out->out_of_zone = n->deps.forwarding->acl;
    out->rate = c->dns.rate_limit;
    hostnet_build_acl(n->deps.hostnet, &c->dns.rate_limit_except, &out->rrl_exempt);
    out->rrl_exempt.allows_all = out->rate == 0;
    out->cookie_secrets = n->loaded != NULL ? *n->loaded : n->generated;
    out->tcp.clients = n->limits.tcp_clients;
    out->tcp.clients_per_address = c->dns.tcp_clients_per_address;
}

static void configure_workers(struct nameserver *n)
{
    struct worker_options o;
    fill_options(n, &o);
    for (unsigned i = 0; i < n->n_workers; i++)
        worker_configure(n->workers[i], &o);
}

/* Puts a new random cookie secret in front of the current one. Cookies that were made with the previous secret stay
 * valid. */
static void rotate_secret(struct cookie_secrets *s)
{
    const uint64_t secret[] = {random_u64(), random_u64()};
    _Static_assert(sizeof(secret) == COOKIE_SECRET_LEN, "all of it is random");
    memcpy(s->bytes[1], s->bytes[0], COOKIE_SECRET_LEN);
    memcpy(s->bytes[0], secret, COOKIE_SECRET_LEN);
    if (s->n < COOKIE_SECRETS_MAX)
        s->n++;
}

static void on_secret_rotation(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct nameserver *n = timer->data;
    rotate_secret(&n->generated);
    configure_workers(n);
}

/* ── the addresses of this host ── */

/* Tells the workers which addresses belong to this host. */
static void update_host(struct nameserver *n)
{
    const struct hostnet *host = n->deps.hostnet;
    struct balance_source *sources = xcalloc(host->n_addresses, sizeof(*sources));
    for (size_t i = 0; i < host->n_addresses; i++) {
        const struct hostnet_address *a = &host->addresses[i];
        sources[i] =
            (struct balance_source){balance_address(a->ip.bytes, a->ip.len), a->prefix_len, hostnet_ip_is_v6(&a->ip)};
    }
    answer_db_set_host(n->deps.answer_db, sources, (uint32_t)host->n_addresses);
    free(sources);
}

/* ── logging ── */

static void log_rate_limit(uint64_t network, bool is_limited)
{
    char text[RRL_TEXT_MAX];
    rrl_network_text(network, text);
    if (is_limited) {
        log_event(LOG_LEVEL_WARN, "rate_limited", "network", text, "reason",
                  "queries from this network exceed [dns] rate_limit; their source addresses may be spoofed", NULL);
    } else {
        log_event(LOG_LEVEL_INFO, "rate_limit_ended", "network", text, NULL);
    }
}

/* Periodically logs the networks for which response rate limiting has started or ended. */
static void on_rrl_review(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    rrl_report(&((struct nameserver *)timer->data)->limited, clock_mono_ms(), log_rate_limit);
}

/* Logs once that publishing has been stalled for STALL_WARN_MS, and once that it has resumed. A stalled worker delays
 * the RCU grace period, and with it new snapshots and the replies to writes. */
static void log_stall(struct nameserver *n)
{
    uint64_t since_ms = publish_stalled_since_ms(n->deps.publisher);
    uint64_t now_ms = n->deps.time->mono_ms;
    bool is_stalled = since_ms != 0;
    bool was_logged = n->stalled_since_ms != 0;
    if (is_stalled && !was_logged && now_ms - since_ms >= STALL_WARN_MS) {
        n->stalled_since_ms = since_ms;
        log_event(
            LOG_LEVEL_WARN, "publish_stalled", "retired_bytes", LOG_NUM(answer_db_retired(n->deps.answer_db)), "reason",
            "a DNS worker thread is stalled; DNS updates and replies to writes are delayed until it resumes", NULL);
    } else if (!is_stalled && was_logged) {
        log_event(LOG_LEVEL_INFO, "publish_resumed", "publish_stalled_ms", LOG_NUM(now_ms - n->stalled_since_ms), NULL);
        n->stalled_since_ms = 0;
    }
}

/* ── module ── */

/* Returns ERR_BADARG if server.cpu_affinity lists a CPU that this process cannot use. */
static int check_processors(const struct config *c, struct err *e)
{
    for (size_t i = 0; i < c->server.n_cpus; i++) {
        if (!worker_cpu_is_allowed(c->server.cpus[i])) {
            return err_set(e, ERR_BADARG,
                           "server.cpu_affinity: CPU %u does not exist or is not available to this process",
                           c->server.cpus[i]);
        }
    }
    return 0;
}

static int load_cookie_secrets(const char *path, struct cookie_secrets *out, struct err *e)
{
    char *text;
    size_t len;
    struct err reason;
    int rc = secret_load(path, "cookie_secret_file", COOKIE_SECRETS_FILE_MAX, &text, &len, e);
    if (rc != 0)
        return rc;
    rc = saved_blame_encoding(cookie_secrets_parse(text, out, &reason), text, len, &reason);
    secret_free(text);
    if (rc != 0)
        return err_in_file(e, rc, path, 0, "cookie_secret_file %s: %s", path, reason.text);
    return 0;
}

/* Checks the CPU affinity, and reads the cookie secret file, if any, into a new struct cookie_secrets in `*files`. The
 * module's unload function frees it. */
static int load(struct config *c, void **files, struct err *e)
{
    int rc = check_processors(c, e);
    if (rc != 0 || c->dns.cookie_secret_file == NULL)
        return rc;
    *files = xcalloc(1, sizeof(struct cookie_secrets));
    return load_cookie_secrets(c->dns.cookie_secret_file, *files, e);
}

/* Gives a worker its share of each address's UDP/TCP socket pairs, in turn with the others. An address may have more
 * socket pairs than there are workers, and every pair must be served. */
static void assign_sockets(struct nameserver *n, unsigned worker)
{
    const struct sockets *all = n->deps.sockets;
    for (size_t address = 0; address < all->n_dns; address++) {
        bool is_wildcard = listen_is_wildcard(&all->dns[address]);
        for (unsigned pair = worker; pair < all->n_pairs[address]; pair += n->deps.n_workers)
            worker_listen(n->workers[worker], &all->pairs[address][pair], is_wildcard);
    }
}

/* Returns the CPU to which worker `i` is pinned, or WORKER_ANY_CPU. */
static int cpu_of_worker(const struct config *c, unsigned i)
{
    if (c->server.n_cpus == 0)
        return WORKER_ANY_CPU;
    return c->server.cpus[i % c->server.n_cpus];
}

/* Creates each worker, registers it with the forwarding module, gives it its sockets and starts its thread. After an
 * error, the workers created so far remain in n->workers. */
static int start_workers(struct nameserver *n, struct err *e)
{
    struct worker_deps deps = {
        .wake = main_loop_wake, .wake_arg = n->deps.main_loop, .key = random_u64(), .limited = &n->limited};
    struct worker_options o;
    fill_options(n, &o);

    for (unsigned i = 0; i < n->deps.n_workers; i++) {
        deps.reader = answer_db_reader(n->deps.answer_db, i);
        deps.log = n->deps.query_rings[i];
        deps.callers = n->deps.caller_feeds[i];
        deps.cpu = cpu_of_worker(n->config, i);
        int rc = worker_new(&deps, &o, &n->workers[i]);
        if (rc != 0)
            return rc;
        n->n_workers++;

        forwarding_add_worker(n->deps.forwarding, worker_forward(n->workers[i]));
        assign_sockets(n, i);
        rc = worker_start(n->workers[i], e);
        if (rc != 0)
            return rc;
    }

    flusher_set_workers(n->deps.flusher, n->workers, n->n_workers);
    return 0;
}

static void set_settings(struct nameserver *n, const struct module_settings *settings)
{
    n->config = settings->config;
    n->limits = settings->limits;
    n->loaded = settings->files;
}

int nameserver_module_start(struct nameserver *n, const struct nameserver_module_deps *deps,
                            const struct module_settings *settings, struct err *e)
{
    n->deps = *deps;
    set_settings(n, settings);
    update_host(n);
    rotate_secret(&n->generated);
    ev_timer_init(&n->rrl_review, on_rrl_review, RRL_REVIEW_S, RRL_REVIEW_S);
    ev_timer_init(&n->secret_rotation, on_secret_rotation, SECRET_ROTATION_S, SECRET_ROTATION_S);
    n->rrl_review.data = n->secret_rotation.data = n;
    ev_timer_start(deps->loop, &n->rrl_review);
    ev_timer_start(deps->loop, &n->secret_rotation);
    n->workers = xcalloc(deps->n_workers, sizeof(struct worker *));
    return start_workers(n, e);
}

void nameserver_drain(struct nameserver *n, enum worker_drain drain)
{
    for (unsigned i = 0; i < n->n_workers; i++)
        worker_drain(n->workers[i], drain);
}

enum worker_stage nameserver_stage(const struct nameserver *n)
{
    enum worker_stage least = WORKER_DONE;
    for (unsigned i = 0; i < n->n_workers; i++)
        least = MIN(least, worker_stage(n->workers[i]));
    return least;
}

static void reloaded(void *self, const struct module_settings *settings)
{
    struct nameserver *n = self;
    set_settings(n, settings);
    update_host(n);
    configure_workers(n);
}

/* Logs publishing stalls after the core has run. Passes changed upstreams and addresses to the workers. */
static void on_event(void *self, enum module_event event)
{
    struct nameserver *n = self;
    if (event == MODULE_AFTER_CORE) {
        log_stall(n);
    } else if (event == MODULE_UPSTREAMS_CHANGED) {
        configure_workers(n);
    } else if (event == MODULE_ADDRESSES_CHANGED) {
        update_host(n);
        configure_workers(n);
    }
}

/* Reports the server as reloading while names are published in the background, and as not ready while publishing is
 * stalled, unless another reason is already set. */
static void status(const void *self, struct module_status *out)
{
    const struct nameserver *n = self;
    out->is_reloading |= publish_is_catching_up(n->deps.publisher);
    if (out->not_ready == NULL && publish_stalled_since_ms(n->deps.publisher) != 0)
        out->not_ready = "cannot publish DNS changes: a worker thread is stalled";
}

static void collect(const void *self, struct metric_sink *sink)
{
    const struct nameserver *n = self;
    answer_db_collect(n->deps.answer_db, n->deps.n_workers, sink);
    workers_collect(n->workers, n->n_workers, sink);
}

static void stop(void *self)
{
    struct nameserver *n = self;
    flusher_set_workers(n->deps.flusher, NULL, 0);
    for (unsigned i = 0; i < n->n_workers; i++)
        worker_free(n->workers[i]);
    free(n->workers);
    ev_timer_stop(n->deps.loop, &n->rrl_review);
    ev_timer_stop(n->deps.loop, &n->secret_rotation);
}

const struct module nameserver_module = {
    .size = sizeof(struct nameserver),
    .load = load,
    .unload = free,
    .reloaded = reloaded,
    .on_event = on_event,
    .status = status,
    .collect = collect,
    .stop = stop,
};
