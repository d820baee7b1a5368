#include "agent/manifest.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

void manifest_crashes_add(struct manifest_crashes *c, uint64_t key)
{
    c->keys[c->next] = key;
    c->next = (c->next + 1) % MANIFEST_CRASHES_MAX;
}

void manifest_crashes_remove(struct manifest_crashes *c, uint64_t key)
{
    for (size_t i = 0; i < MANIFEST_CRASHES_MAX; i++)
        if (c->keys[i] == key)
            c->keys[i] = 0;
}

bool manifest_crashes_contain(const struct manifest_crashes *c, uint64_t key)
{
    for (size_t i = 0; i < MANIFEST_CRASHES_MAX; i++)
        if (c->keys[i] == key)
            return true;
    return false;
}

void manifest_free(struct manifest *m)
{
    if (m == NULL)
        return;
    for (size_t i = 0; i < m->n; i++) {
        struct manifest_item *item = &m->items[i];
        for (size_t k = 0; k < item->spec->n_checks; k++)
            free(item->reports[k].output);
        free(item->reports);
        spec_unref(item->spec);
    }
    free(m);
}

uint64_t manifest_key(const char *service, const char *id)
{
    char folded[INSTANCE_ID_MAX + 1];
    uint64_t service_hash = hash_bytes(label_fold(service, folded), strlen(service), 0);
    return hash_bytes(label_fold(id, folded), strlen(id), service_hash);
}
