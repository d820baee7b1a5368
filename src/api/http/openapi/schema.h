/* Describes the types of the HTTP API, and writes them as OpenAPI 3.0 schemas. Private to http/.
 *
 * Routes, parameters and members give their type as text:
 *
 *     string, boolean, null, int64, uint16
 *     integer                                     an int64 that is not negative
 *     positive16                                  a uint16 that is not 0
 *     flag                                        a query parameter without a value
 *     one of yes no                               a string that is one of the remaining words
 *     Instance                                    the struct api_type with this name
 *     array of TYPE, map of TYPE
 *     WORD or TYPE                                as in "null or map of string"
 *
 * The type of a member or a parameter may start with "optional". tests/system/api/http/test_openapi.py compares all
 * descriptions with the server's behaviour. */
#ifndef API_HTTP_OPENAPI_SCHEMA_H
#define API_HTTP_OPENAPI_SCHEMA_H

#include "base/json.h"

struct field_table;

/* Members of an object that have the same type. A table ends with NULL names. */
struct api_member {
    const char *names; /* separated by spaces */
    const char *type;
    const char *help; /* may be NULL */
};
#define API_MEMBERS(...) ((const struct api_member[]){__VA_ARGS__, {0}})

/* A named type. It is an object unless `alias` or `words` is set. A table ends with a NULL name. */
struct api_type {
    const char *name;
    const char *help;                 /* may be NULL */
    const char *alias;                /* the type that the name stands for */
    const char *const *words;         /* the values of a string; NULL-terminated */
    const struct api_member *members; /* may be NULL */
    const struct api_member *shared;  /* further members, which other types have too; may be NULL */
    /* These two add the rows of a table as members, except those that `members`, `shared` or `omitted` names. */
    const struct field_table *fields; /* the decoder of a request; all its members are optional */
    bool has_attributes;              /* ATTRIBUTE_TABLE, as attribute_write shows it */
    const char *omitted;              /* separated by spaces; may be NULL */
    const char *needs_any;            /* optional members of which one must be present, like `omitted` */
    bool is_closed;                   /* The server rejects unknown members. */
};
extern const struct api_type api_native_types[]; /* native.c */
extern const struct api_type api_consul_types[]; /* consul.c */

/* Writes the schema of a type. `key` is its name in the enclosing object, or NULL. `help` may be NULL. */
void schema_write(struct json *j, const char *key, const char *type, const char *help);
/* Adds the schema of each named type to the open object. */
void schema_write_named_types(struct json *j);
/* Removes the word "optional" from the start of *type, and returns true if it was there. */
bool schema_take_optional(const char **type);

/* ── parameters.c ── */

struct http_route;
/* Writes the array "parameters" of a route's operation. */
void parameters_write(struct json *j, const struct http_route *r);

#endif
