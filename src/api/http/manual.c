/* Generates the list of paths in rollcall-http(7) from the route tables. */
#include "api/http/manual.h"

#include "api/http/http.h"

static void write_parameters(const struct http_route *r, struct buf *out)
{
    if (r->can_wait)
        buf_puts(out, "Blocking.\n");
    if (r->query == NULL)
        return;
    buf_puts(out, ".br\nParameters:");
    char name[HTTP_WORD_SIZE];
    for (const char *names = r->query; http_take_word(&names, name);)
        buf_printf(out, "\n.Cm %s", name);
    buf_putc(out, '\n');
}

void http_write_man(struct buf *out)
{
    buf_puts(out, ".Bl -tag -width Ds\n");
    HTTP_FOR_EACH_ROUTE (r) {
        buf_puts(out, ".It");
        unsigned methods = r->methods;
        if (r->is_write) /* Such a route accepts GET only for legacy clients. */
            methods &= ~(unsigned)HTTP_GET;
        for (const struct http_method_name *m = http_methods; m->name != NULL; m++)
            if ((methods & m->method) != 0)
                buf_printf(out, " Cm %s", m->name);
        buf_printf(out, " Pa %s\n%s\n", r->pattern, r->help);
        write_parameters(r, out);
    }
    buf_puts(out, ".El\n");
}
