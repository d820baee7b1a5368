/* Declares the registry's handlers for the requests REGISTER, RENEW, DEREGISTER, DRAIN and REPORT. */
#ifndef MODEL_REGISTRY_WRITE_REQUEST_H
#define MODEL_REGISTRY_WRITE_REQUEST_H

#include "model/registry/write/op.h"

/* Handles REGISTER: validates it, creates the service and the entry if necessary, and submits the write. An invalid
 * request gets an error reply. */
void register_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out);
/* Handles RENEW. It usually extends the lease and replies at once, and otherwise submits an operation or replies with
 * an error. */
void renew_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out);
/* Handles DEREGISTER, DRAIN and REPORT, which modify an existing instance. */
void write_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out);

#endif
