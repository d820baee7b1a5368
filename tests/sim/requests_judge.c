/* The requests use up the capacity that the probes need too, so what a name contains feeds back into the checks. */
#include "tests/sim/requests_judge.h"

#include <math.h>

#include "base/minmax.h"
#include "tests/sim/world_private.h"

/* If no server responds, the cache keeps its answer, because no choice of addresses could save those requests. */
static void refresh_cache(struct requests_judge *j, unsigned cache)
{
    struct world *w = j->world;
    unsigned hosts = NO_ANSWER;
    for (unsigned k = 0; k < w->n_servers && hosts == NO_ANSWER; k++)
        hosts = j->name->answers[(cache / CACHE_STEPS + k) % w->n_servers];
    if (hosts == NO_ANSWER)
        return;
    struct cached_answer *answer = &j->caches[cache];
    answer->n = 0;
    for (struct backend *b = w->backends; b < w->backends + w->n_backends; b++)
        if ((hosts & b->host) != 0)
            answer->backends[answer->n++] = b;
}

static bool is_right(const struct requests_judge *j, const struct backend *b)
{
    return backend_works(b) && backend_belongs_to(b, j->name);
}

/* Returns whether the request succeeds. */
static bool send_request(struct requests_judge *j)
{
    struct rng *rng = world_rng(j->world);
    const struct cached_answer *answer = &j->caches[rng_below(rng, N_CACHES)];
    if (answer->n == 0)
        return false;
    struct backend *b = answer->backends[rng_below(rng, answer->n)];
    return is_right(j, b) && backend_request(j->world, b) == RESPONSE_OK;
}

/* Returns the time of the next arrival of a Poisson process. */
static uint64_t next_request_us(const struct world *w, unsigned requests_per_s)
{
    double uniform = (rng_below(world_rng(w), UINT32_MAX) + 1.0) / UINT32_MAX;
    return world_time(w)->now_us + (uint64_t)llround(-log(uniform) * SECOND * US_PER_MS / requests_per_s);
}

static void track_streak(struct streaks *s, unsigned backend, bool holds)
{
    s->current_ms[backend] = holds ? s->current_ms[backend] + STEP_MS : 0;
    s->longest_ms = MAX(s->longest_ms, s->current_ms[backend]);
}

static void judge_answers(struct requests_judge *j)
{
    const struct world *w = j->world;
    unsigned returned = 0;
    unsigned omitted = 0;
    for (unsigned s = 0; s < w->n_servers; s++) {
        if (j->name->answers[s] == NO_ANSWER)
            continue;
        returned |= j->name->answers[s];
        omitted |= ~j->name->answers[s];
    }
    for (unsigned k = 0; k < w->n_backends; k++) {
        const struct backend *b = &w->backends[k];
        track_streak(&j->wrong, k, (returned & b->host) != 0 && !is_right(j, b));
        track_streak(&j->disputed, k, (returned & omitted & b->host) != 0);
    }
}

void requests_judge_init(struct requests_judge *j, struct world *w, const struct name *name)
{
    *j = (struct requests_judge){.world = w, .name = name, .is_counting = true};
    for (unsigned k = 0; k < N_CACHES; k++)
        refresh_cache(j, k);
}

void requests_judge_step(struct requests_judge *j, unsigned requests_per_s)
{
    struct world *w = j->world;
    uint64_t end_us = (w->now_ms + STEP_MS) * US_PER_MS;
    uint64_t at_us;
    while ((at_us = next_request_us(w, requests_per_s)) < end_us) {
        while (vtime_step(world_time(w), at_us))
            ;
        bool has_failed = !send_request(j);
        j->n_requests += j->is_counting;
        j->n_failed += j->is_counting && has_failed;
    }
    world_step(w);
    judge_answers(j);
    for (unsigned k = w->now_ms / STEP_MS % CACHE_STEPS; k < N_CACHES; k += CACHE_STEPS)
        refresh_cache(j, k);
}
