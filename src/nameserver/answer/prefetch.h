/* Prefetches the published data for the queries of a batch that the worker's cache cannot answer. These functions
 * change nothing but the CPU caches. `n` is at most ANSWER_BATCH. Internal to answer/. */
#ifndef NAMESERVER_ANSWER_PREFETCH_H
#define NAMESERVER_ANSWER_PREFETCH_H

#include "nameserver/answer/response.h"

/* Prefetches what building the templates of these services, tags or named ports will read. */
void prefetch_members(const struct member_name *const *names, size_t n);
/* Prefetches what looking up these queries as instance names will read. Ignores names of other forms. */
void prefetch_instances(const struct response *resp, const struct parsed_query *const *queries, size_t n);

#endif
