/* Counts how often each address of a service comes first in lookups, so that `rollcall doctor` can check the load
 * balancing. Performs no I/O. */
#ifndef CLI_DOCTOR_SHARES_H
#define CLI_DOCTOR_SHARES_H

#include <netinet/in.h>

#include "base/buf.h"
#include "base/json.h"

#define SHARES_MAX 4096 /* addresses; more than a DNS message can hold */

enum shares_column {
    SHARES_CONFIGURED, /* the weights */
    SHARES_LOOKUPS,    /* results of getaddrinfo in the latest round */
    SHARES_BEFORE,     /* responses from the host's name server before those lookups */
    SHARES_AFTER,      /* the same, after those lookups */
    SHARES_COLUMNS,
};

/* A zeroed table is empty. */
struct shares {
    size_t n;
    uint64_t totals[SHARES_COLUMNS];
    struct shares_row {
        char address[INET6_ADDRSTRLEN];
        uint64_t counts[SHARES_COLUMNS];
    } rows[SHARES_MAX];
};

/* Adds to the count of an address. Ignores a new address if the table is full. */
void shares_add(struct shares *s, enum shares_column column, const char *address, unsigned count);
void shares_clear(struct shares *s, enum shares_column column);
/* Returns true if the proportions of two columns differ by far more than sampling error; false if one is empty. */
bool shares_differ(const struct shares *s, enum shares_column sample, enum shares_column reference);
/* Appends a table of each address's configured and observed percentage. A long table is cut short with a note. */
void shares_write_text(const struct shares *s, int indent, struct buf *out);
/* Writes the member "shares": an array with each address's configured and observed percentage. */
void shares_write_json(const struct shares *s, struct json *j);

#endif
