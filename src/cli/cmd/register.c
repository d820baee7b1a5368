/* rollcall register: registers an instance. With --keep, renews its lease until a signal stops the command. */
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/text/number.h"
#include "cli/cmd/table.h"
#include "cli/register/keepalive.h"
#include "client/signals.h"

enum { KEY_KEEP = REGISTRATION_KEYS };

const struct arg_row register_options[] = {
    {KEY_KEEP, 'k', "keep", NULL, "keep renewing the lease until SIGTERM or SIGINT, then deregister"},
    REGISTRATION_ROWS,
};

/* Registers and renews until a stop signal or a permanent error, and then deregisters. Returns the status of that
 * error, or else that of the deregistration. `own` is NULL if the address was given. */
static int keep_registered(struct cli *cli, struct registration *r, struct own_address *own)
{
    struct keepalive k;
    int status;
    cli->client.interrupt_fd = signals_block();
    registration_add_renew_timeout(r);
    keepalive_init(&k, cli, r, stdout);
    k.own_address = own;
    for (;;) {
        status = keepalive_step(&k);
        if (status != CLI_OK)
            break;
        int signo = signals_wait(lease_client_next_ms(&k.client));
        if (signals_is_stop(signo))
            break;
    }
    int end_status = keepalive_end(&k, false);
    return status != CLI_OK ? status : end_status;
}

/* Warns of a check that probes the wrong host. Only a connection tells where the server is. */
static void comment_on_checks(const struct cli *cli, const struct registration *r)
{
    struct client c;
    struct err ignored;
    if (!registration_has_loopback_check(r))
        return;
    client_init(&c, &cli->client);
    if (client_open(&c, &ignored) == 0)
        registration_comment_on_checks(r, &c);
    client_close(&c);
}

/* Sends one REGISTER, and prints the instance ID and the lease. Returns the exit status. */
static int register_once(struct cli *cli, const struct registration *r)
{
    const char *argv[REGISTRATION_ARGC_MAX];
    struct reply reply;
    struct buf out = {0};
    cli->retries = true;
    int status = cli_request(cli, argv, registration_argv(r, r->holder, argv), REPLY_LIST, &reply);
    if (status == CLI_OK)
        status = cli_expect(&reply, REPLY_LIST, 3);
    if (status != CLI_OK)
        return status;
    registration_comment_on_name(r, cli->is_json);
    comment_on_checks(cli, r);
    registration_describe(r, &reply, cli->is_json, REGISTERED_ONCE, &out);
    status = cli_print(&out);
    reply_fini(&reply);
    return status;
}

/* Registers at this host's default address, which --keep then follows. Returns the exit status. */
static int register_own_address(struct cli *cli, struct registration r, bool should_keep)
{
    struct own_address own = {.followed_port = (uint16_t)number_or(r.port, UINT16_MAX, 0), .is_udp = r.is_udp};
    struct err e = {.code = 0};
    r.address = own.text;
    r.default_id = own.id;
    if (should_keep)
        return keep_registered(cli, &r, &own);
    if (own_address_find(&own, &cli->client, &e) != 0)
        return cli_fail_err(&e);
    return register_once(cli, &r);
}

/* In the order of the command line. */
enum operand_kind { OPERAND_SERVICE, OPERAND_ADDRESS, OPERAND_PORT, N_OPERAND_KINDS };

/* Host names other than localhost cannot be told from a service. */
static enum operand_kind guess_kind(const char *operand)
{
    if (endpoint_is_port(operand))
        return OPERAND_PORT;
    if (address_is_ip(operand) || host_is_loopback(operand) || strchr(operand, ':') != NULL)
        return OPERAND_ADDRESS;
    return OPERAND_SERVICE;
}

/* Refuses operands that are evidently in the wrong order, and shows the right one. The server would accept an IPv4
 * address as a service, and the service as a host name. Returns CLI_OK or CLI_USAGE. */
static int check_order(const struct cli *cli, const struct args *a)
{
    const char *by_kind[N_OPERAND_KINDS] = {NULL};
    bool is_ambiguous = false, is_ordered = true;
    for (int i = 0; i < a->n_operands; i++) {
        enum operand_kind kind = guess_kind(a->operands[i]);
        if (by_kind[kind] != NULL)
            is_ambiguous = true;
        if (i > 0 && kind < guess_kind(a->operands[i - 1]))
            is_ordered = false;
        by_kind[kind] = a->operands[i];
    }
    if (is_ordered || is_ambiguous || by_kind[OPERAND_SERVICE] == NULL)
        return CLI_OK;

    struct buf ordered = {0};
    for (size_t kind = 0; kind < N_OPERAND_KINDS; kind++)
        if (by_kind[kind] != NULL)
            buf_printf(&ordered, " %s", by_kind[kind]);
    int status = cli_usage(cli, "wrong order of arguments; write `rollcall register%s`", buf_cstr(&ordered));
    buf_fini(&ordered);
    return status;
}

int cli_cmd_register(struct cli *cli, struct args *a)
{
    struct registration r = {.n_options = 0};
    bool should_keep = false;
    const struct arg_row *row;
    while ((row = cli_next_option(cli, a)) != NULL) {
        if (row->key == KEY_KEEP) {
            should_keep = true;
            continue;
        }
        if (registration_option(cli, &r, row, a->value) != CLI_OK)
            return CLI_USAGE;
    }

    if (a->n_operands == 1 && fnmatch("*.json", a->operands[0], 0) == 0)
        return cli_usage(cli, "for a service file, run `rollcall import %s`", a->operands[0]);
    if (cli_check_operands(cli, a, 2, 3) != CLI_OK || check_order(cli, a) != CLI_OK)
        return CLI_USAGE;

    const char *address = a->n_operands == 3 ? a->operands[1] : NULL;
    if (registration_set_endpoint(cli, &r, address, a->operands[a->n_operands - 1]) != CLI_OK)
        return CLI_USAGE;
    registration_set_service(&r, a->operands[0]);
    if (registration_has_address_as_service(&r)) {
        if (r.address == NULL)
            return cli_usage(cli, "missing service name before the address %s", r.service);
        return cli_usage(cli, "wrong order of arguments; write `rollcall register %s %s %s%s`", r.address, r.service,
                         r.port, r.is_udp ? "/udp" : "");
    }

    if (r.address == NULL)
        return register_own_address(cli, r, should_keep);
    if (should_keep)
        return keep_registered(cli, &r, NULL);
    return register_once(cli, &r);
}
