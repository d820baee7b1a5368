/* Which other clusters are asked for a name that nobody here can serve: decision 356. It lies in bodies and domains,
 * and is read by forward_ask. */
#ifndef ANSWER_DB_FAILOVER_H
#define ANSWER_DB_FAILOVER_H

#include "registry/registry.h"

struct elsewhere {
    uint8_t clusters[FAILOVER_MAX]; /* service_policy.failover */
    uint32_t ttl_s;                 /* of their answers at most, so that clients come home soon */
    uint32_t apex_len;              /* of our domain, which the name ends with */
};

#endif
