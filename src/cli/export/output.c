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

#include "base/io/trust.h"
#include "base/text/number.h"
#include "base/xalloc.h"

#define CHUNK_SIZE  65536
#define SECRET_MODE 0600

/* Describes the failure in errno. Returns ERR_UNAVAILABLE. */
static int fail(const struct output *o, const char *operation, struct err *e)
{
    return err_set(e, ERR_UNAVAILABLE, "cannot %s %s: %s", operation, o->path != NULL ? o->path : "standard output",
                   strerror(errno));
}

/* ── temporary file ── */

/* Returns an allocated mkstemp template, "directory/.name.XXXXXX". */
static char *temporary_name(const char *path)
{
    char *directory = xstrdup(path); /* dirname and basename may modify their argument */
    char *name = xstrdup(path);
    char *template = xasprintf("%s/.%s.XXXXXX", dirname(directory), basename(name));
    free(directory);
    free(name);
    return template;
}

/* Creates and opens a temporary file next to the destination, whose symbolic links are resolved into o->path. Returns 0
 * or an error, after which the caller must call output_abort. */
static int open_temporary(struct output *o, const char *path, struct err *e)
{
    struct stat st;
    if (stat(path, &st) == 0 && !S_ISREG(st.st_mode))
        return err_set(e, ERR_BADARG, "cannot replace %s: not a regular file; use - for standard output", path);

    char resolved[PATH_MAX];
    if (trust_resolve(path, o->is_secret ? TRUST_OWN_LINKS : TRUST_UNPROTECTED_LINKS, resolved, e) != 0)
        return ERR_BADARG;
    bool has_target = stat(resolved, &st) == 0; /* Another user's dangling link must create no file. */
    o->path = xstrdup(has_target || o->is_secret ? resolved : path);

    o->temporary = temporary_name(o->path);
    int fd = mkostemp(o->temporary, O_CLOEXEC);
    if (fd < 0) {
        int rc = fail(o, "write", e);
        free(o->temporary);
        o->temporary = NULL;
        return rc;
    }
    o->file = xcheck(fdopen(fd, "w+"));
    return 0;
}

int output_begin(struct output *o, const char *path, bool is_secret, struct err *e)
{
    *o = (struct output){.is_secret = is_secret};
    if (path == NULL) {
        o->file = tmpfile();
        if (o->file == NULL)
            return err_set(e, ERR_UNAVAILABLE, "cannot create a temporary file: %s", strerror(errno));
        return 0;
    }
    int rc = open_temporary(o, path, e);
    if (rc != 0)
        output_abort(o);
    return rc;
}

