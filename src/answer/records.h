/* Turns the members of a registered name into the records of one type, on a worker. Internal to answer/. */
#ifndef ANSWER_RECORDS_H
#define ANSWER_RECORDS_H

#include "answer/response.h"

#define WINDOW_MIN 512 /* Least size of a window. A name with fewer than twice as many members has no windows. */

struct records {
    struct response *resp; /* The name is in resp->q. */
    const struct selection *sel;
    uint16_t type;
    struct member_window window; /* The previous template's window or all zero; on return, that of the new one. */
    bool is_partial;             /* Output: the records cover only that window. */
    /* Set by records_fill. */
    struct template_source *source;
    const struct snapshot_domain *domain;
    const struct member_list *list;
    struct member_filter filter;
    enum answer_mode answer; /* The mode of this RRset. ANSWER_AUTO means that it is not balanced. */
    uint32_t max_answers;    /* Records per response, or 0 for no limit. */
    bool is_all_name;        /* all.NAME or peers.NAME, where the mode only decides if standby addresses come last. */
    bool has_all_active;     /* The addresses ended at a standby member, so a longer window would add none. */
    const struct member **members; /* The members that get records. */
    size_t n;
    uint32_t ttl_s;
};

/* Fills the reader's template source. Errors are sticky in the source and are reported by template_new. */
void records_fill(struct records *b);

/* Sets b->members to the members of b->list that pass b->filter, or to a window of about `limit` to twice as many of
 * them. With `by_priority`, lower priority values come first and are preferred. Returns 0 or ERR_NOMEM. */
int window_gather(struct records *b, size_t limit, bool by_priority) MUST_CHECK;
/* Accounts for one query. Returns false if that moved the window, so that its template must be rebuilt. */
bool window_spend(struct member_window *w);

#endif
