/* Caches the encoded HTTP responses that describe one service. When a change wakes thousands of blocking queries, the
 * response is encoded once and shared by all of them.
 *
 * A list of the whole registry, which is that of a route with RIGHT_ANY, has inputs that no version covers. It is
 * therefore shared only by the blocking queries that had arrived before it was begun, and have not timed out. */
#ifndef API_HTTP_CACHE_H
#define API_HTTP_CACHE_H

#include "api/http/http.h"

struct http_cache;

/* `key` is a random hash seed. */
struct http_cache *http_cache_new(uint64_t key);
void http_cache_free(struct http_cache *c); /* accepts NULL */

/* Hashes the state of a service, which may be NULL. A cached response is valid while the hash is unchanged. */
uint64_t http_cache_version(const struct service *s, uint64_t index);
/* Looks for a response to an equivalent request at this version. On a hit, sets call->response and returns true. */
bool http_cache_find(struct http_call *call, uint64_t version);
/* Adds call->response, which holds at most the first slice of a list, to the cache and evicts the entry in its slot.
 * Does nothing if the cache key is too long or the body has failed. A large response is also left out if those that
 * are still being sent fill the cache. */
void http_cache_put(struct http_call *call, uint64_t version);
/* Returns true if `r` counts towards this cache and its body may still grow. While the cache exceeds its size limit,
 * first evicts responses that no request is using. */
bool http_cache_has_room(struct http_cache *c, const struct http_response *r);
/* Returns the size of the cached bodies, including evicted ones that are still being sent. */
size_t http_cache_bytes(const struct http_cache *c);

#endif
