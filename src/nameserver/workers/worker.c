/* Runs a DNS worker thread, which has one event loop with a UDP and a TCP socket per listen address.
 *
 * Between polls the thread is online for RCU and may hold published data (base/rcu.h). libev's release and acquire
 * callbacks take it offline during each poll, so a sleeping worker never delays memory reclamation.
 *
 * One ev_async delivers four messages: stop, drain, flush and new options. They are passed under a mutex that is taken
 * only when a message arrives. */
#include "config.h" /* _GNU_SOURCE */

#include "nameserver/workers/worker.h"

#include <ev.h>
#include <pthread.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <time.h>

#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/xalloc.h"
#include "nameserver/workers/udp.h"
#include "platform/net/sockopt.h"
#include "platform/sys/thread.h"

#define FORWARDED_MAX 4096 /* Maximum in-flight forwarded queries. Memory is touched only when used. */

struct worker {
    struct ev_loop *loop;
    struct ev_async message;
    pthread_t thread;
    bool is_running; /* The thread was started and must be joined. */
    int cpu;         /* The CPU that the thread is pinned to, or WORKER_ANY_CPU. */
    struct answer_reader *reader;
    struct query_ring *log;
    struct caller_feed *callers;
    void (*wake)(void *arg);
    void *wake_arg;
    struct ev_timer sweep;
    struct ev_prepare prepare; /* Detects the end of draining. */
    struct forwarder *forwarder;
    struct rrl *rrl;
    struct cookies cookies;
    struct udp **udp; /* Array of n_udp sockets. */
    size_t n_udp;
    struct tcp *tcp;
    enum worker_drain drain;
    pthread_mutex_t mutex; /* Protects the requests in the next two lines, and `next`. */
    enum worker_drain requested_drain;
    bool is_stopping, has_next, is_flush_requested;
    atomic_bool
        is_flushing; /* The next two members belong to the worker while this is set, else to the control thread. */
    struct dns_name flush_domain;
    uint64_t n_flushed;
    struct ev_timer flush_step;
    _Atomic(enum worker_stage) stage;
    _Alignas(64) struct io_counters counters; /* Aligned to avoid false sharing. */
    /* The options take 29 KB each. They come last, so that the members that every query uses are close together. */
    _Alignas(64) struct worker_options o; /* Current options; accessed only by the worker thread. */
    struct worker_options next;
};

/* Passes the options to the components that keep their own copy instead of reading w->o. */
static void apply_options(struct worker *w)
{
    forwarder_configure(w->forwarder, &w->o.forward);
    if (w->o.rate > 0)
        rrl_set_rate(w->rrl, w->o.rate);
    w->cookies.secrets = w->o.cookie_secrets;
}

/* Runs before each poll. Leaves the RCU read section, so that a sleeping worker does not delay the freeing of data. */
static void on_release(struct ev_loop *loop) EV_NOEXCEPT
{
    struct worker *w = ev_userdata(loop);
    answer_reader_offline(w->reader);
}

/* Runs after each poll. Reads the wall clock for the cookies and the query log, for which a time of 0 turns logging
 * off, and enters the RCU read section again. */
static void on_acquire(struct ev_loop *loop) EV_NOEXCEPT
{
    struct worker *w = ev_userdata(loop);
    w->cookies.now_s = (uint32_t)time(NULL);
    w->log->wall_us = w->log->is_on ? clock_wall_us() : 0;
    answer_reader_online(w->reader);
}

/* Publishes the worker's shutdown progress and wakes the control thread. */
static void enter_stage(struct worker *w, enum worker_stage stage)
{
    atomic_store(&w->stage, stage);
    w->wake(w->wake_arg);
}

/* Begins a graceful shutdown, and lets on_prepare detect when the pending work is done. */
static void start_draining(struct worker *w, enum worker_drain drain)
{
    w->drain = drain;
    if (drain == DRAIN_TO_CLOSE) {
        forwarder_close(w->forwarder);
    } else {
        for (size_t i = 0; i < w->n_udp; i++)
            udp_stop(w->udp[i]);
        tcp_drain(w->tcp);
    }
    ev_prepare_start(w->loop, &w->prepare);
    enter_stage(w, WORKER_DRAINING);
}

/* Does one step of a flush in each event loop iteration, so that queries are answered in between. */
static void on_flush_step(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct worker *w = CONTAINER_OF(timer, struct worker, flush_step);
    bool is_complete = forwarder_flush_step(w->forwarder, &w->n_flushed);
    if (!is_complete) {
        timer_restart(loop, timer, 0);
        return;
    }
    atomic_store(&w->is_flushing, false);
    w->wake(w->wake_arg);
}

