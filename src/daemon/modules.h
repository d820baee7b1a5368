/* Calls the callbacks of all modules; sys/module.h describes each. Calls that can fail stop at the first error. */
#ifndef DAEMON_MODULES_H
#define DAEMON_MODULES_H

#include "sys/module.h"

#define MODULES_MAX 16

struct module_files {
    void *of[MODULES_MAX];
};

struct modules { /* initially zero */
    void *state[MODULES_MAX];
    bool is_running[MODULES_MAX];
};

int modules_load(struct config *c, struct module_files *files, struct err *e) MUST_CHECK;
void modules_unload(struct module_files *files);
int modules_open(struct modules *m, struct module_env *env, struct err *e) MUST_CHECK;
int modules_start(struct modules *m, enum module_stage stage, struct module_env *env, const struct module_files *files,
                  struct err *e) MUST_CHECK;
int modules_check(const struct modules *m, const struct module_files *files, struct err *e) MUST_CHECK;
int modules_configure(struct modules *m, const struct config *c, struct err *e) MUST_CHECK;
void modules_reloaded(struct modules *m, const struct module_files *files);
void modules_emit(struct modules *m, enum module_event event);
void modules_change(struct modules *m, const struct effect *change);
uint64_t modules_next_ms(const struct modules *m);
struct module_status modules_status(const struct modules *m);
void modules_collect(const struct modules *m, const struct module_env *env, struct metric_sink *sink);
void modules_stop(struct modules *m);
void modules_free(struct modules *m);

#endif
