/* Decodes JSON objects, such as service and check definitions, according to tables that give each key's name and type.
 *
 * Strict mode is for files, which people write: unknown and repeated keys are errors, and ignored keys are warnings.
 * Lenient mode is for HTTP clients, which serialise whole structs: it skips repeated keys and any key that is false, []
 * or {}, and accepts durations in nanoseconds. In both modes null means "not set", as does "" for a string or a
 * duration.
 *
 * Functions that return int return 0, or ERR_BADARG or ERR_LIMIT with a message in decoder.text.err. */
#ifndef CONTROL_SERVICEFILE_FIELD_H
#define CONTROL_SERVICEFILE_FIELD_H

#include "base/arena.h"
#include "base/array.h"
#include "control/servicefile/json_pos.h"

#define FIELDS_MAX 64 /* maximum rows in one field table */

struct decoder {
    struct json_source text;
    struct arena arena; /* decoded values point into this or into the JSON; the caller frees both */
    bool is_lenient;
    bool is_backup;                                                     /* Strings are read with json_pos_bytes. */
    bool (*skips_unknown)(struct decoder *d, const struct json_pos *p); /* exempts unknown keys; may be NULL */
    /* Stores the command of a script check, a list of strings, and returns the script's name, which lives at least as
     * long as the arena. If this is NULL, commands are rejected. */
    const char *(*add_command)(struct decoder *d, const json_t *args);
    void *command_arg;                      /* for add_command */
    const struct field *warned[FIELDS_MAX]; /* each ignored field is reported only once */
    size_t n_warned;
};

enum field_type {
    FIELD_IGNORED,
    FIELD_REJECTED,  /* unsupported: an error unless the value is empty or zero */
    FIELD_TOLERATED, /* unsupported: ignored in strict mode, so that Consul's files load, and otherwise rejected */
    FIELD_STRING,
    FIELD_NUMBER, /* an integer, or a string that the consumer validates */
    FIELD_FLAG,   /* stored only if it is true */
    FIELD_DURATION,
    FIELD_OBJECT, /* its `members` are decoded into the same target */
    FIELD_ANY,    /* the callback decodes the JSON value */
};

struct field_value {
    const struct field *field;
    struct json_pos pos;
    const char *text; /* a scalar in the syntax of REGISTER; NULL if it is not set */
    uint64_t ms;      /* the value of a duration */
};

struct field {
    const char *key;
    enum field_type type;
    /* Without a callback, the value is copied to the struct field_value at offset `arg` of the target. */
    int (*store)(struct decoder *d, const struct field_value *v, void *target);
    size_t arg;
    const char *hint;     /* for error messages: why the field is rejected, or the expected form */
    const char *fallback; /* a string that is equivalent to omitting the field */
    const struct field_table *members;
    bool is_block;        /* In strict mode, its object may be wrapped in a list, as by converters from HCL. */
    const char *option;   /* the check spec option or the metadata key that the field sets */
    unsigned check_types; /* for check fields: bitmask of further check types that accept the field */
};

struct field_table {
    const char *name; /* names the object in error messages, such as "a service" */
    const struct field *rows;
    size_t n_rows;
};

/* Compares without regard to case and '_', because Consul's API has ServiceID where its files have service_id. */
bool field_key_equals(const char *a, const char *b);
/* Decodes the members of a JSON object into `target`, in source order. */
int fields_decode(struct decoder *d, const struct json_pos *object, const struct field_table *table,
                  void *target) MUST_CHECK;
/* Converts the JSON scalar at v->pos to v->text, which is NULL for a flag that is false. A duration also sets v->ms.
 * Returns 0 or ERR_BADARG. */
int field_parse(struct decoder *d, enum field_type type, struct field_value *v) MUST_CHECK;
/* Like json_pos_is_empty, but also true for an object whose members are all blank, such as an unset Go struct. */
bool field_is_blank(const struct json_pos *p);
/* Returns the object in a list of one object, in the place of that list. Returns any other value unchanged. */
struct json_pos field_unwrap_block(const struct json_pos *p);
/* Returns the value of the member whose key equals `key` as in field_key_equals, or NULL if it is missing or empty. */
json_t *field_member(const struct json_pos *object, const char *key);
/* Warns that a field is ignored, once per field and decoder. */
void field_warn_ignored(struct decoder *d, const struct field_value *v);

/* Sets the decoder's error message, prefixed with the source position `place`, and returns ERR_BADARG. */
#define decoder_error(d, place, ...) json_pos_error(&(d)->text, place, ERR_BADARG, __VA_ARGS__)
/* Returns a copy of a string in the arena. */
const char *decoder_copy(struct decoder *d, const char *text);

#endif
