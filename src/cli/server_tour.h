/* Visits each reachable server of the list once, for a command that must know what every one of them has said. */
#ifndef CLI_SERVER_TOUR_H
#define CLI_SERVER_TOUR_H

#include "client/client.h"

struct server_tour {
    struct client client; /* connected to the server that is being visited */
    struct client_options options;
    size_t first_index; /* of the server that was visited first */
    size_t n_passed;    /* servers from that one on that have been visited or were unreachable */
};

/* `t` must not move afterwards. End the tour with client_close. */
void server_tour_init(struct server_tour *t, const struct client_options *options);
/* Connects to a fresh server if there is one, and at later calls to the following ones, stale or not. Returns false at
 * the end. Sets `e` to the error of client_open only if no server at all could be visited. */
bool server_tour_next(struct server_tour *t, struct err *e);

#endif
