#ifndef BASE_TEXT_HOST_PORT_H
#define BASE_TEXT_HOST_PORT_H

#include <stdbool.h>

#define HOST_PORT_HOST_MAX 255

struct host_port {
    char host[HOST_PORT_HOST_MAX + 1]; /* without brackets */
    const char *port;                  /* the end of the text, or the default port */
    bool has_brackets;
};

/* Splits "HOST:PORT" or "[HOST]:PORT" (RFC 3986, section 3.2.2). "HOST", "[HOST]" and an IPv6 address without brackets
 * get `default_port`, which may be NULL. Returns false if a bracket is misplaced or the host is too long. The caller
 * validates both parts, which may be empty. */
bool host_port_split(const char *text, const char *default_port, struct host_port *out);

#define PORT_TEXT_SIZE sizeof("65535/udp")
/* Returns a port such as "53/udp" or "80/tcp" without its protocol, in `buffer`. Returns any other text unchanged. */
const char *port_without_protocol(const char *text, char buffer[PORT_TEXT_SIZE]);
bool port_is_udp(const char *text);

#endif
