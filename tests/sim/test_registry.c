/* Replays the transcripts in tests/sim/registry, which specify the registry's behaviour. A line that begins with "> "
 * is a command (tests/lib/c/registry_fixture.h), and the lines after it are the expected output.
 *
 *     test_registry                   replays each transcript and checks for leaks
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

static bool replay(const char *path)
{
    struct registry_fixture w;
    char *text = transcript_read(path);
    long live = heap_live();
    registry_fixture_init(&w);
    transcript_play(text, &w.out, command, &w);
    bool ok = strcmp(text, buf_cstr(&w.out)) == 0;
    if (!ok)
        transcript_print_diff(path, text, buf_cstr(&w.out));
    registry_fixture_fini(&w);
    if (heap_live() != live) {
        fprintf(stderr, "%s: %ld blocks leaked\n", path, heap_live() - live);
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

int main(int argc, char **argv)
{
    if (argc == 3 && strcmp(argv[1], "--write") == 0)
        return write_transcript(argv[2]);
    return transcript_each("tests/sim/registry", replay);
}
