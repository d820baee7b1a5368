/* Lets a new server process take over from the running one in a graceful upgrade, through a few blocking requests. On
 * any failure it exits, which makes the old process resume.
 *
 * The upgrade fails if the old process does not exist, refuses (its reason is reported), has another protocol version,
 * times out (daemon/upgrade/handover.c), or uses a different store, whose registrations would be lost. After releasing
 * the registry the old process never refuses. If it disconnects then, it has died, and the new process continues. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/upgrade/new_process.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/log.h"
#include "daemon/server.h"
#include "api/http/options.h"
#include "platform/sys/privileges.h"
#include "platform/sys/sd_notify.h"

/* Waits for the next message. A refusal of the old process becomes an error with its reason. */
static int receive_reply(struct incoming_upgrade *u, struct handover_message *m, struct err *e)
{
    int rc = handover_receive(u->fd, m);
    if (rc == ERR_MORE)
        return err_set(e, rc, "the running server is not responding");
    if (rc != 0)
        return err_set(e, rc, "the running server exited during the upgrade");
    const char *refusal = handover_arguments(m, HANDOVER_ERROR);
    if (refusal != NULL)
        return err_set(e, ERR_UNAVAILABLE, "%s", refusal);
    return 0;
}

/* Receives the old process's greeting, and checks that both processes speak the same protocol. */
static int receive_greeting(struct incoming_upgrade *u, struct err *e)
{
    struct handover_message m;
    int rc = receive_reply(u, &m, e);
    if (rc != 0)
        return rc;
    int version = 0;
    int release_at = 0; /* offset of the old process's PACKAGE_VERSION */
    if (sscanf(m.text, HANDOVER_GREETING " %d %n", &version, &release_at) != 1 || release_at == 0)
        return err_set(e, ERR_FORMAT, "the process on the upgrade socket is not rollcalld");
    if (version != HANDOVER_VERSION)
        return err_set(
            e, ERR_FORMAT,
            "the running server is rollcalld %.40s, which does not support a graceful upgrade to " PACKAGE_VERSION
            " (handover protocol %d instead of %d); restart it",
            m.text + release_at, version, HANDOVER_VERSION);
    return 0;
}

/* Adds the descriptors of a HANDOVER_SOCKETS message to `inherited`. On error, closes them instead. The message has
 * one letter per descriptor, which is 's' if systemd has opened it. */
static int take_sockets(const struct handover_message *m, struct inherited *inherited)
{
    const char *origins = handover_arguments(m, HANDOVER_SOCKETS);
    int rc = 0;
    if (origins == NULL || strlen(origins) != m->n_fds)
        rc = ERR_FORMAT;
    for (size_t i = 0; i < m->n_fds; i++)
        if (rc == 0)
            inherited_add(inherited, m->fds[i], origins[i] == 's' ? SOCKET_IS_SYSTEMD : SOCKET_IS_INHERITED);
        else
            close(m->fds[i]);
    return rc;
}

/* Receives the messages that follow the greeting, up to HANDOVER_STORE. They supply the listening sockets for
 * `inherited`, systemd's notification socket and u->store. */
static int receive_sockets(struct incoming_upgrade *u, struct inherited *inherited, struct err *e)
{
    for (;;) {
        struct handover_message m;
        int rc = receive_reply(u, &m, e);
        if (rc != 0)
            return rc;

        const char *store = handover_arguments(&m, HANDOVER_STORE);
        if (store != NULL) {
            strcpy(u->store, store); /* as large as a whole message */
            return 0;
        }
        const char *supervisor = handover_arguments(&m, HANDOVER_SUPERVISOR);
        if (supervisor != NULL) {
            sd_notify_set_socket(supervisor);
            continue;
        }
        rc = take_sockets(&m, inherited);
        if (rc != 0)
            return err_set(e, rc, "cannot take over the sockets of the running server: %s", err_string(rc));
    }
}

/* Connects to the old process and receives its listening sockets. */
static int connect_to_old_process(struct incoming_upgrade *u, const struct config *c, struct inherited *inherited,
                                  struct err *e)
{
    char name[LISTEN_TEXT_MAX];
    if (c->dns.n_listen == 0)
        return err_set(e, ERR_BADARG, "--replace requires an address in [dns] listen to locate the running server");
    int rc = handover_connect(listen_text(&c->dns.listen[0], name), privileges_uid(c->server.user), &u->fd, e);
    if (rc == ERR_NOTFOUND)
        return err_set(e, rc, "there is no server on %s to replace; start without --replace", name);
    if (rc != 0)
        return rc;
    rc = receive_greeting(u, e);
    if (rc != 0)
        return rc;
    return receive_sockets(u, inherited, e);
}

