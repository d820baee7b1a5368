/* The scripts of everyday.h. */
#include "tests/sim/everyday.h"

#include "base/array.h"
#include "base/rng.h"

#define FLAKY_PERCENT       80
#define FLAKY_CHECK_PERCENT 60
#define RELOAD_SPREAD_MS    (4 * SECOND)
#define MIXED_SCRIPTS       3

unsigned most_of(unsigned n)
{
    return (7 * n + 5) / 10;
}

static bool is_between(uint32_t ms, unsigned from_s, unsigned until_s)
{
    return ms >= from_s * SECOND && ms < until_s * SECOND;
}

/* ── error responses and overload ── */

/* Most instances have the fault for two thirds of each period. */
static void repeat_fault(struct moment at, enum fault_kind kind, uint32_t period_ms, struct conditions *c)
{
    struct rng rng = {.state = at.seed + at.ms / period_ms};
    uint32_t phase_ms = at.ms % period_ms;
    for (unsigned host = 1; host <= most_of(at.n); host++) {
        uint32_t begin_ms = rng_below(&rng, RELOAD_SPREAD_MS);
        if (phase_ms >= begin_ms && phase_ms < begin_ms + period_ms * 2 / 3)
            c->victims[kind] |= HOST(host);
    }
}

void bad_reload(struct moment at, struct conditions *c)
{
    repeat_fault(at, BACKEND_FAILS, 60 * SECOND, c);
}

void quick_bad_reloads(struct moment at, struct conditions *c)
{
    repeat_fault(at, BACKEND_FAILS, 30 * SECOND, c);
}

void most_hang(struct moment at, struct conditions *c)
{
    repeat_fault(at, BACKEND_HANGS, 60 * SECOND, c);
}

/* The halves take turns. One fails its checks in order to drain, and stops serving 5 s later. */
void blue_green(struct moment at, struct conditions *c)
{
    const uint32_t turn_ms = 40 * SECOND;
    unsigned n_blue = (at.n + 1) / 2;
    unsigned idle = at.ms / turn_ms % 2 == 0 ? HOSTS(1, n_blue) : HOSTS(n_blue + 1, at.n);
    if (at.ms % turn_ms >= 10 * SECOND)
        c->failing_checks |= idle;
    if (at.ms % turn_ms >= 15 * SECOND)
        c->victims[BACKEND_FAILS] |= idle;
}

/* The last instance is the new version. It is turned on at 5 s, and rolled back at 15 s. A minute later it is turned on
 * again, and the others are turned off. */
void switch_after_rollback(struct moment at, struct conditions *c)
{
    if (is_between(at.ms, 0, 5) || is_between(at.ms, 15, 75))
        c->victims[BACKEND_FAILS] |= HOST(at.n);
    if (at.ms >= 80 * SECOND)
        c->victims[BACKEND_FAILS] |= HOSTS(1, at.n - 1);
}

void errors_in_turn(struct moment at, struct conditions *c)
{
    const uint32_t turn_ms = 7 * SECOND;
    if (at.ms % turn_ms < 4 * SECOND)
        c->victims[BACKEND_FAILS] |= HOST(1 + at.ms / turn_ms % at.n);
}

void most_are_flaky(struct moment at, struct conditions *c)
{
    c->flaky |= HOSTS(1, most_of(at.n));
}

void one_is_lost(struct moment at, struct conditions *c)
{
    if (is_between(at.ms, 0, 20))
        c->victims[BACKEND_CRASHES] |= HOST(1);
}

void flaky_checks(struct moment at, struct conditions *c)
{
    c->flaky_checks |= HOSTS(1, at.n);
}

void most_checks_fail(struct moment at, struct conditions *c)
{
    if (is_between(at.ms, 0, 20))
        c->failing_checks |= HOSTS(1, most_of(at.n));
}

void most_checks_are_slow(struct moment at, struct conditions *c)
{
    if (is_between(at.ms, 0, 20))
        c->slow_checks |= HOSTS(1, most_of(at.n));
}

void no_check_passes(struct moment at, struct conditions *c)
{
    if (is_between(at.ms, 0, 20))
        c->failing_checks |= HOSTS(1, at.n);
}

void surge(struct moment at, struct conditions *c)
{
    c->is_surge |= is_between(at.ms, 0, 25);
}

void break_after_surge(struct moment at, struct conditions *c)
{
    surge(at, c);
    if (at.ms >= 30 * SECOND)
        c->victims[BACKEND_FAILS] |= HOST(at.n);
}

/* ── restarts and switchovers ── */

/* A process exits without draining. Its successor listens after 3 s, and answers 503 for another 5 s. */
static void restart_backends(uint32_t ms, unsigned hosts, struct conditions *c)
{
    if (is_between(ms, 0, 3))
        c->victims[BACKEND_CRASHES] |= hosts;
    if (is_between(ms, 3, 8))
        c->victims[BACKEND_FAILS] |= hosts;
}

void rolling_deployment(struct moment at, struct conditions *c)
{
    const uint32_t turn_ms = 15 * SECOND;
    restart_backends(at.ms % turn_ms, HOST(1 + at.ms / turn_ms % at.n), c);
}

