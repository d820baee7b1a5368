/* Works out what a drain does to the services that it affects, for `rollcall drain --wait`.
 *
 * An instance works if its grade is up, and its checks have passed since its last drain ended. If that cannot be known,
 * the grade alone decides. See "rollcall drain" in docs/design/cli.md. */
#ifndef CLI_DISRUPTION_H
#define CLI_DISRUPTION_H

#include "base/buf.h"
#include "cli/cli.h"

#define DISRUPTION_EXCEPTED_MAX 256

/* Selects the targets: the instances to drain or to release. The strings are borrowed. */
struct disruption_scope {
    const char *host;                              /* an argument of HOST, or NULL for one instance */
    const char *service, *id;                      /* of that instance */
    const char *excepted[DISRUPTION_EXCEPTED_MAX]; /* services to disregard */
    size_t n_excepted;
    uint64_t start_ms; /* the clock_mono_ms at which the command began */
};

/* Each list is text for people, with commas between its items. */
struct disruption {
    size_t n_targets;    /* including those of excepted services */
    size_t n_undrained;  /* targets without any drain; likewise */
    struct buf released; /* the other services that have such a target */
    struct buf awaited;  /* the services that the question awaits, each with a reason */
    struct buf unproven; /* the instances that count as working because of their grade alone */
    struct buf emptied;  /* the services and check tags in which only targets are up, if any instance is */
    bool is_matched[DISRUPTION_EXCEPTED_MAX]; /* for each excepted service, whether it has a target */
};

enum disruption_question {
    DISRUPTION_MAY_DRAIN,    /* Awaits a working instance among the other undrained ones. */
    DISRUPTION_MAY_RELEASE,  /* Awaits a probe after `start_ms` of each drained target that passes its checks. */
    DISRUPTION_IS_RELEASED,  /* Awaits a working instance among the undrained targets. */
    DISRUPTION_WHAT_IS_LEFT, /* Awaits nothing. */
};

/* Asks the servers. Returns an exit status, after printing any error. The caller frees `out` in either case. */
int disruption_assess(struct cli *cli, const struct disruption_scope *scope, enum disruption_question question,
                      struct disruption *out);
void disruption_fini(struct disruption *d);

#endif
