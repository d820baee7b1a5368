/* The optional attributes of an instance (attribute.h) as lines of text, for the stores:
 *
 *     tag blue
 *     meta path=/a=b
 *     port stats 9/udp
 *     check http://:8080/healthz interval=10s
 *     region eu-west-1a
 *     addr office 203.0.113.7
 *
 * A backslash and a line end inside a value are written `\\` and `\n`. What was written is read as the same, in the
 * same order within each kind. The stores keep the ID, address, port, lease, weight and priority separately. */
#ifndef REGISTRY_DESCRIPTION_TEXT_H
#define REGISTRY_DESCRIPTION_TEXT_H

#include "base/buf.h"
#include "base/json.h"
#include "registry/description.h"

/* Appends the lines of `d`, without a line end after the last; nothing if it has none of all that. */
void description_text_write(const struct description *d, struct buf *out);

/* Writes an attribute as a member of an open object. A number or string that is not set is null. */
void attribute_json(struct json *j, const struct description *d, enum attribute_id id);

/* Memory for the parts of one text after the other: zero it, and give it back by fini. */
struct description_text {
    struct attribute_lists lists;
    size_t cap; /* of each list */
};
/* Takes the lines apart in place and points those parts of `in` to them: valid while `text` and `t` are left alone.
 * Whether they make a good instance is for description_new to say. ERR_FORMAT, with the line; ERR_NOMEM. */
int description_text_read(struct description_text *t, char *text, struct description_input *in,
                          struct err *e) MUST_CHECK;
void description_text_fini(struct description_text *t);

#endif
