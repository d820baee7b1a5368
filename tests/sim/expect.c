#include "tests/sim/expect.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/minmax.h"
#include "base/must.h"

#define SETTLE_MS 10000
#define PHASE_MS  3000 /* One interval between renewals, and two steps. */

void trial_init(struct trial *t, enum layout layout, uint64_t seed)
{
    *t = (struct trial){.world = world_new(layout, seed)};
}

void trial_fini(struct trial *t)
{
    world_free(t->world);
    buf_fini(&t->earlier_timelines);
}

void start_over(struct trial *t)
{
    struct world *old = t->world;
    if (old->timeline.len > 0)
        buf_printf(&t->earlier_timelines, "%s\n", buf_cstr(&old->timeline));
    t->world = world_new(old->layout, old->seed);
    t->event_ms = 0;
    world_free(old);
}

/* ── events ── */

static uint32_t elapsed_ms(const struct trial *t)
{
    return t->world->now_ms - t->event_ms;
}

void add(struct trial *t, unsigned hosts, struct backend_options options)
{
    world_add(t->world, hosts, options);
}

void begin(struct trial *t, enum fault_kind kind, unsigned victims)
{
    world_begin(t->world, (struct fault){.kind = kind, .victims = victims});
    t->event_ms = t->world->now_ms;
}

void end(struct trial *t, enum fault_kind kind, unsigned victims)
{
    world_end(t->world, (struct fault){.kind = kind, .victims = victims});
    t->event_ms = t->world->now_ms;
}

void wait_until(struct trial *t, uint32_t ms)
{
    while (elapsed_ms(t) < ms)
        world_step(t->world);
}

/* ── observations ── */

static const struct name *find_name(const struct trial *t, const char *text)
{
    const struct name *name = world_name(t->world, text);
    must(name != NULL);
    return name;
}

/* Returns the first answer that differs from `hosts`, or `hosts` if all agree. Returns NO_ANSWER if there is none. */
static unsigned deviant_answer(const struct trial *t, const struct name *name, unsigned hosts)
{
    unsigned result = NO_ANSWER;
    for (unsigned s = 0; s < t->world->n_servers; s++)
        if (name->answers[s] == hosts)
            result = hosts;
        else if (name->answers[s] != NO_ANSWER)
            return name->answers[s];
    return result;
}

void settle(struct trial *t)
{
    struct world *w = t->world;
    world_run(w, SETTLE_MS);
    for (const struct name *name = w->names; name < w->names + w->n_names; name++) {
        unsigned hosts = 0;
        for (const struct backend *b = w->backends; b < w->backends + w->n_backends; b++)
            if (backend_belongs_to(b, name))
                hosts |= b->host;
        must(deviant_answer(t, name, hosts) == hosts && !name->is_paging);
    }
}

uint32_t time_until_hosts(struct trial *t, uint32_t limit_ms, const char *name, unsigned hosts)
{
    while (deviant_answer(t, find_name(t, name), hosts) != hosts) {
        if (elapsed_ms(t) >= limit_ms)
            return NEVER;
        world_step(t->world);
    }
    return elapsed_ms(t);
}

uint32_t time_until_page(struct trial *t, uint32_t limit_ms, const char *name)
{
    while (!find_name(t, name)->is_paging) {
        if (elapsed_ms(t) >= limit_ms)
            return NEVER;
        world_step(t->world);
    }
    return elapsed_ms(t);
}

/* ── expectations ── */

__attribute__((format(printf, 2, 3))) static void fail(struct trial *t, const char *format, ...)
{
    if (t->failure[0] != '\0')
        return;
    va_list args;
    va_start(args, format);
    vsnprintf(t->failure, sizeof(t->failure), format, args);
    va_end(args);
    world_note(t->world, "FAILURE: %s", t->failure);
}

static double seconds(uint32_t ms)
{
    return ms / (double)SECOND;
}

static void fail_with_answer(struct trial *t, const char *name, unsigned hosts)
{
    char found[SET_TEXT_MAX];
    char wanted[SET_TEXT_MAX];
    fail(t, "%s has %s instead of %s after %g s", name, set_text(deviant_answer(t, find_name(t, name), hosts), found),
         set_text(hosts, wanted), seconds(elapsed_ms(t)));
}

void expect_within(struct trial *t, uint32_t ms, const char *name, unsigned hosts)
{
    if (time_until_hosts(t, ms, name, hosts) == NEVER)
        fail_with_answer(t, name, hosts);
}

void expect_until(struct trial *t, uint32_t ms, const char *name, unsigned hosts)
{
    do {
        world_step(t->world);
        if (deviant_answer(t, find_name(t, name), hosts) != hosts)
            fail_with_answer(t, name, hosts);
    } while (elapsed_ms(t) < ms);
}

void expect_some_until(struct trial *t, uint32_t ms, const char *name)
{
    do {
        world_step(t->world);
        for (unsigned s = 0; s < t->world->n_servers; s++)
            if (find_name(t, name)->answers[s] == 0)
                fail(t, "%s is empty after %g s", name, seconds(elapsed_ms(t)));
    } while (elapsed_ms(t) < ms);
}

void expect_absent_until(struct trial *t, uint32_t ms, const char *name, unsigned hosts)
{
    do {
        world_step(t->world);
        for (unsigned s = 0; s < t->world->n_servers; s++)
            if ((find_name(t, name)->answers[s] & hosts) != 0)
                fail(t, "%s has an unwanted host after %g s", name, seconds(elapsed_ms(t)));
    } while (elapsed_ms(t) < ms);
}

void expect_page_within(struct trial *t, uint32_t ms, const char *name)
{
    if (time_until_page(t, ms, name) == NEVER)
        fail(t, "%s has not paged after %g s", name, seconds(elapsed_ms(t)));
}

void expect_page_until(struct trial *t, uint32_t ms, const char *name)
{
    do {
        world_step(t->world);
        if (!find_name(t, name)->is_paging)
            fail(t, "%s does not page after %g s", name, seconds(elapsed_ms(t)));
    } while (elapsed_ms(t) < ms);
}

void expect_same_time(struct trial *t, const char *subject, uint32_t ms, uint32_t reference_ms)
{
    if (reference_ms == NEVER)
        fail(t, "%s does not happen in the case that serves for comparison", subject);
    else if (ms == NEVER)
        fail(t, "%s does not happen, although it should take %g s", subject, seconds(reference_ms));
    else if (MAX(ms, reference_ms) - MIN(ms, reference_ms) > PHASE_MS)
        fail(t, "%s takes %g s instead of %g s", subject, seconds(ms), seconds(reference_ms));
}
