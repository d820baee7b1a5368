/* Disk fault injection. This library is loaded into the server with LD_PRELOAD and intercepts the system calls that
 * write the store's files. tests/lib/fakes/fault_disk.py sets it up, controls the faults and reads the counters.
 *
 *     FAULT_DISK           the database file; includes siblings such as FILE-wal, but not FILE-shm (shared memory)
 *     FAULT_DISK_CONTROL   a file with one fault_control struct, which the test maps to change faults at run time
 *     FAULT_DISK_SYNCED    if "1", synced data is copied to FILE.synced and FILE-wal.synced. After a kill, data
 *                          that is missing from these copies is what a power failure could have lost
 *
 * As on Linux, a failed sync discards the dirty data, and a later successful sync does not recover it. The library
 * makes raw system calls, so it does not depend on library load order or on sanitizer interceptors.
 *
 * It cannot see memory-mapped writes, but SQLite maps only FILE-shm, which is discarded on power loss. Directory
 * entries are assumed to be synced with their file. An SQLite VFS would put test code in the shipped binary.
 * dm-flakey needs root and a kernel module, and fails for whole seconds instead of on a chosen write. */
#include "config.h" /* _GNU_SOURCE */

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define FD_MAX        4096
#define FILES_MAX     8
#define EXTENTS_MAX   4096
#define PATH_SIZE     4096
#define MILLION       1000000
#define DELAY_STEP_US 1000 /* An injected delay sleeps in steps of this length, so that the test can cancel it. */

enum op { OP_OPEN, OP_WRITE, OP_SYNC, OP_TRUNCATE, OP_END };

struct rule {
    _Atomic uint32_t per_million; /* Failure rate per million calls. */
    _Atomic uint32_t error;       /* errno of a failing call; 0 causes a short write of half the bytes. */
    _Atomic uint32_t skip;        /* Number of calls that succeed before failures begin. */
    _Atomic uint32_t delay_us;    /* Delay added to each call. */
    _Atomic uint64_t calls, faults;
};

struct fault_control {
    uint64_t seed;
    struct rule rules[OP_END];
};

struct extent {
    off_t start, end;
};

/* One of the store's files, with the byte ranges that were written since its last sync. */
struct file {
    char path[PATH_SIZE];
    int synced_fd; /* Descriptor of the FILE.synced copy, or -1 if there is none. */
    struct extent dirty[EXTENTS_MAX];
    size_t n_dirty;
};

static struct {
    pthread_once_t once;
    pthread_mutex_t lock;
    struct fault_control *control; /* NULL if fault injection is disabled. */
    const char *path;
    bool keeps_synced;
    struct file files[FILES_MAX];
    size_t n_files;
    _Atomic uint8_t file_by_fd[FD_MAX]; /* Per descriptor: 1 + its index in `files`, or 0 if untracked. */
    _Atomic uint64_t n_random;
} disk = {.once = PTHREAD_ONCE_INIT, .lock = PTHREAD_MUTEX_INITIALIZER};

/* Prototypes of the overrides. They need not repeat the attributes that the system headers declare. */
int open(const char *path, int flags, ...);
int open64(const char *path, int flags, ...);

