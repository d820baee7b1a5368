/* Chooses the IP address under which a client registers an instance if the user gives none. With a server on another
 * host, it is the one that reaches that server. With a server on this host, it is that server's default address, so
 * that the client and the server cannot disagree. A default on loopback gives way to a better address of the
 * connection, or else to the host's address if the program listens there. */
#ifndef CLIENT_OWN_ADDRESS_H
#define CLIENT_OWN_ADDRESS_H

#include "client/client.h"
#include "model/spec/spec.h"

struct own_address {
    char text[ADDRESS_TEXT_MAX];
    /* The host's address while the server listens only on loopback, or else "". See port_scan_needs_loopback. */
    char outer[ADDRESS_TEXT_MAX];
    uint16_t followed_port; /* The caller may set these, and `text` is then `outer` if that port allows it. */
    bool is_udp;
    char id[INSTANCE_ID_MAX + 1]; /* If not "", the default ID on loopback, which stays when `text` is `outer`. */
    const char *port;             /* the program's TCP port, or NULL if it must not be probed */
    bool is_server_local;         /* The server of the last update is on this host. */
    bool is_configured;           /* That server's configuration sets its default address. */
    bool has_warned;              /* The user knows that the program does not listen on the default address. */
};

/* Returns true if `address` is an IP address of this host. */
bool own_address_is_local(const char *address);
/* Brings a->text up to date through the open connection `c`. An address that `is_registered` changes only if the
 * server's default has changed, or if this host has lost the address. Returns 0 or an error, after which the
 * caller should close the connection. */
int own_address_update(struct own_address *a, struct client *c, bool is_registered, struct err *e) MUST_CHECK;
/* Sets a->text through a connection of its own. Returns 0, or an error of client_open or client_call. */
int own_address_find(struct own_address *a, const struct client_options *o, struct err *e) MUST_CHECK;

#endif
