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

#define TAKE_MS      60000 /* long enough to load a million instances from a slow disk */
#define END_MS       5000
#define REOPEN_TRIES 200 /* REOPEN_MS apart; a killed process may hold the store's lock for a moment */
#define REOPEN_MS    10

static void set_stage(struct server *s, enum successor_stage stage)
{
    s->successor.stage = stage;
    if (stage >= SUCCESSOR_READS)
        s->env.upgrade = UPGRADE_HANDED_OVER;
    else
        s->env.upgrade = stage == SUCCESSOR_WAITS ? UPGRADE_SETTLING : UPGRADE_NONE;
}

static void part(struct server *s)
{
    struct successor *x = &s->successor;
    ev_io_stop(s->env.loop, &x->on_message);
    if (x->fd >= 0)
        close(x->fd);
    x->fd = -1;
    server_store_discard(&x->saved);
}

/* Rejects the upgrade, sends the reason to the new process, and listens for the next request. */
static void refuse(struct server *s, const char *why)
{
    char text[ERR_TEXT_MAX + 4];
    snprintf(text, sizeof(text), "no %s", why);
    log_event(LOG_LEVEL_WARN, "upgrade_failed", "pid", LOG_NUM(s->successor.pid), "reason", why, NULL);
    handover_say(s->successor.fd, text); /* If this fails, the peer still sees the disconnect. */
    part(s);
    set_stage(s, SUCCESSOR_NONE);
    ev_io_start(s->env.loop, &s->successor.on_connect);
}

/* ── sockets ── */

/* Sends the batched descriptors as "sockets OWNERS", with one owner letter per descriptor, and starts a new batch. */
static int flush_sockets(struct server *s, struct handover_message *m)
{
    int rc = m->n_fds > 0 ? handover_send(s->successor.fd, m) : 0;
    m->n_fds = 0;
    snprintf(m->text, sizeof(m->text), "sockets ");
    return rc;
}

struct sending {
    struct server *server;
    struct handover_message message;
};

static int send_socket(void *arg, int fd, enum socket_owner owner)
{
    struct sending *to = arg;
    struct handover_message *m = &to->message;
    m->fds[m->n_fds++] = fd;
    strcat(m->text, owner == SOCKET_IS_LENT ? "l" : "o");
    return m->n_fds == HANDOVER_FDS_MAX ? flush_sockets(to->server, m) : 0;
}

static int greet(struct server *s)
{
    struct sending to = {.server = s};
    const char *supervisor = supervisor_name();
    snprintf(to.message.text, sizeof(to.message.text), "rollcalld %d " PACKAGE_VERSION, HANDOVER_FORMAT);
    int rc = handover_say(s->successor.fd, to.message.text);
    if (rc == 0 && supervisor != NULL) {
        snprintf(to.message.text, sizeof(to.message.text), "supervisor %s", supervisor);
        rc = handover_say(s->successor.fd, to.message.text);
    }
    if (rc == 0)
        rc = flush_sockets(s, &to.message);
    if (rc == 0)
        rc = sockets_each(&s->sockets, send_socket, &to);
    if (rc == 0)
        rc = flush_sockets(s, &to.message);
    snprintf(to.message.text, sizeof(to.message.text), "store %s %s", s->env.store_vtable->name,
             s->env.store_vtable->is_durable && s->store_path != NULL ? s->store_path : "");
    return rc == 0 ? handover_say(s->successor.fd, to.message.text) : rc;
}

/* ── upgrade preconditions ── */

static size_t read_groups(const char *path, char *out, size_t cap)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t n = fd >= 0 ? read(fd, out, cap) : 0;
    if (fd >= 0)
        close(fd);
    return n > 0 ? (size_t)n : 0;
}

/* Returns true if `pid` is in our cgroup. Otherwise systemd would not accept it as the service's main process, and
 * would stop the service when this process exits. */
static bool is_of_service(pid_t pid)
{
    char path[64], ours[4096], theirs[4096];
    snprintf(path, sizeof(path), "/proc/%d/cgroup", (int)pid);
    size_t n = read_groups("/proc/self/cgroup", ours, sizeof(ours));
    return read_groups(path, theirs, sizeof(theirs)) == n && memcmp(ours, theirs, n) == 0;
}

/* Returns the reason why process `pid` cannot replace this one, or NULL if it can. */
static const char *obstacle(pid_t pid)
{
    if (getpid() == 1 || pid == 0)
        return "cannot replace PID 1 of a container, because the container would stop; replace the container";
    if (supervisor_name() != NULL && !is_of_service(pid))
        return "the server is managed by systemd; use `systemctl reload rollcalld`, which also upgrades to a new "
               "binary";
    return NULL;
}

/* ── registry handover ── */

