/* Declares the options that say where the registry is stored, the [store] section of the configuration. */
#ifndef CONTROL_STORE_OPTIONS_H
#define CONTROL_STORE_OPTIONS_H

#include "platform/config/config.h"

struct config_store {
    enum { STORE_TYPE_MEMORY, STORE_TYPE_SQLITE, STORE_TYPE_ETCD } type;
    char *path; /* SQLite file, or NULL for registry.db in the state directory */
};

extern const struct config_section store_section;

/* Returns the [store] values, which live as long as `c`. */
static inline const struct config_store *store_config(const struct config *c)
{
    return config_values(c, &store_section)->items;
}

bool config_is_cluster(const struct config *c); /* true if etcd is the store */

#endif
