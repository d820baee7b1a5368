/* Stands between a node and an etcd model, so that only the node can run out of memory: heap failures
 * (tests/lib/c/heap.h) are suspended except while the node's callbacks run. Whoever calls the node does the same around
 * its calls. */
#ifndef TESTS_UNIT_CLUSTER_ETCD_BORDER_H
#define TESTS_UNIT_CLUSTER_ETCD_BORDER_H

#include "etcd/etcd.h"

struct etcd_border {
    struct etcd etcd; /* first: the node is given this */
    struct etcd *real;
};

void etcd_border_init(struct etcd_border *b, struct etcd *real);

#endif
