#include "dns/upstream.h"

#include <arpa/inet.h>
#include <string.h>

#include "base/array.h"
#include "base/text/ascii.h"

const struct forward_route *forward_route_find(const struct forward_table *t, const uint8_t *exact, size_t len)
{
    for (size_t at = 0;; at += (size_t)exact[at] + 1) {
        for (size_t i = 0; i < t->n_routes; i++) {
            const struct dns_name *d = &t->routes[i].domain;
            if (d->len == len - at && memcmp(d->wire, exact + at, d->len) == 0)
                return &t->routes[i];
        }
        if (exact[at] == 0)
            return NULL;
    }
}

bool forward_server_is_public(const struct forward_server *s)
{
    /* clang-format off */
    static const char *const prefixes[] = {
        "8.8.8.", "8.8.4.", "2001:4860:4860:",                        /* Google */
        "1.1.1.", "1.0.0.", "2606:4700:4700:",                        /* Cloudflare */
        "9.9.9.", "149.112.112.", "2620:fe::",                        /* Quad9 */
        "208.67.222.", "208.67.220.", "2620:119:35:", "2620:119:53:", /* OpenDNS */
        "94.140.14.", "94.140.15.", "2a10:50c0::",                    /* AdGuard */
        "4.2.2.", "77.88.8.", "223.5.5.", "223.6.6.",                 /* Level 3, Yandex, AliDNS */
    };
    /* clang-format on */
    char text[INET6_ADDRSTRLEN];
    inet_ntop(s->is_v6 ? AF_INET6 : AF_INET, s->address, text, sizeof(text));
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++)
        if (ascii_has_prefix(text, prefixes[i]))
            return true;
    return false;
}

bool forward_server_equal(const struct forward_server *a, const struct forward_server *b)
{
    if (a->is_v6 != b->is_v6 || a->port != b->port || a->scope != b->scope)
        return false;
    return memcmp(a->address, b->address, sizeof(a->address)) == 0;
}

bool server_list_has(const struct server_list *list, const struct forward_server *server)
{
    for (size_t i = 0; i < list->n; i++)
        if (forward_server_equal(&list->servers[i], server))
            return true;
    return false;
}

void server_list_add(struct server_list *list, const struct forward_server *server)
{
    if (list->n < FORWARD_SERVERS_MAX && !server_list_has(list, server))
        list->servers[list->n++] = *server;
}

void server_list_add_all(struct server_list *list, const struct server_list *other)
{
    for (size_t i = 0; i < other->n; i++)
        server_list_add(list, &other->servers[i]);
}

bool server_list_equal(const struct server_list *a, const struct server_list *b)
{
    if (a->n != b->n)
        return false;
    for (size_t i = 0; i < a->n; i++)
        if (!forward_server_equal(&a->servers[i], &b->servers[i]))
            return false;
    return true;
}
