/* Programs prepared for execution, and the table of [script NAME] sections that health checks may run. A network client
 * can only refer to a script by name; it can never supply a command. */
#ifndef PLATFORM_SYS_EXEC_TABLE_H
#define PLATFORM_SYS_EXEC_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/err.h"
#include "platform/config/config.h"

struct program {
    char name[CHECK_SCRIPT_NAME_MAX + 1];
    char **argv; /* owned, NULL-terminated; argv[0] is an absolute path */
    bool switches_user;
    uid_t uid;
    gid_t gid;
    gid_t *groups; /* supplementary groups; owned */
    int n_groups;
    /* Borrowed and NULL-terminated, or NULL. The program does not run if its user can read or write one of them,
     * or owns it or a directory on its path. */
    const char *const *private_paths;
    bool has_no_new_privs; /* Set-user-ID bits and file capabilities have no effect. */
    uint32_t timeout_ms;   /* maximum run time; a health check may set a shorter one */
};

/* Splits the command and looks up the user, which may block on NSS. Returns 0, ERR_NOMEM from NSS, or ERR_BADARG if the
 * user does not exist or this process cannot switch to it. The message names the script. */
int program_init(struct program *p, const struct config_script *from, struct err *e) MUST_CHECK;
void program_fini(struct program *p); /* also safe after a failed program_init, or on a zeroed struct */

struct program_table;

/* Creates a table by calling program_init for each script. Returns 0 or the first error. */
int program_table_new(const struct config_script *scripts, size_t n, struct program_table **out,
                      struct err *e) MUST_CHECK;
void program_table_free(struct program_table *t); /* accepts NULL */
/* Returns the program with this name, or NULL. The table owns the result. */
const struct program *program_table_find(const struct program_table *t, const char *name);

#endif
