#include "client/port_request.h"

#include "base/io/clock.h"
#include "client/client.h"

#define OMISSION_MS 30000

void port_check_plan(struct lease *l, uint64_t now_ms)
{
    struct port_check *p = l->port;
    p->was_accepted = p->is_requested && (p->was_accepted || l->is_registered);
    /* A quota or a full store refuses the changed registration, but still lets the previous one renew the lease. */
    if (p->is_requested && !p->was_accepted && l->has_failed)
        p->omitted_until_ms = now_ms + OMISSION_MS;
    bool is_omitted = now_ms < p->omitted_until_ms && p->state.status != CHECK_CRITICAL;
    bool is_wanted = port_check_form(p) != NULL && !is_omitted;
    l->has_new_spec |= is_wanted != p->is_requested;
    p->is_requested = is_wanted;
}

const char *port_check_text(const struct port_check *p)
{
    return p != NULL && p->is_requested ? port_check_form(p) : NULL;
}

size_t port_check_encode_report(struct lease *l, bool only_failures, struct buf *requests)
{
    if (l->goal != LEASE_SERVED || !l->port->is_requested)
        return 0;
    if (l->id[0] == '\0') { /* The reply to REGISTER has yet to name it. */
        l->has_new_reports = true;
        return 0;
    }
    const struct check_report report = port_check_report(l->port, clock_mono_ms());
    if (only_failures && report.status != CHECK_CRITICAL)
        return 0;

    struct report_command command;
    size_t argc = report_command_init(&command, l->service, l->id, &report);
    client_encode(requests, command.argv, argc);
    return 1;
}
