/* rollcall ls lists the services, or the instances and checks of one service. */
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/duration.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "cli/cmd/table.h"
#include "cli/input/endpoint.h"
#include "cli/input/service.h"
#include "cli/json.h"
#include "cli/list/owners.h"
#include "client/cmdline/screen.h"
#include "model/registry/served.h"
#include "model/spec/spec.h"

#define UNCHECKED_IDS_MAX 5

enum { KEY_CHECKS = 1, KEY_HOST, KEY_OVERRIDES };

const struct arg_row ls_options[] = {
    {KEY_CHECKS, 0, "checks", NULL, "list all health checks of the service, also those that pass"},
    {KEY_HOST, 0, "host", "ADDRESS", "list the instances of all services on a host"},
    {KEY_OVERRIDES, 0, "overrides", NULL, "list the overrides and the drained hosts"},
    {0, 0, NULL, NULL, NULL},
};

/* What `rollcall ls` lists, and the request for it. */
struct ls_request {
    enum { LS_SERVICES, LS_INSTANCES, LS_HOST, LS_OVERRIDES } kind;
    const char *operand;            /* or NULL */
    struct service_operand service; /* for LS_INSTANCES */
    bool has_all_checks;            /* for LS_INSTANCES */
    struct endpoint_operand host_buffer;
    const char *argv[3];
    size_t argc;
};

/* Writes a cell whose text `write` derives from an object. */
static void cell_formatted(struct screen_table *t, void (*write)(const struct reply *, struct buf *),
                           const struct reply *object)
{
    struct buf text = {0};
    write(object, &text);
    screen_cell(t, buf_cstr(&text));
    buf_fini(&text);
}

static void end_table(struct screen_table *t, struct buf *out)
{
    t->spills = true;
    screen_table_end(t, out);
}

/* ── services ── */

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

static void write_services(const struct packed_list *services, struct buf *out)
{
    static const char *const headers[] = {"SERVICE", "SERVED", "REGISTERED", "ISSUES", NULL};
    struct screen_table t;
    screen_table_begin(&t, headers, false);
    for (size_t i = 0; i < services->n; i++) {
        const struct reply *service = packed_get(services, i);
        screen_cell(&t, reply_field_text(service, "name", "?"));
        screen_cell_number(&t, reply_field_number(service, "served", 0));
        screen_cell_number(&t, reply_field_number(service, "registered", 0));
        cell_formatted(&t, write_issues, service);
    }
    end_table(&t, out);
}

/* ── instances ── */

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
    if (priority >= 0)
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

/* Returns the status to show for a check; "starting" means that it has no result yet, and "failing" that its latest
 * probes have failed, but not enough of them. A check with a tag is "tagged" or
 * "untagged" instead, because failing is its normal state on a standby. */
static const char *check_summary(const struct reply *instance, const struct reply *check)
{
    const char *tag = reply_field_text(check, "tag", "");
    const char *status = reply_field_text(check, "status", "");
    if (tag[0] != '\0')
        return cli_lists_label(instance, "tags", tag) ? "tagged" : "untagged";
    if (strcmp(status, "none") == 0)
        return "starting";
    bool is_below_threshold = strcmp(status, "critical") != 0 && reply_field(check, "failure") != NULL;
    return is_below_threshold ? "failing" : status;
}

/* Writes a check's output and, if it is the last word of a silent agent, its age. */
static void write_output(const struct reply *instance, const struct reply *check, struct buf *out)
{
    char age[DURATION_TEXT_MAX];
    int64_t silent_ms = reply_field_number(instance, "silent_ms", -1);
    buf_puts(out, reply_field_text(check, "output", ""));
    if (silent_ms < 0 || !ascii_has_prefix(reply_field_text(check, "check", ""), CHECK_DELEGATED))
        return;
    buf_separate(out, " ");
    buf_printf(out, "(at least %s old)", duration_format_approx((uint64_t)silent_ms, age));
}

static bool any_has_tag(const struct packed_list *instances, const char *tag)
{
    for (size_t i = 0; i < instances->n; i++)
        if (cli_lists_label(packed_get(instances, i), "tags", tag))
            return true;
    return false;
}

