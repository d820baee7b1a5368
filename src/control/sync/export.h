/* Exports instances to etcd for other programs, in the formats that import.h reads.
 *
 *     registry changes and full scans ──► desired keys ──► batches of compare-and-swap writes ──► etcd
 *
 * Only instances that DNS serves are exported, because readers of the keys have no concept of health. All keys share
 * one etcd lease, so they expire when no writer keeps it alive. Written keys are verified periodically. The last
 * component of each key starts with EXPORT_MARKER, which imports skip, and imported instances are not exported.
 *
 * This code performs no I/O: the time is an argument, and etcd is a function table (platform/etcd/etcd.h). Control
 * thread only. */
#ifndef CONTROL_SYNC_EXPORT_H
#define CONTROL_SYNC_EXPORT_H

#include "control/sync/import.h"
#include "model/registry/registry.h"

#define EXPORT_KEY_MAX   (IMPORT_KEY_MAX + SERVICE_NAME_MAX + INSTANCE_ID_MAX + 2)
#define EXPORT_META_TEXT "text" /* The metadata key whose value CoreDNS serves as a TXT record. */

/* Writes an instance's etcd key, not NUL-terminated. Returns its length, or 0 if `s` does not cover the service. */
size_t export_key(const struct import_source *s, const struct service *service, const char *id,
                  char out[EXPORT_KEY_MAX]);
/* Appends an instance's etcd value to `out`. Only the SkyDNS format includes `ttl_s`, the DNS TTL, and with
 * `shows_text` the metadata EXPORT_META_TEXT. */
void export_value(const struct import_source *s, const struct instance_spec *spec, uint16_t weight, unsigned priority,
                  uint32_t ttl_s, bool shows_text, struct buf *out);

struct export_sink {
    void *arg;
    void (*report)(void *arg, const char *reason); /* Reports that etcd is failing, or with NULL that it recovered. */
    void (*wake)(void *arg);                       /* Requests a call of export_tick. */
};

struct export_options {
    const struct import_source *sources; /* Key ranges and formats to export to. The array is copied. */
    size_t n_sources;
    uint32_t ttl_s; /* TTL of the etcd lease, that is, how long the keys outlive this process. */
    uint64_t seed;  /* Hash table seed. */
};

struct export;

/* Creates an exporter that borrows `registry` and `etcd`. */
struct export *export_new(const struct export_options *o, const struct export_sink *sink, struct registry *registry,
                          struct etcd *etcd);
/* Frees the exporter. The keys stay until their lease expires, so readers do not notice a restart. Call it before
 * freeing the registry; callbacks of pending etcd calls must not run afterwards. Accepts NULL. */
void export_free(struct export *x);
/* Sets whether the values have EXPORT_META_TEXT, as they initially do not. A change writes the keys again. */
void export_show_text(struct export *x, bool shows_text);
/* Updates the desired keys for an EFFECT_CHANGE that the registry has applied. A change of a whole service schedules a
 * full scan. Does nothing unless this process is the writer. */
void export_change(struct export *x, const struct registry_change *change);
/* Runs the due work: scans the registry, maintains the etcd lease and sends a batch of keys. `is_writer` is true if
 * this process is the one that writes the keys. Becoming the writer starts a full scan, and ceasing to be it drops the
 * local state. */
void export_tick(struct export *x, bool is_writer, uint64_t now_ms);
/* Returns when export_tick is next due: 0 for immediately, or UINT64_MAX if not before the `wake` callback. */
uint64_t export_next_ms(const struct export *x);

struct export_counts {
    uint64_t keys, pending;    /* Tracked keys, including pending deletes; keys waiting to be written or verified. */
    uint64_t writes, failures; /* Keys written and failed etcd calls since startup. */
};
void export_counts(const struct export *x, struct export_counts *out);

#endif
