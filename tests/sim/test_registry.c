/* Replays the transcripts in tests/sim/registry, which specify the registry's behaviour. A line that begins with "> "
 * is a command (tests/lib/c/registry_fixture.h), and the lines after it are the expected output.
 *
 *     test_registry                   replays each transcript, then repeats it with each allocation failing once
 *     test_registry --write FILE      runs the commands in FILE and prints the actual transcript */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/lib/c/heap.h"
#include "tests/lib/c/registry_fixture.h"
#include "tests/sim/transcript.h"

static void command(void *arg, const char *line)
{
    registry_fixture_command(arg, line);
}

/* Compares the output with the transcript. A mismatch is accepted if an injected allocation failure made a queued
 * request fail, because all later output then differs. */
static bool matches_transcript(const struct registry_fixture *w, const char *expected)
{
    const char *actual = buf_cstr((struct buf *)(uintptr_t)&w->out);
    return strcmp(expected, actual) == 0 || (w->injects_oom && strstr(actual, "out of memory") != NULL);
}

static bool replay(const char *path, bool injects_oom)
{
    struct registry_fixture w;
    char *text = transcript_read(path);
    long live = heap_live();
    registry_fixture_init(&w);
    w.injects_oom = injects_oom;
    transcript_play(text, &w.out, command, &w);
    bool ok = matches_transcript(&w, text);
    if (!ok)
        transcript_print_diff(path, text, buf_cstr(&w.out));
    if (injects_oom && w.n_failures == 0) {
        fprintf(stderr, "%s: no allocation failed\n", path);
        ok = false;
    }
    registry_fixture_fini(&w);
    if (heap_live() != live) {
        fprintf(stderr, "%s: %ld blocks leaked%s\n", path, heap_live() - live,
                injects_oom ? " when memory was short" : "");
        ok = false;
    }
    free(text);
    return ok;
}

static int write_transcript(const char *path)
{
    struct registry_fixture w;
    char *text = transcript_read(path);
    registry_fixture_init(&w);
    transcript_play(text, &w.out, command, &w);
    fputs(buf_cstr(&w.out), stdout);
    registry_fixture_fini(&w);
    free(text);
    return 0;
}

static bool replay_twice(const char *path)
{
    return replay(path, false) && replay(path, true);
}

int main(int argc, char **argv)
{
    if (argc == 3 && strcmp(argv[1], "--write") == 0)
        return write_transcript(argv[2]);
    return transcript_each("tests/sim/registry", replay_twice);
}
