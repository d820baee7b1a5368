/* Reads and watches the directory of service files.
 *
 * inotify events are debounced into one call of `changed`. The caller then looks at all files, not only those that the
 * events name. A queue overflow therefore loses nothing, and a symlink swap (Kubernetes) is like any other change.
 *
 * The parent directory is watched too, because the directory may be deleted, renamed or created later. Both watches are
 * renewed before each scan. A file read while it is being written fails to parse, and is read again when the writer
 * closes it. */
#include "config.h" /* _GNU_SOURCE */

#include "control/servicefile/io/watch.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/inotify.h>
#include <unistd.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/hash.h"
#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/io/timer.h"
#include "base/list.h"
#include "base/log.h"
#include "base/text/saved.h"
#include "base/xalloc.h"
#include "control/servicefile/file.h"

#define DEBOUNCE_S  0.1 /* rescan once no inotify event has arrived for this long */
#define DELAY_MAX_S 1.0 /* maximum delay of a rescan while events keep arriving */
#define POLL_S      5.0 /* rescan interval if watching is impossible */

#define SMALL_BYTES 16384 /* JSON that takes about 2 ms to apply */
#define ENTRY_BYTES 256   /* the cost of a directory entry, as bytes of JSON */

#define FILE_EVENTS                                                                                                    \
    (IN_CLOSE_WRITE | IN_MOVED_TO | IN_MOVED_FROM | IN_CREATE | IN_DELETE | IN_ATTRIB | IN_DELETE_SELF | IN_MOVE_SELF)
#define PARENT_EVENTS (IN_MOVED_TO | IN_MOVED_FROM | IN_CREATE | IN_DELETE | IN_ATTRIB)

/* ── reading ── */

/* A scandir filter that accepts *.json unless the name starts with a dot. It also accepts the usual extensions of
 * other configuration formats, and web.json.txt, so that the parser reports such files. Backups, scripts and
 * certificates cause no warning. */
static int is_service_file(const struct dirent *d)
{
    static const char *const extensions[] = {".json",  ".hcl",   ".yaml", ".yml", ".toml",
                                             ".jsonc", ".json5", ".ini",  ".conf"};
    const char *extension = strrchr(d->d_name, '.');
    if (d->d_name[0] == '.' || extension == NULL)
        return false;
    for (size_t i = 0; i < ARRAY_LEN(extensions); i++)
        if (strcasecmp(extension, extensions[i]) == 0)
            return true;
    return saved_is_misnamed(d->d_name, ".json");
}

/* Reads a file up to the buffer's limit. Rejects non-regular files, such as FIFOs, which could block. */
static int read_all(int fd, struct stat *st, struct buf *out, struct err *e)
{
    if (fstat(fd, st) != 0)
        return err_set(e, ERR_IO, "%s", strerror(errno));
    if (!S_ISREG(st->st_mode))
        return err_set(e, ERR_IO, "not a regular file");
    int rc = file_read_fd(fd, out);
    if (rc == ERR_LIMIT)
        return err_set(e, rc, "the file is larger than %d MiB; split it into several", SERVICE_FILE_MAX_MIB);
    return rc == 0 ? 0 : err_set(e, rc, "%s", strerror(errno));
}

