/* Splits a response of a container engine into JSON objects as it arrives. The response may be one object, an array of
 * objects, or an endless sequence of them, and only one object is in memory at a time.
 *
 * An image chooses some of the text, so one object must not spoil the others: the reader skips an object that is
 * malformed or too large, and replaces \u0000, which jansson rejects in a key, by \ufffd. */
#ifndef AGENT_CONTAINER_OBJECTS_H
#define AGENT_CONTAINER_OBJECTS_H

#include <jansson.h>

#include "base/buf.h"

#define OBJECT_BYTES_MAX (512 * 1024)

/* Receives an object, which is freed after the call unless the callee takes a reference. All its numbers are reals. */
typedef void object_fn(void *arg, json_t *object);

struct object_reader {
    struct buf text; /* the incomplete object */
    size_t depth;
    bool is_in_string, is_escaped;
    object_fn *on_object;
    void *arg;
};

void object_reader_init(struct object_reader *r, object_fn *on_object, void *arg);
void object_reader_fini(struct object_reader *r);
/* Reads the next `len` bytes, and calls on_object for each object that they complete. */
void object_reader_feed(struct object_reader *r, const char *data, size_t len);

/* Returns the member `key` of the member `parent`, or NULL. Accepts NULL and values of any type. */
json_t *object_child(const json_t *object, const char *parent, const char *key);
/* Returns the string member `key`, or "" if there is none. Accepts NULL and values of any type. */
const char *object_text(const json_t *object, const char *key);

#endif
