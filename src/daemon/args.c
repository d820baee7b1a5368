/* Parses the command line of rollcalld. One table defines the options and their help texts. Shortcuts such as --dns set
 * a configuration key. Like -o, they are applied after the file and the environment, in command-line order. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/args.h"

#include <getopt.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/text/ascii.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "daemon/schema.h"

struct row {
    const char *name;
    char letter;     /* short option, or 0 if there is none */
    const char *arg; /* argument name for --help, or NULL if the option takes no argument */
    const char *key; /* configuration key that the option sets, or NULL */
    const char *help;
};

enum {
    ROW_CONFIG,
    ROW_TEST,
    ROW_SHOW,
    ROW_REPAIR,
    ROW_DEV,
    ROW_DNS,
    ROW_REGISTRY,
    ROW_HTTP,
    ROW_OPTION,
    ROW_RELOAD,
    ROW_REPLACE,
    ROW_BACKGROUND,
    ROW_READY_FD,
    ROW_VERSION,
    ROW_HELP,
    ROWS
};

static const struct row rows[ROWS] = {
    [ROW_CONFIG] = {"config", 'c', "FILE", NULL,
                    "read this file and the conf.d beside it (default: " ROLLCALL_CONFIG ", if it exists)"},
    [ROW_TEST] = {"test", 't', NULL, NULL, "validate the configuration and the files it refers to, then exit"},
    [ROW_SHOW] = {"show-config", 0, NULL, NULL, "print each configured value with its file and line, then exit"},
    [ROW_REPAIR] = {"repair", 0, NULL, NULL, "rebuild a damaged SQLite store from its intact rows, then exit"},
    [ROW_DEV] = {"dev", 0, NULL, NULL,
                 "development mode: in-memory store, verbose log, DNS 127.0.0.1:5300, "
                 "protocol 127.0.0.1:5380, HTTP 127.0.0.1:8500"},
    [ROW_DNS] = {"dns", 0, "ADDRESS:PORT", "dns.listen", "listen for DNS queries on these comma-separated addresses"},
    [ROW_REGISTRY] = {"registry", 0, "ADDRESS:PORT", "registry.listen",
                      "listen for the rollcall protocol on these addresses"},
    [ROW_HTTP] = {"http", 0, "ADDRESS:PORT", "http.listen", "listen for HTTP on these addresses"},
    [ROW_OPTION] = {"option", 'o', "SECTION.KEY=VALUE", NULL, "override an option of the configuration file"},
    [ROW_RELOAD] = {"reload", 0, "PID", NULL, "make a running server reload its files, and report the result"},
    [ROW_REPLACE] = {"replace", 0, NULL, NULL,
                     "graceful upgrade: take over the running server's sockets and registrations"},
    [ROW_BACKGROUND] = {"background", 0, NULL, NULL,
                        "run in the background; the command returns when the server is ready"},
    [ROW_READY_FD] = {"ready-fd", 0, "N", NULL,
                      "when ready, write the listen addresses to this file descriptor as a JSON line"},
    [ROW_VERSION] = {"version", 0, NULL, NULL, "print the version"},
    [ROW_HELP] = {"help", 'h', NULL, NULL, "print this help"},
};

#define LONG_OPTION_BASE 256 /* getopt_long returns LONG_OPTION_BASE + i for the long form of rows[i] */

void options_help(FILE *to)
{
    fprintf(to, "usage: rollcalld [OPTION]...\n\nA service discovery server: services register, "
                "and clients find them through DNS.\n\n");
    for (size_t i = 0; i < ROWS; i++) {
        const struct row *row = &rows[i];
        char left[48];
        char letter[5] = "    ";
        if (row->letter != 0)
            snprintf(letter, sizeof(letter), "-%c, ", row->letter);
        if (row->arg != NULL)
            snprintf(left, sizeof(left), "%s--%s %s", letter, row->name, row->arg);
        else
            snprintf(left, sizeof(left), "%s--%s", letter, row->name);
        fprintf(to, "  %-31s %s\n", left, row->help);
    }
    if (!WITH_HTTP)
        fprintf(to, "\nHTTP is not available, because rollcalld was built with --without-http.\n");
    fprintf(to, "\nManual: rollcalld(8), rollcalld.conf(5). Command-line client: rollcall(1).\n");
}

/* Adds an override. "section.key" is split at the last dot, so that the section may have a name ("service web").
 * `value` is borrowed. Returns 0 or ERR_BADARG. */
static int add_override(struct options *o, const char *key, size_t key_len, const char *value, struct err *e)
{
    size_t n = o->source.n_overrides;
    const char *dot = memrchr(key, '.', key_len);
    if (dot == NULL || dot == key || dot + 1 == key + key_len)
        return err_set(e, ERR_BADARG, "invalid -o \"%s\": expected SECTION.KEY=VALUE, such as -o dns.ttl=10s", key);
    if (n == OPTIONS_OVERRIDES_MAX)
        return err_set(e, ERR_BADARG, "more than %d options on the command line; use a configuration file",
                       OPTIONS_OVERRIDES_MAX);
    char *text = xstrndup(key, key_len);
    text[dot - key] = '\0';
    o->names[n] = text;
    o->overrides[n] = (struct config_override){.section = text, .key = text + (dot - key) + 1, .value = value};
    o->source.n_overrides++;
    return 0;
}

