/* Chooses the server from which `rollcall backup` reads. */
#ifndef CLI_BACKUP_SOURCE_H
#define CLI_BACKUP_SOURCE_H

#include "cli/server_tour.h"

/* Connects tour->client to a server that has caught up with all acknowledged writes. If none can, it takes the one with
 * the latest data, which is still worth saving because etcd may be lost, and sets *is_stale. Returns 0 or an error. */
int backup_source_open(struct server_tour *tour, bool *is_stale, struct err *e) MUST_CHECK;

#endif
