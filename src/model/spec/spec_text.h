/* The text format in which stores save the optional attributes of an instance (attribute.h):
 *
 *     author admin
 *     tag blue
 *     meta path=/a=b
 *     port stats 9/udp
 *     check http://:8080/healthz
 *     region eu-west-1a
 *     addr office 203.0.113.7
 *
 * Backslashes and newlines in values are escaped as `\\` and `\n`. A round trip preserves the values and their order
 * within each attribute. The stores save the ID, address, port, lease, weight and priority separately. */
#ifndef MODEL_SPEC_SPEC_TEXT_H
#define MODEL_SPEC_SPEC_TEXT_H

#include "base/buf.h"
#include "base/writer.h"
#include "model/spec/spec.h"

/* Appends one line for each optional attribute value of `d`, without a final newline. */
void spec_text_write(const struct instance_spec *d, struct buf *out);

/* Writes an attribute as a member of an open map. A number or string that is not set is null. */
void attribute_write(struct writer *w, const struct instance_spec *d, enum attribute_id id);

/* Reusable scratch memory for parsing. Zero it before use, and free it with spec_text_fini. */
struct spec_text {
    struct attribute_lists lists;
    size_t cap; /* Capacity of each list. */
};
/* Parses `text` in place and sets the optional attributes of `in`, which then point into `text` and `t`. The values are
 * validated later, by spec_new. Returns 0 or ERR_FORMAT. */
int spec_text_read(struct spec_text *t, char *text, struct spec_input *in, struct err *e) MUST_CHECK;
void spec_text_fini(struct spec_text *t);

#endif
