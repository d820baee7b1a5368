/* The handlers of clients' requests. Like all event handlers, they follow the contract of registry_step. */
#ifndef MODEL_REGISTRY_WRITE_REQUEST_H
#define MODEL_REGISTRY_WRITE_REQUEST_H

#include "model/registry/write/op.h"

/* Handles REGISTER: validates it, creates the service and the entry if necessary, and submits the write. An invalid
 * request gets an error reply. Returns 0 or ERR_NOMEM. */
int register_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Handles RENEW. It usually extends the lease and replies at once, and otherwise submits an operation or replies with
 * an error. Returns 0 or ERR_NOMEM. */
int renew_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Handles DEREGISTER, DRAIN and REPORT, which modify an existing instance. */
int write_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;

#endif
