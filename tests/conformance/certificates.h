/* Certificates for one run, made by openssl(1) in a folder of their own: an authority (ca), a server on loopback
 * (server), clients whose common names are their users (rollcall, root), and an authority that nobody here trusts
 * (other). Each is NAME.pem with NAME.key. */
#ifndef TESTS_CONFORMANCE_CERTIFICATES_H
#define TESTS_CONFORMANCE_CERTIFICATES_H

struct certificates;

struct certificates *certificates_new(void);                             /* NULL: openssl failed, and said why */
void certificates_free(struct certificates *c);                          /* NULL is allowed */
const char *certificates_file(struct certificates *c, const char *name); /* its path: good for the next 16 calls */

#endif
