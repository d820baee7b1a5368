/* Opens all listening sockets of the server, in the configured order. The first failure closes those that are already
 * open. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/net/sockets.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/array.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "platform/net/peer_user.h"
#include "platform/sys/mkdir.h"
#include "platform/sys/sd_notify.h"

#define TAKEN_GRACE_MS 10000 /* The other program, such as Consul, may only be restarting. */

static bool reserves_ports(void)
{
    return !cstr_is_empty(getenv("ROLLCALLD_RESERVE_PORTS"));
}

/* Allocates at least one pair per worker for DNS address `i`, and claims all inherited sockets bound to it. */
static void make_pairs(struct sockets *s, size_t i, unsigned n_workers, struct inherited *inherited)
{
    for (;;) {
        enum socket_origin origin = SOCKET_IS_OURS;
        struct listen_pair pair = {.udp = inherited_take(inherited, &s->dns[i], SOCK_DGRAM, &origin),
                                   .tcp = inherited_take(inherited, &s->dns[i], SOCK_STREAM, NULL)};
        s->is_dns_from_systemd |= origin == SOCKET_IS_SYSTEMD;
        if (s->n_pairs[i] >= n_workers && pair.udp < 0 && pair.tcp < 0)
            return;
        s->pairs[i] = xreallocarray(s->pairs[i], s->n_pairs[i] + 1, sizeof(pair));
        s->pairs[i][s->n_pairs[i]++] = pair;
    }
}

/* Begins the message in `e` with the option that has the address, since the address may be a default. */
static int blame_option(const char *option, struct err *e)
{
    const struct err cause = *e;
    return err_set(e, cause.code, "%s: %s", option, cause.text);
}

/* Opens or inherits the workers' sockets for each address in [dns] listen. After an error, the caller closes them. */
static int open_dns(const struct config *c, unsigned n_workers, struct inherited *inherited, struct sockets *s,
                    struct err *e)
{
    for (size_t i = 0; i < c->dns.n_listen; i++) {
        s->dns[i] = c->dns.listen[i];
        s->n_dns++;
        make_pairs(s, i, n_workers, inherited);
        if (listen_open_pairs(&s->dns[i], s->pairs[i], s->n_pairs[i], e) != 0)
            return blame_option("[dns] listen", e);
    }
    return 0;
}

int sockets_fill(struct sockets *s, struct err *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < s->n_dns; i++)
        rc = listen_fill_pairs(&s->dns[i], s->pairs[i], s->n_pairs[i], e);
    return rc;
}

/* The kernel lets one user's listeners share a reserved port, and each would get half of the connections. */
static int open_reserved(struct socket_list *s, size_t i, struct err *e)
{
    struct listen_address address;
    uid_t user;
    listen_address(&s->at[i], &address);
    bool is_in_use = peer_listener_user((struct sockaddr *)&address.addr, address.len, &user) && user == geteuid();
    int rc = listen_open_reserved(&s->at[i], &s->fds[i], &s->is_taken[i], e);
    if (rc == 0 && is_in_use && !s->is_taken[i])
        return err_set(e, ERR_IO, "cannot listen on %s: another option or server has that address", s->at[i].text);
    return rc;
}

/* Takes listener `i` from the inherited sockets, or else opens it. A missing directory of a Unix socket is created for
 * `user`. */
static int open_one(struct socket_list *s, size_t i, const char *user, struct inherited *inherited, struct err *e)
{
    struct config_listen *at = &s->at[i];
    s->fds[i] = inherited_take(inherited, at, SOCK_STREAM, &s->origin[i]);
    if (s->fds[i] >= 0)
        return listen_adopt(at, SOCK_STREAM, s->fds[i], e);
    if (at->is_unix)
        s->has_created_dir[i] = parent_dir_create(at->path, user);
    else if (at->port != 0 && reserves_ports())
        return open_reserved(s, i, e);
    return listen_open(at, &s->fds[i], e);
}

int sockets_open_list(const struct listen_option *option, const char *user, struct inherited *inherited,
                      struct socket_list *s, struct err *e)
{
    for (size_t i = 0; i < option->n; i++) {
        s->at[i] = option->at[i];
        s->n++;
        if (open_one(s, i, user, inherited, e) != 0)
            return blame_option(option->name, e);
    }
    return 0;
}

/* Closes the listeners, and removes the Unix socket files that this process owns and the directories that it has
 * created. */
static void close_list(struct socket_list *s)
{
    for (size_t i = 0; i < s->n; i++)
        if (s->origin[i] == SOCKET_IS_OURS)
            listen_close(&s->at[i], s->fds[i]);
        else if (s->fds[i] >= 0)
            close(s->fds[i]);
    for (size_t i = 0; i < s->n; i++) /* Remove directories last, because several sockets may share one. */
        if (s->has_created_dir[i])
            parent_dir_remove(s->at[i].path);
}

