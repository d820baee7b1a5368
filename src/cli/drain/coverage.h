/* Finds what `rollcall drain` misses, because the server knows a host under several names and addresses: the instances
 * that a drain leaves in DNS, and the drains that --off leaves in effect. Functions print any error and return an exit
 * status.
 *
 * Other forms of a host are only reported. If they were drained too, --off would not find them again once the instances
 * that link them have left. Nor does --off end a drain of another form, which may be another operator's. */
#ifndef CLI_DRAIN_COVERAGE_H
#define CLI_DRAIN_COVERAGE_H

#include "cli/drain/disruption.h"

/* Appends the served instances of the host that the scope does not select to `missed`, and a remedy, as text for
 * people. Appends nothing if there is none. */
int coverage_find_missed(struct cli *cli, const struct disruption_scope *scope, struct buf *missed);

/* What --off has left. */
enum release_outcome {
    RELEASE_COMPLETE,
    RELEASE_PARTIAL, /* Some instances keep a drain that the command was not meant to end. */
    RELEASE_EMPTY,   /* The scope selects no instance. */
};

/* Fails if a drain remains after --off, and prints the commands that end it. If --off `has_ended_drain` of a host,
 * those of single instances and tags cause only a warning, because maintenance must not end them. For a tag or a
 * region, all do, if any of its instances is back. *out has the outcome of an earlier call, or RELEASE_COMPLETE, so
 * that the warning is not repeated. */
int coverage_verify_release(struct cli *cli, const struct disruption_scope *scope, bool has_ended_drain,
                            enum release_outcome *out);

#endif