/* Appends the tags of checks that no instance has, with commas between them. */
static void find_vacant_tags(const struct packed_list *instances, struct buf *out)
{
    struct buf tags = {0};
    for (size_t i = 0; i < instances->n; i++) {
        const struct reply *checks = reply_field_list(packed_get(instances, i), "checks");
        for (size_t k = 0; k < checks->n; k++) {
            const char *tag = reply_field_text(&checks->items[k], "tag", NULL);
            if (tag != NULL && !cstr_list_contains(buf_cstr(&tags), tag))
                buf_puts(buf_separate(&tags, ","), tag);
        }
    }
    buf_cstr(&tags); /* terminates the data */
    for (char *rest = (char *)tags.data; tags.len > 0 && rest != NULL;) {
        const char *tag = strsep(&rest, ",");
        if (!any_has_tag(instances, tag))
            buf_puts(buf_separate(out, ","), tag);
    }
    buf_fini(&tags);
}

/* Returns true if a check's result explains a problem: it does not pass, it is the last word of a silent agent, its
 * instance is unverified, or no instance has its tag. */
static bool explains_problem(const char *vacant_tags, const struct reply *instance, const struct reply *check)
{
    const char *tag = reply_field_text(check, "tag", "");
    bool is_unverified = finding_parse(reply_field_text(instance, "finding", "")) == FINDING_UNVERIFIED;
    if (reply_field_number(instance, "silent_ms", -1) >= 0 || is_unverified)
        return true;
    if (tag[0] != '\0')
        return cstr_list_contains(vacant_tags, tag);
    return strcmp(check_summary(instance, check), "passing") != 0;
}

/* Adds one row to the table of check results. */
static void add_check_row(struct screen_table *t, const char *id, const char *status, const char *subject,
                          const char *detail)
{
    screen_cell(t, id);
    screen_cell(t, status);
    screen_cell(t, subject);
    screen_cell(t, detail);
}

/* Adds rows for the problems of an instance: its address, its lease and its checks. With `has_all_checks`,
 * every check gets a row. */
static void add_check_rows(struct screen_table *t, const char *vacant_tags, const struct reply *instance,
                           bool has_all_checks)
{
    const char *id = reply_field_text(instance, "id", "?");
    const char *unresolved = reply_field_text(instance, "unresolved", "");
    const char *incomplete = reply_field_text(instance, "incomplete", "");
    const char *silent = reply_field_text(instance, "silent", "");
    const char *overdue = reply_field_text(instance, "overdue", "");
    const char *address_lost = reply_field_text(instance, "address_lost", "");
    const struct reply *checks = reply_field_list(instance, "checks");
    bool is_from_consul = ascii_has_prefix(reply_field_text(instance, "source", ""), SOURCE_CONSUL);

    if (unresolved[0] != '\0')
        add_check_row(t, id, "unresolved", reply_field_text(instance, "address", "?"), unresolved);
    if (incomplete[0] != '\0')
        add_check_row(t, id, "incomplete", reply_field_text(instance, "address", "?"), incomplete);
    if (silent[0] != '\0')
        add_check_row(t, id, "silent", "lease", is_from_consul ? SILENT_CONSUL_REASON : SILENT_CLIENT_REASON);
    else if (overdue[0] != '\0')
        add_check_row(t, id, "critical", "lease", overdue);
    if (address_lost[0] != '\0')
        add_check_row(t, id, "critical", "address", address_lost);

    for (size_t k = is_from_consul ? 1 : 0; k < checks->n; k++) { /* The first then only repeats the state. */
        const struct reply *check = &checks->items[k];
        if (!has_all_checks && !explains_problem(vacant_tags, instance, check))
            continue;
        struct buf output = {0};
        write_output(instance, check, &output);
        add_check_row(t, id, check_summary(instance, check), reply_field_text(check, "check", "?"), buf_cstr(&output));
        buf_fini(&output);
    }
}

