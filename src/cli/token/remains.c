/* Lists the instances, drains and other changes that a revoked or replaced access token leaves behind, and undoes them
 * with ordinary requests. Such a request also undoes a change that someone else has made since the listing. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/token/token.h"
#include "client/cmdline/screen.h"
#include "model/access/access.h"
#include "model/registry/token/token.h"

#define UNDO_ARGC_MAX 6

/* FORCE makes it succeed even if someone else has just undone the item. */
static size_t undo_group_request(const struct reply *item, const char *argv[UNDO_ARGC_MAX])
{
    const char *tag = reply_field_text(item, "tag", NULL);
    argv[0] = "GROUP";
    argv[1] = reply_field_text(item, "service", "*");
    argv[2] = tag != NULL ? "TAG" : "REGION";
    argv[3] = reply_field_text(item, "region", tag);
    argv[4] = reply_field(item, "share") != NULL ? "RESET" : "OFF";
    argv[5] = "FORCE";
    return UNDO_ARGC_MAX;
}

/* Fills in the request that undoes an item, and returns its length, or 0 for an unknown kind. */
static size_t undo_request(const struct reply *item, const char *argv[UNDO_ARGC_MAX])
{
    if (reply_field(item, "tag") != NULL || reply_field(item, "region") != NULL)
        return undo_group_request(item, argv);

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
    int status = cli_open(cli, &c);
    for (size_t i = 0; i < items->n && status == CLI_OK; i++) {
        const char *argv[UNDO_ARGC_MAX];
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
    fprintf(stderr, "%s\n", buf_cstr(&line));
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
    return cli_fail(CLI_OK, "if it was stolen, remove these with `rollcall token revoke %s --purge`%s", args->name,
                    args->replaces ? ", which ends the new secret too, and then create the token again" : "");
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
        if (items.type != REPLY_LIST)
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

bool token_is_valid_admin(const struct reply *token)
{
    bool is_admin = false;
    return access_rights_check(reply_field_text(token, "rights", ""), &is_admin, NULL) == 0 && is_admin;
}

static bool has_valid_admin(const struct reply *tokens, const char *name)
{
    for (size_t i = 0; i < tokens->n; i++)
        if (strcmp(reply_field_text(&tokens->items[i], "name", ""), name) == 0 &&
            token_is_valid_admin(&tokens->items[i]))
            return true;
    return false;
}

struct grants {
    const char *name; /* of the token that ends */
    bool is_admin;
    const struct reply *tokens;
    struct buf text;
    struct json *j;
};

/* An admin can act through a token of its own making, and then revoke that. Nothing links the two any more. */
static bool is_suspect(const struct grants *g, const struct reply *item)
{
    const char *author = reply_field_text(item, "author", NULL);
    if (author == NULL)
        return false;
    return strcmp(author, g->name) == 0 || (g->is_admin && !has_valid_admin(g->tokens, author));
}

/* The line of a grant consists of pairs of a literal and a field, which end with NULL. */
static const char *const token_line[] = {"  token ", "name", ": ", "rights", "  # by ", "author", NULL};
static const char *const setting_line[] = {"  setting [", "section", "] ",     "key", " = ",
                                           "value",       "  # by ", "author", NULL};

static void add_grants(struct grants *g, const struct reply *items, const char *kind, const char *const *line)
{
    for (size_t i = 0; i < items->n; i++) {
        const struct reply *item = &items->items[i];
        if (!is_suspect(g, item))
            continue;
        for (size_t k = 0; line[k] != NULL; k += 2) {
            buf_puts(&g->text, line[k]);
            screen_text(&g->text, reply_field_text(item, line[k + 1], ""));
        }
        buf_putc(&g->text, '\n');
        json_open(g->j, NULL, '{');
        json_text(g->j, "kind", kind);
        json_members(g->j, item);
        json_close(g->j, '}');
    }
}

int token_list_grants(struct cli *cli, const struct token_args *args, bool was_admin, struct json *j)
{
    struct reply tokens, settings;
    int status = CLI_OK;
    cli_fetch_optional(cli, "TOKEN", "LIST", &tokens);
    cli_fetch_optional(cli, "SHARED", NULL, &settings);
    if (tokens.type != REPLY_LIST || settings.type != REPLY_LIST)
        status =
            fail_to_list(args, "cannot read the tokens and shared settings; repeat the command with an admin token");

    struct grants g = {.name = args->name, .tokens = &tokens, .j = j};
    g.is_admin = was_admin || has_valid_admin(&tokens, args->name);
    add_grants(&g, &tokens, "token", token_line);
    add_grants(&g, reply_field_list(&settings, "options"), "setting", setting_line);
    if (g.text.len > 0) {
        cli_fail(CLI_OK,
                 "the token \"%s\" or another former admin has written these, and --purge keeps them:", args->name);
        screen_print_to(stderr, &g.text);
    }
    if (g.text.len > 0 || g.is_admin)
        cli_fail(CLI_OK,
                 "a stolen admin token can hide its traces; after a theft, review all of `rollcall ls` and "
                 "`rollcall config show --sources`, and purge each name in `rollcall token list` that you do not know, "
                 "even if it is revoked");

    buf_fini(&g.text);
    reply_fini(&tokens);
    reply_fini(&settings);
    return status;
}

/* ── the end of a secret ── */

/* Names the instances in the reply to TOKEN LEASES. Returns whether there are any. */
static bool list_leases(const struct reply *leases)
{
    if (leases->n == 0)
        return false;

    cli_fail(CLI_OK,
             "these instances leave DNS when their leases end, unless a client renews them with a valid token:");
    for (size_t i = 0; i < leases->n; i++)
        print_item(&leases->items[i]);
    if (leases->n == TOKEN_REMAINS_MAX)
        fputs("  and possibly more\n", stderr);
    return true;
}

static int confirm_leases(struct cli *cli, const struct token_args *args)
{
    struct reply leases;
    int status = cli_request_unchecked(cli, (const char *const[]){"TOKEN", "LEASES", args->name}, 3, &leases);
    if (status != CLI_OK)
        return status;
    if (reply_is_unavailable(&leases)) {
        status = cli_fail(CLI_REFUSED, "token create failed: %s", leases.text);
    } else if (list_leases(&leases)) { /* The replacement reports any other error. */
        cli_fail(CLI_OK, "to rotate a token without a gap, create one with a new name, and revoke the old one later");
        status = token_confirm(args);
    }
    reply_fini(&leases);
    return status;
}

int token_confirm_revocation(struct cli *cli, const struct token_args *args)
{
    struct reply leases;
    int status = cli_request_unchecked(cli, (const char *const[]){"TOKEN", "LEASES", args->name}, 3, &leases);
    if (status != CLI_OK)
        return status;

    /* Ansible gives a command its terminal as the input, but does not show a question. */
    if (list_leases(&leases) && isatty(STDIN_FILENO) && isatty(STDERR_FILENO))
        status = token_confirm(args);
    reply_fini(&leases);
    return status;
}

int token_confirm_replacement(struct cli *cli, const struct token_args *args)
{
    struct buf unused = {0};
    struct json j = json_line(&unused);
    (void)token_list_grants(cli, args, false, &j); /* Without --purge, these two cannot fail. */
    (void)token_handle_remains(cli, args, &j);
    buf_fini(&unused);
    return confirm_leases(cli, args);
}