static bool is_settled(const struct server *s)
{
    return core_is_settled(s->env.core) && registry_next_ms(s->env.registry) > s->env.time->now_ms &&
           !modules_status(&s->modules).has_pending;
}

/* Switches the core to another store backend. A NULL `vtable` switches back to the original one. */
static int change_store(struct server *s, const struct store_vtable *vtable, struct err *e)
{
    struct store *store;
    const struct store_vtable *next = vtable != NULL ? vtable : s->successor.store;
    int rc = next->open(s->store_path, turn_wake, s->env.turn, &store, e);
    if (rc == 0) {
        rc = server_store_carry(s->env.store, store, e);
        if (rc != 0)
            next->close(store);
    }
    if (rc == 0) {
        s->env.store_vtable->close(s->env.store);
        s->successor.store = vtable != NULL ? s->env.store_vtable : NULL;
        s->env.store_vtable = next;
        s->env.store = store;
        core_set_store(s->env.core, next, store);
    }
    return rc;
}

/* Makes the registry available to the new process: closes a durable store, or saves a memory store to a temporary file.
 * A shared store needs neither. */
static int release_registry(struct server *s, struct err *e)
{
    modules_emit(&s->modules, MODULE_SAVE);
    if (s->env.store_vtable->is_shared)
        return 0;
    return s->env.store_vtable->is_durable ? change_store(s, &store_memory, e)
                                           : server_store_save(s, &s->successor.saved, e);
}

static void give(struct server *s)
{
    struct err e;
    struct handover_message m = {.n_fds = 0};
    if (release_registry(s, &e) != 0) {
        server_pause(s, false);
        refuse(s, e.text);
        return;
    }
    set_stage(s, SUCCESSOR_READS);
    FILE *const memory[] = {server_hosts_write(s), server_leases_write(s)};
    const size_t n = sizeof(memory) / sizeof(memory[0]);
    for (size_t i = 0; i < n && memory[0] != NULL && memory[1] != NULL; i++)
        m.fds[m.n_fds++] = fileno(memory[i]);
    snprintf(m.text, sizeof(m.text), "given %" PRIu64 " %" PRIu64 " %s", s->registry_id,
             registry_revision(s->env.registry), s->successor.saved != NULL ? s->successor.saved : "");
    (void)!handover_send(s->successor.fd, &m); /* on_message detects it if the new process has exited. */
    for (size_t i = 0; i < n; i++)
        if (memory[i] != NULL)
            fclose(memory[i]);
}

static void take_back(struct server *s)
{
    struct err e;
    const struct timespec moment = {.tv_nsec = REOPEN_MS * 1000000L};
    int rc = s->successor.store != NULL ? ERR_UNAVAILABLE : 0;
    for (int i = 0; i < REOPEN_TRIES && rc == ERR_UNAVAILABLE; i++) {
        rc = change_store(s, NULL, &e);
        if (rc == ERR_UNAVAILABLE)
            (void)nanosleep(&moment, NULL);
        else if (rc == 0)
            server_store_mend(s);
    }
    set_stage(s, SUCCESSOR_NONE);
    modules_emit(&s->modules, MODULE_RETAKE);
    if (rc != 0) {
        log_event(LOG_LEVEL_ERROR, "store_reopen_failed", "reason", e.text, NULL);
        module_shut_down(&s->env, STOP_FAILED);
        return;
    }
    server_pause(s, false);
    ev_io_start(s->env.loop, &s->successor.on_connect);
}

/* ── draining and exit ── */

static void step_down(struct server *s)
{
    char state[32];
    struct successor *x = &s->successor;
    set_stage(s, SUCCESSOR_SERVES);
    x->end_ms = s->env.time->mono_ms + END_MS;
    snprintf(state, sizeof(state), "MAINPID=%d", (int)x->pid);
    supervisor_tell(state);
    sockets_leave(&s->sockets);
    close(x->on_connect.fd); /* releases the socket name for the new process */
    x->on_connect.fd = -1;
    for (unsigned i = 0; i < s->env.n_workers; i++)
        worker_finish(s->env.nameserver->workers[i]);
}

/* The stage that all workers have reached. */
static enum worker_stage workers_stage(const struct server *s)
{
    enum worker_stage least = WORKER_IS_DONE;
    for (unsigned i = 0; i < s->env.n_workers; i++) {
        enum worker_stage one = worker_stage(s->env.nameserver->workers[i]);
        least = one < least ? one : least;
    }
    return least;
}

static void see_off(struct server *s)
{
    struct successor *x = &s->successor;
    if (!x->is_over && workers_stage(s) >= WORKER_FINISHES) {
        x->is_over = true;
        handover_say(x->fd, "over");
        modules_emit(&s->modules, MODULE_FINISH);
        return;
    }
    struct module_status now = modules_status(&s->modules);
    bool is_done = x->is_over && workers_stage(s) == WORKER_IS_DONE && !now.has_connections && !now.is_leaving;
    if (is_done || s->env.time->mono_ms >= x->end_ms)
        module_shut_down(&s->env, STOP_REPLACED);
}