int sockets_open(const struct config *c, unsigned n_workers, struct inherited *inherited, struct sockets *out,
                 struct err *e)
{
    const struct listen_option registry = {"[registry] listen", c->registry.listen, c->registry.n_listen};
    memset(out, 0, sizeof(*out));
    int rc = open_dns(c, n_workers, inherited, out, e);
    if (rc == 0)
        rc = sockets_open_list(&registry, c->server.user, inherited, &out->registry, e);
    if (rc != 0)
        sockets_close(out);
    return rc;
}

/* Passes the protocol and HTTP listeners that `from` owns to `to`. Unless `to` is this process, also forgets which
 * directories it has created, so that they are not removed at shutdown. */
static void change_origin(struct sockets *s, enum socket_origin from, enum socket_origin to)
{
    struct socket_list *const lists[] = {&s->registry, &s->http, &s->http_tls};
    for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
        for (size_t k = 0; k < lists[i]->n; k++) {
            if (lists[i]->origin[k] == from)
                lists[i]->origin[k] = to;
            if (to != SOCKET_IS_OURS)
                lists[i]->has_created_dir[k] = false;
        }
    }
}

void sockets_own(struct sockets *s)
{
    change_origin(s, SOCKET_IS_INHERITED, SOCKET_IS_OURS);
}

void sockets_disown(struct sockets *s)
{
    change_origin(s, SOCKET_IS_OURS, SOCKET_IS_INHERITED);
}

int sockets_each(const struct sockets *s, int (*each)(void *arg, int fd, enum socket_origin origin), void *arg)
{
    const struct socket_list *const lists[] = {&s->registry, &s->http, &s->http_tls};
    int rc = 0;
    for (size_t i = 0; i < s->n_dns; i++) {
        for (unsigned k = 0; rc == 0 && k < s->n_pairs[i]; k++) {
            rc = each(arg, s->pairs[i][k].udp, SOCKET_IS_OURS);
            if (rc == 0)
                rc = each(arg, s->pairs[i][k].tcp, SOCKET_IS_OURS);
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(lists); i++)
        for (size_t k = 0; rc == 0 && k < lists[i]->n; k++)
            if (!lists[i]->is_taken[k])
                rc = each(arg, lists[i]->fds[k], lists[i]->origin[k]);
    return rc;
}

static void reserve_list(struct socket_list *s)
{
    for (size_t i = 0; i < s->n; i++) {
        if (s->at[i].is_unix || s->is_taken[i] || s->origin[i] == SOCKET_IS_SYSTEMD)
            continue;
        int fd = listen_reserve(&s->at[i], s->fds[i]);
        sd_notify_send_fd("FDSTORE=1\nFDNAME=port\nFDPOLL=0", fd);
        listen_close(&s->at[i], fd);
    }
}

void sockets_reserve(struct sockets *s)
{
    if (!reserves_ports())
        return;
    sd_notify_send("FDSTOREREMOVE=1\nFDNAME=port"); /* The listeners hold the ports meanwhile. */
    reserve_list(&s->registry);
    reserve_list(&s->http);
    reserve_list(&s->http_tls);
}

static void retry_one(struct socket_list *s, size_t i, uint64_t now_ms)
{
    if (!listen_is_free(&s->at[i]))
        s->free_ms[i] = 0;
    else if (s->free_ms[i] == 0)
        s->free_ms[i] = now_ms;
    else if (now_ms - s->free_ms[i] >= TAKEN_GRACE_MS)
        s->is_taken[i] = !listen_retry(&s->at[i], s->fds[i]);
}

const struct config_listen *sockets_retry(struct sockets *s, uint64_t now_ms)
{
    struct socket_list *const lists[] = {&s->http_tls, &s->http, &s->registry};
    const struct config_listen *taken = NULL;
    for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
        for (size_t k = 0; k < lists[i]->n; k++) {
            if (!lists[i]->is_taken[k])
                continue;
            retry_one(lists[i], k, now_ms);
            if (lists[i]->is_taken[k])
                taken = &lists[i]->at[k];
        }
    }
    return taken;
}

void sockets_close(struct sockets *s)
{
    for (size_t i = 0; i < s->n_dns; i++) {
        listen_close_pairs(s->pairs[i], s->n_pairs[i]);
        free(s->pairs[i]);
    }
    close_list(&s->http_tls);
    close_list(&s->http);
    close_list(&s->registry);
    memset(s, 0, sizeof(*s));
}

void sockets_text(const struct config_listen *list, size_t n, struct buf *out)
{
    char text[LISTEN_TEXT_MAX];
    for (size_t i = 0; i < n; i++) {
        if (i > 0)
            buf_putc(out, ',');
        buf_puts(out, listen_text(&list[i], text));
    }
}

void sockets_json(struct json *j, const char *key, const struct config_listen *list, size_t n)
{
    char text[LISTEN_TEXT_MAX];
    json_open(j, key, '[');
    for (size_t i = 0; i < n; i++)
        json_text(j, NULL, listen_text(&list[i], text));
    json_close(j, ']');
}
