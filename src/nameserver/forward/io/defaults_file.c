#include "config.h" /* _GNU_SOURCE */

#include "nameserver/forward/io/defaults_file.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/io/file.h"
#include "platform/net/name_servers.h"

#define VERSION_LINE "version 1\n"
#define LINE_CAP     128

static void read_line(char *line, struct defaults_memory *out)
{
    char *rest = NULL;
    const char *keyword = strtok_r(line, " \n", &rest);
    if (keyword == NULL)
        return;
    const char *address = strtok_r(NULL, " \n", &rest);
    if (strcmp(keyword, "switched") == 0)
        out->is_switched = true;
    else if (strcmp(keyword, "tunneled") == 0)
        out->was_tunneled = true;
    else if (strcmp(keyword, "connected") == 0)
        out->was_connected = true;
    else if (strcmp(keyword, "nameserver") == 0 && address != NULL)
        name_servers_add(&out->saved, address);
    else if (strcmp(keyword, "recorded") == 0 && address != NULL)
        name_servers_add(&out->recorded, address);
    else if (strcmp(keyword, "older") == 0 && address != NULL)
        name_servers_add(&out->older, address);
    else if (strcmp(keyword, "peer") == 0 && address != NULL)
        name_servers_add(&out->peers, address);
}

int defaults_file_read(const char *path, struct defaults_memory *out)
{
    memset(out, 0, sizeof(*out));
    FILE *f = fopen(path, "re");
    if (f == NULL)
        return errno == ENOENT ? 0 : ERR_IO;
    char line[LINE_CAP];
    int rc = 0;
    if (fgets(line, sizeof(line), f) != NULL && strcmp(line, VERSION_LINE) != 0)
        rc = ERR_BADARG;
    while (rc == 0 && fgets(line, sizeof(line), f) != NULL)
        read_line(line, out);
    if (ferror(f)) {
        memset(out, 0, sizeof(*out));
        rc = ERR_IO;
    }
    fclose(f);
    return rc;
}

int defaults_file_write(const char *path, const struct defaults_memory *memory)
{
    struct buf text = {0};
    buf_puts(&text, VERSION_LINE);
    if (memory->is_switched)
        buf_puts(&text, "switched\n");
    if (memory->was_tunneled)
        buf_puts(&text, "tunneled\n");
    if (memory->was_connected)
        buf_puts(&text, "connected\n");
    name_servers_print(&text, "nameserver", &memory->saved);
    name_servers_print(&text, "recorded", &memory->recorded);
    name_servers_print(&text, "older", &memory->older);
    name_servers_print(&text, "peer", &memory->peers);
    int rc = file_replace(path, text.data, text.len, 0666, FILE_SYNC);
    buf_fini(&text);
    return rc;
}
