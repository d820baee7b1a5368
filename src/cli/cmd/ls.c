/* rollcall ls lists the services, or the instances and checks of one service. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/duration.h"
#include "cli/cmd/table.h"
#include "cli/json.h"
#include "cli/owners.h"
#include "cli/screen.h"

enum { KEY_HOST = 1, KEY_OVERRIDES };

const struct arg_row ls_options[] = {
    {KEY_HOST, 0, "host", "ADDRESS", "list the instances of all services on a host"},
    {KEY_OVERRIDES, 0, "overrides", NULL, "list the overrides and the drained hosts"},
    {0, 0, NULL, NULL, NULL},
};

/* ── services ── */

/* Summarizes the instances that are not passing, for example "1 critical, 2 draining". */
static void write_states(const struct reply *service, struct buf *out)
{
    const struct reply *states = reply_field(service, "states");
    for (size_t i = 0; states != NULL && i + 1 < states->n; i += 2) {
        const struct reply *state = &states->items[i];
        if (state->type == REPLY_TEXT && strcmp(state->text, "passing") != 0)
            buf_printf(out, "%s%lld %s", out->len > 0 ? ", " : "", (long long)states->items[i + 1].number, state->text);
    }
}

/* Shows the remaining time of protection mode, during which unhealthy instances are served too. */
static void write_protection(const struct reply *service, struct buf *out)
{
    char text[DURATION_TEXT_MAX];
    int64_t left = reply_field_number(service, "protection_ms", 0);
    if (left > 0)
        buf_printf(out, "%sprotection mode for %s", out->len > 0 ? ", " : "",
                   duration_format(screen_whole_seconds_ms(left), text));
}

/* Lists the regions in spillover, whose clients also receive instances from other regions. */
static void write_spillover(const struct reply *service, struct buf *out)
{
    const struct reply *regions = reply_field(service, "spillover");
    for (size_t i = 0; regions != NULL && i < regions->n; i++)
        buf_printf(out, "%sspillover from %s", out->len > 0 ? ", " : "", regions->items[i].text);
}

static void write_services(const struct reply *list, struct buf *out)
{
    struct screen_table t;
    struct buf states;
    screen_table_init(&t, 4, false);
    buf_init(&states, 0);
    screen_cell(&t, "SERVICE");
    screen_cell(&t, "SERVED");
    screen_cell(&t, "REGISTERED");
    screen_cell(&t, "ISSUES");
    for (size_t i = 0; i < list->n; i++) {
        const struct reply *s = &list->items[i];
        buf_reset(&states);
        buf_puts(&states, reply_field_number(s, "registered", 0) == 0 ? "down" : "");
        write_states(s, &states);
        write_protection(s, &states);
        write_spillover(s, &states);
        screen_cell(&t, reply_field_text(s, "name", "?"));
        screen_cell_number(&t, reply_field_number(s, "served", 0));
        screen_cell_number(&t, reply_field_number(s, "registered", 0));
        screen_cell(&t, buf_cstr(&states));
    }
    screen_table_write(&t, out);
    out->failed |= t.failed;
    buf_fini(&states);
    screen_table_fini(&t);
}

/* ── instances ── */

static void write_endpoint(const struct reply *i, struct buf *out)
{
    screen_endpoint(out, reply_field_text(i, "address", "?"), reply_field_number(i, "port", 0));
}

/* Writes the instance's state and its remaining time, if known. Adds "served" if protection mode serves an unhealthy
 * instance, and "unresolved" if the host name has no addresses. */
static void write_state(const struct reply *i, struct buf *out)
{
    char text[DURATION_TEXT_MAX];
    int64_t left = reply_field_number(i, "state_remaining_ms", 0);
    const char *state = reply_field_text(i, "state", "?");
    buf_puts(out, state);
    if (left > 0)
        buf_printf(out, " %s", duration_format(screen_whole_seconds_ms(left), text));
    if (reply_field_is_true(i, "served") && strcmp(state, "passing") != 0 && strcmp(state, "warning") != 0)
        buf_puts(out, ", served");
    const struct reply *resolved = reply_field(i, "resolved");
    if (resolved != NULL && resolved->n == 0)
        buf_puts(out, ", unresolved");
}

