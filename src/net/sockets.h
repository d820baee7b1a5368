/* All listening sockets of the server, opened before privileges are dropped. */
#ifndef NET_SOCKETS_H
#define NET_SOCKETS_H

#include "base/buf.h"
#include "base/json.h"
#include "config/config.h"
#include "net/inherited.h"
#include "net/listen.h"

/* Of a protocol with connections. */
struct socket_list {
    struct config_listen at[CONFIG_LIST_MAX]; /* with the ports that were really taken */
    int fds[CONFIG_LIST_MAX];
    bool has_made_folder[CONFIG_LIST_MAX]; /* of a Unix socket */
    enum socket_owner owner[CONFIG_LIST_MAX];
    size_t n;
};

struct sockets {
    struct config_listen dns[CONFIG_LIST_MAX]; /* with the ports that were really taken */
    size_t n_dns;
    struct listen_pair *pairs[CONFIG_LIST_MAX]; /* owned: n_pairs for each of `dns` */
    /* as many as workers, or more: a socket that clients are sent to is never closed */
    unsigned n_pairs[CONFIG_LIST_MAX];
    struct socket_list registry, http, http_tls;
};

/* All or none, missing folders of Unix sockets included; what is among the `given` ones is not opened anew. ERR_IO with
 * a text. */
int sockets_open(const struct config *c, unsigned n_workers, struct given *given, struct sockets *out,
                 struct err *e) MUST_CHECK;
/* Adds the listeners of another protocol after sockets_open(). On error the caller calls sockets_close(). */
int sockets_open_list(const struct config_listen *at, size_t n, const char *user, struct given *given,
                      struct socket_list *out, struct err *e) MUST_CHECK;
/* Opens those that are missing beside given ones, since clients are sent to them at once. Before workers start. */
int sockets_fill(struct sockets *s, struct err *e) MUST_CHECK;
/* Removes the files of Unix sockets, too, and the folders made for them. */
void sockets_close(struct sockets *s);
/* The server that they were inherited from has gone: their files are ours. */
void sockets_own(struct sockets *s);
/* Another process goes on with them: their files and folders are its business. */
void sockets_leave(struct sockets *s);
/* All of them, one by one, until `each` returns an error, which is returned. */
int sockets_each(const struct sockets *s, int (*each)(void *arg, int fd, enum socket_owner owner),
                 void *arg) MUST_CHECK;
/* "127.0.0.1:53,[::1]:53" */
void sockets_text(const struct config_listen *list, size_t n, struct buf *out);
/* ["127.0.0.1:53", ...] */
void sockets_json(struct json *j, const char *key, const struct config_listen *list, size_t n);

#endif
