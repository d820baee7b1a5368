/* Admits or refuses a write to the registry according to the storage and rate quotas of the client's access token. A
 * request without an actor, or whose token has no quota, is not limited.
 *
 *     quota_admit_* ──► quota_reserve ──► the store ──► quota_commit, on success ──► quota_unreserve
 *
 * Renewals, deregistrations, drains and failures are never refused. A client can repeat them only by undoing them in
 * between, so the quota applies to that direction. */
#ifndef MODEL_REGISTRY_QUOTA_ENFORCE_H
#define MODEL_REGISTRY_QUOTA_ENFORCE_H

#include "model/registry/actor.h"
#include "model/registry/quota/account.h"

struct entry;
struct op;

/* What a waiting operation, or one in flight, holds. */
struct quota_reservation {
    struct account *writer; /* NULL if the write does not count towards a rate. */
    struct account *author; /* NULL unless op->spec is charged in advance. */
    uint32_t write_bytes : 31;
    bool is_health : 1; /* No client has requested the write, so `writer` is the instance's author. */
    uint32_t replaced_bytes;
};

/* These functions return 0, or count a refusal and return ERR_QUOTA. */
/* For a REGISTER that is about to be written. */
int quota_admit_registration(struct registry *r, const struct op *op, uint64_t now_ms, struct err *x) MUST_CHECK;
/* For a REGISTER that is about to wait behind another write of its instance. Until quota_unreserve, its memory counts
 * towards the rate, which bounds the queue. A renewal instead shares the instance's spec, and so takes no memory. */
int quota_admit_waiting(struct registry *r, struct op *op, uint64_t now_ms, struct err *x) MUST_CHECK;

/* Charges an operation that is being sent to the store, so that a pipeline cannot overrun the quotas. */
void quota_reserve(struct registry *r, struct op *op);
/* Releases what the operation holds, if anything. */
void quota_unreserve(struct registry *r, struct op *op);
/* Counts the reserved write of an operation that has committed. */
void quota_commit(struct registry *r, const struct op *op, uint64_t now_ms);
/* Counts another node's write of an instance towards the rate of its actor. */
void quota_count_write(struct registry *r, const struct actor *actor, const struct instance_spec *spec,
                       uint64_t now_ms);

/* Counts the write of a new health state or of new check tags, at any node, towards the rate of the author. */
void quota_count_health(struct registry *r, const struct instance_spec *spec, uint64_t now_ms);
/* Returns whether a registered instance must wait for a better state and for new check tags, because it is large and
 * its author's health changes have exceeded the rate. */
bool quota_postpones_recovery(const struct entry *e, uint64_t now_ms);
/* Returns whether a registered instance must wait with any health change, because it is large and its author has enough
 * of those in flight. */
bool quota_paces_health(const struct entry *e);

#endif
