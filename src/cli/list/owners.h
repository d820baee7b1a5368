/* Fetches the lease times and check results of instances from the cluster nodes that own them, for `rollcall ls`. No
 * other node knows these details. */
#ifndef CLI_LIST_OWNERS_H
#define CLI_LIST_OWNERS_H

#include "cli/cli.h"
#include "cli/packed.h"

/* Completes `list`, the sorted instances of `service`. Replaces each remote instance with its owner's version, if that
 * node is reachable, and gives every instance an `owner` field. Returns false for a standalone server. */
bool owners_fetch(const struct cli *cli, const char *service, struct packed_list *list);
/* The same for the reply to EXPLAIN `name`, if another node has the details of a finding. */
void owners_explain(const struct cli *cli, const char *name, struct reply *explanation);

#endif
