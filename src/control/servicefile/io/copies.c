#include "control/servicefile/io/copies.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/file.h"
#include "base/log.h"
#include "base/xalloc.h"

/* The copies have a subdirectory, because the state directory may be that of a unit which has started the agent. */
void service_copies_init(struct service_copies *c, const char *state_path)
{
    c->path = state_path != NULL ? xasprintf("%s/valid-services", state_path) : NULL;
}

void service_copies_fini(struct service_copies *c)
{
    free(c->path);
}

static bool find_path(const struct service_copies *c, const char *name, char out[PATH_MAX])
{
    return c->path != NULL && snprintf(out, PATH_MAX, "%s/%s", c->path, name) < PATH_MAX;
}

static bool has_contents(const char *path, const struct services_file *f)
{
    struct buf text;
    buf_init(&text, SERVICE_FILE_MAX_MIB << 20);
    bool is_same = file_read(path, &text) == 0 && text.len == f->len && memcmp(text.data, f->text, f->len) == 0;
    buf_fini(&text);
    return is_same;
}

void service_copies_save(const struct service_copies *c, const struct services_file *f)
{
    char path[PATH_MAX];
    bool has_other_format = f->len == 0;
    if (has_other_format || !find_path(c, f->name, path))
        return;
    if (has_contents(path, f)) /* Every start saves every file, and replacing one costs far more than reading it. */
        return;

    (void)mkdir(c->path, 0700); /* A failure shows below. */
    if (file_replace(path, f->text, f->len, 0600, FILE_NO_SYNC) == 0)
        return;
    log_event(LOG_LEVEL_WARN, "state_not_saved", "path", path, "reason", strerror(errno), NULL);
    (void)unlink(path); /* An older copy could bring back instances that have been removed since. */
}

void service_copies_remove(const struct service_copies *c, const char *name)
{
    char path[PATH_MAX];
    if (find_path(c, name, path))
        (void)unlink(path);
}

void service_copies_read(const struct service_copies *c, const char *name, services_file_fn *each, void *arg)
{
    if (c->path == NULL)
        return;
    if (name != NULL)
        (void)!services_dir_read_file(c->path, name, each, arg);
    else
        (void)!services_dir_read(c->path, each, arg, NULL);
}
