/* Maintains the lock file that excludes other servers from the store and records its last commit (the mark).
 *
 * The file has two lines of fixed length: the process ID, and the mark with its checksum. It is never removed, because
 * two servers could then lock different inodes. SQLite's exclusive mode is no substitute, because it would also
 * exclude readers, such as an operator's sqlite3. */
#include "control/store/io/sqlite_lock.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/hash.h"
#include "control/store/io/sqlite_schema.h"

#define PID_LINE_LEN  11
#define MARK_LINE_LEN 51

/* Returns ERR_UNAVAILABLE, with a message that names the server holding the lock. */
static int in_use_error(const char *path, int fd, struct err *e)
{
    char pid[PID_LINE_LEN + 1] = "";
    (void)!pread(fd, pid, PID_LINE_LEN, 0);
    pid[strcspn(pid, " \n")] = '\0';
    return err_set(e, ERR_UNAVAILABLE,
                   "%s is in use by another server, process %s; give each server its own [store] path", path, pid);
}

/* Ignores errors, because only in_use_error needs the ID. */
static void write_pid(int fd)
{
    char line[32];
    snprintf(line, sizeof(line), "%-*ld\n", PID_LINE_LEN - 1, (long)getpid());
    (void)!pwrite(fd, line, PID_LINE_LEN, 0);
}

static void format_path(const char *path, char out[SQLITE_PATH_MAX])
{
    snprintf(out, SQLITE_PATH_MAX, "%s.lock", path);
}

bool sqlite_lock_is_present(const char *path)
{
    char lock_path[SQLITE_PATH_MAX];
    struct stat st;
    format_path(path, lock_path);
    return stat(lock_path, &st) == 0 && st.st_size > 0;
}

void sqlite_lock_create(const char *path)
{
    if (sqlite_lock_is_present(path))
        return;
    char lock_path[SQLITE_PATH_MAX];
    format_path(path, lock_path);
    int fd = open(lock_path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0)
        return;

    if (ftruncate(fd, PID_LINE_LEN) == 0) /* Unlike a write, this succeeds on a full disk. */
        (void)fsync(fd);
    close(fd);
}

int sqlite_lock_take(const char *path, bool is_read_only, int *fd, struct err *e)
{
    char lock_path[SQLITE_PATH_MAX];
    format_path(path, lock_path);
    int flags = O_RDWR | O_CREAT;
    if (is_read_only)
        flags = O_RDONLY;
    *fd = open(lock_path, flags | O_CLOEXEC, 0600);
    if (*fd < 0 && is_read_only)
        return 0;
    if (*fd < 0)
        return sqlite_path_error(lock_path, e);
    if (flock(*fd, LOCK_EX | LOCK_NB) == 0) {
        write_pid(*fd);
        return 0;
    }
    if (errno == EWOULDBLOCK)
        return in_use_error(path, *fd, e);
    return sqlite_path_error(lock_path, e);
}

static void format_mark(const struct sqlite_commit_mark *mark, char line[MARK_LINE_LEN + 1])
{
    snprintf(line, MARK_LINE_LEN + 1, "%016" PRIx64 " %016" PRIx64 " %016" PRIx64 "\n", mark->registry_id,
             mark->commit_number, hash_bytes(mark, sizeof(*mark), 0));
}

bool sqlite_lock_read_mark(int fd, struct sqlite_commit_mark *out)
{
    char line[MARK_LINE_LEN + 1] = "";
    char expected[MARK_LINE_LEN + 1];
    char *rest;
    (void)!pread(fd, line, MARK_LINE_LEN, PID_LINE_LEN);
    out->registry_id = strtoull(line, &rest, 16);
    out->commit_number = strtoull(rest, NULL, 16);
    format_mark(out, expected);
    return strcmp(line, expected) == 0;
}

void sqlite_lock_write_mark(int fd, const struct sqlite_commit_mark *mark)
{
    char line[MARK_LINE_LEN + 1];
    format_mark(mark, line);
    (void)!pwrite(fd, line, MARK_LINE_LEN, PID_LINE_LEN);
}

void sqlite_lock_remove_mark(int fd)
{
    (void)!ftruncate(fd, PID_LINE_LEN);
}
