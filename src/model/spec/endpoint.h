/* Parses and formats an IP address with a TCP port, such as a service's virtual address or the address of an
 * instance. */
#ifndef MODEL_SPEC_ENDPOINT_H
#define MODEL_SPEC_ENDPOINT_H

#include <stdbool.h>
#include <stdint.h>

#include "model/spec/address.h"

#define IP_ENDPOINT_TEXT_MAX (IP_ADDRESS_TEXT_MAX + sizeof("[]:65535"))

struct ip_endpoint {
    uint8_t address[16]; /* An IPv4 address has the first 4 bytes, and the others are zero. */
    uint16_t port;
    bool is_v6;
};

/* Copies an address of 4 or 16 bytes. */
struct ip_endpoint ip_endpoint_of(bool is_v6, const void *address, uint16_t port);
/* Parses "198.18.0.10:80" or "[2001:db8::1]:80". Returns false for anything else, or for port 0. */
bool ip_endpoint_parse(const char *text, struct ip_endpoint *out);
/* Formats what ip_endpoint_parse reads. Returns `out`. */
char *ip_endpoint_text(const struct ip_endpoint *at, char out[IP_ENDPOINT_TEXT_MAX]);
/* Formats only the address, without brackets. Returns `out`. */
char *ip_endpoint_address(const struct ip_endpoint *at, char out[IP_ADDRESS_TEXT_MAX]);
/* Orders two endpoints by family and address, and ignores their ports. It suits qsort and bsearch. */
int ip_endpoint_compare(const void *a, const void *b);
bool ip_endpoint_is_equal(const struct ip_endpoint *a, const struct ip_endpoint *b); /* includes the port */
/* Returns true if it has a port and a unicast address that is neither loopback nor restricted (address.h). */
bool ip_endpoint_is_ordinary(const struct ip_endpoint *at);

#endif
