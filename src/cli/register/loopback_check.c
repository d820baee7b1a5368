#include "cli/register/loopback_check.h"

#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "base/text/cstr.h"
#include "cli/cli.h"
#include "client/own_address.h"

bool loopback_check_is_literal(const struct check_spec *check)
{
    return !check->is_consul && host_is_loopback(check->host);
}

static bool is_name_of_this_host(const char *name)
{
    char own[HOST_NAME_MAX + 1];
    return gethostname(own, sizeof(own)) == 0 && label_equal(name, own);
}

static bool is_on_host_of_server(const struct client *c, const char *host)
{
    char server[CLIENT_ADDRESS_MAX];
    client_server_address(c, server);
    if (host_is_loopback(host) || strcmp(host, server) == 0)
        return true;
    return own_address_is_local(server) && (own_address_is_local(host) || is_name_of_this_host(host));
}

bool loopback_check_warn(const struct client *c, const char *service, const char *address,
                         const struct check_spec *check)
{
    char host[HOST_NAME_LEN_MAX + 1];
    CSTR_COPY_UNTIL(host, address, ",");
    if (!loopback_check_is_literal(check) || is_on_host_of_server(c, host))
        return false;
    cli_fail(CLI_OK,
             "warning: the server runs the check of %s, so it probes its own host as %s; to probe %s, omit the host, "
             "as in %s://:PORT",
             service, check->host, host, check_type_name(check->type));
    return true;
}
