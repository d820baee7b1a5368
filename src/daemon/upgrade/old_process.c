/* The header shows the protocol. Where possible, its steps run at the end of an event loop iteration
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
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/log.h"
#include "daemon/server.h"
#include "daemon/upgrade/handover.h"
#include "nameserver/module.h"
#include "sys/sd_notify.h"

#define TAKEOVER_TIMEOUT_MS 60000 /* long enough to load a million instances from a slow disk */
#define DRAIN_TIMEOUT_MS    5000
#define REOPEN_ATTEMPTS     200 /* REOPEN_MS apart; a killed process may hold the store's lock for a moment */
#define REOPEN_MS           10

static void set_stage(struct server *s, enum handover_stage stage)
{
    s->upgrade_out.stage = stage;
    if (stage >= HANDOVER_REGISTRY_SENT)
        s->lifecycle.upgrade = UPGRADE_HANDED_OVER;
    else
        s->lifecycle.upgrade = stage == HANDOVER_SETTLING ? UPGRADE_SETTLING : UPGRADE_NONE;
}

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
    char text[ERR_TEXT_MAX + 4];
    snprintf(text, sizeof(text), "no %s", reason);
    log_event(LOG_LEVEL_WARN, "upgrade_failed", "pid", LOG_NUM(s->upgrade_out.pid), "reason", reason, NULL);
    handover_send_text(s->upgrade_out.fd, text); /* If this fails, the peer still sees the disconnect. */
    disconnect(s);
    set_stage(s, HANDOVER_IDLE);
    ev_io_start(s->loop, &s->upgrade_out.on_connect);
}

/* ── sockets ── */

/* Sends the batched descriptors as "sockets OWNERS", with one owner letter per descriptor, and starts a new batch. */
static int flush_sockets(struct server *s, struct handover_message *m)
{
    int rc = m->n_fds > 0 ? handover_send(s->upgrade_out.fd, m) : 0;
    m->n_fds = 0;
    snprintf(m->text, sizeof(m->text), "sockets ");
    return rc;
}

struct socket_batch {
    struct server *server;
    struct handover_message message;
};

static int send_socket(void *arg, int fd, enum socket_owner owner)
{
    struct socket_batch *batch = arg;
    struct handover_message *m = &batch->message;
    m->fds[m->n_fds++] = fd;
    strcat(m->text, owner == SOCKET_IS_SYSTEMD ? "l" : "o");
    return m->n_fds == HANDOVER_FDS_MAX ? flush_sockets(batch->server, m) : 0;
}

static int send_greeting(struct server *s)
{
    struct socket_batch batch = {.server = s};
    const char *supervisor = sd_notify_socket();
    snprintf(batch.message.text, sizeof(batch.message.text), "rollcalld %d " PACKAGE_VERSION, HANDOVER_VERSION);
    int rc = handover_send_text(s->upgrade_out.fd, batch.message.text);
    if (rc == 0 && supervisor != NULL) {
        snprintf(batch.message.text, sizeof(batch.message.text), "supervisor %s", supervisor);
        rc = handover_send_text(s->upgrade_out.fd, batch.message.text);
    }
    if (rc == 0)
        rc = flush_sockets(s, &batch.message);
    if (rc == 0)
        rc = sockets_each(&s->sockets, send_socket, &batch);
    if (rc == 0)
        rc = flush_sockets(s, &batch.message);
    snprintf(batch.message.text, sizeof(batch.message.text), "store %s %s", s->store_vtable->name,
             s->store_vtable->is_durable && s->store_path != NULL ? s->store_path : "");
    return rc == 0 ? handover_send_text(s->upgrade_out.fd, batch.message.text) : rc;
}

/* ── upgrade preconditions ── */

static size_t read_cgroups(const char *path, char *out, size_t cap)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t n = fd >= 0 ? read(fd, out, cap) : 0;
    if (fd >= 0)
        close(fd);
    return n > 0 ? (size_t)n : 0;
}