/* Each instance fails its check in order to drain, and stops serving from 5 s to 9 s later. Its port stays open. */
void draining_deployments(struct moment at, struct conditions *c)
{
    const uint32_t turn_ms = 14 * SECOND;
    unsigned host = HOST(1 + at.ms / turn_ms % at.n);
    if (is_between(at.ms % turn_ms, 0, 5))
        c->failing_checks |= host;
    if (is_between(at.ms % turn_ms, 5, 9))
        c->victims[BACKEND_FAILS] |= host;
}

void crash_loop(struct moment at, struct conditions *c)
{
    for (unsigned host = 1; host <= most_of(at.n); host++)
        restart_backends(at.ms % ((12 + host) * SECOND), HOST(host), c);
}

void reboots(struct moment at, struct conditions *c)
{
    const uint32_t turn_ms = 40 * SECOND;
    const uint32_t boot_ms = 20 * SECOND;
    unsigned host = HOST(at.n - at.ms / turn_ms % at.n);
    if (at.ms % turn_ms < boot_ms)
        c->victims[HOST_DIES] |= host;
    else
        restart_backends(at.ms % turn_ms - boot_ms, host, c);
}

void switchovers(struct moment at, struct conditions *c)
{
    c->primary = (1 + at.ms / (40 * SECOND)) % at.n;
}

/* There is no tag check. The standbys answer everything with 503. */
void untagged_switchovers(struct moment at, struct conditions *c)
{
    switchovers(at, c);
    c->victims[BACKEND_FAILS] |= HOSTS(1, at.n) & ~HOST(c->primary + 1);
}

/* ── the servers ── */

void etcd_down(struct moment at, struct conditions *c)
{
    if (is_between(at.ms, 10, 90))
        c->victims[ETCD_DOWN] = ALL_SERVERS;
}

void etcd_full(struct moment at, struct conditions *c)
{
    if (is_between(at.ms, 10, 90))
        c->victims[ETCD_FULL] = ALL_SERVERS;
}

/* One restarts after the other, so that every instance loses its owner. */
void servers_restart(struct moment at, struct conditions *c)
{
    for (unsigned server = 1; server <= SERVERS_MAX; server++)
        if (is_between(at.ms, 10 * server, 10 * server + 2))
            c->victims[SERVER_STOPS] |= SERVER(server);
}

void server_dies(struct moment at, struct conditions *c)
{
    if (is_between(at.ms, 15, 90))
        c->victims[SERVER_CRASHES] |= SERVER(1 + at.seed % SERVERS_MAX);
}

/* Each script runs for 20 to 40 s, and begins within 80 s. */
void random_mix(struct moment at, struct conditions *c)
{
    static script_fn *const scripts[] = {bad_reload, blue_green,         most_are_flaky, flaky_checks,
                                         surge,      rolling_deployment, crash_loop,     reboots,
                                         etcd_down,  etcd_full,          servers_restart};
    struct rng rng = {.state = at.seed};
    for (unsigned k = 0; k < MIXED_SCRIPTS; k++) {
        script_fn *script = scripts[rng_below(&rng, ARRAY_LEN(scripts))];
        unsigned from_s = rng_below(&rng, 80);
        unsigned until_s = from_s + 20 + rng_below(&rng, 20);
        if (is_between(at.ms, from_s, until_s))
            script((struct moment){at.ms - from_s * SECOND, at.n, at.seed}, c);
    }
}

/* ── applying conditions ── */

static void apply_fault(struct world *w, enum fault_kind kind, unsigned from, unsigned to)
{
    if (kind >= ETCD_DOWN && !layout_is_cluster(w->layout))
        return;
    if ((to & ~from) != 0)
        world_begin(w, (struct fault){kind, to & ~from});
    if ((from & ~to) != 0)
        world_end(w, (struct fault){kind, from & ~to});
}

static void note_hosts(struct world *w, const char *subject, unsigned from, unsigned to)
{
    char text[SET_TEXT_MAX];
    if (from != to)
        world_note(w, "%s: %s", subject, set_text(to, text));
}

void conditions_apply(struct world *w, const struct conditions *from, const struct conditions *to)
{
    for (enum fault_kind kind = 0; kind < N_FAULT_KINDS; kind++)
        apply_fault(w, kind, from->victims[kind], to->victims[kind]);
    for (unsigned k = 0; k < w->n_backends; k++) {
        struct backend *b = &w->backends[k];
        b->error_percent = (to->flaky & b->host) != 0 ? FLAKY_PERCENT : 0;
        b->check_error_percent = (to->flaky_checks & b->host) != 0 ? FLAKY_CHECK_PERCENT : 0;
        if ((to->failing_checks & b->host) != 0)
            b->check_error_percent = 100;
        b->has_slow_checks = (to->slow_checks & b->host) != 0;
        if (b->options.role != ROLE_NONE)
            b->options.role = k == to->primary ? ROLE_PRIMARY : ROLE_REPLICA;
    }
    note_hosts(w, "flaky backends", from->flaky, to->flaky);
    note_hosts(w, "failing checks", from->failing_checks, to->failing_checks);
    note_hosts(w, "flaky checks", from->flaky_checks, to->flaky_checks);
    note_hosts(w, "slow checks", from->slow_checks, to->slow_checks);
    note_hosts(w, "primary", HOST(from->primary + 1), HOST(to->primary + 1));
    if (from->is_surge != to->is_surge)
        world_note(w, "%s: a surge of requests", to->is_surge ? "begin" : "end");
}
