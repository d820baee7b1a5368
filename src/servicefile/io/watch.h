/* The folder of service files: reading it, and noticing that it has changed. Control thread.
 *
 * Files are those whose names end in .json and do not begin with a dot; temporaries of editors and the folders of
 * Kubernetes' volumes have other names. */
#ifndef SERVICEFILE_IO_WATCH_H
#define SERVICEFILE_IO_WATCH_H

#include <ev.h>
#include <stddef.h>

#include "base/err.h"

#define SERVICES_FILES_MAX 4096

/* Gives each file in the order of the names, as text, or with an error where it cannot be read: `text` is NULL. A file
 * that goes meanwhile is not given. `each` returns 0, or an error that ends the walk. ERR_NOTFOUND: there is no folder,
 * so there are no files; ERR_IO, ERR_LIMIT: it cannot be listed, and nobody knows which files there are; ERR_NOMEM. */
typedef int services_dir_each(void *arg, const char *name, const char *text, size_t len, const struct err *why);
int services_dir_read(const char *path, services_dir_each *each, void *arg, struct err *e) MUST_CHECK;

/* ── the watch ── */

struct services_watch;

/* `changed` is called a moment after the folder or something in it has changed, or may have: read it then. Where it
 * cannot be watched (its folder is missing, too, or there is no inotify to be had) every few seconds. */
struct services_watch_hooks {
    void *arg;
    void (*changed)(void *arg);
};
int services_watch_new(struct ev_loop *loop, const struct services_watch_hooks *hooks,
                       struct services_watch **out) MUST_CHECK;
void services_watch_free(struct services_watch *w); /* NULL is allowed */
/* Which folder; NULL: none. Before it is read, each time: whatever changes after this is told. */
void services_watch_set(struct services_watch *w, const char *path);
/* `changed` shall be called again in a while, for want of memory. */
void services_watch_again(struct services_watch *w);

#endif