/* Reads one file and passes its contents or error to `each`. Returns ERR_NOTFOUND if the file no longer exists. */
static int visit_file(int dir, const char *name, services_file_fn *each, void *arg)
{
    struct services_file f = {.name = name};
    struct err e;
    struct buf text;
    if (strcmp(strrchr(name, '.'), ".json") != 0) { /* It is only reported, so it need not be readable. */
        f.text = "";
        return each(arg, &f);
    }

    uint64_t opened_us = clock_wall_us();
    int fd = openat(dir, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    if (fd < 0 && errno == ENOENT)
        return ERR_NOTFOUND;
    buf_init(&text, SERVICE_FILE_MAX_MIB << 20);
    int rc;
    if (fd < 0) {
        rc = err_set(&e, ERR_IO, "%s", strerror(errno));
    } else {
        rc = read_all(fd, &f.stat, &text, &e);
        close(fd);
    }

    if (rc != 0) {
        err_set(&f.error, rc, "%.170s: %.60s", name, e.text);
    } else {
        f.text = text.len > 0 ? (const char *)text.data : "";
        f.len = text.len;
        f.stamp = file_stamp_at_read(&f.stat, opened_us);
        struct stat entry;
        bool is_listed = fstatat(dir, name, &entry, AT_SYMLINK_NOFOLLOW) == 0;
        f.is_link = !is_listed || entry.st_ino != f.stat.st_ino; /* It may have been swapped since it was opened. */
    }

    rc = each(arg, &f);
    buf_fini(&text);
    return rc;
}

static int visit_if_changed(int dir, const char *name, const struct file_stamps *known, services_file_fn *each,
                            void *arg)
{
    uint64_t stamp = known != NULL ? file_stamps_get(known, name) : 0;
    if (stamp == 0 || !file_has_stamp(dir, name, stamp))
        return visit_file(dir, name, each, arg);
    return each(arg, &(struct services_file){.name = name, .stamp = stamp, .is_unchanged = true});
}

static int refuse_file(const char *name, services_file_fn *each, void *arg)
{
    struct services_file f = {.name = name};
    err_set(&f.error, ERR_LIMIT, "%.150s: only the first %d service files are read; combine some", name,
            SERVICES_FILES_MAX);
    return each(arg, &f);
}

void services_log_warnings(struct buf *warnings)
{
    char *rest = NULL;
    buf_putc(warnings, '\0');
    for (char *line = strtok_r((char *)warnings->data, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest))
        log_event(LOG_LEVEL_WARN, "service_file", "text", line, NULL);
}

void services_file_conceal(const struct services_file *f, struct err *e)
{
    static const char *const keys[] = {"\"service\"", "\"services\"", "\"check\"", "\"checks\""};
    if (!f->is_link || e->code != ERR_BADARG)
        return;
    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        if (memmem(f->text, f->len, keys[i], strlen(keys[i])) != NULL)
            return;
    err_set(e, ERR_BADARG, "%.180s: the link leads to a file without \"service\" or \"services\"", f->name);
}

/* Lists the service files in name order, like scandir. `dir` is the open directory at `path`. */
#ifdef HAVE_SCANDIRAT
static int list_files(int dir, const char *path, struct dirent ***names)
{
    return scandirat(dir, ".", names, is_service_file, file_compare_names);
}
#else
static int list_files(int dir, const char *path, struct dirent ***names)
{
    /* If the directory has been replaced since it was opened, the watcher triggers another read. */
    return scandir(path, names, is_service_file, file_compare_names);
}
#endif

/* Turns errno into the error of services_dir_read. */
static int directory_error(const char *path, struct err *e)
{
    return err_set(e, errno == ENOENT ? ERR_NOTFOUND : ERR_IO, "%.180s: %s", path, strerror(errno));
}

int services_dir_read_changes(const char *path, const struct file_stamps *known, services_file_fn *each, void *arg,
                              struct err *e)
{
    int dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0)
        return directory_error(path, e);

    int rc = 0;
    struct dirent **names;
    int n = list_files(dir, path, &names);
    if (n < 0) {
        rc = directory_error(path, e);
        close(dir);
        return rc;
    }

    for (int i = 0; i < n; i++) {
        const char *name = names[i]->d_name;
        if (rc == 0)
            rc = i < SERVICES_FILES_MAX ? visit_if_changed(dir, name, known, each, arg) : refuse_file(name, each, arg);
        if (rc == ERR_NOTFOUND)
            rc = 0;
        free(names[i]);
    }

    free(names);
    close(dir);
    return rc;
}

int services_dir_read(const char *path, services_file_fn *each, void *arg, struct err *e)
{
    return services_dir_read_changes(path, NULL, each, arg, e);
}

int services_dir_read_file(const char *path, const char *name, services_file_fn *each, void *arg)
{
    int dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0)
        return directory_error(path, NULL);
    int rc = visit_file(dir, name, each, arg);
    close(dir);
    return rc;
}

char *services_dir_id(const char *path, char out[SERVICES_DIR_ID_SIZE])
{
    char boot_id[64];
    struct stat st;
    out[0] = '\0';
    if (path == NULL || stat(path, &st) != 0)
        return out;
    ssize_t len = file_read_start("/proc/sys/kernel/random/boot_id", 0, boot_id, sizeof(boot_id));
    if (len <= 0)
        return out;
    const uint64_t parts[] = {hash_bytes(boot_id, (size_t)len, 0), st.st_dev, st.st_ino};
    snprintf(out, SERVICES_DIR_ID_SIZE, "%016" PRIx64, hash_bytes(parts, sizeof(parts), 0));
    return out;
}

