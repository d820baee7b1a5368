/* Holds the settings that operators store in the registry, such as overrides and access tokens, by kind and key and in
 * order of creation. */
#ifndef MODEL_REGISTRY_SETTING_TABLE_H
#define MODEL_REGISTRY_SETTING_TABLE_H

#include "base/list.h"
#include "base/map.h"
#include "model/registry/setting/value.h"

/* A key that has a setting, or a write that may create one. */
struct setting_entry {
    struct map_node node; /* In setting_table.by_key. */
    enum setting_kind kind;
    uint64_t order;                  /* Sequence number of the entry's creation, from 1. */
    struct registry_setting *stored; /* Owned. NULL while the key has no committed value. */
    union setting_value value;       /* `stored`, decoded. */
    struct list writes;              /* Each struct setting_write, oldest first. Only the first can be in flight. */
    uint32_t n_writes;
    struct token_secret *secrets; /* Owned. A token's items of setting_table.secrets. */

    /* The next two members are used only in a cluster. */
    uint64_t revision; /* The store's revision of `stored`, which the next write compares; 0 without a value. */
    bool is_in_doubt;  /* A write with an unknown outcome could still replace `stored`. */
    char key[];
};

struct setting_table {
    uint64_t seed; /* For hashing, because clients choose the keys. */
    struct map by_key;
    struct setting_entry **ordered; /* Owned array of by_key.len entries, sorted by `order`. */
    size_t cap;
    uint64_t last_order;
    uint32_t n_entries[N_SETTING_KINDS];
    struct map secrets;   /* The present and earlier secrets of all tokens; see token_index. */
    struct map in_flight; /* Each struct setting_write that the store has, by ticket. */
    /* The deletion of this step, and the value that it has replaced. The effect points to them until the next step. */
    struct registry_setting *dead, *replaced;
};

/* Frees all entries, which must have no writes. Accepts a table that is zeroed. */
void setting_table_fini(struct setting_table *t);

/* Finds an entry, with or without a value. Returns NULL if absent. */
struct setting_entry *setting_entry_find(const struct setting_table *t, enum setting_kind kind, const char *key);
/* Like setting_entry_find, but adds a missing entry. */
struct setting_entry *setting_entry_find_or_add(struct setting_table *t, enum setting_kind kind, const char *key);
/* Frees an entry that has neither a value nor a write. */
void setting_entry_discard_if_unused(struct setting_table *t, struct setting_entry *e);
/* Returns the first entry of this kind that has a value and whose `order` is above *cursor, and moves the cursor to it.
 * Returns NULL at the end. N_SETTING_KINDS stands for any kind. */
const struct setting_entry *setting_entry_next(const struct setting_table *t, enum setting_kind kind, uint64_t *cursor);

#endif
