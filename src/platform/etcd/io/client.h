/* Implements platform/etcd/etcd.h over gRPC for etcd 3.4 and later.
 *
 * The client uses one member at a time for calls and watches. It fails over to another member when the connection
 * closes or times out, or when all requests that need the etcd leader have failed for a few seconds. In-flight calls
 * are then handled as follows:
 *
 *     any call that was certainly not processed    retried on another member
 *     reads and lease calls                        retried on another member
 *     transactions and compactions                 fail with ERR_UNAVAILABLE (outcome unknown)
 *     watches                                      end with ERR_UNAVAILABLE
 *
 * A call waits for a member and an authentication token until its timeout. Failed members are retried with jittered
 * exponential backoff of up to a few seconds. */
#ifndef PLATFORM_ETCD_IO_CLIENT_H
#define PLATFORM_ETCD_IO_CLIENT_H

#include <ev.h>

#include "platform/etcd/etcd.h"
#include "platform/net/tls.h"

#define ETCD_PORT 2379

struct etcd_client_options { /* The client borrows `loop` and copies everything else. */
    struct ev_loop *loop;
    const char *const *endpoints; /* "10.0.0.1:2379", "etcd-1", "[2001:db8::1]" */
    size_t n_endpoints;
    const struct tls_files *tls; /* NULL disables TLS. */
    const char *server_name;     /* Name expected in server certificates; NULL uses the endpoint's host. */
    const char *user, *password; /* If NULL, etcd identifies the user by the client certificate's CN, if any. */
    uint64_t seed;               /* Per-process random seed for the choice of the first member and for jitter. */
};

/* Creates a client, which connects on the first call. Returns 0, ERR_BADARG (invalid option) or an error of tls_new. */
int etcd_client_new(const struct etcd_client_options *o, struct etcd **out, struct err *e) MUST_CHECK;
/* Frees the client and drops pending calls and watches without callbacks. Do not call from a callback. Accepts NULL. */
void etcd_client_free(struct etcd *e);

/* Receives the expiry of a certificate on the wall clock, or 0 if there is none or it is not known yet. `file`
 * is NULL for that of a member. */
typedef void etcd_certificate_fn(void *arg, const char *name, const char *file, uint64_t expiry_us);
/* Reloads changed TLS files, and reports the CA, the client's certificate, and that of each member as last seen. Then
 * connects to each member, and reports it again from the event loop. Does nothing without TLS. */
void etcd_client_check_certificates(struct etcd *e, etcd_certificate_fn *report, void *arg);

#endif
