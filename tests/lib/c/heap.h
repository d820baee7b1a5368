/* Counts the allocations of a test that is linked with $(WRAP_HEAP) and tests/lib/c/heap.c.
 *
 * The linker's --wrap intercepts only calls from our own object files, not those inside libc. Not thread-safe. */
#ifndef TESTS_LIB_C_HEAP_H
#define TESTS_LIB_C_HEAP_H

/* Returns the number of blocks that are allocated and not yet freed. Compare two readings to detect a leak. */
long heap_live(void);
/* Returns the total size of the allocated blocks, including malloc's overhead. */
long heap_bytes(void);
/* Returns the number of allocation calls so far. Compare two readings to verify that a code path does not allocate. */
unsigned long heap_calls(void);

#endif
