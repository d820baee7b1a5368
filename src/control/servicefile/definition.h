/* The decoder for Consul's service and check definitions, shared by service files, `rollcall import` and the HTTP API.
 * It checks the form of a definition. The caller supplies defaults, and spec_new validates the values.
 *
 * Results point into the JSON and the decoder's arena. field.h describes the two modes and the errors. */
#ifndef CONTROL_SERVICEFILE_DEFINITION_H
#define CONTROL_SERVICEFILE_DEFINITION_H

#include "control/servicefile/field.h"
#include "model/spec/spec.h"

#define DEFINITION_CHECKS_MAX 64 /* equals spec_default_limits.checks */

/* Field rows for the scopes of Consul Enterprise. */
#define DEFINITION_SCOPE(key)                                                                                          \
    {                                                                                                                  \
        key, FIELD_REJECTED, .fallback = "default", .hint = "only the " key " \"default\" is supported"                \
    }

/* The fields of a service and of a check. They also generate the request schemas in api/http/openapi. */
extern const struct field_table definition_service_fields, definition_check_fields;

struct definition_check {
    const char *spec;                           /* in the syntax of model/spec/check_spec.h */
    const char *id, *name, *notes, *service_id; /* NULL if not set */
    const char *result, *output;                /* only for an external check (META_RESULT) */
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
    struct field_value name, address, port, lease, draining, is_static, warning_weight;
    const struct definition_item *default_port; /* the named port that Consul's "default" marks, or NULL */
    struct definition_item *first[N_REGISTER_OPTIONS], *last[N_REGISTER_OPTIONS]; /* a list for each attribute */
    size_t n_items;
    bool has_passing_weight; /* The weight is from Consul's `weights` object. */
    bool has_skipped_check;  /* see definition_skips_check */
};

/* Decodes the object at `p` into an empty definition. The positions in the result are valid as long as `p` is. */
int definition_decode(struct decoder *d, const struct json_pos *p, struct definition *def) MUST_CHECK;
/* Decodes one check, which in strict mode may also be a string with a check spec. */
int definition_decode_check(struct decoder *d, const struct json_pos *p, struct definition_check *out) MUST_CHECK;
/* In strict mode, returns true and warns if the check at `p` has one of Consul's types that rollcall cannot run. Call
 * it before definition_decode_check, which rejects such a check. */
bool definition_skips_check(struct decoder *d, const struct json_pos *p);
/* Appends an attribute value that has no position in the JSON source. The strings are not copied. */
void definition_add(struct decoder *d, struct definition *def, enum attribute_id id, const char *key,
                    const char *value);
/* Appends the metadata with the key `prefix` + `suffix`. Does nothing if `value`, which is not copied, is NULL. */
void definition_add_meta(struct decoder *d, struct definition *def, const char *prefix, const char *suffix,
                         const char *value);
/* Appends a check, or replaces the one with the same CheckID. */
int definition_put_check(struct decoder *d, struct definition *def, const struct definition_check *c) MUST_CHECK;
/* Gives Consul's default CheckID to the checks that have none. */
int definition_name_checks(struct decoder *d, struct definition *def, const char *service_id) MUST_CHECK;
/* Appends each check's CheckID, name, notes and external result to the definition's metadata. A CheckID is omitted if
 * it is the default for `service_id`, which may be NULL. */
int definition_describe_checks(struct decoder *d, struct definition *def, const char *service_id) MUST_CHECK;
/* Allocates attribute lists in the decoder's arena, each large enough for all items of the definition. */
void definition_lists(struct decoder *d, const struct definition *def, struct attribute_lists *out);
/* Builds the input for spec_new, without a lease. */
void definition_input(struct decoder *d, const struct definition *def, struct spec_input *out);

#endif
