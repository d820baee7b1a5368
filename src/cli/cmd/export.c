/* rollcall export: parses the command line, then writes the file once or, with --watch, after every change. */
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/duration.h"
#include "base/minmax.h"
#include "base/text/nearest.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "cli/cmd/table.h"
#include "cli/export/export.h"
#include "cli/input/service.h"
#include "client/signals.h"

#define DOMAIN_MAX          120 /* the same limit as in rollcalld */
#define LABEL_LEN_MAX       63
#define DEFAULT_DOMAIN      "service.local"
#define DEFAULT_TTL_S       5
#define DEFAULT_INTERVAL_MS 1000
#define LOAD_INTERVAL_MS    50
#define INTERVAL_MAX_MS     3600000

enum {
    KEY_FORMAT = 1,
    KEY_OUTPUT,
    KEY_ALL,
    KEY_TAG,
    KEY_PORT,
    KEY_DOMAIN,
    KEY_NS,
    KEY_ZONE_TTL,
    KEY_MINIMUM,
    KEY_WATCH,
    KEY_LOAD,
    KEY_INTERVAL
};

const struct arg_row export_options[] = {
    {KEY_FORMAT, 'f', "format", "FORMAT", FORMAT_NAMES " (default: services)"},
    {KEY_OUTPUT, 'o', "output", "FILE", "replace FILE atomically instead of writing to standard output"},
    {KEY_ALL, 0, "all", NULL, "include unhealthy and draining instances (marked disabled for haproxy, down for nginx)"},
    {KEY_TAG, 0, "tag", "TAG", "export only instances with this tag"},
    {KEY_PORT, 0, "port", "NAME", "use this named port instead of the main port, and omit instances without it"},
    {KEY_DOMAIN, 0, "domain", "NAME", "domain for the hosts and zone formats (default: " DEFAULT_DOMAIN ")"},
    {KEY_NS, 0, "ns", "NAME",
     "name server for the zone format; repeatable (default: those in the server's zone file, or localhost)"},
    {KEY_ZONE_TTL, 0, "zone-ttl", "DURATION", "record TTL for the zone format (default: 5s)"},
    {KEY_MINIMUM, 0, "min-instances", "[SERVICE=]N",
     "write nothing if fewer than N instances are served, in total or for SERVICE; repeatable (default: "
     "0, or 1 with --watch)"},
    {KEY_WATCH, 'w', "watch", NULL, "keep running and update the file when the registry changes"},
    {KEY_LOAD, 0, "load", NULL, "with --format nftables and --watch, also keep the rules loaded in this host's kernel"},
    {KEY_INTERVAL, 0, "interval", "DURATION",
     "minimum time between updates with --watch (default: 1s, or 50ms with --load)"},
    {0, 0, NULL, NULL, NULL},
};

/* ── option values ── */

/* Sets x->format. For an unknown name, prints a usage error with any similar name, and returns CLI_USAGE. */
static int read_format(struct export *x, const char *value)
{
    struct nearest near;
    x->format = format_find(value);
    if (x->format != NULL)
        return CLI_OK;
    nearest_init(&near, value);
    for (size_t i = 0; format_table[i] != NULL; i++)
        nearest_offer(&near, format_table[i]->name);
    if (nearest_best(&near) != NULL)
        return cli_usage(x->cli, "unknown --format \"%s\"; did you mean %s?", value, nearest_best(&near));
    return cli_usage(x->cli, "unknown --format \"%s\": expected " FORMAT_NAMES, value);
}

/* Accepts only letters, digits, '-' and '_' in labels, because the name is written to the file without escaping. */
static bool is_plain_domain(const char *name)
{
    if (strlen(name) > DOMAIN_MAX)
        return false;
    for (;;) {
        size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_");
        if (len == 0 || len > LABEL_LEN_MAX)
            return false;
        if (name[len] != '.')
            return name[len] == '\0';
        name += len + 1;
    }
}

/* Removes the optional trailing dot of a domain name in place, and points *out to the name. Prints an error and returns
 * CLI_USAGE if it is invalid. */
static int read_name(const struct export *x, const char *option, char *value, const char **out)
{
    size_t len = strlen(value);
    if (len > 1 && value[len - 1] == '.')
        value[len - 1] = '\0';
    if (!is_plain_domain(value))
        return cli_usage(x->cli, "invalid --%s \"%s\": expected a domain name of at most %d bytes", option, value,
                         DOMAIN_MAX);
    *out = value;
    return CLI_OK;
}

static int read_duration(const struct export *x, const char *option, const char *value, uint64_t max_ms, uint64_t *ms)
{
    int rc = duration_parse(value, ms);
    if (rc == 0 && *ms > 0 && *ms <= max_ms)
        return CLI_OK;
    return cli_usage(x->cli, "invalid --%s \"%s\": expected a duration such as 500ms or 5s", option, value);
}

