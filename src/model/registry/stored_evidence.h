/* Defines the compact summary of check results that is stored with an instance's health state. Other nodes show it, and
 * the checks continue from it after a restart or a change of owner. */
#ifndef MODEL_REGISTRY_STORED_EVIDENCE_H
#define MODEL_REGISTRY_STORED_EVIDENCE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "model/registry/syn_results.h"

/* The status of a check together with its kind of failure, from the best to the worst. */
enum check_outcome {
    CHECK_OUTCOME_PASSING,
    CHECK_OUTCOME_WARNING,
    CHECK_OUTCOME_CRITICAL, /* The kind is unknown. The next four are critical too. */
    CHECK_OUTCOME_TIMEOUT,
    CHECK_OUTCOME_ERROR,
    CHECK_OUTCOME_NO_REPLY, /* A timeout without a sign of life from the address. */
    CHECK_OUTCOME_REFUSED,
    CHECK_OUTCOME_NONE, /* There is no result yet. */
};

#define OUTCOME_BITS 3
#define OUTCOMES_MAX 20 /* Further checks share the last outcome, which is unknown if one of them fails. */

/* It is packed like the verdict that has it. If it is all zero, it is absent. */
struct __attribute__((packed)) stored_evidence {
    uint64_t outcomes : OUTCOME_BITS *OUTCOMES_MAX; /* In the order of the checks. */
    bool is_overdue : 1;                            /* The verdict takes a silent client into account. */
    bool is_recorded : 1;                           /* Otherwise no store has it; see verdict_complete. */
    uint32_t syns;                                  /* See syn_results.h. */
};

enum check_outcome stored_outcome(struct stored_evidence s, size_t k);
/* Like stored_outcome, but CHECK_OUTCOME_NONE for a failure that a verdict only implies: the check is unknown. */
enum check_outcome certain_outcome(struct stored_evidence s, size_t k);
/* Gives check `k` the outcome, unless it already has a worse one. */
void stored_outcome_add(struct stored_evidence *s, size_t k, enum check_outcome outcome);
/* Returns whether `s` is recorded, and says anything that `old` does not. */
bool stored_evidence_is_new(struct stored_evidence s, struct stored_evidence old);

#define STORED_EVIDENCE_TEXT_SIZE ((OUTCOMES_MAX + 1) * sizeof("critical") + sizeof(",syn=") + SYNS_TEXT_SIZE)
/* Writes text such as "passing,refused,overdue,syn=accepted", which omits the passing checks at the end. Returns `out`,
 * or NULL unless is_recorded is set. A node of 4.0 takes text with the last part for absent evidence. */
const char *stored_evidence_format(struct stored_evidence s, char out[STORED_EVIDENCE_TEXT_SIZE]);
/* The inverse. The result is absent for NULL or invalid text, because the instance must load all the same. */
struct stored_evidence stored_evidence_parse(const char *text);

#endif
