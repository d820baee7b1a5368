/* Decides where a network probe connects, for every check type and after every redirect.
 *
 * Consul runs a check on the instance's host, so in a check with mode=consul, a loopback host means that host. */
#ifndef HEALTH_IO_TARGET_H
#define HEALTH_IO_TARGET_H

#include "health/guard.h"
#include "health/scheduler.h"

/* Hosts are names or IP addresses without brackets. */
struct probe_target {
    char host[CHECK_HOST_MAX];       /* the check's host, or else the instance's */
    char instance[ADDRESS_TEXT_MAX]; /* the instance's address; its host name only while that is unresolved */
    const struct guard *guard;
    enum probe_reach reach;
    uint64_t client; /* hash of the author's token, or of the service for an administrator */
    uint16_t port;
    bool is_instance;       /* The check names no host. */
    bool replaces_loopback; /* The check has mode=consul, and the instance is on another host. */
};

/* Derives the host and port of a probe from its check and instance, and which addresses it may connect to. */
void target_init(struct probe_target *t, const struct probe_job *job, const struct guard *guard);
/* Applies guard_denial to a numeric address. Returns NULL for a host name. */
const char *target_denial(const struct probe_target *t, const char *address, uint16_t port);
/* Applies guard_denial to a socket address. This is a dial_filter_fn whose argument is the probe_target. */
const char *target_filter(const void *target, const struct sockaddr *to);
/* Limits the reach to that of a client at `address`, which has chosen the next destination with a redirect. */
void target_redirected(struct probe_target *t, const char *address);
/* Returns what to connect to for `host`, which is t->host or the host of a redirect: `host` or t->instance. */
const char *target_address(const struct probe_target *t, const char *host);
/* Returns whether connecting to `host` needs a name lookup. */
bool target_needs_lookup(const struct probe_target *t, const char *host);
/* Returns how often a probe tests whether its TCP connection is established, or 0 for never. A probe with a connect
 * timeout fails at the first test. Another adaptive probe that is late, usually because a SYN was lost, gets its whole
 * timeout again once it has connected, so that the delay does not add to a pause of the target. */
double target_connect_period_s(const struct probe_job *job);
#define TARGET_TIMEOUT_MAX 64
/* Writes the output of a probe that timed out, and returns `out`. A TCP probe reports a shorter connect timeout in
 * the same words, because it continues a full timeout, and each change of the output wakes up blocking queries. */
char *target_timeout_text(uint32_t timeout_ms, char out[TARGET_TIMEOUT_MAX]);
/* Copies a probe's output to `out`, adds a note if the check's host was replaced, and returns `out`. */
char *target_output(const struct probe_target *t, const char *output, char out[CHECK_OUTPUT_MAX]);

#endif
