/* rollcall hosts: lists the hosts that run an agent, with what each reports on itself. */
#include "config.h" /* _GNU_SOURCE */

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "cli/cmd/table.h"
#include "cli/list/dotted.h"
#include "client/cmdline/screen.h"
#include "model/spec/spec.h"

static int by_name_and_address(const void *a, const void *b)
{
    int order = strverscmp(reply_field_text(a, "name", ""), reply_field_text(b, "name", ""));
    return order != 0 ? order : strverscmp(reply_field_text(a, "address", ""), reply_field_text(b, "address", ""));
}

static void write_row(struct screen_table *t, const struct reply *host)
{
    struct buf problems = {0};
    const char *fault = reply_field_text(host, "resolver_fault", NULL);
    const char *holder = reply_field_text(host, "name_holder", NULL);
    int64_t silent_since_us = reply_field_number(host, "silent_since_us", 0);
    if (silent_since_us != 0) {
        buf_puts(&problems, "silent since ");
        screen_time(&problems, silent_since_us, true);
    }
    if (holder != NULL)
        buf_printf(buf_separate(&problems, "; "), "%s has the same name", holder);
    if (fault != NULL)
        buf_puts(buf_separate(&problems, "; "), fault);
    size_t n_skipped = reply_field_list(host, "skipped")->n;
    if (reply_field_is_true(host, "invalid_file"))
        buf_puts(buf_separate(&problems, "; "), n_skipped > 0 ? "a file or a label is invalid" : "a file is invalid");
    if (n_skipped > 0)
        buf_puts(buf_separate(&problems, "; "), n_skipped == 1 ? "a container is skipped" : "containers are skipped");

    screen_cell(t, reply_field_text(host, "name", "?"));
    screen_cell(t, reply_field_text(host, "address", "?"));
    screen_cell(t, reply_field_text(host, "version", "unknown"));
    screen_cell(t, reply_field_text(host, "resolver", "unknown"));
    screen_cell(t, buf_cstr(&problems));
    buf_fini(&problems);
}

static void write_skipped(const struct reply *hosts, size_t n, struct buf *out)
{
    static const char *const headers[] = {"HOST", "SKIPPED CONTAINER", "SERVICE", "REASON", NULL};
    struct screen_table t;
    bool has_begun = false;
    for (size_t i = 0; i < n; i++) {
        const struct reply *skipped = reply_field_list(&hosts[i], "skipped");
        for (size_t k = 0; k < skipped->n; k++) {
            if (!has_begun)
                screen_table_begin(&t, headers, screen_has_color());
            has_begun = true;
            screen_cell(&t, reply_field_text(&hosts[i], "name", "?"));
            screen_cell(&t, reply_field_text(&skipped->items[k], "container", "?"));
            screen_cell(&t, reply_field_text(&skipped->items[k], "service", "-"));
            screen_cell(&t, reply_field_text(&skipped->items[k], "reason", "?"));
        }
    }
    if (has_begun) {
        buf_putc(out, '\n');
        screen_table_end(&t, out);
    }
}

static void write_table(const struct reply *hosts, struct buf *out)
{
    static const char *const headers[] = {"NAME", "ADDRESS", "VERSION", "RESOLVER", "PROBLEM", NULL};
    struct screen_table t;
    struct reply *sorted = xcalloc(hosts->n, sizeof(*sorted));
    memcpy(sorted, hosts->items, hosts->n * sizeof(*sorted));
    qsort(sorted, hosts->n, sizeof(*sorted), by_name_and_address);
    screen_table_begin(&t, headers, screen_has_color());
    for (size_t i = 0; i < hosts->n; i++)
        write_row(&t, &sorted[i]);
    screen_table_end(&t, out);
    write_skipped(sorted, hosts->n, out);
    free(sorted);
}

static void add_dotted(void *out, const char *service, const struct reply *instance)
{
    char reason[ERR_TEXT_MAX];
    screen_text(out, reply_field_text(instance, "source", "?"));
    buf_puts(out, ": ");
    screen_text(out, service_name_explain_dot(service, reason));
    buf_putc(out, '\n');
}

/* The hosts' reports lack these instances, because they are registered. */
static int print_dotted(const struct cli *cli)
{
    struct packed_list services = {0};
    struct pager list;
    cli_list_service(cli, NULL, false, &list);
    packed_add_all(&services, &list);
    connection_finish(cli, &list);

    struct buf out = {0};
    buf_putc(&out, '\n');
    dotted_each(cli, &services, add_dotted, &out);
    packed_fini(&services);
    if (out.len == 1)
        buf_reset(&out);
    return cli_print(&out);
}

int cli_cmd_hosts(struct cli *cli, struct args *a)
{
    int status = cli_check_operands(cli, a, 0, 0);
    if (status != CLI_OK)
        return status;

    struct reply hello;
    connections_keep(cli);
    cli_fetch_optional(cli, "HELLO", NULL, &hello);
    bool is_narrow = reply_field(&hello, "reads_all") != NULL;
    reply_fini(&hello);

    const char *if_empty = is_narrow ? "no agent uses this token" : "no host runs an agent";
    status = cli_print_list(cli, (const char *const[]){"HOSTS"}, 1, if_empty, write_table);
    if (status == CLI_OK && !cli->is_json)
        status = print_dotted(cli);
    if (status == CLI_OK && is_narrow)
        cli_fail(CLI_OK, "this token may not see the hosts of other tokens, which needs the right read=*");
    return status;
}