/* Adds the --min-instances requirement "N" or "SERVICE=N", which is split in place. Prints an error and returns
 * CLI_USAGE if it is invalid or there are too many. */
static int read_minimum(struct export *x, char *value)
{
    char *equals = strchr(value, '=');
    const char *digits = equals != NULL ? equals + 1 : value;
    char *service = NULL;
    uint64_t n;
    if (!number_parse(digits, 0, UINT32_MAX, &n))
        return cli_usage(x->cli, "invalid --min-instances \"%s\": expected a number or SERVICE=number", value);
    if (x->n_minimums == EXPORT_MINIMUMS_MAX)
        return cli_usage(x->cli, "--min-instances cannot be given more than %d times", EXPORT_MINIMUMS_MAX);
    if (equals != NULL) {
        *equals = '\0';
        service = value;
    }
    x->minimums[x->n_minimums++] = (struct export_minimum){service, (size_t)n};
    return CLI_OK;
}

/* Applies one option to `x`; the default case is --interval. Returns CLI_OK, or CLI_USAGE after printing an error. */
static int read_option(struct export *x, const struct arg_row *row, char *value)
{
    uint64_t ms = 0;
    int status = CLI_OK;
    switch (row->key) {
    case KEY_FORMAT:
        return read_format(x, value);
    case KEY_OUTPUT:
        if (value[0] == '\0')
            return cli_usage(x->cli, "--output requires a value: FILE");
        x->path = strcmp(value, "-") == 0 ? NULL : value;
        return CLI_OK;
    case KEY_ALL:
        x->options.is_all = true;
        return CLI_OK;
    case KEY_TAG:
        if (strlen(value) > TAG_MAX)
            return cli_usage(x->cli, "invalid --tag: the maximum length is %d bytes", TAG_MAX);
        x->tag = value;
        return CLI_OK;
    case KEY_PORT:
        x->options.port = value;
        return CLI_OK;
    case KEY_DOMAIN:
        return read_name(x, row->name, value, &x->options.domain);
    case KEY_NS:
        if (x->options.n_ns == FORMAT_NS_MAX)
            return cli_usage(x->cli, "--ns cannot be given more than %d times", FORMAT_NS_MAX);
        return read_name(x, row->name, value, &x->options.ns[x->options.n_ns++]);
    case KEY_ZONE_TTL:
        status = read_duration(x, row->name, value, (uint64_t)INT32_MAX * 1000, &ms);
        x->options.ttl_s = (uint32_t)MAX(ms / 1000, 1);
        return status;
    case KEY_MINIMUM:
        return read_minimum(x, value);
    case KEY_WATCH:
        x->is_watch = true;
        return CLI_OK;
    case KEY_LOAD:
        x->is_loaded = true;
        return CLI_OK;
    default:
        status = read_duration(x, row->name, value, INTERVAL_MAX_MS, &ms);
        x->interval_ms = (uint32_t)ms;
        return status;
    }
}

/* ── command ── */

/* Replaces a DNS name in `text` with its service, and validates that. Prints any error and returns an exit status. */
static int read_service(struct export *x, char *text)
{
    struct err e = {.code = 0};
    int status = service_operand_shorten(x->cli, text);
    if (status == CLI_OK && stored_service_name_check(text, &e) != 0)
        return cli_usage(x->cli, "%s", e.text);
    return status;
}

/* Reads the services of --min-instances, which has to wait until the options have selected the server. */
static int read_minimum_services(struct export *x)
{
    int status = CLI_OK;
    for (size_t i = 0; i < x->n_minimums && status == CLI_OK; i++)
        if (x->minimums[i].service != NULL)
            status = read_service(x, x->minimums[i].service);
    return status;
}

/* Parses the operands: service names, then the optional command after `--`. The caller frees x->command. Prints any
 * error and returns an exit status. */
static int read_operands(struct export *x, struct args *a)
{
    size_t n = a->dashes >= 0 ? (size_t)a->dashes : (size_t)a->n_operands;
    for (size_t i = 0; i < n; i++) {
        int status = read_service(x, a->operands[i]);
        if (status != CLI_OK)
            return status;
    }
    x->names = (const char *const *)a->operands;
    x->n_names = n;
    x->options.is_unlisted = n == 0;
    if (a->dashes < 0)
        return CLI_OK;
    if ((size_t)a->n_operands == n)
        return cli_usage(x->cli, "missing command after --");
    x->command = xcalloc((size_t)a->n_operands - n + 1, sizeof(*x->command));
    memcpy(x->command, a->operands + n, ((size_t)a->n_operands - n) * sizeof(*x->command));
    return CLI_OK;
}

