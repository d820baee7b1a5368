/* Keeps the last valid contents of each service file on disk, for a server or an agent that finds the file invalid when
 * it starts. A copy is either up to date or absent. */
#ifndef CONTROL_SERVICEFILE_IO_COPIES_H
#define CONTROL_SERVICEFILE_IO_COPIES_H

#include "control/servicefile/io/watch.h"

struct service_copies {
    char *path; /* of their directory; if NULL, no copies are kept */
};

/* `state_path` is a private directory of this process, or NULL. */
void service_copies_init(struct service_copies *c, const char *state_path);
void service_copies_fini(struct service_copies *c);

/* Saves a valid file, and logs a failure. */
void service_copies_save(const struct service_copies *c, const struct services_file *f);
void service_copies_remove(const struct service_copies *c, const char *name);
/* Calls `each` for the copy with this name, or for every copy if `name` is NULL. */
void service_copies_read(const struct service_copies *c, const char *name, services_file_fn *each, void *arg);

#endif
