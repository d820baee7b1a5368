/* Runs a real etcd cluster on loopback for C tests, with free ports and a temporary directory. The servers are killed
 * even if the test crashes. The binary comes from the system or from $ROLLCALL_TEST_TOOLS, a directory of unpacked
 * packages; this avoids installing etcd-server, which would start a system service.
 *
 *     struct etcd_members *m = etcd_members_new(3, NULL);
 *     etcd_members_signal(m, 0, SIGSTOP);
 *     etcd_members_free(m); */
#ifndef TESTS_CONFORMANCE_ETCD_MEMBERS_H
#define TESTS_CONFORMANCE_ETCD_MEMBERS_H

#include <stdbool.h>

#define ETCD_MEMBERS_MAX 3
#define ETCD_ELECTION_MS 500 /* Election timeout. Electing a new leader can take a little over twice as long. */

struct etcd_members;

/* Starts `n` members without waiting until they are ready; the client waits for that itself. `arguments` is an optional
 * NULL-terminated list of extra arguments for each member. If it contains --cert-file, the client port uses TLS.
 * Returns NULL if etcd is not installed. */
struct etcd_members *etcd_members_new(unsigned n, const char *const *arguments);
void etcd_members_free(struct etcd_members *m); /* Kills the members and deletes their data. Accepts NULL. */
/* Returns the client address of member i, such as "127.0.0.1:40123". */
const char *etcd_members_endpoint(const struct etcd_members *m, unsigned i);
void etcd_members_signal(struct etcd_members *m, unsigned i, int signal);
/* Sends the signal to member i and waits for the process to exit. */
void etcd_members_terminate(struct etcd_members *m, unsigned i, int signal);
/* Restarts a terminated member with the same data and ports. */
void etcd_members_start(struct etcd_members *m, unsigned i);

#endif
