/* Sets the order of preference of the TLS key exchange groups (RFC 8446, 4.2.7). */
#ifndef PLATFORM_NET_TLS_GROUPS_H
#define PLATFORM_NET_TLS_GROUPS_H

#include <openssl/ssl.h>

/* Makes a new context prefer X25519 to the other classical groups, in either role, if openssl.cnf allows X25519 but
 * prefers another. Post-quantum groups then come first. No group is added, and after an error the order stays. The
 * thread's first context decides for the others, so none may have a security level of its own. */
void tls_prefer_x25519(SSL_CTX *ctx);

#endif
