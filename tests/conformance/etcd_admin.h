/* Enables authentication on the etcd server of a test. */
#ifndef TESTS_CONFORMANCE_ETCD_ADMIN_H
#define TESTS_CONFORMANCE_ETCD_ADMIN_H

#include "tests/conformance/etcd_fixture.h"

/* Enables authentication with two users: root (password "root") has full access, and rollcall (password "sesame") may
 * read and write keys under "rollcall/". */
void etcd_admin_enable(struct etcd_fixture *b, const struct tls_files *tls);

#endif
