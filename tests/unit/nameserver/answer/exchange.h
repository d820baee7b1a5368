/* Runs one query against a dns_fixture and describes the outcome as text, which a test compares as a whole:
 *
 *     NOERROR aa                    the RCODE and the flags aa, tc and ra
 *     an web.t. 5 A 10.0.0.1        one line per record, in packet order; an SOA has no RDATA
 *     opt ede 3                     one line per EDNS option
 *
 * A query that the forwarder takes over yields "forward", and "partial", "ra" and "failover N" if they apply. */
#ifndef TESTS_UNIT_NAMESERVER_ANSWER_EXCHANGE_H
#define TESTS_UNIT_NAMESERVER_ANSWER_EXCHANGE_H

#include "tests/lib/c/dns_fixture.h"

struct exchange {
    struct test_query query;
    const void *options; /* Further EDNS options in wire format, for a query with has_edns. */
    size_t options_len;
    enum answer_out_of_zone out_of_zone;
    const struct cookies *cookies;
    struct rrl *rrl; /* If set, the client is unverified. */
    struct answer_path path;
    size_t cap; /* Size of the buffer, or 0 for the documented minimum. */
};

struct outcome {
    const char *text; /* Valid until the next query. */
    size_t len;       /* Of the response, which is in the fixture's packet. */
    bool is_truncated;
    size_t n_answers, n_authority, n_additional; /* OPT does not count. */
};

struct outcome exchange_run(struct dns_fixture *f, const struct exchange *x);
/* Runs a UDP query with an EDNS payload size of 1232, and returns the text. */
const char *exchange_text(struct dns_fixture *f, const char *name, uint16_t type);
/* Returns how often `part` occurs in `text`. */
size_t count_occurrences(const char *text, const char *part);

#endif
