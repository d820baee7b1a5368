/* Counts the DNS responses of one batch by result, on the stack, so that the worker's metrics are updated once per
 * batch. Internal to answer/. */
#ifndef NAMESERVER_ANSWER_TALLY_H
#define NAMESERVER_ANSWER_TALLY_H

#include "nameserver/answer/response.h"
#include "base/counter.h"

struct tally {
    uint32_t rcode[DNS_BADCOOKIE + 1];
    uint32_t nodata, truncated, dropped, forwarded;
};

static inline void tally_response(struct tally *t, const struct response *resp)
{
    t->rcode[resp->rcode]++;
    bool is_empty = resp->rcode == DNS_NOERROR && resp->n_answers == 0;
    t->nodata += is_empty && (resp->flags & (DNS_AA | DNS_TC)) == DNS_AA; /* Neither a referral nor truncated. */
    t->truncated += (resp->flags & DNS_TC) != 0;
}

/* Adds the tally of a batch of `n` queries to the counters. The forwarder counts the queries that it takes over. */
static inline void tally_commit(struct answer_counters *c, const struct tally *t, uint32_t n)
{
    n -= t->forwarded;
    counter_add(&c->queries, n);
    counter_add(&c->noerror, t->rcode[DNS_NOERROR] - t->nodata);
    counter_add(&c->nodata, t->nodata);
    counter_add(&c->truncated, t->truncated);
    if (t->rcode[DNS_NOERROR] == n) /* The other counts are zero. This matters for batches of one query. */
        return;
    counter_add(&c->nxdomain, t->rcode[DNS_NXDOMAIN]);
    counter_add(&c->refused, t->rcode[DNS_REFUSED] + t->rcode[DNS_NOTAUTH]);
    counter_add(&c->formerr, t->rcode[DNS_FORMERR]);
    counter_add(&c->notimp, t->rcode[DNS_NOTIMP]);
    counter_add(&c->badvers, t->rcode[DNS_BADVERS]);
    counter_add(&c->badcookie, t->rcode[DNS_BADCOOKIE]);
    counter_add(&c->dropped, t->dropped);
}

#endif
