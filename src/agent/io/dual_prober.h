/* Makes the agent's checks of an instance with an IPv4 and an IPv6 address use one that accepts connections. The
 * servers omit the other from DNS. Use only on the event loop's thread. */
#ifndef AGENT_IO_DUAL_PROBER_H
#define AGENT_IO_DUAL_PROBER_H

#include "agent/inventory.h"
#include "base/map.h"
#include "control/health/io/prober.h"

struct dual_prober { /* The owner sets all members but the last, which starts zeroed. */
    struct inventory *inventory;
    struct prober *prober;
    const struct guard *guard;
    probe_done_fn *done; /* gets one result for each probe */
    void *arg;
    struct map probes;
};

/* Like prober_start, for a job from inventory_due that is not a script. */
int dual_prober_start(struct dual_prober *d, const struct probe_job *job, struct err *e) MUST_CHECK;
/* Takes any result of the prober, and either passes it to d->done or continues the probe. */
void dual_prober_done(struct dual_prober *d, uint64_t probe, const struct probe_result *result);
/* Call it after prober_free. */
void dual_prober_fini(struct dual_prober *d);

#endif
