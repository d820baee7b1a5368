/* The store of a standalone server: an SQLite file written by a dedicated thread. Acknowledged writes survive kill -9
 * and power loss. Lease renewals are never written. */
#ifndef CONTROL_STORE_IO_SQLITE_H
#define CONTROL_STORE_IO_SQLITE_H

#include "model/registry/store.h"

extern const struct store_vtable store_sqlite;

#endif
