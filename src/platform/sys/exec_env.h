/* Builds the environment variables of a health check script or notification program. Nothing is inherited from the
 * server's environment. */
#ifndef PLATFORM_SYS_EXEC_ENV_H
#define PLATFORM_SYS_EXEC_ENV_H

#include <stdint.h>

#include "base/buf.h"

struct exec_env {
    struct buf text; /* NUL-separated variables: "A=1\0B=2\0" */
    size_t n;        /* number of variables in `text` */
};

/* Starts an environment with fixed values for PATH and LANG. */
void exec_env_init(struct exec_env *e);
/* Adds a variable. `suffix` is appended to `name` in upper case, with '-' replaced by '_'. */
void exec_env_put(struct exec_env *e, const char *name, const char *suffix, const char *value);
/* Adds a variable with a decimal value. `suffix` is appended to `name` in upper case, with '-' replaced by '_'. */
void exec_env_put_number(struct exec_env *e, const char *name, const char *suffix, uint64_t number);
/* Releases `e` and returns an array for execve, as one block that the caller frees. */
char **exec_env_finish(struct exec_env *e);

#endif
