/* The daemon's module that starts, reconfigures and stops the HTTP server on the [http] listeners. */
#ifndef API_HTTP_IO_MODULE_H
#define API_HTTP_IO_MODULE_H

#include "control/core/core.h"
#include "platform/net/hostnet/hostnet.h"
#include "platform/net/sockets.h"
#include "control/notify/io/module.h"
#include "nameserver/querylog/querylog.h"
#include "platform/sys/module.h"

struct http_state;

struct http_module_deps {
    struct ev_loop *loop;
    struct main_loop *main_loop;
    const struct loop_time *time;
    struct daemon_callbacks daemon;
    const struct lifecycle *lifecycle;
    const struct cluster_role *role;
    const struct sockets *sockets;
    struct core *core;
    struct alerting *alerting;
    struct querylog *querylog;
    struct answer_reader *reader; /* the control thread's access to the published snapshot */
    const char *node_name;
    const char *node_address; /* changes with MODULE_DEFAULT_ADDRESS_CHANGED */
    const struct hostnet *hostnet;
    const struct node_list *nodes; /* NULL on a standalone server */
};

extern const struct module http_module;
/* Creates the HTTP server and starts to accept connections on its sockets. Returns 0 or httpd_new's error. */
int http_module_start(struct http_state *s, const struct http_module_deps *deps, const struct module_settings *settings,
                      struct err *e) MUST_CHECK;

#endif
