/* rollcall config: shows, compares and publishes the shared settings.
 *
 * `apply` asks for the changes first, then publishes the file, and then asks each node whether it has taken the new
 * version. The server does all parsing, validation and redaction. */
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/minmax.h"
#include "cli/cmd/table.h"
#include "cli/json.h"
#include "client/cmdline/screen.h"
#include "cli/config/config_file.h"
#include "model/registry/setting/shared_config.h"
#include "platform/config/shared.h"

#define NODE_TIMEOUT_MS 2000 /* for each request to another node */
#define POLL_US         20000

enum { KEY_DRY_RUN = 1, KEY_FORCE, KEY_SOURCES };

const struct arg_row config_options[] = {
    {KEY_DRY_RUN, 'n', "dry-run", NULL, "apply: validate the file and print the changes, but publish nothing"},
    {KEY_FORCE, 0, "force", NULL, "apply: remove sections, undo others' changes, or let anonymous clients write"},
    {KEY_SOURCES, 0, "sources", NULL, "show: list the values in effect on the server, and where each is set"},
    {0, 0, NULL, NULL, NULL},
};

struct flags {
    bool is_dry_run, is_forced, shows_sources;
};

/* ── show ── */

static void write_sources(const struct reply *options, struct buf *out)
{
    static const char *const headers[] = {"SECTION", "OPTION", "VALUE", "SOURCE", "OVERRIDES", "AUTHOR", NULL};
    static const char *const fields[] = {"section", "key", "value", "source", "overrides", "author"};
    struct screen_table t;
    screen_table_begin(&t, headers, screen_has_color());
    for (size_t i = 0; i < options->n; i++)
        cli_add_fields(&t, &options->items[i], fields);
    screen_table_end(&t, out);
}

/* Prints to stderr what a reader of the settings should know, so that stdout stays a file that can be applied. */
static void print_notes(const struct reply *state)
{
    const char *error = reply_field_text(state, "error", NULL);
    if (error != NULL)
        cli_fail(CLI_OK, "%s cannot apply these settings and keeps version %lld: %s",
                 reply_field_text(state, "node", "the server"),
                 (long long)reply_field_number(state, "applied_version", 0), error);
    else if (reply_field_number(state, "version", 0) == 0)
        fprintf(stderr, "there are no shared settings; publish them with `rollcall config apply FILE`\n");
}

/* Appends the settings, with a version line by which the server tells this copy from others. */
static void write_copy(const struct reply *state, struct buf *out)
{
    const char *text = reply_field_text(state, "text", "");
    uint32_t id = (uint32_t)hash_mix(clock_wall_us() ^ HASH_C1, (uint64_t)getpid() ^ HASH_C2);
    buf_printf(out, SHARED_CONFIG_HEADER "%lld " SHARED_COPY " %08" PRIx32 "\n",
               (long long)reply_field_number(state, "version", 0), id);
    text += strcspn(text, "\n");
    buf_puts(out, *text != '\0' ? text + 1 : text);
}

static int show(struct cli *cli, const struct flags *flags)
{
    struct reply state;
    struct buf out = {0};
    struct err e;
    /* The guides add webhook URLs to this file. It has none yet, so a failure does not end the command. */
    if (!cli->is_json && !flags->shows_sources && file_protect_stdout(&e) != 0)
        cli_fail(CLI_OK, "warning: %s", e.text);
    int status = cli_request(cli, (const char *const[]){"SHARED"}, 1, REPLY_LIST, &state);
    if (status != CLI_OK)
        return status;
    if (cli->is_json)
        json_value_line(&out, &state);
    else if (flags->shows_sources)
        write_sources(reply_field_list(&state, "options"), &out);
    else
        write_copy(&state, &out);
    status = cli_print(&out);
    if (!cli->is_json)
        print_notes(&state);
    reply_fini(&state);
    return status;
}

/* ── changes ── */

