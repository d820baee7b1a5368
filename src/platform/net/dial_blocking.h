/* Tests whether a TCP port answers, and blocks until it knows. On the event loop, use platform/net/dial.h. */
#ifndef PLATFORM_NET_DIAL_BLOCKING_H
#define PLATFORM_NET_DIAL_BLOCKING_H

#include "model/spec/endpoint.h"
#include "platform/net/dial_error.h"

enum dial_style {
    DIAL_PLAIN,
    DIAL_HIDDEN,  /* The listening program does not notice; see hide_connection. */
    DIAL_ONE_HOP, /* No router forwards the SYN. */
};

/* Connects, and closes the connection. Returns a value of dial_result, or ETIMEDOUT. */
int dial_try(const struct ip_endpoint *at, enum dial_style style, uint32_t timeout_ms);
/* Returns whether any address of `host`, a name or an IP address, accepts a plain connection. All share the timeout,
 * which does not cut the lookup short. */
bool dial_is_open(const char *host, const char *port, uint32_t timeout_ms);

#endif
