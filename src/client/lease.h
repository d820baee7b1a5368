/* The state machine of one instance that a client keeps registered: which requests bring the server to the client's
 * goal, and what each reply means. It performs no I/O; lease_client.h sends the requests.
 *
 *     goal             requests, in order
 *     LEASE_SERVED     REPORT of failures, REGISTER or RENEW, REPORT
 *     LEASE_DRAINED    DRAIN, RENEW, REPORT
 *     LEASE_REMOVED    DEREGISTER
 *
 * The requests name a HOLDER, so they do not affect a successor with the same ID. The server ends a holder's drain at
 * the next REGISTER, so a drained instance is never registered again. See "The lease client" in
 * docs/design/registry.md. */
#ifndef CLIENT_LEASE_H
#define CLIENT_LEASE_H

#include "base/list.h"
#include "client/reply.h"
#include "model/spec/spec.h"

#define LEASE_PLAN_MAX 5
#define LEASE_OUTAGE   "UNAVAILABLE OUTAGE " /* begins a refusal if no other node would do better */

enum lease_goal {
    LEASE_IDLE, /* Nothing is sent for now. */
    LEASE_KEPT, /* A predecessor's registration is renewed as it is. */
    LEASE_SERVED,
    LEASE_DRAINED,
    LEASE_REMOVED,
    LEASE_CRASHED, /* removed with an alert */
};

enum lease_request {
    SEND_REGISTER,
    SEND_RENEW,
    SEND_FAILURES, /* a REPORT for each check that is critical */
    SEND_REPORTS,  /* a REPORT for each check that has a result */
    SEND_DRAIN,
    SEND_DEREGISTER,
    SEND_DEREGISTER_CRASHED,
};

/* What a reply means to the client. */
enum lease_outcome {
    OUTCOME_IGNORED,    /* an error that the next plan or an earlier outcome deals with */
    OUTCOME_DONE,       /* any success but the next three */
    OUTCOME_REGISTERED, /* not just repeated; the reply has the ID, the lease in seconds and the revision */
    OUTCOME_DRAINED,    /* the reply has the seconds until it is safe to stop */
    OUTCOME_REMOVED,
    OUTCOME_REFUSED,     /* an error that concerns this instance */
    OUTCOME_UNAVAILABLE, /* the server cannot handle the request for now */
    OUTCOME_NOAUTH,
    OUTCOME_MALFORMED,
};

struct port_check;

/* Start with zeros. */
struct lease {
    struct list link;             /* in lease_client.leases */
    char id[INSTANCE_ID_MAX + 1]; /* If it is empty, the reply to REGISTER supplies it. */

    /* The client sets these. */
    const char *service; /* borrowed */
    char holder[HOLDER_MAX + 1];
    enum lease_goal goal;
    uint32_t renew_timeout_s;           /* the RENEW_TIMEOUT of its REGISTER, or 0 */
    bool has_new_spec, has_new_reports; /* cleared when they are sent */
    struct port_check *port;            /* borrowed; NULL unless the instance is judged by its port */

    /* What is known of the server. A client that has listed its predecessor's instances sets the first three. */
    bool may_be_on_server;
    bool names_holder;            /* It is registered with `holder`, which a predecessor's instance may lack. */
    bool is_registered;           /* The server has accepted the spec on this connection. */
    bool is_superseded;           /* Another client has registered the ID. */
    bool was_in_outage;           /* Another node may have adopted it, so REGISTER must follow the next RENEW. */
    bool has_failed;              /* A request of the latest plan that had any has failed. */
    uint64_t lease_s;             /* 0 for a permanent instance */
    enum lease_goal planned_goal; /* that of the latest plan that had requests */
};

struct lease_plan {
    size_t n;
    enum lease_request requests[LEASE_PLAN_MAX];
};

/* Returns the requests to send now, and assumes that the caller sends them. Without `is_renewal`, that is only what has
 * changed; a request that has failed waits for the next renewal. */
struct lease_plan lease_plan(struct lease *l, bool is_renewal);
/* Applies the reply to a planned request. Pass the replies in order. */
enum lease_outcome lease_on_reply(struct lease *l, enum lease_request request, const struct reply *reply);
/* Returns the longest time between renewals of a registered instance. A third of the lease lets two renewals be lost,
 * and a quarter of a RENEW_TIMEOUT leaves time for a failover. */
uint64_t lease_interval_ms(const struct lease *l);

#endif
