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

void transcript_print_diff(const char *path, const char *expected, const char *actual)
{
    size_t line = 1, begin = 0;
    for (size_t i = 0; expected[i] != '\0' && expected[i] == actual[i]; i++)
        if (expected[i] == '\n') {
            line++;
            begin = i + 1;
        }
    fprintf(stderr, "%s:%zu: expected: %.*s\n%s:%zu: actual:   %.*s\n", path, line,
            (int)strcspn(expected + begin, "\n"), expected + begin, path, line, (int)strcspn(actual + begin, "\n"),
            actual + begin);
}

int transcript_each(const char *directory, bool (*replay)(const char *path))
{
    char dir_path[512], path[1024];
    const char *srcdir = getenv("srcdir");
    int n = 0, failed = 0;
    snprintf(dir_path, sizeof(dir_path), "%s/%s", srcdir != NULL ? srcdir : ".", directory);
    DIR *d = opendir(dir_path);
    if (d == NULL) {
        fprintf(stderr, "cannot read %s\n", dir_path);
        return 99;
    }
    for (struct dirent *entry; (entry = readdir(d)) != NULL;) {
        const char *dot = strrchr(entry->d_name, '.');
        if (dot == NULL || strcmp(dot, ".txt") != 0)
            continue;
        snprintf(path, sizeof(path), "%s/%s", dir_path, entry->d_name);
        n++;
        failed += !replay(path);
    }
    closedir(d);
    printf("%d transcripts, %d failed\n", n, failed);
    return n == 0 || failed > 0;
}
