/* The new process takes over from a running server through a few blocking requests. On any failure it exits, which
 * makes the old process resume.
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
#include "http/options.h"
#include "sys/privileges.h"
#include "sys/sd_notify.h"

static int receive_reply(struct incoming_upgrade *p, struct handover_message *m, struct err *e)
{
    int rc = handover_receive(p->fd, m);
    if (rc != 0)
        return err_set(e, rc, "the running server %s",
                       rc == ERR_MORE ? "is not responding" : "exited during the upgrade");
    return strncmp(m->text, "no ", 3) == 0 ? err_set(e, ERR_UNAVAILABLE, "%s", m->text + 3) : 0;
}

/* Checks the old process's greeting, "rollcalld HANDOVER_VERSION PACKAGE_VERSION". */
static int check_version(const char *text, struct err *e)
{
    int version = 0, at = 0;
    if (sscanf(text, "rollcalld %d %n", &version, &at) != 1 || at == 0)
        return err_set(e, ERR_FORMAT, "the process on the upgrade socket is not rollcalld");
    return version == HANDOVER_VERSION
               ? 0
               : err_set(
                     e, ERR_FORMAT,
                     "the running server is rollcalld %s, which does not support a graceful upgrade to " PACKAGE_VERSION
                     "; restart it",
                     text + at);
}

/* Adds the message's descriptors to the inherited sockets. On error, closes those that were not added. */
static int take_sockets(const struct handover_message *m, const char *owners, struct inherited *inherited)
{
    int rc = strlen(owners) == m->n_fds ? 0 : ERR_FORMAT;
    for (size_t i = 0; i < m->n_fds; i++)
        if (rc == 0)
            rc = inherited_add(inherited, m->fds[i], owners[i] == 'l' ? SOCKET_IS_SYSTEMD : SOCKET_IS_INHERITED);
        else
            close(m->fds[i]);
    return rc;
}

/* Connects to the old process and receives its listening sockets. */
static int connect_to_old_process(struct incoming_upgrade *p, const struct config *c, struct inherited *inherited,
                                  struct err *e)
{
    struct handover_message m;
    char name[LISTEN_TEXT_MAX];
    if (c->dns.n_listen == 0)
        return err_set(e, ERR_BADARG, "--replace requires an address in [dns] listen to locate the running server");
    int rc = handover_connect(listen_text(&c->dns.listen[0], name), privileges_uid(c->server.user), &p->fd, e);
    if (rc == ERR_NOTFOUND)
        return err_set(e, rc, "there is no server on %s to replace; start without --replace", name);
    if (rc == 0 && (rc = receive_reply(p, &m, e)) == 0)
        rc = check_version(m.text, e);
    while (rc == 0 && (rc = receive_reply(p, &m, e)) == 0) {
        if (strncmp(m.text, "store ", 6) == 0) {
            snprintf(p->store, sizeof(p->store), "%.*s", (int)sizeof(p->store) - 1, m.text + 6);
            return 0;
        }
        if (strncmp(m.text, "supervisor ", 11) == 0) {
            sd_notify_set_socket(m.text + 11);
            continue;
        }
        rc = strncmp(m.text, "sockets ", 8) == 0 ? take_sockets(&m, m.text + 8, inherited) : ERR_FORMAT;
        if (rc != 0)
            err_set(e, rc, "cannot take over the sockets of the running server: %s", err_string(rc));
    }
    return rc;
}

int new_process_take_registry(struct server *s, struct err *e)
{
    struct incoming_upgrade *p = &s->upgrade_in;
    struct handover_message m;
    char store[sizeof(p->store)];
    int at = 0;
    snprintf(store, sizeof(store), "%s %s", s->store_vtable->name,
             s->store_vtable->is_durable && s->store_path != NULL ? s->store_path : "");
    if (strcmp(store, p->store) != 0) {
        return err_set(e, ERR_BADARG,
                       "[store] differs from that of the running server (%s); stop the server to change its store",
                       p->store);
    }
    int rc = handover_send_text(p->fd, "give");
    rc = rc == 0 ? receive_reply(p, &m, e) : err_set(e, rc, "the running server exited during the upgrade");
    if (rc != 0)
        return rc;
    if (sscanf(m.text, "given %" SCNu64 " %" SCNu64 " %n", &p->registry_id, &p->revision, &at) != 2 || at == 0)
        return err_set(e, ERR_FORMAT, "unexpected upgrade message from the running server: %s", m.text);
    bool has_memfds = m.n_fds == 2;
    p->hosts_fd = has_memfds ? m.fds[0] : -1;
    p->leases_fd = has_memfds ? m.fds[1] : -1;
    snprintf(p->saved_path, sizeof(p->saved_path), "%.*s", (int)sizeof(p->saved_path) - 1, m.text + at);
    return 0;
}

/* Announces that this process serves DNS, and waits until the old process has stopped serving it. */
static void retire_old_process(struct incoming_upgrade *p)
{
    struct handover_message m;
    int rc = handover_send_text(p->fd, "serving");
    do {
        rc = rc == 0 || rc == ERR_MORE ? handover_receive(p->fd, &m) : rc;
    } while (rc == ERR_MORE); /* No timeout: both processes may serve DNS, but only one may accept writes. */
    if (rc != 0) {
        log_event(LOG_LEVEL_WARN, "old_process_died", "reason",
                  "the old process exited unexpectedly during the upgrade; the new process continues", NULL);
    }
    close(p->fd);
    p->fd = -1;
}

/* ── server startup ── */

int server_open_sockets(struct server *s, bool replaces, struct err *e)
{
    const struct config *c = s->inputs->config;
    const struct config_http *http = http_config(c);
    struct inherited inherited = {.n = 0};
    int rc = inherited_from_systemd(&inherited);
    if (rc == 0 && replaces)
        rc = connect_to_old_process(&s->upgrade_in, s->inputs->config, &inherited, e);
    if (rc == 0)
        rc = sockets_open(c, s->n_workers, &inherited, &s->sockets, e);
    if (rc == 0)
        rc = sockets_open_list(http->listen, http->n_listen, c->server.user, &inherited, &s->sockets.http, e);
    if (rc == 0)
        rc = sockets_open_list(http->tls_listen, http->n_tls_listen, c->server.user, &inherited, &s->sockets.http_tls,
                               e);
    if (rc != 0)
        sockets_close(&s->sockets);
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
        server_pause(s, false);
    }
    old_process_listen(s);
    return 0;
}
