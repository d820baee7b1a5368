/* HOSTINFO, with which an agent reports on its host, and HOSTS, which lists the reports. */
#include "api/resp/command_private.h"
#include "api/resp/resp_backend.h"
#include "control/alerts/host_reports.h"

#define REPORT_ARGC 6 /* without the options */

/* The client's holder is the first argument. */
static struct reporter reporter_of(const struct command_call *call)
{
    return (struct reporter){
        .token = access_name(&call->client->access), .host = command_client_host(call), .holder = call->argv[1].text};
}

/* HOSTINFO <holder> <name> <address> <version> <resolver> [OPTION]... | <holder> GONE: replies at
 * once, with the address of another host that has the name, or with null. */
enum command_outcome command_hostinfo(struct command_call *call)
{
    struct host_reports *all = call->server->host_reports;
    const struct reporter from = reporter_of(call);
    const char *name_holder = NULL;
    struct err e;

    if (!access_may_write_some(&call->client->access) && !command_authorize(call, RIGHT_WRITE, NULL))
        return COMMAND_REPLIED;
    if (all == NULL)
        return command_fail(call, ERR_UNAVAILABLE, "this server keeps no reports of hosts");

    if (call->argc >= REPORT_ARGC) {
        struct host_report report = {
            .name = call->argv[2].text, .address = call->argv[3].text, .version = call->argv[4].text};
        for (size_t i = REPORT_ARGC; i < call->argc; i++)
            if (command_is(&call->argv[i], "INVALIDFILE"))
                report.has_invalid_file = true;
            else if (command_is(&call->argv[i], "SKIPPED") && i + 1 < call->argc)
                report.skipped = call->argv[++i].text;
            else if (command_is(&call->argv[i], "ADDRESSES") && i + 1 < call->argc)
                report.addresses = call->argv[++i].text;
            else
                return command_bad_arg(call, i, "INVALIDFILE, or SKIPPED or ADDRESSES and a list");
        if (!lookup_state_parse(call->argv[5].text, &report.lookup))
            return command_bad_arg(call, 5, "fresh, failing, bypassed, leaking, partial, off or unknown");
        if (host_reports_put(all, &from, &report, &name_holder, &e) != 0)
            return command_fail_err(call, &e);
    } else if (call->argc == 3 && command_is(&call->argv[2], "GONE")) {
        host_reports_remove(all, &from);
    } else {
        return command_bad_arg(call, 2, "GONE, or a name followed by an address, a version and the resolver's state");
    }
    resp_text(&call->reply, name_holder);
    return COMMAND_REPLIED;
}

enum command_outcome command_hosts(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct resp_backend backend;

    render_hosts(resp_backend_init(&backend, &call->reply), &context);
    return COMMAND_REPLIED;
}
