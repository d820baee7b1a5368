/* A keyed, non-cryptographic 64-bit hash. Names come from the network, so each process uses a random key to prevent
 * attackers from choosing names that collide.
 *
 * Each step consumes 16 bytes with a 64x64-bit multiplication. A zero factor would erase the state, so if a factor
 * depended only on the input and a public constant, an attacker could cause collisions under every key. Both factors
 * therefore include a secret: a word derived from the key in one, and the running state in the other.
 *
 * The checksums in SQLite files and the barrier keys in etcd use it with fixed keys, so it is part of both formats. */
#ifndef BASE_HASH_H
#define BASE_HASH_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define HASH_BLOCK 16 /* Bytes consumed per step. */
#define HASH_C1    UINT64_C(0xa0761d6478bd642f)
#define HASH_C2    UINT64_C(0x8ebc6af09c88c6e3)

/* Mixes two words: returns the XOR of the two halves of their 128-bit product. */
static inline uint64_t hash_mix(uint64_t a, uint64_t b)
{
    __uint128_t p = (__uint128_t)a * b;
    return (uint64_t)p ^ (uint64_t)(p >> 64);
}

/* Hashes `len` bytes without reading past their end. */
uint64_t hash_bytes(const void *data, size_t len, uint64_t key);

/* Hashes a string without its NUL. */
static inline uint64_t hash_text(const char *text, uint64_t key)
{
    return hash_bytes(text, strlen(text), key);
}

/* A faster equivalent of hash_bytes for input that is zero-padded to a multiple of HASH_BLOCK. */
static inline uint64_t hash_padded(const void *data, size_t len, uint64_t key)
{
    const uint64_t secret = hash_mix(key ^ HASH_C1, HASH_C2) | 1;
    uint64_t h = hash_mix(key ^ HASH_C2, HASH_C1 ^ len);
    for (size_t at = 0; at < len; at += HASH_BLOCK) {
        uint64_t words[2];
        memcpy(words, (const uint8_t *)data + at, sizeof(words));
        h = hash_mix(words[0] ^ secret, words[1] ^ h);
    }
    return hash_mix(h ^ secret, HASH_C1);
}

#endif
