/* The values in etcd are lines of text, `word value`, so that `etcdctl get` shows them to people. One table of rows
 * writes and reads each kind of them:
 *
 *     static const struct record_field rows[] = {{"owner", offsetof(struct thing, owner)},
 *                                         {"lease_ms", offsetof(struct thing, lease_ms), .is_number = true}};
 *
 * A text must hold no line end. Words that are not in the table are skipped: a later version wrote them. */
#ifndef CLUSTER_FIELDS_H
#define CLUSTER_FIELDS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"

struct record_field {
    const char *word;
    size_t at; /* offset of a const char *, or of a uint64_t */
    bool is_number;
};

/* Each field on a line of its own; none for NULL and 0. */
void fields_format(const struct record_field *rows, size_t n, const void *from, struct buf *out);
/* Takes `text` apart in place, up to its end or an empty line; what follows that goes to *rest ("" if there is
 * nothing). Fields that it does not have are left alone. ERR_FORMAT, with the line. */
int fields_parse(const struct record_field *rows, size_t n, char *text, void *to, char **rest,
                 struct err *e) MUST_CHECK;

#define FIELDS_SHORT_MAX 1024
/* The same for a value of less than FIELDS_SHORT_MAX bytes, copied to `room`: the texts point into that. */
int fields_parse_short(const struct record_field *rows, size_t n, const char *value, size_t len,
                       char room[FIELDS_SHORT_MAX], void *to) MUST_CHECK;

#endif
