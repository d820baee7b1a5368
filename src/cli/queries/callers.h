/* rollcall queries --callers: prints the clients that have most recently asked for a service. */
#ifndef CLI_QUERIES_CALLERS_H
#define CLI_QUERIES_CALLERS_H

#include "cli/cli.h"

/* Asks the user's server and, unless `is_local`, the other nodes. Returns an exit status, which is a failure if one of
 * them has not answered. */
int callers_print(struct cli *cli, const char *service, bool is_local);

#endif
