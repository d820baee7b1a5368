/* What the files that read service files share. Private to config/. */
#ifndef SERVICEFILE_READER_H
#define SERVICEFILE_READER_H

#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "servicefile/file.h"
#include "servicefile/json_pos.h"

/* ── a reading ── */

#define FIELDS_MAX   64 /* rows of a table */
#define FIELD_TABLES 3

struct service_reader {
    struct place_text text;
    const struct service_file_options *options;
    struct arena arena;
    struct service_file *file;
    size_t cap;                    /* of file->items */
    uint64_t warned[FIELD_TABLES]; /* bits of the rows that were warned about */
    bool warned_remove;
};

/* A key of an object. Keys are compared without case and '_', because Consul's HTTP interface writes ServiceID where
 * its files write service_id. */
struct field {
    const char *key;
    int (*read)(struct service_reader *r, const struct place *p, void *into);
    const char *refusal; /* without `read`: what to do instead; NULL: the key means nothing here, which is a warning */
};
struct field_table {
    const char *what;         /* "a service" */
    unsigned number;          /* in service_reader.warned */
    const struct field *rows; /* ends with a NULL key */
};
/* Reads each member of an object that is set to something. */
int fields_read(struct service_reader *r, const struct place *object, const struct field_table *table,
                void *into) MUST_CHECK;

int reader_nomem(struct service_reader *r);
/* A text, or a refusal that says so. */
int reader_text(struct service_reader *r, const struct place *p, const char **out) MUST_CHECK;
/* A number, or a text of it, as text. */
int reader_number(struct service_reader *r, const struct place *p, const char **out) MUST_CHECK;
int reader_bool(struct service_reader *r, const struct place *p, bool *out) MUST_CHECK;
/* "10s" as everywhere here, or "1m30s" and "1.5s" as Consul writes them. */
int reader_duration(struct service_reader *r, const struct place *p, uint64_t *ms) MUST_CHECK;

/* instance.c: an instance, as an object or as "10.0.0.5:8080", becomes an item of the file. `service`: the name
 * that stands before the list; NULL: the object has one. */
int reader_object(struct service_reader *r, const struct place *p, const char *service) MUST_CHECK;
int reader_pair(struct service_reader *r, const struct place *p, const char *service) MUST_CHECK;

/* check.c: a check, in Consul's form or as a spec, as the text of a spec. */
int reader_check(struct service_reader *r, const struct place *p, const char **out) MUST_CHECK;

#endif
