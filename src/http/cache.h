/* Replies about a service that many ask for: written once for each change, then shared. When thousands wait for a
 * service, its change costs one reply and thousands of sends. */
#ifndef HTTP_CACHE_H
#define HTTP_CACHE_H

#include "http/http.h"

struct http_cache;

/* NULL: out of memory. */
struct http_cache *http_cache_new(uint64_t key) MUST_CHECK;
void http_cache_free(struct http_cache *c); /* NULL is allowed */

/* What a reply says: it holds while this is the same. */
uint64_t http_cache_version(const struct service *s, uint64_t index); /* `s` may be NULL */
/* True: call->reply is what was kept for the same question of the same version. */
bool http_cache_find(struct http_call *call, uint64_t version);
/* Keeps call->reply, which is complete. */
void http_cache_keep(struct http_call *call, uint64_t version);

#endif
