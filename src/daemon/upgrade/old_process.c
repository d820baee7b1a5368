/* Hands the running server over to the new process in a graceful upgrade.
 *
 * The header shows the protocol. Where possible, its steps run at the end of an event loop iteration
 * (old_process_tick), because only then is no operation half complete.
 *
 * Failure handling:
 * - If the new process exits before it serves, the store is reopened and rewritten, in case the new process changed it.
 *   Requests resume, and leases have lost no time, because the lease clock was paused.
 * - If the new process does not serve within TAKEOVER_TIMEOUT_MS, it is killed, which is handled like any other exit.
 *   It cannot be left running, because it holds the store and might resume.
 * - If the store cannot be reopened, this process exits so that its supervisor can restart it.
 * - Clients that do not read their remaining replies are dropped after DRAIN_TIMEOUT_MS. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/upgrade/old_process.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/io/file.h"
#include "base/log.h"
#include "base/text/cstr.h"
#include "daemon/server.h"
#include "daemon/upgrade/handover.h"
#include "nameserver/workers/module.h"
#include "platform/sys/sd_notify.h"

#define TAKEOVER_TIMEOUT_MS 60000 /* long enough to load a million instances from a slow disk */
#define DRAIN_TIMEOUT_MS    5000
#define REOPEN_ATTEMPTS     200 /* REOPEN_MS apart; a killed process may hold the store's lock for a moment */
#define REOPEN_MS           10

/* Sets the stage of the handover, and the coarser upgrade state that the modules see. */
static void set_stage(struct server *s, enum handover_stage stage)
{
    s->upgrade_out.stage = stage;
    if (stage >= HANDOVER_REGISTRY_SENT)
        s->lifecycle.upgrade = UPGRADE_HANDED_OVER;
    else if (stage == HANDOVER_SETTLING)
        s->lifecycle.upgrade = UPGRADE_SETTLING;
    else
        s->lifecycle.upgrade = UPGRADE_NONE;
}

/* Closes the connection to the new process, and deletes the temporary registry file, if any. */
static void disconnect(struct server *s)
{
    struct outgoing_upgrade *u = &s->upgrade_out;
    ev_io_stop(s->loop, &u->on_message);
    if (u->fd >= 0)
        close(u->fd);
    u->fd = -1;
    server_store_discard(&u->saved_path);
}

/* Rejects the upgrade, sends the reason to the new process, and listens for the next request. */
static void refuse(struct server *s, const char *reason)
{
    char text[sizeof(HANDOVER_ERROR) + ERR_TEXT_MAX];
    snprintf(text, sizeof(text), HANDOVER_ERROR " %s", reason);
    log_event(LOG_LEVEL_WARN, "upgrade_failed", "pid", LOG_NUM(s->upgrade_out.pid), "reason", reason, NULL);
    handover_send_text(s->upgrade_out.fd, text); /* If this fails, the peer still sees the disconnect. */
    disconnect(s);
    set_stage(s, HANDOVER_IDLE);
    ev_io_start(s->loop, &s->upgrade_out.on_connect);
}

/* ── sockets ── */

/* The next HANDOVER_SOCKETS message. */
struct socket_batch {
    int connection;
    struct handover_message message;
};

static void batch_reset(struct socket_batch *batch)
{
    batch->message.n_fds = 0;
    strcpy(batch->message.text, HANDOVER_SOCKETS " ");
}

/* Sends the batch, unless it is empty, and starts a new one. */
static int batch_flush(struct socket_batch *batch)
{
    if (batch->message.n_fds == 0)
        return 0;
    int rc = handover_send(batch->connection, &batch->message);
    batch_reset(batch);
    return rc;
}

/* Adds a listening socket to the next message, with the letter 's' if systemd has opened it and 'r' otherwise. Sends
 * the message when it is full. */
static int batch_add(void *arg, int fd, enum socket_origin origin)
{
    struct socket_batch *batch = arg;
    struct handover_message *m = &batch->message;
    m->fds[m->n_fds++] = fd;
    strcat(m->text, origin == SOCKET_IS_SYSTEMD ? "s" : "r");
    if (m->n_fds == HANDOVER_FDS_MAX)
        return batch_flush(batch);
    return 0;
}

/* Passes the descriptors of all listening sockets to the new process. Returns 0 or ERR_IO. */
static int send_sockets(struct server *s)
{
    struct socket_batch batch = {.connection = s->upgrade_out.fd};
    batch_reset(&batch);
    int rc = sockets_each(&s->sockets, batch_add, &batch);
    if (rc != 0)
        return rc;
    return batch_flush(&batch);
}

