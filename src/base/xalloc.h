/* Allocation that cannot fail. If memory runs out, the program writes one line and exits with status 1, and its unit
 * starts it again ("Out of memory" in docs/design/store.md).
 *
 * If a peer or a file controls a size or a count, check it against a limit first. Pure code may call these functions,
 * and so may any thread. Release the memory with free(). */
#ifndef BASE_XALLOC_H
#define BASE_XALLOC_H

#include <stddef.h>

#include "base/err.h"

#define NEVER_NULL __attribute__((returns_nonnull, warn_unused_result))

/* Reports the lack of memory and exits. Like a crash, it flushes no stream and undoes nothing. */
_Noreturn void exit_out_of_memory(void);
/* Replaces the default report, which prints "PROGRAM: out of memory" to stderr. `report` must not allocate, and is
 * called at most once. Call this before starting threads. */
void xalloc_set_report(void (*report)(void));

/* Returns `p`, the result of a library's allocator such as json_object. Exits if it is NULL. */
void *xcheck(void *p) NEVER_NULL;

/* These behave like their namesakes, but never return NULL, not even for a size of 0. */
void *xmalloc(size_t size) NEVER_NULL;
void *xcalloc(size_t n, size_t size) NEVER_NULL;
void *xrealloc(void *p, size_t size) NEVER_NULL;
void *xreallocarray(void *p, size_t n, size_t size) NEVER_NULL;
void *xaligned_alloc(size_t alignment, size_t size) NEVER_NULL; /* `size` need not be a multiple of `alignment`. */
char *xstrdup(const char *s) NEVER_NULL;
char *xstrndup(const char *s, size_t n) NEVER_NULL;
char *xasprintf(const char *fmt, ...) PRINTF_LIKE(1, 2) NEVER_NULL; /* Returns the formatted string. */

/* Like xrealloc, but a size of 0 frees `p` and returns NULL, as libev and OpenSSL expect of their allocators. */
void *xrealloc_or_free(void *p, long size);

#endif
