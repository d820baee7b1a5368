/* OpenSSL on connected non-blocking sockets, with TLS 1.2 or later. A client verifies the server's certificate and name
 * unless `is_insecure` is set. A server verifies no client during the handshake. */
#ifndef PLATFORM_NET_TLS_H
#define PLATFORM_NET_TLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/err.h"

struct tls_files {    /* paths of PEM files */
    const char *ca;   /* trusted CA certificates, or NULL for the system trust store */
    const char *cert; /* own certificate chain, or NULL */
    const char *key;  /* private key of that certificate */
    bool is_insecure; /* Do not verify the server's certificate. */
    bool is_probe;    /* For health checks: see tls_accept_old_servers. */
    bool is_resp;     /* For the rollcall protocol and raw probes: offer no HTTP/2, and read the files only once. */
    bool is_node;     /* For a cluster node: ask clients for an optional certificate, for tls_trusts_node. */
};

struct tls; /* trusted CAs and own certificate, shared by many connections */

/* Loads the files and copies their paths. Returns 0, ERR_NOMEM from OpenSSL, or ERR_BADARG if a file is missing or
 * invalid. */
int tls_new(const struct tls_files *files, struct tls **out, struct err *e) MUST_CHECK;
void tls_free(struct tls *t); /* accepts NULL */

/* Makes another SSL_CTX, such as libcurl's, use the trusted CAs of `t`. Reloads changed files, as tls_open does. */
void tls_share_ca_store(struct tls *t, void *ssl_ctx);
/* Makes a client's SSL_CTX accept the old servers that Consul's health checks accept: those with 1024-bit keys or
 * without secure renegotiation (RFC 5746) and, if it does not verify the certificate, those that sign with SHA-1.
 * As in Consul, a trusted certificate need not be a root. */
void tls_accept_old_servers(void *ssl_ctx, bool is_insecure);

/* Reloads the files if they have changed, as tls_open does. If they are invalid, the previous contents stay in use. */
void tls_refresh(struct tls *t);

const char *tls_cert_path(const struct tls *t); /* Returns tls_files.cert. */
const char *tls_ca_path(const struct tls *t);   /* Returns tls_files.ca. */
/* Returns when the first certificate of the own chain of `t` expires, in microseconds since the Unix epoch, or 0 if it
 * has none. */
uint64_t tls_expiry_us(const struct tls *t);
/* The same for the CA file. Skips a CA if the file has a later one with the same subject. Returns 0 for the system
 * trust store and for a similar bundle, most of whose CAs have nothing to do with this server. */
uint64_t tls_ca_expiry_us(const struct tls *t);
/* Checks that the certificate of `t` is valid now. With an IP `address`, also checks that a client with the CAs of `t`
 * would accept it from that address. Returns 0 or ERR_BADARG. */
int tls_check(const struct tls *t, const char *address, struct err *e) MUST_CHECK;

struct tls_conn;

/* Starts TLS on `fd`, which the caller still owns. The server's certificate must match `name` (copied), a host name or
 * an address. Changed files are reloaded first, so a renewed certificate needs no restart; if they are invalid, the
 * previous contents stay in use. If `name` is NULL, this side is the server. The connection may outlive `t`. Returns 0
 * or ERR_NOMEM from OpenSSL. */
int tls_open(struct tls *t, int fd, const char *name, struct tls_conn **out) MUST_CHECK;
void tls_close(struct tls_conn *c); /* accepts NULL */
/* Continues the handshake. Returns 1 once it is complete, 0 if it must be called again when the socket is ready (see
 * tls_wants_write), ERR_MORE if the peer has closed the connection cleanly, or ERR_IO. */
int tls_handshake(struct tls_conn *c, struct err *e) MUST_CHECK;
/* Like tls_expiry_us, for the verified chain of the server, including its CA. Requires a completed handshake. */
uint64_t tls_server_expiry_us(const struct tls_conn *c);
/* Returns true if the other side of `c`, in either role, has presented a server certificate that leads to a CA of `t`.
 * `t` may be newer than `c`, which may be NULL. Ignores the name and the validity period, so that neither NAT nor a
 * wrong clock or a late renewal splits a cluster. */
bool tls_trusts_node(const struct tls *t, const struct tls_conn *c);
/* Gives OpenSSL the allocator of base/xalloc.h, so that tls_extra_bytes works. Call before any other use of OpenSSL. */
void tls_count_memory(void);
/* Returns the memory that the peer makes the session hold beyond what an ordinary one needs. Accepts NULL. */
size_t tls_extra_bytes(const struct tls_conn *c);
/* Returns true if the latest call that had to be retried needs a writable socket, and not a readable one. */
bool tls_wants_write(const struct tls_conn *c);

/* Reads through `c`, or from `fd` without encryption if `c` is NULL. Returns the byte count, 0 to retry later, ERR_MORE
 * if the peer has closed the connection, or ERR_IO. */
ssize_t transport_read(int fd, struct tls_conn *c, void *to, size_t cap, struct err *e) MUST_CHECK;
/* Writes through `c`, or to `fd` without encryption if `c` is NULL. Returns the byte count, 0 to retry later, ERR_MORE
 * if the peer has closed the connection, or ERR_IO. */
ssize_t transport_write(int fd, struct tls_conn *c, const void *from, size_t len, struct err *e) MUST_CHECK;

#endif
