/* Replaces a file atomically.
 *
 * The output goes to a temporary file in the same directory. Its name starts with a dot, so that `*.conf` and `*.json`
 * do not match it. If it differs from the old file, it gets the same mode and owner, is synced and is renamed over it.
 * The directory is then synced too.
 *
 * If the disk is full, the directory is read-only or the owner cannot be preserved, the temporary file is removed and
 * the old file is untouched. Standard output is written only once the output is complete. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/export/output.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CHUNK_SIZE 65536

static int fail(const struct output *o, const char *operation, struct err *e)
{
    return err_set(e, ERR_UNAVAILABLE, "cannot %s %s: %s", operation, o->path != NULL ? o->path : "standard output",
                   strerror(errno));
}

/* ── temporary file ── */

/* Returns an allocated mkstemp template, "directory/.name.XXXXXX", or NULL if out of memory. */
static char *temporary_name(const char *path)
{
    char *dir = strdup(path), *name = strdup(path), *out = NULL;
    if (dir != NULL && name != NULL && asprintf(&out, "%s/.%s.XXXXXX", dirname(dir), basename(name)) < 0)
        out = NULL;
    free(dir);
    free(name);
    return out;
}

static int open_temporary(struct output *o, const char *path, struct err *e)
{
    struct stat st;
    o->path = realpath(path, NULL);
    if (o->path == NULL)
        o->path = strdup(path);
    if (o->path == NULL)
        return err_set(e, ERR_NOMEM, "out of memory");
    if (stat(o->path, &st) == 0 && !S_ISREG(st.st_mode))
        return err_set(e, ERR_BADARG, "cannot replace %s: not a regular file; use - for standard output", path);
    o->temporary = temporary_name(o->path);
    if (o->temporary == NULL)
        return err_set(e, ERR_NOMEM, "out of memory");
    int fd = mkostemp(o->temporary, O_CLOEXEC);
    if (fd < 0) {
        int rc = fail(o, "write", e);
        free(o->temporary);
        o->temporary = NULL;
        return rc;
    }
    o->file = fdopen(fd, "w+");
    if (o->file == NULL)
        close(fd);
    return o->file != NULL ? 0 : err_set(e, ERR_NOMEM, "out of memory");
}

int output_begin(struct output *o, const char *path, struct err *e)
{
    int rc = 0;
    *o = (struct output){.file = NULL};
    if (path != NULL)
        rc = open_temporary(o, path, e);
    else if ((o->file = tmpfile()) == NULL)
        rc = err_set(e, ERR_UNAVAILABLE, "cannot create a temporary file: %s", strerror(errno));
    if (rc != 0)
        output_abort(o);
    return rc;
}

void output_write(struct output *o, const void *data, size_t len)
{
    if (o->write_errno == 0 && len > 0 && fwrite(data, 1, len, o->file) != len)
        o->write_errno = errno;
}

void output_abort(struct output *o)
{
    if (o->file != NULL)
        fclose(o->file);
    if (o->temporary != NULL)
        unlink(o->temporary);
    free(o->temporary);
    free(o->path);
    *o = (struct output){.file = NULL};
}

/* ── comparing ── */

static void mask_serial(char *chunk, size_t at, size_t len, const struct output_serial *serial)
{
    for (size_t i = 0; serial != NULL && i < len; i++)
        if (at + i >= serial->offset && at + i < serial->offset + (size_t)serial->width)
            chunk[i] = ' ';
}

/* Returns true if the files are identical except for the serial number. */
static bool is_same(FILE *a, FILE *b, const struct output_serial *serial)
{
    char one[CHUNK_SIZE], other[CHUNK_SIZE];
    rewind(a);
    rewind(b);
    for (size_t at = 0;; at += CHUNK_SIZE) {
        size_t n = fread(one, 1, CHUNK_SIZE, a), m = fread(other, 1, CHUNK_SIZE, b);
        if (n != m || ferror(a) || ferror(b))
            return false;
        mask_serial(one, at, n, serial);
        mask_serial(other, at, n, serial);
        if (memcmp(one, other, n) != 0)
            return false;
        if (n < CHUNK_SIZE)
            return true;
    }
}