/* Returns the size of a service file, or 0 for another entry or on error. */
static off_t service_file_size(DIR *dir, const struct dirent *entry)
{
    struct stat st;
    if (!is_service_file(entry))
        return 0;
    if (fstatat(dirfd(dir), entry->d_name, &st, 0) != 0)
        return 0;
    return st.st_size;
}

bool services_dir_is_small(const char *path)
{
    DIR *dir = opendir(path);
    if (dir == NULL)
        return true;
    off_t cost = 0;
    while (cost <= SMALL_BYTES) {
        const struct dirent *entry = readdir(dir);
        if (entry == NULL)
            break;
        cost += ENTRY_BYTES + service_file_size(dir, entry);
    }
    closedir(dir);
    return cost <= SMALL_BYTES;
}

/* ── watching ── */

struct services_watch {
    struct ev_loop *loop;
    struct services_watch_callbacks callbacks;
    struct ev_io io;
    struct ev_timer debounce, delay, poll;
    char *path;            /* owned path of the watched directory, or NULL */
    int fd;                /* inotify descriptor, or -1 if inotify is unavailable */
    int dir_wd, parent_wd; /* watch descriptors of the directory and its parent, or -1 */
};

/* Cancels the delays of a scheduled rescan, and calls the `changed` callback now. */
static void on_timer(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct services_watch *w = timer->data;
    ev_timer_stop(w->loop, &w->debounce);
    ev_timer_stop(w->loop, &w->delay);
    w->callbacks.changed(w->callbacks.arg);
}

/* Schedules the `changed` callback for DEBOUNCE_S after this event, but at most DELAY_MAX_S after the first of a
 * series. */
static void schedule_rescan(struct services_watch *w)
{
    timer_restart(w->loop, &w->debounce, DEBOUNCE_S);
    if (!ev_is_active(&w->delay))
        timer_restart(w->loop, &w->delay, DELAY_MAX_S);
}

/* Returns the offset of the last path component, and sets *len to its length without trailing slashes. */
static size_t basename_offset(const char *path, size_t *len)
{
    size_t end = strlen(path);
    while (end > 1 && path[end - 1] == '/')
        end--;
    size_t begin = end;
    while (begin > 0 && path[begin - 1] != '/')
        begin--;
    *len = end - begin;
    return begin;
}

/* Returns whether an entry that was just created in the watched directory can be read at once, as a link can. Returns
 * false only for a new regular file, which must await IN_CLOSE_WRITE. */
static bool is_created_complete(const struct services_watch *w, const char *name)
{
    char path[PATH_MAX];
    struct stat st;
    int n = snprintf(path, sizeof(path), "%s/%s", w->path, name);
    if (n < 0 || (size_t)n >= sizeof(path))
        return true;
    if (lstat(path, &st) != 0)
        return true;
    bool is_hard_link = st.st_nlink > 1;
    return !S_ISREG(st.st_mode) || is_hard_link;
}

/* Returns whether an event in the parent directory names the watched directory. */
static bool names_watched_dir(const struct services_watch *w, const struct inotify_event *ev)
{
    size_t len;
    size_t begin = basename_offset(w->path, &len);
    return ev->len > 0 && strlen(ev->name) == len && memcmp(ev->name, w->path + begin, len) == 0;
}

/* Returns whether an event calls for a rescan. */
static bool is_relevant(const struct services_watch *w, const struct inotify_event *ev)
{
    if ((ev->mask & IN_Q_OVERFLOW) != 0)
        return true;
    if (w->path == NULL)
        return false;
    if (ev->wd != w->dir_wd)
        return ev->wd == w->parent_wd && names_watched_dir(w, ev);
    bool is_new_entry = (ev->mask & IN_CREATE) != 0 && ev->len > 0;
    return !is_new_entry || is_created_complete(w, ev->name);
}

