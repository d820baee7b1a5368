/* Decides whether a running container is ready to receive traffic, and when the agent probes its port.
 *
 * The port is probed while there is doubt: until it first accepts a connection, after a stop signal that the container
 * has survived, while the engine is away, and while a better port or a second address may yet open. Without a
 * HEALTHCHECK, the open port stays watched too, because the program may die while the container's first process
 * lives.
 *
 * A tcp check would cover all that, but would fail wherever the agent has no route to the container. For the same
 * reason, and because a busy program drops SYNs, only a reset counts against an open port. Images expose ports that a
 * deployment does not use, so all that rank alike are tried, and the result does not depend on the order in which they
 * open. Many servers listen only on 0.0.0.0, so an address that refuses while the other accepts is omitted. */
#include "agent/container/lifecycle.h"

#include "base/minmax.h"

#define UNNAMED_SIGNAL_MS          5000U /* An exit within this time is the effect of the signal. */
#define STATUS_SIGNALED            128   /* plus the number of the signal */
#define EARLY_EXIT_S               10    /* Docker itself takes a shorter run for a failed start. */
#define PROBE_DELAY_MIN_MS         50U
#define PROBE_DELAY_MAX_MS         5000U
#define PROBE_DELAY_ADDRESS_MAX_MS 60000U /* Most servers never open their second address. */
#define PROBE_DELAY_DOUBT_MS       1000U
#define PROBE_DELAY_DIVISOR        10 /* Probing adds at most a tenth to the time that a container takes to start. */

bool lifecycle_is_current(const struct container_lifecycle *l, double event_s)
{
    return event_s == 0 || event_s >= l->state.started_s;
}

static bool is_stop_signal(const struct container_lifecycle *l, int signal)
{
    return signal == API_SIGTERM || signal == API_SIGKILL || signal == l->state.stop_signal;
}

static void drain_if_signaled(struct container_lifecycle *l)
{
    if (!is_stop_signal(l, l->signal) || !lifecycle_is_current(l, l->signal_s))
        return;
    l->drain_until_ms = l->signal_ms + 1000 * (uint64_t)l->state.stop_timeout_s + LIFECYCLE_DRAIN_GRACE_MS;
    if (l->signal != API_SIGKILL || l->state.stop_signal == API_SIGKILL)
        l->was_asked_to_stop = true;
    else
        l->was_sent_sigkill = true;
}

void lifecycle_signaled(struct container_lifecycle *l, const struct api_event *event, uint64_t sent_ms)
{
    bool is_replayed = event->time_s != 0 && event->time_s <= l->signal_s;
    if (event->signal == 0)
        l->unnamed_signal_until_ms = sent_ms + UNNAMED_SIGNAL_MS;
    if (is_replayed || (l->is_inspected && !is_stop_signal(l, event->signal)))
        return;
    l->signal = event->signal;
    l->signal_s = event->time_s;
    l->signal_ms = sent_ms;
    if (l->is_inspected)
        drain_if_signaled(l);
}

bool lifecycle_was_killed(const struct container_lifecycle *l)
{
    return l->was_sent_sigkill && !l->was_asked_to_stop;
}

/* Returns true for the status of a process that one of the usual stop signals has ended. */
static bool is_status_of_stop(const struct container_lifecycle *l, int exit_status)
{
    int signal = exit_status - STATUS_SIGNALED;
    return signal == API_SIGINT || signal == API_SIGTERM || signal == l->state.stop_signal;
}

bool lifecycle_is_crash(const struct container_lifecycle *l, int exit_status, bool is_podman, uint64_t now_ms)
{
    if (exit_status == 0 || is_status_of_stop(l, exit_status))
        return false;
    if (l->was_asked_to_stop || l->state.is_stopping)
        return false;
    /* `podman stop` may end with SIGKILL too, and sends no event. `podman kill` sends one. */
    if (is_podman && exit_status == STATUS_SIGNALED + API_SIGKILL)
        return now_ms < l->unnamed_signal_until_ms;
    return true;
}

bool lifecycle_has_quit_early(const struct container_lifecycle *l, const struct api_state *state, double now_s)
{
    return !l->was_asked_to_stop && now_s - state->started_s < EARLY_EXIT_S;
}