/* Treats ROLLCALLD_OPT_DNS_TTL_MIN=1s as -o dns.ttl_min=1s. */
static int add_variable(struct options *o, const char *variable, struct err *e)
{
    char key[64] = "";
    const char *name = variable + strlen(OPTIONS_ENV_PREFIX);
    size_t len = strcspn(name, "=");
    size_t dot = strcspn(name, "_"); /* The first underscore ends the section. */
    if (dot + 1 >= len || len >= sizeof(key) || name[len] != '=')
        return err_set(e, ERR_BADARG, "invalid variable %.*s: expected " OPTIONS_ENV_PREFIX "SECTION_KEY",
                       (int)strcspn(variable, "="), variable);
    for (size_t i = 0; i < len; i++)
        key[i] = ascii_to_lower(name[i]);
    key[dot] = '.';
    o->has_variables = true;
    return add_override(o, key, len, name + len + 1, e);
}

/* Parses the positive argument of rows[row]. `expected` describes it in the error. */
static int parse_number(size_t row, const char *text, const char *expected, int *out, struct err *e)
{
    uint64_t n;
    if (!number_parse(text, 1, INT_MAX, &n))
        return err_set(e, ERR_BADARG, "invalid --%s \"%s\": expected %s", rows[row].name, text, expected);
    *out = (int)n;
    return 0;
}

/* Records the command-line option rows[row], with its argument `arg`, in `o`. Shortcuts such as --dns become
 * configuration overrides. Returns 0 or ERR_BADARG. */
static int apply_option(struct options *o, size_t row, const char *arg, struct err *e)
{
    const char *eq;
    switch (row) {
    case ROW_CONFIG:
        o->source.path = arg;
        o->has_config_path = true;
        return 0;
    case ROW_TEST:
        o->action = OPTIONS_TEST;
        return 0;
    case ROW_SHOW:
        o->action = OPTIONS_SHOW;
        return 0;
    case ROW_REPAIR:
        o->action = OPTIONS_REPAIR;
        return 0;
    case ROW_DEV:
        o->source.is_dev = true;
        return 0;
    case ROW_OPTION:
        eq = strchr(arg, '=');
        if (eq == NULL)
            return err_set(e, ERR_BADARG, "invalid -o \"%s\": expected SECTION.KEY=VALUE, such as -o dns.ttl=10s", arg);
        return add_override(o, arg, (size_t)(eq - arg), eq + 1, e);
    case ROW_RELOAD:
        o->action = OPTIONS_RELOAD;
        return parse_number(row, arg, "the process ID of the server", &o->reload_pid, e);
    case ROW_REPLACE:
        o->replaces = true;
        return 0;
    case ROW_BACKGROUND:
        o->is_background = true;
        return 0;
    case ROW_READY_FD:
        return parse_number(row, arg, "the number of an open file descriptor", &o->ready_fd, e);
    case ROW_VERSION:
        o->action = OPTIONS_VERSION;
        return 0;
    case ROW_HELP:
        o->action = OPTIONS_HELP;
        return 0;
    default:
        return add_override(o, rows[row].key, strlen(rows[row].key), arg, e);
    }
}

/* Maps a return value of getopt_long to an index in `rows`, or to ROWS if it is unknown. */
static size_t row_of(int value)
{
    for (size_t i = 0; i < ROWS; i++)
        if (value == LONG_OPTION_BASE + (int)i || (rows[i].letter != 0 && value == rows[i].letter))
            return i;
    return ROWS;
}

#define SHORTS_SIZE (2 * ROWS + 2)

/* Builds the two tables of getopt_long from `rows`. `longs` must be zeroed. */
static void getopt_tables(struct option longs[ROWS + 1], char shorts[SHORTS_SIZE])
{
    size_t n = 0;
    shorts[n++] = ':'; /* The leading colon suppresses getopt's own error messages. */
    for (size_t i = 0; i < ROWS; i++) {
        longs[i] = (struct option){
            .name = rows[i].name,
            .has_arg = rows[i].arg != NULL ? required_argument : no_argument,
            .val = LONG_OPTION_BASE + (int)i,
        };
        if (rows[i].letter != 0) {
            shorts[n++] = rows[i].letter;
            if (rows[i].arg != NULL)
                shorts[n++] = ':';
        }
    }
    shorts[n] = '\0';
}

/* Adds a configuration override for each ROLLCALLD_OPT_* variable. Stops at the first error. */
static int read_environment(struct options *o, struct err *e)
{
    for (char **variable = environ; *variable != NULL; variable++) {
        if (!ascii_has_prefix(*variable, OPTIONS_ENV_PREFIX))
            continue;
        int rc = add_variable(o, *variable, e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

int options_parse(int argc, char **argv, struct options *out, struct err *e)
{
    struct option longs[ROWS + 1] = {0};
    char shorts[SHORTS_SIZE];
    getopt_tables(longs, shorts);

    memset(out, 0, sizeof(*out));
    out->ready_fd = -1;
    out->source.schema = &daemon_schema;
    out->source.overrides = out->overrides;
    int rc = read_environment(out, e);
    if (rc != 0)
        return rc;

    optind = 1;
    for (;;) {
        int value = getopt_long(argc, argv, shorts, longs, NULL);
        if (value == -1)
            break;
        if (value == ':')
            return err_set(e, ERR_BADARG, "%s: needs a value", argv[optind - 1]);
        size_t row = row_of(value);
        if (row == ROWS)
            return err_set(e, ERR_BADARG, "%s: unknown option; see --help", argv[optind - 1]);
        rc = apply_option(out, row, optarg, e);
        if (rc != 0)
            return rc;
    }

    if (optind < argc)
        return err_set(e, ERR_BADARG, "unexpected argument \"%s\"; see --help", argv[optind]);
    return 0;
}

void options_fini(struct options *o)
{
    for (size_t i = 0; i < o->source.n_overrides; i++)
        free(o->names[i]);
}
