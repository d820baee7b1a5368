/* Executes probes: HTTP, HTTPS and TLS through libcurl; TCP, gRPC and exchanges of bytes through built-in clients; and
 * scripts as child processes.
 *
 *     health_due ──► prober_start ──► probe_net ──► curl_loop ─┐
 *                          ├────────► probe_grpc ──► grpc ─────┼──► prober_options.done ──► health_done
 *                          ├────────► probe_tcp ──► dial ──────┤
 *                          ├────────► probe_exchange ──► dial ─┤
 *                          └────────► script ──► fork, exec ───┘
 *
 * Use only on the event loop's thread. Results are always delivered asynchronously, never from within prober_start. Do
 * not use libev's default loop, which reaps all child processes, including the scripts. */
#ifndef CONTROL_HEALTH_IO_PROBER_H
#define CONTROL_HEALTH_IO_PROBER_H

#include <ev.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "platform/config/config.h"
#include "control/health/scheduler.h"

struct guard;
struct idle_connections;
struct lookups;
struct prober;

/* Called once for each started probe; may start other probes. `result` is valid during the call, and each of its texts
 * is one line. */
typedef void probe_done_fn(void *arg, uint64_t probe, const struct probe_result *result);
/* Called when a target closes a connection that a probe left open. `endpoint` is that of the probe's job. */
typedef void probe_closed_fn(void *arg, uint64_t endpoint);
/* Called before `done` for a probe that costs more than PROBE_COST_PLAIN. */
typedef void probe_cost_fn(void *arg, uint64_t probe, enum probe_cost cost);

struct prober_options {
    struct ev_loop *loop;
    const struct guard *guard; /* must outlive the prober; the owner keeps it current */
    /* PEM file of CA certificates for checks that use TLS, or NULL for the system's trust store. */
    const char *ca_file;
    const struct config_script *scripts; /* the [script NAME] sections; the prober copies them */
    size_t n_scripts;
    size_t max_idle; /* approximate limit on idle connections; 0 selects a small minimum */
    uint64_t seed;   /* random hash seed, so that clients cannot force their targets into one shard */
    probe_done_fn *done;
    probe_closed_fn *closed;
    probe_cost_fn *cost;
    void *arg;
    /* Internal: prober_new sets these for the probers of each type. */
    struct lookups *lookups;
    struct idle_connections *idle;
};

/* Returns 0, ERR_BADARG if ca_file is unreadable, or an error of prober_set_scripts. */
int prober_new(const struct prober_options *o, struct prober **out, struct err *e) MUST_CHECK;
/* Cancels transfers and kills scripts and their children, without calling `done`. Accepts NULL. */
void prober_free(struct prober *p);
/* Starts a probe. The job's pointers must stay valid until `done` is called. Returns 0, ERR_NOMEM from a library,
 * ERR_IO (out of processes or file descriptors) or ERR_LIMIT (too many hung name lookups). After an error, `done` is
 * not called. */
int prober_start(struct prober *p, const struct probe_job *job, struct err *e) MUST_CHECK;
/* Replaces the [script NAME] sections; running scripts continue. Returns 0, ERR_NOMEM from NSS, or ERR_BADARG if a
 * script's user is unknown or the process cannot switch to that user. On error, nothing changes. */
int prober_set_scripts(struct prober *p, const struct config_script *scripts, size_t n, struct err *e) MUST_CHECK;

#endif
