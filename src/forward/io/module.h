/* Derives the workers' forwarding options from [forward], resolv.conf, the upstreams' host names and the host's
 * networks, and keeps them current. */
#ifndef FORWARD_IO_MODULE_H
#define FORWARD_IO_MODULE_H

#include "forward/forward.h"
#include "forward/io/acl.h"
#include "net/sockets.h"
#include "resolver/cache.h"
#include "sys/module.h"

#define FORWARDING_FILES CONFIG_LIST_MAX

struct forwarding_host {
    struct host_follower follower;
    struct forwarding *owner;
    const char *name; /* of the configuration */
};

struct forwarding_file {
    const char *path; /* of the configuration */
    uint64_t digest;
};

struct forwarding {
    struct forward_options options; /* for the workers */
    struct acl_outside outside;     /* for the workers */
    const struct forward **workers; /* The name server adds the forwarder of each worker, up to env->n_workers. */
    unsigned n_workers;

    /* Private. */
    struct module_env *env;
    struct ev_timer poll, monitor;
    uint64_t loop_token;   /* forward_options.mark */
    uint32_t failed_polls; /* consecutive polls in which all default upstreams were failing */
    bool is_failing;       /* as last logged */
    struct forwarding_file files[FORWARDING_FILES];
    size_t n_files;
    uint64_t networks; /* their digest */
    struct forwarding_host hosts[FORWARD_SERVERS_MAX];
    size_t n_hosts;
};

extern const struct module forward_module;

/* Whom `c` names, with the networks that this host has now. */
void forwarding_clients(const struct config_clients *c, struct acl *a);
/* The same with any other list; `add` says false when it is full. */
typedef bool networks_add(void *list, const struct config_network *network);
void forwarding_networks(const struct config_clients *c, networks_add *add, void *list);
/* Gives env->resolver its upstreams before the module has started. */
void forwarding_configure_resolver(struct module_env *env);

/* monitor.c */
void forwarding_start_monitor(struct forwarding *f);
void forwarding_collect(const void *self, const struct module_env *env, struct metric_sink *sink);

#endif
