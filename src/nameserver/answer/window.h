/* Samples the instances of a large service, so that its prebuilt DNS records (the template) need not hold all of them.
 * Internal to answer/. */
#ifndef NAMESERVER_ANSWER_WINDOW_H
#define NAMESERVER_ANSWER_WINDOW_H

#include "nameserver/answer/db/snapshot.h"

#define WINDOW_MIN 512 /* Least size of a window. A name with fewer than twice as many members has no windows. */

struct sample_request {
    const struct member_list *list;
    struct member_filter filter;
    size_t limit;     /* A window has about this many members, or up to twice as many. */
    bool by_priority; /* Lower priority values come first and are preferred. Otherwise the order is by registration. */
};

struct member_sample {
    const struct member **members;
    size_t n;
    bool is_partial; /* These are only one window of the members that pass the filter. */
};

/* Collects the members that pass the filter, or one window of them if there are too many.
 *
 * window  the state of the previous template's window, or all zero; receives that of the new one
 * out     points into the reader's scratch memory until the next call */
void window_gather(struct answer_reader *r, const struct sample_request *rq, struct member_window *window,
                   struct member_sample *out);
/* Charges one query to the window of members that a template covers. Returns false if that used up the window's weight;
 * `w` then describes the next window, for which the template must be rebuilt. */
bool window_spend(struct member_window *w);

#endif
