/* A setting is a value that an operator stores in the registry, identified by a kind and a key. Like a registration,
 * it is acknowledged only after its commit, has a revision and an actor, and is the same at all nodes of a cluster.
 * Unlike one, it has no owner and no lease, and lasts until it is deleted.
 *
 * The stores treat the value as opaque bytes. The code of each kind defines its keys and values.
 *
 * The key-value state of model/registry/kv.h is different: nothing waits for its writes, and they have no order. */
#ifndef MODEL_REGISTRY_SETTING_SETTING_H
#define MODEL_REGISTRY_SETTING_SETTING_H

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"

#define SETTING_KEY_MAX   300
#define SETTING_VALUE_MAX 65536
#define OPAQUE_VALUE_MAX  511 /* for the kinds that the registry does not decode */

enum setting_kind {
    SETTING_OVERRIDE,  /* See model/registry/override/override.h. */
    SETTING_CONFIG,    /* See model/registry/setting/shared_config.h. */
    SETTING_TOKEN,     /* See model/registry/token/token.h. */
    SETTING_DISMISSAL, /* Opaque to the registry; see control/notify/dismissal.c. */
    SETTING_SILENCE,   /* Likewise; see control/notify/silence.c. */
    N_SETTING_KINDS,
};

struct registry_setting {
    enum setting_kind kind;
    const char *key;   /* 1 to SETTING_KEY_MAX printable ASCII characters without spaces. Compared exactly. */
    const char *value; /* `len` bytes, not NUL-terminated. NULL stands for the deletion of the setting. */
    size_t len;
};

const char *setting_kind_name(enum setting_kind kind); /* Returns the name that the stores use, such as "override". */
/* Finds the kind whose name is the `len` bytes at `name`. Returns false if there is none. */
bool setting_kind_parse(const char *name, size_t len, enum setting_kind *out);

/* Copies a setting with its key and value into one allocation, which the caller releases with free(). */
struct registry_setting *setting_copy(const struct registry_setting *s);

#endif