/* ── events ── */

static void on_gone(struct server *s)
{
    struct successor *x = &s->successor;
    part(s);
    if (x->stage == SUCCESSOR_SERVES)
        return; /* The handover is complete and cannot be rolled back. */
    log_event(LOG_LEVEL_WARN, "upgrade_failed", "pid", LOG_NUM(x->pid), "reason",
              "the new process exited before it was ready to serve", NULL);
    if (x->stage == SUCCESSOR_READS) {
        set_stage(s, SUCCESSOR_FAILED);
        return;
    }
    if (x->stage == SUCCESSOR_WAITS)
        server_pause(s, false);
    set_stage(s, SUCCESSOR_NONE);
    ev_io_start(s->env.loop, &x->on_connect);
}

static void on_message(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct server *s = io->data;
    struct handover_message m;
    int rc = handover_receive(io->fd, &m);
    if (rc == ERR_MORE)
        return;
    if (rc != 0) {
        on_gone(s);
    } else if (s->successor.stage == SUCCESSOR_STARTS && strcmp(m.text, "give") == 0) {
        server_pause(s, true);
        set_stage(s, SUCCESSOR_WAITS);
    } else if (s->successor.stage == SUCCESSOR_READS && strcmp(m.text, "serving") == 0) {
        step_down(s);
    }
}

static void on_connect(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct server *s = io->data;
    struct successor *x = &s->successor;
    x->fd = handover_accept(io->fd, &x->pid);
    if (x->fd < 0)
        return;
    ev_io_stop(loop, io); /* Allow only one upgrade at a time. */
    const char *why = obstacle(x->pid);
    if (why != NULL) {
        refuse(s, why);
        return;
    }
    log_event(LOG_LEVEL_INFO, "upgrade_started", "pid", LOG_NUM(x->pid), NULL);
    set_stage(s, SUCCESSOR_STARTS);
    x->end_ms = s->env.time->mono_ms + TAKE_MS;
    ev_io_set(&x->on_message, x->fd, EV_READ);
    ev_io_start(loop, &x->on_message);
    if (greet(s) != 0)
        refuse(s, "cannot send the sockets to the new process");
}

/* Kills a new process that has missed its deadline. on_message then sees the disconnect and rolls back. */
static void end_late(struct successor *x, uint64_t now_ms)
{
    bool is_awaited = x->stage >= SUCCESSOR_STARTS && x->stage <= SUCCESSOR_READS;
    if (is_awaited && now_ms >= x->end_ms) {
        log_event(LOG_LEVEL_WARN, "upgrade_timeout", "pid", LOG_NUM(x->pid), "reason",
                  "the new process did not become ready in time and is being killed", NULL);
        x->end_ms = now_ms + TAKE_MS;
        (void)kill(x->pid, SIGKILL);
    }
}

void successor_turn(struct server *s)
{
    end_late(&s->successor, s->env.time->mono_ms);
    switch (s->successor.stage) {
    case SUCCESSOR_WAITS:
        if (is_settled(s))
            give(s);
        break;
    case SUCCESSOR_FAILED:
        if (s->env.store_vtable->is_shared || core_is_settled(s->env.core))
            take_back(s);
        break;
    case SUCCESSOR_SERVES:
        see_off(s);
        break;
    case SUCCESSOR_NONE:
    case SUCCESSOR_STARTS:
    case SUCCESSOR_READS:
        break;
    }
}

void successor_await(struct server *s)
{
    struct successor *x = &s->successor;
    int fd = s->sockets.n_dns > 0 ? handover_listen(&s->sockets.dns[0]) : -1;
    x->fd = -1;
    ev_io_init(&x->on_message, on_message, -1, EV_READ);
    ev_io_init(&x->on_connect, on_connect, fd, EV_READ);
    x->on_message.data = x->on_connect.data = s;
    if (fd >= 0) {
        ev_io_start(s->env.loop, &x->on_connect);
    } else {
        log_event(LOG_LEVEL_WARN, "upgrade_unavailable", "reason",
                  s->sockets.n_dns > 0 ? strerror(errno) : "the server has no DNS listener", NULL);
    }
}

void successor_stop(struct server *s)
{
    struct successor *x = &s->successor;
    if (x->on_connect.data == NULL)
        return;
    ev_io_stop(s->env.loop, &x->on_connect);
    if (x->on_connect.fd >= 0)
        close(x->on_connect.fd);
    if (x->stage == SUCCESSOR_READS && s->env.stop == STOP_SIGNAL)
        (void)kill(x->pid, SIGTERM); /* The service is being stopped, but the new process would keep running. */
    part(s);
}
