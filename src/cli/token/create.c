/* rollcall token create: creates an access token, and prints or saves its secret. The secret is generated here, and the
 * server gets only its hash. The request can therefore be repeated until its outcome is known. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/array.h"
#include "base/io/backoff.h"
#include "base/io/file.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "model/access/access.h"
#include "cli/json.h"
#include "client/cmdline/screen.h"
#include "cli/token/file.h"
#include "cli/token/token.h"

struct creation {
    struct cli *cli;
    const struct token_args *args;
    struct client_options client; /* how to reach the server */
    char secret[SECRET_LEN + 1];
    bool is_admin;
    bool is_reused; /* The secret is from an earlier run with --output. */
    bool is_first;
    bool equips_host; /* The first token brings the local tokens of client/settings.h with it. */
    bool is_local;    /* It is one of those, and so not the command's result. */
};

int token_confirm(const struct token_args *args)
{
    if (args->is_confirmed || cli_confirm())
        return CLI_OK;
    return cli_fail(CLI_REFUSED, "nothing has changed; --yes skips this question");
}

/* ── the first token ── */

/* Returns the options with which root creates a first token: no credential, and the default Unix socket in place of the
 * default TCP address. */
static struct client_options operator_options(const struct client_options *configured)
{
    struct client_options options = *configured;
    options.password_file = NULL;
    (void)client_use_default_socket(&options);
    return options;
}

/* Appends a line for a client, unless that is root on this host and is about to get a token. */
static void write_client(const struct creation *c, const struct reply *client, struct buf *out)
{
    const char *address = reply_field_text(client, "client", "?");
    const char *uid = ascii_after_prefix(address, "unix:");
    bool is_http = strcmp(reply_field_text(client, "interface", ""), "http") == 0;
    if (c->equips_host && !is_http && cstr_equal(uid, "0"))
        return;

    if (out->len == 0)
        buf_puts(out, "These clients are connected or have recently made changes:\n");
    buf_puts(out, uid != NULL ? "  the local user with ID " : "  ");
    screen_text(out, uid != NULL ? uid : address);
    buf_puts(out, is_http ? " (HTTP)\n" : " (rollcall protocol)\n");
}

static void write_locked_out(const struct creation *c, const struct reply *state, struct buf *out)
{
    const struct reply *clients = reply_field_list(state, "clients");
    bool omits_agent = c->equips_host && reply_field(state, "leased_by_others") != NULL;
    const struct reply *leased = reply_field_list(state, omits_agent ? "leased_by_others" : "leased");

    for (size_t i = 0; i < clients->n; i++)
        write_client(c, &clients->items[i], out);
    if (clients->n == TOKEN_CLIENTS_MAX)
        buf_puts(out, "  and possibly more\n");

    if (leased->n > 0)
        buf_puts(out,
                 "Instances of these services leave DNS unless their clients get a token before the lease ends:\n");
    for (size_t i = 0; i < leased->n; i++) {
        buf_puts(out, "  ");
        screen_text(out, reply_text(&leased->items[i], "?"));
        buf_putc(out, '\n');
    }
    if (leased->n == TOKEN_CLIENTS_MAX)
        buf_puts(out, "  and possibly more\n");
}

/* Names the clients that the first token locks out, if there are any, and asks whether to continue. */
static int confirm_closing(const struct creation *c, const struct reply *state)
{
    struct buf text = {0};
    write_locked_out(c, state, &text);
    int status = CLI_OK;
    if (text.len > 0) {
        fputs("Once the server has a token, it refuses every client that has none.\n", stderr);
        screen_print_to(stderr, &text);
        if (c->equips_host)
            fputs("This host's agent and root's rollcall commands get tokens now, and keep working.\n", stderr);
        status = token_confirm(c->args);
    }
    buf_fini(&text);
    return status;
}

static int fail_reply(const struct reply *error)
{
    int status = cli_fail(CLI_REFUSED, "token create failed: %s", error->text);
    if (reply_is_error(error, "NOAUTH"))
        fputs("rollcall: specify an admin token with --token-file or ROLLCALL_TOKEN_FILE; if all are lost, see "
              "rollcall(1)\n",
              stderr);
    if (reply_is_error(error, "NOPERM this server has no token"))
        fputs("rollcall: run it with sudo on the server's host, and add -s unix:PATH unless the socket "
              "is " CLIENT_DEFAULT_SOCKET "\n",
              stderr);
    return status;
}

