/* Records the etcd revision of every instance and setting, and the cluster node that owns each instance, as of the
 * events received. This shows which keys a resync has changed and which instances a dead node leaves behind. It also
 * supplies the revision that a write must compare for keys that the registry does not know: expired re-registration
 * blocks and invalid values. */
#ifndef CLUSTER_STORE_KEYS_H
#define CLUSTER_STORE_KEYS_H

#include "cluster/layout.h"
#include "cluster/store/store.h"
#include "model/registry/instance.h"

/* The store's state for one node. It exists for every node that has had a node key or has been named as an owner. */
struct key_owner {
    struct node *node;
    struct map_node by_name;
    struct list link;    /* In key_table.owners. */
    struct list keys;    /* The struct key of each instance that the node owns. */
    uint32_t generation; /* Resync generation in which the node key was last seen. */
    uint64_t adopted_ms; /* When the node last adopted an instance from a dead node. */
    uint64_t scan_ms;    /* When the next adoption scan of its keys starts. */
    uint64_t scan_left;  /* Keys left in the current scan. */
    bool was_down;       /* node->info.is_down in the previous event loop iteration. */
};

/* How an instance depends on its owner. */
enum __attribute__((packed)) key_binding {
    KEY_MOVABLE,
    KEY_BOUND,          /* Host-bound, in a state that must change if the node is down. */
    KEY_BOUND_INACTIVE, /* Host-bound, and already critical, draining, held or lost. */
};

/* An etcd key below instances/ or settings/. */
struct key {
    struct map_node by_path;
    struct list link;        /* In a list of its owner or of the key_table. Unlinked if it is from the snapshot. */
    struct key_owner *owner; /* NULL if the key holds a re-registration block, a setting or an invalid value. */
    int64_t revision;        /* etcd revision of the last modification. */
    union {
        uint64_t until_ms; /* Below instances/: expiry of a re-registration block on the wall clock, otherwise 0. */
        uint64_t version;  /* Below settings/: the setting_version_floor of the registry's value. */
    };
    uint32_t generation; /* Resync generation in which the key was last seen. */
    bool is_inherited;   /* Owned under this node's name, but delivered before this process held the node key. */
    bool is_imported;    /* Another node wrote it as an imported instance, which has no renewals. */
    bool is_lost;        /* Missing from etcd, or below `version`, after etcd was replaced or restored. */
    bool was_critical;   /* In the snapshot that was loaded at startup. */
    bool is_recoverable; /* A valid setting, which this node writes again if etcd loses it. */
    enum key_binding binding;
    uint8_t position; /* Position within its transaction. Saved because a resync cannot recover it. */
    char path[];
};

struct key_table {
    struct map by_path;
    struct list unowned;  /* The keys below instances/ that have no owner. */
    struct list settings; /* The keys below settings/. */
    size_t n_settings;    /* Number of keys in `by_path` that are below settings/. */
    uint64_t n_lost;      /* Number of keys with is_lost set. */
    struct key_owner *self;
    struct list owners;
    struct map owners_by_name;
};

/* The path of a setting begins with a slash; see settings.h. */
static inline bool path_is_setting(const char *path)
{
    return path[0] == '/';
}

/* Writes the path of the setting, "/KIND/KEY", to `out`. */
void setting_path(const struct registry_setting *setting, char out[KEY_MAX]);
/* Parses the path "/KIND/KEY" into a setting without a value, which stands for its deletion. out->key points into
 * `path`. Returns false if no setting can have this path. */
bool setting_path_parse(const char *path, struct registry_setting *out);

void keys_init(struct cluster_store *s);
void keys_free(struct cluster_store *s);

struct key_owner *key_owner_find(const struct cluster_store *s, const char *name); /* NULL if there is none. */
struct key_owner *key_owner_find_or_add(struct cluster_store *s, const char *name);

/* Returns the tracked key at `path`, which is SERVICE/ID or the path of a setting, or NULL if there is none. */
struct key *key_find(const struct cluster_store *s, const char *path);
/* Returns the tracked key at `path`, after adding one without an owner or a revision if necessary. */
struct key *key_find_or_add(struct cluster_store *s, const char *path);
/* Records a write of the key. `owner` is NULL if the value is not an instance. Moves the key to its owner's list,
 * updates the nodes' instance counts, and notes the time if the write adopts the instance from a node without a
 * session. */
void key_put(struct cluster_store *s, struct key *k, struct key_owner *owner, uint64_t until_ms, int64_t revision);
void key_free(struct cluster_store *s, struct key *k); /* Removes and frees the key. Accepts NULL. */
bool key_path_is_valid(const char *path);              /* False if the registry cannot know a key with this path. */
/* Forgets the key's revision, so that a resync delivers it to the registry again. */
void key_invalidate(struct key *k);
/* Marks all keys as missing from a replaced or restored etcd, and forgets their revisions. */
void keys_mark_lost(struct cluster_store *s);

/* Classifies a stored instance. `spec` is NULL for any other value. */
enum key_binding key_binding_of(const struct cluster_store *s, const struct instance_spec *spec, struct verdict v);
/* Returns true if the key at `path` holds a host-bound instance, which no other node may own. Returns false if there is
 * no such key. */
bool key_is_bound(const struct cluster_store *s, const char *path);

#endif