/* Sends everything that the new process needs before it asks for the registry. The store comes last. */
static int send_greeting(struct server *s)
{
    char text[HANDOVER_TEXT_MAX];
    int fd = s->upgrade_out.fd;
    snprintf(text, sizeof(text), HANDOVER_GREETING " %d " PACKAGE_VERSION, HANDOVER_VERSION);
    int rc = handover_send_text(fd, text);
    if (rc != 0)
        return rc;
    if (sd_notify_socket() != NULL) {
        snprintf(text, sizeof(text), HANDOVER_SUPERVISOR " %s", sd_notify_socket());
        rc = handover_send_text(fd, text);
        if (rc != 0)
            return rc;
    }
    rc = send_sockets(s);
    if (rc != 0)
        return rc;
    snprintf(text, sizeof(text), HANDOVER_STORE " %s %s", s->store_vtable->name, server_store_file(s));
    return handover_send_text(fd, text);
}

/* ── upgrade preconditions ── */

/* Returns true if `pid` is in our cgroup. Otherwise systemd would not accept it as the service's main process, and
 * would stop the service when this process exits. */
static bool is_in_same_cgroup(pid_t pid)
{
    char path[64], ours[4096], theirs[4096];
    snprintf(path, sizeof(path), "/proc/%d/cgroup", (int)pid);
    (void)file_read_start("/proc/self/cgroup", 0, ours, sizeof(ours));
    (void)file_read_start(path, 0, theirs, sizeof(theirs));
    return strcmp(ours, theirs) == 0;
}

/* Returns the reason why process `pid` cannot replace this one, or NULL if it can. It may be in `e`. */
static const char *refusal_reason(const struct server *s, pid_t pid, struct err *e)
{
    if (s->main_pid == 1 || pid == 0)
        return "cannot replace PID 1 of a container, because the container would stop; replace the container";
    if (sd_notify_socket() != NULL && !is_in_same_cgroup(pid))
        return "the server is managed by systemd; use `sudo systemctl reload rollcalld`, "
               "which also upgrades to a new binary";
    if (zones_verify_files(s->inputs->names, e) != 0) /* Only this process knows that the file has had records. */
        return e->text;
    return NULL;
}

/* ── registry handover ── */

/* Returns true if no request, store operation or due timer could still change the registry. */
static bool is_settled(const struct server *s)
{
    if (!core_is_idle(s->core))
        return false;
    bool has_due_timer = registry_next_ms(s->registry) <= s->time->now_ms;
    return !has_due_timer && !modules_status(&s->modules).has_pending;
}

/* Switches the core to a store of another backend, which inherits the key-value state, and closes the current one. */
static int change_store(struct server *s, const struct store_vtable *next, struct err *e)
{
    struct store *store;
    int rc = next->open(s->store_path, main_loop_wake, s->main_loop, &store, e);
    if (rc != 0)
        return rc;
    rc = server_store_copy_kv(s->store, store, e);
    if (rc != 0) {
        next->close(store);
        return rc;
    }
    s->store_vtable->close(s->store);
    s->store_vtable = next;
    s->store = store;
    core_set_store(s->core, next, store);
    return 0;
}

/* Makes the registry available to the new process, after the modules have saved their state. A durable store is closed
 * and replaced by a memory store, and a memory store is saved to a temporary file. A shared store needs neither. */
static int release_registry(struct server *s, struct err *e)
{
    modules_emit(&s->modules, MODULE_SAVE);
    if (s->store_vtable->is_shared)
        return 0;
    if (!s->store_vtable->is_durable)
        return server_store_save(s, &s->upgrade_out.saved_path, e);
    const struct store_vtable *durable = s->store_vtable;
    server_store_retry(s);
    int rc = change_store(s, &store_memory, e);
    if (rc == 0)
        s->upgrade_out.released_store = durable;
    return rc;
}

/* Tells the new process that it may load the registry. Attaches the resolver cache and the remaining lease times as two
 * memfds, together or not at all. */
static void send_released(struct server *s)
{
    const struct outgoing_upgrade *u = &s->upgrade_out;
    struct handover_message m = {.n_fds = 0};
    FILE *hosts = server_hosts_write(s);
    FILE *leases = server_leases_write(s);
    if (hosts != NULL && leases != NULL) {
        m.fds[m.n_fds++] = fileno(hosts);
        m.fds[m.n_fds++] = fileno(leases);
    }
    uint64_t revision = s->node.role->is_joining ? HANDOVER_NOT_LOADED : registry_revision(s->registry);
    snprintf(m.text, sizeof(m.text), HANDOVER_RELEASED " %" PRIu64 " %" PRIu64 " %s", s->registry_id, revision,
             cstr_or_empty(u->saved_path));
    (void)!handover_send(u->fd, &m); /* on_message detects it if the new process has exited. */
    if (hosts != NULL)
        fclose(hosts);
    if (leases != NULL)
        fclose(leases);
}

/* Hands the registry over to the new process. If it cannot be released, resumes normal operation and rejects the
 * upgrade. */
