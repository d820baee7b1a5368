/* The available store backends. */
#ifndef CONTROL_STORE_IO_BACKENDS_H
#define CONTROL_STORE_IO_BACKENDS_H

#include "model/registry/store.h"

/* Returns the backend with this `[store] type` name, or NULL. */
const struct store_vtable *store_find(const char *name);
/* Enumerates the backends, starting at index 0. Returns NULL after the last one. */
const struct store_vtable *store_at(size_t index);

#endif
