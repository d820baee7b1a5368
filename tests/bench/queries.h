/* Pre-encoded DNS queries, so that the generator only has to copy them. The input file has one query per line:
 *
 *     NAME TYPE COUNT [cookie]        for example: web.service.local SRV 10
 *
 * TYPE is A, AAAA, SRV or TXT. COUNT is the expected number of answer records, or 0 for NXDOMAIN. All queries use EDNS
 * with a UDP size of 1232 bytes. The word "cookie" adds a client cookie that is different for each line. */
#ifndef TESTS_BENCH_QUERIES_H
#define TESTS_BENCH_QUERIES_H

#include <stddef.h>
#include <stdint.h>

#define QUERY_MAX 320

/* One encoded query. `bytes` is a DNS message with ID 0. Entries are stored queries.stride bytes apart. */
struct query {
    uint16_t len, n_expected;
    uint8_t bytes[];
};

struct queries {
    uint8_t *first;
    size_t n, stride;
};

/* Loads the file, or exits with an error message if it is invalid. The list is never freed. */
void queries_read(struct queries *q, const char *path);

static inline const struct query *queries_at(const struct queries *q, size_t i)
{
    return (const struct query *)(q->first + i * q->stride);
}

#endif