/* Rejects options that would have no effect. `seen` has the bit 1 << key set for each option on the command line. */
static int check_options(struct export *x, unsigned seen)
{
    static const struct {
        unsigned keys, takes;
        const char *names;
    } rows[] = {{1U << KEY_DOMAIN, FORMAT_TAKES_DOMAIN, "--domain"},
                {1U << KEY_NS | 1U << KEY_ZONE_TTL, FORMAT_TAKES_ZONE, "--ns and --zone-ttl"},
                {1U << KEY_PORT, FORMAT_TAKES_PORT, "--port"}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        if ((seen & rows[i].keys) != 0 && (x->format->takes & rows[i].takes) == 0)
            return cli_usage(x->cli, "%s cannot be used with --format %s", rows[i].names, x->format->name);

    bool is_selective = x->n_names > 0 || (seen & (1U << KEY_ALL | 1U << KEY_TAG | 1U << KEY_MINIMUM)) != 0;
    if (x->format == &format_nftables && is_selective)
        return cli_usage(x->cli, "services, --all, --tag and --min-instances cannot be used with --format nftables");
    bool can_load = x->format == &format_nftables && x->is_watch && x->command == NULL;
    if (x->is_loaded && !can_load)
        return cli_usage(x->cli, "--load requires --format nftables and --watch, and takes no command");

    if (x->is_watch && x->path == NULL)
        return cli_usage(x->cli, "--watch requires --output FILE");
    if ((seen & 1U << KEY_INTERVAL) != 0 && !x->is_watch)
        return cli_usage(x->cli, "--interval requires --watch");
    if (x->command != NULL && x->path == NULL)
        return cli_usage(x->cli, "a command after -- requires --output FILE, because it runs when that file changes");
    return CLI_OK;
}

/* Adds --min-instances 1 unless there is a minimum for all services together, so that a restarted, empty server does
 * not empty a file that other programs need. */
static void set_default_minimum(struct export *x)
{
    for (size_t i = 0; i < x->n_minimums; i++)
        if (x->minimums[i].service == NULL)
            return;
    if (x->n_minimums < EXPORT_MINIMUMS_MAX)
        x->minimums[x->n_minimums++] = (struct export_minimum){NULL, 1};
}

/* Connects, writes the export and, if the file changed, runs the user's command. Returns the exit status: that of an
 * error, CLI_TOO_FEW, or that of the command. */
static int export_once(struct export *x)
{
    struct client c;
    struct err e = {.code = 0};
    enum export_outcome outcome;
    int status = CLI_OK;

    if (x->path != NULL) /* block signals, which would otherwise leave a partial temporary file behind */
        x->cli->client.interrupt_fd = signals_block();
    client_init(&c, &x->cli->client);
    int rc = client_open(&c, &e);
    if (rc == 0 && x->virtuals != NULL)
        virtual_connected(x->virtuals, &c);
    if (rc == 0)
        rc = export_write(x, &c, &outcome, &e);
    client_close(&c);
    if (rc != 0)
        return cli_fail_err(&e);

    if (outcome == EXPORT_TOO_FEW)
        return CLI_TOO_FEW;
    if (outcome == EXPORT_WRITTEN)
        (void)export_command(x, &status);
    return status;
}

static int run_export(struct export *x)
{
    if (!x->is_watch)
        return export_once(x);
    if (x->virtuals == NULL)
        set_default_minimum(x);
    if (x->interval_ms == 0)
        x->interval_ms = x->is_loaded ? LOAD_INTERVAL_MS : DEFAULT_INTERVAL_MS;
    return export_follow(x);
}

int cli_cmd_export(struct cli *cli, struct args *a)
{
    struct export x = {
        .cli = cli, .format = &format_services, .options = {.domain = DEFAULT_DOMAIN, .ttl_s = DEFAULT_TTL_S}};
    struct virtual_table virtuals = {.n = 0};

    unsigned seen = 0;
    const struct arg_row *row;
    while ((row = cli_next_option(cli, a)) != NULL) {
        seen |= 1U << row->key;
        if (read_option(&x, row, a->value) != CLI_OK)
            return CLI_USAGE;
    }
    if (a->failed)
        return CLI_USAGE;

    if (x.format == &format_nftables)
        x.virtuals = &virtuals;
    int status = read_operands(&x, a);
    if (status == CLI_OK)
        status = read_minimum_services(&x);
    if (status == CLI_OK)
        status = check_options(&x, seen);
    if (status == CLI_OK)
        status = run_export(&x);

    virtual_table_fini(&virtuals);
    buf_fini(&x.last_warnings);
    free(x.command);
    return status;
}
