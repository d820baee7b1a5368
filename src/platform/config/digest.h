/* A summary of the settings that should agree on all nodes of a cluster, by which nodes compare them without exchanging
 * their values. It has a sorted line for each such option of an unnamed section, and for each named section:
 *
 *     [dns] ttl<TAB>5c0f31a7
 *     [service web]<TAB>09be22d1
 *
 * The hashes are not cryptographic, and some cover secrets, so no client may see them. */
#ifndef PLATFORM_CONFIG_DIGEST_H
#define PLATFORM_CONFIG_DIGEST_H

#include "platform/config/config.h"

#define DIGEST_NAME_MAX 96 /* size of a name such as "[dns] ttl" */

/* Appends the digest, which is shorter than 64 KiB. */
void digest_write(const struct config *current, struct buf *out);
/* Returns a hash of a token file that ignores comment lines, spacing and the order of the lines. It is 0
 * if `text` is NULL. */
uint64_t digest_of_lines(const char *text);

/* Iterates over the settings in which two digests differ. Set both members to the digests, which may be any text. */
struct digest_cursor {
    const char *a, *b;
};
/* Copies the name of the next such setting to `out`. Returns false at the end. */
bool digest_next_difference(struct digest_cursor *c, char out[DIGEST_NAME_MAX]);
bool digest_is_section(const char *name); /* Returns true for a name such as "[service web]". */

#endif
