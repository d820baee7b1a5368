/* rollcall doctor: diagnoses why programs cannot resolve a service name, and suggests fixes. The checks run in table
 * order, because each may use the results of earlier ones. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/array.h"
#include "cli/cmd/table.h"
#include "cli/doctor/doctor.h"
#include "cli/doctor/snippet.h"
#include "dns/name.h"

enum { KEY_DNS = 1, KEY_DOMAIN, KEY_ROOT, KEY_SNIPPET };

const struct arg_row doctor_options[] = {
    {KEY_DNS, 0, "dns", "ADDRESS", "DNS address of the server; skips the checks that use the registration port"},
    {KEY_DOMAIN, 0, "domain", "NAME", "service domain to check (default: the server's domain, or service.local)"},
    {KEY_ROOT, 0, "root", "DIR", "read the system files under DIR, such as a container's root directory"},
    {KEY_SNIPPET, 0, "snippet", "PROGRAM", "print the configuration that makes PROGRAM query rollcalld, and exit"},
    {0, 0, NULL, NULL, NULL},
};

static const struct {
    const char *name;
    void (*run)(struct doctor *d);
    bool needs_server; /* skip the check if the server's DNS address is unknown */
} checks[] = {
    {"cluster", doctor_cluster, false},
    {"server", doctor_server, false},
    {"etcd", doctor_etcd, false},
    {"files", doctor_files, false},
    {"certificate", doctor_certificates, false},
    {"access", doctor_access, false},
    {"backup", doctor_backup, false},
    {"consul", doctor_consul, false},
    {"dns", doctor_dns, true},
    {"alias", doctor_alias, true},
    {"nsswitch", doctor_nsswitch, false},
    {"hosts", doctor_hosts, false},
    {"resolver", doctor_local_resolver, false},
    {"resolv.conf", doctor_resolv, true},
    {"nscd", doctor_nscd, false},
    {"forwarding", doctor_forwarding, true},
    {"search", doctor_search, true},
    {"containers", doctor_containers, true},
    {"lookup", doctor_lookup, true},
    {"ports", doctor_ports, true},
    {"balance", doctor_balance, true},
    {"virtual", doctor_virtual, false},
    {"address", doctor_address, false},
    {"agents", doctor_agents, false},
    {"services", doctor_services, false},
};

/* On a terminal, shows the name of the running check until its first finding overwrites it. */
static void show_running(const char *name)
{
    if (isatty(STDERR_FILENO) == 1)
        fprintf(stderr, "\x1b[K%s\r", name);
}

static void read_resolv_conf(struct doctor *d)
{
    char text[DOCTOR_FILE_MAX];
    doctor_read(d, "/etc/resolv.conf", text);
    resolv_conf_read(text, &d->resolv);
}

/* Runs the checks in order, which print their findings. Skips those that need the server while its DNS address is
 * unknown. Returns CLI_REFUSED if a check found an error or the output failed; warnings alone give CLI_OK. */
static int run_checks(struct doctor *d)
{
    read_resolv_conf(d);
    if (d->cli->is_json)
        puts("[");
    for (size_t i = 0; i < ARRAY_LEN(checks); i++) {
        if (checks[i].needs_server && d->address[0] == '\0')
            continue;
        d->check = checks[i].name;
        show_running(d->check);
        checks[i].run(d);
    }
    show_running("");
    if (d->cli->is_json)
        puts("\n]");
    if (d->has_output_failed)
        return cli_fail(CLI_REFUSED, "cannot write the output");
    return d->worst == DOCTOR_ERROR ? CLI_REFUSED : CLI_OK;
}

/* Checks the prerequisites of the snippets that make rollcalld the host's only name server. Prints an error and returns
 * CLI_REFUSED unless rollcalld listens on port 53. Otherwise reads resolv.conf. */
static int prepare_resolv_conf(struct doctor *d)
{
    if (strcmp(d->port, "53") != 0) {
        doctor_advise_listen(d, d->address);
        return cli_fail(CLI_REFUSED,
                        "resolv.conf cannot specify a port, and rollcalld listens on port %s; first configure it to "
                        "also listen on port 53:\n"
                        "%s",
                        d->port, buf_cstr(&d->advice));
    }
    read_resolv_conf(d);
    return CLI_OK;
}

