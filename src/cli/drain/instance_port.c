#include "cli/drain/instance_port.h"

#include <string.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "client/own_address.h"
#include "model/spec/author.h"
#include "platform/net/hostnet/kernel.h"

static bool is_from_this_host(const struct reply *instance, bool is_server_here)
{
    const char *keeper_host = strrchr(reply_field_text(instance, "keeper", ""), '@');
    if (keeper_host != NULL && keeper_host_is_remote(keeper_host + 1))
        return own_address_is_local(keeper_host + 1);

    bool is_from_server = !ascii_has_prefix(reply_field_text(instance, "author", ""), AUTHOR_REMOTE) &&
                          reply_field_text(instance, "owner", NULL) == NULL;
    return is_from_server && is_server_here;
}

static bool is_container(const struct reply *instance)
{
    const struct reply *checks = reply_field_list(instance, "checks");
    for (size_t k = 0; k < checks->n; k++)
        if (strcmp(reply_field_text(&checks->items[k], "check", ""), CHECK_OF_CONTAINER) == 0)
            return true;
    return false;
}

/* Returns true if the address has a meaning only on the instance's host: it is a loopback address, that of a container
 * without a published port, or one that a bridge of this host has too. */
static bool has_local_address(const struct reply *instance, const struct ip_endpoint *at)
{
    const struct hostnet_ip ip = hostnet_ip(at->is_v6, at->address);
    if (!hostnet_ip_is_routable(&ip))
        return true;
    const char *host_address = reply_field_text(instance, "host_address", "");
    if (is_container(instance) && !cstr_list_contains(reply_field_text(instance, "address", ""), host_address))
        return true;

    struct hostnet network = {0};
    bool is_guest = hostnet_read_netlink(&network) == 0 && hostnet_is_guest(&network, &ip);
    hostnet_fini(&network);
    return is_guest;
}

static bool is_udp(const struct reply *instance, int64_t port)
{
    const struct reply *ports = reply_field_list(instance, "ports");
    for (size_t k = 0; k < ports->n; k++)
        if (reply_field_number(&ports->items[k], "number", 0) == port &&
            strcmp(reply_field_text(&ports->items[k], "protocol", ""), "udp") == 0)
            return true;
    return false;
}

bool instance_port_init(struct port_check *p, const struct reply *instance, bool is_server_here)
{
    int64_t port = reply_field_number(instance, "port", 0);
    const char *option = reply_field_text(reply_field(instance, "meta"), PORT_CHECK_KEY, NULL);
    const struct reply *resolved = reply_field_list(instance, "resolved");
    const char *address = reply_field_text(instance, "address", "");
    if (resolved->n == 1)
        address = reply_text(&resolved->items[0], "");

    if (is_udp(instance, port) || !port_check_init(p, address, (uint16_t)port, false, option))
        return false;
    return is_from_this_host(instance, is_server_here) || !has_local_address(instance, &p->endpoints[0]);
}

/* That a container runs says nothing about its program. */
static bool has_passing_check(const struct reply *instance)
{
    const struct reply *checks = reply_field_list(instance, "checks");
    for (size_t k = 0; k < checks->n; k++) {
        enum check_status status = check_status_parse(reply_field_text(&checks->items[k], "status", ""));
        bool merely_runs = cstr_equal(reply_field_text(&checks->items[k], "output", NULL), CONTAINER_RUNS);
        bool is_suspicion =
            status == CHECK_WARNING && check_is_of_port(reply_field_text(&checks->items[k], "check", ""));
        if ((status == CHECK_PASSING || status == CHECK_WARNING) && !merely_runs && !is_suspicion)
            return true;
    }
    return false;
}

bool instance_port_is_closed(const struct reply *instance, bool is_server_here)
{
    struct port_check p;
    if (has_passing_check(instance) || !instance_port_init(&p, instance, is_server_here))
        return false;
    return port_check_connect(&p, INSTANCE_PORT_TIMEOUT_MS) == FAILURE_REFUSED;
}
