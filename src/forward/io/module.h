/* From [forward] and what the host knows to what the workers do with questions outside the domains. */
#ifndef FORWARD_IO_MODULE_H
#define FORWARD_IO_MODULE_H

#include <ev.h>

#include "nameserver/worker.h"
#include "net/sockets.h"
#include "resolver/cache.h"

#define FORWARDING_FILES CONFIG_LIST_MAX

struct forwarding;

struct forwarding_host {
    struct host_follower follower;
    struct forwarding *owner;
    const char *name; /* of the configuration */
};

struct forwarding_file {
    const char *path; /* of the configuration */
    uint64_t digest;
};

/* Looks at the files that name upstreams, at the names of upstreams, and at the networks of this host. */
struct forwarding {
    struct ev_loop *loop;
    struct hosts *resolved;
    void (*changed)(void *arg);
    void *arg;
    struct ev_timer look;
    struct forwarding_file files[FORWARDING_FILES];
    size_t n_files;
    uint64_t networks; /* their digest */
    struct forwarding_host hosts[FORWARD_SERVERS_MAX];
    size_t n_hosts;
    struct forward_server servers[FORWARD_SERVERS_MAX]; /* those that the workers were told last */
    size_t n_servers;
};

/* Whom `c` names, with the networks that this host has now. */
void forwarding_clients(const struct config_clients *c, struct acl *a);
/* The same with any other list; `add` says false when it is full. */
typedef bool networks_add(void *list, const struct config_network *network);
void forwarding_networks(const struct config_clients *c, networks_add *add, void *list);
/* Fills `outside` and `forward`. Reads the files; what is wrong with them, and with the rest, is told in the log. Host
 * names are known to `f` once they were looked up. `names`: whom to ask for the names of hosts. */
void forwarding_options(const struct forwarding *f, const struct config *c, const struct sockets *sockets,
                        struct worker_options *out, struct forward_options *names);
/* Calls `changed` when one of the files that `c` names changes, what one of its names stands for, or an address of this
 * host; `c` lives as long.
 * Replaces what was watched before. `f` is zero at first but for loop, resolved, changed and arg. */
void forwarding_watch(struct forwarding *f, const struct config *c);
void forwarding_stop(struct forwarding *f);

#endif
