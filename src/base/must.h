/* must(x) is an assertion for programming errors and is always enabled. Do not use it to validate input from the
 * network, a disk or a configuration file; return an error code instead. */
#ifndef BASE_MUST_H
#define BASE_MUST_H

/* Prints the failed expression and its location to stderr, and aborts. */
_Noreturn void must_fail(const char *expr, const char *file, int line);

#define must(expr) ((expr) ? (void)0 : must_fail(#expr, __FILE__, __LINE__))

#endif