/* Writes a table of check results, overdue renewals and host name resolution errors. */
static void write_checks(const struct packed_list *instances, bool has_all_checks, struct buf *out)
{
    struct screen_table t;
    struct buf vacant_tags = {0};
    find_vacant_tags(instances, &vacant_tags);
    screen_table_init(&t, 4, screen_has_color());
    for (size_t i = 0; i < instances->n; i++)
        add_check_rows(&t, buf_cstr(&vacant_tags), packed_get(instances, i), has_all_checks);
    buf_fini(&vacant_tags);
    if (t.n_cells > 0)
        buf_putc(out, '\n');
    end_table(&t, out);
}

/* Writes a sentence for each instance that has a finding, which is the reason for its grade. */
static void write_findings(const struct packed_list *instances, struct buf *out)
{
    const char *separator = "\n";
    for (size_t i = 0; i < instances->n; i++) {
        const struct reply *instance = packed_get(instances, i);
        const char *finding = reply_field_text(instance, "finding_text", NULL);
        if (finding == NULL)
            continue;
        buf_puts(out, separator);
        separator = "";
        screen_text(out, reply_field_text(instance, "id", "?"));
        if (!reply_field_is_true(instance, "served"))
            buf_puts(out, " is not served: ");
        else if (strcmp(reply_field_text(instance, "grade", ""), grade_name(GRADE_UP)) == 0)
            buf_puts(out, " is still served: ");
        else
            buf_puts(out, " is served for lack of better instances, although ");
        screen_text(out, finding);
        buf_puts(out, ".\n");
        screen_spill(out);
    }
}

/* Names the instances that have no check, not even that of their port. */
static void write_unchecked(const struct packed_list *instances, struct buf *out)
{
    struct buf ids = {0};
    size_t n = 0;
    for (size_t i = 0; i < instances->n; i++) {
        if (reply_field_list(packed_get(instances, i), "checks")->n > 0 || ++n > UNCHECKED_IDS_MAX)
            continue;
        buf_separate(&ids, ", ");
        screen_text(&ids, reply_field_text(packed_get(instances, i), "id", "?"));
    }
    if (n > UNCHECKED_IDS_MAX)
        buf_printf(&ids, " and %zu more", n - UNCHECKED_IDS_MAX);
    if (n > 0)
        buf_printf(out, "\nnothing checks %s\n", buf_cstr(&ids));
    buf_fini(&ids);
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
        cell_formatted(&t, write_shares, region);
    }
    buf_putc(out, '\n');
    end_table(&t, out);
}

/* Asks the server for the service's overrides, and adds a line if its answer mode is overridden. */
static void write_answer_override(const struct cli *cli, const char *service, struct buf *out)
{
    struct pager overrides;
    cli_list(cli, (const char *const[]){"OVERRIDE", service}, 2, &overrides);
    for (const struct reply *item; (item = pager_next(&overrides)) != NULL;) {
        const char *answer = reply_field_text(item, "answer", NULL);
        if (answer == NULL)
            continue;
        buf_puts(out, "\nanswer: ");
        screen_text(out, answer);
        buf_puts(out, " (overrides the configuration)\n");
    }
    connection_finish(cli, &overrides);
}

/* Writes the table of a service's instances, followed by any override of its answer mode, the check results and the
 * regions; two further requests fetch these details. Adds the columns REGION and SOURCE if any instance has one, and a
 * NODE column with the lease owner in a cluster. */
static void write_instances(const struct cli *cli, const struct ls_request *request, const struct packed_list *list,
                            bool is_cluster, struct buf *out)
{
    const char *service = request->service.name;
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
        cell_formatted(&t, write_endpoint, instance);
        cell_formatted(&t, write_state, instance);
        cell_formatted(&t, write_weight, instance);
        cell_formatted(&t, write_lease, instance);
        cell_formatted(&t, write_tags, instance);
        cell_formatted(&t, write_port_names, instance);
        if (is_regional)
            cell_region(&t, instance, regions.n > 0);
        if (is_cluster)
            screen_cell(&t, reply_field_text(instance, "owner", "?"));
        if (has_source)
            screen_cell(&t, reply_field_text(instance, "source", ""));
    }
    end_table(&t, out);

    write_answer_override(cli, service, out);
    write_checks(list, request->has_all_checks, out);
    write_findings(list, out);
    write_unchecked(list, out);
    write_regions(&regions, out);
    reply_fini(&regions);
}

