/* The output of a transcript in tests/sim/cluster_node: one line per event, with the time in seconds and a topic. Each
 * topic is shown, counted or hidden, so that a transcript contains only what it is about. */
#ifndef TESTS_SIM_TRACE_H
#define TESTS_SIM_TRACE_H

#include "base/buf.h"

enum topic {
    TOPIC_GRANT, /* The calls to etcd come first. */
    TOPIC_KEEPALIVE,
    TOPIC_REVOKE,
    TOPIC_TXN,
    TOPIC_READ, /* A freshness read. */
    TOPIC_RANGE,
    TOPIC_MEMBER,
    TOPIC_COMPACT,
    TOPIC_WATCH,
    TOPIC_LOG,
    TOPIC_UPDATE, /* From the store to the registry. */
    TOPIC_KV,
    TOPIC_PING,
    TOPIC_PROXY,  /* A renewal or report for the owner. */
    TOPIC_SEND,   /* Any other message to a peer. */
    TOPIC_PROBE,  /* A probe on behalf of a peer. */
    TOPIC_CHANGE, /* In the registry. */
    TOPIC_NODES,  /* A change of the public node list. */
    TOPIC_DAEMON, /* A call from the cluster module to the daemon or to DNS. */
    TOPIC_ALERT,
    TOPIC_DISK,
    TOPIC_RESULT, /* The answer to a command. Always shown. */
    N_TOPICS
};
#define N_CALL_TOPICS TOPIC_WATCH

enum trace_level { TRACE_HIDDEN, TRACE_COUNTED, TRACE_SHOWN };

struct trace {
    uint64_t now_ms; /* The virtual time. */
    enum trace_level levels[N_TOPICS];
    unsigned counts[N_TOPICS];
    struct buf out;
};

enum topic topic_parse(const char *name); /* Exits if the name is unknown. */
/* Reports an event. */
void trace(struct trace *t, enum topic topic, const char *format, ...) PRINTF_LIKE(3, 4);
void trace_counts(struct trace *t); /* Prints and resets the counts. */

#endif
