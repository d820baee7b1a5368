#include "tests/sim/transcript.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"

#define FILE_MAX (256 * 1024)

char *transcript_read(const char *path)
{
    FILE *f = fopen(path, "r");
    char *text = malloc(FILE_MAX);
    if (f == NULL || text == NULL) {
        fprintf(stderr, "cannot read %s\n", path);
        exit(99);
    }
    size_t n = fread(text, 1, FILE_MAX - 1, f);
    must(n < FILE_MAX - 1);
    text[n] = '\0';
    fclose(f);
    return text;
}

void transcript_play(char *text, struct buf *out, void (*command)(void *arg, const char *line), void *arg)
{
    char *next;
    for (char *line = text; *line != '\0'; line = next) {
        size_t len = strcspn(line, "\n");
        next = line + len + (line[len] == '\n');
        char saved = line[len];
        line[len] = '\0';
        if (line[0] == '>' || line[0] == '#' || line[0] == '\0')
            buf_printf(out, "%s\n", line);
        if (line[0] == '>')
            command(arg, line + 2);
        line[len] = saved;
    }
}

void transcript_difference(const char *path, const char *want, const char *got)
{
    size_t line = 1, begin = 0;
    for (size_t i = 0; want[i] != '\0' && want[i] == got[i]; i++)
        if (want[i] == '\n') {
            line++;
            begin = i + 1;
        }
    fprintf(stderr, "%s:%zu: expected: %.*s\n%s:%zu: happened: %.*s\n", path, line, (int)strcspn(want + begin, "\n"),
            want + begin, path, line, (int)strcspn(got + begin, "\n"), got + begin);
}

int transcript_each(const char *folder, bool (*replay)(const char *path))
{
    char at_top[512], path[1024];
    const char *top = getenv("srcdir");
    int n = 0, failed = 0;
    snprintf(at_top, sizeof(at_top), "%s/%s", top != NULL ? top : ".", folder);
    DIR *d = opendir(at_top);
    if (d == NULL) {
        fprintf(stderr, "cannot read %s\n", at_top);
        return 99;
    }
    for (struct dirent *at; (at = readdir(d)) != NULL;) {
        const char *dot = strrchr(at->d_name, '.');
        if (dot == NULL || strcmp(dot, ".txt") != 0)
            continue;
        snprintf(path, sizeof(path), "%s/%s", at_top, at->d_name);
        n++;
        failed += !replay(path);
    }
    closedir(d);
    printf("%d transcripts, %d failed\n", n, failed);
    return n == 0 || failed > 0;
}
