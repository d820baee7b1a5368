/* Builds the environment variables of a health check script or notification program. This happens before the fork,
 * because the child of a threaded process must not allocate memory. */
#include "platform/sys/exec_env.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

void exec_env_put(struct exec_env *e, const char *name, const char *suffix, const char *value)
{
    buf_puts(&e->text, name);
    for (const char *c = suffix; *c != '\0'; c++)
        buf_putc(&e->text, *c == '-' ? '_' : (char)toupper((unsigned char)*c));
    buf_printf(&e->text, "=%s", value);
    buf_putc(&e->text, '\0');
    e->n++;
}

void exec_env_put_number(struct exec_env *e, const char *name, const char *suffix, uint64_t number)
{
    char text[24];
    snprintf(text, sizeof(text), "%" PRIu64, number);
    exec_env_put(e, name, suffix, text);
}

void exec_env_init(struct exec_env *e)
{
    *e = (struct exec_env){.n = 0};
    exec_env_put(e, "PATH", "", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
    exec_env_put(e, "LANG", "", "C.UTF-8");
}

char **exec_env_finish(struct exec_env *e)
{
    char **out = xmalloc((e->n + 1) * sizeof(*out) + e->text.len);
    char *at = memcpy(out + e->n + 1, e->text.data, e->text.len);
    for (size_t i = 0; i < e->n; i++) {
        out[i] = at;
        at += strlen(at) + 1;
    }
    out[e->n] = NULL;
    buf_fini(&e->text);
    return out;
}
