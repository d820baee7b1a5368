/* Generates test certificates with openssl(1) in a temporary directory: a CA ("ca"), a server certificate for loopback
 * ("server"), client certificates whose common names are etcd users ("rollcall", "root"), and an untrusted CA
 * ("other"). Each consists of NAME.pem and NAME.key. */
#ifndef TESTS_CONFORMANCE_CERTIFICATES_H
#define TESTS_CONFORMANCE_CERTIFICATES_H

struct certificates;

struct certificates *certificates_new(void);    /* Returns NULL, after printing openssl's error, on failure. */
void certificates_free(struct certificates *c); /* Deletes the files. Accepts NULL. */
/* Returns the full path of the file `name`. The string is freed 16 calls later. */
const char *certificates_file(struct certificates *c, const char *name);

#endif
