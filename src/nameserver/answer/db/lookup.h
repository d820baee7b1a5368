/* Finds the instance that a DNS name of the form ID.SERVICE refers to. Any thread may call these functions. The
 * instances of hidden services are omitted. */
#ifndef NAMESERVER_ANSWER_DB_LOOKUP_H
#define NAMESERVER_ANSWER_DB_LOOKUP_H

#include "nameserver/answer/db/snapshot.h"

/* Returns the instance that the first two labels of a loosely folded name, ID and SERVICE, refer to, or NULL. */
const struct member *lookup_instance(const struct answer_db *db, const uint8_t *labels);
/* Returns the hash under which the member index has that instance. */
uint32_t lookup_instance_hash(const struct answer_db *db, const uint8_t *labels);

#endif