static void send_registry(struct server *s)
{
    struct err e;
    if (release_registry(s, &e) != 0) {
        server_pause(s, false);
        refuse(s, e.text);
        return;
    }
    set_stage(s, HANDOVER_REGISTRY_SENT);
    send_released(s);
}

/* Returns to the durable store that release_registry closed, and undoes what the new process wrote to it. Blocks and
 * retries for a while if the store is still locked. */
static int reopen_store(struct server *s, struct err *e)
{
    const struct timespec delay = {.tv_nsec = REOPEN_MS * 1000000L};
    for (int attempt = 0; attempt < REOPEN_ATTEMPTS; attempt++) {
        int rc = change_store(s, s->upgrade_out.released_store, e);
        if (rc == 0) {
            s->upgrade_out.released_store = NULL;
            server_store_repair(s);
        }
        if (rc != ERR_UNAVAILABLE)
            return rc;
        (void)nanosleep(&delay, NULL);
    }
    return ERR_UNAVAILABLE;
}

/* Resumes normal operation after the new process has failed with the registry in its hands. Shuts the server down if
 * the store cannot be reopened. */
static void reclaim_registry(struct server *s)
{
    struct err e;
    int rc = 0;
    if (s->upgrade_out.released_store != NULL)
        rc = reopen_store(s, &e);
    set_stage(s, HANDOVER_IDLE);
    modules_emit(&s->modules, MODULE_RETAKE);
    if (rc != 0) {
        log_event(LOG_LEVEL_ERROR, "store_reopen_failed", "reason", e.text, NULL);
        server_shut_down(s, STOP_FAILED);
        return;
    }
    server_pause(s, false);
    ev_io_start(s->loop, &s->upgrade_out.on_connect);
}

/* ── draining and exit ── */

/* Called once the new process serves DNS. Makes it systemd's main process, leaves it the socket files and the upgrade
 * socket, and tells this process's workers to stop reading queries. */
static void start_draining(struct server *s)
{
    char state[32];
    struct outgoing_upgrade *u = &s->upgrade_out;
    set_stage(s, HANDOVER_DRAINING);
    u->deadline_ms = s->time->mono_ms + DRAIN_TIMEOUT_MS;
    snprintf(state, sizeof(state), "MAINPID=%d", (int)u->pid);
    sd_notify_send(state);
    sockets_disown(&s->sockets);
    close(u->on_connect.fd); /* releases the socket name for the new process */
    u->on_connect.fd = -1;
    nameserver_drain(s->nameserver, DRAIN_TO_SUCCESSOR);
}

/* Once no worker of this process reads queries, lets the new process accept requests and tells the modules to finish
 * their connections. If the deadline passes first, shuts this process down. */
static void finish_when_workers_stop(struct server *s)
{
    struct outgoing_upgrade *u = &s->upgrade_out;
    if (nameserver_stage(s->nameserver) >= WORKER_DRAINING) {
        set_stage(s, HANDOVER_FINISHING);
        handover_send_text(u->fd, HANDOVER_STOPPED);
        modules_emit(&s->modules, MODULE_FINISH);
    } else if (s->time->mono_ms >= u->deadline_ms) {
        server_shut_down(s, STOP_REPLACED);
    }
}

/* Shuts this process down once its workers, client connections and etcd requests have ended, or at the deadline. */
static void exit_when_finished(struct server *s)
{
    struct module_status status = modules_status(&s->modules);
    bool is_done = nameserver_stage(s->nameserver) == WORKER_DONE && !status.has_connections && !status.is_leaving;
    if (is_done || s->time->mono_ms >= s->upgrade_out.deadline_ms)
        server_shut_down(s, STOP_REPLACED);
}

/* ── events ── */

/* Called when the new process has closed the connection. Unless it already serves, the upgrade has failed and this
 * process resumes: at once, or through old_process_tick if the registry must be reclaimed. */
static void on_disconnect(struct server *s)
{
    struct outgoing_upgrade *u = &s->upgrade_out;
    disconnect(s);
    if (u->stage == HANDOVER_DRAINING || u->stage == HANDOVER_FINISHING)
        return; /* The handover is complete and cannot be rolled back. */
    log_event(LOG_LEVEL_WARN, "upgrade_failed", "pid", LOG_NUM(u->pid), "reason",
              "the new process exited before it was ready to serve", NULL);
    if (u->stage == HANDOVER_REGISTRY_SENT) {
        set_stage(s, HANDOVER_FAILED);
        return;
    }
    if (u->stage == HANDOVER_SETTLING)
        server_pause(s, false);
    set_stage(s, HANDOVER_IDLE);
    ev_io_start(s->loop, &u->on_connect);
}

/* Handles a message from the new process, or its disconnect. Its request for the registry pauses this server, and its
 * report that it serves starts the shutdown. Other messages are ignored. */
