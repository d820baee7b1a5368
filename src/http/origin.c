/* A browser sends requests for any page that its user opens, also to 127.0.0.1 and into the network around it. It keeps
 * the replies to itself, but for a page that was opened by the very name that it asks; and whoever owns a name may
 * point it here after the page was loaded (DNS rebinding).
 *
 * So a change is refused that another site's page has sent, as far as the browser tells. And who has no token must ask
 * by a name that no stranger can have. A page can have no token, and no certificate for this server's TLS.
 *
 * What can go wrong: a name of this server that it does not know. Then it says what to configure. */
#include "http/origin.h"

#include <strings.h>

/* `name` without a final dot. */
static bool is_ours(const struct http_server *s, const char *text)
{
    struct dns_name name, one;
    struct err e;
    if (strcasecmp(text, s->node) == 0)
        return true;
    if (dns_name_parse(text, &name, &e) != 0)
        return false;
    dns_name_fold_exact(&name);
    for (size_t i = 0; i < sizeof(s->names) / sizeof(s->names[0]); i++) {
        for (size_t k = 0; k < s->names[i].n; k++) {
            one = s->names[i].at[k];
            dns_name_fold_exact(&one);
            if (dns_name_is_under(&name, &one))
                return true;
        }
    }
    return false;
}

/* May somebody else own it? "10.0.0.5:8500", "[::1]" and "localhost" have no owner. */
static bool is_strangers(const struct http_server *s, const char *host)
{
    char name[DNS_NAME_MAX + 1];
    size_t len = strcspn(host, ":");
    if (len > 0 && host[len - 1] == '.')
        len--;
    if (host[0] == '[' || strspn(host, "0123456789.") >= len || memchr(host, '.', len) == NULL)
        return false;
    if (len >= sizeof(name))
        return true;
    memcpy(name, host, len);
    name[len] = '\0';
    return !is_ours(s, name);
}

static bool has_token(const struct http_call *call)
{
    const char *token = call->request->token;
    return call->token != NULL && token != NULL && token[0] != '\0'; /* an empty one is that of everybody */
}

/* Why a browser may not send this change; NULL: it may. Only old clients change something by GET, and a page can make a
 * browser send that to anybody without a word of where it comes from. */
static const char *refusal_of_change(const struct http_call *call)
{
    const struct http_request *r = call->request;
    if (r->method == HTTP_GET && !call->route->is_write)
        return NULL;
    if (r->is_cross_site || (r->method == HTTP_GET && r->is_browser))
        return "cross-origin write requests are not allowed";
    if (has_token(call) || r->origin == NULL)
        return NULL;
    bool is_unknown = strncmp(r->origin, "http://", 7) == 0 ? is_strangers(call->server, r->origin + 7)
                                                            : strcmp(r->origin, "null") == 0; /* it hides its name */
    return is_unknown ? "a write from a browser requires a token, TLS, or a URL whose host is an IP address or is "
                        "listed in [http] allowed_hosts"
                      : NULL;
}

bool http_origin_refuses(struct http_call *call)
{
    const char *host = call->request->host, *why = refusal_of_change(call);
    if (why != NULL) {
        (void)http_fail(call, 403, "%s", why);
        return true;
    }
    if (call->route->right == RIGHT_NONE || host == NULL || has_token(call) || !is_strangers(call->server, host))
        return false;
    (void)http_fail(call, 421,
                    "host %.100s rejected to prevent DNS rebinding: use an IP address, a token or TLS, or add the name "
                    "to [http] allowed_hosts",
                    host);
    return true;
}