/* ── hosts and overrides ── */

/* Returns the first of the instance's health checks that is critical or warns, or NULL. */
static const struct reply *find_unhealthy_check(const struct reply *instance)
{
    const struct reply *checks = reply_field_list(instance, "checks");
    for (size_t k = 0; k < checks->n; k++) {
        enum check_status status = check_status_parse(check_summary(instance, &checks->items[k]));
        if (status > CHECK_PASSING)
            return &checks->items[k];
    }
    return NULL;
}

/* Writes the most specific reason for the instance's state, or "-" if it is simply passing. */
static void write_cause(const struct reply *instance, struct buf *out)
{
    static const char *const causes[] = {"host_drain", "unresolved", "address_lost", "overdue", "cause"};
    for (size_t k = 0; k < ARRAY_LEN(causes); k++) {
        const char *cause = reply_field_text(instance, causes[k], "");
        if (cause[0] != '\0') {
            buf_puts(out, cause);
            return;
        }
    }
    const struct reply *check = find_unhealthy_check(instance);
    if (check == NULL || reply_field_is_true(instance, "draining")) {
        buf_puts(out, reply_field_text(instance, "finding_text", reply_field_text(instance, "reason_text", "-")));
        return;
    }
    const char *output = reply_field_text(check, "output", "");
    buf_puts(out, reply_field_text(check, "check", "?"));
    if (output[0] != '\0')
        buf_printf(out, ": %s", output);
}

static void write_host(const struct packed_list *instances, struct buf *out)
{
    static const char *const headers[] = {"SERVICE", "ID", "ADDRESS", "PORT", "STATE", "REASON", NULL};
    struct screen_table t;
    screen_table_begin(&t, headers, screen_has_color());
    for (size_t i = 0; i < instances->n; i++) {
        const struct reply *instance = packed_get(instances, i);
        screen_cell(&t, reply_field_text(instance, "service", "?"));
        screen_cell(&t, reply_field_text(instance, "id", "?"));
        screen_cell(&t, reply_field_text(instance, "address", "?"));
        screen_cell_number(&t, reply_field_number(instance, "port", 0));
        screen_cell(&t, reply_field_text(instance, "state", "?"));
        cell_formatted(&t, write_cause, instance);
    }
    end_table(&t, out);
}

static void write_overrides(const struct packed_list *overrides, struct buf *out)
{
    static const char *const headers[] = {"SERVICE", "ID", "WEIGHT", "PRIORITY", "ANSWER", "HOST", "REASON", NULL};
    static const char *const fields[] = {"service", "id", "weight", "priority", "answer", "host", "reason"};
    struct screen_table t;
    screen_table_begin(&t, headers, screen_has_color());
    for (size_t i = 0; i < overrides->n; i++)
        cli_add_fields(&t, packed_get(overrides, i), fields);
    end_table(&t, out);
}

/* ── command ── */

static void request_host(struct ls_request *request, const char *text)
{
    request->kind = LS_HOST;
    request->argv[0] = "HOST";
    request->argv[1] = endpoint_host(text, &request->host_buffer);
    request->argc = 2;
}

/* Builds the request for an operand, which is a service, one of its DNS names, or else an address. */
static int parse_operand(struct cli *cli, const char *operand, struct ls_request *out)
{
    int status = service_operand_parse(cli, operand, &out->service);
    if (status != CLI_OK)
        return status;
    out->operand = operand;
    bool may_be_address = !out->service.is_dns_name && strpbrk(operand, ".:") != NULL;
    if (may_be_address && !service_is_registered(cli, operand)) {
        request_host(out, operand);
    } else {
        out->kind = LS_INSTANCES;
        out->argc = client_list_request(out->service.name, out->argv);
    }
    return CLI_OK;
}

/* Determines from the command line what to list, and builds the request. Prints any error and returns an exit
 * status. */
