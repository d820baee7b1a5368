/* Replays the transcripts in tests/sim/registry, which specify the registry's behaviour. A line that begins with "> "
 * is a command (tests/lib/c/registry_fixture.h), and the lines after it are the expected output.
 *
 *     test_registry                   replays each transcript, then repeats it with each allocation failing once
 *     test_registry --write FILE      runs the commands in FILE and prints the actual transcript */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/lib/c/heap.h"
#include "tests/lib/c/world.h"
#include "tests/sim/transcript.h"

static void command(void *arg, const char *line)
{
    world_command(arg, line);
}

/* Compares the output with the transcript. A mismatch is accepted if an injected allocation failure made a queued
 * request fail, because all later output then differs. */
static bool is_same_story(const struct world *w, const char *want)
{
    const char *got = buf_cstr((struct buf *)(uintptr_t)&w->out);
    return strcmp(want, got) == 0 || (w->is_sweeping && strstr(got, "out of memory") != NULL);
}

static bool replay(const char *path, bool is_sweeping)
{
    struct world w;
    char *text = transcript_read(path);
    long live = heap_live();
    world_init(&w);
    w.is_sweeping = is_sweeping;
    transcript_play(text, &w.out, command, &w);
    bool ok = is_same_story(&w, text);
    if (!ok)
        transcript_difference(path, text, buf_cstr(&w.out));
    if (is_sweeping && w.n_failures == 0) {
        fprintf(stderr, "%s: no allocation failed\n", path);
        ok = false;
    }
    world_fini(&w);
    if (heap_live() != live) {
        fprintf(stderr, "%s: %ld blocks leaked%s\n", path, heap_live() - live,
                is_sweeping ? " when memory was short" : "");
        ok = false;
    }
    free(text);
    return ok;
}

static int write_story(const char *path)
{
    struct world w;
    char *text = transcript_read(path);
    world_init(&w);
    transcript_play(text, &w.out, command, &w);
    fputs(buf_cstr(&w.out), stdout);
    world_fini(&w);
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
        return write_story(argv[2]);
    return transcript_each("tests/sim/registry", replay_twice);
}
