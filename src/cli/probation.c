/* A supervisor can restart a program between two of its probes. The ports on this host are therefore also looked up in
 * the kernel's list of listeners, which is cheap and sends nothing to the program. */
#include "cli/probation.h"

#include <poll.h>

#include "base/io/clock.h"

#define LISTING_MS 200
#define SCAN_MS    20 /* systemd restarts a program after 100 ms by default. */

static int fail(const struct disruption_target *target, const char *failure)
{
    return cli_fail(CLI_REFUSED, "%s did not keep working (%s: %s); the drain has ended all the same", target->service,
                    target->id, failure);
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

static int verify_listeners(struct disruption *watched)
{
    struct port_scan scan = {.is_read = false};
    int status = CLI_OK;
    for (size_t i = 0; i < watched->n_targets && status == CLI_OK; i++) {
        struct disruption_target *target = &watched->targets[i];
        if (target->has_port)
            port_check_probe(&target->port, &scan, clock_mono_ms());
        if (target->port.state.kind == FAILURE_REFUSED)
            status = fail(target, "its port has refused a connection");
    }
    port_scan_fini(&scan);
    return status;
}

/* Only the last listing must succeed, so that the watch outlasts a restart of the server. */
static int reassess(struct cli *cli, const struct disruption_scope *scope, struct disruption *watched, bool is_last)
{
    struct disruption now;
    int status = disruption_assess(cli, scope, DISRUPTION_IS_RELEASED, &now);
    if (status == CLI_OK) {
        status = verify_listing(watched, &now);
        add_working(watched, &now);
    } else {
        status = is_last ? cli_fail(status, "cannot tell whether the instances still work") : CLI_OK;
    }
    disruption_fini(&now);
    return status;
}

int probation_watch(struct cli *cli, const struct disruption_scope *scope, const struct disruption *released,
                    uint64_t duration_ms)
{
    struct disruption watched = {.n_targets = 0};
    add_working(&watched, released);

    uint64_t end_ms = clock_mono_ms() + duration_ms;
    int status = CLI_OK;
    for (bool is_last = false; status == CLI_OK && !is_last;) {
        uint64_t listing_ms = clock_mono_ms() + LISTING_MS;
        while (status == CLI_OK && clock_mono_ms() < listing_ms) {
            status = verify_listeners(&watched);
            (void)poll(NULL, 0, SCAN_MS);
        }
        is_last = listing_ms >= end_ms;
        if (status == CLI_OK)
            status = reassess(cli, scope, &watched, is_last);
    }
    disruption_fini(&watched);
    return status;
}
