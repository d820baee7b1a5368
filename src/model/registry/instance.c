/* The names of the answer modes and of the states of an instance. */
#include "model/registry/instance.h"

#include "base/must.h"

const char *const answer_mode_names[] = {
    [ANSWER_AUTO] = "auto", [ANSWER_ALL] = "all", [ANSWER_ONE] = "one", [ANSWER_BALANCED] = "balanced", NULL};

const char *const instance_state_names[] = {"none",     "starting",    "passing", "warning", "critical",
                                            "draining", "maintenance", "held",    "lost",    NULL};

const char *instance_state_name(enum instance_state s)
{
    must(s <= STATE_LOST);
    return instance_state_names[s];
}
