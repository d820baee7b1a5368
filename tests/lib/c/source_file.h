/* Reads files from the source tree, for tests that check the documentation against the code. */
#ifndef TESTS_LIB_C_SOURCE_FILE_H
#define TESTS_LIB_C_SOURCE_FILE_H

#include "base/buf.h"

/* Appends the contents of the file `name` to `out`. The path is relative to the source root, which automake exports as
 * $srcdir. Fails the current test if the file cannot be opened. */
void source_file_read(const char *name, struct buf *out);

#endif
