/* Declares the options for importing services from a running Consul, the [consul] section of the configuration. */
#ifndef CONTROL_SYNC_OPTIONS_H
#define CONTROL_SYNC_OPTIONS_H

#include "platform/config/config.h"

#define CONSUL_URL_MAX 500

struct config_consul {
    char *import, *token_file, *ca_file; /* Each may be NULL. */
};

extern const struct config_section consul_section;

static inline const struct config_consul *consul_config(const struct config *c) /* `c` owns the result. */
{
    return config_values(c, &consul_section)->items;
}

#endif
