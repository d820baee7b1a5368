/* Keeps a delayed registration from committing to etcd after the instance was deregistered at another cluster node
 * (rule 10).
 *
 * A create can only require that its key is absent, which is true again after a DEREGISTER. Each DEREGISTER therefore
 * also writes a barrier key, even if it finds no instance, and each create compares the revision of that key. The
 * instances share a fixed number of barriers, so that these need no cleanup. */
#ifndef CLUSTER_STORE_BARRIER_H
#define CLUSTER_STORE_BARRIER_H

#include "cluster/context.h"

#define BARRIERS         1024 /* Part of ETCD_FORMAT, like the hash in barrier_of. */
#define BARRIER_KEY_SIZE (KEY_PREFIX_MAX + sizeof(KEY_BARRIERS "1023"))

struct barriers {
    int64_t revisions[BARRIERS]; /* The etcd revision of each key, or 0 if it is absent. */
};

/* Returns the number of the barrier for the instance at `path`. */
uint16_t barrier_of(const char *path);
/* Builds the etcd key of a barrier, and returns its length. */
size_t barrier_key(const struct cluster_context *ctx, uint16_t barrier, char out[BARRIER_KEY_SIZE]);
/* Applies a change of the key KEY_BARRIERS + `name`. Ignores a name that is not that of a barrier. */
void barriers_event(struct barriers *b, const char *name, const struct etcd_kv *kv, bool is_delete);

#endif
