/* Reports that a file may have changed, without waiting for a poll. It misses changes if inotify is unavailable or a
 * directory does not exist yet, so the caller must also poll, and add the files again each time. */
#ifndef NAMESERVER_FORWARD_IO_WATCH_H
#define NAMESERVER_FORWARD_IO_WATCH_H

#include <ev.h>

struct file_watch { /* The caller zeroes it, and sets the first two members. */
    struct ev_loop *loop;
    void (*on_change)(struct file_watch *watch); /* Also called for other files in the same directories. */
    struct ev_io io;                             /* Active from the first file_watch_add. */
};

/* Watches the file, its directory and, if it is a symbolic link, the directory of its target. Repeating the call adds
 * only what has been replaced. */
void file_watch_add(struct file_watch *watch, const char *path);
void file_watch_stop(struct file_watch *watch);

#endif
