/* Chooses the server from which `rollcall backup` reads. */
#ifndef CLI_BACKUP_SOURCE_H
#define CLI_BACKUP_SOURCE_H

#include "cli/server_tour.h"

struct backup_source {
    struct server_tour tour;
    size_t stale_index; /* of the stale server with the latest data so far, or SIZE_MAX */
    uint64_t stale_revision;
    bool is_stale; /* tour.client is connected to that one, which is the last choice */
};

/* `s` must not move afterwards. End with client_close of tour.client. */
void backup_source_init(struct backup_source *s, const struct client_options *options);
/* Connects tour.client to the next server that has caught up with all acknowledged writes. After those, it takes the
 * one with the latest data, which is still worth saving because etcd may be lost. Returns 0 or an error, which is the
 * one in `e` if no server is left. */
int backup_source_next(struct backup_source *s, struct err *e) MUST_CHECK;

#endif
