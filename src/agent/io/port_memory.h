/* Remembers across a reboot which ports have had a listener (client/port_check.h). Each such instance has a file in the
 * subdirectory "open-ports" of the state directory, which holds a hash of its definition and the listener's protocol.
 *
 * `state_path` may be NULL, and nothing is remembered then. `key` is the instance's manifest_key. */
#ifndef AGENT_IO_PORT_MEMORY_H
#define AGENT_IO_PORT_MEMORY_H

#include "client/port_check.h"

/* Logs a failure. */
void port_memory_save(const char *state_path, uint64_t key, const struct instance_spec *d, enum port_listener listener);
/* Returns what was saved for this very definition. Forgets what was saved for another. */
enum port_listener port_memory_load(const char *state_path, uint64_t key, const struct instance_spec *d);
void port_memory_forget(const char *state_path, uint64_t key);

#endif
