/* Computes when an instance's lease expires, and extends it on renewal or after a pause of the server. */
#ifndef MODEL_REGISTRY_LEASE_LEASE_H
#define MODEL_REGISTRY_LEASE_LEASE_H

#include "model/registry/emit.h"
#include "model/registry/entry.h"

/* Returns the deadline of a lease that starts now, which is UINT64_MAX for a permanent instance. */
uint64_t lease_end(const struct registry *r, const struct entry *e, uint64_t now_ms);
/* Restarts the lease and any RENEW_TIMEOUT, and appends EFFECT_LEASE if the deadline has moved. Does not write to
 * the store. */
void lease_renew(struct registry *r, struct entry *e, uint64_t now_ms, struct effects *out);
/* Makes up for this node's last pause or backlog (grace.h). From its end, a locally owned instance gets at least half
 * of its lease, a full RENEW_TIMEOUT and, unless it is critical, half of each TTL check's duration. Appends
 * EFFECT_LEASE if the deadline has moved. */
void entry_grant_grace(struct registry *r, struct entry *e, struct effects *out);

/* Counts a renewal and appends its reply. It is inline because every renewal runs it. */
static inline void reply_renewed(struct registry *r, uint64_t request, const struct entry *e, struct effects *out)
{
    r->counts.renews++;
    reply_ok(r, out, request)->u.reply.lease_ms = e->pub.spec->lease_ms;
}

#endif