/* Appends a line such as "+ [dns] ttl = 5s". `value` is NULL if that side of the change does not exist. */
static void write_side(const struct reply *change, char sign, const char *value, struct buf *out)
{
    const char *key = reply_field_text(change, "key", NULL);
    if (value == NULL)
        return;
    buf_printf(out, "%c [", sign);
    screen_text(out, reply_field_text(change, "section", "?"));
    buf_putc(out, ']');
    if (key != NULL) {
        buf_putc(out, ' ');
        screen_text(out, key);
        buf_puts(out, value[0] != '\0' ? " = " : " =");
        screen_text(out, value);
    }
    buf_putc(out, '\n');
}

static void write_changes(const struct reply *changes, struct buf *out)
{
    for (size_t i = 0; i < changes->n; i++) {
        const struct reply *change = &changes->items[i];
        const char *old = reply_field_text(change, "old", NULL);
        const char *next = reply_field_text(change, "new", NULL);
        bool differs_in_secret = old != NULL && next != NULL && strcmp(old, next) == 0;
        if (differs_in_secret) {
            write_side(change, '~', "(the secret differs)", out);
        } else {
            write_side(change, '-', old, out);
            write_side(change, '+', next, out);
        }
    }
    if (changes->n == 0)
        buf_puts(out, "no changes\n");
}

static int print_diff(const struct cli *cli, const struct reply *diff)
{
    struct buf out = {0};
    if (cli->is_json)
        json_value_line(&out, diff);
    else
        write_changes(reply_field_list(diff, "changes"), &out);
    return cli_print(&out);
}

/* ── the outcome at each node ── */

enum outcome { OUTCOME_APPLIED, OUTCOME_FAILED, OUTCOME_UNKNOWN };
static const char *const outcome_names[] = {"applied", "failed", "unknown"};

struct rollout {
    const struct cli *cli;
    int64_t version;
    uint64_t deadline_ms;
    struct buf out;
    struct json json;
    bool has_failure;
};

static void report_node(struct rollout *r, const char *node, enum outcome outcome, const char *reason)
{
    r->has_failure |= outcome == OUTCOME_FAILED;
    if (r->cli->is_json) {
        json_open(&r->json, NULL, '{');
        json_text(&r->json, "node", node);
        json_text(&r->json, "state", outcome_names[outcome]);
        json_text(&r->json, "reason", reason);
        json_close(&r->json, '}');
        return;
    }
    screen_text(&r->out, node);
    buf_printf(&r->out, ": %s", outcome_names[outcome]);
    if (reason != NULL) {
        buf_puts(&r->out, ": ");
        screen_text(&r->out, reason);
    }
    buf_putc(&r->out, '\n');
}

/* Reports the node if its reply to SHARED is final, and returns whether it was. */
static bool report_state(struct rollout *r, const char *node, const struct reply *state)
{
    const char *error = reply_field_text(state, "error", NULL);
    bool has_received = reply_field_number(state, "version", 0) >= r->version;
    if (state->type == REPLY_ERROR)
        report_node(r, node, OUTCOME_UNKNOWN, state->text);
    else if (reply_field_number(state, "applied_version", 0) >= r->version)
        report_node(r, node, OUTCOME_APPLIED, NULL);
    else if (has_received && error != NULL)
        report_node(r, node, OUTCOME_FAILED, error);
    else if (clock_mono_ms() >= r->deadline_ms)
        report_node(r, node, OUTCOME_UNKNOWN, "it has not received this version yet");
    else
        return false;
    return true;
}

/* Polls the node at `address` until it has applied the version or has failed to, or the time is up. */
static void ask_node(struct rollout *r, const char *node, const char *address)
{
    struct client_options options = r->cli->client;
    struct client c;
    struct err e;
    options.server = address;
    options.timeout_ms = MIN(options.timeout_ms, NODE_TIMEOUT_MS);
    client_init(&c, &options);

    int rc = client_open(&c, &e);
    while (rc == 0) {
        struct reply state;
        rc = client_call(&c, (const char *const[]){"SHARED"}, 1, &state, &e);
        if (rc != 0)
            break;
        bool is_final = report_state(r, node, &state);
        reply_fini(&state);
        if (is_final)
            break;
        usleep(POLL_US);
    }
    if (rc != 0)
        report_node(r, node, OUTCOME_UNKNOWN, e.text);

    client_close(&c);
}

