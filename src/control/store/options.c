#include "control/store/options.h"

#include "platform/config/option.h"

#define AT(field) .offset = offsetof(struct config_store, field)

static const char *const store_words[] = {"memory", "sqlite", "etcd", NULL};

static const struct option options[] = {
    {"store", "type", &option_choice, AT(type), .value = "sqlite", .dev_value = "memory", .words = store_words,
     .is_fixed = true,
     .help = "Storage backend for registrations. With sqlite, they are stored in a local file, and acknowledged "
             "changes survive a crash or power failure. With memory, they are lost when the server exits. With etcd, "
             "they are shared by the nodes of a cluster; see [etcd]."},
    {"store", "path", &option_path, AT(path), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .help = "Path of the SQLite database, which must be on a local disk. If empty, registry.db in [server] state_dir "
             "is used. The server also creates PATH.lock, PATH-wal and PATH-shm, and creates the directory if its "
             "parent exists. Applies only to type = sqlite."},
};

const struct config_section store_section = {"store", OPTIONS(options), .size = sizeof(struct config_store),
                                             .help = "Storage of the registered instances."};

bool config_is_cluster(const struct config *c)
{
    return store_config(c)->type == STORE_TYPE_ETCD;
}