static void write_weight(const struct reply *i, struct buf *out)
{
    long long weight = reply_field_number(i, "weight", 1), priority = reply_field_number(i, "override_priority", -1);
    buf_printf(out, "%lld", (long long)reply_field_number(i, "override_weight", weight));
    if (priority >= 0)
        buf_printf(out, " (overrides %lld; priority %lld)", weight, priority);
}

static void write_lease(const struct reply *i, struct buf *out)
{
    char text[DURATION_TEXT_MAX];
    int64_t left = reply_field_number(i, "remaining_ms", -1);
    const char *file = reply_field_text(i, "file", "");
    if (file[0] != '\0') /* the instance comes from a service file or an etcd key, such as etcd:/svc/web/a */
        buf_printf(out, "%s%s", strncmp(file, "etcd:", 5) == 0 ? "" : "file ", file);
    else if (left < 0 && reply_field_number(i, "lease_ms", 0) > 0)
        buf_putc(out, '?'); /* the node that owns the lease is unreachable */
    else
        buf_puts(out, left < 0 ? "permanent" : duration_format(screen_whole_seconds_ms(left), text));
}

static void cell_names(struct screen_table *t, const struct reply *i, const char *field)
{
    struct buf text;
    buf_init(&text, 0);
    const struct reply *list = reply_field(i, field);
    for (size_t k = 0; list != NULL && k < list->n; k++) {
        const struct reply *item = &list->items[k];
        const struct reply *name = item->is_map ? reply_field(item, "name") : item;
        buf_printf(&text, "%s%s", k > 0 ? "," : "", name != NULL && name->type == REPLY_TEXT ? name->text : "?");
    }
    screen_cell(t, buf_cstr(&text));
    buf_fini(&text);
}

static void cell_formatted(struct screen_table *t, void (*write)(const struct reply *, struct buf *),
                           const struct reply *i)
{
    struct buf text;
    buf_init(&text, 0);
    write(i, &text);
    screen_cell(t, buf_cstr(&text));
    buf_fini(&text);
}

static bool has_tag(const struct reply *instance, const char *tag)
{
    const struct reply *tags = reply_field(instance, "tags");
    for (size_t k = 0; tags != NULL && k < tags->n; k++)
        if (tags->items[k].type == REPLY_TEXT && strcmp(tags->items[k].text, tag) == 0)
            return true;
    return false;
}

/* A check with a tag is not called critical, because failing is its normal state on a standby. */
static const char *check_summary(const struct reply *instance, const struct reply *check)
{
    const char *tag = reply_field_text(check, "tag", "");
    const char *status = reply_field_text(check, "status", "");
    if (tag[0] != '\0')
        return has_tag(instance, tag) ? "tagged" : "untagged";
    if (strcmp(status, "none") == 0)
        return "starting";
    return status;
}

/* Writes a table of check results, overdue renewals and host name resolution errors. */
static void write_checks(const struct reply *list, struct buf *out)
{
    struct screen_table t;
    screen_table_init(&t, 4, screen_has_color());
    for (size_t i = 0; i < list->n; i++) {
        const struct reply *checks = reply_field(&list->items[i], "checks");
        const char *reason = reply_field_text(&list->items[i], "unresolved", "");
        if (reason[0] != '\0') {
            screen_cell(&t, reply_field_text(&list->items[i], "id", "?"));
            screen_cell(&t, "unresolved");
            screen_cell(&t, reply_field_text(&list->items[i], "address", "?"));
            screen_cell(&t, reason);
        }
        const char *overdue = reply_field_text(&list->items[i], "overdue", "");
        if (overdue[0] != '\0') {
            screen_cell(&t, reply_field_text(&list->items[i], "id", "?"));
            screen_cell(&t, "critical");
            screen_cell(&t, "lease");
            screen_cell(&t, overdue);
        }
        for (size_t k = 0; checks != NULL && k < checks->n; k++) {
            screen_cell(&t, reply_field_text(&list->items[i], "id", "?"));
            screen_cell(&t, check_summary(&list->items[i], &checks->items[k]));
            screen_cell(&t, reply_field_text(&checks->items[k], "check", "?"));
            screen_cell(&t, reply_field_text(&checks->items[k], "output", ""));
        }
    }
    if (t.n_cells > 0)
        buf_putc(out, '\n');
    screen_table_write(&t, out);
    out->failed |= t.failed;
    screen_table_fini(&t);
}

