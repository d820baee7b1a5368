/* Handles the FLUSH command, which removes cached responses of upstream DNS servers. */
#include <string.h>

#include "api/resp/command_private.h"

/* FLUSH [<name>]: returns COMMAND_FLUSH without a reply, so that the caller starts the flush. */
enum command_outcome command_flush(struct command_call *call)
{
    const char *name = ".";
    struct err e;

    if (call->argc > 1)
        name = call->argv[1].text;
    if (strchr(name, '*') != NULL) /* As a literal name, a pattern would silently flush nothing. */
        return command_bad_arg(call, 1, "a domain name without *; the names below it are always included");
    if (dns_name_parse(name, &call->domain, &e) != 0)
        return command_fail_err(call, &e);
    if (call->server->tasks == NULL)
        return command_fail(call, ERR_UNAVAILABLE, "this server has no cache");
    dns_name_fold_exact(&call->domain);
    return COMMAND_FLUSH;
}