/* Reports each node of the cluster, or the standalone server. `state` is the server's reply to SHARED. */
static void report_nodes(struct rollout *r, const struct reply *state)
{
    struct reply nodes;
    const char *server = reply_field_text(state, "node", "server");
    if (!report_state(r, server, state))
        ask_node(r, server, r->cli->client.server);
    cli_fetch_optional(r->cli, "NODES", NULL, &nodes);
    for (size_t i = 0; i < nodes.n; i++) {
        const char *name = reply_field_text(&nodes.items[i], "name", "?");
        const char *address = reply_field_text(&nodes.items[i], "address", NULL); /* NULL unless the node is live */
        if (strcmp(name, server) == 0)
            continue;
        if (address != NULL)
            ask_node(r, name, address);
        else
            report_node(r, name, OUTCOME_UNKNOWN, "it is not connected, and takes the settings when it returns");
    }
    reply_fini(&nodes);
}

/* Prints the changes in `diff`, the published version and the outcome at each node. */
static int print_outcome(struct cli *cli, const struct reply *diff, const struct reply *state)
{
    const struct reply *changes = reply_field_list(diff, "changes");
    struct rollout r = {.cli = cli,
                        .version = reply_field_number(state, "version", 0),
                        .deadline_ms = clock_mono_ms() + cli->client.timeout_ms};

    if (cli->is_json) {
        r.json = json_line(&r.out);
        json_int(&r.json, "version", r.version);
        json_open(&r.json, "changes", '[');
        for (size_t i = 0; i < changes->n; i++)
            json_value(&r.json, &changes->items[i]);
        json_close(&r.json, ']');
        json_open(&r.json, "nodes", '[');
        report_nodes(&r, state);
        json_close(&r.json, ']');
        json_line_end(&r.json);
    } else {
        write_changes(changes, &r.out);
        buf_printf(&r.out, "version %lld is published\n", (long long)r.version);
        report_nodes(&r, state);
    }

    int status = cli_print(&r.out);
    if (r.version > reply_field_number(diff, "version", 0) + 1)
        cli_fail(CLI_OK, "another client has published settings at the same time; see `rollcall config show`");
    if (r.has_failure)
        return cli_fail(CLI_REFUSED, "a node keeps its previous settings; correct the cause and reload it, or apply "
                                     "other settings");
    return status;
}

/* ── diff and apply ── */

static int send_file(struct cli *cli, const char *verb, const char *const file[2], bool is_forced, struct reply *out)
{
    const char *const argv[] = {"SHARED", verb, file[0], file[1], "FORCE"};
    enum reply_type type = strcmp(verb, "DIFF") == 0 ? REPLY_LIST : REPLY_TEXT;
    return cli_request(cli, argv, is_forced ? 5 : 4, type, out);
}

static int publish(struct cli *cli, const char *const file[2], bool is_forced, const struct reply *diff)
{
    struct reply reply;
    cli->retries = true; /* The text replaces all settings, so sending it twice does no harm. */
    int status = send_file(cli, "APPLY", file, is_forced, &reply);
    if (status != CLI_OK)
        return status;
    reply_fini(&reply);
    status = cli_request(cli, (const char *const[]){"SHARED"}, 1, REPLY_LIST, &reply);
    if (status != CLI_OK)
        return status;
    status = print_outcome(cli, diff, &reply);
    reply_fini(&reply);
    return status;
}

