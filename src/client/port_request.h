/* Builds the requests with which a client registers a check of an instance's port, and reports its results. A program
 * calls port_check_init, sets lease.port, and adds port_check_text to its REGISTER. The lease client does the rest.
 * Times are clock_mono_ms. */
#ifndef CLIENT_PORT_REQUEST_H
#define CLIENT_PORT_REQUEST_H

#include "client/lease.h"
#include "control/health/io/port_check.h"

/* Decides before each round whether l->port is part of the registration, and marks the lease if that has changed. */
void port_check_plan(struct lease *l, uint64_t now_ms);
/* Returns the check for REGISTER, or NULL if there is none. `p` may be NULL. */
const char *port_check_text(const struct port_check *p);
/* Appends the REPORT of l->port, if there is one. Returns the number of requests. */
size_t port_check_encode_report(struct lease *l, bool only_failures, struct buf *requests);

#endif
