/* Collects the evidence from which an instance's health is graded: check results and observations of its client.
 * instance.h declares instance_evidence. */
#ifndef MODEL_REGISTRY_HEALTH_EVIDENCE_H
#define MODEL_REGISTRY_HEALTH_EVIDENCE_H

#include "model/registry/instance.h"

/* Returns the evidence of an instance without checks, whose client has just renewed. */
struct evidence evidence_begin(const struct instance *i, uint64_t now_ms);
/* Adds the state `c` of check `k` of the spec `source`. */
void evidence_add_check(struct evidence *ev, const struct instance_spec *source, size_t k, const struct check_state *c,
                        uint64_t now_ms);
/* Adds the results of the server's SYNs, after the checks. `spec` is that of the instance, or is about to be. */
void evidence_add_syns(struct evidence *ev, const struct instance *i, const struct instance_spec *spec);
/* Adds what one observer has seen of the client and its address. Call it after adding the checks. A later observer
 * replaces an earlier one, as far as it knows. */
void evidence_add_client(struct evidence *ev, struct client_observation seen);
/* Returns the evidence of the checks that this node runs, and of a silent client. */
struct evidence evidence_collect(const struct instance *i, uint64_t now_ms);
/* Returns when the evidence next changes without a new result, or UINT64_MAX. It is later than `now_ms`. */
uint64_t evidence_due_ms(const struct instance *i, uint64_t now_ms);

#endif
