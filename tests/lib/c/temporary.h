/* The place for files that a test executes. /tmp may be mounted noexec. */
#ifndef TESTS_LIB_C_TEMPORARY_H
#define TESTS_LIB_C_TEMPORARY_H

#include <stdio.h>
#include <stdlib.h>

/* Writes a template for mkstemp or mkdtemp in TMPDIR, which tests/runner/isolate keeps short. Returns `out`. */
static inline char *temporary_template(char *out, size_t size)
{
    const char *parent = getenv("TMPDIR");
    snprintf(out, size, "%s/rollcall-test-XXXXXX", parent != NULL ? parent : "/tmp");
    return out;
}

#endif
