/* Reads and writes the *stale mark*, by which a rollcall server says that its own registry is out of date. That is the
 * Extended DNS Error "Stale Answer" without a text, in an authoritative response. Any other "Stale Answer" concerns
 * data that the server has from elsewhere, such as an outside name in its cache, and says nothing about the server. */
#ifndef NAMESERVER_FORWARD_STALE_MARK_H
#define NAMESERVER_FORWARD_STALE_MARK_H

#include "nameserver/forward/wire.h"

enum forward_freshness {
    FRESHNESS_UNKNOWN, /* The response could not have had the mark. */
    FRESHNESS_CURRENT,
    FRESHNESS_STALE,
};

/* Returns what an untrusted message of any length says about the registry of the server that has sent it. */
enum forward_freshness forward_freshness_of(const uint8_t *packet, size_t len);
/* Gives a query without EDNS the OPT record that a server needs for the mark. The response suits the client again after
 * forward_remove_opt. */
void forward_query_allow_mark(struct forward_query *q);
/* Adds the mark to a response, if that has an OPT record and `cap` allows. Returns the new length. */
size_t forward_mark_add(uint8_t *packet, size_t len, size_t cap);
/* Replaces the mark with a "Stale Answer" that names an upstream as its source, if `cap` allows, and otherwise only
 * removes it. Returns the new length. */
size_t forward_mark_disown(uint8_t *packet, size_t len, size_t cap);

#endif
