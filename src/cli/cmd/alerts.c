/* rollcall alerts: lists the active alerts, or dismisses those of instances that are gone. */
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/duration.h"
#include "cli/cmd/table.h"
#include "cli/input/service.h"
#include "client/cmdline/screen.h"

static void write_table(const struct reply *alerts, struct buf *out)
{
    static const char *const headers[] = {"SEVERITY", "ALERT", "SERVICE", "SUBJECT", "AGE", "NOTE", "REASON", NULL};
    struct screen_table t;
    char age[DURATION_TEXT_MAX];
    bool has_gone = false;
    bool has_gone_host = false;

    screen_table_begin(&t, headers, false);
    for (size_t i = 0; i < alerts->n; i++) {
        const struct reply *alert = &alerts->items[i];
        const char *note = reply_field_is_true(alert, "gone") ? "gone" : "-";
        has_gone |= reply_field_is_true(alert, "gone");
        has_gone_host |= reply_field_is_true(alert, "gone") && reply_field_text(alert, "service", NULL) == NULL;
        screen_cell(&t, reply_field_text(alert, "severity", "?"));
        screen_cell(&t, reply_field_text(alert, "event", "?"));
        screen_cell(&t, reply_field_text(alert, "service", "-"));
        screen_cell(&t, reply_field_text(alert, "id", "-"));
        screen_cell(&t, duration_format_approx(screen_whole_seconds_ms(reply_field_number(alert, "age_ms", 0)), age));
        screen_cell(&t, reply_field_is_true(alert, "silenced") ? "silenced" : note);
        screen_cell(&t, reply_field_text(alert, "reason", ""));
    }
    screen_table_end(&t, out);

    if (has_gone)
        buf_puts(out, "\ngone: no longer registered; if it will not return, run `rollcall alerts dismiss SERVICE`\n");
    if (has_gone_host)
        buf_puts(out, "For a host, run `rollcall alerts dismiss '*' ADDRESS`.\n");
}

static int dismiss_alerts(struct cli *cli, const char *service, const char *instance)
{
    struct reply r;
    int status = cli_request(cli, (const char *const[]){"ALERTS", "DISMISS", service, instance}, 4, REPLY_NUMBER, &r);
    if (status != CLI_OK)
        return status;
    if (cli->is_json)
        printf("{\"dismissed\":%s}\n", r.number != 0 ? "true" : "false");
    else if (r.number != 0)
        puts("dismissed");
    if (r.number == 0)
        status = cli_fail(CLI_REFUSED, "no matching instance is gone and has an alert; see `rollcall alerts`");
    reply_fini(&r);
    return status;
}

int cli_cmd_alerts(struct cli *cli, struct args *a)
{
    int status = cli_check_operands(cli, a, 0, 3);
    if (status != CLI_OK)
        return status;
    bool is_dismissal = a->n_operands > 0 && strcmp(a->operands[0], "dismiss") == 0;
    if (!is_dismissal && a->n_operands > 1)
        return cli_usage(cli, "expected a service, or dismiss");
    if (is_dismissal && a->n_operands == 1)
        return cli_usage(cli, "expected the service whose alerts to dismiss, or '*' for all");

    int at = is_dismissal ? 1 : 0;
    const char *service = "*";
    if (a->n_operands > at) {
        status = service_operand_shorten(cli, a->operands[at]);
        if (status != CLI_OK)
            return status;
        service = a->operands[at];
    }

    if (is_dismissal)
        return dismiss_alerts(cli, service, a->n_operands == 3 ? a->operands[2] : "*");
    return cli_print_list(cli, (const char *const[]){"ALERTS", "LIST", service}, 3, "no active alerts", write_table);
}
