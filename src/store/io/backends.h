/* The stores there are. */
#ifndef STORE_IO_BACKENDS_H
#define STORE_IO_BACKENDS_H

#include "registry/store.h"

/* By its name in `[store] type`; NULL if there is none. */
const struct store_vtable *store_find(const char *name);
/* Each store there is: index 0 and on, NULL after the last. */
const struct store_vtable *store_at(size_t index);

#endif
