/* Finds the instances that a file or a container has registered under a name with a dot, which DNS does not serve.
 * Programs that use an API may want such a name, and `rollcall register` warns by itself, so their instances are left
 * out. */
#ifndef CLI_LIST_DOTTED_H
#define CLI_LIST_DOTTED_H

#include "cli/cli.h"
#include "cli/packed.h"

/* Calls `visit` for each such instance of the `services` of LIST. Finds nothing if a request fails. */
typedef void dotted_fn(void *arg, const char *service, const struct reply *instance);
void dotted_each(const struct cli *cli, const struct packed_list *services, dotted_fn *visit, void *arg);

#endif