/* Stores the contents of a HANDOVER_RELEASED message in `u`. */
static int parse_released(const struct handover_message *m, struct incoming_upgrade *u, struct err *e)
{
    int path_at = 0;
    int n = sscanf(m->text, HANDOVER_RELEASED " %" SCNu64 " %" SCNu64 " %n", &u->registry_id, &u->revision, &path_at);
    if (n != 2 || path_at == 0)
        return err_set(e, ERR_FORMAT, "unexpected upgrade message from the running server: %s", m->text);
    strcpy(u->saved_path, m->text + path_at); /* as large as a whole message */
    u->hosts_fd = -1;
    u->leases_fd = -1;
    if (m->n_fds == 2) {
        u->hosts_fd = m->fds[0];
        u->leases_fd = m->fds[1];
    }
    return 0;
}

int new_process_take_registry(struct server *s, struct err *e)
{
    struct incoming_upgrade *u = &s->upgrade_in;
    char store[sizeof(u->store)];
    snprintf(store, sizeof(store), "%s %s", s->store_vtable->name, server_store_file(s));
    if (strcmp(store, u->store) != 0) {
        return err_set(e, ERR_BADARG,
                       "[store] differs from that of the running server (%s); stop the server to change its store",
                       u->store);
    }

    s->operators.old_process = handover_peer(u->fd);
    int rc = handover_send_text(u->fd, HANDOVER_RELEASE);
    if (rc != 0)
        return err_set(e, rc, "the running server exited during the upgrade");

    struct handover_message m;
    rc = receive_reply(u, &m, e);
    if (rc != 0)
        return rc;
    rc = parse_released(&m, u, e);
    s->lifecycle.replaces_loaded = u->revision != HANDOVER_NOT_LOADED;
    return rc;
}

/* Announces that this process serves DNS, waits until the old process has stopped serving it or has died, and closes
 * the connection. */
static void retire_old_process(struct incoming_upgrade *u)
{
    struct handover_message m;
    int rc = handover_send_text(u->fd, HANDOVER_SERVING);
    if (rc == 0)
        do {
            rc = handover_receive(u->fd, &m);
        } while (rc == ERR_MORE); /* No timeout: both processes may serve DNS, but only one may accept writes. */
    if (rc != 0) {
        log_event(LOG_LEVEL_WARN, "old_process_died", "reason",
                  "the old process exited unexpectedly during the upgrade; the new process continues", NULL);
    }
    close(u->fd);
    u->fd = -1;
}

/* ── server startup ── */

/* Opens the sockets that the configuration lists, and prefers those in `inherited`. */
static int open_listeners(struct server *s, struct inherited *inherited, struct err *e)
{
    const struct config *c = s->inputs->config;
    const struct config_http *http = http_config(c);
    const struct listen_option plain = {"[http] listen", http->listen, http->n_listen};
    const struct listen_option tls = {"[http] tls_listen", http->tls_listen, http->n_tls_listen};
    int rc = sockets_open(c, s->n_workers, inherited, &s->sockets, e);
    if (rc != 0)
        return rc;
    rc = sockets_open_list(&plain, c->server.user, inherited, &s->sockets.http, e);
    if (rc != 0)
        return rc;
    return sockets_open_list(&tls, c->server.user, inherited, &s->sockets.http_tls, e);
}

int server_open_sockets(struct server *s, bool replaces, struct err *e)
{
    struct inherited inherited = {.n = 0};
    inherited_from_systemd(&inherited);
    int rc = 0;
    if (replaces)
        rc = connect_to_old_process(&s->upgrade_in, s->inputs->config, &inherited, e);
    if (rc == 0)
        rc = open_listeners(s, &inherited, e);
    if (rc != 0)
        sockets_close(&s->sockets);
    else if (!replaces)
        sockets_reserve(&s->sockets);
    inherited_close(&inherited);
    return rc;
}

void server_pause(struct server *s, bool is_paused)
{
    main_loop_pause_clock(s->main_loop, is_paused);
    modules_emit(&s->modules, is_paused ? MODULE_PAUSE : MODULE_RESUME);
}

int server_take_over(struct server *s, struct err *e)
{
    if (s->upgrade_in.fd >= 0) {
        server_hosts_read(s, s->upgrade_in.hosts_fd);
        int rc = server_start_workers(s, e);
        if (rc != 0)
            return rc;
        retire_old_process(&s->upgrade_in);
        s->lifecycle.upgrade = UPGRADE_NONE;
        sockets_own(&s->sockets);
        /* `rollcall cluster init` pauses the server in this way, and needs the ports again. */
        bool has_only_unix = s->sockets.http.n == 0 && s->sockets.registry.n == 1 && s->sockets.registry.at[0].is_unix;
        if (!has_only_unix)
            sockets_reserve(&s->sockets);
        server_pause(s, false);
    }
    old_process_listen(s);
    return 0;
}
