/* The client of real etcd members (etcd/etcd.h is what it does): version 3.4 and later, native gRPC.
 *
 * One member at a time is used for calls and watches. It is left for another one when its connection ends, when it is
 * silent, and when for some seconds it could answer nothing that needs the cluster's leader. What that means for a call
 * on its way:
 *
 *     not processed for certain         made again elsewhere, whatever it is
 *     reads, leases                     made again elsewhere
 *     transactions, compactions         ERR_UNAVAILABLE: nobody knows
 *     watches                           `ended` with ERR_UNAVAILABLE
 *
 * Calls wait for a member, and for a token, as long as their time allows. Members that failed are tried again after a
 * pause that grows up to some seconds, and differs from process to process. */
#ifndef ETCD_IO_CLIENT_H
#define ETCD_IO_CLIENT_H

#include <ev.h>

#include "etcd/etcd.h"
#include "net/tls.h"

#define ETCD_PORT 2379

struct etcd_client_options { /* all copied, but for the loop */
    struct ev_loop *loop;
    const char *const *endpoints; /* "10.0.0.1:2379", "etcd-1", "[2001:db8::1]", "https://etcd-1:2379" */
    size_t n_endpoints;
    const struct tls_files *tls; /* NULL: in the clear */
    const char *server_name;     /* whom all their certificates are for; NULL: the endpoint's host */
    const char *user, *password; /* NULL: none, or that of the certificate's common name */
    uint64_t seed;               /* which member is tried first, and pauses; another one in each process */
};

/* Connects when the first call is made. ERR_BADARG: an endpoint or a file is wrong, and the text says which; ERR_NOMEM.
 */
int etcd_client_new(const struct etcd_client_options *o, struct etcd **out, struct err *e) MUST_CHECK;
/* Calls on their way go without a word, watchers too. Not from within one of their functions. NULL is allowed. */
void etcd_client_free(struct etcd *e);

#endif
