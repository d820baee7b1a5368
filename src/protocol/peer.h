/* How a node asks the owner of a lease. cluster/io/peers.h does so over kept connections of the rollcall protocol; the
 * simulation by messages on virtual time. */
#ifndef PROTOCOL_PEER_H
#define PROTOCOL_PEER_H

#include <stdint.h>

#include "base/err.h"

#define PEER_TOKEN_MAX 33 /* 32 hexadecimal digits and a NUL */

/* Where a node is, and how it is known: as its key in etcd has it. */
struct peer_address {
    const char *node;    /* its name */
    const char *address; /* "10.0.0.5:5380", "[2001:db8::5]:5380" */
    /* of that process. Who knows it can read etcd, and so may speak for a node; the answer to it is the asking node's
     * own token, which proves the same of the other side */
    const char *token;
};

struct peer_question {
    const char *service, *id;
    uint8_t status;   /* enum check_status of a REPORT; CHECK_NONE: a RENEW */
    const char *note; /* of the REPORT, or NULL */
};

/* `code`: 0; ERR_MOVED: that node is not the owner; ERR_UNAVAILABLE: it cannot be reached, or says so itself; else what
 * it replied, ERR_NOLEASE or ERR_BADARG, with its text. */
typedef void peer_done(void *arg, int code, uint32_t lease_ms, const char *text);

struct peers; /* each kind begins with `const struct peers_vtable *vtable` */

struct peers_vtable {
    /* Copies what it needs. `done` is called once, never from within; within timeout_ms. */
    void (*ask)(struct peers *p, const struct peer_address *to, const struct peer_question *q, uint32_t timeout_ms,
                peer_done *done, void *arg);
};

struct peers {
    const struct peers_vtable *vtable;
};

#endif
