/* Asks other nodes of the cluster over kept connections, one to each, with any number of questions on their way:
 *
 *     ask ──► bytes, gathered for a turn ──► peers_flush: one send ──► node        protocol/peer_codec.h has the words
 *     done ◄── answers, in any order ◄── readable ◄────────────────────┘
 *
 * A connection is made for the first question, introduced by the tokens of both processes (protocol/peer.h), and kept.
 * A node that has failed is left alone for a second: questions for it end at once, so that somebody else takes over
 * what it owned.
 *
 * Memory is bounded by PEERS_QUESTIONS and PEERS_OUTPUT_MAX for each node. Control thread only. */
#ifndef CLUSTER_IO_PEERS_H
#define CLUSTER_IO_PEERS_H

#include <ev.h>

#include "base/err.h"
#include "core/core.h"
#include "protocol/peer.h"

#define PEERS_QUESTIONS  65536             /* on their way, to all nodes */
#define PEERS_OUTPUT_MAX (4 * 1024 * 1024) /* bytes that a node has not taken yet */

struct peers_options { /* all pointers are borrowed for the life of the peers */
    struct ev_loop *loop;
    const struct loop_time *time; /* of the turn */
    const char *node;             /* the name of this one */
    /* Is this the token of this process? What a node answers to the introduction; cluster_knows_token. */
    bool (*knows_token)(void *arg, const char *token);
    void *arg;
};

int peers_new(const struct peers_options *o, struct peers **out) MUST_CHECK; /* ERR_NOMEM */
/* What is on its way ends without a word: the cluster goes before. NULL is allowed. */
void peers_free(struct peers *p);
/* At the end of each turn. */
void peers_flush(struct peers *p);

struct peers_counts {
    uint64_t connected;         /* now */
    uint64_t asked, unanswered; /* since the start */
};
void peers_counts(struct peers *p, struct peers_counts *out);

#endif
