#include "config.h" /* _GNU_SOURCE */

#include "nameserver/forward/io/defaults_file.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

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

static void print_memory(FILE *f, const struct defaults_memory *memory)
{
    fputs(VERSION_LINE, f);
    if (memory->is_switched)
        fputs("switched\n", f);
    if (memory->was_tunneled)
        fputs("tunneled\n", f);
    if (memory->was_connected)
        fputs("connected\n", f);
    name_servers_print(f, "nameserver", &memory->saved);
    name_servers_print(f, "recorded", &memory->recorded);
    name_servers_print(f, "older", &memory->older);
    name_servers_print(f, "peer", &memory->peers);
}

int defaults_file_write(const char *path, const struct defaults_memory *memory)
{
    char temporary[PATH_MAX];
    snprintf(temporary, sizeof(temporary), "%s.new", path);
    (void)unlink(temporary);
    FILE *f = fopen(temporary, "wxe");
    if (f == NULL)
        return ERR_IO;
    print_memory(f, memory);
    bool is_written = fflush(f) == 0 && fsync(fileno(f)) == 0;
    bool is_closed = fclose(f) == 0;
    if (!is_written || !is_closed)
        return ERR_IO;
    if (rename(temporary, path) != 0)
        return ERR_IO;
    return 0;
}