/* Returns CLI_OK if the snippet exists. Otherwise prints a usage error that lists all names, and returns CLI_USAGE. */
static int check_snippet_name(const struct cli *cli, const char *name)
{
    struct buf text = {0};
    int status = CLI_OK;
    if (!snippet_find(name, &text)) {
        snippet_names(&text);
        status = cli_usage(cli, "unknown snippet \"%s\": expected one of %s", name, buf_cstr(&text));
    }
    buf_fini(&text);
    return status;
}

/* Implements --snippet: finds the server's domain and DNS addresses, and prints the named resolver configuration with
 * them filled in. Returns the exit status. */
static int print_snippet(struct doctor *d, const char *name)
{
    struct err e = {.code = 0};
    int status = check_snippet_name(d->cli, name);
    if (status != CLI_OK)
        return status;
    if (doctor_find_server(d, &e) != 0)
        return cli_fail_err(&e);
    if (d->address[0] == '\0')
        return cli_fail(CLI_REFUSED,
                        "rollcalld listens for DNS only on loopback addresses; add another to [dns] listen");
    bool is_sole_server = strcmp(name, "resolv") == 0 || strcmp(name, "networkmanager") == 0;
    if (is_sole_server) {
        status = prepare_resolv_conf(d);
        if (status != CLI_OK)
            return status;
    }
    doctor_advise(d, name);
    return cli_print(&d->advice);
}

/* Validates a domain name and copies it to `out` without the optional trailing dot. */
static int parse_name(const struct cli *cli, const char *text, char out[DOCTOR_NAME_MAX])
{
    struct dns_name name;
    struct err e = {.code = 0};
    size_t len = strlen(text);
    if (dns_name_parse(text, &name, &e) != 0)
        return cli_usage(cli, "%s", e.text);
    if (name.len == 1 || len >= DOCTOR_NAME_MAX)
        return cli_usage(cli, "invalid name \"%s\": expected a name such as web or web.service.local", text);
    if (text[len - 1] == '.')
        len--;
    snprintf(out, DOCTOR_NAME_MAX, "%.*s", (int)len, text);
    return CLI_OK;
}

/* Applies one option; the default case is --dns. Returns CLI_OK, or CLI_USAGE after printing an error. */
static int read_option(struct doctor *d, int key, const char *value, const char **snippet)
{
    switch (key) {
    case KEY_ROOT:
        d->root = value;
        return CLI_OK;
    case KEY_SNIPPET:
        *snippet = value;
        return CLI_OK;
    case KEY_DOMAIN:
        return parse_name(d->cli, value, d->domain);
    default:
        if (!doctor_split_address(value, d->address, d->port))
            return cli_usage(d->cli, "invalid --dns \"%s\": expected an IP address with an optional port", value);
        return CLI_OK;
    }
}

/* Parses the options and the optional NAME operand, which is copied to `requested`. */
static int read_command_line(struct doctor *d, struct cli *cli, struct args *a, char requested[DOCTOR_NAME_MAX],
                             const char **snippet)
{
    const struct arg_row *row;
    while ((row = cli_next_option(cli, a)) != NULL)
        if (read_option(d, row->key, a->value, snippet) != CLI_OK)
            return CLI_USAGE;
    if (cli_check_operands(cli, a, 0, 1) != CLI_OK)
        return CLI_USAGE;
    if (d->root[0] != '\0' && access(d->root, X_OK) != 0)
        return cli_usage(cli, "cannot access --root %s: %s", d->root, strerror(errno));
    if (a->n_operands == 0)
        return CLI_OK;
    d->requested_name = requested;
    return parse_name(cli, a->operands[0], requested);
}

int cli_cmd_doctor(struct cli *cli, struct args *a)
{
    struct doctor d = {.cli = cli, .root = ""};
    const char *snippet = NULL;
    char requested[DOCTOR_NAME_MAX];
    int status = read_command_line(&d, cli, a, requested, &snippet);
    if (status != CLI_OK)
        return status;
    if (snippet != NULL)
        status = print_snippet(&d, snippet);
    else
        status = run_checks(&d);
    buf_fini(&d.info);
    buf_fini(&d.advice);
    return status;
}
