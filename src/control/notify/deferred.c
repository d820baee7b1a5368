/* Retries a mail for the recipients that the mail server has deferred while it accepted others.
 *
 * Such a mail counts as delivered, so that a full mailbox delays nobody else. Each of its alerts remembers who has
 * missed it. These recipients then take turns, and each gets a message of its own with the present state of the alerts
 * that it has missed. */
#include <string.h>

#include "base/backoff.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/notify/private.h"

uint32_t deferred_get(const struct notify_receiver *to, const struct alert *alert)
{
    return (alert->deferred & to->bit) != 0 ? alert->missed_by[__builtin_ctzll(to->bit)] : 0;
}

void deferred_set(const struct notify_receiver *to, struct alert *alert, uint32_t recipients)
{
    notify_set_bit(&alert->deferred, to, recipients != 0);
    if (recipients == 0)
        return;
    if (alert->missed_by == NULL)
        alert->missed_by = xcalloc(CONFIG_NOTIFY_MAX, sizeof(*alert->missed_by));
    alert->missed_by[__builtin_ctzll(to->bit)] = recipients;
}

bool deferred_select(const struct notify *n, const struct notify_receiver *to, struct alert *alert)
{
    if (!notify_wants_kind(to, alert->newest->event.kind))
        deferred_set(to, alert, 0);
    bool awaits_regular_message = ((alert->due | notify_unreported(n, alert)) & to->bit) != 0;
    return (deferred_get(to, alert) & to->only_recipient) != 0 && !awaits_regular_message;
}

bool deferred_next_turn(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    if (to->turns == 0)
        LIST_FOR_EACH (const struct alert, alert, &n->alerts->all, link)
            to->turns |= deferred_get(to, alert);
    to->only_recipient = to->turns & -to->turns;
    to->turns &= ~to->only_recipient;

    if (to->only_recipient == 0) {
        to->turn_ms = NEVER_MS;
        to->turn_shortening = (struct shortening){0};
    } else if (to->turns == 0) {
        to->turn_backoff_ms = backoff_double(to->turn_backoff_ms, BACKOFF_MIN_MS, BACKOFF_MAX_MS);
        to->turn_ms = t->mono_ms + to->turn_backoff_ms;
    }
    return to->only_recipient != 0;
}

void deferred_record(struct notify *n, struct notify_receiver *to, const struct notify_outcome *o,
                     const struct loop_time *t)
{
    uint32_t addressed = to->only_recipient != 0 ? to->only_recipient : UINT32_MAX;
    uint32_t failed = o->code != 0 ? addressed : o->rejected;
    uint32_t deferred = (failed & ~o->rejected) | o->deferred;
    if (o->code != 0 && shortening_advance(&to->turn_shortening, o)) { /* The recipient keeps its turn. */
        to->turns |= to->only_recipient;
        to->turn_ms = t->mono_ms;
    }
    to->unreached &= ~addressed;
    if (to->unreached == 0) /* Otherwise it must go on naming the others. */
        CSTR_COPY(to->unreached_reason, cstr_or_empty(o->reason));
    to->unreached |= failed;
    to->failed += failed != 0;

    LIST_FOR_EACH (struct alert, alert, &n->alerts->all, link) {
        uint32_t before = deferred_get(to, alert), after = (before & ~addressed) | deferred;
        if ((alert->sent & to->bit) != 0 && after != before) {
            deferred_set(to, alert, after);
            notify_save_soon(to);
        }
    }
    if (deferred != 0 && to->only_recipient == 0) {
        to->turn_backoff_ms = BACKOFF_MIN_MS;
        to->turn_ms = MIN(to->turn_ms, t->mono_ms + BACKOFF_MIN_MS);
    }
}

/* Translates a mask of the recipients of one section into that of another. */
static uint32_t renumber(uint32_t recipients, const struct config_notify *old, const struct config_notify *next)
{
    uint32_t result = 0;
    for (size_t i = 0; recipients != 0 && i < old->n_to; i++)
        for (size_t k = 0; k < next->n_to; k++)
            if ((recipients >> i & 1) != 0 && strcmp(old->to[i], next->to[k]) == 0)
                result |= UINT32_C(1) << k;
    return result;
}

void deferred_reconfigure(struct notify *n, struct notify_receiver *to, const struct config_notify *next)
{
    to->unreached = renumber(to->unreached, to->config, next);
    to->turns = 0;
    LIST_FOR_EACH (struct alert, alert, &n->alerts->all, link) {
        if (deferred_get(to, alert) == 0)
            continue;
        deferred_set(to, alert, renumber(deferred_get(to, alert), to->config, next));
        to->turn_ms = 0;
        to->values.is_dirty = true;
    }
}
