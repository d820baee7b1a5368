/* Rewrites the names in a response, for example from a remote cluster's service.local to dc2.service.local, or appends
 * its records to another response.
 *
 * The input is untrusted. The packet is rebuilt, because renaming moves the targets of compression pointers. */
#ifndef NAMESERVER_FORWARD_RENAME_H
#define NAMESERVER_FORWARD_RENAME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dns/records.h"

struct forward_renaming {
    const struct dns_name *from; /* In lower case (dns_name_fold_exact), or NULL to rename nothing. */
    const struct dns_name *to;
    /* If not NULL, returns true for each record that is omitted. It must not use `r->section`. */
    bool (*is_unwanted)(const void *arg, const struct dns_records *r);
    const void *arg;
    bool is_exact;      /* Rename only `from` itself, not the names below it. */
    uint32_t ttl_max_s; /* Higher TTLs are reduced to this value. */
    bool is_tcp;        /* Never set TC, because the response already uses TCP. */
    bool has_no_opt;    /* Omit the OPT record. */
};

/* Writes the response to `out`, renaming the question, the owner names and the target names in RDATA. Records that do
 * not fit in `cap` bytes are omitted; over UDP, an incomplete answer section sets TC. Returns the length, or 0 if the
 * packet is malformed. */
size_t forward_rename(const struct forward_renaming *rule, const uint8_t *packet, size_t len, uint8_t *out, size_t cap);
/* Rotates the answer section of a forward_rename result to a random first record, because many clients share the cached
 * packet and use only that record. SRV records are chosen by weight within the first priority. */
void forward_rename_rotate(uint8_t *packet, size_t len, uint64_t seed);

struct forward_prefix { /* Describes an unfinished response: a header, a question and a CNAME chain. */
    uint16_t len;
    uint16_t name_at; /* Offset of the uncompressed name at which the chain ends. */
};

/* Appends the first `n` answer records of `packet` to the unfinished response in `out`, and updates `prefix`. Returns
 * false if they are malformed or exceed `cap`, which must be below DNS_POINTER_MAX. */
bool forward_append_chain(struct forward_prefix *prefix, uint16_t n, const uint8_t *packet, size_t len, uint8_t *out,
                          size_t cap);
/* Finishes the response in `out` with the RCODE (RFC 6604) and records of `packet`, omitting records as forward_rename
 * does. Returns the length, or 0 if the packet is malformed or the chain leaves no room. */
size_t forward_append_final(const struct forward_prefix *prefix, bool is_tcp, const uint8_t *packet, size_t len,
                            uint8_t *out, size_t cap);

#endif
