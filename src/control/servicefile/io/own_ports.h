/* Checks that the instances that service files define on the server's own host listen on their ports. It stands between
 * the files and the registry, where it adds the port check (control/health/io/port_check.h) to their definitions, and
 * reports the results as an agent would. If the server listens only on loopback, it also moves an instance without a
 * stated address there while its program does too. A thread probes the ports, because that can block.
 *
 *     static_set_step ──► own_ports_add, own_ports_remove ──► own_ports.registry_sink
 *
 * Use it only on the control thread. Add, adopt and remove only after own_ports_collect has returned true. */
#ifndef CONTROL_SERVICEFILE_IO_OWN_PORTS_H
#define CONTROL_SERVICEFILE_IO_OWN_PORTS_H

#include <pthread.h>
#include <stdatomic.h>

#include "control/health/io/port_check.h"
#include "control/servicefile/io/module.h"

/* The caller sets the first three members, and zeroes the rest. Without deps->network, nothing is watched. */
struct own_ports {
    const struct servicefile_module_deps *deps;
    struct static_sink registry_sink;
    const char *state_path; /* See struct port_check. */

    struct map watched;
    struct port_scan scan;     /* for the definitions that are added before the next round */
    uint64_t due_ms, round_ms; /* the start of the next round, and of the latest, on the monotonic clock */
    pthread_t thread;          /* While has_thread is set, it owns the entries of `watched`. */
    bool has_thread;
    atomic_bool is_thread_done;
};

/* These three take a struct own_ports, and are callbacks of a static_sink. */
int own_ports_add(void *self, const struct service_file_item *item, const char *file, struct err *e);
void own_ports_remove(void *self, const char *service, const char *id);
/* Like own_ports_add, for an instance that has been added before. It acts only if the host has gained its address. */
int own_ports_adopt(void *self, const struct service_file_item *item, const char *file, struct err *e);

void own_ports_probe(struct own_ports *o); /* Starts a round of probes, if one is due. */
/* Reports the results of a round that has ended. Returns false while one is running. */
bool own_ports_collect(struct own_ports *o);
uint64_t own_ports_next_ms(const struct own_ports *o); /* UINT64_MAX for never */
void own_ports_fini(struct own_ports *o);

#endif
