/* Everything that is read from files: configuration, zone files, password, tokens. Read whole or not at all, at start,
 * by -t and on reload, so that what -t accepts is what a start or a reload accepts. */
#ifndef DAEMON_INPUTS_H
#define DAEMON_INPUTS_H

#include "config/config.h"
#include "daemon/modules.h"
#include "publish/io/zones.h"

struct inputs {
    struct config *config;
    struct names names;
    struct module_files files;
};

/* On failure nothing is left to free. */
int inputs_load(const struct config_source *src, struct inputs **out, struct err *e) MUST_CHECK;
void inputs_free(struct inputs *in); /* NULL is allowed */

#endif
