/* All listening sockets of the server, opened before privileges are dropped. */
#ifndef PLATFORM_NET_SOCKETS_H
#define PLATFORM_NET_SOCKETS_H

#include "base/buf.h"
#include "base/json.h"
#include "platform/config/config.h"
#include "platform/net/inherited.h"
#include "platform/net/listen.h"

/* The listening sockets of one connection-oriented protocol. */
struct socket_list {
    struct config_listen at[CONFIG_LIST_MAX]; /* bound addresses, with port 0 replaced by the assigned port */
    int fds[CONFIG_LIST_MAX];
    bool has_created_dir[CONFIG_LIST_MAX]; /* This process created the Unix socket's directory. */
    enum socket_origin origin[CONFIG_LIST_MAX];
    bool is_taken[CONFIG_LIST_MAX];    /* The socket does not listen, because another program had the port. */
    uint64_t free_ms[CONFIG_LIST_MAX]; /* monotonic time since which a taken port has been free, or 0 */
    size_t n;
};

struct sockets {
    struct config_listen dns[CONFIG_LIST_MAX]; /* bound addresses, with port 0 replaced by the assigned port */
    size_t n_dns;
    struct listen_pair *pairs[CONFIG_LIST_MAX]; /* pairs[i] is an owned array of n_pairs[i] socket pairs for dns[i] */
    /* At least one pair per worker. Surplus inherited sockets stay open, because the kernel sends clients to them. */
    unsigned n_pairs[CONFIG_LIST_MAX];
    bool is_dns_from_systemd; /* systemd has passed a DNS socket, and keeps it open when this process ends. */
    struct socket_list registry, http, http_tls;
};

/* An option that lists addresses to listen on. */
struct listen_option {
    const char *name; /* for error messages, such as "[http] listen" */
    const struct config_listen *at;
    size_t n;
};

/* Opens the DNS and registry listeners, reusing inherited sockets and creating missing Unix socket directories. Returns
 * 0 or ERR_IO. On error nothing is left open, and `e`, which must not be NULL, names the option. */
int sockets_open(const struct config *c, unsigned n_workers, struct inherited *inherited, struct sockets *out,
                 struct err *e) MUST_CHECK;
/* Adds the listeners of another protocol after sockets_open(). On error the caller calls sockets_close(). */
int sockets_open_list(const struct listen_option *option, const char *user, struct inherited *inherited,
                      struct socket_list *out, struct err *e) MUST_CHECK;
/* Opens the DNS sockets needed in addition to the inherited ones. They receive traffic immediately, so call this just
 * before the workers start. Returns 0 or ERR_IO. */
int sockets_fill(struct sockets *s, struct err *e) MUST_CHECK;
/* Replaces the reservations (listen.h) that systemd keeps until the unit is stopped, if $ROLLCALLD_RESERVE_PORTS is
 * set. Only with that variable can a port be taken. Call it as the unit's main process. */
void sockets_reserve(struct sockets *s);
/* Listens on the taken ports that have stayed free for a while. Returns one that is still taken, or NULL. */
const struct config_listen *sockets_retry(struct sockets *s, uint64_t now_ms);
/* Closes all sockets, and removes the Unix socket files and directories that this process owns. */
void sockets_close(struct sockets *s);
/* Takes ownership of the inherited Unix socket files after the old process has stopped serving. */
void sockets_own(struct sockets *s);
/* Gives up ownership of the Unix socket files and directories, because the new process continues to use them. */
void sockets_disown(struct sockets *s);
/* Calls `each` for every socket whose port is not taken. Stops at the first error and returns it. */
int sockets_each(const struct sockets *s, int (*each)(void *arg, int fd, enum socket_origin origin),
                 void *arg) MUST_CHECK;
/* Appends the addresses as a comma-separated list, such as "127.0.0.1:53,[::1]:53". */
void sockets_text(const struct config_listen *list, size_t n, struct buf *out);
/* Writes the addresses as a JSON array of strings. */
void sockets_json(struct json *j, const char *key, const struct config_listen *list, size_t n);

#endif
