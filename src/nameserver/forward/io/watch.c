/* Watches files for changes with inotify.
 * ev_stat is unsuitable: it does not follow symbolic links, and misses a second change within one second. */
#include "config.h" /* _GNU_SOURCE */

#include "nameserver/forward/io/watch.h"

#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/inotify.h>
#include <unistd.h>

#include "base/list.h"
#include "base/text/cstr.h"

/* IN_MODIFY is left out, so that a file is not read while it is half written. */
#define EVENTS (IN_CLOSE_WRITE | IN_CREATE | IN_DELETE | IN_MOVED_FROM | IN_MOVED_TO)

/* Discards a buffer of events. Their details do not matter, because the caller reads its files again. */
static void on_events(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct file_watch *watch = CONTAINER_OF(io, struct file_watch, io);
    char buffer[4096];
    if (read(io->fd, buffer, sizeof(buffer)) > 0)
        watch->on_change(watch);
}

static void watch_directory_of(int fd, const char *path)
{
    char copy[PATH_MAX];
    CSTR_COPY(copy, path);
    (void)inotify_add_watch(fd, dirname(copy), EVENTS);
}

void file_watch_add(struct file_watch *watch, const char *path)
{
    if (!ev_is_active(&watch->io)) {
        int fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
        if (fd < 0)
            return;
        ev_io_init(&watch->io, on_events, fd, EV_READ);
        ev_io_start(watch->loop, &watch->io);
    }
    (void)inotify_add_watch(watch->io.fd, path, EVENTS); /* The directory sees no writes to a bind-mounted file. */
    watch_directory_of(watch->io.fd, path);
    char target[PATH_MAX];
    if (realpath(path, target) != NULL)
        watch_directory_of(watch->io.fd, target);
}

void file_watch_stop(struct file_watch *watch)
{
    if (!ev_is_active(&watch->io))
        return;
    ev_io_stop(watch->loop, &watch->io);
    close(watch->io.fd);
}
