/* Reads resolv.conf and the host's other records of its name servers, from which nameserver/forward/defaults.h chooses
 * the default upstreams. It keeps the struct defaults_memory in the state directory. */
#ifndef NAMESERVER_FORWARD_IO_SOURCES_H
#define NAMESERVER_FORWARD_IO_SOURCES_H

#include <limits.h>

#include "nameserver/forward/defaults.h"
#include "platform/net/hostnet/hostnet.h"
#include "platform/net/name_servers.h"
#include "platform/net/sockets.h"

struct upstream_sources { /* The caller zeroes it, and sets the first three members. */
    const struct sockets *sockets;
    const struct hostnet *hostnet;
    bool is_read_only; /* Neither save the memory nor log changes. */

    struct defaults_choice choice;
    struct search_list search;       /* Of the file; empty unless the choice has a fallback. */
    struct server_list live_servers; /* The upstreams of the live sections. */
    uint32_t client_timeout_ms;      /* Of the file; 0 unless this is a local resolver, whose clients all share it. */

    /* The remaining members are private. */
    const char *path;        /* Of the resolv.conf file, or NULL. */
    struct server_list file; /* Its servers, including this one. */
    unsigned n_empty_polls;  /* Consecutive polls that have found no server in it. */
    struct name_servers_records records;
    struct defaults_memory memory;
    char memory_path[PATH_MAX];
    bool is_loaded, is_persistent, is_local_resolver;
};

/* Follows the resolv.conf file `path` from now on, or none if it is NULL, and updates the choice. Borrows `path`. The
 * first call with a path loads the memory. With --dev, the memory is neither loaded nor saved. */
void upstream_sources_configure(struct upstream_sources *s, const char *path, const struct config *c);
/* Reads the files again, and returns true if a public member has changed. A resolv.conf without servers is probably
 * being rewritten, so it is ignored until the second call with `is_poll` that finds it so. */
bool upstream_sources_refresh(struct upstream_sources *s, bool is_poll);
/* Reports that all upstreams of the choice forward back to this server. The next refresh applies any effect. */
void upstream_sources_report_loop(struct upstream_sources *s);
/* Returns true if the host's records are consulted. They say nothing about other files than the system's. */
bool upstream_sources_use_records(const struct upstream_sources *s);
/* Returns the path of the file that names the first upstream, or "" if there is none. */
const char *upstream_sources_origin(const struct upstream_sources *s);

/* Returns true if a query to `server` would reach one of this process's own DNS listeners. */
bool upstream_is_this_server(const struct upstream_sources *s, const struct forward_server *server);
/* Reads a resolv.conf file that is listed in [forward] upstreams. Logs a warning if it is unreadable. */
void upstream_file_read(const char *path, struct server_list *out);
/* Formats the address and port of a server. Returns `out`. */
char *upstream_text(const struct forward_server *server, char out[LISTEN_TEXT_MAX]);

#endif
