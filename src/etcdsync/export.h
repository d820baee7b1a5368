/* Our instances in etcd, for programs that look there: in the forms that are also read from it (import.h).
 *
 *     registry: changes, and a walk over all ──► keys that are to be there ──► batches, each key compared ──► etcd
 *
 * What is answered by DNS is written, because those who read the keys know no states: an instance that fails its checks
 * has none. All keys hang on one etcd lease, which is kept alive, so they go when nobody keeps them. Each is compared
 * with what is there before it is written, and looked at once in a while after. The last part of each key begins with
 * IMPORT_OWN, so that nobody imports them; what was imported is not written. A pure step: time is an argument, and etcd
 * is a table of functions (etcd/etcd.h). Control thread only. */
#ifndef ETCDSYNC_EXPORT_H
#define ETCDSYNC_EXPORT_H

#include "etcdsync/import.h"
#include "registry/registry.h"

#define EXPORT_KEY_MAX (IMPORT_KEY_MAX + SERVICE_NAME_MAX + INSTANCE_ID_MAX + 2)

/* The key of an instance, without a zero; its length. 0: `s` is for other services. */
size_t export_key(const struct import_source *s, const struct service *service, const char *id,
                  char out[EXPORT_KEY_MAX]);
/* What it says. `ttl_s`: how long DNS answers hold; only SkyDNS has a word for that. */
void export_value(const struct import_source *s, const struct description *d, uint32_t ttl_s, struct buf *out);

struct export_sink {
    void *arg;
    void (*tell)(void *arg, const char *why); /* etcd takes nothing. NULL: it does again */
    void (*wake)(void *arg);                  /* export_turn has work */
};

struct export_options {
    const struct import_source *sources; /* where to write to; copied */
    size_t n_sources;
    uint32_t ttl_s; /* how long the keys outlive this process */
    uint64_t seed;  /* for hashing names */
};

struct export;

/* `registry` and `etcd` are borrowed. ERR_NOMEM. */
int export_new(const struct export_options *o, const struct export_sink *sink, struct registry *registry,
               struct etcd *etcd, struct export **out) MUST_CHECK;
/* The keys stay until their lease ends, so that a restart is no news to anybody. Before the registry; calls on their
 * way must not end after it. NULL is allowed. */
void export_free(struct export *x);
/* An EFFECT_CHANGE, when it takes effect. */
void export_change(struct export *x, const struct effect *change);
/* Does what is due; and when that is the next time: UINT64_MAX: when woken. `is_writer`: this process and no other one
 * writes. */
void export_turn(struct export *x, bool is_writer, uint64_t now_ms);
uint64_t export_next_ms(const struct export *x);

struct export_counts {
    uint64_t keys, due;        /* known, those that are to go among them; still to be written or looked at */
    uint64_t writes, failures; /* since the start: of keys; of calls */
};
void export_counts(const struct export *x, struct export_counts *out);

#endif
