#include "config.h" /* _GNU_SOURCE */

#include "cli/backup/rotation.h"

#include <dirent.h>
#include <errno.h>
#include <glob.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/minmax.h"

#define KEPT_BACKUPS    7
#define KEPT_REGISTRIES 5
#define LEFTOVER_AGE_S  3600
#define RESERVE_BYTES   (UINT64_C(128) << 20) /* two of etcd's WAL segments, or twice the WAL of SQLite */
#define RESERVE_SHARE   10                    /* A small disk keeps one part in so many instead. */
#define REGISTRY_AT     (sizeof("rollcall-20270102T193548Z-") - 1)

static int fail(const char *operation, const char *path, struct err *e)
{
    return err_set(e, ERR_UNAVAILABLE, "cannot %s %s: %s", operation, path, strerror(errno));
}

static bool is_backup_with_suffix(const struct dirent *file, const char *suffix)
{
    int len = 0;
    (void)sscanf(file->d_name, "rollcall-%*8[0-9]T%*6[0-9]Z-%*[0-9a-f].json%n", &len);
    return (size_t)len > REGISTRY_AT && strcmp(file->d_name + len, suffix) == 0;
}

static int is_good_backup(const struct dirent *file)
{
    return is_backup_with_suffix(file, "");
}

static int is_stale_backup(const struct dirent *file)
{
    return is_backup_with_suffix(file, STALE_SUFFIX);
}

static int is_any_backup(const struct dirent *file)
{
    return is_good_backup(file) || is_stale_backup(file);
}

static int newest_first(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*b)->d_name, (*a)->d_name);
}

static void free_files(struct dirent **files, int n)
{
    for (int i = 0; i < n; i++)
        free(files[i]);
    free(files);
}

static volatile sig_atomic_t has_hit_limit;

static void on_limit(int signal_number)
{
    has_hit_limit = signal_number;
}

bool rotation_has_hit_limit(void)
{
    return has_hit_limit != 0;
}

/* The size of a backup is unknown until it is complete, and the store may be on the same disk. */
static int limit_file_size(const char *directory, struct err *e)
{
    struct statvfs fs;
    struct rlimit limit;
    if (statvfs(directory, &fs) != 0 || getrlimit(RLIMIT_FSIZE, &limit) != 0)
        return fail("examine", directory, e);
    if (fs.f_blocks == 0)
        return 0; /* The file system reports no size. */

    uint64_t free_bytes = (uint64_t)fs.f_bavail * fs.f_frsize;
    uint64_t reserve = MIN(RESERVE_BYTES, (uint64_t)fs.f_blocks * fs.f_frsize / RESERVE_SHARE);
    signal(SIGXFSZ, on_limit);
    limit.rlim_cur = MIN(limit.rlim_cur, free_bytes - MIN(free_bytes, reserve));
    return setrlimit(RLIMIT_FSIZE, &limit) == 0 ? 0 : fail("limit the backup in", directory, e);
}

int rotation_begin(const char *directory, const char *registry_id, bool is_stale, char path[PATH_MAX], struct err *e)
{
    if (mkdir(directory, 0700) != 0 && errno != EEXIST)
        return fail("create", directory, e);

    const char *suffix = is_stale ? STALE_SUFFIX : "";
    time_t now = time(NULL);
    do {
        char stamp[REGISTRY_AT + 1];
        struct tm utc;
        strftime(stamp, sizeof(stamp), "rollcall-%Y%m%dT%H%M%SZ-", gmtime_r(&now, &utc));
        if (snprintf(path, PATH_MAX, "%s/%s%s.json%s", directory, stamp, registry_id, suffix) >= PATH_MAX)
            return err_set(e, ERR_UNAVAILABLE, "the name of the directory is too long");
        now++;
    } while (access(path, F_OK) == 0);

    return limit_file_size(directory, e);
}

static bool is_newest_of_registry(struct dirent *const *files, int at)
{
    const char *registry = files[at]->d_name + REGISTRY_AT;
    size_t len_with_dot = strcspn(registry, ".") + 1;
    for (int i = 0; i < at; i++)
        if (strncmp(files[i]->d_name + REGISTRY_AT, registry, len_with_dot) == 0)
            return false;
    return true;
}

/* Deletes the temporary files that a kill or a power loss has left. A recent one may belong to a running backup. */
static void prune_leftovers(const char *directory)
{
    char pattern[PATH_MAX];
    glob_t found;
    snprintf(pattern, sizeof(pattern), "%s/.rollcall-????????T??????Z-*.json*.??????", directory);
    if (glob(pattern, 0, NULL, &found) != 0)
        return;

    for (size_t i = 0; i < found.gl_pathc; i++) {
        struct stat st;
        if (stat(found.gl_pathv[i], &st) == 0 && time(NULL) - st.st_mtime > LEFTOVER_AGE_S)
            (void)unlink(found.gl_pathv[i]);
    }
    globfree(&found);
}

typedef int backup_filter(const struct dirent *file);

/* Ranks the backups that `is_counted` selects, and deletes the surplus ones that `may_delete` selects. */
static int prune(const char *directory, const char *path, backup_filter *is_counted, backup_filter *may_delete,
                 struct err *e)
{
    struct dirent **files;
    int n = scandir(directory, &files, is_counted, newest_first);
    if (n < 0)
        return fail("list", directory, e);

    int rc = 0, n_registries = 0;
    for (int i = 0; i < n && rc == 0; i++) {
        char old[PATH_MAX];
        bool stands_for_registry = n_registries < KEPT_REGISTRIES && is_newest_of_registry(files, i);
        if (stands_for_registry)
            n_registries++;
        snprintf(old, sizeof(old), "%s/%s", directory, files[i]->d_name);
        bool is_new = strcmp(old, path) == 0; /* It is not the first if the clock has gone back. */
        bool is_kept = i < KEPT_BACKUPS || stands_for_registry || is_new;
        if (!is_kept && may_delete(files[i]) && unlink(old) != 0 && errno != ENOENT)
            rc = fail("delete", old, e);
    }
    free_files(files, n);
    return rc;
}

int rotation_prune(const char *directory, const char *path, struct err *e)
{
    int rc = prune(directory, path, is_good_backup, is_good_backup, e);
    if (rc == 0)
        rc = prune(directory, path, is_any_backup, is_stale_backup, e);
    prune_leftovers(directory);
    return rc;
}

time_t rotation_newest(const char *directory)
{
    struct dirent **files;
    time_t newest = 0;
    int n = scandir(directory, &files, is_good_backup, NULL);
    if (n < 0)
        return 0;

    for (int i = 0; i < n; i++) {
        char path[PATH_MAX];
        struct stat st;
        snprintf(path, sizeof(path), "%s/%s", directory, files[i]->d_name);
        if (stat(path, &st) == 0)
            newest = MAX(newest, st.st_mtime);
    }
    free_files(files, n);
    return newest;
}
