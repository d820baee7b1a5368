/* Fetches the lease times and check results of instances from the cluster nodes that own them, for `rollcall ls`. No
 * other node knows these details. */
#ifndef CLI_OWNERS_H
#define CLI_OWNERS_H

#include "cli/cli.h"

/* Completes `list`, the LIST reply for `service`. Replaces each remote instance with its owner's version, if that node
 * is reachable, and gives every instance an `owner` field. Returns false, without changes, for a standalone server. */
bool owners_fetch(struct cli *cli, const char *service, struct reply *list);
/* The same for the reply to EXPLAIN `name`, if another node has the details of a finding. */
void owners_explain(const struct cli *cli, const char *name, struct reply *explanation);

#endif
