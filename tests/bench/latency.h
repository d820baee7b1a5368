/* A latency histogram in nanoseconds with 16 buckets per power of two, which gives a resolution of 3 to 6 %. */
#ifndef TESTS_BENCH_LATENCY_H
#define TESTS_BENCH_LATENCY_H

#include <stdint.h>
#include <string.h>

#define LATENCY_STEPS   32
#define LATENCY_BUCKETS (64 * LATENCY_STEPS)

struct latency {
    uint64_t n, max_ns;
    uint32_t counts[LATENCY_BUCKETS];
};

static inline void latency_reset(struct latency *l)
{
    memset(l, 0, sizeof(*l));
}

static inline void latency_add(struct latency *l, uint64_t ns)
{
    unsigned power = ns < LATENCY_STEPS ? 0 : 63 - (unsigned)__builtin_clzll(ns) - 4;
    l->counts[power * LATENCY_STEPS / 2 + (ns >> power)]++;
    l->max_ns = ns > l->max_ns ? ns : l->max_ns;
    l->n++;
}

/* Returns the latency at `quantile` (for example 0.99) in microseconds, or 0 if there are no samples. */
static inline double latency_us(const struct latency *l, double quantile)
{
    uint64_t seen = 0, rank = (uint64_t)((double)l->n * quantile);
    for (unsigned i = 0; i < LATENCY_BUCKETS; i++) {
        seen += l->counts[i];
        if (seen > rank) {
            unsigned power = i < LATENCY_STEPS ? 0 : i / (LATENCY_STEPS / 2) - 1;
            uint64_t step = i - power * LATENCY_STEPS / 2 + 1;
            return (double)(step << power) / 1000;
        }
    }
    return (double)l->max_ns / 1000;
}

#endif
