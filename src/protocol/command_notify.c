/* NOTIFY lists the notifiers, and NOTIFY TEST sends a test message through one of them. */
#include "notify/notify.h"
#include "protocol/command_private.h"

#define LIST_FIELDS 5

static void list(struct command_call *call)
{
    const struct notify *notify = call->server->notify;
    struct notify_counts c;
    size_t n = 0;
    while (notify != NULL && notify_counts_at(notify, n, &c))
        n++;
    resp_array(&call->reply, n);
    for (size_t i = 0; i < n && notify_counts_at(notify, i, &c); i++) {
        resp_map(&call->reply, LIST_FIELDS);
        resp_field_text(&call->reply, "name", c.name);
        resp_field_int(&call->reply, "sent", c.sent);
        resp_field_int(&call->reply, "failed", c.failed);
        resp_field_int(&call->reply, "waiting", c.waiting);
        resp_field_text(&call->reply, "failing", c.failing);
    }
}

enum command_outcome command_notify(struct command_call *call)
{
    if (call->server->notifiers == NULL)
        return command_fail(call, ERR_UNAVAILABLE, "notifications are not available on this server");
    if (call->argc > 1 && !command_is(&call->argv[1], "TEST"))
        return command_bad_arg(call, 1, "TEST");
    if (call->argc == 2)
        return command_fail(call, ERR_BADARG, "NOTIFY TEST requires the name of a [notify NAME] section");
    if (call->argc > 1)
        return COMMAND_TEST;
    list(call);
    return COMMAND_REPLIED;
}

void command_write_test(struct resp_writer *w, const struct command_test *t)
{
    resp_map(w, 6);
    resp_field_text(w, "name", t->name);
    resp_field_int(w, "delivered", t->is_delivered);
    resp_field_int(w, "duration_ms", t->duration_ms);
    resp_field_text(w, "reason", t->reason);
    resp_field_text(w, "remedy", t->remedy);
    resp_field_text(w, "transcript", t->transcript);
}
