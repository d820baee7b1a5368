/* A row excuses one kind of error, in one name of one schedule, for a limited time. Add a row only after finding the
 * cause of the error, and deciding to accept it. */
#include "tests/sim/names_known.h"

#include <string.h>

#include "base/array.h"

struct known_error {
    uint64_t seed;
    const char *name;
    enum name_error error;
    uint32_t from_s, until_s;
};

static const struct known_error known_errors[] = {
    /* The primary recovers while etcd is down or full. The overlay carries no tags, so its tag waits for etcd. */
    {23, "primary.db", EMPTY_NAME, 78, 137},
    {595, "primary.db", EMPTY_NAME, 70, 126},

    /* A firewall fails the server's check, which is accepted while the client is heard. Here the client is cut off
     * too, just before the instance goes down. It stays down, because only a success raises a grade. */
    {219, "cron", EMPTY_NAME, 50, 60},
    {647, "cron", EMPTY_NAME, 42, 43},
    {987, "cron", EMPTY_NAME, 56, 59},

    /* One instance hangs or returns errors, and a firewall or a cut makes working ones doubtful too. The doubtful ones
     * then outnumber those that are up, so the name has them all. */
    {724, "web", DEAD_BESIDE_WORKING, 51, 55},
    {817, "web", DEAD_BESIDE_WORKING, 52, 58},
    {849, "web", DEAD_BESIDE_WORKING, 36, 39},

    /* In the remaining schedules, a stranger passes the probes of a dead host whose address is not known to be vacant.
     *
     * etcd is full. The overlay's count begins only when a write has failed, 2 s after the last renewal. */
    {819, "web", STRANGER_SERVED, 40, 97},
    {819, "v2.web", STRANGER_SERVED, 40, 97},

    /* The owner stops before the address is vacant, and the node that adopts the instance restarts the count. */
    {826, "v2.web", STRANGER_SERVED, 42, 109},

    /* The owner crashes while etcd is down, so only the overlays of its peers find the addresses vacant. It returns
     * after the strangers have arrived, and stores its own verdicts when etcd is back. */
    {731, "web", STRANGER_SERVED, 92, 157},
    {731, "v1.web", STRANGER_SERVED, 92, 157},
    {731, "v2.web", STRANGER_SERVED, 92, 157},
    {731, "db", STRANGER_SERVED, 92, 157},
    {731, "db", MISSING_PAGE, 120, 157},
    {731, "primary.db", STRANGER_SERVED, 92, 157},
    {731, "primary.db", MISSING_PAGE, 120, 157},

    /* The host dies while its client is silent after a block. An address that has replied in that time never
     * becomes vacant. */
    {963, "cron", STRANGER_SERVED, 67, 113},
    {963, "cron", MISSING_PAGE, 75, 113},
};

static bool is_listed(uint64_t seed, const char *name, enum name_error error, struct error_span span)
{
    for (const struct known_error *row = known_errors; row < known_errors + ARRAY_LEN(known_errors); row++)
        if (row->seed == seed && row->error == error && strcmp(row->name, name) == 0)
            return span.first_ms >= row->from_s * SECOND && span.last_ms <= row->until_s * SECOND;
    return false;
}

/* Notes the errors of name `k` in the timeline, and returns the number of new ones. */
static unsigned report_errors(const struct names_judge *j, unsigned k)
{
    struct world *w = j->world;
    unsigned n_new = 0;
    for (enum name_error error = 0; error < N_NAME_ERRORS; error++) {
        const struct error_span span = j->names[k].errors[error];
        if (span.first_ms == 0)
            continue;
        bool is_known = error == EMPTY_BEHIND_FIREWALL || is_listed(w->seed, w->names[k].text, error, span);
        world_note(w, "%s error in %s, from %.2f s to %.2f s: %s", is_known ? "known" : "NEW", w->names[k].text,
                   span.first_ms / (double)SECOND, span.last_ms / (double)SECOND, name_error_text(error));
        n_new += !is_known;
    }
    return n_new;
}

static bool has_occurred(const struct names_judge *j, const struct known_error *row)
{
    const struct name *name = world_name(j->world, row->name);
    return name != NULL && j->names[name - j->world->names].errors[row->error].first_ms != 0;
}

/* Notes the seed's stale rows in the timeline, and returns their number. */
static unsigned report_stale_rows(const struct names_judge *j)
{
    unsigned n_stale = 0;
    for (const struct known_error *row = known_errors; row < known_errors + ARRAY_LEN(known_errors); row++) {
        if (row->seed != j->world->seed || has_occurred(j, row))
            continue;
        world_note(j->world, "STALE row in tests/sim/names_known.c: %s no longer has %s", row->name,
                   name_error_text(row->error));
        n_stale++;
    }
    return n_stale;
}

bool names_known_match(const struct names_judge *j)
{
    unsigned n_differences = report_stale_rows(j);
    for (unsigned k = 0; k < j->world->n_names; k++)
        n_differences += report_errors(j, k);
    return n_differences == 0;
}
