/* The service files as a whole: what each of them said when it was last good, and what of it holds in the registry.
 * Pure.
 *
 *     a file was read  ──► placed_put / placed_spoil / placed_drop     what the files say
 *     placed_apply     ──► place, take                                 what differs from what holds
 *
 * All files together make one set. Of two that define the same instance the first in the order of their names has it;
 * the other one is in error until that ends, and the rest of it holds. */
#ifndef SERVICEFILE_RECONCILE_H
#define SERVICEFILE_RECONCILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "servicefile/file.h"

struct placed;

/* How differences are carried out. */
struct placed_sink {
    void *arg;
    /* ERR_BADARG, ERR_LIMIT with a text: it cannot be, now; asked for again at each placed_apply. ERR_NOMEM ends the
     * apply. */
    int (*place)(void *arg, const struct service_file_item *item, const char *file, struct err *e);
    int (*take)(void *arg, const char *service, const char *id); /* 0 or ERR_NOMEM */
    /* What is wrong with an item of a file, "web.json:7: ...". */
    void (*tell)(void *arg, const char *text);
};

struct placed_counts {
    uint64_t files, files_bad; /* files_bad: the last reading failed, or something of it could not be placed */
    uint64_t instances;        /* that hold */
};

int placed_new(struct placed **out) MUST_CHECK;
void placed_free(struct placed *p); /* NULL is allowed */

/* Has the file been read with this mark (a hash of its bytes), whether it was good or not? */
bool placed_is_read(const struct placed *p, const char *name, uint64_t mark);
/* The file has this content, which is taken over in any case. `is_new`: it was not there before. ERR_NOMEM. */
int placed_put(struct placed *p, const char *name, uint64_t mark, struct service_file *content,
               bool *is_new) MUST_CHECK;
/* The file could not be read, or is wrong: what it said before holds. ERR_NOMEM. */
int placed_spoil(struct placed *p, const char *name, uint64_t mark) MUST_CHECK;
/* The number of instances in what the file said when it was last good. */
size_t placed_says(const struct placed *p, const char *name);
/* Drops the files whose names `has` does not know, and tells of each by `gone`. */
void placed_drop(struct placed *p, bool (*has)(void *arg, const char *name), void (*gone)(void *arg, const char *name),
                 void *arg);

/* Makes what the files say hold. First all that goes, then what comes or is another; what cannot be placed is tried
 * once more at the end. ERR_NOMEM: what was done holds, call again. */
int placed_apply(struct placed *p, const struct placed_sink *sink) MUST_CHECK;
void placed_counts(const struct placed *p, struct placed_counts *out);

#endif