static void report_write(const struct services_watch *w, const struct inotify_event *ev)
{
    if (w->callbacks.written == NULL)
        return;
    bool is_write_of_entry = (ev->mask & IN_CLOSE_WRITE) != 0 && ev->len > 0;
    if ((ev->mask & IN_Q_OVERFLOW) != 0)
        w->callbacks.written(w->callbacks.arg, NULL);
    else if (is_write_of_entry)
        w->callbacks.written(w->callbacks.arg, ev->name);
}

/* Reads all pending inotify events, and schedules a rescan if any of them is relevant. */
static void on_inotify(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct services_watch *w = CONTAINER_OF(io, struct services_watch, io);
    union {
        struct inotify_event event;
        char bytes[4096];
    } buffer;
    bool has_changed = false;
    for (;;) {
        ssize_t n = read(w->fd, &buffer, sizeof(buffer));
        if (n <= 0)
            break;
        for (ssize_t at = 0; at < n;) {
            const struct inotify_event *ev = (const struct inotify_event *)(const void *)(buffer.bytes + at);
            report_write(w, ev);
            has_changed = has_changed || is_relevant(w, ev);
            at += (ssize_t)(sizeof(*ev) + ev->len);
        }
    }
    if (has_changed)
        schedule_rescan(w);
}

struct services_watch *services_watch_new(struct ev_loop *loop, const struct services_watch_callbacks *callbacks)
{
    struct services_watch *w = xcalloc(1, sizeof(*w));
    w->loop = loop;
    w->callbacks = *callbacks;
    w->dir_wd = w->parent_wd = -1;
    w->fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    if (w->fd >= 0) {
        ev_io_init(&w->io, on_inotify, w->fd, EV_READ);
        ev_io_start(loop, &w->io);
    }
    ev_timer_init(&w->debounce, on_timer, 0, 0);
    ev_timer_init(&w->delay, on_timer, 0, 0);
    ev_timer_init(&w->poll, on_timer, 0, 0);
    w->debounce.data = w->delay.data = w->poll.data = w;
    return w;
}

void services_watch_free(struct services_watch *w)
{
    if (w == NULL)
        return;
    if (w->fd >= 0) {
        ev_io_stop(w->loop, &w->io);
        close(w->fd);
    }
    ev_timer_stop(w->loop, &w->debounce);
    ev_timer_stop(w->loop, &w->delay);
    ev_timer_stop(w->loop, &w->poll);
    free(w->path);
    free(w);
}

/* Replaces the inotify watch *wd with one on the directory `path`. *wd becomes -1 if `path` is NULL or cannot be
 * watched. inotify reuses the descriptor for the same directory, so the old one is removed only if it differs. */
static void replace_watch(struct services_watch *w, int *wd, const char *path, uint32_t mask)
{
    int new_wd = -1;
    if (path != NULL && w->fd >= 0)
        new_wd = inotify_add_watch(w->fd, path, mask | IN_ONLYDIR);
    if (*wd != -1 && *wd != new_wd)
        (void)inotify_rm_watch(w->fd, *wd); /* fails harmlessly if the directory was deleted */
    *wd = new_wd;
}

/* Watches the parent directory: "/etc/rollcall/." for "/etc/rollcall/services.d", or "." for "services.d". */
static void watch_parent(struct services_watch *w)
{
    char parent[PATH_MAX];
    size_t len;
    size_t begin = basename_offset(w->path, &len);
    if (begin + 2 > sizeof(parent))
        return;
    memcpy(parent, w->path, begin);
    memcpy(parent + begin, ".", 2);
    replace_watch(w, &w->parent_wd, parent, PARENT_EVENTS);
}

void services_watch_set(struct services_watch *w, const char *path)
{
    free(w->path);
    w->path = path != NULL ? xstrdup(path) : NULL;
    replace_watch(w, &w->parent_wd, NULL, 0);
    replace_watch(w, &w->dir_wd, path, FILE_EVENTS);
    if (path != NULL)
        watch_parent(w);
    ev_timer_stop(w->loop, &w->poll);
    /* A missing directory needs no polling as long as the watch on its parent can report its creation. */
    if (path != NULL && w->parent_wd == -1)
        services_watch_retry(w);
}

void services_watch_retry(struct services_watch *w)
{
    timer_restart(w->loop, &w->poll, POLL_S);
}
