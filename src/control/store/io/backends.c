/* The table of store backends that `[store] type` selects from. To add a backend, add an entry. */
#include "control/store/io/backends.h"

#include <string.h>

#include "base/array.h"
#include "control/store/io/sqlite.h"

static const struct store_vtable *const stores[] = {&store_memory, &store_sqlite};

#define N_STORES ARRAY_LEN(stores)

const struct store_vtable *store_at(size_t index)
{
    if (index >= N_STORES)
        return NULL;
    return stores[index];
}

const struct store_vtable *store_find(const char *name)
{
    for (size_t i = 0; i < N_STORES; i++)
        if (strcmp(stores[i]->name, name) == 0)
            return stores[i];
    return NULL;
}
