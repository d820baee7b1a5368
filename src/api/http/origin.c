/* Protects the HTTP API against cross-site requests and DNS rebinding.
 *
 * Any web page can make a browser send requests to 127.0.0.1 or the local network. The same-origin policy hides the
 * responses, unless the attacker points the page's host name at this server after it has loaded (DNS rebinding).
 *
 * The server therefore rejects writes that the browser marks as cross-site. A request without a token or TLS must also
 * use a Host that an attacker cannot own. A malicious page has neither a token nor a matching TLS certificate.
 *
 * If a legitimate name of the server is not configured, the error message names the option to set.
 *
 * The Host check applies to all clients and not only to browsers, because a page can change its User-Agent, and plain
 * HTTP has no Sec-Fetch-Site. The search list of resolv.conf is not trusted, because it does not establish who owns a
 * domain. */
#include "api/http/origin.h"

#include <strings.h>

#include "base/array.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"

/* Returns true for the node name or a name in a configured domain. `text` has no trailing dot. */
static bool is_server_name(const struct http_server *s, const char *text)
{
    struct dns_name name, domain;
    struct err e;
    if (strcasecmp(text, s->node) == 0)
        return true;
    if (dns_name_parse(text, &name, &e) != 0)
        return false;
    dns_name_fold_exact(&name);
    for (size_t i = 0; i < ARRAY_LEN(s->names); i++) {
        for (size_t k = 0; k < s->names[i].n; k++) {
            domain = s->names[i].items[k];
            dns_name_fold_exact(&domain);
            if (dns_name_is_under(&name, &domain))
                return true;
        }
    }
    return false;
}

/* Returns true if an attacker could own the host name. IP addresses and single labels such as "localhost" are safe. */
static bool is_untrusted_host(const struct http_server *s, const char *host)
{
    char name[DNS_NAME_MAX + 1];
    size_t len = strcspn(host, ":");
    if (len > 0 && host[len - 1] == '.')
        len--;
    bool is_ip_address = host[0] == '[' || strspn(host, "0123456789.") >= len;
    bool is_single_label = memchr(host, '.', len) == NULL;
    if (is_ip_address || is_single_label)
        return false;
    if (len >= sizeof(name))
        return true;
    cstr_from_bytes(name, host, len);
    return !is_server_name(s, name);
}

/* Returns true if the Origin header is "null", or names a plain HTTP page on a host that an attacker could own. A page
 * that was loaded over HTTPS cannot be the result of DNS rebinding. */
static bool is_untrusted_origin(const struct http_server *s, const char *origin)
{
    static const char http[] = "http://";
    if (ascii_has_prefix(origin, http))
        return is_untrusted_host(s, origin + strlen(http));
    return strcmp(origin, "null") == 0; /* The page hides its origin. */
}

/* Returns the reason for rejecting a write, or NULL if allowed. Browsers may never write with GET: only
 * legacy clients need that, and a page can send a GET anywhere without revealing its origin. */
static const char *write_denial_reason(const struct http_call *call)
{
    const struct http_request *r = call->request;
    if (r->method == HTTP_GET && !call->route->is_write)
        return NULL;
    if (r->is_probe) /* The author of a check, or a target that redirects, must not act from the server's address. */
        return "health checks cannot write to the API; check /healthz instead";
    if (r->is_cross_site || (r->method == HTTP_GET && r->is_browser))
        return "cross-origin write requests are not allowed";
    if (access_is_authenticated(&call->access) || r->origin == NULL)
        return NULL;
    if (!is_untrusted_origin(call->server, r->origin))
        return NULL;
    return "a write from a browser requires a token, TLS, or a URL whose host is an IP address or is listed in [http] "
           "allowed_hosts";
}

/* These routes reveal no service data to an untrusted Host, and monitoring systems use any name of the server. */
static bool accepts_any_host(const struct http_route *r)
{
    return r->right == RIGHT_NONE || strcmp(r->pattern, "/metrics") == 0 || ascii_has_prefix(r->pattern, "/v1/status/");
}

bool http_is_host_trusted(const struct http_call *call)
{
    const char *host = call->request->host;
    return host == NULL || access_is_authenticated(&call->access) || !is_untrusted_host(call->server, host);
}

bool http_origin_reject(struct http_call *call)
{
    const char *host = call->request->host;
    const char *reason = write_denial_reason(call);
    if (reason != NULL) {
        http_fail(call, 403, "%s", reason);
        return true;
    }
    if (accepts_any_host(call->route) || http_is_host_trusted(call))
        return false;
    http_fail(call, 421,
              "host %.100s rejected to prevent DNS rebinding: use an IP address, a token or TLS, or add the name "
              "to [http] allowed_hosts",
              host);
    return true;
}
