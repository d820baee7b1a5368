/* The store of a standalone server: an SQLite file written by a dedicated thread. Acknowledged writes survive kill -9
 * and power loss. Lease renewals are never written. */
#ifndef STORE_IO_SQLITE_H
#define STORE_IO_SQLITE_H

#include "registry/store.h"

extern const struct store_vtable store_sqlite;

#endif
