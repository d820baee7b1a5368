/* Encodes the NODE and PEER commands between cluster nodes and parses their replies. command_node.c is the server side.
 *
 *     NODE 1 a TOKEN-OF-THE-RECEIVER        ► TOKEN-OF-A        mutual authentication with tokens stored in etcd
 *     PEER 7 RENEW web 10-0-0-5-80          ► [7, 30]           the lease duration in seconds
 *     PEER 8 REPORT web a PASSING "42 ms"   ► [8, -MOVED ...]
 *     PEER 9 STATE web a FROM SERIAL VALUE critical timeout ► [9, 0]    a health message
 *
 * Replies to PEER carry the request number and may arrive in any order, so a request that waits for a store write does
 * not block the others. Performs no I/O. */
#ifndef API_RESP_PEER_CODEC_H
#define API_RESP_PEER_CODEC_H

#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "api/resp/peer.h"

/* The first argument of NODE. Raise it for any change that a node with the previous version would misread. */
#define PEER_PROTOCOL_VERSION "1"

#define PROXY_NUMBER_MAX 0xffffffU
#define HEALTH_ARGC      10 /* The number of words in a health message. */

extern const char *const peer_kind_names[PEER_KINDS];

/* Appends the NODE command, with which this node authenticates itself by presenting the receiver's `token`. */
void proxy_write_node(struct buf *out, const char *own_name, const char *token);
/* Appends a PEER command with a health message, a REPORT or a RENEW, depending on `q`. The reply echoes `number`, which
 * is at most PROXY_NUMBER_MAX. */
void proxy_write_request(struct buf *out, uint32_t number, const struct proxy_request *q);

struct proxy_reply {
    bool is_token;     /* this is a reply to NODE, and `text` holds the token */
    uint32_t number;   /* number of the PEER request being answered */
    uint32_t lease_ms; /* 0 for a permanent instance or a REPORT */
    /* The code is 0 on success, ERR_MOVED, ERR_NOLEASE, ERR_BADARG, ERR_NOAUTH, or ERR_UNAVAILABLE for other errors. */
    struct err error;
    char text[PEER_TOKEN_MAX];
};

/* Parses one reply from data[0..len). Returns its length, ERR_MORE if it is incomplete, or ERR_FORMAT if it is
 * malformed and the connection must be closed. An error reply to NODE has number 0. */
int proxy_parse_reply(const char *data, size_t len, struct proxy_reply *out) MUST_CHECK;

#endif
