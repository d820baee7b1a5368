/* Decides where a network probe connects, for every check type and after every redirect.
 *
 * Consul runs a check on the instance's host, so in a check with mode=consul, a loopback host means that host. */
#ifndef HEALTH_IO_TARGET_H
#define HEALTH_IO_TARGET_H

#include "base/buf.h"
#include "health/scheduler.h"

/* A cache of this node's interface addresses. Zero it before use, and release `addresses` with buf_fini. */
struct own_addresses {
    struct buf addresses; /* of struct in6_addr, with IPv4 mapped */
    uint64_t expiry_ms;
};

/* Hosts are names or IP addresses without brackets. */
struct probe_target {
    char host[CHECK_HOST_MAX];       /* the check's host, or else the instance's */
    char instance[ADDRESS_TEXT_MAX]; /* the instance's address; its host name only while that is unresolved */
    uint16_t port;
    bool is_instance;       /* The check names no host. */
    bool replaces_loopback; /* The check has mode=consul, and the instance is on another host. */
};

/* Returns 0, or ERR_IO if this node's addresses are needed but unavailable. */
int target_init(struct probe_target *t, const struct probe_job *job, struct own_addresses *own, uint64_t now_ms,
                struct err *e) MUST_CHECK;
/* Returns what to connect to for `host`, which is t->host or the host of a redirect: `host` or t->instance. */
const char *target_address(const struct probe_target *t, const char *host);
/* Returns whether connecting to `host` needs a name lookup. */
bool target_needs_lookup(const struct probe_target *t, const char *host);
/* Copies a probe's output to `out`, adds a note if the check's host was replaced, and returns `out`. */
char *target_output(const struct probe_target *t, const char *output, char out[CHECK_OUTPUT_MAX]);

#endif
