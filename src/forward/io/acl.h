/* Decides whether a client's out-of-zone queries are forwarded ([forward] allow). */
#ifndef FORWARD_IO_ACL_H
#define FORWARD_IO_ACL_H

#include "answer/answer.h"
#include "net/acl.h"

struct acl_outside {
    bool is_forwarding;
    struct acl allow;
};

/* Returns how to handle an out-of-zone query from `peer`. Inline because it runs for every datagram. */
static inline enum answer_outside acl_for_outside(const struct acl_outside *o, const struct sockaddr_storage *peer)
{
    if (!o->is_forwarding)
        return OUTSIDE_IS_REFUSED;
    return acl_permits(&o->allow, peer) ? OUTSIDE_IS_FORWARDED : OUTSIDE_IS_PROHIBITED;
}

#endif
