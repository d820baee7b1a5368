/* Works out what a drain does to the services that it affects, for `rollcall drain --wait`.
 *
 * An instance works if its grade is up, and its checks have passed since its last drain ended. If that cannot be known,
 * the grade decides, unless its port refuses connections. See "Drains" in docs/design/registry.md. */
#ifndef CLI_DRAIN_DISRUPTION_H
#define CLI_DRAIN_DISRUPTION_H

#include "base/buf.h"
#include "cli/cli.h"
#include "cli/input/selection.h"
#include "control/health/io/port_check.h"

#define DISRUPTION_EXCEPTED_MAX 256

/* Selects the targets: the instances to drain or to release. The strings are borrowed. */
struct disruption_scope {
    struct cli_selection selection;
    bool is_forced;
    bool will_wait;                                /* The command has --wait, and no --force. */
    const char *excepted[DISRUPTION_EXCEPTED_MAX]; /* services to disregard */
    size_t n_excepted;
    struct reply taken_out[HOST_KEYS_MAX]; /* for each key of a host, or for a region, the reply to SERVICES */
    bool is_wary;      /* A drain has been undone, so a new instance may be in a crash loop, and must settle. */
    uint64_t start_ms; /* the clock_mono_ms at which the command began */
};

#define DISRUPTION_REFUSED "its port has refused a connection, so it has probably crashed or restarted"

struct disruption_target {
    char service[SERVICE_NAME_MAX + 1], id[INSTANCE_ID_MAX + 1];
    bool is_up;
    bool may_serve; /* It is up, and its port is not known to be closed. */
    bool has_own_drain;

    /* Only for DISRUPTION_IS_RELEASED, and not for an excepted service. */
    bool is_working;
    char failure[ERR_TEXT_MAX]; /* a refused connection, a check that fails other than by a timeout, its absence from
                                   DNS, or "" */
    bool has_port;              /* `port` is prepared. */
    bool was_open;              /* for cli/drain/probation.c */
    struct port_check port;
};

/* Each buffer is text for people, with commas between its items. */
struct disruption {
    struct disruption_target *targets; /* including those of excepted services */
    size_t n_targets;
    size_t n_undrained;    /* targets without any drain */
    struct buf released;   /* the services that have such a target, and are not excepted */
    struct buf awaited;    /* the services that the question awaits, each with a reason */
    struct buf exceptions; /* the options that would skip them, each followed by a space */
    struct buf unproven;   /* the instances that count as working because of their grade alone */
    struct buf emptied;    /* the services and check tags in which only targets are up, if any instance is */
    bool has_retired;      /* An excepted service in `taken_out` has no target. */
    bool awaits_drain;     /* Ending another drain would give an awaited service an instance. */
    bool is_matched[DISRUPTION_EXCEPTED_MAX]; /* for each excepted service, whether it has a target */
};

enum disruption_question {
    DISRUPTION_MAY_DRAIN,   /* If a target is up, awaits a working instance among the other undrained ones. */
    DISRUPTION_MAY_RELEASE, /* Awaits a probe after `start_ms` of each drained target that passes its checks. */
    DISRUPTION_IS_RELEASED, /* Awaits a working instance among the undrained targets, and all in `taken_out`. */
};

/* Asks the servers. Returns an exit status, after printing any error. The caller frees `out` in either case. */
int disruption_assess(struct cli *cli, const struct disruption_scope *scope, enum disruption_question question,
                      struct disruption *out);
/* Asks DISRUPTION_MAY_DRAIN again during the drain, which has brought the grades of the targets down. They therefore
 * count as they were `before`. If that is empty, nothing is awaited. */
int disruption_reassess(struct cli *cli, const struct disruption_scope *scope, const struct disruption *before,
                        struct disruption *out);
/* Returns whether an item of a listing has a drain of any kind. */
bool disruption_is_drained(const struct reply *instance);
bool disruption_is_excepted(const struct disruption_scope *scope, const char *service);
/* Returns the target, or NULL. */
struct disruption_target *disruption_find_target(const struct disruption *d, const char *service, const char *id);
/* Appends a zeroed target, which invalidates pointers to the others. */
struct disruption_target *disruption_add_target(struct disruption *d);
void disruption_fini(struct disruption *d);

#endif
