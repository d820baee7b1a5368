/* Stores the registry's settings, such as access tokens and silences, in etcd. A setting takes the same way as an
 * instance, through the key table, the batches and the update queue, but has no owner.
 *
 * Its path is /KIND/KEY, and its etcd key is KEY_SETTINGS followed by that path. The leading slash distinguishes it
 * from the path of an instance. The etcd value is the setting's value. */
#ifndef CLUSTER_STORE_SETTINGS_H
#define CLUSTER_STORE_SETTINGS_H

#include "cluster/store/keys.h"

/* After key_put, records that etcd has this valid value for a setting's key. NULL stands for an invalid one. */
void settings_track_value(struct cluster_store *s, struct key *k, const char *value, size_t len);

/* Queues a setting of the local snapshot for the registry. Returns 0 or ERR_FORMAT. */
int settings_preload(struct cluster_store *s, const struct store_record *saved) MUST_CHECK;
/* Called when a resync begins. If the recovery period after an etcd restore is over, marks the settings that etcd has
 * lost as not recoverable, so that this node removes them instead of writing them again. Otherwise does nothing. */
void settings_end_recovery_if_late(struct cluster_store *s);
/* Asks the registry to write up to `max` lost settings again, if that is due. */
void settings_rewrite_lost(struct cluster_store *s, size_t max);

#endif