/* ── regions ── */

static bool has_region(const struct reply *list)
{
    for (size_t i = 0; i < list->n; i++)
        if (reply_field_text(&list->items[i], "region", NULL) != NULL ||
            reply_field_text(&list->items[i], "in_region", NULL) != NULL)
            return true;
    return false;
}

/* Shows the region assigned by the server, or else the instance's own region attribute, which may be unknown. */
static void cell_region(struct screen_table *t, const struct reply *i, bool has_sections)
{
    char text[128];
    const char *assigned = reply_field_text(i, "in_region", ""), *declared = reply_field_text(i, "region", "");
    bool is_unknown = has_sections && assigned[0] == '\0' && declared[0] != '\0';
    snprintf(text, sizeof(text), "%s%s", assigned[0] != '\0' ? assigned : declared, is_unknown ? " (unknown)" : "");
    screen_cell(t, text);
}

static void write_regions(const struct reply *regions, struct buf *out)
{
    struct screen_table t;
    static const char *const headers[] = {"REGION", "SERVED", "REGISTERED", "EXPECTED", "TRAFFIC SENT TO"};
    struct buf shares;
    const struct reply *by = regions->n > 0 ? reply_field(&regions->items[0], "answered_by") : NULL;
    if (by == NULL || by->n == 0)
        return; /* responses do not depend on the client's region */
    screen_table_init(&t, sizeof(headers) / sizeof(headers[0]), false);
    buf_init(&shares, 0);
    for (size_t i = 0; i < sizeof(headers) / sizeof(headers[0]); i++)
        screen_cell(&t, headers[i]);
    for (size_t i = 0; i < regions->n; i++) {
        const struct reply *r = &regions->items[i];
        buf_reset(&shares);
        by = reply_field(r, "answered_by");
        for (size_t k = 0; by != NULL && k + 1 < by->n; k += 2)
            buf_printf(&shares, "%s%s %lld%%", k > 0 ? ", " : "", by->items[k].text,
                       (long long)by->items[k + 1].number);
        screen_cell(&t, reply_field_text(r, "region", "?"));
        screen_cell_number(&t, reply_field_number(r, "served", 0));
        screen_cell_number(&t, reply_field_number(r, "registered", 0));
        screen_cell_number(&t, reply_field_number(r, "expected", 0));
        screen_cell(&t, buf_cstr(&shares));
    }
    buf_putc(out, '\n');
    screen_table_write(&t, out);
    out->failed |= t.failed;
    buf_fini(&shares);
    screen_table_fini(&t);
}

/* Adds a REGION column if any instance has a region, and a NODE column with the lease owner in a cluster. */
/* Adds a line if the service's answer mode is overridden. */
static void write_answer_override(const struct cli *cli, const char *service, struct buf *out)
{
    struct reply overrides;
    cli_fetch_optional(cli, "OVERRIDE", service, &overrides);
    for (size_t i = 0; i < overrides.n; i++) {
        const char *answer = reply_field_text(&overrides.items[i], "answer", NULL);
        if (answer == NULL)
            continue;
        buf_puts(out, "\nanswer: ");
        screen_text(out, answer);
        buf_puts(out, " (overrides the configuration)\n");
    }
    reply_fini(&overrides);
}

static void write_instances(const struct cli *cli, const char *service, const struct reply *list, bool is_cluster,
                            struct buf *out)
{
    struct reply regions;
    struct screen_table t;
    static const char *const headers[] = {"ID", "ADDRESS", "STATE", "WEIGHT", "LEASE", "TAGS", "PORTS"};
    const size_t n_headers = sizeof(headers) / sizeof(headers[0]);
    bool is_regional = has_region(list);
    cli_fetch_optional(cli, "REGIONS", service, &regions);
    screen_table_init(&t, n_headers + is_regional + is_cluster, screen_has_color());
    for (size_t i = 0; i < n_headers; i++)
        screen_cell(&t, headers[i]);
    if (is_regional)
        screen_cell(&t, "REGION");
    if (is_cluster)
        screen_cell(&t, "NODE");
    for (size_t i = 0; i < list->n; i++) {
        const struct reply *instance = &list->items[i];
        screen_cell(&t, reply_field_text(instance, "id", "?"));
        cell_formatted(&t, write_endpoint, instance);
        cell_formatted(&t, write_state, instance);
        cell_formatted(&t, write_weight, instance);
        cell_formatted(&t, write_lease, instance);
        cell_names(&t, instance, "tags");
        cell_names(&t, instance, "ports");
        if (is_regional)
            cell_region(&t, instance, regions.n > 0);
        if (is_cluster)
            screen_cell(&t, reply_field_text(instance, "owner", "?"));
    }
    screen_table_write(&t, out);
    out->failed |= t.failed;
    screen_table_fini(&t);
    write_answer_override(cli, service, out);
    write_checks(list, out);
    write_regions(&regions, out);
    reply_fini(&regions);
}

