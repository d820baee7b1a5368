/* Overrides are operator settings that outlive registrations. Each is a record: a permanent instance of
 * OVERRIDE_SERVICE with one of these sets of metadata.
 *
 *     target                settings
 *     service and id        weight, priority
 *     service               answer
 *     host (it is drained)  reason
 *
 * Records are therefore committed, replicated and audited like other registrations. Each node derives their effect,
 * which is never stored (docs/design/registry.md). */
#ifndef REGISTRY_OVERRIDE_OVERRIDE_H
#define REGISTRY_OVERRIDE_OVERRIDE_H

#include "registry/registry.h"

#define OVERRIDES_MAX       10000 /* Records. Only host drains may use the last OVERRIDES_RESERVED. */
#define OVERRIDES_RESERVED  1000
#define OVERRIDE_REASON_MAX 200
#define OVERRIDE_TEXT_MAX   512

/* An IP address, or the name of a host or a cluster node. */
struct override_host {
    struct address address;      /* Has neither family for a name. */
    char text[ADDRESS_TEXT_MAX]; /* The canonical spelling. */
};
int override_host_parse(const char *text, struct override_host *out, struct err *e) MUST_CHECK; /* 0 or ERR_BADARG */
bool override_host_has(const struct override_host *h, const struct instance *i); /* Does `i` run on the host? */

/* Returns the number in a metadata item of a record, or -1 if the item is not a weight or a priority. */
int override_number(const struct meta *item);
char *override_text(const struct instance_spec *record, char out[OVERRIDE_TEXT_MAX]); /* Formats "key=value ...". */

/* Applies the changed records to their targets. registry_step does so itself, except while a replica is loading.
 * `actor` may be NULL. After ERR_NOMEM, execute the effects and call it again. */
int overrides_apply(struct registry *r, const char *actor, uint64_t now_ms, struct effects *out);

#endif