/* Reads the serial number from the old file. Returns 0 if there is none. */
static uint32_t old_serial(FILE *old, const struct output_serial *serial)
{
    char text[32] = "";
    if (old == NULL || fseek(old, (long)serial->offset, SEEK_SET) != 0 ||
        fread(text, 1, (size_t)serial->width, old) != (size_t)serial->width)
        return 0;
    return (uint32_t)strtoul(text, NULL, 10);
}

static void write_serial(struct output *o, FILE *old, const struct output_serial *serial)
{
    uint32_t value = serial->value, before = old_serial(old, serial);
    if (before >= value && before < UINT32_MAX)
        value = before + 1;
    if (o->write_errno == 0 && (fseek(o->file, (long)serial->offset, SEEK_SET) != 0 ||
                                fprintf(o->file, "%*u", serial->width, value) != serial->width || fflush(o->file) != 0))
        o->write_errno = errno;
}

/* ── commit ── */

/* Copies the old file's owner, group and mode. Without an old file, the mode follows the umask. */
static int keep_owner_and_mode(struct output *o, FILE *old, struct err *e)
{
    struct stat old_st, new_st;
    int fd = fileno(o->file);
    if (old == NULL) {
        mode_t mask = umask(0);
        umask(mask);
        return fchmod(fd, o->is_secret ? 0600 : 0666 & ~mask) == 0 ? 0 : fail(o, "set the mode of", e);
    }
    if (fstat(fileno(old), &old_st) != 0 || fstat(fd, &new_st) != 0)
        return fail(o, "read", e);
    if ((old_st.st_uid != new_st.st_uid || old_st.st_gid != new_st.st_gid) &&
        fchown(fd, old_st.st_uid, old_st.st_gid) != 0)
        return fail(o, "preserve the owner of", e);
    return fchmod(fd, o->is_secret ? 0600 : old_st.st_mode & 07777) == 0 ? 0 : fail(o, "preserve the mode of", e);
}

static int sync_directory(const struct output *o, struct err *e)
{
    char *copy = strdup(o->path);
    int fd = copy != NULL ? open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    int rc = fd >= 0 && fsync(fd) == 0 ? 0 : fail(o, "sync the directory of", e);
    if (fd >= 0)
        close(fd);
    free(copy);
    return rc;
}

static int replace(struct output *o, FILE *old, struct err *e)
{
    int rc = keep_owner_and_mode(o, old, e);
    if (rc != 0)
        return rc;
    if (fsync(fileno(o->file)) != 0 || rename(o->temporary, o->path) != 0)
        return fail(o, "write", e);
    free(o->temporary);
    o->temporary = NULL;
    return sync_directory(o, e);
}

static int print(struct output *o, struct err *e)
{
    char chunk[CHUNK_SIZE];
    rewind(o->file);
    for (size_t n; (n = fread(chunk, 1, CHUNK_SIZE, o->file)) > 0;)
        if (fwrite(chunk, 1, n, stdout) != n)
            return fail(o, "write", e);
    return fflush(stdout) == 0 && !ferror(o->file) ? 0 : fail(o, "write", e);
}

int output_commit(struct output *o, const struct output_serial *serial, bool *changed, struct err *e)
{
    int rc = 0;
    FILE *old = o->path != NULL ? fopen(o->path, "re") : NULL;
    if (old == NULL && o->path != NULL && errno != ENOENT)
        rc = fail(o, "read", e);
    if (o->write_errno == 0 && fflush(o->file) != 0)
        o->write_errno = errno;
    *changed = o->write_errno == 0 && rc == 0 && (old == NULL || o->is_secret || !is_same(o->file, old, serial));
    if (*changed && serial != NULL)
        write_serial(o, old, serial);
    if (rc == 0 && o->write_errno != 0) {
        errno = o->write_errno;
        rc = fail(o, "write", e);
    }
    if (rc == 0 && *changed)
        rc = o->path == NULL ? print(o, e) : replace(o, old, e);
    if (old != NULL)
        fclose(old);
    output_abort(o);
    return rc;
}
