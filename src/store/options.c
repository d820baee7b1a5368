#include "store/options.h"

#include <string.h>

#include "config/option.h"

#define AT(field) .offset = offsetof(struct config_store, field)

static const char *const store_words[] = {"memory", "sqlite", "etcd", NULL};

static const struct option options[] = {
    {"store", "type", &option_word, AT(type), .value = "sqlite", .dev_value = "memory", .words = store_words,
     .is_fixed = true,
     .help = "What keeps the registrations. sqlite: a file; what was acknowledged survives a crash and a power cut. "
             "memory: nothing is kept past the end of the process. etcd: a cluster's common registry; see [etcd]."},
    {"store", "path", &option_path, AT(path), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .sample = "/var/lib/rollcall/registry.db",
     .help = "The file of an sqlite store, on a local disk; FILE.lock, FILE-wal and FILE-shm lie beside it. Without it "
             "registry.db in state_dir. The folder is made if only that one is missing. Other stores have no file."},
};

const struct config_section store_section = {"store", OPTIONS(options), .size = sizeof(struct config_store),
                                             .help = "Where registrations are kept."};

bool config_is_cluster(const struct config *c)
{
    return strcmp(store_config(c)->type, "etcd") == 0;
}
