/* An answer being written behind the question it answers. Internal to answer/answer*. */
#ifndef ANSWER_RESPONSE_H
#define ANSWER_RESPONSE_H

#include "answer/answer.h"
#include "answer/db/snapshot.h"
#include "dns/query.h"
#include "dns/reverse.h"

struct response {
    struct answer_reader *reader;
    const struct answer_request *rq;
    const struct world *world;
    struct question *q;
    struct answer_item *item;
    bool is_cold;      /* the answer of q's name is not built: nothing more is written */
    uint64_t lease_ms; /* now on the lease clock */
    uint8_t *packet;
    uint8_t *at;    /* where the next record goes */
    uint8_t *end;   /* records stop here: what OPT needs is kept free */
    uint8_t *limit; /* the packet stops here */
    uint16_t n_answers, n_authority, n_extra;
    uint16_t flags; /* AA, TC, RA */
    uint16_t ra;    /* DNS_RA, if the client's questions are forwarded, or all answers have it */
    uint16_t rcode; /* with the extended part */
    uint8_t ede_len;
    const uint8_t *ede; /* the whole option, or NULL */
};

static inline size_t reply_room(const struct response *y)
{
    return (size_t)(y->end - y->at);
}

/* What a node has for a question: the set of its type, else its CNAME, and who comes first. */
struct reply_set {
    const struct answer_node *node; /* NULL: there is no such name */
    const struct answer_body *body; /* the node's, as it was read once; NULL: an empty non-terminal */
    uint32_t *positions;            /* of the body's sets; NULL: they have none */
    const struct body_set *set;     /* of the body; NULL: nothing of this type */
    uint32_t turn;
    uint32_t first; /* the record of the first group that the turn puts first */
};

#define BODY_LINES 4 /* head, sets and groups of most bodies */

/* Asks for memory, which does no harm where there is none. Inlined before gcc looks: it takes a function that only
 * prefetches for one that does nothing, and drops the calls. */
__attribute__((always_inline)) static inline void prefetch_lines(const void *at, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        __builtin_prefetch((const void *)((uintptr_t)at + 64 * (uintptr_t)i));
}

/* Takes the body and the rotation with that id, and asks for the memory of both. */
static inline void reply_enter(const struct answer_reader *r, struct reply_set *from, const struct answer_body *b,
                               uint32_t rotation)
{
    from->body = b;
    from->positions = rotation != 0 ? r->chunks[rotation / ROTATION_CHUNK][rotation % ROTATION_CHUNK] : NULL;
    prefetch_lines(b, BODY_LINES);
    __builtin_prefetch(from->positions, 1);
}

static inline void reply_open(const struct answer_reader *r, struct reply_set *from)
{
    reply_enter(r, from, node_body(from->node), atomic_load_explicit(&from->node->rotation, memory_order_acquire));
}
/* From node and body to set and turn; takes the turn. Asks for the memory of the records. */
void reply_choose(struct answer_reader *r, struct reply_set *from, uint16_t type);
/* Places a chosen set, balanced, with its additional records: as much as fits. `owner`: a pointer to
 * the name that it answers for. */
void reply_put_set(struct response *y, const struct reply_set *from, uint16_t owner);
/* NOERROR or NXDOMAIN without an answer: the domain's SOA. `name_at`: offset of the name in the packet that is denied,
 * of `name_len` bytes. */
void reply_put_negative(struct response *y, const struct world_domain *d, size_t name_at, size_t name_len);
/* One record as given, owner `owner`; sets TC if it does not fit. */
void reply_put_record(struct response *y, uint16_t owner, uint16_t type, uint16_t class, uint32_t ttl_s,
                      const void *rdata, uint16_t len);

/* Nothing is published of q's name. May it be one that nobody asked for before: an id, or the name of an address? `d`:
 * its domain; NULL: none. */
bool reply_has_in_roster(const struct response *y);
bool reply_has_at_address(const struct response *y);
static inline bool reply_is_unasked(const struct response *y, const struct world_domain *d)
{
    const struct question *q = y->q;
    if (y->rq->round != 0)
        return false; /* after a round there is no such name */
    if (d != NULL && q->name_len > 1U + q->exact[0] + d->apex.len && reply_has_in_roster(y))
        return true;
    return (d == NULL || d->is_reverse) && reply_has_at_address(y);
}
/* Is another cluster to be asked? `body`: of q's name; it says that others may have somebody. */
bool reply_goes_elsewhere(struct response *y, const struct answer_body *body);
/* The same if there is no such name in `d`, and some service has failover. True also if that is not known yet: its
 * service's answer is not built. */
bool reply_nobody_goes_elsewhere(struct response *y, const struct world_domain *d);
/* The answer from what was chosen for the question's name, whose node there is. */
void answer_node(struct response *y, const struct reply_set *from);
/* Class CH. */
void answer_chaos(struct response *y);

#endif
