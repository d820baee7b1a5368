/* NOTIFY lists the notifiers, and NOTIFY TEST sends a test message through one of them. */
#include "api/resp/command_private.h"
#include "api/resp/resp_backend.h"

static enum command_outcome list_notifiers(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct resp_backend backend;

    render_notifiers(resp_backend_init(&backend, &call->reply), &context);
    return COMMAND_REPLIED;
}

/* NOTIFY [TEST name]: lists the notifiers, or returns COMMAND_TEST without a reply so that the caller starts the
 * test. */
enum command_outcome command_notify(struct command_call *call)
{
    if (call->server->tasks == NULL)
        return command_fail(call, ERR_UNAVAILABLE, "notifications are not available on this server");
    if (call->argc == 1)
        return list_notifiers(call);
    if (!command_is(&call->argv[1], "TEST"))
        return command_bad_arg(call, 1, "TEST");
    if (call->argc == 2)
        return command_fail(call, ERR_BADARG, "NOTIFY TEST requires the name of a [notify NAME] section");
    return command_authorize(call, RIGHT_OPERATOR, NULL) ? COMMAND_TEST : COMMAND_REPLIED;
}

void command_write_test(struct resp_writer *out, const struct command_test *t)
{
    struct resp_backend backend;
    struct writer *w = resp_backend_init(&backend, out);

    writer_open_map(w, NULL);
    writer_text(w, "name", t->name);
    writer_bool(w, "delivered", t->is_delivered);
    writer_number(w, "duration_ms", t->duration_ms);
    writer_text(w, "reason", t->reason);
    writer_text(w, "remedy", t->remedy);
    writer_text(w, "transcript", t->transcript);
    writer_close_map(w);
}
