/* DNS cookies, the server's side (RFC 7873): a client that brings back the cookie it was given has the address it says.
 * The server cookie is that of RFC 9018, so that servers behind one address can share a secret, whoever wrote them. */
#ifndef DNS_COOKIE_H
#define DNS_COOKIE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

#define COOKIE_CLIENT_LEN  8  /* the client's part */
#define COOKIE_LEN         24 /* with ours */
#define COOKIE_MIN         16 /* with a server's part of any kind */
#define COOKIE_MAX         40
#define COOKIE_OPTION_LEN  (4 + COOKIE_LEN)
#define COOKIE_SECRET_LEN  16
#define COOKIE_SECRETS_MAX 2

struct cookie_secrets {
    size_t n; /* the first makes cookies, all are accepted */
    uint8_t bytes[COOKIE_SECRETS_MAX][COOKIE_SECRET_LEN];
};

/* What a worker makes cookies with. */
struct cookies {
    struct cookie_secrets secrets;
    uint32_t now_s; /* since 1970 */
};

struct cookie_client {
    const struct cookies *cookies; /* NULL: it gets none */
    const uint8_t *address;        /* in network order; of an IPv4 client on an IPv6 socket that of IPv4 */
    uint8_t len;                   /* 4 or 16 */
};

/* One secret a line, as 32 hexadecimal digits. ERR_BADARG with a text. */
int cookie_secrets_parse(const char *text, struct cookie_secrets *out, struct err *e) MUST_CHECK;

/* The whole option for a client that sent `client_part`; `c->cookies` is not NULL. */
void cookie_write_option(const struct cookie_client *c, const uint8_t client_part[COOKIE_CLIENT_LEN],
                         uint8_t out[COOKIE_OPTION_LEN]);
/* Is it one that this client was given, in the last hour? */
bool cookie_is_valid(const struct cookie_client *c, const uint8_t cookie[COOKIE_LEN]);

#endif
