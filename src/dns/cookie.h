/* Server-side DNS cookies (RFC 7873). A client that returns a valid cookie has proved its source address. Cookies use
 * the interoperable format of RFC 9018, so different server implementations behind one address can share a secret. */
#ifndef DNS_COOKIE_H
#define DNS_COOKIE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

#define COOKIE_CLIENT_LEN  8  /* Length of the client cookie. */
#define COOKIE_LEN         24 /* Client cookie plus our server cookie. */
#define COOKIE_MIN         16 /* Client cookie plus the shortest legal server cookie. */
#define COOKIE_MAX         40
#define COOKIE_OPTION_LEN  (4 + COOKIE_LEN)
#define COOKIE_SECRET_LEN  16
#define COOKIE_SECRETS_MAX 2

struct cookie_secrets {
    size_t n; /* Number of secrets. The first generates cookies; all are used for validation. */
    uint8_t bytes[COOKIE_SECRETS_MAX][COOKIE_SECRET_LEN];
};

/* The state that a worker thread needs to generate and validate cookies. */
struct cookies {
    struct cookie_secrets secrets;
    uint32_t now_s; /* Unix time. */
};

struct cookie_client {
    const struct cookies *cookies; /* NULL if no cookie is issued to this client. */
    const uint8_t *address;        /* Client address in network byte order; IPv4-mapped addresses as IPv4. */
    uint8_t len;                   /* Address length: 4 or 16. */
};

/* Parses one secret per line, each 32 hexadecimal digits. Returns ERR_BADARG for invalid input. */
int cookie_secrets_parse(const char *text, struct cookie_secrets *out, struct err *e) MUST_CHECK;

/* Writes a complete COOKIE option with the client cookie and a new server cookie. `c->cookies` must not be NULL. */
void cookie_write_option(const struct cookie_client *c, const uint8_t client_cookie[COOKIE_CLIENT_LEN],
                         uint8_t out[COOKIE_OPTION_LEN]);
/* Returns whether the cookie was issued to this client within the last hour. */
bool cookie_is_valid(const struct cookie_client *c, const uint8_t cookie[COOKIE_LEN]);

#endif
