/* A stub upstream that resolves every name. It runs in the load generator's loop, so it takes no CPU time from the
 * server under test and needs no core of its own. Each A query gets one address with a TTL of one hour. */
#ifndef TESTS_BENCH_UPSTREAM_H
#define TESTS_BENCH_UPSTREAM_H

#include <stdint.h>

struct upstream {
    int fd; /* UDP socket, or 0 if not open. */
};

/* Opens the socket and returns its port on 127.0.0.1. */
uint16_t upstream_open(struct upstream *u);
/* Responds to pending queries without blocking. */
void upstream_serve(const struct upstream *u);

#endif
