/* The words of other tools are only suggested and never run, so that scripts have one spelling to rely on. They take
 * precedence over similar spellings, which can have the opposite meaning, as with "unregister" and "register". */
#include "cli/input/suggest.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/text/nearest.h"
#include "cli/cli.h"

#define PREFIX_MIN 3 /* letters of an abbreviation */

struct synonyms {
    const char *meaning;
    const char *words[16]; /* terminated by NULL */
};

static const struct synonyms command_synonyms[] = {
    {"register", {"add", "create", "put", "expose", "announce"}},
    {"deregister", {"unregister", "rm", "remove", "delete", "del", "kill"}},
    {"renew", {"heartbeat", "keepalive", "touch", "refresh", "expire"}},
    {"drain", {"stop", "disable", "cordon", "maint", "maintenance", "pause", "down"}},
    {"drain --off", {"undrain", "enable", "uncordon", "unpause", "resume", "up"}},
    {"run", {"start", "exec"}},
    {"set", {"update", "edit", "patch", "override", "weight"}},
    {"set --reset", {"unset", "reset"}},
    {"report", {"pass", "warn", "fail"}},
    {"ls", {"list", "ps", "get", "show", "services", "service", "instances", "catalog", "keys", "list-units"}},
    {"explain", {"describe", "inspect", "health", "why"}},
    {"pick", {"resolve", "lookup", "dig", "query", "discover"}},
    {"watch", {"subscribe", "follow"}},
    {"events", {"logs", "log", "history", "alerts", "audit"}},
    {"queries", {"monitor", "top"}},
    {"silence", {"mute"}},
    {"silence SERVICE 0", {"unsilence", "unmute"}},
    {"status", {"info", "ping", "stats", "metrics"}},
    {"status cluster", {"members", "nodes", "node", "peers", "operator", "cluster-info"}},
    {"doctor", {"debug", "diagnose", "check", "troubleshoot"}},
    {"import", {"apply", "load"}},
    {"import --dry-run", {"validate"}},
    {"backup", {"snapshot", "save", "dump"}},
    {"systemctl reload rollcalld", {"reload"}},
    {"systemctl restart rollcalld", {"restart"}},
    {"token", {"acl", "auth", "login"}},
    {"forget", {"force-leave"}},
    {"cluster init", {"init"}},
    {"cluster join", {"join"}},
    {"cluster leave", {"leave"}},
    {"help", {"help", "commands", "man"}},
    {"--version", {"version"}},
    {NULL, {NULL}},
};

/* A meaning is suggested only if the command has that option. */
static const struct synonyms option_synonyms[] = {
    {"service", {"name"}},
    {"address", {"ip", "host"}},
    {"host", {"node", "address"}},
    {"meta", {"label", "labels", "annotation"}},
    {"check", {"health", "health-check", "healthcheck", "health-cmd", "http", "tcp"}},
    {"ttl", {"lease", "expire"}},
    {"off", {"undo", "disable", "cancel"}},
    {"note", {"reason", "comment"}},
    {"follow", {"watch", "w"}},
    {"dry-run", {"dry", "validate"}},
    {"count", {"tail", "lines", "limit"}},
    {"server", {"host", "H", "addr", "http-addr", "url"}},
    {"json", {"format", "output", "o"}},
    {"token-file", {"token", "password", "pass"}},
    {"tls-ca", {"ca-file", "cacert", "tlscacert"}},
    {"version", {"v", "V"}},
    {NULL, {NULL}},
};

static bool is_synonym(const struct synonyms *row, const char *word)
{
    for (const char *const *synonym = row->words; *synonym != NULL; synonym++)
        if (strcasecmp(*synonym, word) == 0)
            return true;
    return false;
}

static bool is_abbreviation(const char *word, const char *name)
{
    return strlen(word) >= PREFIX_MIN && strncasecmp(word, name, strlen(word)) == 0;
}

/* Returns the meaning of a word in command_synonyms, or NULL. */
static const char *command_meaning(const char *word)
{
    for (const struct synonyms *row = command_synonyms; row->meaning != NULL; row++)
        if (is_synonym(row, word))
            return row->meaning;
    return NULL;
}

const char *suggest_command(const char *word)
{
    struct nearest near;
    if (command_meaning(word) != NULL)
        return command_meaning(word);
    nearest_init(&near, word);
    for (const struct cli_command *cmd = cli_commands; cmd->name != NULL; cmd++) {
        if (is_abbreviation(word, cmd->name))
            return cmd->name;
        nearest_offer(&near, cmd->name);
    }
    for (const struct synonyms *row = command_synonyms; row->meaning != NULL; row++)
        for (const char *const *synonym = row->words; *synonym != NULL; synonym++)
            nearest_offer(&near, *synonym);
    const char *best = nearest_best(&near);
    if (best != NULL && command_meaning(best) != NULL)
        return command_meaning(best);
    return best;
}

/* Returns the option of `rows` for which `name` is a synonym. Otherwise offers them all to `near` and returns NULL. */
static const char *search_options(const struct arg_row *rows, const char *name, struct nearest *near)
{
    for (const struct arg_row *row = rows; row != NULL && row->key != 0; row++) {
        for (const struct synonyms *synonyms = option_synonyms; synonyms->meaning != NULL; synonyms++)
            if (strcmp(synonyms->meaning, row->name) == 0 && is_synonym(synonyms, name))
                return row->name;
        nearest_offer(near, row->name);
    }
    return NULL;
}

const char *suggest_option(const char *word, const struct arg_row *options)
{
    char name[NEAREST_WORD_MAX + 1];
    struct nearest near;
    snprintf(name, sizeof(name), "%.*s", (int)strcspn(word, "="), word);
    nearest_init(&near, name);
    const char *option = search_options(options, name, &near);
    if (option == NULL)
        option = search_options(args_global, name, &near);
    return option != NULL ? option : nearest_best(&near);
}
