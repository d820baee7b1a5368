/* TLS to a server, on a connected non-blocking socket, through OpenSSL. Certificates are verified, by name too, unless
 * told otherwise. Version 1.2 or later; HTTP/2 is what is asked for (ALPN "h2"). */
#ifndef NET_TLS_H
#define NET_TLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/err.h"

struct tls_files {    /* PEM */
    const char *ca;   /* who may sign the server's certificate; NULL: whom the system trusts */
    const char *cert; /* our own, with its chain; NULL: none */
    const char *key;  /* of that */
    bool is_insecure; /* any certificate will do */
};

struct tls; /* whom to trust, and who we are: for many connections */

/* Copies the names. ERR_BADARG: a file is missing or wrong, and the text names it; ERR_NOMEM. */
int tls_new(const struct tls_files *files, struct tls **out, struct err *e) MUST_CHECK;
void tls_free(struct tls *t); /* NULL is allowed */

/* For those who make their connections themselves: a SSL_CTX of theirs trusts whom `t` does. Looks at the files as
 * tls_open. */
void tls_lend_trust(struct tls *t, void *ssl_ctx);

/* When a certificate ends (wall clock); 0: that is none. */
uint64_t tls_certificate_ends_us(const char *pem);

struct tls_conn;

/* `name`: whom the certificate must be for, a host name or an address; copied. Reads the files again if they have
 * changed: a renewed certificate needs no restart; files that are wrong now are left alone, and the ones before hold.
 * ERR_NOMEM. The socket stays the caller's. */
int tls_open(struct tls *t, int fd, const char *name, struct tls_conn **out) MUST_CHECK;
void tls_close(struct tls_conn *c); /* NULL is allowed */
/* Bytes; 0: not now, wait until the socket can be read, or written if tls_wants_write. ERR_IO: the connection is over,
 * `e` says why; ERR_MORE: the server has closed it as one should. The handshake happens on the way. */
ssize_t tls_read(struct tls_conn *c, void *to, size_t cap, struct err *e) MUST_CHECK;
ssize_t tls_write(struct tls_conn *c, const void *from, size_t len, struct err *e) MUST_CHECK;
bool tls_wants_write(const struct tls_conn *c);

#endif
