/* Allocation failure injection. A test that is linked with $(WRAP_HEAP) and tests/lib/c/heap.c can count its
 * allocations and make one of them, or all from a given one on, fail:
 *
 *     for (unsigned n = 0;; n++) {
 *         heap_fail_at(n);                       // n allocations succeed, then one fails
 *         int rc = thing_new(&t);
 *         if (!heap_reset())                     // nothing failed: every allocation has been tested
 *             break;
 *         assert_int_equal(rc, ERR_NOMEM);
 *     }
 *
 * The linker's --wrap intercepts only calls from our own object files, not those inside libc. Not thread-safe. */
#ifndef TESTS_LIB_C_HEAP_H
#define TESTS_LIB_C_HEAP_H

#include <stdbool.h>
#include <stddef.h>

void heap_fail_at(unsigned n);   /* After n successful allocations, fails the next one. */
void heap_fail_from(unsigned n); /* After n successful allocations, fails all later ones. */
/* Stops injecting failures. Returns true if an allocation has failed since heap_fail_at or heap_fail_from. */
bool heap_reset(void);
/* Suspends failure injection and its countdown until heap_resume. */
void heap_suspend(void);
void heap_resume(void);
/* Returns the number of blocks that are allocated and not yet freed. Compare two readings to detect a leak. */
long heap_live(void);
/* Returns the total size of the allocated blocks, including malloc's overhead. */
long heap_bytes(void);
/* Returns the number of allocation calls so far. Compare two readings to verify that a code path does not allocate. */
unsigned long heap_calls(void);

#endif
