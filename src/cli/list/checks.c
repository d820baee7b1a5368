/* The lines that explain the health of a service's instances. */
#include "cli/list/tables.h"

#include <string.h>

#include "base/duration.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "model/registry/served.h"
#include "model/spec/spec.h"

#define UNCHECKED_IDS_MAX 5

const char *list_check_summary(const struct reply *instance, const struct reply *check)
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

const char *list_check_name(const struct reply *check)
{
    return reply_field_is_true(check, "external") ? EXTERNAL_CHECK_LABEL : reply_field_text(check, "check", "?");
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
 * instance is unverified, no instance has its tag, or it is not run, so that its passing proves nothing. */
static bool explains_problem(const char *vacant_tags, const struct reply *instance, const struct reply *check)
{
    const char *tag = reply_field_text(check, "tag", "");
    bool is_unverified = finding_parse(reply_field_text(instance, "finding", "")) == FINDING_UNVERIFIED;
    if (reply_field_number(instance, "silent_ms", -1) >= 0 || is_unverified)
        return true;
    if (reply_field_is_true(check, "external"))
        return true;
    if (tag[0] != '\0')
        return cstr_list_contains(vacant_tags, tag);
    return strcmp(list_check_summary(instance, check), "passing") != 0;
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

    const struct reply *tried = reply_field_list(instance, "tried");
    for (size_t k = 0; k < tried->n; k++) {
        const char *reason = reply_field_text(&tried->items[k], "omitted", NULL);
        if (reason != NULL)
            add_check_row(t, id, "omitted", reply_field_text(&tried->items[k], "address", "?"), reason);
    }

    for (size_t k = is_from_consul ? 1 : 0; k < checks->n; k++) { /* The first then only repeats the state. */
        const struct reply *check = &checks->items[k];
        if (!has_all_checks && !explains_problem(vacant_tags, instance, check))
            continue;
        struct buf output = {0};
        write_output(instance, check, &output);
        add_check_row(t, id, list_check_summary(instance, check), list_check_name(check), buf_cstr(&output));
        buf_fini(&output);
    }
}

void list_write_checks(const struct packed_list *instances, bool has_all_checks, struct buf *out)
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
    list_end_table(&t, out);
}

void list_write_findings(const struct packed_list *instances, struct buf *out)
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

void list_write_unchecked(const struct packed_list *instances, struct buf *out)
{
    struct buf ids = {0};
    size_t n = 0;
    for (size_t i = 0; i < instances->n; i++) {
        const struct reply *instance = packed_get(instances, i);
        bool is_watched = reply_field_list(instance, "checks")->n > 0 || reply_field_list(instance, "tried")->n > 0;
        if (is_watched || ++n > UNCHECKED_IDS_MAX)
            continue;
        buf_separate(&ids, ", ");
        screen_text(&ids, reply_field_text(instance, "id", "?"));
    }
    if (n > UNCHECKED_IDS_MAX)
        buf_printf(&ids, " and %zu more", n - UNCHECKED_IDS_MAX);
    if (n > 0)
        buf_printf(out, "\nnothing checks %s\n", buf_cstr(&ids));
    buf_fini(&ids);
}
