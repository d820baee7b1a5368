/* Instances that are bound to a client connection. */
#ifndef MODEL_REGISTRY_LEASE_SESSION_H
#define MODEL_REGISTRY_LEASE_SESSION_H

#include "model/registry/entry.h"

/* A client connection that registered instances with SESSION. It is freed with its last binding. */
struct session {
    struct map_node node; /* In registry->sessions while the connection is open. */
    struct list link;     /* In registry->closing after the close, until all its leases are shortened. */
    struct list bindings; /* Bindings of registered instances. */
    uint64_t id;
    uint64_t expiry_ms; /* Once closed, the lease clock time at which its instances expire. */
    size_t n_bindings;  /* Includes the bindings of pending operations. */
    bool is_closed;
};

/* Binds an instance to a session. It is allocated with the request, so that applying the commit cannot fail. */
struct binding {
    struct list link; /* In session->bindings once the registration has committed. */
    struct session *session;
    struct entry *entry;
};

/* Allocates a binding and, if necessary, its session. Returns 0 or ERR_NOMEM. */
int binding_new(struct registry *r, uint64_t session, struct binding **out) MUST_CHECK;
/* Frees a binding, and its session if that was the last one. Accepts NULL. */
void binding_free(struct registry *r, struct binding *binding);
static inline bool binding_is_closed(const struct binding *binding)
{
    return binding != NULL && binding->session->is_closed;
}
/* Unbinds the entry from its session, and binds it with *binding, which it takes over and sets to NULL. If *binding is
 * NULL or its session is closed, the entry stays unbound and the caller keeps the binding. */
void entry_bind(struct registry *r, struct entry *e, struct binding **binding);
void entry_unbind(struct registry *r, struct entry *e);
/* Shortens up to `max` leases of closed sessions. Returns their number, or ERR_NOMEM if it made no progress. */
int sessions_shorten_leases(struct registry *r, uint32_t max, uint64_t now_ms, struct effects *out) MUST_CHECK;
/* Handles EVENT_SESSION_CLOSED: marks the client's session as closed, and shortens a first batch of its leases to the
 * grace period. Later EVENT_TIME steps do the rest. Ignores an unknown session. Returns 0 or ERR_NOMEM. */
int session_closed_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out) MUST_CHECK;

#endif
