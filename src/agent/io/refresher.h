/* Starts `rollcall cluster refresh` on an application host when its server names other servers than client.conf has.
 *
 * A server takes a new list only by replacing its process, which ends its connections. One question per connection
 * therefore finds every change. The reply is only a hint: the refresh asks again, with the cluster's own CA. */
#ifndef AGENT_IO_REFRESHER_H
#define AGENT_IO_REFRESHER_H

#include <sys/types.h>

#include "client/client.h"

/* Initialise to zero. */
struct refresher {
    unsigned n_starts_left;
    uint64_t next_ms; /* the earliest time of the next start */
    pid_t systemctl;  /* 0 unless it has yet to be reaped */
};

/* Compares the lists on a new connection. Returns 0 or an error from client_call. */
int refresher_compare(struct refresher *r, struct client *c, struct err *e) MUST_CHECK;
/* Starts the refresh if that is due, without waiting for it. Call it every few seconds. */
void refresher_tend(struct refresher *r);

#endif
