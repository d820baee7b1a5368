/* Parses RESP2 and RESP3 replies, including push frames, into a tree of values.
 *
 * The parser performs no I/O itself but reads through a callback. Depth, element count and size are limited. */
#ifndef CLIENT_REPLY_H
#define CLIENT_REPLY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

#define REPLY_DEPTH_MAX 8
#define REPLY_ITEMS_MAX 4000000                /* elements per list */
#define REPLY_BYTES_MAX (UINT64_C(1024) << 20) /* total size of the bulk strings in one reply */

enum reply_type { REPLY_NULL, REPLY_TEXT, REPLY_ERROR, REPLY_NUMBER, REPLY_BOOL, REPLY_LIST };

struct reply {
    enum reply_type type;
    bool is_map;         /* the REPLY_LIST is a map, whose keys and values alternate in `items` */
    char *text;          /* for REPLY_TEXT and REPLY_ERROR; NUL-terminated and owned */
    size_t len;          /* length of `text` in bytes */
    int64_t number;      /* for REPLY_NUMBER; 1 or 0 for REPLY_BOOL */
    struct reply *items; /* for REPLY_LIST; owned */
    size_t n;
};

/* A buffered input stream. `read` blocks until data is available. It returns the number of bytes, 0 at the end of the
 * stream, or a negative error code with a message in `e`. */
struct reply_source {
    int (*read)(void *arg, void *to, size_t cap, struct err *e);
    void *arg;
    size_t at, end;
    char bytes[16384];
};

void reply_source_init(struct reply_source *s, int (*read)(void *arg, void *to, size_t cap, struct err *e), void *arg);
/* Reads one reply, which may be a REPLY_ERROR; free it with reply_fini. Returns 0, ERR_IO on EOF or a read error,
 * ERR_FORMAT for invalid RESP, or ERR_LIMIT. After an error, `out` is empty. */
int reply_read(struct reply_source *s, struct reply *out, struct err *e) MUST_CHECK;
/* Starts reading a long list incrementally: `out` becomes an empty list, and the caller reads its *n items with
 * reply_read. Any other reply is read completely, and *n is 0. */
int reply_read_head(struct reply_source *s, struct reply *out, size_t *n, struct err *e) MUST_CHECK;
void reply_fini(struct reply *r);
/* Removes the nulls with which the server pads a long list whose items were removed while it was being sent. */
void reply_trim_padding(struct reply *list);
struct reply reply_take(struct reply *r);                  /* moves the value out, and leaves a null */
void reply_append(struct reply *list, struct reply *item); /* moves the item likewise */
/* Appends the items of `from`, which may have any type, to `list`, and frees `from`. */
void reply_move_items(struct reply *list, struct reply *from);
/* Returns true for an error reply that starts with `code`, such as "NOAUTH". */
bool reply_is_error(const struct reply *r, const char *code);
/* Returns true for an UNAVAILABLE error. It is temporary, and another cluster node may be able to serve the request. */
bool reply_is_unavailable(const struct reply *r);

/* Converts an error reply to ERR_NOAUTH or else ERR_UNAVAILABLE, with the server's message. */
int reply_to_error(const struct reply *r, struct err *e);
/* Returns 0 if the reply to `command` has the type, which is REPLY_LIST or REPLY_TEXT. Otherwise frees it, and returns
 * the result of reply_to_error or ERR_FORMAT. */
int reply_expect(struct reply *r, enum reply_type type, const char *command, struct err *e) MUST_CHECK;
const char *reply_text(const struct reply *r, const char *fallback); /* `fallback` unless `r` is a string */
/* Returns the value of a field in a map, or NULL if `map` is not a list or lacks the field. */
const struct reply *reply_field(const struct reply *map, const char *name);
/* Returns a string field of a map, or `fallback` if the field is missing or has another type. */
const char *reply_field_text(const struct reply *map, const char *name, const char *fallback);
/* Returns an integer field of a map, or `fallback` if the field is missing or has another type. */
int64_t reply_field_number(const struct reply *map, const char *name, int64_t fallback);
/* Returns a list or map field. The result is an empty list if the field is missing or has another type. */
const struct reply *reply_field_list(const struct reply *map, const char *name);
bool reply_field_is_true(const struct reply *map, const char *name); /* false unless the field is the boolean true */

#endif
