/* Lists what a revoked token has left behind, and undoes it with ordinary requests. Also lists the leases that
 * a new secret ends. */
#include <stdio.h>
#include <string.h>

#include "base/array.h"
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

/* ── tokens and shared settings ── */

static bool is_by(const struct reply *item, const char *name)
{
    return strcmp(reply_field_text(item, "author", ""), name) == 0;
}

/* Appends a line to `text` and an object to `j` for each valid token that `name` has created. */
static void add_tokens(const struct reply *tokens, const char *name, struct buf *text, struct json *j)
{
    for (size_t i = 0; i < tokens->n; i++) {
        const struct reply *token = &tokens->items[i];
        if (!is_by(token, name))
            continue;
        buf_printf(text, "  token %s: ", reply_field_text(token, "name", "?"));
        screen_text(text, reply_field_text(token, "rights", "?"));
        buf_putc(text, '\n');
        json_open(j, NULL, '{');
        json_text(j, "kind", "token");
        json_members(j, token);
        json_close(j, '}');
    }
}

/* Like add_tokens, for the shared settings that `name` has published. */
static void add_settings(const struct reply *options, const char *name, struct buf *text, struct json *j)
{
    static const char *const parts[][2] = {{"  setting [", "section"}, {"] ", "key"}, {" = ", "value"}};
    for (size_t i = 0; i < options->n; i++) {
        const struct reply *option = &options->items[i];
        if (!is_by(option, name))
            continue;
        for (size_t k = 0; k < ARRAY_LEN(parts); k++) {
            buf_puts(text, parts[k][0]);
            screen_text(text, reply_field_text(option, parts[k][1], ""));
        }
        buf_putc(text, '\n');
        json_open(j, NULL, '{');
        json_text(j, "kind", "setting");
        json_members(j, option);
        json_close(j, '}');
    }
}

int token_list_grants(struct cli *cli, const struct token_args *args, struct json *j)
{
    struct reply tokens, settings;
    struct buf text = {0};
    int status = CLI_OK;
    cli_fetch_optional(cli, "TOKEN", "LIST", &tokens);
    cli_fetch_optional(cli, "SHARED", NULL, &settings);
    if (tokens.type != REPLY_LIST || settings.type != REPLY_LIST)
        status =
            fail_to_list(args, "cannot read the tokens and shared settings; repeat the command with an admin token");
    add_tokens(&tokens, args->name, &text, j);
    add_settings(reply_field_list(&settings, "options"), args->name, &text, j);
    xbuf_check(&text);
    if (text.len > 0) {
        cli_fail(CLI_OK,
                 "the token \"%s\" is the author of these, which stay in effect even with --purge:", args->name);
        screen_print_to(stderr, &text);
        cli_fail(CLI_OK, "if it was stolen, undo them with `rollcall token revoke` and `rollcall config apply`");
    }
    buf_fini(&text);
    reply_fini(&tokens);
    reply_fini(&settings);
    return status;
}

/* ── leases ── */

int token_confirm_leases(struct cli *cli, const struct token_args *args)
{
    struct reply leases;
    int status = cli_request_unchecked(cli, (const char *const[]){"TOKEN", "LEASES", args->name}, 3, &leases);
    if (status != CLI_OK)
        return status;
    if (reply_is_unavailable(&leases)) {
        status = cli_fail(CLI_REFUSED, "token create failed: %s", leases.text);
    } else if (leases.n > 0) { /* An older server has no such list. The replacement reports any other error. */
        cli_fail(CLI_OK, "these instances leave DNS unless their clients get the new secret before the lease ends:");
        for (size_t i = 0; i < leases.n; i++)
            print_item(&leases.items[i]);
        cli_fail(CLI_OK, "to rotate a token without a gap, create one with a new name, and revoke the old one later");
        status = token_confirm(args);
    }
    reply_fini(&leases);
    return status;
}
