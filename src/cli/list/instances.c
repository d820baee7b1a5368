/* The tables of one service's instances and regions. */
#include "cli/list/tables.h"

#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "cli/list/steering.h"
#include "model/registry/served.h"

static void write_endpoint(const struct reply *i, struct buf *out)
{
    screen_endpoint(out, reply_field_text(i, "address", "?"), reply_field_number(i, "port", 0));
}

/* Writes the instance's state and its remaining time, if known. Adds the server's reason if the state does not tell
 * whether the instance is in DNS, and "incomplete" if an alias has reached a limit. */
static void write_state(const struct reply *i, struct buf *out)
{
    char text[DURATION_TEXT_MAX];
    int64_t remaining_ms = reply_field_number(i, "state_remaining_ms", 0);
    const char *state = reply_field_text(i, "state", "?");
    buf_puts(out, state);
    if (remaining_ms > 0)
        buf_printf(out, " %s", duration_format(screen_whole_seconds_ms(remaining_ms), text));
    const char *reason = reply_field_text(i, "reason", state);
    const char *grade = reply_field_text(i, "grade", "");
    if (strcmp(reason, grade) == 0)
        buf_printf(out, ", served as %s", strcmp(grade, grade_name(GRADE_DOUBTFUL)) == 0 ? grade : "last resort");
    else if (strcmp(reason, state) != 0)
        buf_printf(out, ", %s", reason);
    if (reply_field(i, "incomplete") != NULL)
        buf_puts(out, ", incomplete");
}

/* Writes the effective weight. For an overridden instance, which is one with the field override_priority, adds the
 * registered weight and the effective priority, as in "7 (overrides 1; priority 0)". */
static void write_weight(const struct reply *i, struct buf *out)
{
    long long weight = reply_field_number(i, "weight", 1);
    long long priority = reply_field_number(i, "override_priority", -1);
    buf_printf(out, "%lld", (long long)reply_field_number(i, "override_weight", weight));
    if (reply_field_is_true(i, "by_share"))
        buf_puts(out, " (by share)");
    else if (priority >= 0)
        buf_printf(out, " (overrides %lld; priority %lld)", weight, priority);
}

static void write_lease(const struct reply *i, struct buf *out)
{
    char text[DURATION_TEXT_MAX];
    int64_t remaining_ms = reply_field_number(i, "remaining_ms", -1);
    if (remaining_ms >= 0)
        buf_puts(out, duration_format(screen_whole_seconds_ms(remaining_ms), text));
    else if (reply_field_number(i, "lease_ms", 0) == 0)
        buf_puts(out, "permanent");
    else
        buf_putc(out, '?'); /* The node that owns the lease is unreachable. */
}

static void write_tags(const struct reply *i, struct buf *out)
{
    const struct reply *tags = reply_field_list(i, "tags");
    for (size_t k = 0; k < tags->n; k++) {
        buf_separate(out, ",");
        buf_puts(out, reply_text(&tags->items[k], "?"));
    }
}

static void write_port_names(const struct reply *i, struct buf *out)
{
    const struct reply *ports = reply_field_list(i, "ports");
    for (size_t k = 0; k < ports->n; k++) {
        buf_separate(out, ",");
        buf_puts(out, reply_field_text(&ports->items[k], "name", "?"));
    }
}

/* Returns true if any instance of the list has a string in this field. */
static bool has_field(const struct packed_list *list, const char *name)
{
    for (size_t i = 0; i < list->n; i++)
        if (reply_field_text(packed_get(list, i), name, NULL) != NULL)
            return true;
    return false;
}

/* ── regions ── */

/* Adds a cell with the region that the server has assigned to the instance, or else the one that it declares. The
 * latter is marked "(unknown)" if the server has regions, because it is not one of them. */
static void cell_region(struct screen_table *t, const struct reply *i, bool server_has_regions)
{
    char text[128];
    const char *assigned = reply_field_text(i, "in_region", "");
    const char *declared = reply_field_text(i, "region", "");
    if (assigned[0] != '\0') {
        screen_cell(t, assigned);
    } else if (declared[0] != '\0' && server_has_regions) {
        snprintf(text, sizeof(text), "%s (unknown)", declared);
        screen_cell(t, text);
    } else {
        screen_cell(t, declared);
    }
}

