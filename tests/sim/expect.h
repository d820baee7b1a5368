/* Expectations about the names of a world. Each one runs the world for as long as it needs, and holds only if it does
 * at every server that answers. A trial keeps the first expectation that has failed, so a test needs no branches. */
#ifndef TESTS_SIM_EXPECT_H
#define TESTS_SIM_EXPECT_H

#include "tests/sim/world.h"

#define NEVER UINT32_MAX

struct trial {
    struct world *world;
    uint32_t event_ms; /* The time from which the expectations count: that of the latest call of `begin` or `end`. */
    char failure[256]; /* Empty while all expectations have held. */
    struct buf earlier_timelines;
};

void trial_init(struct trial *t, enum layout layout, uint64_t seed);
void trial_fini(struct trial *t);
/* Replaces the world with a new one of the same layout and seed, to compare two courses of events. */
void start_over(struct trial *t);

void add(struct trial *t, unsigned hosts, struct backend_options options);
void settle(struct trial *t); /* Waits until every name has its backends. Aborts if that does not happen. */
void begin(struct trial *t, enum fault_kind kind, unsigned victims);
void end(struct trial *t, enum fault_kind kind, unsigned victims);
void wait_until(struct trial *t, uint32_t ms);

/* The name must have exactly these hosts by that time, or from now until that time. Some server must answer. */
void expect_within(struct trial *t, uint32_t ms, const char *name, unsigned hosts);
void expect_until(struct trial *t, uint32_t ms, const char *name, unsigned hosts);
/* No server may return an empty response from now until that time. */
void expect_some_until(struct trial *t, uint32_t ms, const char *name);
/* No server may return one of these hosts from now until that time. */
void expect_absent_until(struct trial *t, uint32_t ms, const char *name, unsigned hosts);
void expect_page_within(struct trial *t, uint32_t ms, const char *name);
void expect_page_until(struct trial *t, uint32_t ms, const char *name);

/* These return the time until the name has exactly these hosts, or pages. It is NEVER if that exceeds `limit_ms`. */
uint32_t time_until_hosts(struct trial *t, uint32_t limit_ms, const char *name, unsigned hosts);
uint32_t time_until_page(struct trial *t, uint32_t limit_ms, const char *name);
/* Both times must be finite, and differ by no more than the phases of renewals and probes can explain. */
void expect_same_time(struct trial *t, const char *subject, uint32_t ms, uint32_t reference_ms);

#endif