static int parse_request(struct cli *cli, struct args *a, struct ls_request *out)
{
    const struct arg_row *option = cli_next_option(cli, a);
    *out = (struct ls_request){.kind = LS_SERVICES, .argv = {"LIST"}, .argc = 1};
    if (option != NULL) {
        if (option->key == KEY_CHECKS)
            out->has_all_checks = true;
        else if (option->key == KEY_HOST)
            request_host(out, a->value);
        else
            *out = (struct ls_request){.kind = LS_OVERRIDES, .argv = {"OVERRIDE"}, .argc = 1};
        if (cli_next_option(cli, a) != NULL)
            return cli_usage(cli, "give only one of --checks, --host and --overrides");
    }

    int status = cli_check_operands(cli, a, 0, out->kind == LS_SERVICES ? 1 : 0);
    if (status != CLI_OK)
        return status;
    if (a->n_operands > 0)
        return parse_operand(cli, a->operands[0], out);
    return out->has_all_checks ? cli_usage(cli, "--checks needs a service") : CLI_OK;
}

static bool has_label(const struct reply *instance, const char *label)
{
    return label_equal(reply_field_text(instance, "id", ""), label) || cli_lists_label(instance, "tags", label);
}

/* Returns false if the list has begun, but broken off. The caller ends `list`. */
static bool receive(const struct cli *cli, const struct ls_request *request, struct pager *list,
                    struct packed_list *out)
{
    const char *label = request->service.label;
    *out = (struct packed_list){0};
    cli_list(cli, request->argv, request->argc, list);
    bool has_begun = list->error.code == 0;
    for (const struct reply *item; (item = pager_next(list)) != NULL;)
        if (label[0] == '\0' || has_label(item, label))
            packed_add(out, item);
    return !has_begun || list->error.code == 0;
}

/* Stores the requested items in `out`, sorted. */
static int fetch(const struct cli *cli, const struct ls_request *request, struct packed_list *out)
{
    struct pager list;
    if (!receive(cli, request, &list, out)) { /* The connection has moved to the next server. */
        connection_finish(cli, &list);
        packed_fini(out);
        receive(cli, request, &list, out);
    }
    int status = cli_end_list(cli, request->argv[0], &list);
    if (status != CLI_OK)
        return status;

    if (request->kind == LS_SERVICES) { /* As in the HTTP API, those whose last instance has failed are listed too. */
        cli_list(cli, (const char *const[]){"EXPLAIN"}, 1, &list);
        packed_add_all(out, &list);
        connection_finish(cli, &list);
    }
    packed_sort(out);
    return CLI_OK;
}

static void write_json(const struct packed_list *list, struct buf *out)
{
    buf_putc(out, '[');
    for (size_t i = 0; i < list->n; i++) {
        json_list_item(out, i, packed_get(list, i));
        screen_spill(out);
    }
    buf_puts(out, "]\n");
}

/* Appends the table for the kind of request. For an empty list of services or instances, prints a note to stderr
 * instead. The table of instances makes further requests to the server. */
static void write_text(const struct cli *cli, const struct ls_request *request, const struct packed_list *list,
                       bool is_cluster, struct buf *out)
{
    if (list->n == 0 && request->operand != NULL) {
        fprintf(stderr, "no instances of %s; see `rollcall explain %s`\n", request->operand, request->operand);
        return;
    }

    switch (request->kind) {
    case LS_SERVICES:
        if (list->n == 0)
            fprintf(stderr, "no services\n");
        else
            write_services(list, out);
        break;
    case LS_INSTANCES:
        write_instances(cli, request, list, is_cluster, out);
        break;
    case LS_HOST:
        write_host(list, out);
        break;
    case LS_OVERRIDES:
        write_overrides(list, out);
        break;
    }
}

int cli_cmd_ls(struct cli *cli, struct args *a)
{
    struct ls_request request;
    struct packed_list list = {0};
    struct buf out = {0};

    connections_keep(cli);
    int status = parse_request(cli, a, &request);
    if (status == CLI_OK)
        status = fetch(cli, &request, &list);
    bool is_cluster = status == CLI_OK && request.kind == LS_INSTANCES && list.n > 0 &&
                      owners_fetch(cli, request.service.name, &list);

    if (status == CLI_OK && cli->is_json)
        write_json(&list, &out);
    else if (status == CLI_OK)
        write_text(cli, &request, &list, is_cluster, &out);
    packed_fini(&list);
    return status == CLI_OK ? cli_print(&out) : status;
}
