/* Applications that resolve one name of a world, send requests to its addresses, and count those that fail. Requests
 * arrive at random, go to a random address of an answer that is cached for a second, and are not repeated.
 *
 *     requests_judge_init(&j, w, world_name(w, "web"));
 *     requests_judge_step(&j, 300);        // in place of world_step, with 300 requests a second */
#ifndef TESTS_SIM_REQUESTS_JUDGE_H
#define TESTS_SIM_REQUESTS_JUDGE_H

#include "tests/sim/world.h"

#define CACHE_STEPS (SECOND / STEP_MS)
#define N_CACHES    (CACHE_STEPS * SERVERS_MAX) /* One for each server and each phase. */

/* How long a condition has held for a backend without interruption. */
struct streaks {
    uint32_t current_ms[BACKENDS_MAX];
    uint32_t longest_ms;
};

struct requests_judge {
    struct world *world;
    const struct name *name;
    struct cached_answer {
        unsigned n;
        struct backend *backends[BACKENDS_MAX];
    } caches[N_CACHES];
    unsigned n_requests, n_failed;
    bool is_counting;        /* A test clears this to leave requests out of those counts. */
    struct streaks wrong;    /* A server returns a backend that does not work, or lacks the name's role. */
    struct streaks disputed; /* One server returns a backend, and another does not. */
};

/* Each host of the world must have one backend. */
void requests_judge_init(struct requests_judge *j, struct world *w, const struct name *name);
void requests_judge_step(struct requests_judge *j, unsigned requests_per_s); /* The rate must not be 0. */

#endif