/* Returns true if `pid` is in our cgroup. Otherwise systemd would not accept it as the service's main process, and
 * would stop the service when this process exits. */
static bool is_in_same_cgroup(pid_t pid)
{
    char path[64], ours[4096], theirs[4096];
    snprintf(path, sizeof(path), "/proc/%d/cgroup", (int)pid);
    size_t n = read_cgroups("/proc/self/cgroup", ours, sizeof(ours));
    return read_cgroups(path, theirs, sizeof(theirs)) == n && memcmp(ours, theirs, n) == 0;
}

/* Returns the reason why process `pid` cannot replace this one, or NULL if it can. */
static const char *refusal_reason(const struct server *s, pid_t pid)
{
    if (s->main_pid == 1 || pid == 0)
        return "cannot replace PID 1 of a container, because the container would stop; replace the container";
    if (sd_notify_socket() != NULL && !is_in_same_cgroup(pid))
        return "the server is managed by systemd; use `systemctl reload rollcalld`, "
               "which also upgrades to a new binary";
    return NULL;
}

/* ── registry handover ── */

static bool is_settled(const struct server *s)
{
    return core_is_idle(s->core) && registry_next_ms(s->registry) > s->time->now_ms &&
           !modules_status(&s->modules).has_pending;
}

/* Switches the core to another store backend. A NULL `vtable` switches back to the original one. */
static int change_store(struct server *s, const struct store_vtable *vtable, struct err *e)
{
    struct store *store;
    const struct store_vtable *next = vtable != NULL ? vtable : s->upgrade_out.released_store;
    int rc = next->open(s->store_path, main_loop_wake, s->main_loop, &store, e);
    if (rc == 0) {
        rc = server_store_copy_kv(s->store, store, e);
        if (rc != 0)
            next->close(store);
    }
    if (rc == 0) {
        s->store_vtable->close(s->store);
        s->upgrade_out.released_store = vtable != NULL ? s->store_vtable : NULL;
        s->store_vtable = next;
        s->store = store;
        core_set_store(s->core, next, store);
    }
    return rc;
}

/* Makes the registry available to the new process: closes a durable store, or saves a memory store to a temporary file.
 * A shared store needs neither. */
static int release_registry(struct server *s, struct err *e)
{
    modules_emit(&s->modules, MODULE_SAVE);
    if (s->store_vtable->is_shared)
        return 0;
    return s->store_vtable->is_durable ? change_store(s, &store_memory, e)
                                       : server_store_save(s, &s->upgrade_out.saved_path, e);
}

static void send_registry(struct server *s)
{
    struct err e;
    struct handover_message m = {.n_fds = 0};
    if (release_registry(s, &e) != 0) {
        server_pause(s, false);
        refuse(s, e.text);
        return;
    }
    set_stage(s, HANDOVER_REGISTRY_SENT);
    FILE *const memfds[] = {server_hosts_write(s), server_leases_write(s)};
    const size_t n = sizeof(memfds) / sizeof(memfds[0]);
    for (size_t i = 0; i < n && memfds[0] != NULL && memfds[1] != NULL; i++)
        m.fds[m.n_fds++] = fileno(memfds[i]);
    snprintf(m.text, sizeof(m.text), "given %" PRIu64 " %" PRIu64 " %s", s->registry_id, registry_revision(s->registry),
             s->upgrade_out.saved_path != NULL ? s->upgrade_out.saved_path : "");
    (void)!handover_send(s->upgrade_out.fd, &m); /* on_message detects it if the new process has exited. */
    for (size_t i = 0; i < n; i++)
        if (memfds[i] != NULL)
            fclose(memfds[i]);
}

