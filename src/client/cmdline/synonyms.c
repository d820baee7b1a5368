#include "client/cmdline/synonyms.h"

#include <string.h>
#include <strings.h>

#include "base/text/cstr.h"
#include "base/text/nearest.h"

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

bool synonyms_include(const struct synonyms *row, const char *word)
{
    for (const char *const *synonym = row->words; *synonym != NULL; synonym++)
        if (strcasecmp(*synonym, word) == 0)
            return true;
    return false;
}

/* Returns the option of `rows` for which `name` is a synonym. Otherwise offers them all to `near` and returns NULL. */
static const char *search_options(const struct arg_row *rows, const char *name, struct nearest *near)
{
    for (const struct arg_row *row = rows; row != NULL && row->key != 0; row++) {
        for (const struct synonyms *synonyms = option_synonyms; synonyms->meaning != NULL; synonyms++)
            if (strcmp(synonyms->meaning, row->name) == 0 && synonyms_include(synonyms, name))
                return row->name;
        nearest_offer(near, row->name);
    }
    return NULL;
}

const char *suggest_option(const char *word, const struct arg_row *options)
{
    char name[NEAREST_WORD_MAX + 1];
    struct nearest near;
    CSTR_COPY_UNTIL(name, word, "=");
    nearest_init(&near, name);
    const char *option = search_options(options, name, &near);
    if (option == NULL)
        option = search_options(args_global, name, &near);
    return option != NULL ? option : nearest_best(&near);
}
