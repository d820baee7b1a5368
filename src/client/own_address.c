#include "client/own_address.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/text/cstr.h"
#include "client/server_info.h"
#include "control/health/io/port_check.h"
#include "platform/net/dial_blocking.h"
#include "platform/net/socket_address.h"

#define PROBE_TIMEOUT_MS 500

bool own_address_is_local(const char *address)
{
    struct ip_endpoint at = {.is_v6 = strchr(address, ':') != NULL};
    return inet_pton(at.is_v6 ? AF_INET6 : AF_INET, address, at.address) == 1 && socket_address_is_own(&at);
}

/* Returns false if the program is known not to accept connections at `address`. */
static bool may_listen_on(const struct own_address *a, const char *address)
{
    return a->port == NULL || dial_is_open(address, a->port, PROBE_TIMEOUT_MS);
}

/* Sets a->outer, and returns whether the program is to be registered there. */
static bool follows_listener(struct own_address *a, const char *info)
{
    server_info_field(info, "default_address", a->outer, sizeof(a->outer));
    if (host_is_loopback(a->outer) || !own_address_is_local(a->outer))
        a->outer[0] = '\0';
    if (a->outer[0] == '\0' || a->followed_port == 0)
        return false;

    struct port_scan scan = {.is_read = false};
    bool is_on_loopback = host_is_loopback(a->text);
    is_on_loopback = port_scan_needs_loopback(&scan, a->outer, a->followed_port, a->is_udp, is_on_loopback);
    port_scan_fini(&scan);
    return !is_on_loopback;
}

/* Adopts the default address in a local server's reply to INFO, if the program can be reached there. `local` is the
 * connection's own address. */
static void adopt_default(struct own_address *a, const char *info, const char *local)
{
    char address[ADDRESS_TEXT_MAX];
    server_info_field(info, "local_client_address", address, sizeof(address));
    a->is_configured = server_info_number(info, "default_address_configured") == 1;
    if (host_is_loopback(address) && !host_is_loopback(local))
        CSTR_COPY(address, local); /* The server has found no uplink, but the user has. */

    if (host_is_loopback(address) && !a->is_configured) {
        bool is_outer = follows_listener(a, info);
        if (is_outer)
            spec_default_id(address, a->followed_port, a->id);
        strcpy(a->text, is_outer ? a->outer : address);
        return;
    }

    if (address[0] == '\0' || strcmp(address, a->text) == 0)
        return;
    if (!own_address_is_local(address)) {
        /* A configured address may be translated (NAT). Otherwise the server is behind a forwarded port. */
        if (a->is_configured)
            strcpy(a->text, address);
        return;
    }

    if (may_listen_on(a, address)) {
        strcpy(a->text, address);
    } else if (!a->has_warned) {
        fprintf(stderr, "rollcall: the program does not listen on this host's address %s; registering %s\n", address,
                a->text);
        a->has_warned = true;
    }
}

static int ask_server(struct own_address *a, struct client *c, const char *local, struct err *e)
{
    struct reply info;
    int rc = client_call(c, (const char *const[]){"INFO", "server"}, 2, &info, e);
    if (rc != 0)
        return rc;
    if (info.type == REPLY_TEXT) /* After a refusal, REGISTER is refused too, and reports the reason. */
        adopt_default(a, info.text, local);
    reply_fini(&info);
    return 0;
}

int own_address_update(struct own_address *a, struct client *c, bool is_registered, struct err *e)
{
    char local[CLIENT_ADDRESS_MAX], server[CLIENT_ADDRESS_MAX];
    client_local_address(c, local);
    client_server_address(c, server);
    if (!is_registered)
        strcpy(a->text, local);
    a->outer[0] = a->id[0] = '\0';
    a->is_server_local = host_is_loopback(server) || strcmp(server, local) == 0;
    if (a->is_server_local)
        return ask_server(a, c, local, e);
    if (!own_address_is_local(a->text))
        strcpy(a->text, local);
    return 0;
}

int own_address_find(struct own_address *a, const struct client_options *o, struct err *e)
{
    struct client c;
    client_init(&c, o);
    int rc = client_open(&c, e);
    if (rc == 0)
        rc = own_address_update(a, &c, false, e);
    client_close(&c);
    return rc;
}
