/* Transcript tests. In a transcript, a line that begins with "> " is a command, and the lines below it are the expected
 * output. A test runs the commands and compares the result with the file. Empty lines and lines that begin with '#' are
 * copied unchanged.
 *
 * A transcript is a specification that can be reviewed without reading C, and it also detects unexpected events.
 * Random simulations find unexpected orders of events, but they notice only violations of their invariants. */
#ifndef TESTS_SIM_TRANSCRIPT_H
#define TESTS_SIM_TRANSCRIPT_H

#include "base/buf.h"

/* Returns the file's contents, which the caller frees. Exits if the file cannot be read. */
char *transcript_read(const char *path);
/* Calls `command` for each command line in `text`. The callback appends its output to `out`. */
void transcript_play(char *text, struct buf *out, void (*command)(void *arg, const char *line), void *arg);
/* Prints the first line that differs to stderr. */
void transcript_print_diff(const char *path, const char *expected, const char *actual);
/* Calls `replay` for each .txt file in `directory`, which is relative to $srcdir. `replay` returns true if the output
 * matched. Returns the exit status for the test program. */
int transcript_each(const char *directory, bool (*replay)(const char *path));

#endif
