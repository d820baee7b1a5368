#include "dns/upstream.h"

#include <string.h>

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
