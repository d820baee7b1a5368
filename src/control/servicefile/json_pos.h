/* Tracks the source positions of JSON values, so that an error can name the file, line and path.
 *
 *     web.json:12: services[1].tags[0]: ...
 *
 * jansson does not record positions, so the iterators here traverse its tree and the source text in parallel. For a
 * tree without source text, start from a json_pos with only `value` set. Errors then have no line number. */
#ifndef CONTROL_SERVICEFILE_JSON_POS_H
#define CONTROL_SERVICEFILE_JSON_POS_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "base/err.h"

struct json_source {
    const char *label; /* name of the source in messages; borrowed, like `text` */
    const char *text;
    struct buf *warnings; /* NULL to discard warnings */
    struct err *err;      /* receives the message of json_pos_error; may be NULL */
    json_t *root;         /* the parsed tree; owned */
    const char *counted;  /* `line` is the line number at this point; lookups in source order resume here */
    unsigned line;
    unsigned lines_before; /* if `text` is a part of a file, the number of lines that precede it */
};

/* A JSON value and its position. Valid as long as the source and the positions of its ancestors are. */
struct json_pos {
    json_t *value;
    const char *at;            /* start of the value in the source text */
    const struct json_pos *up; /* the enclosing array or object, or NULL for the root */
    const char *key;           /* member name, if the parent is an object */
    size_t index;              /* element index, if the parent is an array */
};

/* Parses the source and sets `out` to its root. The caller first sets label, text, warnings and err, and after success
 * calls json_source_fini. Returns 0, jansson's ERR_NOMEM, or ERR_BADARG for invalid JSON, a duplicate key or a
 * non-object root. */
int json_source_parse(struct json_source *t, size_t len, struct json_pos *out) MUST_CHECK;
void json_source_fini(struct json_source *t);

/* Iterates over the values of an array or object in source order:
 *
 *     struct json_pos_iter it = json_pos_iter(&list);
 *     for (struct json_pos p; json_pos_next(&it, &p);) */
struct json_pos_iter {
    const struct json_pos *in;
    const char *at;
    void *member; /* jansson iterator for the next member of an object */
    size_t index;
};
struct json_pos_iter json_pos_iter(const struct json_pos *in);
/* Sets `out` to the next element or member. Returns false at the end. */
bool json_pos_next(struct json_pos_iter *w, struct json_pos *out);

unsigned json_pos_line(struct json_source *t, const struct json_pos *p); /* the first line is 1 */
/* Copies the string at `p`, which must have source text, with the byte 0xNN for each escape from \uef80 to \uefff. This
 * reverses buf_json_bytes. `out` must hold the string's value and a NUL. */
void json_pos_bytes(const struct json_pos *p, char *out);
/* Returns true for null, false, 0, "", [] and {}, which programs write for unset fields. */
bool json_pos_is_empty(const struct json_pos *p);
/* Sets t->err to the message, prefixed with the file, line and JSON path. Returns `code`. */
int json_pos_error(struct json_source *t, const struct json_pos *p, int code, const char *fmt, ...) PRINTF_LIKE(4, 5);
/* Appends a line to t->warnings, prefixed with the file, line and JSON path. */
void json_pos_warn(struct json_source *t, const struct json_pos *p, const char *fmt, ...) PRINTF_LIKE(3, 4);

#endif