/* Writes the instances of a host, or the overrides. */
static void write_matches(const struct reply *list, bool is_host, struct buf *out)
{
    static const char *const headers[][7] = {{"SERVICE", "ID", "WEIGHT", "PRIORITY", "ANSWER", "HOST", "REASON"},
                                             {"SERVICE", "ID", "ADDRESS", "PORT", "STATE", "REASON"}};
    static const char *const fields[][7] = {{"service", "id", "weight", "priority", "answer", "host", "reason"},
                                            {"service", "id", "address", "port", "state", "host_drain"}};
    struct screen_table t;
    screen_table_init(&t, is_host ? 6 : 7, screen_has_color());
    for (size_t k = 0; k < t.n_columns; k++)
        screen_cell(&t, headers[is_host][k]);
    for (size_t i = 0; i < list->n; i++)
        for (size_t k = 0; k < t.n_columns; k++)
            if (reply_field_number(&list->items[i], fields[is_host][k], -1) >= 0)
                screen_cell_number(&t, reply_field_number(&list->items[i], fields[is_host][k], 0));
            else
                screen_cell(&t, reply_field_text(&list->items[i], fields[is_host][k], "-"));
    screen_table_write(&t, out);
    out->failed |= t.failed;
    screen_table_fini(&t);
}

/* Appends the services that vanished because their last instance failed, as the HTTP API does. */
static void append_expired(const struct cli *cli, struct reply *list)
{
    struct reply down;
    cli_fetch_optional(cli, "EXPLAIN", NULL, &down);
    struct reply *items = down.n > 0 ? realloc(list->items, (list->n + down.n) * sizeof(*items)) : NULL;
    if (items != NULL) {
        memcpy(items + list->n, down.items, down.n * sizeof(*items));
        list->items = items;
        list->n += down.n;
        down.n = 0; /* The list owns the items now. */
    }
    reply_fini(&down);
}

int cli_cmd_ls(struct cli *cli, struct args *a)
{
    struct reply r;
    struct buf out;
    const struct arg_row *option = cli_next_option(cli, a);
    bool is_host = option != NULL && option->key == KEY_HOST;
    const char *argv[3] = {is_host ? "HOST" : "OVERRIDE", a->value};
    if (option != NULL && cli_next_option(cli, a) != NULL)
        return cli_usage(cli, "give only one of --host and --overrides");
    int status = cli_check_operands(cli, a, 0, option == NULL);
    if (status != CLI_OK)
        return status;
    bool has_service = a->n_operands > 0;
    size_t n = option != NULL ? 1U + is_host : client_list_request(has_service ? a->operands[0] : NULL, argv);
    status = cli_request(cli, argv, n, REPLY_LIST, &r);
    if (status != CLI_OK)
        return status;
    reply_trim_padding(&r);
    if (!has_service && option == NULL)
        append_expired(cli, &r);
    bool is_cluster = has_service && r.n > 0 && owners_fetch(cli, a->operands[0], &r);
    buf_init(&out, 0);
    if (cli->is_json)
        json_list(&out, &r);
    else if (option != NULL)
        write_matches(&r, is_host, &out);
    else if (r.n == 0)
        fprintf(stderr, has_service ? "no instances of %s; see `rollcall explain`\n" : "no services\n",
                has_service ? a->operands[0] : "");
    else if (has_service)
        write_instances(cli, a->operands[0], &r, is_cluster, &out);
    else
        write_services(&r, &out);
    status = cli_print(&out);
    reply_fini(&r);
    return status;
}