static void reclaim_registry(struct server *s)
{
    struct err e;
    const struct timespec delay = {.tv_nsec = REOPEN_MS * 1000000L};
    int rc = s->upgrade_out.released_store != NULL ? ERR_UNAVAILABLE : 0;
    for (int i = 0; i < REOPEN_ATTEMPTS && rc == ERR_UNAVAILABLE; i++) {
        rc = change_store(s, NULL, &e);
        if (rc == ERR_UNAVAILABLE)
            (void)nanosleep(&delay, NULL);
        else if (rc == 0)
            server_store_repair(s);
    }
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
    for (unsigned i = 0; i < s->n_workers; i++)
        worker_drain(s->nameserver->workers[i]);
}

/* The stage that all workers have reached. */
static enum worker_stage workers_stage(const struct server *s)
{
    enum worker_stage least = WORKER_DONE;
    for (unsigned i = 0; i < s->n_workers; i++) {
        enum worker_stage stage = worker_stage(s->nameserver->workers[i]);
        least = stage < least ? stage : least;
    }
    return least;
}

static void exit_when_drained(struct server *s)
{
    struct outgoing_upgrade *u = &s->upgrade_out;
    if (!u->is_final_sent && workers_stage(s) >= WORKER_DRAINING) {
        u->is_final_sent = true;
        handover_send_text(u->fd, "over");
        modules_emit(&s->modules, MODULE_FINISH);
        return;
    }
    struct module_status status = modules_status(&s->modules);
    bool is_done = u->is_final_sent && workers_stage(s) == WORKER_DONE && !status.has_connections && !status.is_leaving;
    if (is_done || s->time->mono_ms >= u->deadline_ms)
        server_shut_down(s, STOP_REPLACED);
}

/* ── events ── */

static void on_disconnect(struct server *s)
{
    struct outgoing_upgrade *u = &s->upgrade_out;
    disconnect(s);
    if (u->stage == HANDOVER_DRAINING)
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

static void on_message(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct server *s = io->data;
    struct handover_message m;
    int rc = handover_receive(io->fd, &m);
    if (rc == ERR_MORE)
        return;
    if (rc != 0) {
        on_disconnect(s);
    } else if (s->upgrade_out.stage == HANDOVER_SOCKETS_SENT && strcmp(m.text, "give") == 0) {
        server_pause(s, true);
        set_stage(s, HANDOVER_SETTLING);
    } else if (s->upgrade_out.stage == HANDOVER_REGISTRY_SENT && strcmp(m.text, "serving") == 0) {
        start_draining(s);
    }
}

static void on_connect(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct server *s = io->data;
    struct outgoing_upgrade *u = &s->upgrade_out;
    u->fd = handover_accept(io->fd, &u->pid);
    if (u->fd < 0)
        return;
    ev_io_stop(loop, io); /* Allow only one upgrade at a time. */
    const char *reason = refusal_reason(s, u->pid);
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
        exit_when_drained(s);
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
    int fd = s->sockets.n_dns > 0 ? handover_listen(listen_text(&s->sockets.dns[0], name)) : -1;
    u->fd = -1;
    ev_io_init(&u->on_message, on_message, -1, EV_READ);
    ev_io_init(&u->on_connect, on_connect, fd, EV_READ);
    u->on_message.data = u->on_connect.data = s;
    if (fd >= 0) {
        ev_io_start(s->loop, &u->on_connect);
    } else {
        log_event(LOG_LEVEL_WARN, "upgrade_unavailable", "reason",
                  s->sockets.n_dns > 0 ? strerror(errno) : "the server has no DNS listener", NULL);
    }
}

void old_process_stop(struct server *s)
{
    struct outgoing_upgrade *u = &s->upgrade_out;
    if (u->on_connect.data == NULL)
        return;
    ev_io_stop(s->loop, &u->on_connect);
    if (u->on_connect.fd >= 0)
        close(u->on_connect.fd);
    if (u->stage == HANDOVER_REGISTRY_SENT && s->lifecycle.stop == STOP_SIGNAL)
        (void)kill(u->pid, SIGTERM); /* The service is being stopped, but the new process would keep running. */
    disconnect(s);
}