/* Fails if the settings are no longer those of `diff`, because the user may have taken minutes to answer. */
static int check_unchanged(struct cli *cli, const struct reply *diff)
{
    struct reply state;
    int status = cli_request(cli, (const char *const[]){"SHARED"}, 1, REPLY_LIST, &state);
    if (status != CLI_OK)
        return status;
    if (reply_field_number(&state, "version", 0) > reply_field_number(diff, "version", 0))
        status = cli_fail(CLI_REFUSED, "nothing has changed, because another client has just published settings");
    reply_fini(&state);
    return status;
}

/* Returns CLI_OK if the changes remove no section, or if the user agrees. The server keeps no copy of what is lost. */
static int confirm_removals(struct cli *cli, const char *path, const struct reply *diff)
{
    const struct reply *changes = reply_field_list(diff, "changes");
    struct buf sections = {0};
    for (size_t i = 0; i < changes->n; i++) {
        const struct reply *c = &changes->items[i];
        if (reply_field_text(c, "key", NULL) != NULL || reply_field_text(c, "new", NULL) != NULL)
            continue;
        buf_puts(&sections, "\n  [");
        screen_text(&sections, reply_field_text(c, "section", "?"));
        buf_putc(&sections, ']');
    }
    if (sections.len == 0)
        return CLI_OK;
    fprintf(stderr, "rollcall: applying %s removes the sections that it lacks:%s\n", path, buf_cstr(&sections));
    buf_fini(&sections);
    if (isatty(STDIN_FILENO) && cli_confirm())
        return check_unchanged(cli, diff);
    return cli_fail(CLI_REFUSED, "nothing has changed; to keep them, edit the output of `rollcall config show`, and to "
                                 "remove them, use --force");
}

/* Prints how the file differs from the shared settings, and publishes it unless this is a dry run. */
static int apply_text(struct cli *cli, const char *path, const char *text, const struct flags *flags)
{
    const char *const file[] = {path, text};
    struct reply diff;
    cli_connect_as_operator(cli);
    int status = send_file(cli, "DIFF", file, flags->is_forced, &diff);
    if (status != CLI_OK)
        return status;
    if (flags->is_dry_run)
        status = print_diff(cli, &diff);
    else if (!flags->is_forced)
        status = confirm_removals(cli, path, &diff);
    if (status == CLI_OK && !flags->is_dry_run)
        status = publish(cli, file, flags->is_forced, &diff);
    reply_fini(&diff);
    return status;
}

static int apply(struct cli *cli, const char *path, const struct flags *flags)
{
    struct buf text = {0};
    struct err e;
    int status;
    if (config_file_read(path, &text, &e) == 0)
        status = apply_text(cli, path, buf_cstr(&text), flags);
    else
        status = cli_fail(CLI_REFUSED, "%s", e.text);
    buf_fini(&text);
    return status;
}

int cli_cmd_config(struct cli *cli, struct args *a)
{
    struct flags flags = {.is_dry_run = false};
    for (const struct arg_row *o = cli_next_option(cli, a); o != NULL; o = cli_next_option(cli, a)) {
        flags.is_dry_run |= o->key == KEY_DRY_RUN;
        flags.is_forced |= o->key == KEY_FORCE;
        flags.shows_sources |= o->key == KEY_SOURCES;
    }
    int status = cli_check_operands(cli, a, 1, 2);
    if (status != CLI_OK)
        return status;

    const char *verb = a->operands[0];
    bool has_apply_option = flags.is_dry_run || flags.is_forced;
    bool has_file = a->n_operands == 2;
    if (strcmp(verb, "show") == 0 && !has_file && !has_apply_option)
        return show(cli, &flags);
    if (strcmp(verb, "apply") == 0 && has_file && !flags.shows_sources)
        return apply(cli, a->operands[1], &flags);
    if (strcmp(verb, "diff") == 0 && has_file && !flags.shows_sources)
        return apply(cli, a->operands[1], &(struct flags){.is_dry_run = true, .is_forced = true});
    return cli_usage(cli, "expected \"apply FILE\", \"diff FILE\" or \"show\", each with its own options");
}
