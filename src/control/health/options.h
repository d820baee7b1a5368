/* Declares the options for health checking, the [health] section of the configuration. */
#ifndef CONTROL_HEALTH_OPTIONS_H
#define CONTROL_HEALTH_OPTIONS_H

#include "platform/config/config.h"

struct config_health {
    uint32_t max_probes;
    struct config_network allow[CONFIG_LIST_MAX];
    size_t n_allow;
    uint32_t flap_changes, flap_window_ms, flap_suppress_ms;
    char *ca_file; /* CA certificates for TLS checks, or NULL for the system's trust store */
};

extern const struct config_section health_section;

static inline const struct config_health *health_config(const struct config *c) /* `c` owns the result. */
{
    return config_values(c, &health_section)->items;
}

#endif
