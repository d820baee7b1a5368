/* Plans the requests that register, renew, drain or remove one instance, and interprets their replies.
 *
 * The server handles the requests for one instance in order. Each plan is ordered so that a failing or stopping
 * instance is not served even for a moment.
 *
 * An identical REGISTER only renews the lease, so it is sent whenever there is a doubt. Every renewal repeats the
 * reports, because a server that restarts or adopts the instance knows only its overall state. */
#include "client/lease.h"

#include "base/clock.h"
#include "base/text/cstr.h"

#define PERMANENT_INTERVAL_MS 10000 /* A permanent instance is registered again, in case the server has lost it. */

/* ── requests ── */

static void add(struct lease_plan *plan, enum lease_request request)
{
    plan->requests[plan->n++] = request;
}

/* Adds REGISTER or RENEW, after what must precede it. */
static void plan_renewal(struct lease *l, struct lease_plan *plan)
{
    if (l->may_be_on_server)
        add(plan, SEND_FAILURES);
    if (l->has_new_spec || l->goal != l->planned_goal)
        l->is_registered = false;
    if (l->is_registered && l->lease_s > 0) {
        add(plan, SEND_RENEW);
        return;
    }
    add(plan, SEND_REGISTER);
    l->has_new_spec = false;
    l->names_holder = true;
    l->may_be_on_server = l->id[0] != '\0'; /* The reply may get lost. */
}

static void plan_serving(struct lease *l, bool is_due, struct lease_plan *plan)
{
    if (l->is_superseded) { /* RENEW changes nothing, and tells when the other registration has ended. */
        if (is_due)
            add(plan, SEND_RENEW);
        return;
    }
    bool is_lost = !l->is_registered && !l->has_failed;
    bool must_renew = is_due || is_lost || l->has_new_spec;
    if (must_renew)
        plan_renewal(l, plan);
    if (must_renew || (l->is_registered && l->has_new_reports))
        add(plan, SEND_REPORTS);
}

static void plan_drain(struct lease *l, struct lease_plan *plan)
{
    if (!l->names_holder) /* A drain without HOLDER would outlast the next REGISTER. */
        plan_renewal(l, plan);
    add(plan, SEND_DRAIN);
    if (l->planned_goal == LEASE_DRAINED) /* The first DRAIN does not wait for the owner of the lease. */
        add(plan, SEND_RENEW);
    if (!l->is_superseded)
        add(plan, SEND_REPORTS);
}

struct lease_plan lease_plan(struct lease *l, bool is_renewal)
{
    struct lease_plan plan = {.n = 0};
    bool is_due = is_renewal || l->goal != l->planned_goal;
    if (l->goal != LEASE_SERVED && !(is_due && l->may_be_on_server))
        return plan;

    switch (l->goal) {
    case LEASE_IDLE:
        break;
    case LEASE_KEPT:
        if (is_renewal)
            add(&plan, SEND_RENEW);
        break;
    case LEASE_SERVED:
        plan_serving(l, is_due, &plan);
        break;
    case LEASE_DRAINED:
        plan_drain(l, &plan);
        break;
    case LEASE_REMOVED:
    case LEASE_CRASHED:
        l->is_registered = false;
        add(&plan, l->goal == LEASE_CRASHED ? SEND_DEREGISTER_CRASHED : SEND_DEREGISTER);
        break;
    }

    if (plan.n > 0) {
        l->planned_goal = l->goal;
        l->has_failed = l->has_new_reports = false;
    }
    return plan;
}

/* ── replies ── */

static void forget_registration(struct lease *l)
{
    l->is_registered = l->may_be_on_server = false;
    l->is_superseded = false;
}

static enum lease_outcome on_error(struct lease *l, enum lease_request request, const struct reply *reply)
{
    if (l->has_failed || request == SEND_FAILURES)
        return OUTCOME_IGNORED; /* An earlier error explains this one, or the report is repeated after REGISTER. */
    if (reply_is_error(reply, "NOLEASE")) {
        forget_registration(l);
        /* After a change of token, the instance is still there. A client that does not replace it must remove it. */
        l->may_be_on_server = request == SEND_RENEW && l->goal != LEASE_SERVED;
        return OUTCOME_IGNORED;
    }

    if (request == SEND_RENEW && reply_is_error(reply, LEASE_OUTAGE))
        l->was_in_outage = true; /* Unlike REGISTER, RENEW waits neither in a busy server's queue nor for etcd. */
    else if (request == SEND_REGISTER || request == SEND_RENEW)
        l->is_registered = false;
    if (request == SEND_RENEW && reply_is_error(reply, "BLOCKED"))
        l->is_superseded = true;
    l->has_failed = true;
    if (reply_is_error(reply, "NOAUTH"))
        return OUTCOME_NOAUTH;
    return reply_is_unavailable(reply) ? OUTCOME_UNAVAILABLE : OUTCOME_REFUSED;
}

static enum lease_outcome on_registered(struct lease *l, const struct reply *reply)
{
    if (reply->type != REPLY_LIST || reply->n < 3 || reply->items[0].type != REPLY_TEXT) {
        l->has_failed = true;
        return OUTCOME_MALFORMED;
    }
    bool is_repeated = l->is_registered;
    CSTR_COPY(l->id, reply->items[0].text);
    l->lease_s = reply->items[1].number > 0 ? (uint64_t)reply->items[1].number : 0;
    l->is_registered = l->may_be_on_server = true;
    return is_repeated ? OUTCOME_DONE : OUTCOME_REGISTERED;
}

enum lease_outcome lease_on_reply(struct lease *l, enum lease_request request, const struct reply *reply)
{
    if (reply->type == REPLY_ERROR)
        return on_error(l, request, reply);
    switch (request) {
    case SEND_REGISTER:
        return on_registered(l, reply);
    case SEND_RENEW:
        if (l->was_in_outage)
            l->is_registered = false;
        l->is_superseded = l->was_in_outage = false;
        return OUTCOME_DONE;
    case SEND_DRAIN:
        return OUTCOME_DRAINED;
    case SEND_DEREGISTER:
    case SEND_DEREGISTER_CRASHED:
        forget_registration(l);
        return OUTCOME_REMOVED;
    default:
        return OUTCOME_DONE;
    }
}

uint64_t lease_interval_ms(const struct lease *l)
{
    if (l->lease_s == 0)
        return PERMANENT_INTERVAL_MS;
    uint64_t interval_ms = l->lease_s * 1000 / 3;
    if (l->renew_timeout_s == 0)
        return interval_ms;
    return clock_earlier(interval_ms, (uint64_t)l->renew_timeout_s * 1000 / RENEWALS_PER_TIMEOUT);
}
