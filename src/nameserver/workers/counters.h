/* The UDP and TCP counters of one worker thread, which keeps them on separate cache lines. */
#ifndef NAMESERVER_WORKERS_COUNTERS_H
#define NAMESERVER_WORKERS_COUNTERS_H

#include "base/counter.h"

/* The table in metrics.c documents the members. */
struct io_counters {
    _Atomic uint64_t udp_received, udp_answered, udp_dropped, udp_refused, udp_send_errors;
    _Atomic uint64_t tcp_accepted, tcp_queries, tcp_closed_idle, tcp_evicted;
    _Atomic uint64_t tcp_limited, tcp_malformed, tcp_accept_errors;
    _Atomic uint64_t tcp_open; /* Gauge of currently open connections. */
};

#endif
