/* Runs the agent's health checks when the inventory schedules them, and confines scripts. Use only on the event loop's
 * thread. */
#ifndef AGENT_IO_CHECKER_H
#define AGENT_IO_CHECKER_H

#include <ev.h>
#include <limits.h>

#include "agent/inventory.h"
#include "agent/io/dual_prober.h"
#include "agent/io/options.h"
#include "control/health/guard.h"
#include "platform/sys/exec_table.h"

#define CHECKER_FIXED_PATHS 3 /* the token file, and the usual sockets of Docker and Podman */

struct checker {
    struct ev_loop *loop;
    struct inventory *inventory;
    struct prober *prober;
    struct dual_prober dual_prober;
    struct guard guard;
    ev_timer timer;
    struct program script;            /* what all scripts have in common */
    const char *script_refusal;       /* why scripts cannot run, or NULL */
    char script_user[LOGIN_NAME_MAX]; /* empty if scripts cannot run */
    char token_file[PATH_MAX];        /* The owner keeps it current; "" if there is none. */
    struct served_domains domains;    /* The owner keeps them current too. */
    const char *private_paths[CHECKER_FIXED_PATHS + CONFIG_LIST_MAX + 1];
    uint64_t warned_ms;
};

/* Prepares a zeroed checker, which must not move, and borrows the arguments. Returns 0, a library's ERR_NOMEM, or
 * ERR_BADARG for an unusable script user. */
int checker_init(struct checker *c, struct ev_loop *loop, struct inventory *inventory, const struct agent_options *o,
                 struct err *e) MUST_CHECK;
void checker_fini(struct checker *c); /* also for a zeroed checker */
/* Starts the probes that are due, and makes the loop wake up for the next. Call it in every iteration. */
void checker_run(struct checker *c);

#endif
