/* Registers what a file of services has: what `import` and `restore` share. */
#ifndef CLI_REGISTRAR_H
#define CLI_REGISTRAR_H

#include <stdbool.h>
#include <stddef.h>

#include "cli/cli.h"
#include "servicefile/file.h"

struct registrar {
    struct cli *cli;
    const char *label; /* the file in messages */
    const char *ttl;   /* the lease of all; NULL: as the file has it */
    struct service_file file;
    size_t n_registered, n_refused, n_leased;
};

/* Reads the whole file and checks it; `path` "-": standard input. `address`: of instances for which it has none, or
 * NULL. CLI_OK, or a status that is said. registrar_fini in any case. */
int registrar_read(struct registrar *r, const char *path, const char *address);
void registrar_fini(struct registrar *r);

/* Registers all of the file over an open connection, many on their way at once; who was draining drains again. What the
 * server refuses is said, with its line, and does not stop the others. Not CLI_OK: the connection failed, which is
 * said. */
int registrar_run(struct registrar *r, struct client *c);
/* Says how many more were refused than were said. CLI_REFUSED if any was. */
int registrar_end(const struct registrar *r);

#endif
