/* Finds the members behind instance names and PTR names in the member index. Any thread may call these functions. The
 * instances of hidden services are omitted. */
#ifndef NAMESERVER_ANSWER_DB_LOOKUP_H
#define NAMESERVER_ANSWER_DB_LOOKUP_H

#include "nameserver/answer/db/snapshot.h"

#define REVERSE_MAX 8 /* Maximum number of instances in the answer to a PTR query. */

/* Returns the instance that the first two labels of a loosely folded name, ID and SERVICE, refer to, or NULL. */
const struct member *lookup_instance(const struct answer_db *db, const uint8_t *labels);
/* Returns the hash under which the member index has that instance. */
uint32_t lookup_instance_hash(const struct answer_db *db, const uint8_t *labels);
/* Stores up to `max` instances at the address of a lower-case reverse name in `out`, and returns their number. If `max`
 * exceeds 1, they are the earliest registered ones, in that order. */
size_t lookup_address(const struct answer_db *db, const uint8_t *name, size_t len, const struct member **out,
                      size_t max);
/* Returns the domain of PTR targets: the first one that is not a reverse zone, or NULL if there is none. */
const struct snapshot_domain *lookup_target_domain(const struct snapshot *snap);

#endif
