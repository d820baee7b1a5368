/* A wrapper between a node and the simulated etcd that confines injected allocation failures (tests/lib/c/heap.h) to
 * the node. Injection is suspended inside the simulated etcd and resumed while the node's callbacks run. Code that
 * calls the node directly must likewise resume injection for the duration of the call. */
#ifndef TESTS_UNIT_CLUSTER_ETCD_SHIM_H
#define TESTS_UNIT_CLUSTER_ETCD_SHIM_H

#include "platform/etcd/etcd.h"

struct etcd_shim {
    struct etcd etcd; /* The interface passed to the node. Must be the first member. */
    struct etcd *real;
};

void etcd_shim_init(struct etcd_shim *b, struct etcd *real);

#endif
