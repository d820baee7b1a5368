/* Ends the process when memory runs out. */
#include "config.h" /* _GNU_SOURCE */

#include "base/xalloc.h"

#include <errno.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/minmax.h"

static void print_report(void)
{
    fprintf(stderr, "%s: out of memory\n", program_invocation_short_name);
}

static void (*report_failure)(void) = print_report;

void xalloc_set_report(void (*report)(void))
{
    report_failure = report;
}

_Noreturn void exit_out_of_memory(void)
{
    /* Other threads are likely to fail too. They wait here until the first one has ended the process. */
    static pthread_mutex_t exiting = PTHREAD_MUTEX_INITIALIZER;
    pthread_mutex_lock(&exiting);
    report_failure();
    /* exit() would flush incomplete output, and let libraries free what another thread still uses. */
    _exit(EXIT_FAILURE);
}

void *xcheck(void *p)
{
    if (p == NULL)
        exit_out_of_memory();
    return p;
}

void *xmalloc(size_t size)
{
    return xcheck(malloc(MAX(size, 1)));
}

void *xcalloc(size_t n, size_t size)
{
    return xcheck(calloc(MAX(n, 1), MAX(size, 1)));
}

void *xrealloc(void *p, size_t size)
{
    return xcheck(realloc(p, MAX(size, 1)));
}

void *xreallocarray(void *p, size_t n, size_t size)
{
    size_t total;
    if (__builtin_mul_overflow(n, size, &total))
        exit_out_of_memory();
    return xrealloc(p, total);
}

void *xaligned_alloc(size_t alignment, size_t size)
{
    void *p;
    if (posix_memalign(&p, MAX(alignment, sizeof(void *)), MAX(size, 1)) != 0)
        exit_out_of_memory();
    return p;
}

char *xstrdup(const char *s)
{
    return xcheck(strdup(s));
}

char *xstrndup(const char *s, size_t n)
{
    return xcheck(strndup(s, n));
}

char *xasprintf(const char *fmt, ...)
{
    char *text;
    va_list args;
    va_start(args, fmt);
    int len = vasprintf(&text, fmt, args);
    va_end(args);
    if (len < 0)
        exit_out_of_memory();
    return text;
}

void *xrealloc_or_free(void *p, long size)
{
    if (size != 0)
        return xrealloc(p, (size_t)size);
    free(p);
    return NULL;
}
