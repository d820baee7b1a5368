/* Weighted round-robin: a cyclic list of slots in which each member appears in proportion to its weight, evenly spaced.
 *
 * The proportions are exact if the sum of the weights divided by their GCD is at most WRR_SLOTS. Otherwise slots are
 * apportioned, with at least one per member so that small weights are not starved. Many members raise the limit to 4
 * slots for each on average, or to at most 16 if the lightest would otherwise get too much. */
#ifndef NAMESERVER_ANSWER_DB_WRR_H
#define NAMESERVER_ANSWER_DB_WRR_H

#include <stdint.h>

#define WRR_SLOTS   4096
#define WRR_MEMBERS 65535 /* Limited by the 16-bit member indexes in the slots. */

struct wrr_schedule {
    uint32_t n;      /* Number of slots, or 0 if all weights are equal and plain round-robin suffices. */
    uint16_t *slots; /* Owned array of member indexes; NULL if n is 0. */
};

/* Builds the weighted round-robin schedule for 1 to WRR_MEMBERS weights, each at least 1. Equal weights need no
 * schedule, so s->n is then 0. */
void wrr_init(struct wrr_schedule *s, const uint32_t *weights, uint32_t n);
/* Frees the slots and leaves the schedule empty. */
void wrr_fini(struct wrr_schedule *s);
/* Returns the greatest common divisor; gcd(n, 0) is n. */
uint64_t wrr_gcd(uint64_t a, uint64_t b);
/* Returns a step near 0.618 n that is coprime with n. Its multiples visit all n slots and stay evenly spread. */
uint64_t wrr_step(uint64_t n);

#endif