/* Runs on the worker thread when another thread has sent it new options, or a request to flush, drain or stop. */
static void on_message(struct ev_loop *loop, struct ev_async *async, int events)
{
    struct worker *w = async->data;
    pthread_mutex_lock(&w->mutex);
    bool has_next = w->has_next;
    bool is_stopping = w->is_stopping;
    enum worker_drain drain = w->requested_drain;
    bool should_flush = w->is_flush_requested;
    w->is_flush_requested = false;
    if (has_next) {
        w->o = w->next;
        w->has_next = false;
    }
    pthread_mutex_unlock(&w->mutex);

    if (has_next) {
        tcp_configure(w->tcp, &w->o.tcp);
        apply_options(w);
    }
    if (should_flush) {
        forwarder_flush_begin(w->forwarder, &w->flush_domain);
        on_flush_step(loop, &w->flush_step, EV_TIMER);
    }
    if (drain != DRAIN_NONE && w->drain == DRAIN_NONE)
        start_draining(w, drain);
    if (is_stopping)
        ev_break(loop, EVBREAK_ALL);
}

/* Reports WORKER_DONE once a draining worker has no work left. */
static void on_prepare(struct ev_loop *loop, struct ev_prepare *prepare, int events)
{
    struct worker *w = prepare->data;
    bool awaits_connections = w->drain == DRAIN_TO_SUCCESSOR && !tcp_is_drained(w->tcp);
    if (worker_stage(w) == WORKER_DRAINING && !awaits_connections && forward_is_idle(forwarder_state(w->forwarder)))
        enter_stage(w, WORKER_DONE);
}

/* Periodically frees the worker's cached response templates that have been idle. */
static void on_sweep(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    answer_reader_sweep(CONTAINER_OF(timer, struct worker, sweep)->reader, clock_mono_ms());
}

static void *run(void *arg)
{
    struct worker *w = arg;
    pthread_setname_np(pthread_self(), "worker"); /* The name is shown by top -H. */
    answer_reader_online(w->reader);
    ev_run(w->loop, 0);
    answer_reader_offline(w->reader);
    return NULL;
}

bool worker_cpu_is_allowed(unsigned cpu)
{
    cpu_set_t set;
    if (cpu >= CPU_SETSIZE)
        return false;
    if (sched_getaffinity(0, sizeof(set), &set) != 0)
        return false;
    return CPU_ISSET(cpu, &set);
}

/* Creates the forwarder, the rate limiter and the TCP server. */
static void make_components(struct worker *w, const struct worker_deps *deps)
{
    w->forwarder = forwarder_new(w->loop, w->reader, w->log, FORWARDED_MAX, deps->key);
    w->rrl = rrl_new(deps->key, deps->limited);
    apply_options(w);
    const struct tcp_deps tcp = {
        .loop = w->loop,
        .reader = w->reader,
        .log = w->log,
        .callers = w->callers,
        .acl = &w->o.acl,
        .out_of_zone = &w->o.out_of_zone,
        .forwarder = w->forwarder,
        .counters = &w->counters,
        .cookies = &w->cookies,
    };
    w->tcp = tcp_new(&tcp, &w->o.tcp, deps->key);
}

int worker_new(const struct worker_deps *deps, const struct worker_options *o, struct worker **out)
{
    /* libev's io_uring backend gains little, aborts on unexpected errors, and is forbidden on many container hosts. */
    struct ev_loop *loop = ev_loop_new(EVBACKEND_EPOLL | EVFLAG_NOENV);
    if (loop == NULL)
        return ERR_IO;

    struct worker *w = xaligned_alloc(_Alignof(struct worker), sizeof(*w));
    memset(w, 0, sizeof(*w));
    w->reader = deps->reader;
    w->log = deps->log;
    w->callers = deps->callers;
    w->cpu = deps->cpu;
    w->o = *o;
    w->wake = deps->wake;
    w->wake_arg = deps->wake_arg;
    pthread_mutex_init(&w->mutex, NULL);

    w->loop = loop;
    ev_set_userdata(w->loop, w);
    ev_set_loop_release_cb(w->loop, on_release, on_acquire);
    ev_async_init(&w->message, on_message);
    w->message.data = w;
    ev_async_start(w->loop, &w->message);
    ev_timer_init(&w->sweep, on_sweep, ANSWER_SWEEP_S, ANSWER_SWEEP_S);
    ev_timer_start(w->loop, &w->sweep);
    ev_timer_init(&w->flush_step, on_flush_step, 0, 0);
    ev_prepare_init(&w->prepare, on_prepare);
    w->prepare.data = w;

    make_components(w, deps);
    *out = w;
    return 0;
}

