/* Lists what a revoked token has left behind, and undoes it with ordinary requests. */
#include <stdio.h>
#include <string.h>

#include "base/xalloc.h"
#include "cli/token/token.h"
#include "client/cmdline/screen.h"
#include "model/registry/token/token.h"

/* Fills in the request that undoes an item, and returns its length, or 0 for an unknown kind. */
static size_t undo_request(const struct reply *item, const char *argv[4])
{
    static const struct {
        const char *kind, *command, *last;
    } rows[] = {
        {"instance", "DEREGISTER", NULL},
        {"drain", "DRAIN", "OFF"},
        {"hold", "DEREGISTER", "RELEASE"},
        {"override", "OVERRIDE", "RESET"},
        {"host_drain", "HOST", "OFF"},
        {"silence", "SILENCE", "0"},
        {NULL, NULL, NULL},
    };
    size_t row = 0;
    size_t n = 0;
    while (rows[row].kind != NULL && strcmp(rows[row].kind, reply_field_text(item, "kind", "")) != 0)
        row++;
    if (rows[row].kind == NULL)
        return 0;
    argv[n++] = rows[row].command;
    argv[n++] = reply_field_text(item, "service", reply_field_text(item, "host", ""));
    const char *id = reply_field_text(item, "id", NULL);
    if (id != NULL)
        argv[n++] = id;
    if (rows[row].last != NULL)
        argv[n++] = rows[row].last;
    return n;
}

static int undo_all(struct cli *cli, const struct reply *items)
{
    struct client c;
    struct err e;
    client_init(&c, &cli->client);
    int status = client_open(&c, &e) == 0 ? CLI_OK : cli_fail_err(&e);
    for (size_t i = 0; i < items->n && status == CLI_OK; i++) {
        const char *argv[4];
        struct reply reply;
        size_t n = undo_request(&items->items[i], argv);
        if (n == 0)
            status = cli_fail(CLI_REFUSED, "this client is too old to remove all items");
        else
            status = cli_call(&c, argv, n, &reply);
        if (status == CLI_OK)
            reply_fini(&reply);
    }
    client_close(&c);
    return status;
}

/* Prints a line such as "  override db primary weight=7". The kind and the names come first in the map. */
static void print_item(const struct reply *item)
{
    struct buf line = {0};
    buf_putc(&line, ' ');
    for (size_t i = 0; i + 1 < item->n; i += 2) {
        const char *key = reply_text(&item->items[i], "");
        const struct reply *value = &item->items[i + 1];
        bool is_name = i <= 2 || strcmp(key, "id") == 0;
        buf_putc(&line, ' ');
        if (!is_name) {
            screen_text(&line, key);
            buf_putc(&line, '=');
        }
        if (value->type == REPLY_NUMBER)
            buf_printf(&line, "%lld", (long long)value->number);
        else
            screen_text(&line, reply_text(value, "?"));
    }
    fprintf(stderr, "%s\n", xbuf_cstr(&line));
    buf_fini(&line);
}

/* Lists one reply's worth of items, and removes them if the user wants that. */
static int handle_batch(struct cli *cli, const struct token_args *args, const struct reply *items, struct json *j)
{
    cli_fail(CLI_OK, "%s token \"%s\" has left behind:", args->purges ? "removing what" : "the", args->name);
    for (size_t i = 0; i < items->n; i++) {
        print_item(&items->items[i]);
        json_value(j, &items->items[i]);
    }
    if (args->purges)
        return undo_all(cli, items);
    if (items->n == TOKEN_REMAINS_MAX)
        fputs("  and possibly more\n", stderr);
    return cli_fail(CLI_OK, "to remove these, repeat the command with --purge");
}

/* The revocation has succeeded, so this is an error only with --purge. */
static int fail_to_list(const struct token_args *args, const char *reason)
{
    return cli_fail(args->purges ? CLI_REFUSED : CLI_OK, "cannot list what the token has left behind: %s", reason);
}

int token_handle_remains(struct cli *cli, const struct token_args *args, struct json *j)
{
    for (;;) {
        struct reply items;
        int status = cli_request_unchecked(cli, (const char *const[]){"TOKEN", "REMAINS", args->name}, 3, &items);
        if (status != CLI_OK) /* An admin may have revoked their own token. */
            return fail_to_list(args, "repeat the command with a valid admin token");
        if (reply_is_error(&items, "BADARG"))
            status = fail_to_list(args, "the server is older than 1.1");
        else if (items.type != REPLY_LIST)
            status = fail_to_list(args, items.type == REPLY_ERROR ? items.text : "unexpected reply");
        else if (items.n > 0)
            status = handle_batch(cli, args, &items, j);
        bool has_more = args->purges && items.n == TOKEN_REMAINS_MAX;
        reply_fini(&items);
        if (status != CLI_OK || !has_more)
            return status;
    }
}