bool lifecycle_inspected(struct container_lifecycle *l, const struct api_state *state, bool has_port, uint64_t now_ms)
{
    bool is_restarted = l->is_inspected && state->started_s != l->state.started_s;
    if (!l->is_inspected || is_restarted) {
        *l = (struct container_lifecycle){
            .is_inspected = true,
            .state = *state,
            .signal = l->signal,
            .signal_s = l->signal_s,
            .signal_ms = l->signal_ms,
            .waiting_since_ms = now_ms,
            .starting_until_ms = now_ms + MAX((uint64_t)START_ALLOWANCE_MS, state->verdict_s * UINT64_C(1000)),
        };
        drain_if_signaled(l);
    }

    if (state->provider_restarted_s != l->state.provider_restarted_s)
        l->port = PORT_UNKNOWN;
    l->state = *state;
    if (state->is_unhealthy)
        l->starting_until_ms = 0;
    l->has_port = has_port;
    l->orphan_until_ms = 0;
    return is_restarted;
}

void lifecycle_probed(struct container_lifecycle *l, enum port_state result, uint64_t now_ms)
{
    l->probed_ms = now_ms;
    bool is_watched = lifecycle_watches_port(l) && l->orphan_until_ms == 0;
    l->may_be_stopping = is_watched && result == PORT_CLOSED && !l->may_be_stopping;
    bool may_be_busy = is_watched && result == PORT_UNREACHABLE;
    if (result == PORT_UNKNOWN || may_be_busy || l->may_be_stopping)
        return;
    l->port = result;
    if (result == PORT_UNREACHABLE && l->was_open)
        l->port = PORT_CLOSED;
    if (result != PORT_OPEN)
        return;
    l->was_open = true;
    l->waiting_since_ms = now_ms;
    if (l->orphan_until_ms != 0)
        l->orphan_until_ms = now_ms + LIFECYCLE_ORPHAN_MS;
}

struct dual_stack dual_stack_update(struct dual_stack known, struct dual_stack results)
{
    if (results.ipv4 == PORT_OPEN || results.ipv4 == PORT_CLOSED)
        known.ipv4 = results.ipv4;
    if (results.ipv6 == PORT_OPEN || results.ipv6 == PORT_CLOSED)
        known.ipv6 = results.ipv6;
    return known;
}

void lifecycle_orphaned(struct container_lifecycle *l, uint64_t now_ms)
{
    if (l->orphan_until_ms == 0)
        l->orphan_until_ms = now_ms + LIFECYCLE_ORPHAN_MS;
}

void lifecycle_removed(struct container_lifecycle *l, uint64_t now_ms)
{
    l->is_inspected = false;
    l->has_port = false;
    lifecycle_orphaned(l, now_ms);
}

void lifecycle_advance(struct container_lifecycle *l, uint64_t now_ms)
{
    if (now_ms >= l->starting_until_ms)
        l->starting_until_ms = 0;
    if (l->drain_until_ms == 0 || now_ms < l->drain_until_ms)
        return;
    l->drain_until_ms = 0;
    l->signal = 0;
    /* `docker stop -t` may allow more time than the container's own timeout, so the port must confirm. */
    if (l->was_open) {
        l->port = PORT_CLOSED;
        l->waiting_since_ms = now_ms;
    }
}

bool lifecycle_is_abandoned(const struct container_lifecycle *l, uint64_t now_ms)
{
    return l->orphan_until_ms != 0 && now_ms >= l->orphan_until_ms;
}

/* The restart of its network's provider leaves a container in a namespace without interfaces, where its HEALTHCHECK
 * still passes. Podman's restart policy keeps the namespace, so an open port proves the opposite. */
static bool is_cut_off(const struct container_lifecycle *l)
{
    return l->state.provider_restarted_s != 0 && l->port != PORT_OPEN;
}

/* A HEALTHCHECK overrules a port that has never been open, since the image may expose one that is not in use. */
static bool awaits_port(const struct container_lifecycle *l)
{
    bool has_healthcheck = l->state.health != CHECK_NONE;
    if (has_healthcheck && !l->was_open && !is_cut_off(l))
        return false;
    return l->has_port && l->port == PORT_CLOSED;
}

bool lifecycle_is_no_server(const struct container_lifecycle *l)
{
    if (l->was_open || is_cut_off(l))
        return false;
    return l->is_port_optional && awaits_port(l) && l->starting_until_ms == 0;
}

/* Returns whether the main port may yet be replaced, or may yet open at another address. */
static bool has_alternatives(const struct container_lifecycle *l)
{
    return l->has_other_ports || l->is_dual_stack;
}

bool lifecycle_seeks_address(const struct container_lifecycle *l)
{
    bool are_both_open = l->addresses.ipv4 == PORT_OPEN && l->addresses.ipv6 == PORT_OPEN;
    return l->is_dual_stack && l->port == PORT_OPEN && !are_both_open;
}

