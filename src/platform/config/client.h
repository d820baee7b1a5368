/* The section [client] of client.conf, with the client programs' connection settings. */
#ifndef PLATFORM_CONFIG_CLIENT_H
#define PLATFORM_CONFIG_CLIENT_H

#include "platform/config/option.h"

/* A string is NULL if it is not set. */
struct client_config {
    char *server; /* addresses, separated by commas without spaces */
    bool has_tls;
    char *tls_ca; /* an absolute path, like token_file; only with has_tls */
    char *token_file;
    const char *server_file, *tls_file; /* the files that set `server` and has_tls; owned by the config */
};

/* The schema of client.conf for one program. It points into itself, so it must not be copied. */
struct client_schema {
    struct config_schema schema;
    const struct config_section *sections[2];
};

/* Prepares a schema of [client] and `agent`, the definition of [agent]. If that is NULL, [agent] is skipped. */
void client_schema_init(struct client_schema *s, const struct config_section *agent);
/* Returns the values of [client] in a configuration of that schema. */
const struct client_config *client_config(const struct config *c);

#endif
