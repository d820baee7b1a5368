/* Introspection commands: INFO, HELP, and COMMAND and CONFIG, which Redis clients send automatically. COMMAND is
 * answered from the command table, so redis-cli can complete rollcall's commands and show hints. */
#include <fnmatch.h>
#include <stdarg.h>
#include <stdio.h>

#include "api/resp/command_private.h"
#include "api/resp/resp_backend.h"
#include "base/array.h"
#include "base/text/ascii.h"

/* ── INFO ── */

/* Reports an unknown INFO section and lists the available ones, which depend on the configuration. */
static void reply_unknown_section(struct command_call *call, const struct buf *sections)
{
    const char *requested = call->argc > 1 ? call->argv[1].text : "all";
    char list[256] = "";
    size_t len = 0;

    for (size_t i = 0; i < INFO_SECTIONS && len < sizeof(list); i++)
        if (sections[i].len > 0)
            len += (size_t)snprintf(list + len, sizeof(list) - len, "%s%s", len > 0 ? ", " : "", info_section_names[i]);
    command_fail(call, ERR_BADARG, "unknown INFO section \"%.*s\"; available sections: %s", QUOTED_MAX, requested,
                 list);
}

/* Returns true if the INFO request selects this section. Every host polls the default sections, so they exclude the
 * one that grows with the number of hosts. */
static bool is_requested(const struct command_call *call, enum info_section section)
{
    if (call->argc == 1 || command_is(&call->argv[1], "default"))
        return section != INFO_TOKENS;
    const struct resp_arg *arg = &call->argv[1];
    return command_is(arg, "all") || command_is(arg, "everything") || command_is(arg, info_section_names[section]);
}

/* INFO [section]: collects the server's metrics, and replies with the requested sections as one text. */
enum command_outcome command_info(struct command_call *call)
{
    struct buf text = {0}, sections[INFO_SECTIONS] = {{0}};
    struct metric_sink sink = {.sections = sections};

    for (enum info_section i = 0; i < INFO_SECTIONS; i++)
        sink.is_skipped[i] = !is_requested(call, i);
    call->server->collect(call->server->daemon, &sink);
    for (size_t i = 0; i < INFO_SECTIONS; i++)
        if (!sink.is_skipped[i] && sections[i].len > 0)
            buf_printf(&text, "%s%s", text.len > 0 ? "\r\n" : "", buf_cstr(&sections[i]));
    if (text.len == 0)
        reply_unknown_section(call, sections);
    else
        resp_bulk(&call->reply, (const char *)text.data, text.len);
    for (size_t i = 0; i < INFO_SECTIONS; i++)
        buf_fini(&sections[i]);
    buf_fini(&text);
    return COMMAND_REPLIED;
}

/* ── HELP ── */

/* Writes formatted text, truncated to 511 bytes, as one bulk string. */
PRINTF_LIKE(2, 3) static void write_line(struct resp_writer *w, const char *fmt, ...)
{
    char line[512];
    va_list args;

    va_start(args, fmt);
    vsnprintf(line, sizeof(line), fmt, args);
    va_end(args);
    resp_text(w, line);
}

/* Replies with the usage and the summary of `cmd`, or with an error if it is NULL because argv[1] is unknown. */
static enum command_outcome help_command(struct command_call *call, const struct command *cmd)
{
    if (cmd == NULL)
        return command_fail(call, ERR_BADARG, "unknown command \"%.*s\"; HELP lists the commands", QUOTED_MAX,
                            call->argv[1].text);
    resp_array(&call->reply, 2);
    write_line(&call->reply, "%s %s", cmd->name, cmd->usage);
    write_line(&call->reply, "    %s", cmd->help);
    return COMMAND_REPLIED;
}

static bool is_hidden(const struct command *cmd)
{
    return (cmd->flags & COMMAND_HIDDEN) != 0;
}

/* HELP [command]: replies with one line for each command that is not hidden, or with the usage of the named one. */
enum command_outcome command_help(struct command_call *call)
{
    size_t n_shown = 0;
    size_t n;
    const struct command *all = command_table(&n);

    if (call->argc > 1)
        return help_command(call, command_find(&call->argv[1]));
    for (size_t i = 0; i < n; i++)
        if (!is_hidden(&all[i]))
            n_shown++;
    resp_array(&call->reply, n_shown);
    for (size_t i = 0; i < n; i++)
        if (!is_hidden(&all[i]))
            write_line(&call->reply, "%-12s %s", all[i].name, all[i].help);
    return COMMAND_REPLIED;
}

/* ── COMMAND ── */

#define FIRST_NAME 2 /* index of the first command name in COMMAND INFO and COMMAND DOCS */
#define NAME_SIZE  32