static int read_state(const struct client_options *options, struct reply *out, struct err *e)
{
    return cli_ask(options, (const char *const[]){"TOKEN", "CLIENTS"}, 2, out, e);
}

/* Returns whether the result of read_state is a refusal that an operator on the Unix socket might not get. */
static bool is_refusal(int rc, const struct reply *state)
{
    bool may_lack_token_file = rc == ERR_BADARG;
    if (rc != 0)
        return may_lack_token_file || rc == ERR_NOAUTH;
    return reply_is_error(state, "NOAUTH") || reply_is_error(state, "NOPERM");
}

static bool can_store_local_tokens(const struct client_options *options)
{
    bool may_write_files = geteuid() == 0 && access(ROLLCALL_CONFIG_DIR, W_OK) == 0;
    return may_write_files && client_uses_own_server(options);
}

/* Decides between the configured credential and the way of a first token, and has the latter confirmed. If neither
 * works, keeps the configured one, so that the request reports its error. */
static int choose_client(struct creation *c)
{
    struct reply state;
    struct err e = {.code = 0};

    c->client = c->cli->client;
    int rc = read_state(&c->client, &state, &e);
    if (is_refusal(rc, &state)) {
        const struct client_options as_operator = operator_options(&c->client);
        reply_fini(&state);
        rc = read_state(&as_operator, &state, &e);
        /* An earlier run may have created the first token. The server then accepts the same request again. */
        bool may_repeat_first = c->is_reused && reply_is_error(&state, "NOAUTH");
        bool has_no_token = reply_is_error(&state, "NOPERM") || state.type == REPLY_LIST;
        if (may_repeat_first || has_no_token)
            c->client = as_operator;
        if (rc != 0)
            return CLI_OK;
    }
    if (rc != 0)
        return cli_fail_err(&e);

    int status = CLI_OK;
    if (reply_is_unavailable(&state))
        status = fail_reply(&state); /* The server may be open, so it must not get the request unconfirmed. */
    c->is_first = state.type == REPLY_LIST && !reply_field_is_true(&state, "has_tokens");
    c->equips_host = c->is_first && can_store_local_tokens(&c->client);
    if (c->is_first && (c->is_admin || c->equips_host))
        status = confirm_closing(c, &state);
    reply_fini(&state);
    return status;
}

/* ── the request ── */

static int print_secret(const struct creation *c)
{
    struct buf out = {0};
    if (c->is_local)
        return CLI_OK;
    if (c->cli->is_json) {
        struct json j = json_line(&out);
        json_text(&j, "name", c->args->name);
        if (c->args->output == NULL)
            json_text(&j, "token", c->secret);
        else
            json_text(&j, "file", c->args->output);
        json_line_end(&j);
    } else if (c->args->output == NULL) {
        buf_printf(&out, "%s\n", c->secret);
    }
    return cli_print(&out);
}

/* Sends the request until the server has decided it, for at most about 11 s. Returns 0 with the last reply, or the last
 * error of the client. Sets *is_in_doubt if an attempt may have taken effect without saying so. */
static int send_request(const struct creation *c, struct reply *out, bool *is_in_doubt, struct err *e)
{
    char hash[TOKEN_HASH_LEN + 1];
    if (!access_hash(c->secret, hash))
        exit_out_of_memory();
    const char *const argv[] = {"TOKEN", c->args->replaces ? "REPLACE" : "CREATE", c->args->name, hash,
                                c->args->rights};
    struct backoff backoff = backoff_new();
    for (;;) {
        int rc = cli_ask(&c->client, argv, ARRAY_LEN(argv), out, e);
        bool is_temporary = rc == ERR_IO || rc == ERR_UNAVAILABLE || reply_is_unavailable(out);
        *is_in_doubt |= is_temporary;
        if (!is_temporary || backoff_is_exhausted(&backoff))
            return rc;
        reply_fini(out);
        backoff_sleep(&backoff);
    }
}

/* Has the server store the token, and prints the secret. It does so too if the outcome is unknown, because the token
 * may be the only one. Removes a new file of --output if the server has refused. */
