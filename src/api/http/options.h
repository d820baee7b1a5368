/* The options of the [http] section of the configuration file. This part is compiled with --without-http too, so it
 * uses nothing else in this directory. */
#ifndef API_HTTP_OPTIONS_H
#define API_HTTP_OPTIONS_H

#include "platform/config/config.h"

enum agent_per_host { AGENT_PER_HOST_AUTO, AGENT_PER_HOST_YES, AGENT_PER_HOST_NO };

struct config_http {
    struct config_listen listen[CONFIG_LIST_MAX], tls_listen[CONFIG_LIST_MAX];
    size_t n_listen, n_tls_listen;
    char *tls_cert, *tls_key, *tls_client_ca; /* paths of PEM files, or NULL if unset */
    char *datacenter;
    enum agent_per_host agent_per_host;
    bool insecure;
    struct dns_name names[CONFIG_LIST_MAX]; /* host names that are accepted without a token */
    size_t n_names;
    uint32_t clients, clients_per_address;
};

extern const struct config_section http_section;

static inline const struct config_http *http_config(const struct config *c) /* Returns [http], owned by `c`. */
{
    return config_values(c, &http_section)->items;
}

#endif
