/* Gives the names in an answer other names: what one cluster calls service.local is dc2.service.local for another one.
 *
 * The packet is foreign. It is written anew: names that began as pointers may not be where they were. */
#ifndef FORWARD_RENAME_H
#define FORWARD_RENAME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dns/name.h"

struct forward_renaming {
    const struct dns_name *from, *to; /* `from`: folded exact */
    bool is_whole;                    /* only `from` itself, not what is below it */
    uint32_t ttl_max_s;               /* longer ones are shortened */
    bool is_tcp;                      /* there is no other way to get more */
    bool has_no_opt;                  /* an OPT is left out */
};

/* Returns the length; 0: the packet cannot be read. Names are changed where they stand in the question, as owners, and
 * in records that lead to others. Records that have no room in `cap` bytes are left out; an answer that lacks some gets
 * TC unless it goes over TCP. */
size_t forward_rename(const struct forward_renaming *r, const uint8_t *packet, size_t len, uint8_t *out, size_t cap);
/* Lets another record be the first of an answer that forward_rename wrote: many clients take that one, and get the same
 * packet. SRV records are chosen by weight, among those of the first priority. */
void forward_rename_turn(uint8_t *packet, size_t len, uint64_t seed);

#endif
