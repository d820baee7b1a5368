/* The client of etcd as the configuration has it, for the cluster, and for what is imported and exported. */
#ifndef ETCD_IO_OPEN_H
#define ETCD_IO_OPEN_H

#include <ev.h>

#include "daemon/inputs.h"
#include "etcd/etcd.h"

/* ERR_NOMEM, ERR_BADARG, ERR_IO (a certificate). etcd_client_free frees it. */
int etcd_open(struct ev_loop *loop, const struct inputs *in, uint64_t seed, struct etcd **out,
              struct err *e) MUST_CHECK;

#endif
