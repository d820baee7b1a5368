/* Response rate limiting. Who sends a query over UDP can put somebody else's address on it, who then gets the answer.
 * So a network gets only so many answers a second, unless it is known that its clients are who they say.
 *
 * Networks are /24 of IPv4 and /56 of IPv6: who can forge one address of them can forge all. One limiter for each
 * worker, in a fixed table; which networks are limited now is told in one place for all workers, for the log. */
#ifndef ANSWER_RRL_H
#define ANSWER_RRL_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

#define LIMITED_MAX      16 /* networks that are told of at a time */
#define LIMITED_TEXT_MAX 32 /* "2001:db8:ffff:ff00::/56" */

/* Zeros at first. Workers write to it when a network is limited, once a second for each. */
struct limited_networks {
    struct {
        _Atomic uint64_t network; /* 0: free */
        _Atomic uint64_t last_ms; /* when an answer was last held back */
        bool is_told;             /* limited_review's own */
    } at[LIMITED_MAX];
};

/* Tells which networks are limited since the last call, and which were not for a minute. One thread may do this. */
void limited_review(struct limited_networks *l, uint64_t now_ms, void (*tell)(uint64_t network, bool is_limited));
char *limited_network_text(uint64_t network, char out[LIMITED_TEXT_MAX]);

struct limiter;

/* `key`: nobody may guess it. ERR_NOMEM. */
int limiter_new(uint64_t key, struct limited_networks *limited, struct limiter **out) MUST_CHECK;
void limiter_free(struct limiter *l); /* NULL is allowed */
/* Answers a second, more than 0; as many may come at once after a pause. */
void limiter_set_rate(struct limiter *l, uint32_t rate);
/* May this address, of 4 or 16 bytes, have one more answer? */
bool limiter_permits(struct limiter *l, const uint8_t *address, size_t len, uint64_t now_ms);

#endif
