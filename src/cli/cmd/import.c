/* rollcall import: registers the instances in a service file.
 *
 * It does not renew leases, because that would keep dead instances registered. */

#include "base/buf.h"
#include "base/duration.h"
#include "cli/cmd/table.h"
#include "cli/input/endpoint.h"
#include "cli/json.h"
#include "cli/register/loopback_check.h"
#include "cli/import/registrar.h"
#include "cli/register/registration.h"

/* Stands for this host's address in a dry run, which needs no server. No real instance has it (RFC 5737). */
#define DRY_RUN_ADDRESS "192.0.2.255"

enum { KEY_DRY_RUN = 1, KEY_TTL, KEY_ADDRESS };

const struct arg_row import_options[] = {
    {KEY_DRY_RUN, 'n', "dry-run", NULL, "validate the file without registering anything"},
    {KEY_TTL, 0, "ttl", "DURATION", "override the lease duration of all instances; 0 makes them permanent"},
    {KEY_ADDRESS, 'a', "address", "ADDRESS", "address for instances that have none in the file (default: this host's)"},
    {0, 0, NULL, NULL, NULL},
};

static void write_result(const struct registrar *r, bool is_dry_run, struct buf *out)
{
    size_t n = is_dry_run ? r->file.n : r->n_registered;
    size_t n_overrides = is_dry_run ? r->file.n_overrides : r->n_overrides_set;

    if (r->cli->is_json) {
        struct json j = json_line(out);
        json_text(&j, "event", is_dry_run ? "checked" : "imported");
        json_text(&j, "file", r->label);
        json_int(&j, "instances", (int64_t)n);
        json_int(&j, "leased", (int64_t)r->n_leased);
        if (r->file.n_overrides > 0)
            json_int(&j, "overrides", (int64_t)n_overrides);
        json_int(&j, "refused", (int64_t)(r->n_refused + r->n_invalid + r->n_undrained));
        json_line_end(&j);
        return;
    }

    const char *plural = n == 1 ? "" : "s";
    if (is_dry_run)
        buf_printf(out, "the file is valid: %zu instance%s\n", n, plural);
    else
        buf_printf(out, "registered %zu instance%s\n", n, plural);
    if (r->file.n_overrides > 0)
        buf_printf(out, "%s %zu override%s\n", is_dry_run ? "would set" : "set", n_overrides,
                   n_overrides == 1 ? "" : "s");
    if (r->n_leased > 0)
        buf_printf(
            out,
            "%zu of these instances will expire unless their leases are renewed; use --ttl 0 to make them permanent\n",
            r->n_leased);
}

/* Prints the summary. Returns CLI_REFUSED if the server rejected anything or the output fails, and otherwise CLI_OK. */
static int print_result(const struct registrar *r, bool is_dry_run)
{
    struct buf out = {0};
    write_result(r, is_dry_run, &out);
    int status = cli_print(&out);
    int refused = registrar_end(r);
    return refused != CLI_OK ? refused : status;
}

/* Warns of the first check that probes the server's host instead of its instance. */
static void comment_on_checks(const struct service_file *file, const struct client *c)
{
    char address[ADDRESS_TEXT_MAX];
    for (size_t i = 0; i < file->n; i++) {
        const struct service_file_item *item = &file->items[i];
        for (size_t k = 0; k < item->spec->n_checks; k++)
            if (loopback_check_warn(c, item->service, spec_address(item->spec, address), &item->spec->more->checks[k]))
                return;
    }
}

/* Connects, registers the contents of the loaded file, and prints the summary, even if the run broke off. Returns the
 * exit status. */
static int import_file(struct registrar *r)
{
    struct client c;
    int status = cli_open(r->cli, &c);
    if (status != CLI_OK)
        return status;
    comment_on_checks(&r->file, &c);
    status = registrar_run(r, &c);
    client_close(&c);
    int print_status = print_result(r, false);
    return status != CLI_OK ? status : print_status;
}

int cli_cmd_import(struct cli *cli, struct args *a)
{
    struct registrar r = {.cli = cli, .may_use_own_address = true};
    const char *address = NULL;
    struct endpoint_operand endpoint;
    bool is_dry_run = false;
    uint64_t ms;
    const struct arg_row *row;

    while ((row = cli_next_option(cli, a)) != NULL) {
        if (row->key == KEY_DRY_RUN)
            is_dry_run = true;
        else if (row->key == KEY_ADDRESS)
            address = endpoint_parse(a->value, &endpoint) ? endpoint.address : a->value;
        else if (duration_parse(registration_ttl(a->value), &ms) == 0)
            r.ttl = registration_ttl(a->value);
        else
            return cli_usage(cli, "invalid --ttl \"%s\": expected a duration such as 30s or 5m, or 0 for permanent",
                             a->value);
    }

    if (cli_check_operands(cli, a, 1, 1) != CLI_OK)
        return CLI_USAGE;
    if (is_dry_run && address == NULL)
        address = DRY_RUN_ADDRESS;

    int status = registrar_read(&r, a->operands[0], address);
    if (status == CLI_OK && is_dry_run)
        status = print_result(&r, true);
    else if (status == CLI_OK)
        status = import_file(&r);
    registrar_fini(&r);
    return status;
}
