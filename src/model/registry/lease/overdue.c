/* Detects that a client has not renewed a lease within RENEW_TIMEOUT. The client then counts as silent, which is
 * evidence for the instance's grade.
 *
 * The client opts in, because only it knows how often it renews. Time in which the client could not have renewed does
 * not count: the timeout restarts after a restart, pause or backlog of the server, and waits for the next renewal
 * after most adoptions. */
#include "model/registry/lease/overdue.h"

#include <string.h>

#include "base/clock.h"
#include "base/minmax.h"
#include "model/registry/entry.h"
#include "model/registry/health/checks.h"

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
    bool was_running = c->renew_by_ms != 0;
    bool ends_suspicion = c->is_suspected && !e->pub.is_silent;
    if (ends_suspicion)
        c->is_suspected = false;
    c->renew_timeout_ms = renew_timeout_ms(e->pub.spec);
    c->is_overdue = false;
    c->renewed_ms = e->pub.is_silent ? now_ms : 0;
    if (c->supported_ms != 0) /* The lease must last until the client counts as silent again. */
        c->supported_ms = c->renewed_ms;
    if (c->renew_timeout_ms == 0)
        return ends_suspicion;
    c->renew_by_ms = now_ms + c->renew_timeout_ms;
    return ends_suspicion || !was_running;
}

/* Returns whether the entry's RENEW_TIMEOUT is counting down. */
static bool is_running(const struct entry *e)
{
    return e->pub.checks != NULL && e->pub.checks->renew_by_ms != 0;
}

/* Marks the renewal as overdue and stops the countdown. */
static void set_overdue(struct instance_checks *c)
{
    c->is_overdue = true;
    c->is_suspected = false; /* A silent client is the better evidence. */
    c->renew_by_ms = 0;
}

bool overdue_continues(const struct instance *i, struct verdict v)
{
    bool is_stored_as_silent = i->is_silent && spec_has_keeper(i->spec);
    return v.evidence.is_overdue || (is_stored_as_silent && v.state == STATE_CRITICAL);
}

void overdue_restore(struct entry *e, struct verdict v, uint64_t now_ms)
{
    if (e->pub.checks == NULL)
        return;
    if (v.finding == FINDING_SUSPECTED)
        e->pub.checks->is_suspected = true;
    if (!overdue_continues(&e->pub, v))
        return;
    set_overdue(e->pub.checks);
    if (finding_rests_on_port(v.finding))
        silent_note_reply(&e->pub, now_ms);
}

void overdue_adopt(struct entry *e, const struct node_info *previous)
{
    char address[ADDRESS_TEXT_MAX];
    struct instance_checks *c = e->pub.checks;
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

void overdue_extend(struct entry *e, uint64_t earliest_ms)
{
    if (is_running(e))
        e->pub.checks->renew_by_ms = MAX(e->pub.checks->renew_by_ms, earliest_ms);
}

uint64_t overdue_due_ms(const struct entry *e)
{
    if (!is_running(e))
        return UINT64_MAX;
    return e->pub.checks->renew_by_ms;
}

void overdue_expire(struct entry *e, uint64_t now_ms)
{
    if (overdue_due_ms(e) <= now_ms)
        set_overdue(e->pub.checks);
}
