/* What a node asks another one over the rollcall protocol, as bytes: the client's side of the verbs NODE and PASS,
 * which command_node.c answers.
 *
 *     NODE a TOKEN-OF-THE-RECEIVER          ► TOKEN-OF-A        mutual authentication with tokens stored in etcd
 *     PASS 7 RENEW web 10-0-0-5-80          ► [7, 30]           the lease duration in seconds
 *     PASS 8 REPORT web a PASSING "42 ms"   ► [8, -MOVED ...]
 *
 * The answers to PASS carry the number of their question and come as soon as they are known, in any order: one that
 * waits for a write holds up no other. Pure. */
#ifndef PROTOCOL_PEER_CODEC_H
#define PROTOCOL_PEER_CODEC_H

#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "protocol/peer.h"

#define PASSED_NUMBER_MAX 0xffffffU

void passed_write_node(struct buf *out, const char *own_name, const char *token);
void passed_write(struct buf *out, uint32_t number, const struct peer_question *q);

struct passed_answer {
    bool is_token;     /* of NODE: it is in `text` */
    uint32_t number;   /* of PASS: whose answer this is */
    uint32_t lease_ms; /* 0: permanent, or of a REPORT */
    /* code 0: it was not. ERR_MOVED, ERR_NOLEASE, ERR_BADARG, ERR_NOAUTH; ERR_UNAVAILABLE for all else */
    struct err refused;
    char text[PEER_TOKEN_MAX];
};

/* Reads one answer at data[0..len). Returns how many bytes it had, ERR_MORE (it is not complete), or ERR_FORMAT (what
 * came is no answer to these verbs: the connection is of no use any more). A refusal of NODE has number 0. */
int passed_read(const char *data, size_t len, struct passed_answer *out) MUST_CHECK;

#endif
