#include "dns/io/zone_file.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/buf.h"

/* Appends the whole file to `text`. Returns 0, ERR_IO, ERR_NOMEM, or ERR_LIMIT if it exceeds ZONE_TEXT_MAX. */
static int read_file(const char *path, struct buf *text, struct err *e)
{
    FILE *f = fopen(path, "re");
    if (f == NULL)
        return err_set(e, ERR_IO, "cannot open the zone file %.160s: %s", path, strerror(errno));
    int rc = 0;
    size_t n = 1;
    while (rc == 0 && n > 0) {
        char chunk[4096];
        errno = 0;
        n = fread(chunk, 1, sizeof(chunk), f);
        buf_append(text, chunk, n);
        if (ferror(f))
            rc = err_set(e, ERR_IO, "%.160s: %s", path, strerror(errno));
        else if (text->failed && text->len + n > ZONE_TEXT_MAX)
            rc = err_set(e, ERR_LIMIT, "%.160s: the zone file exceeds 64 MiB", path);
        else if (text->failed)
            rc = err_set(e, ERR_NOMEM, "%.160s: %s", path, err_string(ERR_NOMEM));
    }
    fclose(f);
    return rc;
}

/* Reads a file for $INCLUDE, which must be a regular one. Opening a FIFO would block the control thread. Returns
 * ERR_NOTFOUND if it does not exist. */
static int read_included(const char *path, struct buf *text, struct err *e)
{
    struct stat status;
    if (stat(path, &status) != 0)
        return err_set(e, errno == ENOENT ? ERR_NOTFOUND : ERR_IO, "cannot include %.160s: %s", path, strerror(errno));
    if (!S_ISREG(status.st_mode))
        return err_set(e, ERR_IO, "cannot include %.160s: not a regular file", path);
    return read_file(path, text, e);
}

int zone_load(const char *path, const struct dns_name *apex, uint32_t default_ttl, struct zone **out, struct err *e)
{
    struct buf text;
    buf_init(&text, ZONE_TEXT_MAX);
    int rc = read_file(path, &text, e);
    if (rc == 0) {
        const struct zone_source source = {
            .text = buf_cstr(&text), .len = text.len, .file_name = path, .read = read_included};
        rc = zone_parse(&source, apex, default_ttl, out, e);
    }
    buf_fini(&text);
    return rc;
}
