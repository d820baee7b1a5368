/* Reads the alert history and the audit trail of clients' changes as one sequence, for API replies. An alert event has
 * a number of about twice the revision that caused it, so one number gives a position in both. */
#include "api/render/event_cursor.h"

#include <string.h>

#include "base/minmax.h"
#include "base/text/cstr.h"
#include "control/alerts/alert_json.h"
#include "control/notify/notify.h"
#include "model/registry/setting/value.h"

#define NUMBERS_PER_REVISION 2

void event_cursor_init(struct event_cursor *c, const char *service, bool is_audit)
{
    *c = (struct event_cursor){.is_audit = is_audit};
    if (service == NULL || strcmp(service, "*") == 0)
        return;
    label_fold(service, c->service);
    c->is_pattern = strchr(service, '*') != NULL;
}

uint64_t event_cursor_seek_latest(struct event_cursor *c, const struct render_context *context, uint64_t count)
{
    uint64_t n = 0;

    if (c->is_audit)
        c->revision = changelog_before(context->changelog, CHANGELOG_SEARCH_MAX);
    struct event_cursor counter = *c;
    while (event_cursor_next(&counter, context))
        n++;
    for (; n > count; n--)
        event_cursor_next(c, context);
    return n;
}

void event_cursor_resume(struct event_cursor *c, const struct render_context *context, uint64_t number)
{
    c->number = number;
    if (!c->is_audit)
        return;
    /* The number stands for two positions, so it can be ahead of either history. */
    uint64_t newest_alert = alert_history_tail(context->alerts, 0);
    uint64_t newest_change = registry_revision(context->registry);
    c->number = MIN(number, newest_alert);
    c->revision = MIN(number / NUMBERS_PER_REVISION, newest_change);
}

static bool may_see(const struct access_client *client, const struct change *change)
{
    if (change->setting != NULL && setting_is_private(change->setting))
        return access_allows(client, RIGHT_ADMIN, NULL);
    return access_allows(client, RIGHT_READ, change->service);
}

/* `service` is NULL or "" for an event that concerns none. */
static bool selects(const struct event_cursor *c, const char *service)
{
    if (c->service[0] == '\0')
        return true;
    if (cstr_is_empty(service))
        return false;
    return c->is_pattern ? notify_matches(c->service, service) : label_equal(c->service, service);
}

/* Returns true if a client made the current change, and its service is selected and readable. */
static bool shows_change(const struct event_cursor *c, const struct render_context *context)
{
    bool is_by_client = c->change->actor != NULL;

    if (!is_by_client || !may_see(context->client, c->change))
        return false;
    return selects(c, c->change->service);
}

/* Returns true if the current alert event concerns the selected service, and the client may read it. */
static bool shows_alert(const struct event_cursor *c, const struct render_context *context)
{
    return selects(c, c->alert->service) && access_allows(context->client, RIGHT_READ, c->alert->service);
}

/* Advances to the earlier of the next alert event and the next change. Returns false if there is neither. Changes count
 * only for an audit. Afterwards, c->alert is NULL if the current event is c->change. */
static bool advance(struct event_cursor *c, const struct render_context *context)
{
    c->alert = alert_history_next(context->alerts, c->number);
    c->change = c->is_audit ? changelog_after(context->changelog, c->revision) : NULL;
    if (c->alert != NULL && c->change != NULL && c->change->wall_us <= c->alert->wall_us)
        c->alert = NULL;
    if (c->alert != NULL)
        c->number = c->alert->number;
    else if (c->change != NULL)
        c->revision = c->change->revision;
    return c->alert != NULL || c->change != NULL;
}

bool event_cursor_next(struct event_cursor *c, const struct render_context *context)
{
    while (advance(c, context)) {
        if (c->alert != NULL && shows_alert(c, context))
            return true;
        if (c->alert == NULL && shows_change(c, context))
            return true;
    }
    return false;
}

uint64_t event_cursor_number(const struct event_cursor *c)
{
    if (!c->is_audit)
        return c->number;
    return MAX(c->number, NUMBERS_PER_REVISION * c->revision);
}

void event_cursor_write(const struct event_cursor *c, struct writer *w)
{
    if (c->alert == NULL) {
        render_audit(w, c->change, event_cursor_number(c));
        return;
    }
    writer_open_map(w, NULL);
    alert_event_write(w, c->alert);
    writer_close_map(w);
}
