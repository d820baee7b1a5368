/* Sums the replies to QUERIES ... TOP from several nodes, for `rollcall queries --top`. Zero the struct before use. */
#ifndef CLI_QUERIES_RANKINGS_H
#define CLI_QUERIES_RANKINGS_H

#include "base/buf.h"
#include "client/reply.h"

#define RANKINGS_KINDS 3 /* names, clients and NXDOMAIN names */

struct rankings_row {
    char *key; /* owned; a name or a client's address */
    int64_t count;
};

struct rankings_list {
    struct rankings_row *rows;
    size_t n, cap;
};

struct rankings {
    int64_t total, dropped;
    struct rankings_list lists[RANKINGS_KINDS];
};

void rankings_fini(struct rankings *r);
/* Adds a reply's totals and rows. Ignores REPLY_NULL. */
void rankings_add(struct rankings *r, const struct reply *reply);
/* Sorts the rows by count, and keeps the first `n_rows`. Call it before writing. */
void rankings_finish(struct rankings *r, size_t n_rows);
/* Appends the number of queries and a table for each ranking. Call rankings_finish first. */
void rankings_write_text(const struct rankings *r, struct buf *out);
/* Appends the totals and the rankings as one line of JSON, with the field names of the reply. Call rankings_finish
 * first. */
void rankings_write_json(const struct rankings *r, struct buf *out);

#endif
