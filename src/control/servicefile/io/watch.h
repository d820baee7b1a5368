/* Reads the directory of service files and watches it for changes. A watch belongs to the control thread.
 *
 * Only names that end in .json and do not begin with a dot are read. This excludes editors' temporary files and the
 * internal directories of Kubernetes volumes. */
#ifndef CONTROL_SERVICEFILE_IO_WATCH_H
#define CONTROL_SERVICEFILE_IO_WATCH_H

#include <ev.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#include "base/buf.h"
#include "base/err.h"
#include "control/servicefile/io/stamps.h"

#define SERVICES_FILES_MAX   65536
#define SERVICE_FILE_MAX_MIB 4 /* about 40,000 instances */

struct services_file {
    const char *name;
    const char *text; /* NULL if the file is unreadable; "" if its name does not end in .json */
    size_t len;
    struct stat stat; /* of the file that `text` was read from */
    struct err error; /* why the file is unreadable */
    uint64_t stamp;   /* see stamps.h; 0 if the file has none */
    bool is_link;
    bool is_unchanged; /* It still has its known stamp, and was not read. Only `name` and `stamp` are set. */
};
/* Replaces a parser's error about `f` by one that quotes nothing, if `f` is a link to some other kind of file. Whoever
 * has created the link may not be allowed to read that. */
void services_file_conceal(const struct services_file *f, struct err *e);
/* Logs each line of a parser's `warnings`, and modifies the buffer. */
void services_log_warnings(struct buf *warnings);
typedef int services_file_fn(void *arg, const struct services_file *f);
/* Calls `each` for every service file in name order, skipping files deleted meanwhile. Those after the first
 * SERVICES_FILES_MAX, and those above SERVICE_FILE_MAX_MIB, count as unreadable. An error from `each` stops the scan
 * and is returned. Otherwise returns 0, ERR_NOTFOUND if the directory does not exist, or ERR_IO if it cannot be
 * listed. */
int services_dir_read(const char *path, services_file_fn *each, void *arg, struct err *e) MUST_CHECK;
/* Like services_dir_read, but does not read a file that still has its stamp in `known`. */
int services_dir_read_changes(const char *path, const struct file_stamps *known, services_file_fn *each, void *arg,
                              struct err *e) MUST_CHECK;
/* Like services_dir_read, for the one file whose `name` that function has given. */
int services_dir_read_file(const char *path, const char *name, services_file_fn *each, void *arg) MUST_CHECK;
/* Returns whether the directory's service files are small enough to apply in a few milliseconds. A directory that
 * cannot be opened counts as small. */
bool services_dir_is_small(const char *path);

#define SERVICES_DIR_ID_SIZE 17
/* Formats a value that identifies the directory among all hosts until the next boot, under any path and in any mount
 * namespace. It is "" if `path` is NULL or does not exist. Returns `out`. */
char *services_dir_id(const char *path, char out[SERVICES_DIR_ID_SIZE]);

/* ── change detection ── */

struct services_watch;

/* `changed` is called shortly after the directory or its contents may have changed. If watching is impossible (the
 * parent directory is missing or inotify is unavailable), it is called every few seconds. */
struct services_watch_callbacks {
    void *arg;
    void (*changed)(void *arg);
    /* Optional. Called before `changed` for each entry that was written, or with NULL if events were lost. */
    void (*written)(void *arg, const char *name);
};
/* Creates a watch, which is idle until services_watch_set. */
struct services_watch *services_watch_new(struct ev_loop *loop, const struct services_watch_callbacks *callbacks);
void services_watch_free(struct services_watch *w); /* accepts NULL */
/* Sets the directory to watch, or none if `path` is NULL. Call before each scan so that no change is missed. */
void services_watch_set(struct services_watch *w, const char *path);
/* Schedules a call of `changed` in a few seconds, for example because the directory could not be listed. */
void services_watch_retry(struct services_watch *w);

#endif
