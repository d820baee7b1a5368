/* The options of the agent, from its command line and from [agent] in client.conf. */
#ifndef AGENT_IO_OPTIONS_H
#define AGENT_IO_OPTIONS_H

#include "client/cmdline/cmdline.h"

struct agent_options { /* The strings point into argv or belong to the struct cli. */
    char *services;
    char *address;                  /* NULL to find it */
    char *engines[CONFIG_LIST_MAX]; /* paths of sockets; none selects the usual ones */
    size_t n_engines;
    char *script_user; /* NULL for the default */
    bool compose, image_labels;
    bool routable_only;      /* Off by default, because the containers of a single host need their bridge addresses. */
    bool has_named_services; /* `services` is not the default. */
    bool has_no_engine, is_dry_run;
    struct err empty_services; /* the error to print if `services` is NULL */
};

/* Parses the arguments that follow the program's name, and reads client.conf into `cli`, which cli_init has prepared.
 * Prints any error and returns an exit status. */
int agent_options_parse(struct cli *cli, int argc, char **argv, struct agent_options *out);

#endif
