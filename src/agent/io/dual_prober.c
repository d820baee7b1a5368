/* A probe has up to three stages, which the scheduler sees as one:
 *
 *     check ── no connection ──► SYN to the other address ── accepted ──► check at that address
 *
 * Unless the SYN is accepted, the first failure is the result, so an address without a route cannot turn a crash into
 * a timeout. If it is, that failure never counts, so a restart of the agent takes no working instance out of DNS.
 *
 * A check stays at an address for as long as it can connect. The job's endpoint remains that of the IPv4 address,
 * because the scheduler knows the check by it when a kept connection closes. No connection outlasts a move, since a
 * failed probe closes it. */
#include "agent/io/dual_prober.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/io/clock.h"
#include "base/log.h"
#include "base/must.h"
#include "base/xalloc.h"
#include "control/health/io/target.h"
#include "control/health/syn_scheduler.h"

#define SYN_INTERVAL_MS      7000 /* `ufw limit` allows five connections in 30 s. */
#define SYN_SHORT_TIMEOUT_MS 50   /* While the instance is served, the wait delays the news of a crash. */
#define CONNECT_PERCENT      95   /* of a check's timeout */

struct dual_probe {
    struct map_node node;
    enum { STAGE_CHECK, STAGE_SYN, STAGE_REPEAT } stage;
    struct probe_job job; /* Its names are the copies in `names`, because the instance may go during the probe. */
    struct own_names names;
    uint16_t port;
    bool is_at_ipv6; /* in the current stage */
    uint32_t syn_timeout_ms;
    struct check_spec *syn;      /* NULL before STAGE_SYN */
    struct probe_result failure; /* of STAGE_CHECK */
    char *summary;               /* of `failure` */
};

static uint64_t probe_hash(uint64_t probe)
{
    return hash_mix(probe, UINT64_C(0x9e3779b97f4a7c15));
}

static struct dual_probe *find_probe(const struct dual_prober *d, uint64_t probe)
{
    MAP_FOR_EACH_HASH (struct dual_probe, p, &d->probes, node, probe_hash(probe))
        if (p->job.probe == probe)
            return p;
    return NULL;
}

static void probe_free(struct dual_prober *d, struct dual_probe *p)
{
    map_remove(&d->probes, &p->node);
    free(p->syn);
    free(p->summary);
    free(p);
}

void dual_prober_fini(struct dual_prober *d)
{
    MAP_FOR_EACH_SAFE (struct dual_probe, p, &d->probes, node)
        probe_free(d, p);
    map_fini(&d->probes);
}

/* ── starting the stages ── */

static struct address_set current_address(const struct dual_probe *p)
{
    if (p->is_at_ipv6)
        return (struct address_set){.v6 = &p->job.spec->more->v6, .n_v6 = 1};
    return (struct address_set){.v4 = &p->job.spec->v4, .n_v4 = 1};
}

static int start_stage(struct dual_prober *d, const struct dual_probe *p, struct err *e)
{
    const struct address_set address = current_address(p);
    struct probe_job job = p->job;
    job.resolved = &address;
    if (p->stage == STAGE_SYN) {
        job.check_spec = p->syn;
        job.connect_timeout_ms = 0;
    }
    return prober_start(d->prober, &job, e);
}

static struct dual_probe *probe_new(struct dual_prober *d, const struct probe_job *job, uint16_t port)
{
    const struct check_state *state = &job->instance->checks->states[job->check];
    bool is_served = check_has_results(state) && state->status != CHECK_CRITICAL;
    struct dual_probe *p = xmalloc(sizeof(*p));
    *p = (struct dual_probe){.job = *job,
                             .names = probe_job_names(job),
                             .port = port,
                             .syn_timeout_ms = is_served ? SYN_SHORT_TIMEOUT_MS : SYN_TIMEOUT_MS};
    p->job.service = p->names.service;
    p->job.id = p->names.id;
    p->job.instance = NULL;

    /* With fixed timing, a timeout would not say whether the connection or the response is missing. */
    if (!job->check_spec->is_adaptive)
        p->job.connect_timeout_ms = (uint32_t)((uint64_t)job->check_spec->timeout_ms * CONNECT_PERCENT / 100);

    map_insert(&d->probes, &p->node, probe_hash(job->probe));
    return p;
}

int dual_prober_start(struct dual_prober *d, const struct probe_job *job, struct err *e)
{
    const struct address_choice *choice = inventory_address_choice(d->inventory, job);
    if (choice == NULL)
        return prober_start(d->prober, job, e);

    struct probe_target target;
    target_init(&target, job, d->guard);
    if (!target.is_instance)
        return prober_start(d->prober, job, e);

    struct dual_probe *p = probe_new(d, job, target.port);
    p->is_at_ipv6 = choice->is_ipv6;
    int rc = start_stage(d, p, e);
    if (rc != 0)
        probe_free(d, p);
    return rc;
}

/* ── results ── */

/* Sends a SYN to the other address if the result calls for one. Returns whether it has. */
static bool try_other_address(struct dual_prober *d, struct dual_probe *p, const struct probe_result *result)
{
    bool has_no_connection =
        result->kind == FAILURE_REFUSED || probe_is_unanswered(p->job.check_spec, result->kind, result->timeout);
    if (!has_no_connection)
        return false;

    uint64_t now_ms = clock_mono_ms();
    struct address_choice *choice = inventory_address_choice(d->inventory, &p->job);
    if (choice == NULL || now_ms < choice->next_syn_ms)
        return false;
    choice->next_syn_ms = now_ms + SYN_INTERVAL_MS;

    p->summary = xstrdup(result->summary);
    p->failure = *result;
    p->failure.summary = p->summary;
    p->failure.detail = NULL;

    struct err e;
    must(check_spec_new(PORT_PROBE, &p->syn, NULL) == 0);
    p->syn->port = p->port;
    p->syn->timeout_ms = p->syn_timeout_ms;
    p->stage = STAGE_SYN;
    p->is_at_ipv6 = !p->is_at_ipv6;
    return start_stage(d, p, &e) == 0;
}

/* Moves the check to the address that has accepted the SYN, and repeats it there. Returns whether that has started. */
static bool move_check(struct dual_prober *d, struct dual_probe *p)
{
    struct address_choice *choice = inventory_address_choice(d->inventory, &p->job);
    if (choice == NULL)
        return false;
    choice->is_ipv6 = p->is_at_ipv6;

    char text[ADDRESS_TEXT_MAX];
    const struct address_set address = current_address(p);
    log_event(LOG_LEVEL_INFO, "check_moved", "service", p->job.service, "id", p->job.id, "address",
              spec_target(p->job.spec, &address, text), "reason", p->summary, NULL);

    struct err e;
    p->stage = STAGE_REPEAT;
    return start_stage(d, p, &e) == 0;
}

void dual_prober_done(struct dual_prober *d, uint64_t probe, const struct probe_result *result)
{
    struct dual_probe *p = find_probe(d, probe);
    if (p == NULL) {
        d->done(d->arg, probe, result);
        return;
    }

    if (p->stage == STAGE_SYN) {
        if (result->status == CHECK_PASSING && move_check(d, p))
            return;
        result = &p->failure;
    } else if (p->stage == STAGE_CHECK && try_other_address(d, p, result)) {
        return;
    }
    d->done(d->arg, probe, result);
    probe_free(d, p);
}
