/* Tracks the barrier keys in etcd, which keep a delayed registration from undoing a later deregistration. transaction.c
 * writes and compares them. */
#include "cluster/store/barrier.h"

#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "base/text/number.h"

uint16_t barrier_of(const char *path)
{
    return (uint16_t)(hash_text(path, 0) % BARRIERS);
}

size_t barrier_key(const struct cluster_context *ctx, uint16_t barrier, char out[BARRIER_KEY_SIZE])
{
    return (size_t)snprintf(out, BARRIER_KEY_SIZE, "%s" KEY_BARRIERS "%u", ctx->options.prefix, barrier);
}

void barriers_event(struct barriers *b, const char *name, const struct etcd_kv *kv, bool is_delete)
{
    char canonical[8];
    unsigned barrier = (unsigned)(number_at_start(name) % BARRIERS);
    snprintf(canonical, sizeof(canonical), "%u", barrier);
    if (strcmp(name, canonical) != 0)
        return;
    b->revisions[barrier] = is_delete ? 0 : kv->mod_revision;
}