void worker_listen(struct worker *w, const struct listen_pair *pair, bool is_wildcard)
{
    /* Make the kernel prefer this socket for datagrams that arrive on the worker's CPU, so that they stay in its cache.
     * Kernels without support for this distribute datagrams by source address as usual. */
    if (w->cpu != WORKER_ANY_CPU)
        sockopt_set(pair->udp, SOL_SOCKET, SO_INCOMING_CPU, w->cpu);

    struct udp_options o = {
        .fd = pair->udp,
        .is_wildcard = is_wildcard,
        .reader = w->reader,
        .log = w->log,
        .callers = w->callers,
        .acl = &w->o.acl,
        .counters = &w->counters,
        .out_of_zone = &w->o.out_of_zone,
        .forwarder = w->forwarder,
        .rrl_exempt = &w->o.rrl_exempt,
        .rrl = w->rrl,
        .cookies = &w->cookies,
    };
    w->udp = xreallocarray(w->udp, w->n_udp + 1, sizeof(struct udp *));
    w->udp[w->n_udp++] = udp_new(w->loop, &o);

    tcp_listen(w->tcp, pair->tcp);
}

/* Pins the running thread, because musl has no thread attribute for the affinity. Returns 0 or an errno value. */
static int set_affinity(const struct worker *w)
{
    cpu_set_t set;
    if (w->cpu == WORKER_ANY_CPU)
        return 0;
    CPU_ZERO(&set);
    CPU_SET((unsigned)w->cpu, &set);
    return pthread_setaffinity_np(w->thread, sizeof(set), &set);
}

int worker_start(struct worker *w, struct err *e)
{
    int rc = thread_start(&w->thread, NULL, run, w);
    w->is_running = rc == 0;
    if (rc == 0)
        rc = set_affinity(w);
    if (rc != 0)
        return err_set(e, ERR_IO, "cannot start a worker thread: %s; check the limits on memory and tasks",
                       strerror(rc));
    return 0;
}

void worker_configure(struct worker *w, const struct worker_options *o)
{
    pthread_mutex_lock(&w->mutex);
    w->next = *o;
    w->has_next = true;
    pthread_mutex_unlock(&w->mutex);
    ev_async_send(w->loop, &w->message);
}

void worker_flush(struct worker *w, const struct dns_name *domain)
{
    w->flush_domain = *domain;
    w->n_flushed = 0;
    atomic_store(&w->is_flushing, true);
    pthread_mutex_lock(&w->mutex);
    w->is_flush_requested = true;
    pthread_mutex_unlock(&w->mutex);
    ev_async_send(w->loop, &w->message);
}

bool worker_is_flushing(const struct worker *w)
{
    return atomic_load(&w->is_flushing);
}

uint64_t worker_flushed_responses(const struct worker *w)
{
    return w->n_flushed;
}

void worker_drain(struct worker *w, enum worker_drain drain)
{
    pthread_mutex_lock(&w->mutex);
    w->requested_drain = drain;
    pthread_mutex_unlock(&w->mutex);
    ev_async_send(w->loop, &w->message);
}

enum worker_stage worker_stage(const struct worker *w)
{
    return atomic_load_explicit(&w->stage, memory_order_acquire);
}

void worker_free(struct worker *w)
{
    if (w == NULL)
        return;

    if (w->is_running) {
        pthread_mutex_lock(&w->mutex);
        w->is_stopping = true;
        pthread_mutex_unlock(&w->mutex);
        ev_async_send(w->loop, &w->message);
        pthread_join(w->thread, NULL);
    }

    for (size_t i = 0; i < w->n_udp; i++)
        udp_free(w->udp[i]);
    free(w->udp);
    tcp_free(w->tcp);
    forwarder_free(w->forwarder);
    rrl_free(w->rrl);

    ev_async_stop(w->loop, &w->message);
    ev_timer_stop(w->loop, &w->sweep);
    ev_timer_stop(w->loop, &w->flush_step);
    ev_prepare_stop(w->loop, &w->prepare);
    ev_loop_destroy(w->loop);
    pthread_mutex_destroy(&w->mutex);
    free(w);
}

const struct io_counters *worker_counters(const struct worker *w)
{
    return &w->counters;
}

const struct forward *worker_forward(const struct worker *w)
{
    return forwarder_state(w->forwarder);
}

int worker_cpu(const struct worker *w)
{
    return w->cpu;
}