static void on_message(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct server *s = io->data;
    struct handover_message m;
    int rc = handover_receive(io->fd, &m);
    if (rc == ERR_MORE)
        return;
    if (rc != 0) {
        on_disconnect(s);
    } else if (s->upgrade_out.stage == HANDOVER_SOCKETS_SENT && strcmp(m.text, HANDOVER_RELEASE) == 0) {
        server_pause(s, true);
        set_stage(s, HANDOVER_SETTLING);
    } else if (s->upgrade_out.stage == HANDOVER_REGISTRY_SENT && strcmp(m.text, HANDOVER_SERVING) == 0) {
        start_draining(s);
    }
}

/* Called when a new process connects for an upgrade. Refuses it, or sends it the listening sockets and starts its
 * deadline. */
static void on_connect(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct server *s = io->data;
    struct outgoing_upgrade *u = &s->upgrade_out;
    u->fd = handover_accept(io->fd, &u->pid);
    if (u->fd < 0)
        return;
    ev_io_stop(loop, io); /* Allow only one upgrade at a time. */

    struct err e;
    const char *reason = refusal_reason(s, u->pid, &e);
    if (reason != NULL) {
        refuse(s, reason);
        return;
    }

    log_event(LOG_LEVEL_INFO, "upgrade_started", "pid", LOG_NUM(u->pid), NULL);
    set_stage(s, HANDOVER_SOCKETS_SENT);
    u->deadline_ms = s->time->mono_ms + TAKEOVER_TIMEOUT_MS;
    ev_io_set(&u->on_message, u->fd, EV_READ);
    ev_io_start(loop, &u->on_message);
    if (send_greeting(s) != 0)
        refuse(s, "cannot send the sockets to the new process");
}

/* Kills a new process that has missed its deadline. on_message then sees the disconnect and rolls back. */
static void kill_if_overdue(struct outgoing_upgrade *u, uint64_t now_ms)
{
    bool is_starting = u->stage >= HANDOVER_SOCKETS_SENT && u->stage <= HANDOVER_REGISTRY_SENT;
    if (is_starting && now_ms >= u->deadline_ms) {
        log_event(LOG_LEVEL_WARN, "upgrade_timeout", "pid", LOG_NUM(u->pid), "reason",
                  "the new process did not become ready in time and is being killed", NULL);
        u->deadline_ms = now_ms + TAKEOVER_TIMEOUT_MS;
        (void)kill(u->pid, SIGKILL);
    }
}

void old_process_tick(struct server *s)
{
    kill_if_overdue(&s->upgrade_out, s->time->mono_ms);
    switch (s->upgrade_out.stage) {
    case HANDOVER_SETTLING:
        if (is_settled(s))
            send_registry(s);
        break;
    case HANDOVER_FAILED:
        if (s->store_vtable->is_shared || core_is_idle(s->core))
            reclaim_registry(s);
        break;
    case HANDOVER_DRAINING:
        finish_when_workers_stop(s);
        break;
    case HANDOVER_FINISHING:
        exit_when_finished(s);
        break;
    case HANDOVER_IDLE:
    case HANDOVER_SOCKETS_SENT:
    case HANDOVER_REGISTRY_SENT:
        break;
    }
}

void old_process_listen(struct server *s)
{
    struct outgoing_upgrade *u = &s->upgrade_out;
    char name[LISTEN_TEXT_MAX];
    u->fd = -1;
    ev_io_init(&u->on_message, on_message, -1, EV_READ);
    ev_io_init(&u->on_connect, on_connect, -1, EV_READ);
    u->on_message.data = u->on_connect.data = s;
    if (s->sockets.n_dns == 0) {
        log_event(LOG_LEVEL_WARN, "upgrade_unavailable", "reason", "the server has no DNS listener", NULL);
        return;
    }
    int fd = handover_listen(listen_text(&s->sockets.dns[0], name));
    if (fd < 0) {
        log_event(LOG_LEVEL_WARN, "upgrade_unavailable", "reason", strerror(errno), NULL);
        return;
    }
    ev_io_set(&u->on_connect, fd, EV_READ);
    ev_io_start(s->loop, &u->on_connect);
}

void old_process_stop(struct server *s)
{
    struct outgoing_upgrade *u = &s->upgrade_out;
    if (u->on_connect.data == NULL)
        return; /* old_process_listen was never called. */
    ev_io_stop(s->loop, &u->on_connect);
    if (u->on_connect.fd >= 0)
        close(u->on_connect.fd);
    if (u->stage == HANDOVER_REGISTRY_SENT && s->lifecycle.stop == STOP_SIGNAL)
        (void)kill(u->pid, SIGTERM); /* The service is being stopped, but the new process would keep running. */
    disconnect(s);
}
