/* Converts between structs and the `name value` lines in which the cluster stores its records in etcd. The format is
 * text, so that `etcdctl get` displays the records readably. One table of fields drives both directions for each kind
 * of value:
 *
 *     static const struct record_field rows[] = {{"owner", offsetof(struct thing, owner)},
 *                                                {"lease_ms", offsetof(struct thing, lease_ms), true}};
 *
 * Strings must not contain a newline. Unknown fields are skipped, so adding one needs no new ETCD_FORMAT. */
#ifndef CLUSTER_FIELDS_H
#define CLUSTER_FIELDS_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"

struct record_field {
    const char *name;
    size_t offset; /* Offset of the struct member: a uint64_t if is_number, otherwise a const char *. */
    bool is_number;
};

/* Appends one line per field of the struct `from`. Fields that are NULL or 0 are omitted. */
void fields_format(const struct record_field *rows, size_t n, const void *from, struct buf *out);
/* Parses `text` in place into the struct `to`, up to the end or an empty line, and sets `*rest` to the remainder
 * (possibly ""). Members without a line are left unchanged. Returns 0, or ERR_FORMAT with the offending line in `e`. */
int fields_parse(const struct record_field *rows, size_t n, char *text, void *to, char **rest,
                 struct err *e) MUST_CHECK;

#define FIELDS_SHORT_MAX 1024
/* Like fields_parse, for a value shorter than FIELDS_SHORT_MAX. The parsed strings point into `scratch`. */
int fields_parse_short(const struct record_field *rows, size_t n, const char *value, size_t len,
                       char scratch[FIELDS_SHORT_MAX], void *to) MUST_CHECK;

#endif
