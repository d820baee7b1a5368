/* Ends the client or the agent when memory runs out. */
#include "config.h" /* _GNU_SOURCE */

#include "base/xalloc.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/minmax.h"
#include "base/must.h"

_Noreturn void exit_out_of_memory(void)
{
    fprintf(stderr, "%s: out of memory\n", program_invocation_short_name);
    /* exit() would flush incomplete output, and let libraries free what another thread still uses. */
    _exit(EXIT_FAILURE);
}

void *xcheck(void *p)
{
    if (p == NULL)
        exit_out_of_memory();
    return p;
}

int xcheck_code(int rc)
{
    if (rc == ERR_NOMEM)
        exit_out_of_memory();
    return rc;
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

char *xstrdup(const char *s)
{
    return xcheck(strdup(s));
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

void xbuf_check(const struct buf *b)
{
    must(b->limit == 0);
    if (b->failed)
        exit_out_of_memory();
}

const char *xbuf_cstr(struct buf *b)
{
    xbuf_check(b);
    return buf_cstr(b);
}
