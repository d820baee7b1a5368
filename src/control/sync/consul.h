/* Consul's catalog as a source of the importer (import.h). A listing is the body of /v1/internal/ui/nodes:
 *
 *     [{"Node": "app1", "Address": "10.0.0.5", "Services": [...], "Checks": [...]}, ...]
 *
 * Each service becomes the key NODE/SERVICEID, whose revision is a hash of its node's text. Only nodes that have
 * changed are parsed. Keys are removed only after a complete listing with at least one service, because Consul answers
 * a token without rights with an empty list. The input is untrusted. */
#ifndef CONTROL_SYNC_CONSUL_H
#define CONTROL_SYNC_CONSUL_H

#include <jansson.h>

#include "control/sync/import.h"

#define CONSUL_CHECK "ttl 24h" /* The check of an imported instance. META_RESULT disables its expiry. */

struct publisher;
struct consul_source;

/* Creates a source with an importer of its own. Borrows the registry and the publisher. */
struct consul_source *consul_source_new(const struct import_sink *sink, const struct registry *registry,
                                        const struct publisher *publisher, uint64_t seed);
void consul_source_free(struct consul_source *s); /* Accepts NULL. */
struct import *consul_source_import(const struct consul_source *s);
/* Applies the next few milliseconds' worth of a listing, from the offset *at, which starts at 0. Returns ERR_MORE if it
 * must be called again, 0 once the listing is applied, or another error. */
int consul_source_apply(struct consul_source *s, const char *listing, size_t len, size_t *at, struct err *e) MUST_CHECK;
/* Returns whether some nodes of the last complete listing could not be parsed. Their keys stay as they were. */
bool consul_source_has_unreadable(const struct consul_source *s);
/* Returns whether an imported instance belongs to such a node. `spec` may be NULL. */
bool consul_source_is_unreadable(const struct consul_source *s, const struct instance_spec *spec);

/* One service of a node in a listing. */
struct consul_entry {
    const struct registry *registry;
    const struct publisher *publisher;
    json_t *node, *service;
    json_t *worst_checks; /* The worst check by ServiceID, and that of the node itself under "". */
    json_t *udp_checks;   /* A UDP check by ServiceID. */
};
const char *consul_string(const json_t *object, const char *key); /* Returns "" unless the member is a string. */
/* Fills the two objects of checks from entry->node. */
void consul_index_checks(struct consul_entry *entry);
/* Builds the instance of a struct consul_entry, like import_read. kv->key must end with a NUL. */
int consul_read(const void *entry, const struct etcd_kv *kv, struct import_instance *out, struct err *e) MUST_CHECK;

#endif
