#include "client/spec_request.h"

#include "client/client.h"
#include "model/spec/attribute.h"

/* REGISTER service address port ID id TTL duration HOLDER name NODE "". The agent has a port check instead of TTL. */
#define FIXED_ARGS 12

struct spec_request {
    const char *items[REQUEST_ARGS_MAX];
    size_t n;
    struct attribute_item values[REQUEST_ARGS_MAX / 2];
};

bool spec_request_fits(const struct instance_spec *d)
{
    size_t n = FIXED_ARGS;
    ATTRIBUTE_FOREACH (id) /* Each value takes a keyword and the value, and in a map also a key. */
        n += (attribute_table[id].type == ATTR_MAP ? 3 : 2) * attribute_count(d, id);
    return n <= REQUEST_ARGS_MAX;
}

static void put_pair(struct spec_request *w, const char *a, const char *b)
{
    w->items[w->n++] = a;
    w->items[w->n++] = b;
}

/* Appends the REGISTER arguments for each attribute value: the keyword, the key of a map, and the value unless it is a
 * flag. The arguments may point into w->values. */
static void put_attributes(struct spec_request *w, const struct instance_spec *d)
{
    struct attribute_item *item = w->values;
    ATTRIBUTE_FOREACH (id) {
        for (size_t i = 0; i < attribute_count(d, id); i++, item++) {
            attribute_get(d, id, i, item);
            w->items[w->n++] = attribute_table[id].keyword;
            if (item->key != NULL)
                w->items[w->n++] = item->key;
            if (attribute_table[id].type != ATTR_FLAG)
                w->items[w->n++] = item->value;
        }
    }
}

void spec_request_encode(struct buf *requests, const char *service, const struct instance_spec *d, const char *ttl,
                         const char *holder, bool keeps_node)
{
    char address[ADDRESS_TEXT_MAX], port[sizeof("65535")];
    struct spec_request w;
    w.n = 0;
    *decimal_put(port, d->port) = '\0';
    put_pair(&w, "REGISTER", service);
    put_pair(&w, spec_address(d, address), port);
    put_pair(&w, "ID", d->id);
    if (ttl != NULL)
        put_pair(&w, "TTL", ttl);
    if (holder != NULL)
        put_pair(&w, "HOLDER", holder);
    put_attributes(&w, d);
    if (keeps_node && attribute_count(d, ATTRIBUTE_NODE) == 0)
        put_pair(&w, "NODE", "");
    client_encode(requests, w.items, w.n);
}
