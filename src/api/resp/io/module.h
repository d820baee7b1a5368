/* Serves the rollcall protocol on the [registry] listeners. */
#ifndef API_RESP_IO_MODULE_H
#define API_RESP_IO_MODULE_H

#include "control/core/core.h"
#include "nameserver/workers/flush.h"
#include "platform/net/sockets.h"
#include "platform/net/tls.h"
#include "control/notify/io/module.h"
#include "api/resp/command.h"
#include "platform/sys/module.h"

struct protocol_state;

struct protocol_module_deps {
    struct ev_loop *loop;
    struct main_loop *main_loop;
    const struct loop_time *time;
    struct daemon_callbacks daemon;
    const struct lifecycle *lifecycle;
    const struct sockets *sockets;
    struct core *core;
    struct alerting *alerting;
    struct querylog *querylog;
    struct flusher *flusher;
    const struct command_shared *shared_settings;
    const struct command_cluster *cluster; /* NULL on a standalone server */
    const char *local_client_address;      /* see struct command_server */
    const char *node_ip;                   /* the address that other nodes connect to; NULL on a standalone server */
};

extern const struct module protocol_module;
/* Creates the protocol server and starts to accept connections on its sockets. */
void protocol_module_start(struct protocol_state *p, const struct protocol_module_deps *deps,
                           const struct module_settings *settings);
/* Returns the TLS settings for connections to other nodes, or NULL for cleartext. A reload invalidates the result. */
struct tls *protocol_module_node_tls(const struct protocol_state *p);

#endif
