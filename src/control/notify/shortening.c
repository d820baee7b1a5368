/* Shortens a message that the receiver does not take, so that its size or one client's text cannot block all alerts.
 *
 * The attempts form rounds. A round begins with the full message, and tries ever shorter ones without a pause, down to
 * one alert without details. The long wait lies between the rounds, so a receiver that was only down gets the full
 * message when it returns. That matters because the failure of a program does not tell which of the two has happened.
 *
 * Alerts that are newer than the last failed round are tried apart from the others, so that they pass those at once.
 *
 * The alerts that a shortened message leaves out stay due, and follow in the next one. It never goes without an alert:
 * a program that forwards each event would report success for that, even while its destination is down. */
#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/xalloc.h"
#include "control/notify/private.h"

#define PLAIN_RETRIES 2 /* Most unexplained failures are brief, so the first retries are unchanged. */
#define DIVISOR       4 /* keeps a round short, because a receiver that is down sees every attempt */

bool shortening_is_active(const struct shortening *s)
{
    return s->omits_details || s->max_alerts != 0;
}

/* Chooses the next shorter form of the latest message. Returns false if there is none. */
static bool shorten(struct shortening *s, bool is_rejected)
{
    bool has_suspects_among_others = s->n_unsuspected > 0 && s->n_unsuspected < s->n_listed;
    bool is_single = s->n_listed == 1;
    if (has_suspects_among_others)
        s->max_alerts = s->n_unsuspected;
    else if (!s->omits_details && (is_rejected || is_single)) /* Details are lost, whereas alerts only wait. */
        s->omits_details = true;
    else if (!is_single)
        s->max_alerts = MAX(s->n_listed / DIVISOR, (size_t)1);
    else
        return false;
    return true;
}

bool shortening_advance(struct shortening *s, const struct notify_outcome *o)
{
    bool is_rejected = o->code == ERR_BADARG;
    s->is_awaiting_news = false;
    if (!is_rejected && !o->is_unexplained)
        return false;
    s->n_failures++;
    if (!is_rejected && s->n_failures <= PLAIN_RETRIES)
        return false;
    if (shorten(s, is_rejected))
        return true;
    *s = (struct shortening){.n_failures = s->n_failures,
                             .n_rounds = s->n_rounds + 1,
                             .tried = MAX(s->newest, s->tried),
                             .is_awaiting_news = is_rejected && o->retry_after_s == 0};
    return false;
}

static bool is_suspect(const struct shortening *s, const struct notify_receiver *to, const struct alert *alert)
{
    bool has_newer_ones = s->newest > s->tried;
    bool is_from_failed_round = alert->change <= s->tried;
    return (alert->suspected & to->bit) != 0 || (has_newer_ones && is_from_failed_round);
}

/* Keeps at most s->max_alerts for the list, and behind them those beyond `room`, which the full message would only have
 * counted too. Suspects wait for the others. If all are suspects, each round begins with another one. Sets s->n_listed,
 * and returns the number of alerts that are left. */
static size_t postpone_alerts(struct shortening *s, const struct notify_receiver *to, struct alert **alerts,
                              size_t n_alerts, size_t room)
{
    struct alert **kept = xcalloc(n_alerts, sizeof(*kept));
    size_t n_kept = 0;
    bool has_only_suspects = s->n_unsuspected == 0;
    size_t first = has_only_suspects ? s->n_rounds : 0;
    for (size_t i = 0; i < n_alerts && n_kept < s->max_alerts; i++) {
        size_t at = (first + i) % n_alerts;
        if (has_only_suspects || !is_suspect(s, to, alerts[at])) {
            kept[n_kept++] = alerts[at];
            alerts[at] = NULL;
        }
    }
    s->n_listed = n_kept;

    for (size_t i = room; i < n_alerts; i++)
        if (alerts[i] != NULL)
            kept[n_kept++] = alerts[i];
    memcpy(alerts, kept, n_kept * sizeof(*kept));
    free(kept);
    return n_kept;
}

size_t shortening_apply(struct shortening *s, const struct notify_receiver *to, struct alert **alerts, size_t n_alerts,
                        size_t room)
{
    s->n_listed = MIN(n_alerts, room);
    s->n_unsuspected = 0;
    if (to->is_repeat) { /* The receiver knows these alerts, so it is enough to count the rest. */
        if (s->max_alerts != 0)
            s->n_listed = MIN(s->n_listed, s->max_alerts);
        return n_alerts;
    }

    s->newest = s->tried;
    for (size_t i = 0; i < n_alerts; i++)
        if ((alerts[i]->suspected & to->bit) == 0)
            s->newest = MAX(s->newest, alerts[i]->change);
    for (size_t i = 0; i < n_alerts; i++)
        if (!is_suspect(s, to, alerts[i]))
            s->n_unsuspected++;
    if (s->max_alerts != 0)
        n_alerts = postpone_alerts(s, to, alerts, n_alerts, room);

    bool is_shortest = s->n_listed == 1 && s->omits_details;
    if (is_shortest) /* Its delivery lifts the suspicion. */
        alerts[0]->suspected |= to->bit;
    return n_alerts;
}
