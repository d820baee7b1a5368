/* Allocation that cannot fail, for src/client, src/cli and src/agent only (tests/tree/layers checks that). If memory
 * runs out, the program prints one line and exits with status 1. The server must survive that, so it and the code that
 * it shares with these programs return ERR_NOMEM.
 *
 * If a peer or a file controls a size, check it against a limit first. Pure code may call these functions, and so may
 * any thread. Release the memory with free(). */
#ifndef BASE_XALLOC_H
#define BASE_XALLOC_H

#include <stddef.h>

#include "base/buf.h"
#include "base/err.h"

/* Prints "PROGRAM: out of memory" to stderr and exits. Like a crash, it flushes no stream and undoes nothing. */
_Noreturn void exit_out_of_memory(void);

/* Returns `p`, the result of another allocator such as arena_alloc, array_reserve or json_object. Exits if it is
 * NULL. */
void *xcheck(void *p) MUST_CHECK;
/* Returns `rc`, the result of a function that the server uses too. Exits if it is ERR_NOMEM. */
int xcheck_code(int rc);

/* These behave like their namesakes, but never return NULL, not even for a size of 0. */
void *xmalloc(size_t size) MUST_CHECK;
void *xcalloc(size_t n, size_t size) MUST_CHECK;
void *xrealloc(void *p, size_t size) MUST_CHECK;
char *xstrdup(const char *s) MUST_CHECK;
char *xasprintf(const char *fmt, ...) PRINTF_LIKE(1, 2) MUST_CHECK; /* Returns the formatted string. */

/* Exits if an append to `b` has failed. The buffer must have no limit, so that only a lack of memory can be the cause.
 * Call it before the contents are used. */
void xbuf_check(const struct buf *b);
/* Returns buf_cstr(b) after xbuf_check(b). */
const char *xbuf_cstr(struct buf *b);

#endif
