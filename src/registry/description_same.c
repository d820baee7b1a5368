/* When two descriptions say the same: then registering again is a renewal. */
#include <string.h>

#include "registry/description.h"

bool description_is_same_place(const struct description *a, const struct description *b)
{
    return a->port == b->port && a->has_v4 == b->has_v4 && a->has_v6 == b->has_v6 && memcmp(a->v4, b->v4, 4) == 0 &&
           (!a->has_v6 || memcmp(a->more->v6, b->more->v6, 16) == 0) && a->has_host == b->has_host &&
           (!a->has_host || strcmp(a->more->host, b->more->host) == 0);
}

static bool is_same_numbers(const struct description *a, const struct description *b)
{
    return description_is_same_place(a, b) && a->weight == b->weight && a->priority == b->priority &&
           a->n_tags == b->n_tags && a->n_meta == b->n_meta && a->n_ports == b->n_ports && a->n_checks == b->n_checks;
}

static bool is_same_regions(const struct description *a, const struct description *b)
{
    const struct description_regions *x = description_regions(a), *y = description_regions(b);
    if ((x->name != NULL) != (y->name != NULL) || (x->name != NULL && strcmp(x->name, y->name) != 0) ||
        x->n_addresses != y->n_addresses)
        return false;
    for (size_t i = 0; i < x->n_addresses; i++) {
        const struct region_address *p = &x->addresses[i], *q = &y->addresses[i];
        if (strcmp(p->region, q->region) != 0 || p->has_v4 != q->has_v4 || p->has_v6 != q->has_v6 ||
            memcmp(p->v4, q->v4, sizeof(p->v4)) != 0 || memcmp(p->v6, q->v6, sizeof(p->v6)) != 0)
            return false;
    }
    return true;
}

bool description_is_same(const struct description *a, const struct description *b)
{
    return a->lease_ms == b->lease_ms && description_is_same_but_lease(a, b);
}

bool description_is_same_but_lease(const struct description *a, const struct description *b)
{
    if (a == b)
        return true;
    if (!is_same_numbers(a, b) || strcmp(a->id, b->id) != 0 || !is_same_regions(a, b))
        return false;
    for (size_t i = 0; i < a->n_tags; i++)
        if (strcmp(a->more->tags[i], b->more->tags[i]) != 0)
            return false;
    for (size_t i = 0; i < a->n_meta; i++)
        if (strcmp(a->more->meta[i].key, b->more->meta[i].key) != 0 ||
            strcmp(a->more->meta[i].value, b->more->meta[i].value) != 0)
            return false;
    for (size_t i = 0; i < a->n_ports; i++)
        if (a->more->ports[i].number != b->more->ports[i].number ||
            a->more->ports[i].is_udp != b->more->ports[i].is_udp ||
            strcmp(a->more->ports[i].name, b->more->ports[i].name) != 0)
            return false;
    for (size_t i = 0; i < a->n_checks; i++)
        if (strcmp(a->more->checks[i].text, b->more->checks[i].text) != 0)
            return false;
    return true;
}
