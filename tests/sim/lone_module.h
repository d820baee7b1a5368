/* Runs the node of lone_node.h inside the daemon's cluster module (cluster/io). The linker replaces the module's
 * sockets, files, threads and neighbouring modules with fakes, which trace what they are asked to do. */
#ifndef TESTS_SIM_LONE_MODULE_H
#define TESTS_SIM_LONE_MODULE_H

#include "cluster/io/module.h"
#include "tests/sim/lone_node.h"

/* The module's surroundings, which a test may change at any time. */
struct module_world {
    struct lifecycle lifecycle;
    bool is_disk_failing;
    bool is_disk_slow; /* A thread runs only when this ends, or when the module waits for it. */
    bool are_threads_failing;
    bool has_snapshot;       /* The file exists. It has the instance web/saved. */
    int64_t snapshot_age_ms; /* At the time when it is read. */
    uint64_t clock_lead_ms;  /* How far the real clock is ahead of the iteration's time. */
};
extern struct module_world module_world;

/* Starts the module with more lines for the configuration file, beginning in [etcd]. Sets n->cluster. */
int lone_module_start(struct lone_node *n, const char *config, struct err *e);
void lone_module_connect(void); /* Call it once the node has its core. */
void lone_module_stop(void);
void lone_module_free(void);

void lone_module_event(enum module_event event);
void lone_module_on_change(const struct registry_change *change);
void lone_module_on_setting(const struct setting_change *setting);
uint64_t lone_module_next_ms(void);
void lone_module_receive(const struct proxy_request *q);
void lone_module_reload(const char *config);
void lone_module_print_status(void);
void lone_module_print_metrics(void);

#endif
