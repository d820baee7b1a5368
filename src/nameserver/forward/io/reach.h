/* Asks the kernel how this host reaches a name server. Nothing here blocks or sends a packet to another host. */
#ifndef NAMESERVER_FORWARD_IO_REACH_H
#define NAMESERVER_FORWARD_IO_REACH_H

#include "nameserver/forward/defaults.h"
#include "platform/net/hostnet/hostnet.h"

enum defaults_reach upstream_reach(const struct hostnet *h, const struct forward_server *server);
/* Returns true if the server has an address of this host, and nothing listens on its UDP port. Sends it a query for
 * localhost, and ignores the response. */
bool upstream_is_closed_here(const struct hostnet *h, const struct forward_server *server);

#endif
