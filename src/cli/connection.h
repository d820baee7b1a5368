/* Gets a request to a server that can answer it, over a connection that an earlier request may have left open. */
#ifndef CLI_CONNECTION_H
#define CLI_CONNECTION_H

#include "client/cmdline/cmdline.h"
#include "client/pager.h"

/* Makes the command's further requests share their connections. It is for commands that end by themselves, and do not
 * change cli->client, except for the server in a copy of `cli`. */
void connections_keep(struct cli *cli);
void connections_close(struct cli *cli);

/* Sends a request, and receives its reply as pager_receive does. After an I/O error or an UNAVAILABLE reply, tries the
 * other servers. Prints nothing, and returns out->error.code. Call connection_finish in either case. */
int connection_call(const struct cli *cli, const char *const *argv, size_t n, size_t n_short, struct pager *out);
/* Frees the reply, and keeps or closes its connection. Returns p->error.code. */
int connection_finish(const struct cli *cli, struct pager *p);

#endif