static int raw_open(const char *path, int flags, mode_t mode)
{
    return (int)syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

static void init_from_env(void)
{
    const char *path = getenv("FAULT_DISK"), *control = getenv("FAULT_DISK_CONTROL");
    const char *synced = getenv("FAULT_DISK_SYNCED");
    int fd = path != NULL && control != NULL ? raw_open(control, O_RDWR | O_CLOEXEC, 0) : -1;
    if (fd < 0)
        return;
    void *map = mmap(NULL, sizeof(struct fault_control), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    syscall(SYS_close, fd);
    disk.path = path;
    disk.keeps_synced = synced != NULL && strcmp(synced, "1") == 0;
    disk.control = map != MAP_FAILED ? map : NULL;
}

/* ── fault injection ── */

static uint64_t next_random(void)
{
    uint64_t x = disk.control->seed + 0x9e3779b97f4a7c15U * (1 + atomic_fetch_add(&disk.n_random, 1));
    x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9U;
    x = (x ^ (x >> 27)) * 0x94d049bb133111ebU;
    return x ^ (x >> 31);
}

/* Applies the configured delay. Returns true if this call should fail, with its errno in *error. */
static bool should_fail(enum op op, int *error)
{
    struct rule *r = &disk.control->rules[op];
    uint32_t skip = atomic_load(&r->skip);
    atomic_fetch_add(&r->calls, 1);
    for (uint32_t waited_us = 0; waited_us < atomic_load(&r->delay_us); waited_us += DELAY_STEP_US)
        nanosleep(&(struct timespec){.tv_nsec = DELAY_STEP_US * 1000L}, NULL);
    if (skip > 0) {
        atomic_compare_exchange_strong(&r->skip, &skip, skip - 1);
        return false;
    }
    if (next_random() % MILLION >= atomic_load(&r->per_million))
        return false;
    atomic_fetch_add(&r->faults, 1);
    *error = (int)atomic_load(&r->error);
    return true;
}

/* ── tracking of files and synced data ── */

static bool is_store_file(const char *path)
{
    size_t len;
    pthread_once(&disk.once, init_from_env);
    if (disk.control == NULL)
        return false;
    len = strlen(disk.path);
    return strncmp(path, disk.path, len) == 0 && (path[len] == '\0' || path[len] == '-') &&
           strcmp(path + len, "-shm") != 0;
}

static struct file *file_of(int fd)
{
    uint8_t slot = fd >= 0 && fd < FD_MAX ? atomic_load(&disk.file_by_fd[fd]) : 0;
    return slot > 0 ? &disk.files[slot - 1] : NULL;
}

static size_t file_index(const char *path)
{
    for (size_t i = 0; i < disk.n_files; i++)
        if (strcmp(disk.files[i].path, path) == 0)
            return i;
    if (disk.n_files == FILES_MAX)
        abort();
    disk.files[disk.n_files].synced_fd = -1;
    snprintf(disk.files[disk.n_files].path, PATH_SIZE, "%s", path);
    return disk.n_files++;
}

static void track_file(int fd, const char *path)
{
    char synced_path[PATH_SIZE + 8];
    if (fd < 0 || fd >= FD_MAX)
        return;
    pthread_mutex_lock(&disk.lock);
    struct file *f = &disk.files[file_index(path)];
    if (disk.keeps_synced && f->synced_fd < 0) {
        snprintf(synced_path, sizeof(synced_path), "%s.synced", path);
        f->synced_fd = raw_open(synced_path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    }
    atomic_store(&disk.file_by_fd[fd], (uint8_t)(f - disk.files + 1));
    pthread_mutex_unlock(&disk.lock);
}

static void add_dirty(struct file *f, off_t start, off_t end)
{
    pthread_mutex_lock(&disk.lock);
    struct extent *last = f->n_dirty > 0 ? &f->dirty[f->n_dirty - 1] : NULL;
    if (last != NULL && (last->end == start || f->n_dirty == EXTENTS_MAX)) {
        /* Extend the last range. If the table is full, any gap between the ranges counts as dirty too. */
        last->start = last->start < start ? last->start : start;
        last->end = last->end > end ? last->end : end;
    } else {
        f->dirty[f->n_dirty++] = (struct extent){start, end};
    }
    pthread_mutex_unlock(&disk.lock);
}

static void copy(int from, int to, off_t offset, off_t end)
{
    char block[65536];
    while (offset < end) {
        size_t chunk_len = (size_t)(end - offset) < sizeof(block) ? (size_t)(end - offset) : sizeof(block);
        ssize_t n = syscall(SYS_pread64, from, block, chunk_len, offset);
        if (n <= 0 || syscall(SYS_pwrite64, to, block, (size_t)n, offset) != n)
            return; /* The rest of the range is beyond the end of the file. */
        offset += n;
    }
}

static void record_sync(struct file *f, int fd, bool is_written)
{
    struct stat st;
    pthread_mutex_lock(&disk.lock);
    for (size_t i = 0; is_written && f->synced_fd >= 0 && i < f->n_dirty; i++)
        copy(fd, f->synced_fd, f->dirty[i].start, f->dirty[i].end);
    if (is_written && f->synced_fd >= 0 && fstat(fd, &st) == 0)
        (void)!syscall(SYS_ftruncate, f->synced_fd, st.st_size);
    f->n_dirty = 0;
    pthread_mutex_unlock(&disk.lock);
}

/* ── libc overrides ── */

static int do_open(const char *path, int flags, mode_t mode)
{
    int error = 0;
    bool is_tracked = is_store_file(path);
    if (is_tracked && should_fail(OP_OPEN, &error) && error != 0) {
        errno = error;
        return -1;
    }
    int fd = raw_open(path, flags, mode);
    if (is_tracked)
        track_file(fd, path);
    return fd;
}

static mode_t mode_of(int flags, va_list args)
{
    return flags & (O_CREAT | __O_TMPFILE) ? (mode_t)va_arg(args, int) : 0;
}

int open(const char *path, int flags, ...)
{
    va_list args;
    va_start(args, flags);
    mode_t mode = mode_of(flags, args);
    va_end(args);
    return do_open(path, flags, mode);
}

int open64(const char *path, int flags, ...)
{
    va_list args;
    va_start(args, flags);
    mode_t mode = mode_of(flags, args);
    va_end(args);
    return do_open(path, flags, mode);
}

int close(int fd)
{
    if (fd >= 0 && fd < FD_MAX)
        atomic_store(&disk.file_by_fd[fd], 0);
    return (int)syscall(SYS_close, fd);
}

int unlink(const char *path)
{
    char synced_path[PATH_SIZE + 8];
    if (is_store_file(path) && disk.keeps_synced) {
        pthread_mutex_lock(&disk.lock);
        struct file *f = &disk.files[file_index(path)];
        if (f->synced_fd >= 0)
            syscall(SYS_close, f->synced_fd);
        f->synced_fd = -1;
        f->n_dirty = 0;
        pthread_mutex_unlock(&disk.lock);
        snprintf(synced_path, sizeof(synced_path), "%s.synced", path);
        syscall(SYS_unlinkat, AT_FDCWD, synced_path, 0);
    }
    return (int)syscall(SYS_unlinkat, AT_FDCWD, path, 0);
}

ssize_t pwrite64(int fd, const void *data, size_t len, off64_t offset)
{
    struct file *f = file_of(fd);
    int error = 0;
    if (f != NULL && should_fail(OP_WRITE, &error)) {
        if (error != 0) {
            errno = error;
            return -1;
        }
        len /= 2;
        if (len == 0)
            return 0;
    }
    ssize_t n = syscall(SYS_pwrite64, fd, data, len, offset);
    if (f != NULL && n > 0)
        add_dirty(f, offset, offset + n);
    return n;
}

ssize_t pwrite(int fd, const void *data, size_t len, off_t offset)
{
    return pwrite64(fd, data, len, offset);
}

ssize_t write(int fd, const void *data, size_t len)
{
    struct file *f = file_of(fd);
    if (f == NULL)
        return syscall(SYS_write, fd, data, len);
    off_t offset = lseek(fd, 0, SEEK_CUR);
    ssize_t n = pwrite64(fd, data, len, offset);
    if (n > 0)
        lseek(fd, offset + n, SEEK_SET);
    return n;
}

static int do_sync(int fd, long number)
{
    struct file *f = file_of(fd);
    int error = 0;
    if (f != NULL && should_fail(OP_SYNC, &error) && error != 0) {
        record_sync(f, fd, false);
        errno = error;
        return -1;
    }
    int rc = (int)syscall(number, fd);
    if (f != NULL)
        record_sync(f, fd, rc == 0);
    return rc;
}

int fsync(int fd)
{
    return do_sync(fd, SYS_fsync);
}

int fdatasync(int fd)
{
    return do_sync(fd, SYS_fdatasync);
}

int ftruncate64(int fd, off64_t len)
{
    int error = 0;
    if (file_of(fd) != NULL && should_fail(OP_TRUNCATE, &error) && error != 0) {
        errno = error;
        return -1;
    }
    return (int)syscall(SYS_ftruncate, fd, len);
}

int ftruncate(int fd, off_t len)
{
    return ftruncate64(fd, len);
}
