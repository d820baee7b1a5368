/* Creates and validates DNS server cookies.
 *
 * A server cookie consists of a version, a timestamp and a keyed hash (RFC 9018 section 4):
 *
 *     │ client cookie, 8 │ 1 │ 0 0 0 │ time, 4 │ hash, 8 │
 *     └──── hashed with the client address ────┘
 *
 * The server keeps no per-client state. An invalid server cookie is treated as absent, not as an error.
 *
 * Cookies are never required, because glibc, musl and most embedded resolvers send none, and would be forced to TCP. */
#include "dns/cookie.h"

#include <endian.h>
#include <string.h>

#include "base/text/ascii.h"
#include "dns/proto.h"
#include "dns/wire.h"

#define SPACES " \t\r\n"

#define VERSION    1
#define VERSION_AT 8
#define TIME_AT    12
#define HASHED_LEN 16   /* Leading bytes of the cookie that the hash covers. */
#define AGE_MAX_S  3600 /* RFC 9018 section 4.3 */
#define SKEW_MAX_S 300  /* Allowed clock skew between servers that share a secret. */

/* ── SipHash-2-4 (Aumasson and Bernstein, 2012) ── */

struct sip {
    uint64_t v0, v1, v2, v3;
};

static inline uint64_t rotate(uint64_t x, unsigned bits)
{
    return x << bits | x >> (64 - bits);
}

static inline void sip_round(struct sip *s)
{
    s->v0 += s->v1;
    s->v2 += s->v3;
    s->v1 = rotate(s->v1, 13) ^ s->v0;
    s->v3 = rotate(s->v3, 16) ^ s->v2;
    s->v0 = rotate(s->v0, 32);
    s->v2 += s->v1;
    s->v0 += s->v3;
    s->v1 = rotate(s->v1, 17) ^ s->v2;
    s->v3 = rotate(s->v3, 21) ^ s->v0;
    s->v2 = rotate(s->v2, 32);
}

static inline uint64_t little_endian(const uint8_t *p)
{
    uint64_t word;
    memcpy(&word, p, sizeof(word));
    return le64toh(word);
}

/* Absorbs one 64-bit word of input into the SipHash-2-4 state. */
static inline void sip_word(struct sip *s, uint64_t word)
{
    s->v3 ^= word;
    sip_round(s);
    sip_round(s);
    s->v0 ^= word;
}

/* ── cookies ── */

/* Computes SipHash over the first HASHED_LEN bytes of the cookie and the client address. The final input word holds the
 * remaining bytes and the total length. `secret` is the index of the secret to use as the key. */
static uint64_t cookie_hash(const struct cookie_client *c, size_t secret, const uint8_t cookie[HASHED_LEN])
{
    const uint8_t *key = c->cookies->secrets.bytes[secret];
    uint64_t k0 = little_endian(key);
    uint64_t k1 = little_endian(key + 8);
    uint64_t last = (uint64_t)(HASHED_LEN + c->len) << 56;
    struct sip s = {k0 ^ UINT64_C(0x736f6d6570736575), k1 ^ UINT64_C(0x646f72616e646f6d),
                    k0 ^ UINT64_C(0x6c7967656e657261), k1 ^ UINT64_C(0x7465646279746573)};

    sip_word(&s, little_endian(cookie));
    sip_word(&s, little_endian(cookie + 8));
    if (c->len == 4) {
        uint8_t word[8] = {c->address[0], c->address[1], c->address[2], c->address[3]};
        last |= little_endian(word);
    } else {
        sip_word(&s, little_endian(c->address));
        sip_word(&s, little_endian(c->address + 8));
    }
    sip_word(&s, last);

    s.v2 ^= 0xff;
#pragma GCC unroll 4
    for (int i = 0; i < 4; i++)
        sip_round(&s);
    return s.v0 ^ s.v1 ^ s.v2 ^ s.v3;
}

void cookie_write_option(const struct cookie_client *c, const uint8_t client_cookie[COOKIE_CLIENT_LEN],
                         uint8_t out[COOKIE_OPTION_LEN])
{
    uint8_t *cookie = out + 4;
    wire_put16(out, DNS_OPTION_COOKIE);
    wire_put16(out + 2, COOKIE_LEN);
    memcpy(cookie, client_cookie, COOKIE_CLIENT_LEN);
    /* One store per word, because the processor stalls if the hash loads a word that was stored in pieces. */
    uint64_t stamp = htobe64((uint64_t)VERSION << 56 | c->cookies->now_s);
    memcpy(cookie + COOKIE_CLIENT_LEN, &stamp, sizeof(stamp));
    uint64_t hash = htole64(cookie_hash(c, 0, cookie));
    memcpy(cookie + HASHED_LEN, &hash, sizeof(hash));
}

bool cookie_is_valid(const struct cookie_client *c, const uint8_t cookie[COOKIE_LEN])
{
    int32_t age_s = (int32_t)(c->cookies->now_s - wire_get32(cookie + TIME_AT)); /* RFC 1982 serial arithmetic */
    if (cookie[VERSION_AT] != VERSION || age_s > AGE_MAX_S || age_s < -SKEW_MAX_S)
        return false;
    for (size_t i = 0; i < c->cookies->secrets.n; i++)
        if (cookie_hash(c, i, cookie) == little_endian(cookie + HASHED_LEN))
            return true;
    return false;
}

/* ── secrets file ── */

/* Parses the secret at the start of `text`. Returns the rest of the string, or NULL if the secret is invalid. */
static const char *read_secret(const char *text, uint8_t out[COOKIE_SECRET_LEN])
{
    for (size_t i = 0; i < COOKIE_SECRET_LEN; i++, text += 2) {
        int byte = ascii_hex_byte(text);
        if (byte < 0)
            return NULL;
        out[i] = (uint8_t)byte;
    }
    return text;
}

/* Parses secrets that are separated by white space. Returns false if one is invalid, or if there are too many. */
static bool read_secrets(const char *text, struct cookie_secrets *out)
{
    out->n = 0;
    text += strspn(text, SPACES);
    while (*text != '\0') {
        if (out->n == COOKIE_SECRETS_MAX)
            return false;
        const char *end = read_secret(text, out->bytes[out->n]);
        if (end != text + strcspn(text, SPACES))
            return false;
        out->n++;
        text = end + strspn(end, SPACES);
    }
    return true;
}

int cookie_secrets_parse(const char *text, struct cookie_secrets *out, struct err *e)
{
    bool is_valid = read_secrets(text, out);
    if (!is_valid || out->n == 0)
        return err_set(e, ERR_BADARG,
                       "expected one or two lines of 32 hexadecimal digits; generate one with openssl rand -hex 16");
    return 0;
}
