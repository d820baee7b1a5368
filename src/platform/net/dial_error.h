/* The part of platform/net/dial.h that the client uses, which has no event loop. */
#ifndef PLATFORM_NET_DIAL_ERROR_H
#define PLATFORM_NET_DIAL_ERROR_H

/* Returns a static description of an errno value for use inside a message, such as "connection refused". */
const char *dial_strerror(int os_errno);

#endif
