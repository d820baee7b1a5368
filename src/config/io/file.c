#include "config/io/file.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static int file_read(const char *path, struct buf *text, struct err *e)
{
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return err_set(e, ERR_IO, "cannot open %s: %s", path, strerror(errno));
    char block[4096];
    size_t n;
    while (!text->failed && (n = fread(block, 1, sizeof(block), file)) > 0)
        buf_append(text, block, n);
    int rc = ferror(file) ? err_set(e, ERR_IO, "cannot read %s: %s", path, strerror(errno)) : 0;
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
    int rc = src->path != NULL ? file_read(src->path, &text, e) : 0;
    if (rc == 0)
        rc = config_parse(buf_cstr(&text), text.len, src->path != NULL ? src->path : "-o", src, out, e);
    buf_fini(&text);
    return rc;
}
