/* A TCP connection to HOST:PORT without blocking the loop: names are resolved beside it, and each address is tried
 * until one answers. */
#ifndef NET_DIAL_H
#define NET_DIAL_H

#include <ev.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct dial;

/* `fd`: connected, non-blocking, without delay (TCP_NODELAY), and the caller's; or an error, of the last address, and
 * `why` says for people which. ERR_LIMIT: this host has no descriptor, port or memory left; ERR_UNAVAILABLE: all
 * others. Called once, from the loop; the dial is gone then. */
typedef void dial_done_fn(void *arg, int fd, const char *why);

/* `host`: a name, or an address of IPv4 or IPv6 without brackets; copied. timeout_ms is for all of it. ERR_NOMEM,
 * ERR_IO (no descriptor, no thread): not started, `done` will not be called. */
int dial_start(struct ev_loop *loop, const char *host, uint16_t port, uint32_t timeout_ms, dial_done_fn *done,
               void *arg, struct dial **out) MUST_CHECK;
/* `done` is not called any more. NULL is allowed. */
void dial_cancel(struct dial *d);

/* Is the name still looked up? That goes on after dial_cancel. */
bool dial_is_resolving(const struct dial *d);

/* An error of the system in the way of a sentence: "connection refused". Valid while the process lives. */
const char *dial_reason(int os_errno);

#endif
