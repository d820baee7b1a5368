/* Verifies that instances keep working after `rollcall drain --off --wait` has returned them to service. A supervisor
 * can restart a program between two of its probes, so the ports are also tried much more often.
 *
 * The probation does not start over after a failure. A quick restart can pass unseen, so one of many tries would
 * succeed. */
#include "cli/drain/probation.h"

#include <poll.h>

#include "base/io/clock.h"
#include "cli/drain/instance_port.h"

#define LISTING_MS 500
#define CONNECT_MS 50 /* systemd restarts a program after 100 ms by default. */

static int fail(const struct disruption_target *target, const char *failure)
{
    return cli_fail(CLI_REFUSED, "%s did not keep working (%s: %s)", target->service, target->id, failure);
}

/* Adds the targets of `now` that have begun to work. */
static void add_working(struct disruption *watched, const struct disruption *now)
{
    for (size_t i = 0; i < now->n_targets; i++) {
        const struct disruption_target *target = &now->targets[i];
        if (target->is_working && disruption_find_target(watched, target->service, target->id) == NULL)
            *disruption_add_target(watched) = *target;
    }
}

static int verify_listing(const struct disruption *watched, const struct disruption *now)
{
    for (size_t i = 0; i < watched->n_targets; i++) {
        const struct disruption_target *was = &watched->targets[i];
        const struct disruption_target *is = disruption_find_target(now, was->service, was->id);
        if (is == NULL)
            return fail(was, "it is no longer registered");
        if (is->failure[0] != '\0')
            return fail(was, is->failure);
    }
    return CLI_OK;
}

/* A port that has never been open may be redirected. One that has never replied would only delay the others. */
static int verify_ports(struct disruption *watched)
{
    for (size_t i = 0; i < watched->n_targets; i++) {
        struct disruption_target *target = &watched->targets[i];
        if (!target->has_port)
            continue;
        enum failure_kind failure = port_check_connect(&target->port, INSTANCE_PORT_TIMEOUT_MS);
        if (failure == FAILURE_REFUSED && target->was_open)
            return fail(target, DISRUPTION_REFUSED);
        target->was_open |= failure == FAILURE_NONE;
        target->has_port = target->was_open || failure != FAILURE_TIMEOUT;
    }
    return CLI_OK;
}

static int watch_ports(struct disruption *watched, uint64_t end_ms)
{
    int status = CLI_OK;
    while (status == CLI_OK && clock_mono_ms() < end_ms) {
        status = verify_ports(watched);
        (void)poll(NULL, 0, CONNECT_MS);
    }
    return status;
}

int probation_watch(struct cli *cli, const struct disruption_scope *scope, const struct disruption *released,
                    uint64_t duration_ms, uint64_t patience_ms)
{
    struct disruption watched = {.n_targets = 0};
    add_working(&watched, released);

    const uint64_t end_ms = clock_mono_ms() + duration_ms;
    int status = CLI_OK;
    bool has_passed = false;
    while (status == CLI_OK && !has_passed) {
        status = watch_ports(&watched, clock_mono_ms() + LISTING_MS);
        if (status != CLI_OK)
            break;

        struct disruption now;
        bool is_last = clock_mono_ms() >= end_ms;
        if (disruption_assess(cli, scope, DISRUPTION_IS_RELEASED, &now) == CLI_OK) {
            status = verify_listing(&watched, &now);
            add_working(&watched, &now);
            has_passed = is_last;
        } else if (is_last && clock_mono_ms() - end_ms >= patience_ms) {
            status = cli_fail(CLI_REFUSED, "cannot tell whether the instances still work");
        }
        disruption_fini(&now);
    }
    disruption_fini(&watched);
    return status;
}
