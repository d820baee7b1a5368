/* Real members of etcd on loopback, one cluster, for tests in C: free ports, a folder of their own, nothing left
 * behind, also when the test dies. The program comes from the system or from $ROLLCALL_TEST_TOOLS, a folder with
 * unpacked packages: to install etcd-server would start one.
 *
 *     struct etcd_members *m = etcd_members_new(3, NULL);
 *     etcd_members_signal(m, 0, SIGSTOP);
 *     etcd_members_free(m); */
#ifndef TESTS_CONFORMANCE_ETCD_MEMBERS_H
#define TESTS_CONFORMANCE_ETCD_MEMBERS_H

#include <stdbool.h>

#define ETCD_MEMBERS_MAX 3
#define ETCD_ELECTION_MS 500 /* at most twice that, and some, without a leader */

struct etcd_members;

/* Started, not yet ready: a client waits anyway. `arguments`, ended by NULL, are added to each member's; with a
 * --cert-file among them, clients are spoken to by TLS. NULL: there is no etcd on this host. */
struct etcd_members *etcd_members_new(unsigned n, const char *const *arguments);
void etcd_members_free(struct etcd_members *m);                              /* NULL is allowed */
const char *etcd_members_endpoint(const struct etcd_members *m, unsigned i); /* "127.0.0.1:40123" */
void etcd_members_signal(struct etcd_members *m, unsigned i, int signal);
void etcd_members_end(struct etcd_members *m, unsigned i,
                      int signal);                           /* sends it and waits until the process is gone */
void etcd_members_start(struct etcd_members *m, unsigned i); /* after an end: with its data, on its ports */

#endif
