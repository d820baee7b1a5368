/* `rollcall internal` does for the scripts in src/setup what bash and a base system cannot. They come in one package
 * with this program, so the command is no interface, and the help does not list it. It reads no settings.
 *
 *     dns ADDRESS PORT NAME TYPE   prints "ede CODE" and the answer section of the response; TXT is of class CH
 *     tcp ADDRESS PORT             succeeds if the port accepts a connection
 *     command WORD NAME...         prints the command that the user may have meant, if any
 *     option WORD NAME...          the same for a long option; the names have no dashes */
#include <stdbool.h> /* Otherwise ldns defines bool as signed char, also for the headers below. */

#include <ldns/ldns.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "cli/cmd/table.h"
#include "cli/doctor/dns_query.h"
#include "cli/input/suggest.h"
#include "client/cmdline/synonyms.h"
#include "platform/net/dial_blocking.h"

#define DNS_TIMEOUT_MS 1000
#define TCP_TIMEOUT_MS 2000

static int print_response(const char *address, const char *port, const char *name, const char *type)
{
    struct dns_query q = {.address = address, .port = port, .name = name, .timeout_ms = DNS_TIMEOUT_MS};
    struct dns_response r;
    q.type = (uint16_t)ldns_get_rr_type_by_name(type);
    q.class = q.type == LDNS_RR_TYPE_TXT ? LDNS_RR_CLASS_CH : LDNS_RR_CLASS_IN;
    if (dns_query(&q, &r, NULL) != 0)
        return CLI_UNREACHABLE;

    printf("ede %d\n", r.ede);
    ldns_rr_list_print(stdout, ldns_pkt_answer(r.packet));
    dns_response_fini(&r);
    return CLI_OK;
}

static int print_command(const char *word, char *const *names, size_t n)
{
    const char *suggestion = suggest_among(word, names, n);
    if (suggestion != NULL)
        puts(suggestion);
    return CLI_OK;
}

static int print_option(const char *word, char *const *names, size_t n)
{
    struct arg_row *rows = xcalloc(n + 1, sizeof(*rows));
    for (size_t i = 0; i < n; i++)
        rows[i] = (struct arg_row){.key = 1, .name = names[i]};
    const char *suggestion = suggest_option(word + strspn(word, "-"), rows);
    free(rows);

    /* It may be one of the global options, which the scripts lack. */
    for (size_t i = 0; i < n; i++)
        if (suggestion == names[i])
            puts(suggestion);
    return CLI_OK;
}

int cli_cmd_internal(int argc, char **argv)
{
    if (argc == 5 && strcmp(argv[0], "dns") == 0)
        return print_response(argv[1], argv[2], argv[3], argv[4]);
    if (argc == 3 && strcmp(argv[0], "tcp") == 0)
        return dial_is_open(argv[1], argv[2], TCP_TIMEOUT_MS) ? CLI_OK : CLI_UNREACHABLE;
    if (argc >= 2 && strcmp(argv[0], "command") == 0)
        return print_command(argv[1], argv + 2, (size_t)argc - 2);
    if (argc >= 2 && strcmp(argv[0], "option") == 0)
        return print_option(argv[1], argv + 2, (size_t)argc - 2);
    return cli_fail(CLI_USAGE, "internal is only for rollcall's own scripts; run `rollcall help` to list the commands");
}
