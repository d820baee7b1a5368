/* Switches the authentication of a test's etcd on. */
#ifndef TESTS_CONFORMANCE_ETCD_ADMIN_H
#define TESTS_CONFORMANCE_ETCD_ADMIN_H

#include "tests/conformance/etcd_bench.h"

/* Then there are the users root (password "root"), who may do all, and rollcall ("sesame"), who may read and write
 * below "rollcall/". */
void etcd_admin_enable(struct etcd_bench *b, const struct tls_files *tls);

#endif
