/* JSON whose values know where they stand, so that an error says file, line and which value:
 *
 *     web.json:12: services[1].tags[0]: a text is expected
 *
 * jansson reads the text and keeps no positions; these walks go through its tree and the text side by side.
 * For a tree without its text, start from a place that has only `value`. Errors then have no line number. */
#ifndef SERVICEFILE_JSON_POS_H
#define SERVICEFILE_JSON_POS_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"

struct place_text {
    const char *label; /* what the text is called in messages; borrowed, as the text is */
    const char *text;
    struct buf *warnings; /* NULL: none are wanted */
    struct err *err;      /* where place_refuse writes; may be NULL */
    json_t *root;         /* owned */
    const char *counted;  /* so far lines were counted: asking in the order of the text costs one pass */
    unsigned line;
};

/* One value. Valid while the text is, and those above it. */
struct place {
    json_t *value;
    const char *at;         /* where it begins in the text */
    const struct place *up; /* what it is in; NULL: it is the whole */
    const char *key;        /* its name in an object */
    size_t index;           /* its number in a list */
};

/* ERR_BADARG: no JSON, a key given twice, or not an object; ERR_NOMEM. label, text, warnings and err are set by the
 * caller. On success place_text_fini frees what it holds. */
int place_text_read(struct place_text *t, size_t len, struct place *out) MUST_CHECK;
void place_text_fini(struct place_text *t);

/* The values in a list or an object, in the order of the text:
 *
 *     struct place_walk w = place_walk(&list);
 *     for (struct place p; place_next(&w, &p);) */
struct place_walk {
    const struct place *in;
    const char *at;
    void *member; /* of an object: the next one */
    size_t index;
};
struct place_walk place_walk(const struct place *in);
bool place_next(struct place_walk *w, struct place *out);

unsigned place_line(struct place_text *t, const struct place *p); /* from 1 */
/* Null, false, 0, "", [] or {}: what programs write for "not set". */
bool place_is_empty(const struct place *p);
/* Puts file, line and path before the text, and returns `code`. */
int place_refuse(struct place_text *t, const struct place *p, int code, const char *fmt, ...) PRINTF_LIKE(4, 5);
/* The same as a line of the warnings. */
void place_warn(struct place_text *t, const struct place *p, const char *fmt, ...) PRINTF_LIKE(3, 4);

#endif
