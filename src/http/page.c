/* The web page at "/" and its files. It asks nobody else for anything: its policy forbids that to the browser, so names
 * and check outputs, which come from the network, can load and run nothing. */
#include "http/page.h"

#include <string.h>

#include "http/http.h"
#include "http/routes.h"

static const char *type_of(const char *name)
{
    static const char *const types[][2] = {{".html", "text/html; charset=utf-8"},
                                           {".css", "text/css; charset=utf-8"},
                                           {".js", "text/javascript; charset=utf-8"},
                                           {".svg", "image/svg+xml"}};
    const char *end = strrchr(name, '.');
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++)
        if (strcmp(types[i][0], end) == 0)
            return types[i][1];
    return "application/octet-stream";
}

static enum http_outcome send_file(struct http_call *call, const struct page_file *f)
{
    const char *known = call->request->if_none_match;
    bool is_known = known != NULL && strstr(known, f->etag) != NULL;
    if (!http_reply_begin(call, is_known ? 304 : 200, is_known ? NULL : type_of(f->name)))
        return HTTP_REPLIED;
    http_reply_header(call->reply, "ETag", "%s", f->etag);
    http_reply_header(call->reply, "Cache-Control", "no-cache");
    http_reply_header(call->reply, "Content-Security-Policy",
                      "default-src 'self'; base-uri 'none'; form-action 'none'");
    http_reply_header(call->reply, "X-Frame-Options", "DENY");
    http_reply_header(call->reply, "X-Content-Type-Options", "nosniff");
    http_reply_header(call->reply, "Referrer-Policy", "no-referrer");
    call->reply->fixed = is_known ? "" : (const char *)f->data;
    call->reply->fixed_len = is_known ? 0 : f->len;
    return HTTP_REPLIED;
}

static enum http_outcome page(struct http_call *call)
{
    return send_file(call, &page_files[0]);
}

static enum http_outcome file(struct http_call *call)
{
    for (const struct page_file *f = page_files; f->name != NULL; f++)
        if (strcmp(f->name, call->args[0]) == 0)
            return send_file(call, f);
    return http_fail(call, 404, "there is no such file");
}

const struct http_route http_page_routes[] = {
    {HTTP_GET, "/", RIGHT_NONE, page, .help = "The web page."},
    {HTTP_GET, "/page/:file", RIGHT_NONE, file, .help = "What the web page is made of."},
    {.pattern = NULL},
};