static const char *lower_name(const struct command *cmd, char out[NAME_SIZE])
{
    size_t i;

    for (i = 0; cmd->name[i] != '\0' && i < NAME_SIZE - 1; i++)
        out[i] = ascii_to_lower(cmd->name[i]);
    out[i] = '\0';
    return out;
}

static void write_name(struct resp_writer *w, const struct command *cmd)
{
    char name[NAME_SIZE];

    resp_text(w, lower_name(cmd, name));
}

/* Writes a Redis COMMAND entry: name, arity (negative for a minimum), flags, and three key positions, all 0. */
static void write_command(struct resp_writer *w, const struct command *cmd)
{
    resp_array(w, 6);
    write_name(w, cmd);
    if (cmd->min == cmd->max)
        resp_int(w, cmd->min);
    else
        buf_printf(w->out, ":-%u\r\n", cmd->min);
    resp_array(w, 1);
    resp_simple(w, (cmd->flags & COMMAND_READS) != 0 ? "readonly" : "fast");
    resp_int(w, 0);
    resp_int(w, 0);
    resp_int(w, 0);
}

/* Writes the entry of a command in the map of COMMAND DOCS. */
static void write_docs(struct writer *w, const struct command *cmd)
{
    char name[NAME_SIZE];

    writer_key(w, lower_name(cmd, name));
    writer_open_map(w, NULL);
    writer_text(w, "summary", cmd->help);
    writer_text(w, "group", "generic");
    writer_close_map(w);
}

/* COMMAND INFO: describes the named commands, or all commands. An unknown name yields null. */
static void write_commands(struct command_call *call)
{
    size_t n;
    const struct command *all = command_table(&n);

    if (call->argc <= FIRST_NAME) {
        resp_array(&call->reply, n);
        for (size_t i = 0; i < n; i++)
            write_command(&call->reply, &all[i]);
        return;
    }
    resp_array(&call->reply, call->argc - FIRST_NAME);
    for (size_t i = FIRST_NAME; i < call->argc; i++) {
        const struct command *cmd = command_find(&call->argv[i]);
        if (cmd == NULL)
            resp_null(&call->reply);
        else
            write_command(&call->reply, cmd);
    }
}

/* COMMAND DOCS: replies with a map by command name, omitting unknown names. */
static void write_all_docs(struct command_call *call)
{
    struct resp_backend backend;
    struct writer *w = resp_backend_init(&backend, &call->reply);
    size_t n;
    const struct command *all = command_table(&n);

    writer_open_map(w, NULL);
    if (call->argc == FIRST_NAME)
        for (size_t i = 0; i < n; i++)
            write_docs(w, &all[i]);
    for (size_t i = FIRST_NAME; i < call->argc; i++) {
        const struct command *cmd = command_find(&call->argv[i]);
        if (cmd != NULL)
            write_docs(w, cmd);
    }
    writer_close_map(w);
}

/* COMMAND [INFO|COUNT|DOCS|LIST]: describes the command table in the format that Redis clients expect. */
enum command_outcome command_command(struct command_call *call)
{
    size_t n;
    const struct command *all = command_table(&n);

    if (call->argc == 1 || command_is(&call->argv[1], "INFO")) {
        write_commands(call);
    } else if (command_is(&call->argv[1], "COUNT")) {
        resp_int(&call->reply, n);
    } else if (command_is(&call->argv[1], "DOCS")) {
        write_all_docs(call);
    } else if (command_is(&call->argv[1], "LIST")) {
        resp_array(&call->reply, n);
        for (size_t i = 0; i < n; i++)
            write_name(&call->reply, &all[i]);
    } else {
        return command_bad_arg(call, 1, "COUNT, LIST, INFO or DOCS");
    }
    return COMMAND_REPLIED;
}

/* ── CONFIG GET ── */

/* CONFIG GET pattern: replies with the matching ones of a few fixed Redis settings, which Redis tools query at
 * startup. */
enum command_outcome command_config(struct command_call *call)
{
    static const struct {
        const char *name, *value;
    } settings[] = {{"save", ""}, {"appendonly", "no"}, {"databases", "1"}};
    struct resp_backend backend;

    if (!command_is(&call->argv[1], "GET") || call->argc != 3)
        return command_fail(
            call, ERR_BADARG,
            "only CONFIG GET pattern is supported; to change an option, edit the configuration file and send SIGHUP");
    struct writer *w = resp_backend_init(&backend, &call->reply);
    writer_open_map(w, NULL);
    for (size_t i = 0; i < ARRAY_LEN(settings); i++)
        if (fnmatch(call->argv[2].text, settings[i].name, 0) == 0)
            writer_text(w, settings[i].name, settings[i].value);
    writer_close_map(w);
    return COMMAND_REPLIED;
}
