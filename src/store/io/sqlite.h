/* The store of one machine: an SQLite file, written by a thread of its own. What was acknowledged survives kill -9 and
 * a power cut. Renewals never come here. */
#ifndef STORE_IO_SQLITE_H
#define STORE_IO_SQLITE_H

#include "registry/store.h"

extern const struct store_vtable store_sqlite;

#endif
