/* The decoder for Consul's service and check definitions, shared by service files, `rollcall import` and the HTTP API.
 * It checks the form of a definition. The caller supplies defaults, and spec_new validates the values.
 *
 * Results point into the JSON and the decoder's arena. field.h describes the two modes and the errors. */
#ifndef SERVICEFILE_DEFINITION_H
#define SERVICEFILE_DEFINITION_H

#include "registry/spec.h"
#include "servicefile/field.h"

struct definition_check {
    const char *spec;               /* in the syntax of registry/check_spec.h */
    const char *id, *name, *status; /* NULL if not set; always NULL in strict mode */
};

/* A single attribute, or one item of a repeatable attribute. */
struct definition_item {
    struct definition_item *next;
    const char *key, *value;       /* the arguments for attribute_add */
    struct definition_check check; /* only for ATTRIBUTE_CHECK */
    struct json_pos pos, parent;   /* pos.up points to `parent`, a copy, because the original was on the stack */
};

/* A zeroed struct is an empty definition. */
struct definition {
    struct field_value name, address, port, lease, draining;
    struct definition_item *first[N_REGISTER_OPTIONS], *last[N_REGISTER_OPTIONS]; /* a list for each attribute */
    size_t n_items;
};

/* Decodes the object at `p` into an empty definition. The positions in the result are valid as long as `p` is. */
int definition_decode(struct decoder *d, const struct json_pos *p, struct definition *def) MUST_CHECK;
/* Decodes one check, which in strict mode may also be a string with a check spec. */
int definition_decode_check(struct decoder *d, const struct json_pos *p, struct definition_check *out) MUST_CHECK;
/* Appends an attribute value that has no position in the JSON source. The strings are not copied. */
int definition_add(struct decoder *d, struct definition *def, enum attribute_id id, const char *key,
                   const char *value) MUST_CHECK;
/* Allocates attribute lists in the decoder's arena, each large enough for all items of the definition. */
int definition_lists(struct decoder *d, const struct definition *def, struct attribute_lists *out) MUST_CHECK;
/* Builds the input for spec_new, without a lease. */
int definition_input(struct decoder *d, const struct definition *def, struct spec_input *out) MUST_CHECK;

#endif
