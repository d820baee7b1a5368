/* Sends requests to the kernel over netlink(7) with libmnl, and subscribes to its notifications. The kernel queues
 * every part of a reply during the system call before it, so nothing here waits. */
#ifndef PLATFORM_NET_NETLINK_H
#define PLATFORM_NET_NETLINK_H

#include <libmnl/libmnl.h>

#include "base/err.h"

#define NETLINK_DATAGRAM_MAX 32768 /* The kernel puts at most this many bytes into one part of a dump. */

union netlink_request {
    struct nlmsghdr header;
    uint8_t bytes[512];
};

/* A series of attributes, or the value of one. It borrows from the message. */
struct netlink_span {
    const uint8_t *data;
    size_t len;
};

/* Returns a socket for requests, or NULL with errno set. */
struct mnl_socket *netlink_open(int protocol);
/* Accepts NULL, and preserves errno. */
void netlink_close(struct mnl_socket *nl);

/* Begins a request with the fixed header of its family, `body`. mnl_attr_put(&r->header, ...) appends attributes. */
void netlink_prepare(union netlink_request *r, uint16_t type, uint16_t flags, const void *body, size_t len);
/* Sends the request, and passes the reply to `each`: one message, or with NLM_F_DUMP any number. Returns 0, or with
 * errno set ERR_UNAVAILABLE for the kernel's error reply, ERR_MORE if the objects have changed during a dump, or
 * ERR_IO. After a failed dump, the socket may still hold the rest of it. */
int netlink_ask(struct mnl_socket *nl, const union netlink_request *r, mnl_cb_t each, void *arg);

/* Returns the attributes that follow a fixed header of `len` bytes. */
struct netlink_span netlink_attributes(const struct nlmsghdr *message, size_t len);
/* Returns the value of an attribute, or an empty span if it is absent. */
struct netlink_span netlink_find(struct netlink_span attributes, uint16_t type);

/* Returns a non-blocking descriptor for the notifications in the bit mask `groups`, or -1 with errno set. */
int netlink_subscribe(int protocol, uint32_t groups);
/* Discards the pending notifications. Returns true if there were any. */
bool netlink_discard(int fd);

#endif
