/* The table of all services. */
#include "cli/list/tables.h"

#include <string.h>

#include "model/spec/spec.h"

/* Summarizes the instances that are not passing, for example "1 critical, 2 draining". */
static void write_states(const struct reply *service, struct buf *out)
{
    const struct reply *states = reply_field_list(service, "states");
    for (size_t i = 0; i + 1 < states->n; i += 2) {
        const char *state = reply_text(&states->items[i], "?");
        if (strcmp(state, "passing") == 0)
            continue;
        buf_separate(out, ", ");
        buf_printf(out, "%lld %s", (long long)states->items[i + 1].number, state);
    }
}

static void write_count(const struct reply *service, const char *field, struct buf *out)
{
    int64_t n = reply_field_number(service, field, 0);
    if (n == 0)
        return;
    buf_separate(out, ", ");
    buf_printf(out, "%lld %s", (long long)n, field);
}

/* Returns why DNS has none of the service's names, or NULL. */
static const char *reason_for_absence(const struct reply *service)
{
    if (!service_name_is_in_dns(reply_field_text(service, "name", "")))
        return "dot in the name";
    if (reply_field_is_true(service, "hidden"))
        return "hidden by the zone file";
    if (reply_field_is_true(service, "withheld"))
        return "has crashed the server";
    return NULL;
}

/* Writes the ISSUES cell of a service: "down" if it has no instances, the counts of instances that are not passing,
 * unresolved or silent, a name that DNS cannot serve, and the regions whose traffic spills over. */
static void write_issues(const struct reply *service, struct buf *out)
{
    const struct reply *spillover = reply_field_list(service, "spillover");
    if (reply_field_number(service, "registered", 0) == 0)
        buf_puts(out, "down");
    write_states(service, out);
    write_count(service, "unresolved", out);
    write_count(service, "silent", out);
    write_count(service, "unverified", out);
    const char *absence = reason_for_absence(service);
    if (absence != NULL) {
        buf_separate(out, ", ");
        buf_printf(out, "not in DNS (%s)", absence);
    }
    for (size_t i = 0; i < spillover->n; i++) {
        buf_separate(out, ", ");
        buf_printf(out, "spillover from %s", reply_text(&spillover->items[i], "?"));
    }
}

void list_write_services(const struct packed_list *services, struct buf *out)
{
    static const char *const headers[] = {"SERVICE", "SERVED", "REGISTERED", "ISSUES", NULL};
    struct screen_table t;
    screen_table_begin(&t, headers, false);
    for (size_t i = 0; i < services->n; i++) {
        const struct reply *service = packed_get(services, i);
        screen_cell(&t, reply_field_text(service, "name", "?"));
        screen_cell_number(&t, reply_field_number(service, "served", 0));
        screen_cell_number(&t, reply_field_number(service, "registered", 0));
        list_cell(&t, write_issues, service);
    }
    list_end_table(&t, out);
}
