/* RENEW_TIMEOUT: an instance that the server does not check is critical while its renewal is overdue.
 *
 * The client opts in, because only it knows how often it renews. A missing renewal counts as a timeout, so it applies
 * only while the service can spare the instance. Time in which the client could not have renewed does not count: the
 * timeout restarts after a restart or pause of the server, and waits for the next renewal after most adoptions. */
#include "model/registry/lease/overdue.h"

#include <string.h>

#include "base/clock.h"
#include "model/registry/entry.h"
#include "model/registry/lease/silence.h"

uint32_t renew_timeout_ms(const struct instance_spec *d)
{
    if (!d->has_extra || d->lease_ms == 0)
        return 0;
    return 1000 * attribute_number(d, ATTRIBUTE_RENEW_TIMEOUT);
}

bool overdue_restart(struct entry *e, uint64_t now_ms)
{
    struct instance_checks *c = e->pub.checks;
    if (c == NULL)
        return false;
    if (c->n > 0 && spec_is_checked_by_server(c->owner, NULL))
        return false;
    bool was_running = c->renew_by_ms != 0;
    c->renew_timeout_ms = renew_timeout_ms(e->pub.spec);
    c->is_overdue = false;
    if (c->renew_timeout_ms == 0)
        return false;
    c->renew_by_ms = now_ms + c->renew_timeout_ms;
    return !was_running;
}

/* Returns whether the entry's RENEW_TIMEOUT is counting down. */
static bool is_running(const struct entry *e)
{
    return e->pub.checks != NULL && e->pub.checks->renew_by_ms != 0;
}

/* Marks the renewal as overdue, which makes the instance critical, and stops the countdown. */
static void set_overdue(struct instance_checks *c)
{
    c->is_overdue = true;
    c->renew_by_ms = 0;
}

void overdue_restore(struct entry *e, enum instance_state state)
{
    if (is_running(e) && state == STATE_CRITICAL)
        set_overdue(e->pub.checks);
}

void overdue_adopt(struct entry *e, enum instance_state state, const struct owner *previous)
{
    char address[ADDRESS_TEXT_MAX];
    struct instance_checks *c = e->pub.checks;
    overdue_restore(e, state);
    if (!is_running(e))
        return;
    if (previous->unreachable_ms == 0) { /* The node may be restarting, and its client may know no other. */
        c->renew_by_ms = 0;
        return;
    }
    bool shares_host = strcmp(spec_target(e->pub.spec, NULL, address), previous->host) == 0;
    if (shares_host) /* The client has been silent for as long as the node. */
        c->renew_by_ms -= clock_earlier(previous->unreachable_ms, c->renew_timeout_ms);
}

void overdue_extend(struct entry *e, uint64_t resumed_ms)
{
    struct instance_checks *c = e->pub.checks;
    if (is_running(e) && c->renew_by_ms < resumed_ms + c->renew_timeout_ms)
        c->renew_by_ms = resumed_ms + c->renew_timeout_ms;
}

uint64_t overdue_due_ms(const struct entry *e)
{
    if (!is_running(e))
        return UINT64_MAX;
    return e->pub.checks->renew_by_ms;
}

void overdue_postpone(struct entry *e, uint64_t now_ms)
{
    e->pub.checks->is_overdue = false;
    e->pub.checks->renew_by_ms = now_ms + RETRY_MS;
}

void overdue_expire(struct registry *r, struct entry *e, uint64_t now_ms)
{
    if (overdue_due_ms(e) > now_ms)
        return;
    if (!silence_defers_overdue(r, e, now_ms) && instance_may_fail_fast(&e->pub, FAILURE_TIMEOUT))
        set_overdue(e->pub.checks);
    else
        overdue_postpone(e, now_ms);
}
