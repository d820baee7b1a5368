/* Generates the list of paths in rollcall-http(7) from the route tables. */
#include "api/http/manual.h"

#include <string.h>

#include "api/http/http.h"
#include "base/array.h"
#include "base/text/cstr.h"

static void write_methods(unsigned methods, struct buf *out)
{
    static const struct {
        unsigned method;
        const char *name;
    } names[] = {{HTTP_GET, "GET"}, {HTTP_PUT, "PUT"}, {HTTP_POST, "POST"}, {HTTP_DELETE, "DELETE"}};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if ((methods & names[i].method) != 0)
            buf_printf(out, " Cm %s", names[i].name);
}

static void write_parameters(const struct http_route *r, struct buf *out)
{
    if (r->query == NULL && !r->can_wait)
        return;
    buf_puts(out, ".br\nParameters:");
    for (const char *at = r->query; !cstr_is_empty(at);) {
        size_t len = strcspn(at, " ");
        buf_printf(out, "\n.Cm %.*s", (int)len, at);
        at += len;
        at += strspn(at, " ");
    }
    buf_puts(out, r->can_wait ? "\n.Cm index wait consistent stale\n" : "\n");
}

void http_write_man(struct buf *out)
{
    buf_puts(out, ".Bl -tag -width Ds\n");
    for (const struct http_route *const *table = http_routes; *table != NULL; table++) {
        for (const struct http_route *r = *table; r->pattern != NULL; r++) {
            buf_puts(out, ".It");
            unsigned methods = r->methods;
            if (r->is_write) /* Such a route accepts GET only for legacy clients. */
                methods &= ~(unsigned)HTTP_GET;
            write_methods(methods, out);
            buf_printf(out, " Pa %s\n%s\n", r->pattern, r->help);
            write_parameters(r, out);
        }
    }
    buf_puts(out, ".El\n");
}
