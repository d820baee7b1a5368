/* Determines the agent's identity, and locks it against a second agent.
 *
 * The lock is an abstract Unix socket, which needs no writable directory and ends with its process. Any user can bind
 * such a name, so an incumbent counts only if its credentials show the agent's own user. */
#include "config.h" /* _GNU_SOURCE */
#include "agent/io/identity.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/hash.h"
#include "base/io/file.h"
#include "base/log.h"

#define LOCK_ATTEMPTS 40 /* A predecessor may still be exiting. */
#define LOCK_RETRY_MS 50

/* ── the identity ── */

/* Appends each component of `path` to `out` after a slash, and resolves "." and "..". */
static void append_components(struct buf *out, const char *path)
{
    for (const char *at = path + strspn(path, "/"); *at != '\0'; at += strspn(at, "/")) {
        size_t len = strcspn(at, "/");
        bool is_current = len == 1 && at[0] == '.';
        bool is_parent = len == 2 && strncmp(at, "..", len) == 0;
        if (is_parent && out->len > 0)
            out->len = (size_t)((const uint8_t *)memrchr(out->data, '/', out->len) - out->data);
        if (!is_current && !is_parent)
            buf_printf(out, "/%.*s", (int)len, at);
        at += len;
    }
}

/* Hashes the absolute form of a path. Links are not resolved, because their targets may appear or change later. */
static uint64_t hash_path(const char *path, uint64_t seed)
{
    struct buf absolute = {0};
    char *directory = path[0] != '/' ? get_current_dir_name() : NULL;
    if (directory != NULL)
        append_components(&absolute, directory);
    free(directory);
    append_components(&absolute, path);
    uint64_t hash = hash_bytes(buf_cstr(&absolute), absolute.len, seed);
    buf_fini(&absolute);
    return hash;
}

uint64_t identity_find(const char *host_name, const char *services_path)
{
    char machine_id[64];
    (void)file_read_start("/etc/machine-id", 0, machine_id, sizeof(machine_id));
    uint64_t hash = hash_text(machine_id, geteuid());
    hash = hash_text(host_name, hash);
    return hash_path(services_path, hash);
}

/* ── the lock ── */

/* Opens a socket, and applies bind or connect to it with the name of a lock. Returns the socket or -errno. */
static int open_socket(uint64_t key, bool is_listener)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    int name_len = snprintf(name.sun_path + 1, sizeof(name.sun_path) - 1, "rollcall-agent/%016" PRIx64, key);
    socklen_t len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)name_len);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -errno;
    bool is_open;
    if (is_listener)
        is_open = bind(fd, (struct sockaddr *)&name, len) == 0 && listen(fd, SOMAXCONN) == 0;
    else
        is_open = connect(fd, (struct sockaddr *)&name, len) == 0;
    if (is_open)
        return fd;
    int rc = -errno;
    close(fd);
    return rc;
}

/* Returns whether a process of this user holds the lock, and stores its ID. */
static bool find_incumbent(uint64_t key, pid_t *pid)
{
    struct ucred incumbent;
    socklen_t len = sizeof(incumbent);
    int fd = open_socket(key, false);
    if (fd < 0)
        return false;
    int rc = getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &incumbent, &len);
    close(fd);
    if (rc != 0 || incumbent.uid != geteuid())
        return false;
    *pid = incumbent.pid;
    return true;
}

/* Empties the backlog, because a full one would hide the incumbent. */
static void on_connection(struct ev_loop *loop, ev_io *listener, int revents)
{
    int fd = accept4(listener->fd, NULL, NULL, SOCK_CLOEXEC);
    if (fd >= 0)
        close(fd);
}

int identity_lock(struct identity_lock *lock, struct ev_loop *loop, uint64_t identity, const char *address,
                  struct err *e)
{
    pid_t incumbent;
    uint64_t key = hash_text(address, identity);
    if (key == lock->key)
        return 0;

    identity_unlock(lock, loop);
    lock->key = key;

    int fd = open_socket(key, true);
    for (unsigned n = 0; fd == -EADDRINUSE && n < LOCK_ATTEMPTS; n++) {
        (void)poll(NULL, 0, LOCK_RETRY_MS);
        fd = open_socket(key, true);
    }
    if (fd == -EADDRINUSE && find_incumbent(key, &incumbent))
        return err_set(e, ERR_BLOCKED,
                       "another agent (process %ld) already runs with this directory and address; stop it, or use "
                       "--dry-run",
                       (long)incumbent);
    if (fd < 0) {
        log_event(LOG_LEVEL_WARN, "lock_failed", "reason", strerror(-fd), "impact",
                  "a second agent with the same IDs could start", NULL);
        return 0;
    }

    ev_io_init(&lock->listener, on_connection, fd, EV_READ);
    ev_io_start(loop, &lock->listener);
    return 0;
}

void identity_unlock(struct identity_lock *lock, struct ev_loop *loop)
{
    if (!ev_is_active(&lock->listener))
        return;
    ev_io_stop(loop, &lock->listener);
    close(lock->listener.fd);
}