static int store(const struct creation *c)
{
    struct reply reply;
    struct err e = {.code = 0};
    bool is_in_doubt = false;
    int status = CLI_OK;

    if (send_request(c, &reply, &is_in_doubt, &e) != 0)
        status = cli_fail_err(&e);
    else if (reply.type == REPLY_ERROR)
        status = fail_reply(&reply);
    bool is_decided = !is_in_doubt || reply_is_error(&reply, "BADARG");
    reply_fini(&reply);

    if (status == CLI_OK) {
        if (c->is_first)
            fputs("rollcall: clients now need a token; pass it with --token-file or ROLLCALL_TOKEN_FILE\n", stderr);
        return print_secret(c);
    }
    if (!is_decided) {
        (void)print_secret(c);
        return cli_fail(status, "the token may have been created nevertheless; keep it until you have tried it");
    }
    if (c->args->output != NULL && !c->is_reused)
        (void)unlink(c->args->output);
    return status;
}

/* Creates a token for this host's clients. The file comes first, so that no secret is lost with a reply. One that
 * exists is from an earlier store, since the server has no token. */
static int store_local(const struct creation *first, const char *name, const char *rights, const char *path)
{
    const struct token_args args = {.name = name, .rights = rights, .output = path};
    struct creation c = {.cli = first->cli, .args = &args, .client = first->client, .is_local = true};
    (void)unlink(path);
    int status = secret_generate(c.secret);
    if (status == CLI_OK)
        status = secret_write(path, c.secret);
    return status == CLI_OK ? store(&c) : status;
}

/* Keeps root's commands and the agent working on a server that is about to refuse clients without a token. The
 * requested token is then created with the first of these, and so needs no admin right itself. */
static int equip_host(struct creation *c)
{
    int status = store_local(c, LOCAL_ADMIN, "admin", LOCAL_TOKEN_FILE(LOCAL_ADMIN));
    if (status != CLI_OK)
        return status;
    c->client.password_file = LOCAL_TOKEN_FILE(LOCAL_ADMIN);
    c->is_first = false;
    status = store_local(c, LOCAL_AGENT, "write=*", LOCAL_TOKEN_FILE(LOCAL_AGENT));
    if (status != CLI_OK)
        return cli_fail(status, "the agent needs a token; run: rollcall token create %s 'write=*' --output %s",
                        LOCAL_AGENT, LOCAL_TOKEN_FILE(LOCAL_AGENT));
    return cli_fail(CLI_OK, "clients now need a token. On this host, root's commands use %s, and the agent uses %s",
                    LOCAL_TOKEN_FILE(LOCAL_ADMIN), LOCAL_TOKEN_FILE(LOCAL_AGENT));
}

/* Takes the secret from the file of --output if that has one, and otherwise generates it. */
static int choose_secret(struct creation *c)
{
    if (c->args->output != NULL) {
        int status = secret_read(c->args->output, c->secret);
        if (status != CLI_OK)
            return status;
    }
    c->is_reused = c->secret[0] != '\0';
    if (c->is_reused && c->args->replaces)
        return cli_fail(CLI_REFUSED, "token create: --replace needs a new secret, but %s has one; name another file",
                        c->args->output);
    return c->is_reused ? CLI_OK : secret_generate(c->secret);
}

static int create_in_store(struct creation *c)
{
    struct err e;
    if (token_name_check(c->args->name, &e) != 0 || access_rights_check(c->args->rights, &c->is_admin, &e) != 0)
        return cli_usage(c->cli, "%s", e.text);
    int status = choose_client(c);
    if (status == CLI_OK && c->args->replaces && !c->is_first)
        status = token_confirm_replacement(c->cli, c->args);
    if (status == CLI_OK && c->args->output != NULL && !c->is_reused)
        status = secret_write(c->args->output, c->secret);
    if (status == CLI_OK && c->equips_host)
        status = equip_host(c);
    if (status != CLI_OK)
        return status;
    return store(c);
}

static int create_in_file(const struct creation *c)
{
    const struct token_args *args = c->args;
    int status = token_file_append(c->cli, args->file, args->name, c->secret, args->rights);
    if (status == CLI_OK)
        status = print_secret(c);
    if (status != CLI_OK)
        return status;
    return cli_fail(CLI_OK, "added %s to %s; reload the server to activate the token", args->name, args->file);
}

int token_create(struct cli *cli, const struct token_args *args)
{
    struct creation c = {.cli = cli, .args = args};
    struct err e;
    if (args->output == NULL && file_protect_stdout(&e) != 0)
        return cli_fail(CLI_REFUSED, "%s", e.text);
    int status = choose_secret(&c);
    if (status != CLI_OK)
        return status;
    return args->file != NULL ? create_in_file(&c) : create_in_store(&c);
}
