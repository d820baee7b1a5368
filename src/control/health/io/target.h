/* Decides where a network probe connects, for every check type and after every redirect.
 *
 * Consul runs a check on the instance's host, so in a check with mode=consul, a loopback host means that host.
 *
 * A loopback host is replaced at probe time and not at registration, because in a cluster another node may take over
 * the check. */
#ifndef CONTROL_HEALTH_IO_TARGET_H
#define CONTROL_HEALTH_IO_TARGET_H

#include "control/health/guard.h"
#include "control/health/scheduler.h"

/* Hosts are names or IP addresses without brackets. */
struct probe_target {
    char host[CHECK_HOST_MAX];       /* the check's host, or else the instance's */
    char instance[ADDRESS_TEXT_MAX]; /* the instance's address; its host name only while that is unresolved */
    struct own_names names;
    const struct guard *guard;
    enum probe_reach reach;
    uint64_t client; /* hash of the author's token, or of the service for an administrator */
    uint16_t port;
    bool has_large_token;   /* see struct probe_job */
    bool is_instance;       /* The check names no host, the instance's host name, or one of its DNS names. */
    bool replaces_loopback; /* The check has mode=consul, and the instance is on another host. */
    bool misses_instance;   /* Without that mode, such a check tests this host instead. */
};

/* Derives the host and port of a probe from its check and instance, and which addresses it may connect to. */
void target_init(struct probe_target *t, const struct probe_job *job, const struct guard *guard);
/* Returns why the probe must not connect to this numeric address and port, or NULL if it may. A host name yields
 * NULL. */
const char *target_denial(const struct probe_target *t, const char *address, uint16_t port);
/* Returns why the probe must not connect to a socket address, or NULL if it may. This is a dial_filter_fn whose
 * argument is the probe_target. */
const char *target_filter(const void *target, const struct sockaddr *to);
/* Restricts what the probe may connect to after the server at `address`, which may be NULL, has redirected it. The
 * probe can no longer reach rollcall or etcd, and keeps any access to loopback only if that server is on this host. */
void target_redirected(struct probe_target *t, const char *address);
/* Returns what to connect to for `host`, which is t->host or the host of a redirect. That is the instance's address if
 * `host` stands for the instance: as the default host of the check, as its host name, as one of its DNS names
 * (control/health/own_names.h), or as a loopback host in Consul's mode. Otherwise it is `host` itself. */
const char *target_address(const struct probe_target *t, const char *host);
/* Returns whether connecting to `host` needs a name lookup. */
bool target_needs_lookup(const struct probe_target *t, const char *host);
/* Returns whether the target is an address of this host that other hosts can reach, perhaps through a redirect. */
bool target_is_own_external(const struct probe_target *t);
/* If the check's host was replaced, or is not the instance's, adds a note to the result's summary, which then
 * points to `buffer`. */
void target_annotate(const struct probe_target *t, struct probe_result *result, char buffer[CHECK_OUTPUT_MAX]);

#endif
