/* Opens a TCP connection to HOST:PORT without blocking the event loop. A helper thread resolves the host name, and the
 * addresses are tried in order until one connects. */
#ifndef PLATFORM_NET_DIAL_H
#define PLATFORM_NET_DIAL_H

#include <ev.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "platform/net/dial_error.h"

struct dial;
struct sockaddr;

/* Called once from the event loop, after the dial has been freed. On success the callback owns `fd`, a connected
 * non-blocking socket with TCP_NODELAY. Otherwise `reason` describes the last failure, and `fd` is ERR_LIMIT if this
 * host ran out of descriptors, ports or memory, or else ERR_UNAVAILABLE. `os_errno` is then the cause: EHOSTUNREACH
 * also stands for a failed lookup, and 0 for an address that the filter has rejected. For TCP, ECONNREFUSED means a
 * reset; see DIAL_REJECTED. */
typedef void dial_done_fn(void *arg, int fd, int os_errno, const char *reason);

/* Starts connecting to `host` (copied), a name or an IP address without brackets. `timeout_ms` covers the lookup and
 * all attempts. Returns 0, or ERR_IO if out of descriptors or threads; `done` is called only after 0. */
int dial_start(struct ev_loop *loop, const char *host, uint16_t port, uint32_t timeout_ms, dial_done_fn *done,
               void *arg, struct dial **out) MUST_CHECK;
/* Makes a dial that was just started open a connected UDP socket instead. */
void dial_use_udp(struct dial *d);
/* Makes a dial that was just started apply hide_connection (platform/net/sockopt.h) to its sockets. */
void dial_hide(struct dial *d);
/* Returns NULL to allow an address, or else the reason for skipping it. */
typedef const char *dial_filter_fn(const void *arg, const struct sockaddr *to);
/* Makes a dial that was just started pass each address to `filter`, if that is not NULL, before it connects. */
void dial_set_filter(struct dial *d, dial_filter_fn *filter, const void *arg);
/* Aborts and frees the dial without calling `done`. Accepts NULL. */
void dial_cancel(struct dial *d);

/* Returns true while the host name is being resolved. The lookup thread keeps running after dial_cancel. */
bool dial_is_resolving(const struct dial *d);

#endif
