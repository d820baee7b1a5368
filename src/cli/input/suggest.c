/* Suggests what the user meant by an unknown command.
 *
 * The words of other tools are only suggested and never run, so that scripts have one spelling to rely on. They take
 * precedence over similar spellings, which can have the opposite meaning, as with "unregister" and "register". */
#include "cli/input/suggest.h"

#include <string.h>
#include <strings.h>

#include "base/text/nearest.h"
#include "cli/cli.h"
#include "client/cmdline/synonyms.h"

#define PREFIX_MIN 3 /* letters of an abbreviation */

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
    {"events", {"logs", "log", "history", "audit"}},
    {"queries", {"monitor", "top"}},
    {"silence", {"mute"}},
    {"silence SERVICE 0", {"unsilence", "unmute"}},
    {"status", {"info", "ping", "stats", "metrics"}},
    {"status cluster", {"members", "nodes", "node", "peers", "operator", "cluster-info"}},
    {"doctor", {"debug", "diagnose", "check", "troubleshoot"}},
    {"import", {"apply", "load"}},
    {"import --dry-run", {"validate"}},
    {"backup", {"snapshot", "save", "dump"}},
    {"sudo systemctl reload rollcalld", {"reload"}},
    {"sudo systemctl restart rollcalld", {"restart"}},
    {"token", {"acl", "auth", "login"}},
    {"forget", {"force-leave"}},
    {"cluster init", {"init"}},
    {"cluster join", {"join"}},
    {"cluster leave", {"leave"}},
    {"help", {"help", "commands", "man"}},
    {"--version", {"version"}},
    {NULL, {NULL}},
};

static bool is_abbreviation(const char *word, const char *name)
{
    return strlen(word) >= PREFIX_MIN && strncasecmp(word, name, strlen(word)) == 0;
}

/* Returns the meaning of a word in command_synonyms, or NULL. */
static const char *command_meaning(const char *word)
{
    for (const struct synonyms *row = command_synonyms; row->meaning != NULL; row++)
        if (synonyms_include(row, word))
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

const char *suggest_among(const char *word, char *const *names, size_t n)
{
    struct nearest near;
    nearest_init(&near, word);
    for (size_t i = 0; i < n; i++) {
        if (is_abbreviation(word, names[i]))
            return names[i];
        nearest_offer(&near, names[i]);
    }
    return nearest_best(&near);
}
