#include "platform/net/dial_error.h"

#include <errno.h>
#include <string.h>

bool dial_is_local_error(int os_errno)
{
    return os_errno == EMFILE || os_errno == ENFILE || os_errno == ENOMEM || os_errno == ENOBUFS ||
           os_errno == EADDRNOTAVAIL; /* No local port is free. */
}

const char *dial_strerror(int os_errno)
{
    switch (os_errno) { /* Common errors have their own lower-case messages. */
    case ECONNREFUSED:
        return "connection refused";
    case DIAL_REJECTED:
        return "rejected by a firewall (ICMP)";
    case ETIMEDOUT:
        return "request timed out";
    case ECONNRESET:
        return "connection reset by peer";
    case EHOSTUNREACH:
        return "no route to host";
    case ENETUNREACH:
        return "network is unreachable";
    case EMFILE:
        return "too many open files";
    }
    return strerror(os_errno);
}
