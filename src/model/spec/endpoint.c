#include "model/spec/endpoint.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "base/text/host_port.h"
#include "base/text/number.h"

struct ip_endpoint ip_endpoint_of(bool is_v6, const void *address, uint16_t port)
{
    struct ip_endpoint at = {.port = port, .is_v6 = is_v6};
    memcpy(at.address, address, is_v6 ? sizeof(struct in6_addr) : sizeof(struct in_addr));
    return at;
}

bool ip_endpoint_parse(const char *text, struct ip_endpoint *out)
{
    struct host_port parts;
    if (!host_port_split(text, "", &parts))
        return false;
    *out = (struct ip_endpoint){.is_v6 = parts.has_brackets};
    if (inet_pton(out->is_v6 ? AF_INET6 : AF_INET, parts.host, out->address) != 1)
        return false;
    return number_parse_u16(parts.port, 1, &out->port);
}

char *ip_endpoint_address(const struct ip_endpoint *at, char out[IP_ADDRESS_TEXT_MAX])
{
    inet_ntop(at->is_v6 ? AF_INET6 : AF_INET, at->address, out, IP_ADDRESS_TEXT_MAX);
    return out;
}

char *ip_endpoint_text(const struct ip_endpoint *at, char out[IP_ENDPOINT_TEXT_MAX])
{
    char address[IP_ADDRESS_TEXT_MAX];
    snprintf(out, IP_ENDPOINT_TEXT_MAX, at->is_v6 ? "[%s]:%u" : "%s:%u", ip_endpoint_address(at, address), at->port);
    return out;
}

int ip_endpoint_compare(const void *a, const void *b)
{
    const struct ip_endpoint *x = a, *y = b;
    if (x->is_v6 != y->is_v6)
        return x->is_v6 ? 1 : -1;
    return memcmp(x->address, y->address, sizeof(x->address));
}

bool ip_endpoint_is_equal(const struct ip_endpoint *a, const struct ip_endpoint *b)
{
    return ip_endpoint_compare(a, b) == 0 && a->port == b->port;
}

bool ip_endpoint_is_ordinary(const struct ip_endpoint *at)
{
    char text[IP_ADDRESS_TEXT_MAX];
    ip_endpoint_address(at, text);
    if (at->port == 0 || !address_is_ip(text) || host_is_loopback(text))
        return false;
    return address_restricted_bits(at->is_v6, at->address) < 0;
}
