#include "config/io/file.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* Appends the file to `text`. Returns 0, ERR_IO, or ERR_LIMIT if the buffer cannot hold it. */
static int file_read(const char *path, struct buf *text, struct err *e)
{
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return err_set(e, ERR_IO, "cannot open %s: %s", path, strerror(errno));
    char block[4096];
    while (!text->failed) {
        size_t n = fread(block, 1, sizeof(block), file);
        if (n == 0)
            break;
        buf_append(text, block, n);
    }
    int rc = 0;
    if (ferror(file))
        rc = err_set(e, ERR_IO, "cannot read %s: %s", path, strerror(errno));
    fclose(file);
    if (rc == 0 && text->failed)
        rc = err_set(e, ERR_LIMIT, "%s is too large: a configuration file is limited to %d bytes", path,
                     CONFIG_FILE_MAX);
    return rc;
}

int config_load(const struct config_source *src, struct config **out, struct err *e)
{
    struct buf text;
    buf_init(&text, CONFIG_FILE_MAX);
    int rc = 0;
    const char *label = "-o"; /* Without a file, all settings come from the command line. */
    if (src->path != NULL) {
        rc = file_read(src->path, &text, e);
        label = src->path;
    }
    if (rc == 0)
        rc = config_parse(buf_cstr(&text), text.len, label, src, out, e);
    buf_fini(&text);
    return rc;
}
