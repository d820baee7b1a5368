/* Programs made ready to be executed, and the table of those that checks may run: the [script NAME] sections. The
 * network names one, it never describes one. */
#ifndef SYS_EXEC_TABLE_H
#define SYS_EXEC_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/err.h"
#include "config/config.h"

struct program {
    char name[CHECK_SCRIPT_NAME_MAX + 1];
    char **argv; /* owned, NULL-terminated; argv[0] is an absolute path */
    bool switches_user;
    uid_t uid;
    gid_t gid;
    gid_t *groups; /* owned */
    int n_groups;
    uint32_t timeout_ms; /* a check may ask for less */
    uint32_t output_max; /* bytes of output read before it is killed */
};

/* ERR_NOMEM. ERR_BADARG, with a text that names the script: a user that does not exist, or one that this process cannot
 * become. Looks users up, so it may wait for the name service. */
int program_init(struct program *p, const struct config_script *from, struct err *e) MUST_CHECK;
void program_fini(struct program *p); /* also after an error, or of zeros */

struct program_table;

/* As program_init. */
int program_table_new(const struct config_script *scripts, size_t n, struct program_table **out,
                      struct err *e) MUST_CHECK;
void program_table_free(struct program_table *t); /* NULL is allowed */
/* NULL: there is none of that name. Valid as long as the table. */
const struct program *program_table_find(const struct program_table *t, const char *name);

#endif
