/* Handles a failed assertion by printing its location and aborting, so that a core dump shows the state. Continuing
 * with a broken invariant could serve incorrect addresses. */

#include "base/must.h"

#include <stdio.h>
#include <stdlib.h>

_Noreturn void must_fail(const char *expr, const char *file, int line)
{
    fprintf(stderr, "level=error event=bug at=%s:%d assertion=\"%s\"\n", file, line, expr);
    abort();
}
