#include "model/registry/lease/grace.h"

#include "base/minmax.h"
#include "model/registry/entry.h"
#include "model/registry/private.h"

#define NORMAL_WAIT_MS 1000  /* A shorter wait is normal. A client gives up on a node after 2.5 s. */
#define MOVE_GAP_MS    500   /* Ends a stream of changes of owner. */
#define RETURN_GAP_MS  3000  /* Waiting clients get in more often than this. */
#define REPEAT_MS      60000 /* A client that returns again within this time proves nothing new. */
#define BEHIND_MIN_MS  5000
#define BEHIND_MAX_MS  60000
#define GRACE_MAX_MS   15000

/* Backlogs that follow each other count for this long, or for the shorter time if anyone could have caused them. */
#define EXCUSE_MAX_MS   120000
#define UNPROVEN_MAX_MS 12000
/* The least time until the next series. It exceeds GRACE_MAX_MS, so that every postponed deadline passes. */
#define CALM_MS (GRACE_MAX_MS + 5000)

static bool is_within(uint64_t limit_ms, uint64_t since_ms, uint64_t now_ms)
{
    return since_ms != 0 && now_ms <= since_ms + limit_ms;
}

/* `is_proven` means that clients with a valid token are affected. */
static void note_wait(struct backlog *b, uint64_t since_ms, bool is_proven, uint64_t now_ms)
{
    if (now_ms < since_ms + NORMAL_WAIT_MS)
        return;
    if (!is_within(CALM_MS, b->latest_ms, now_ms))
        b->first_ms = now_ms;
    b->latest_ms = now_ms;

    bool begins_series = !is_within(CALM_MS, b->excused_ms, now_ms);
    if (begins_series)
        b->first_excuse_ms = now_ms;
    if (begins_series || is_proven)
        b->proven_ms = now_ms;
    if (is_within(EXCUSE_MAX_MS, b->first_excuse_ms, now_ms) && is_within(UNPROVEN_MAX_MS, b->proven_ms, now_ms))
        b->excused_ms = now_ms;
}

void registry_note_busy_loop(struct registry *r, uint64_t since_ms, uint64_t now_ms)
{
    bool is_loading = r->options.is_shared && r->resumed_ms == 0; /* Its clients cannot get in yet. */
    bool is_proven = is_loading || is_within(RETURN_GAP_MS, r->backlog.returned_ms, now_ms);
    note_wait(&r->backlog, since_ms, is_proven, now_ms);
}

void backlog_note_write(struct backlog *b, uint64_t since_ms, uint64_t now_ms)
{
    note_wait(b, since_ms, true, now_ms);
}

void backlog_note_move(struct backlog *b, uint64_t now_ms)
{
    if (!is_within(MOVE_GAP_MS, b->moved_ms, now_ms))
        b->first_move_ms = now_ms;
    b->moved_ms = now_ms;
    note_wait(b, b->first_move_ms, true, now_ms);
}

void backlog_note_return(struct backlog *b, struct host_client *client, uint64_t now_ms)
{
    if (client == NULL || is_within(REPEAT_MS, client->returned_ms, now_ms))
        return;
    b->returned_ms = client->returned_ms = now_ms;
}

uint64_t instance_excused_ms(const struct instance *i)
{
    const struct host_client *client = instance_client(i);
    if (client != NULL && client->host->has_missed_probe && !client->host->has_shown_life)
        return 0;
    return const_service_entry_of(i->service)->registry->backlog.excused_ms;
}

bool registry_has_backlog(const struct registry *r, uint64_t now_ms)
{
    return is_within(BEHIND_MIN_MS, r->backlog.latest_ms, now_ms);
}

bool registry_is_behind(const struct registry *r, uint64_t now_ms)
{
    const struct backlog *b = &r->backlog;
    uint64_t recovery_ms = BEHIND_MIN_MS + 2 * (b->latest_ms - b->first_ms);
    return is_within(MIN(recovery_ms, BEHIND_MAX_MS), b->latest_ms, now_ms);
}

bool registry_is_overloaded(const struct registry *r, uint64_t now_ms)
{
    return registry_is_behind(r, now_ms) && (r->nodes == NULL || r->nodes->have_peers_backlog);
}

uint64_t registry_overload_ms(const struct registry *r, uint64_t now_ms)
{
    const struct backlog *b = &r->backlog;
    return is_within(CALM_MS, b->latest_ms, now_ms) ? b->latest_ms - b->first_ms : 0;
}

uint64_t grace_end_ms(const struct instance *i, uint64_t grace_ms, unsigned percent)
{
    uint64_t after_pause_ms = const_service_entry_of(i->service)->registry->resumed_ms + grace_ms * percent / 100;
    uint64_t after_backlog_ms = instance_excused_ms(i) + MIN(grace_ms, GRACE_MAX_MS) * percent / 100;
    return MAX(after_pause_ms, after_backlog_ms);
}
