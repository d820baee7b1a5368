/* The tables of the instances of a host, a tag or a region, and of the overrides, shares and drains. */
#include "cli/list/tables.h"

#include "base/array.h"
#include "cli/list/steering.h"
#include "cli/overrides.h"
#include "model/spec/spec.h"

/* Returns the first of the instance's health checks that is critical or warns, or NULL. */
static const struct reply *find_unhealthy_check(const struct reply *instance)
{
    const struct reply *checks = reply_field_list(instance, "checks");
    for (size_t k = 0; k < checks->n; k++) {
        enum check_status status = check_status_parse(list_check_summary(instance, &checks->items[k]));
        if (status > CHECK_PASSING)
            return &checks->items[k];
    }
    return NULL;
}

/* Writes the most specific reason for the instance's state, or "-" if it is simply passing. */
static void write_cause(const struct reply *instance, struct buf *out)
{
    const struct reply *drains = reply_field_list(instance, "drains");
    for (size_t k = 0; k < drains->n; k++) {
        const char *reason = reply_field_text(&drains->items[k], "reason", "");
        if (reason[0] != '\0') {
            buf_puts(out, reason);
            return;
        }
    }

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
    buf_puts(out, list_check_name(check));
    if (output[0] != '\0')
        buf_printf(out, ": %s", output);
}

void list_write_selection(const struct packed_list *instances, struct buf *out)
{
    static const char *const headers[] = {"SERVICE", "ID", "ADDRESS", "PORT", "STATE", "REASON", NULL};
    struct steering_lines drains = {.max = LIST_STEERING_MAX};
    struct screen_table t;
    screen_table_begin(&t, headers, screen_has_color());
    for (size_t i = 0; i < instances->n; i++) {
        const struct reply *instance = packed_get(instances, i);
        screen_cell(&t, reply_field_text(instance, "service", "?"));
        screen_cell(&t, reply_field_text(instance, "id", "?"));
        screen_cell(&t, reply_field_text(instance, "address", "?"));
        screen_cell_number(&t, reply_field_number(instance, "port", 0));
        screen_cell(&t, reply_field_text(instance, "state", "?"));
        list_cell(&t, write_cause, instance);
        steering_add_instance(&drains, instance);
    }
    list_end_table(&t, out);
    if (drains.n > 0)
        buf_putc(out, '\n');
    steering_end(&drains, out);
}

/* ── overrides ── */

static void write_target(const struct reply *item, struct buf *out)
{
    static const char *const kinds[] = {"host", "tag", "region"};
    buf_puts(out, reply_field_text(item, "id", ""));
    for (size_t k = 0; k < ARRAY_LEN(kinds); k++)
        if (reply_field(item, kinds[k]) != NULL)
            buf_printf(out, "%s %s", kinds[k], reply_field_text(item, kinds[k], "?"));
}

static void write_setting(const struct reply *item, struct buf *out)
{
    struct override o;
    if (override_from_reply(item, &o, NULL) != 0)
        return;
    if (o.has_weight)
        buf_printf(out, "weight %u", o.weight);
    if (o.has_priority)
        buf_printf(buf_separate(out, ", "), "priority %u", o.priority);
    if (o.has_answer)
        buf_printf(out, "answer %s", answer_mode_names[o.answer]);
    if (o.target == OVERRIDE_SHARE)
        buf_printf(out, "share %u%%", o.share);
    else if (override_has_origin(&o))
        buf_puts(out, "drained");
}

static void write_time(const struct reply *item, struct buf *out)
{
    int64_t time_us = reply_field_number(item, "time_us", 0);
    if (time_us != 0)
        screen_time(out, time_us, true);
}

void list_write_overrides(const struct packed_list *overrides, struct buf *out)
{
    static const char *const headers[] = {"SERVICE", "TARGET", "SETTING", "AUTHOR", "TIME", "REASON", NULL};
    struct screen_table t;
    screen_table_begin(&t, headers, false);
    for (size_t i = 0; i < overrides->n; i++) {
        const struct reply *item = packed_get(overrides, i);
        screen_cell(&t, reply_field_text(item, "service", "-"));
        list_cell(&t, write_target, item);
        list_cell(&t, write_setting, item);
        screen_cell(&t, reply_field_text(item, "author", "-"));
        list_cell(&t, write_time, item);
        screen_cell(&t, reply_field_text(item, "reason", "-"));
    }
    list_end_table(&t, out);
}
