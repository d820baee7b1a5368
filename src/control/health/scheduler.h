/* Schedules health check probes. Performs no I/O and reads no clock.
 *
 *     EFFECT_CHANGE ──► health_effect ──► plan ──► health_due ──► probe_job ──► health/io/prober
 *                                                                                  │ result
 *     registry_step ◄── EVENT_PROBE_RESULT ◄── health_done ◄───────────────────────┘
 *
 * A check's first probe is due immediately, but a burst of new checks is paced at two per millisecond so that existing
 * checks stay on schedule; tokens and services take turns. Later probes are due `interval` +- 10 % after the start of
 * the previous one. At most `max_probes` run concurrently, in shares (base/fair.h). Probes of one check never overlap.
 * TTL checks are timed by the registry instead.
 *
 * Checks without an explicit interval slow down to stay within a budget (control/health/budget.h). An adaptive check is
 * also probed early: to confirm a result that contradicts its status, and when its target closes a connection. When an
 * instance gains a check tag, the other holders are probed early too, and their failures are confirmed at once.
 *
 * The interval and the timeout of an adaptive check also follow its target's responses (control/health/responses.h).
 *
 * Control thread only; `now_ms` must be monotonic. */
#ifndef CONTROL_HEALTH_SCHEDULER_H
#define CONTROL_HEALTH_SCHEDULER_H

#include <stddef.h>
#include <stdint.h>

#include "base/metrics.h"
#include "base/rng.h"
#include "control/health/budget.h"
#include "control/health/own_names.h"
#include "model/registry/registry.h"

#define HEALTH_JITTER_PERCENT 10
#define HEALTH_LATE_BUCKETS   4
#define HEALTH_BATCH          1024                         /* maximum due checks queued per health_due call */
extern const uint32_t health_late_ms[HEALTH_LATE_BUCKETS]; /* ascending thresholds for counting delayed probes */

struct health;
struct program;

struct probe_job {
    uint64_t probe;                      /* probe ID, to be passed to health_done */
    const struct check_spec *check_spec; /* valid until health_done is called for this probe */
    const struct instance_spec *spec;    /* the instance's address and port; valid until health_done */
    const char *service, *id;            /* display names; valid until health_done */
    const struct instance *instance;     /* valid until the registry next changes */
    /* the caller sets this from instance_served_addresses; valid only while the probe starts */
    const struct address_set *resolved;
    /* health_set_domains sets this; valid until health_done. With NULL, every host name is looked up. */
    const struct served_domains *domains;
    uint64_t endpoint; /* hash of the target's host and port, for health_connection_closed; 0 holds no connection */
    /* If not 0, the probe times out unless its TCP connection is established within this time. */
    uint32_t connect_timeout_ms;
    uint16_t check;        /* index among the instance's checks */
    uint64_t late_ms;      /* delay between the probe's due time and its start */
    bool must_reconnect;   /* The probe must replace an idle connection instead of using it. */
    bool has_large_token;  /* Its token has more checks than the average token. */
    bool fills_share;      /* Further probes of this service and token must wait. */
    bool is_of_other_host; /* The server sets this for a check of loopback, if the instance is elsewhere. */
    /* Only the agent sets the remaining members. */
    bool is_local;                 /* The instance is on this host, whatever its address. */
    const struct program *program; /* Runs instead of a [script NAME] section; used only during prober_start. */
};

/* Returns what decides whether a host name stands for the job's instance. It borrows the job's specs and domains. */
struct own_names probe_job_names(const struct probe_job *job);

/* Creates a scheduler. `max_probes` must be at least 1; `seed` seeds the jitter. */
struct health *health_new(uint32_t max_probes, uint64_t seed, uint64_t now_ms);
/* Discards running probes. Does not access instances, so the registry may be freed first. */
void health_free(struct health *h);
/* Sets the concurrency limit for later health_due calls. Lowering it does not cancel running probes. */
void health_set_max_probes(struct health *h, uint32_t max_probes);
uint32_t health_max_probes(const struct health *h);
/* Updates the schedule for an EFFECT_CHANGE and ignores other effects. If the instance's checks or address changed, its
 * schedule restarts and the results of running probes are discarded. If it has gained a check tag, the other holders
 * are probed early. */
void health_effect(struct health *h, const struct effect *x, uint64_t now_ms);
/* Returns up to `cap` probes to start now; each counts as running until health_done. A call handles at most
 * HEALTH_BATCH due checks. If more are due, health_next_ms requests another call immediately. */
size_t health_due(struct health *h, uint64_t now_ms, struct probe_job *out, size_t cap);
/* Completes a running probe, and schedules the check's next one. Returns true and fills `ev` with an
 * EVENT_PROBE_RESULT, which borrows its texts and is valid until the next call. Returns false if the result must be
 * ignored: the status is CHECK_NONE, the instance was removed, or its checks or address changed. */
bool health_done(struct health *h, uint64_t probe, const struct probe_result *result, uint64_t now_ms,
                 struct event *ev);
/* Completes a job with the served domains, before it starts. If its check names its own instance in one of them, the
 * check's endpoint becomes the instance's. The job need not come from health_due. */
void health_set_domains(struct health *h, struct probe_job *job, const struct served_domains *domains);
/* Takes back a probe from health_due that was not started. It is due again once the instance's host name has addresses,
 * or after a second. */
void health_postpone(struct health *h, uint64_t probe, uint64_t now_ms);
/* Notes that a running probe costs more than a plain one. That counts against the budget if it is true of the check's
 * next probe too. Ignores an unknown probe. */
void health_set_cost(struct health *h, uint64_t probe, enum probe_cost cost);
/* Reports that the target closed a connection that a probe with this `endpoint` had opened. The kernel does that when a
 * process dies, so the adaptive checks of the endpoint become due, at a limited rate. Ignores an unknown endpoint. */
void health_connection_closed(struct health *h, uint64_t endpoint, uint64_t now_ms);
/* Returns whether the latest probe of some instance's check has passed at this IP address and TCP port. */
bool health_finds_open(const struct health *h, const char *address, uint16_t port);
/* Call it right after health_done has returned true for a firewall's rejection that other packets of this host may have
 * caused. If it returns true, drop the event: the check then waits until a rate limit has forgotten them. That happens
 * once for a series of rejections. */
bool health_excuse_rejection(struct health *h, uint64_t now_ms);
/* Returns when to call health_due next: 0 for immediately, or UINT64_MAX if nothing is scheduled. */
uint64_t health_next_ms(const struct health *h);

struct health_counts {
    uint64_t started;                     /* probes attempted since startup */
    uint64_t failed;                      /* attempts that failed for a local reason (CHECK_NONE) */
    uint64_t results[CHECK_CRITICAL + 1]; /* completed probes by status */
    uint64_t running;                     /* probes in progress */
    uint64_t waiting;                     /* due probes delayed by the max_probes limit */
    uint64_t checks;                      /* checks currently scheduled */
    uint64_t interval_ms;                 /* longest interval of adaptive checks, which grows beyond the budget */
    uint64_t skipped;                     /* whole check intervals missed while due probes waited */
    uint64_t late[HEALTH_LATE_BUCKETS];   /* probes that started more than health_late_ms[i] late */
    uint64_t late_max_ms;                 /* longest delay between a probe's due time and its start */
};
void health_counts(struct health *h, struct health_counts *out);

extern const struct metric_table health_metrics;
/* Emits the health metrics. `max_connections` is the prober's limit on persistent connections. */
void health_collect(struct health *h, size_t max_connections, struct metric_sink *sink);

#endif