bool lifecycle_watches_port(const struct container_lifecycle *l)
{
    return l->port == PORT_OPEN && l->state.health == CHECK_NONE && !l->is_proxied;
}

static uint64_t back_off_ms(const struct container_lifecycle *l, uint64_t delay_max_ms)
{
    uint64_t delay_ms = 0;
    if (l->probed_ms > l->waiting_since_ms)
        delay_ms = (l->probed_ms - l->waiting_since_ms) / PROBE_DELAY_DIVISOR;
    return l->probed_ms + MIN(MAX(delay_ms, PROBE_DELAY_MIN_MS), delay_max_ms);
}

uint64_t lifecycle_next_probe_ms(const struct container_lifecycle *l)
{
    if (!l->has_port || l->state.is_paused || l->state.health == CHECK_CRITICAL)
        return LIFECYCLE_NEVER;
    if (l->port == PORT_UNKNOWN && l->probed_ms == 0)
        return 0;
    bool seeks_port = l->has_better_port || (has_alternatives(l) && l->port == PORT_CLOSED);
    if (l->port == PORT_UNKNOWN || awaits_port(l) || seeks_port)
        return back_off_ms(l, PROBE_DELAY_MAX_MS);
    if ((l->orphan_until_ms != 0 && l->was_open) || l->may_be_stopping)
        return l->probed_ms + PROBE_DELAY_DOUBT_MS;
    uint64_t watch_ms = LIFECYCLE_NEVER;
    if (lifecycle_watches_port(l)) /* All containers share a wakeup. */
        watch_ms = (l->probed_ms / CHECK_ADAPTIVE_INTERVAL_MS + 1) * CHECK_ADAPTIVE_INTERVAL_MS;
    if (lifecycle_seeks_address(l))
        return MIN(back_off_ms(l, PROBE_DELAY_ADDRESS_MAX_MS), watch_ms);
    return watch_ms;
}

uint64_t lifecycle_deadline_ms(const struct container_lifecycle *l)
{
    uint64_t deadline_ms = LIFECYCLE_NEVER;
    if (l->drain_until_ms != 0)
        deadline_ms = l->drain_until_ms;
    if (l->orphan_until_ms != 0)
        deadline_ms = MIN(deadline_ms, l->orphan_until_ms);
    if (l->starting_until_ms != 0)
        deadline_ms = MIN(deadline_ms, l->starting_until_ms);
    return deadline_ms;
}

static bool awaits_probe(const struct container_lifecycle *l)
{
    if (!l->has_port || l->port != PORT_UNKNOWN || l->state.health == CHECK_CRITICAL)
        return false;
    return l->state.health == CHECK_NONE || has_alternatives(l) || is_cut_off(l);
}

struct lifecycle_verdict lifecycle_verdict(const struct container_lifecycle *l)
{
    struct lifecycle_verdict v = {
        .health = CHECK_CRITICAL,
        .is_draining = l->drain_until_ms != 0 || l->state.is_stopping,
        .is_starting = l->starting_until_ms != 0,
    };
    if (l->is_dual_stack) {
        v.omits_ipv4 = l->addresses.ipv4 == PORT_CLOSED && l->addresses.ipv6 == PORT_OPEN;
        v.omits_ipv6 = l->addresses.ipv6 == PORT_CLOSED && l->addresses.ipv4 == PORT_OPEN;
    }

    if (l->state.is_paused) {
        v.output = "the container is paused";
    } else if (awaits_probe(l)) {
        v.health = CHECK_NONE;
    } else if (is_cut_off(l)) {
        v.output = "the owner of its network has restarted; restart this container too";
        v.is_starting = false;
    } else if (l->state.health != CHECK_CRITICAL && awaits_port(l)) {
        v.output = "the container's port does not accept connections; check rollcall.port";
    } else if (l->state.health != CHECK_NONE) {
        v.health = l->state.health;
        v.output = l->state.health_text;
    } else {
        v.health = CHECK_PASSING;
        v.output = CONTAINER_RUNS;
    }
    return v;
}

bool lifecycle_verdict_is_equal(struct lifecycle_verdict a, struct lifecycle_verdict b)
{
    if (a.omits_ipv4 != b.omits_ipv4 || a.omits_ipv6 != b.omits_ipv6)
        return false;
    return a.health == b.health && a.output == b.output && a.is_draining == b.is_draining &&
           a.is_starting == b.is_starting;
}
