/* Runs journeys (journey.h) whose input comes from a seed.
 *
 *     test_journey                    the first few seeds
 *     test_journey FIRST LAST [SECS]  these seeds, but no further one after SECS seconds; names each that fails
 *     test_journey SEED               prints the steps of one journey, and runs it without a child process
 *
 * A child process runs the seeds, so that a crash ends only one journey. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/must.h"
#include "base/rng.h"
#include "tests/fuzz/journey/journey.h"

#define DEFAULT_LAST_SEED 30
#define INPUT_LEN         4096 /* more than a journey consumes */
#define JOURNEY_MAX_S     120  /* A journey that takes longer has hung. */
#define FAILURES_MAX      100
#define SHOWN_LINES       5

struct run {
    volatile uint64_t seed; /* the current one; the child shares it with its parent */
    uint64_t last, deadline_ms;
    char directory[PATH_MAX];
    FILE *log; /* the output of the current journey */
};

static void run_seed(uint64_t seed, const char *directory)
{
    uint8_t input[INPUT_LEN];
    struct rng rng = {seed};
    for (size_t i = 0; i < sizeof(input); i++)
        input[i] = (uint8_t)rng_below(&rng, UINT8_MAX + 1);
    journey_run(input, sizeof(input), directory);
}

static bool has_more(const struct run *r)
{
    return r->seed <= r->last && clock_mono_ms() < r->deadline_ms;
}

static _Noreturn void run_child(struct run *r)
{
    must(dup2(fileno(r->log), STDOUT_FILENO) >= 0 && dup2(fileno(r->log), STDERR_FILENO) >= 0);
    for (; has_more(r); r->seed++) {
        must(ftruncate(STDOUT_FILENO, 0) == 0 && lseek(STDOUT_FILENO, 0, SEEK_SET) == 0);
        alarm(JOURNEY_MAX_S);
        run_seed(r->seed, r->directory);
    }
    exit(EXIT_SUCCESS); /* LeakSanitizer may change the status. */
}

/* Prints the last lines of the log, and all of a sanitizer's report. */
static void print_end_of_log(FILE *log)
{
    struct buf text = {0};
    must(lseek(fileno(log), 0, SEEK_SET) == 0 && file_read_fd(fileno(log), &text) == 0);
    const char *start = buf_cstr(&text);
    const char *report = strstr(start, "==ERROR");
    const char *at = report != NULL ? report : start + text.len;
    for (unsigned n_lines = 0; at > start && n_lines <= SHOWN_LINES; at--)
        n_lines += at[-1] == '\n';
    fputs(at + (*at == '\n'), stdout);
    buf_fini(&text);
}

/* Runs seeds until one fails or none is left. Returns false after a failure, which it prints. */
static bool run_until_failure(struct run *r, const char *program)
{
    int status;
    pid_t child = fork();
    must(child >= 0);
    if (child == 0)
        run_child(r);
    must(waitpid(child, &status, 0) == child);
    if (status == 0)
        return true;
    if (r->seed > r->last)
        printf("FAIL: at the exit after the last seed\n");
    else
        printf("FAIL: seed %" PRIu64 "; `%s %" PRIu64 "` prints all its steps\n", r->seed, program, r->seed);
    print_end_of_log(r->log);
    journey_empty_directory(r->directory);
    return false;
}

static bool run_seeds(struct run *r, const char *program)
{
    uint64_t first = r->seed;
    uint64_t n_failed = 0;
    r->log = tmpfile();
    must(r->log != NULL);
    while (has_more(r) && n_failed < FAILURES_MAX) {
        if (!run_until_failure(r, program)) {
            n_failed++;
            r->seed++;
        }
    }
    fclose(r->log);
    printf("%" PRIu64 " journeys from seed %" PRIu64 ", of which %" PRIu64 " failed\n", r->seed - first, first,
           n_failed);
    return n_failed == 0 && r->seed > first;
}

int main(int argc, char **argv)
{
    struct run *r = mmap(NULL, sizeof(*r), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    must(r != MAP_FAILED);
    r->seed = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    r->last = argc > 2 ? strtoull(argv[2], NULL, 10) : DEFAULT_LAST_SEED;
    r->deadline_ms = argc > 3 ? clock_mono_ms() + 1000 * strtoull(argv[3], NULL, 10) : UINT64_MAX;
    setvbuf(stdout, NULL, _IOLBF, 0); /* A crash must not lose the last steps. */
    journey_make_directory(r->directory);
    bool has_passed = true;
    if (argc == 2)
        run_seed(r->seed, r->directory);
    else
        has_passed = run_seeds(r, argv[0]);
    must(rmdir(r->directory) == 0);
    return has_passed ? EXIT_SUCCESS : EXIT_FAILURE;
}
