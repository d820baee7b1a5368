/* A wrapper between a node and the simulated etcd that confines injected allocation failures (tests/lib/c/heap.h) to
 * the node. Injection is suspended inside the simulated etcd and resumed while the node's callbacks run. Code that
 * calls the node directly must likewise resume injection for the duration of the call. */
#ifndef TESTS_UNIT_CLUSTER_ETCD_BORDER_H
#define TESTS_UNIT_CLUSTER_ETCD_BORDER_H

#include "etcd/etcd.h"

struct etcd_border {
    struct etcd etcd; /* The interface passed to the node. Must be the first member. */
    struct etcd *real;
};

void etcd_border_init(struct etcd_border *b, struct etcd *real);

#endif
