/* Declares the interface through which a cluster node forwards requests, such as renewals, to the node that owns the
 * instance's lease. cluster/io/peers.h implements it with persistent protocol connections, and the simulation with
 * messages on virtual time. */
#ifndef API_RESP_PEER_H
#define API_RESP_PEER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "model/registry/actor.h"
#include "model/registry/check.h"

#define PEER_TOKEN_MAX 33 /* 32 hexadecimal digits and a NUL */

/* The `lease_ms` in the reply to a PEER_PING from a stale node whose duties have been taken over. Like a lease, it is
 * sent in seconds. */
#define PEER_RELIEVED_MS 1000

/* The last argument of a health message is the evidence after this prefix, or else "error". */
#define PEER_EVIDENCE_PREFIX "evidence="

/* A node's identity and address, as stored under its key in etcd. */
struct peer_address {
    const char *node;    /* node name */
    const char *address; /* such as "10.0.0.5:5380" or "[2001:db8::5]:5380" */
    /* The token of the peer's process. Presenting it proves read access to etcd and so authenticates this node. The
     * peer authenticates itself by replying with this node's token. */
    const char *token;
};

/* All kinds except PEER_LEASE are health messages, which the receiver acknowledges at once (cluster/cluster.h). */
enum peer_kind {
    PEER_LEASE,    /* RENEW or REPORT */
    PEER_PROBE,    /* requests one probe of the check with the fingerprint `value`, or with 0 of the port */
    PEER_TAKEOVER, /* the same, and the receiver takes over the instance if the probe succeeds */
    PEER_VERDICT,  /* the `status` of that probe, or CHECK_NONE if it did not run; echoes `serial` and `value` */
    PEER_STATE,    /* the owner's `status` of an instance at revision `value` */
    PEER_PING,     /* `value` is the sender's own wall clock in ms, or 0; a `status` says if it serves clients */
    PEER_FAILED,   /* the node `id` has not replied to the sender's ping; `value` is 1 if its host is silent */
    /* Reading etcd through a peer (cluster/store/feed.h). Bytes in `id` are in hexadecimal. */
    PEER_FIND_FEEDER, /* requests an empty response from a node that can use etcd */
    PEER_WATCH,       /* requests the events from the etcd revision `value` on */
    PEER_RANGE,       /* requests the keys from `id` on, at the etcd revision `value` (0 for the latest) */
    PEER_FEED,        /* the part `id` of the response to the request `serial`, at the offset `value` */
    PEER_HEARD,       /* the sender has received a renewal of the instance while etcd accepts no writes */
    PEER_SUSPICION,   /* tells the owner to apply an EVENT_SUSPICION; `value` is 1 to raise it, or 0 to clear it */
    PEER_STALE,       /* the node `id` is stale; a PEER_PING says the same of its sender */
    PEER_KINDS
};

struct proxy_request {
    const char *service, *id;
    enum peer_kind kind;
    struct check_report report; /* PEER_LEASE: a REPORT, or a RENEW if the status is CHECK_NONE */
    uint8_t status;             /* the enum check_status of a health message */
    const char *from;           /* the node that sends a health message */
    union {
        uint64_t serial;      /* identifies the confirmation that a probe or a verdict belongs to */
        uint64_t finding;     /* PEER_STATE: a finding_rule.number, or 0 if the status says all */
        uint64_t has_backlog; /* PEER_PING: 1 if the sender is behind with its clients */
    };
    struct stored_evidence evidence; /* PEER_STATE: may be absent */
    uint64_t value;                  /* see enum peer_kind */
    const struct actor *actor;       /* the client that sent the request, or NULL */
};

/* Completion callback. `code` is 0, ERR_MOVED (the peer does not own the lease), ERR_UNAVAILABLE (the peer is
 * unreachable or unavailable), or the peer's ERR_NOLEASE or ERR_BADARG with its message in `text`. A PEER_PING fails
 * with ERR_IO if the peer's host neither accepts nor refuses the connection. One to this node's own name fails with
 * ERR_NOAUTH if a server accepts the connection but cannot be identified, usually because of other TLS settings. */
typedef void peer_done_fn(void *arg, int code, uint32_t lease_ms, const char *text);

/* Returns true if the `code` of a peer_done_fn shows that the peer is available, even if it rejected the request. */
static inline bool peer_has_replied(int code)
{
    return code != ERR_UNAVAILABLE && code != ERR_IO;
}

struct peers; /* every implementation's struct begins with the vtable pointer */

struct peers_vtable {
    /* Sends a request, copying the arguments. Calls `done` exactly once, asynchronously, within timeout_ms. */
    void (*request)(struct peers *p, const struct peer_address *to, const struct proxy_request *q, uint32_t timeout_ms,
                    peer_done_fn *done, void *arg);
};

struct peers {
    const struct peers_vtable *vtable;
};

#endif
