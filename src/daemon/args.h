/* The command line of rollcalld. */
#ifndef DAEMON_ARGS_H
#define DAEMON_ARGS_H

#include <stdbool.h>
#include <stdio.h>

#include "base/err.h"
#include "platform/config/config.h"

#define OPTIONS_OVERRIDES_MAX 128
#define OPTIONS_ENV_PREFIX    "ROLLCALLD_OPT_" /* Kubernetes sets ROLLCALLD_* for a service named rollcalld. */

enum options_action {
    OPTIONS_RUN,
    OPTIONS_TEST,
    OPTIONS_SHOW,
    OPTIONS_REPAIR,
    OPTIONS_RELOAD,
    OPTIONS_VERSION,
    OPTIONS_HELP
};

struct options {
    enum options_action action;
    int ready_fd; /* descriptor from --ready-fd, or -1 */
    int reload_pid;
    bool has_config_path, has_variables;
    bool replaces; /* --replace: take over from the running server */
    bool is_background;
    struct config_source source; /* points into this struct and into argv */
    struct config_override overrides[OPTIONS_OVERRIDES_MAX];
    char *names[OPTIONS_OVERRIDES_MAX]; /* owned copies of the section and key names in `overrides` */
};

/* Parses the environment and `argv`. Returns 0 or ERR_BADARG. Call options_fini in every case. */
int options_parse(int argc, char **argv, struct options *out, struct err *e) MUST_CHECK;
void options_fini(struct options *o);
/* Prints the --help text. */
void options_help(FILE *to);

#endif
