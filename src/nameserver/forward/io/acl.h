/* Decides whether a client's out-of-zone queries are forwarded ([forward] allow). */
#ifndef NAMESERVER_FORWARD_IO_ACL_H
#define NAMESERVER_FORWARD_IO_ACL_H

#include "nameserver/answer/answer.h"
#include "platform/net/acl.h"

struct forward_acl {
    bool is_forwarding;
    struct acl allow;
};

/* Returns how to handle an out-of-zone query from `peer`. Inline because it runs for every datagram. */
static inline enum answer_out_of_zone forward_acl_check(const struct forward_acl *o,
                                                        const struct sockaddr_storage *peer)
{
    if (!o->is_forwarding)
        return OUT_OF_ZONE_REFUSED;
    return acl_permits(&o->allow, peer) ? OUT_OF_ZONE_FORWARDED : OUT_OF_ZONE_PROHIBITED;
}

#endif
