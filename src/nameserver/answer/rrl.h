/* Response rate limiting (RRL). An attacker can spoof the source address of UDP queries to direct responses at a
 * victim, so each network gets a limited number of responses per second unless its clients are verified.
 *
 * A network is an IPv4 /24 or an IPv6 /56, since an attacker who can spoof one of its addresses can spoof them all.
 * Each worker has its own fixed-size limiter. A table shared by all workers lists the limited networks for logging. */
#ifndef NAMESERVER_ANSWER_RRL_H
#define NAMESERVER_ANSWER_RRL_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define RRL_NETWORKS_MAX 16 /* Maximum number of rate-limited networks tracked for logging. */
#define RRL_TEXT_MAX     32 /* Buffer size for a string such as "2001:db8:ffff:ff00::/56". */

/* The networks that are being rate limited. Initialise to zero. Workers update each entry about once a second. */
struct rrl_networks {
    struct {
        _Atomic uint64_t network; /* The encoded network prefix, or 0 for a free entry. */
        _Atomic uint64_t last_ms; /* When a response to this network was last limited. */
        bool is_reported;         /* The start of limiting was reported. Private to rrl_report. */
    } entries[RRL_NETWORKS_MAX];
};

/* Calls `report` for networks that are newly limited, or have not been limited for a minute. One thread only. */
void rrl_report(struct rrl_networks *l, uint64_t now_ms, void (*report)(uint64_t network, bool is_limited));
/* Formats an encoded network in CIDR notation. Returns `out`. */
char *rrl_network_text(uint64_t network, char out[RRL_TEXT_MAX]);

struct rrl;

/* Creates a limiter. The hash `key` must be unpredictable; `limited` is borrowed. */
struct rrl *rrl_new(uint64_t key, struct rrl_networks *limited);
void rrl_free(struct rrl *l); /* Accepts NULL. */
/* Sets the responses allowed per second and network, which is also the burst size. `rate` must not be 0. */
void rrl_set_rate(struct rrl *l, uint32_t rate);
/* Charges one response to the network of an address (4 or 16 bytes). If the network is over the limit, returns false
 * instead and records it for rrl_report. */
bool rrl_permits(struct rrl *l, const uint8_t *address, size_t len, uint64_t now_ms);

#endif
