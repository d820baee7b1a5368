/* The constants were measured as the growth of a server. Unlike those of the quotas, they are not rounded up, because
 * too high an estimate would take a file out of DNS that the server can hold.
 *
 * The estimate is compared with the server's own memory limit, because a fixed limit would either end small servers or
 * take files away from large ones. */
#include "control/servicefile/cost.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/xalloc.h"

enum {
    OBJECT_BYTES = 215, /* jansson's nodes */
    ARRAY_BYTES = 130,
    STRING_BYTES = 72,
    ELEMENT_BYTES = 10,
    PARSED_BYTES = 230,   /* an item and its spec */
    INSTANCE_BYTES = 730, /* the same, with the rows of reconcile.c, the registry's entry and the DNS records */
    CHECK_BYTES = 650,
    NAME_BYTES = 950,
    LIST_DEPTH_MAX = 3, /* of a list of instances, as in {"services": {"web": [...]}} */
};

struct file_cost file_cost_of_text(const char *text, size_t len)
{
    uint64_t tree = 0, n_instances = 0, quoted = 0;
    bool is_list[LIST_DEPTH_MAX + 1] = {false};
    size_t depth = 0;
    for (size_t i = 0; i < len; i++) {
        char c = text[i];
        if ((c == '"' || c == '{') && depth <= LIST_DEPTH_MAX && is_list[depth])
            n_instances++;
        if (c == '"') {
            tree += STRING_BYTES;
            for (i++; i < len && text[i] != '"'; i += text[i] == '\\' ? 2 : 1)
                quoted++;
        } else if (c == '{' || c == '[') {
            tree += c == '{' ? OBJECT_BYTES : ARRAY_BYTES;
            depth++;
            if (depth <= LIST_DEPTH_MAX)
                is_list[depth] = c == '[';
        } else if ((c == '}' || c == ']') && depth > 0) {
            depth--;
        } else if (c == ',') {
            tree += ELEMENT_BYTES;
        }
    }
    tree += quoted;
    return (struct file_cost){.tree = tree,
                              .parsing = len + tree + quoted + n_instances * PARSED_BYTES,
                              .serving = quoted + n_instances * INSTANCE_BYTES};
}

void file_cost_add_parsed(struct file_cost *cost, const struct service_file *f)
{
    size_t n_slots = cost->tree / STRING_BYTES * 8 + 1; /* Few names share a slot, and so count as one. */
    bool *is_seen = xcalloc(n_slots, sizeof(*is_seen));
    cost->serving += f->parts.len;
    for (const struct service_file_item *item = f->items; item < f->items + f->n; item++) {
        uint64_t service = hash_text(item->service, 0);
        size_t n_tags = spec_n_registered_tags(item->spec);
        cost->serving += (uint64_t)item->spec->n_checks * CHECK_BYTES;
        for (size_t k = 0; k <= n_tags; k++) {
            if (k < n_tags && !tag_is_name(item->spec->more->tags[k]))
                continue;
            size_t slot = (k < n_tags ? hash_text(item->spec->more->tags[k], service) : service) % n_slots;
            cost->serving += is_seen[slot] ? 0 : NAME_BYTES;
            is_seen[slot] = true;
        }
    }
    free(is_seen);
}
