/* Builds the DNS records of one type for a registered name from its instances (members), on a worker thread. Internal
 * to answer/. */
#ifndef NAMESERVER_ANSWER_RECORDS_H
#define NAMESERVER_ANSWER_RECORDS_H

#include "nameserver/answer/response.h"

/* What the cache needs to know about the members from which records were built. */
struct records_extent {
    struct member_window window; /* Input: the previous template's window, or all zero. Output: the new one. */
    bool is_partial;             /* The records cover only that window. */
    size_t n_members;            /* Members that were turned into records. */
    size_t n_scanned;            /* Length of the list that was scanned for them, or 0 if none was. */
};

/* Fills the reader's template source for the name in resp->q. Apart from `window`, `*extent` must be zero. */
void records_fill(const struct response *resp, const struct selection *sel, uint16_t type,
                  struct records_extent *extent);

#endif
