/* Imports the instances that other programs write to etcd. It reads the keys of SkyDNS, CoreDNS and ExternalDNS, the
 * endpoints of etcd's naming package, and the plain "host:port" values of custom registries.
 *
 *     [etcd] import ──► sources ──► for each: one full read (resync), then a watch
 *                                      └► key and value ──► service and instance spec ──► sink: add, withdraw
 *
 * An instance exists as long as its key, so the key's etcd lease acts as its lease. Instances stay unchanged while etcd
 * is unavailable. An invalid value is reported once and skipped. If two keys define the same instance, the first wins
 * until it is deleted.
 *
 * Consul's catalog is a further source of keys (consul.h).
 *
 * This code performs no I/O: the time is an argument, and etcd is a function table (platform/etcd/etcd.h). */
#ifndef CONTROL_SYNC_IMPORT_H
#define CONTROL_SYNC_IMPORT_H

#include <stddef.h>
#include <stdint.h>

#include "platform/etcd/etcd.h"
#include "platform/etcd/options.h"
#include "model/registry/registry.h"

#define IMPORT_KEY_MAX 512         /* Maximum key length in bytes. Longer keys are skipped. */
#define EXPORT_MARKER  "rollcall-" /* Starts the last component of exported keys, which the import skips. */

/* A range of etcd keys in which a service name follows the prefix: "/svc/" + "web/10.0.0.5:8080". */
struct import_source {
    enum config_import_form form;
    bool prefix_is_service; /* `prefix` is itself the service name: "web" covers the keys "web" and "web/...". */
    bool records_key;       /* Each instance records its etcd key in the metadata META_ETCD_KEY. */
    uint16_t prefix_len;
    char prefix[IMPORT_KEY_MAX];
};

/* Expands `n` elements of [etcd] import or export into an array of *n_out sources, which the caller frees. skydns
 * yields one per domain. */
struct import_source *import_sources(const struct config_import *imports, size_t n, const struct dns_name *domains,
                                     size_t n_domains, size_t *n_out);

struct import_instance {
    char service[SERVICE_NAME_MAX + 1];
    struct instance_spec *spec; /* Holds a reference. */
    const char *warning;        /* A static text that says which part of the key is not served, or NULL. */
};

/* Parses a key and its value into an instance. Returns 0, ERR_BADARG or ERR_LIMIT if the instance is invalid, or
 * ERR_NOTFOUND if the key is outside the source or was written by an export. */
int import_read(const struct import_source *s, const struct etcd_kv *kv, struct import_instance *out,
                struct err *e) MUST_CHECK;

/* Returns true if the instance was imported from an etcd key or from Consul. */
bool import_owns(const struct registry *r, const struct instance *i);

struct import_sink {
    void *arg;
    /* Adds or replaces an instance; `key` is for messages. After an error, with a message in `e`, the call is retried
     * once another instance has been removed. */
    int (*add)(void *arg, const struct import_instance *i, const char *key, struct err *e);
    void (*withdraw)(void *arg, const struct import_instance *i); /* Removes an instance. */
    /* Reports a skipped key, or an etcd failure if `key` is NULL. A NULL `reason` reports that etcd has recovered. */
    void (*report)(void *arg, const char *key, const char *reason);
    void (*wake)(void *arg); /* Requests a call of import_tick. */
    /* While this returns true, changes in etcd are not applied. They are read again later. May be NULL. */
    bool (*is_paused)(void *arg);
};

struct import_options {
    const struct import_source *sources; /* The array is copied. */
    size_t n_sources;
    uint64_t seed; /* Hash table seed. */
};

struct import;

/* Creates an importer that borrows `etcd`. */
struct import *import_new(const struct import_options *o, const struct import_sink *sink, struct etcd *etcd);
/* Cancels the watches and frees the importer. Callbacks of pending etcd calls must not run afterwards. Accepts NULL. */
void import_free(struct import *m);
/* Runs the due work: retries rejected instances, and starts each source's next read, watch or audit. */
void import_tick(struct import *m, uint64_t now_ms);
/* Returns when import_tick is next due, or UINT64_MAX if not before the `wake` callback. */
uint64_t import_next_ms(const struct import *m);

/* Returns an imported instance, or NULL. Ignores case and treats '_' as '-'. The result is valid until the next event
 * loop iteration. */
const struct import_instance *import_find(const struct import *m, const char *service, const char *id);
/* Iterates over the imported instances of `service` that have the address and port of `spec`; see import_each. */
const struct import_instance *import_each_at(const struct import *m, const char *service,
                                             const struct instance_spec *spec, const struct import_instance *after);
/* Compares the ports, and the addresses that a client would connect to. */
bool import_is_same_endpoint(const struct instance_spec *a, const struct instance_spec *b);
/* Returns the imported instance that follows `after`, the first one if `after` is NULL, or NULL past the end. The
 * result is valid until the next event loop iteration. */
const struct import_instance *import_each(const struct import *m, const struct import_instance *after);

struct import_counts {
    uint64_t keys, instances; /* Number of tracked etcd keys, and of instances imported from them. */
    uint64_t skipped;         /* Reports of keys that are not served, or only in part, since startup. */
    uint64_t resyncs;         /* Full reads of a source since startup. */
    bool is_complete;         /* Every source has been read completely at least once. */
};
void import_counts(const struct import *m, struct import_counts *out);

#endif
