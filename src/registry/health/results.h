/* Probe results, reports and TTL check expiry. These update only the checks; entry_reconcile updates the instance. */
#ifndef REGISTRY_HEALTH_RESULTS_H
#define REGISTRY_HEALTH_RESULTS_H

#include "registry/write/op.h"

/* Returns the entry that an EVENT_PROBE_RESULT is for, or NULL if the result is outdated. */
struct entry *probe_find_entry(const struct registry *r, const struct event *ev);
/* Applies an EVENT_PROBE_RESULT to its check. Takes ownership of `output`, which may be NULL. */
void probe_apply(struct entry *e, const struct event *ev, char *output, uint64_t now_ms);

/* Marks TTL checks as critical if their report is overdue. On ERR_NOMEM nothing changes. */
int checks_expire(struct entry *e, uint64_t now_ms) MUST_CHECK;

/* Returns ERR_NOLEASE or ERR_BADARG unless a REPORT selects at least one TTL check of a registered instance. */
int report_check(const struct op *op, struct err *x) MUST_CHECK;
int report_apply(const struct op *op, uint64_t now_ms) MUST_CHECK; /* Updates only the local TTL checks, if any. */
/* Like report_apply, and sets op->spec if the report changes the check tags. ERR_NOMEM changes nothing. */
int report_apply_with_tags(struct registry *r, struct op *op, uint64_t now_ms) MUST_CHECK;

#endif