/* Lists the regions that receive the traffic of this region's clients, such as "east 80%, west 20%". */
static void write_shares(const struct reply *region, struct buf *out)
{
    const struct reply *shares = reply_field_list(region, "answered_by");
    for (size_t k = 0; k + 1 < shares->n; k += 2) {
        buf_separate(out, ", ");
        buf_printf(out, "%s %lld%%", reply_text(&shares->items[k], "?"), (long long)shares->items[k + 1].number);
    }
}

/* Writes the reply to REGIONS as a table, unless responses do not depend on the client's region. */
static void write_regions(const struct reply *regions, struct buf *out)
{
    static const char *const headers[] = {"REGION", "SERVED", "REGISTERED", "EXPECTED", "TRAFFIC SENT TO", NULL};
    struct screen_table t;
    if (regions->n == 0 || reply_field_list(&regions->items[0], "answered_by")->n == 0)
        return; /* responses do not depend on the client's region */
    screen_table_begin(&t, headers, false);
    for (size_t i = 0; i < regions->n; i++) {
        const struct reply *region = &regions->items[i];
        screen_cell(&t, reply_field_text(region, "region", "?"));
        screen_cell_number(&t, reply_field_number(region, "served", 0));
        screen_cell_number(&t, reply_field_number(region, "registered", 0));
        screen_cell_number(&t, reply_field_number(region, "expected", 0));
        list_cell(&t, write_shares, region);
    }
    buf_putc(out, '\n');
    list_end_table(&t, out);
}

/* Asks the server for the service's overrides, and adds lines for its answer mode, its share and the drains. */
static void write_overrides(const struct cli *cli, const char *service, const struct packed_list *instances,
                            struct buf *out)
{
    struct steering_lines steering = {.max = LIST_STEERING_MAX};
    struct pager overrides;
    cli_list(cli, (const char *const[]){"OVERRIDE", service}, 2, &overrides);
    for (const struct reply *item; (item = pager_next(&overrides)) != NULL;) {
        const char *answer = reply_field_text(item, "answer", NULL);
        steering_add(&steering, item);
        if (answer == NULL)
            continue;
        buf_puts(out, "\nanswer: ");
        screen_text(out, answer);
        buf_puts(out, " (overrides the configuration)\n");
    }
    connection_finish(cli, &overrides);

    for (size_t i = 0; i < instances->n && steering.n <= steering.max; i++)
        steering_add_instance(&steering, packed_get(instances, i));
    if (steering.n > 0)
        buf_putc(out, '\n');
    steering_end(&steering, out);
}

void list_write_instances(const struct cli *cli, const char *service, const struct packed_list *list, bool is_cluster,
                          bool has_all_checks, struct buf *out)
{
    struct reply regions;
    struct screen_table t;
    const char *headers[SCREEN_COLUMNS_MAX] = {"ID", "ADDRESS", "STATE", "WEIGHT", "LEASE", "TAGS", "PORTS"};
    size_t n_headers = 7;

    bool is_regional = has_field(list, "region") || has_field(list, "in_region");
    bool has_source = has_field(list, "source");
    if (is_regional)
        headers[n_headers++] = "REGION";
    if (is_cluster)
        headers[n_headers++] = "NODE";
    if (has_source)
        headers[n_headers++] = "SOURCE";

    cli_fetch_optional(cli, "REGIONS", service, &regions);
    screen_table_begin(&t, headers, screen_has_color());
    for (size_t i = 0; i < list->n; i++) {
        const struct reply *instance = packed_get(list, i);
        screen_cell(&t, reply_field_text(instance, "id", "?"));
        list_cell(&t, write_endpoint, instance);
        list_cell(&t, write_state, instance);
        list_cell(&t, write_weight, instance);
        list_cell(&t, write_lease, instance);
        list_cell(&t, write_tags, instance);
        list_cell(&t, write_port_names, instance);
        if (is_regional)
            cell_region(&t, instance, regions.n > 0);
        if (is_cluster)
            screen_cell(&t, reply_field_text(instance, "owner", "?"));
        if (has_source)
            screen_cell(&t, reply_field_text(instance, "source", ""));
    }
    list_end_table(&t, out);

    write_overrides(cli, service, list, out);
    list_write_checks(list, has_all_checks, out);
    list_write_findings(list, out);
    list_write_unchecked(list, out);
    write_regions(&regions, out);
    reply_fini(&regions);
}
