/* The deadlines of leases. */
#ifndef REGISTRY_LEASE_LEASE_H
#define REGISTRY_LEASE_LEASE_H

#include "registry/emit.h"
#include "registry/entry.h"

/* Returns the deadline of a lease that starts now. `is_shortened` caps it at the grace period of a closed session.
 * Records in the entry whether the cap applied. */
uint64_t lease_end(const struct registry *r, struct entry *e, bool is_shortened, uint64_t now_ms);
/* Milliseconds for which a lease outlasts its acknowledged deadline (rule 4 of docs/design/lease-protocol.md). */
uint64_t lease_slack(const struct registry *r, const struct entry *e);
/* Restarts the lease, with at most one EFFECT_LEASE. Does not write to the store. */
void lease_renew(struct registry *r, struct entry *e, bool is_shortened, uint64_t now_ms, struct effects *out);
/* Extends the lease and TTL checks so that at least half of their duration remains after the node's last pause. */
void entry_extend_after_pause(struct registry *r, struct entry *e, struct effects *out);

/* Counts a renewal and appends its reply. It is inline because every renewal runs it. */
static inline void reply_renewed(struct registry *r, uint64_t request, const struct entry *e, struct effects *out)
{
    r->counts.renews++;
    reply_ok(r, out, request)->u.reply.lease_ms = e->pub.spec->lease_ms;
}

#endif
