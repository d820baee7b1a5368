/* The [etcd] section of the configuration. It is compiled with --without-etcd too, so it uses nothing else in this
 * directory. */
#ifndef PLATFORM_ETCD_OPTIONS_H
#define PLATFORM_ETCD_OPTIONS_H

#include "platform/config/config.h"

struct ini_section;

enum config_import_form { IMPORT_SKYDNS, IMPORT_ENDPOINTS, IMPORT_PLAIN };

struct config_import { /* One import or export element, such as "skydns:/skydns" or "plain:=web|api". */
    enum config_import_form form;
    bool is_names;  /* `keys` lists service names, each of which is an etcd key. */
    char keys[256]; /* The key prefix, or service names separated by '|'. */
};

struct config_etcd {
    char *endpoints[CONFIG_LIST_MAX]; /* "10.0.0.5:2379", "[2001:db8::5]:2379", "etcd-1.example:2379" */
    size_t n_endpoints;
    char *prefix;
    char *node;    /* Node name, or NULL to use the host name. */
    char *address; /* Advertised address, such as "10.0.0.5:5380"; if NULL, config_node_listener selects one. */
    uint32_t session_s, max_staleness_ms, stale_ms, node_grace_ms, snapshot_max_age_ms, compact_ms;
    uint64_t quota; /* etcd's storage quota, in bytes. */
    bool has_tls;
    char *ca_file, *cert_file, *key_file;
    char *user, *password_file;
    struct config_import import[CONFIG_LIST_MAX];
    size_t n_import;
    struct config_import export[CONFIG_LIST_MAX];
    size_t n_export;
};

extern const struct config_section etcd_section;

static inline const struct config_etcd *etcd_config(const struct config *c) /* Returns [etcd], owned by `c`. */
{
    return config_values(c, &etcd_section)->items;
}

/* Validates the section. The rules for a node apply only if `is_cluster`, that is, if etcd is the store. ERR_BADARG. */
int etcd_config_verify(const struct ini_section *s, const struct config *c, bool is_cluster, struct err *e) MUST_CHECK;
/* Returns the index of the first [registry] listener that other nodes can reach, or -1. --dev allows loopback. */
int config_node_listener(const struct config *c);

#endif
