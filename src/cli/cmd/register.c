/* rollcall register: registers an instance. With --keep, renews its lease until a signal stops the command. */
#include <stdio.h>

#include "base/buf.h"
#include "cli/cmd/table.h"
#include "cli/json.h"
#include "cli/keepalive.h"
#include "cli/screen.h"
#include "cli/signals.h"

enum { KEY_KEEP = REGISTRATION_KEYS };

const struct arg_row register_options[] = {
    {KEY_KEEP, 'k', "keep", NULL, "keep renewing the lease until SIGTERM or SIGINT, then deregister"},
    REGISTRATION_ROWS,
};

static int keep(struct cli *cli, const struct registration *r)
{
    struct keeper k;
    int status = CLI_OK, number = 0;
    cli->client.hurry_fd = signals_block();
    keeper_init(&k, cli, r, stdout);
    while (number != SIGTERM && number != SIGINT && number != SIGHUP && number != SIGQUIT) {
        status = keeper_step(&k);
        if (status != CLI_OK)
            break;
        number = signals_wait(k.next_ms);
    }
    int end = keeper_end(&k);
    return status != CLI_OK ? status : end;
}

static int once(struct cli *cli, const struct registration *r)
{
    const char *words[CLIENT_WORDS_MAX + 4];
    struct reply reply;
    struct buf out;
    int status = cli_ask(cli, words, registration_words(r, words), REPLY_LIST, &reply);
    if (status == CLI_OK)
        status = cli_expect(&reply, REPLY_LIST, 3);
    if (status != CLI_OK)
        return status;
    const char *id = reply.items[0].type == REPLY_TEXT ? reply.items[0].text : "";
    buf_init(&out, 0);
    if (cli->is_json) {
        struct json j = json_line(&out);
        json_text(&j, "service", r->service);
        json_text(&j, "id", id);
        json_int(&j, "lease", reply.items[1].number);
        json_int(&j, "revision", reply.items[2].number);
        json_line_end(&j);
    } else {
        buf_puts(&out, "registered ");
        screen_text(&out, r->service);
        buf_putc(&out, ' ');
        screen_text(&out, id);
        buf_printf(&out, reply.items[1].number > 0 ? ", lease %llds\n" : ", permanent\n",
                   (long long)reply.items[1].number);
    }
    status = cli_print(&out);
    reply_fini(&reply);
    return status;
}

int verb_register(struct cli *cli, struct args *a)
{
    struct registration r = {.n_options = 0};
    bool is_kept = false, is_session = false;
    const struct arg_row *row;
    while ((row = cli_next(cli, a)) != NULL) {
        is_kept |= row->key == KEY_KEEP;
        is_session |= row->key == REGISTRATION_KEY(ATTRIBUTE_SESSION);
        if (row->key != KEY_KEEP && registration_option(cli, &r, row, a->value) != CLI_OK)
            return CLI_USAGE;
    }
    if (cli_words(cli, a, 3, 3) != CLI_OK)
        return CLI_USAGE;
    if (is_session && !is_kept)
        return cli_usage(cli, "--session requires --keep, which holds the connection open");
    r.service = a->words[0];
    r.address = a->words[1];
    r.port = a->words[2];
    return is_kept ? keep(cli, &r) : once(cli, &r);
}
