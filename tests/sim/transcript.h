/* Written stories: a line that begins with "> " is a command, the lines below it are what happens. The text is the
 * specification; a program types the commands again and compares. Blank lines and those that begin with '#' stay as
 * they are. */
#ifndef TESTS_SIM_TRANSCRIPT_H
#define TESTS_SIM_TRANSCRIPT_H

#include "base/buf.h"

char *transcript_read(const char *path); /* the caller frees it; ends the program if there is no such file */
/* Types the commands of `text`; `command` appends to `out` what happens. */
void transcript_play(char *text, struct buf *out, void (*command)(void *arg, const char *line), void *arg);
/* Tells the first line that differs. */
void transcript_difference(const char *path, const char *want, const char *got);
/* Each file *.txt of a folder below $srcdir; `replay` returns whether it went as written. Returns the program's status.
 */
int transcript_each(const char *folder, bool (*replay)(const char *path));

#endif
