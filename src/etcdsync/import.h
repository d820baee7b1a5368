/* Instances that others write to etcd, without knowing of us: keys of SkyDNS, CoreDNS and ExternalDNS, endpoints of
 * etcd's own naming package, and the plain "host:port" of home-made registries.
 *
 *     [etcd] import ──► sources ──► each: all of it once (range), then every change (watch)
 *                                      └► key and value ──► service and description ──► sink: place, take
 *
 * An instance is there while its key is, so the etcd lease of the key is its lease. While etcd does not answer all
 * stays as it is. A value that means nothing is told of once and skipped; of two keys that name the same instance the
 * first one has it, until it goes. A pure step: time is an argument, and etcd is a table of functions
 * (etcd/etcd.h). */
#ifndef ETCDSYNC_IMPORT_H
#define ETCDSYNC_IMPORT_H

#include <stddef.h>
#include <stdint.h>

#include "etcd/etcd.h"
#include "etcd/options.h"
#include "registry/registry.h"

#define IMPORT_KEY_MAX 512         /* bytes; longer ones are skipped */
#define IMPORT_OWN     "rollcall-" /* the last part of a key that begins so was written by export.h: it is not read */

/* A range of keys, each of which continues with the name of a service: "/svc/" + "web/10.0.0.5:8080". */
struct import_source {
    enum config_import_form form;
    bool is_name;   /* `from` is the whole name: "web", and the keys "web/..." */
    bool is_marked; /* instances say which key they are, as metadata META_ETCD_KEY */
    uint16_t from_len;
    char from[IMPORT_KEY_MAX];
};

/* What `n` elements of [etcd] import mean; skydns has a source for each of the domains. `*out` is the caller's to free.
 * ERR_NOMEM. */
int import_sources(const struct config_import *imports, size_t n, const struct dns_name *domains, size_t n_domains,
                   struct import_source **out, size_t *n_out) MUST_CHECK;

struct import_instance {
    char service[SERVICE_NAME_MAX + 1];
    struct description *desc; /* a reference */
};

/* What a key says. ERR_BADARG, ERR_LIMIT: nothing that can be registered, and why. ERR_NOTFOUND: it is not about an
 * instance, as texts that ExternalDNS keeps for itself. ERR_NOMEM. */
int import_read(const struct import_source *s, const struct description_limits *limits, const struct etcd_kv *kv,
                struct import_instance *out, struct err *e) MUST_CHECK;

/* Is it one of those that are registered, or placed, for a key? */
bool import_made(const struct registry *r, const struct instance *i);

struct import_sink {
    void *arg;
    /* `key`: for people. It replaces what was placed of the same id. ERR_BADARG, ERR_LIMIT with a text: it cannot be,
     * now; it is tried again when something has gone. ERR_NOMEM: it is tried again soon. */
    int (*place)(void *arg, const struct import_instance *i, const char *key, struct err *e);
    int (*take)(void *arg, const struct import_instance *i); /* 0 or ERR_NOMEM */
    /* `key` NULL: etcd itself is meant. `why` NULL: it is well again. */
    void (*tell)(void *arg, const char *key, const char *why);
    void (*wake)(void *arg); /* import_turn has work */
};

struct import_options {
    const struct import_source *sources; /* copied */
    size_t n_sources;
    struct description_limits limits;
    uint64_t seed; /* for hashing names */
};

struct import;

/* `etcd` is borrowed. ERR_NOMEM. */
int import_new(const struct import_options *o, const struct import_sink *sink, struct etcd *etcd,
               struct import **out) MUST_CHECK;
/* Ends its watches; calls on their way must not end after it. NULL is allowed. */
void import_free(struct import *m);
/* Does what is due; and when that is the next time: UINT64_MAX: when woken. */
void import_turn(struct import *m, uint64_t now_ms);
uint64_t import_next_ms(const struct import *m);

/* What is placed: by name, in any case and with '_' or '-' (NULL: nothing of it is), and one after the other (NULL
 * starts, NULL ends). Valid until the next turn. */
const struct import_instance *import_find(const struct import *m, const char *service, const char *id);
const struct import_instance *import_each(const struct import *m, const struct import_instance *after);

struct import_counts {
    uint64_t keys, instances; /* known; placed */
    uint64_t copies;          /* of all keys of a source, since the start */
    bool is_complete;         /* each source was read once */
};
void import_counts(const struct import *m, struct import_counts *out);

#endif
