/* The tables of a host's instances, and of the overrides and drained hosts. */
#include "cli/list/tables.h"

#include "base/array.h"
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

void list_write_host(const struct packed_list *instances, struct buf *out)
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
        list_cell(&t, write_cause, instance);
    }
    list_end_table(&t, out);
}

void list_write_overrides(const struct packed_list *overrides, struct buf *out)
{
    static const char *const headers[] = {"SERVICE", "ID", "WEIGHT", "PRIORITY", "ANSWER", "HOST", "REASON", NULL};
    static const char *const fields[] = {"service", "id", "weight", "priority", "answer", "host", "reason"};
    struct screen_table t;
    screen_table_begin(&t, headers, screen_has_color());
    for (size_t i = 0; i < overrides->n; i++)
        cli_add_fields(&t, packed_get(overrides, i), fields);
    list_end_table(&t, out);
}
