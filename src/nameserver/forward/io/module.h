/* Derives the workers' forwarding options from [forward], resolv.conf, the upstreams' host names and the host's
 * networks, and keeps them current. */
#ifndef NAMESERVER_FORWARD_IO_MODULE_H
#define NAMESERVER_FORWARD_IO_MODULE_H

#include "nameserver/forward/forward.h"
#include "nameserver/forward/io/acl.h"
#include "nameserver/forward/io/sources.h"
#include "nameserver/forward/io/watch.h"
#include "platform/net/hostnet/hostnet.h"
#include "platform/net/sockets.h"
#include "nameserver/hostnames/cache.h"
#include "nameserver/hostnames/io/cares.h"
#include "platform/sys/module.h"

#define FORWARDING_FILES CONFIG_LIST_MAX

struct forwarding_host {
    struct host_subscriber subscriber;
    struct forwarding *forwarding;
    const char *name; /* Host name of the upstream, borrowed from the configuration. */
};

struct forwarding_file {
    const char *path; /* Borrowed from the configuration. */
    uint64_t digest;
};

struct forward_module_deps {
    struct ev_loop *loop;
    struct daemon_callbacks daemon;
    const struct sockets *sockets;
    const struct hostnet *hostnet;
    struct host_cache *host_cache;
    struct resolver *resolver; /* receives the upstreams that resolve host names */
    unsigned n_workers;
};

struct forwarding {
    struct forward_options options; /* Forwarding options for the workers. */
    struct forward_acl acl;         /* Access list for the workers. */

    /* The remaining members are private to the module. */
    struct forward_module_deps deps;
    const struct config *config;
    const struct forward **workers;
    unsigned n_workers;
    struct ev_timer poll, monitor;
    uint64_t loop_token;   /* Identifies this process in forwarding loop probes. */
    uint32_t failed_polls; /* Consecutive polls in which all default upstreams were failing. */
    bool is_failing;       /* The failure of all default upstreams has been logged. */
    struct forwarding_file files[FORWARDING_FILES];
    size_t n_files;
    struct upstream_sources sources; /* Chooses the default upstreams if a file is their only entry. */
    struct file_watch watch;
    struct forward_returned_probes returned_probes;
    struct server_list logged_loops; /* The upstreams whose current forwarding loop has been logged. */
    struct forwarding_host hosts[FORWARD_SERVERS_MAX];
    size_t n_hosts;
};

extern const struct module forward_module;
/* Computes the forwarding options, configures the resolver, and starts to watch the upstreams and their sources. */
void forward_module_start(struct forwarding *f, const struct forward_module_deps *deps,
                          const struct module_settings *settings);
/* Includes a worker's forwarder in the metrics and in the health of the upstreams. Call it once for each worker. */
void forwarding_add_worker(struct forwarding *f, const struct forward *forwarder);

/* Gives the resolver its upstreams before the module has started. */
void forwarding_configure_resolver(struct resolver *resolver, const struct config *c, const struct sockets *sockets,
                                   const struct hostnet *hostnet);

/* Starts the timer that logs when all default upstreams fail, and when one recovers. */
void forwarding_start_monitor(struct forwarding *f);
/* Emits the forwarding counters and the health of the upstreams, combined over all workers. `self` is a struct
 * forwarding. */
void forwarding_collect(const void *self, struct metric_sink *sink);

#endif