void output_write(struct output *o, const void *data, size_t len)
{
    if (o->write_errno != 0 || len == 0)
        return;
    if (fwrite(data, 1, len, o->file) != len)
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

/* Replaces the serial number with spaces, as far as it lies in a chunk that starts at the file offset `at`. */
static void mask_serial(char *chunk, size_t at, size_t len, const struct output_serial *serial)
{
    if (serial == NULL)
        return;
    for (size_t offset = serial->offset; offset < serial->offset + (size_t)serial->width; offset++)
        if (offset >= at && offset < at + len)
            chunk[offset - at] = ' ';
}

/* Returns true if the files are identical except for the serial number. */
static bool is_same(FILE *a, FILE *b, const struct output_serial *serial)
{
    char one[CHUNK_SIZE], other[CHUNK_SIZE];
    rewind(a);
    rewind(b);
    for (size_t at = 0;; at += CHUNK_SIZE) {
        size_t n = fread(one, 1, CHUNK_SIZE, a);
        size_t n_other = fread(other, 1, CHUNK_SIZE, b);
        if (n != n_other || ferror(a) || ferror(b))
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
    if (old == NULL)
        return 0;
    if (fseek(old, (long)serial->offset, SEEK_SET) != 0)
        return 0;
    if (fread(text, 1, (size_t)serial->width, old) != (size_t)serial->width)
        return 0;
    return (uint32_t)number_at_start(text + strspn(text, " ")); /* It is padded to its width. */
}

/* Fills in a serial number that is higher than the old file's. Returns false, with errno set, if the write fails. */
static bool write_serial(struct output *o, FILE *old, const struct output_serial *serial)
{
    uint32_t value = serial->value;
    uint32_t before = old_serial(old, serial);
    if (before >= value && before < UINT32_MAX)
        value = before + 1;
    if (fseek(o->file, (long)serial->offset, SEEK_SET) != 0)
        return false;
    if (fprintf(o->file, "%*u", serial->width, value) != serial->width)
        return false;
    return fflush(o->file) == 0;
}

/* ── commit ── */

/* Copies the owner, group and mode of `old`. If that is NULL, the mode is what the umask allows. A secret file always
 * gets SECRET_MODE. */
static int set_owner_and_mode(struct output *o, FILE *old, struct err *e)
{
    int fd = fileno(o->file);
    mode_t mask = umask(0);
    umask(mask);
    mode_t mode = 0666 & ~mask;
    if (old != NULL) {
        struct stat old_st, new_st;
        if (fstat(fileno(old), &old_st) != 0 || fstat(fd, &new_st) != 0)
            return fail(o, "read", e);
        bool is_same_owner = old_st.st_uid == new_st.st_uid && old_st.st_gid == new_st.st_gid;
        if (!is_same_owner && fchown(fd, old_st.st_uid, old_st.st_gid) != 0)
            return fail(o, "preserve the owner of", e);
        mode = old_st.st_mode & 07777;
    }
    if (fchmod(fd, o->is_secret ? SECRET_MODE : mode) != 0)
        return fail(o, "set the mode of", e);
    return 0;
}

static int sync_directory(const struct output *o, struct err *e)
{
    static const char operation[] = "sync the directory of";
    char *copy = xstrdup(o->path);
    int rc = 0;
    int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        rc = fail(o, operation, e);
    } else {
        if (fsync(fd) != 0)
            rc = fail(o, operation, e);
        close(fd);
    }
    free(copy);
    return rc;
}

/* Sets the temporary file's owner and mode, syncs it, renames it to the destination and syncs the directory. `old` is
 * the file that it replaces, or NULL. Returns 0 or ERR_UNAVAILABLE. */
static int replace(struct output *o, FILE *old, struct err *e)
{
    int rc = set_owner_and_mode(o, old, e);
    if (rc != 0)
        return rc;
    if (fsync(fileno(o->file)) != 0)
        return fail(o, "write", e);
    if (rename(o->temporary, o->path) != 0)
        return fail(o, "write", e);
    free(o->temporary);
    o->temporary = NULL;
    return sync_directory(o, e);
}

/* Copies the temporary file to standard output. */
static int print(struct output *o, struct err *e)
{
    char chunk[CHUNK_SIZE];
    rewind(o->file);
    for (;;) {
        size_t n = fread(chunk, 1, CHUNK_SIZE, o->file);
        if (n == 0)
            break;
        if (fwrite(chunk, 1, n, stdout) != n)
            return fail(o, "write", e);
    }
    if (fflush(stdout) != 0)
        return fail(o, "write", e);
    if (ferror(o->file))
        return fail(o, "write", e);
    return 0;
}

/* Fills in the serial number, and moves the temporary file into place or copies it to standard output. `old` is the
 * existing file, or NULL. If that has the same contents, it is kept and *changed is not set. Returns 0 or
 * ERR_UNAVAILABLE, also for an earlier failed write. */
static int install(struct output *o, FILE *old, const struct output_serial *serial, bool *changed, struct err *e)
{
    if (o->write_errno != 0) {
        errno = o->write_errno;
        return fail(o, "write", e);
    }
    if (fflush(o->file) != 0)
        return fail(o, "write", e);
    if (old != NULL && is_same(o->file, old, serial))
        return 0;

    *changed = true;
    if (serial != NULL) {
        if (!write_serial(o, old, serial))
            return fail(o, "write", e);
    }
    if (o->path == NULL)
        return print(o, e);
    return replace(o, old, e);
}

int output_commit(struct output *o, const struct output_serial *serial, bool *changed, struct err *e)
{
    int rc = 0;
    FILE *old = NULL;
    *changed = false;
    if (o->path != NULL && !o->is_secret) { /* Another user may have created the old file, to inherit the secret. */
        old = fopen(o->path, "re");
        if (old == NULL && errno != ENOENT)
            rc = fail(o, "read", e);
    }
    if (rc == 0)
        rc = install(o, old, serial, changed, e);
    if (old != NULL)
        fclose(old);
    output_abort(o);
    return rc;
}
