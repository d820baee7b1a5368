/* Writes JSON directly to a buffer, compact or indented by four spaces. Commas and newlines are added automatically:
 *
 *     struct json j = json_begin(&reply->body, is_pretty);
 *     json_open(&j, NULL, '{');
 *     json_text(&j, "Node", "n1");
 *     json_open(&j, "Tags", '[');
 *     json_text(&j, NULL, "blue");
 *     json_close(&j, ']');
 *     json_close(&j, '}');
 *
 * `key` is an ASCII constant that needs no escaping, or NULL inside an array. */
#ifndef BASE_JSON_H
#define BASE_JSON_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "base/buf.h"

struct json {
    struct buf *out;              /* NULL with a visitor */
    struct json_visitor *visitor; /* See json_visit. */
    const char *name;             /* json_name has written this key, and its value comes next. */
    unsigned depth;
    bool is_pretty;
    bool has_member; /* The innermost open object or array is not empty. */
};

/* Receives the values of a writer, to inspect them without encoding and parsing them. `key` is NULL inside an array.
 * All strings are valid only during the call. */
struct json_visitor {
    bool (*wants)(struct json_visitor *v, const char *key);
    void (*open)(struct json_visitor *v, const char *key);
    void (*close)(struct json_visitor *v);
    /* `text` is NULL for a number, a boolean (0 or 1) or null (0). */
    void (*scalar)(struct json_visitor *v, const char *key, const char *text, int64_t number);
};

/* Returns a writer that passes everything to `visitor`, and produces no text. It does not support json_raw. */
static inline struct json json_visit(struct json_visitor *visitor)
{
    return (struct json){.visitor = visitor};
}

/* Returns false if the writer's visitor has no use for the next member. The caller may then skip it. */
static inline bool json_is_wanted(const struct json *j, const char *key)
{
    return j->visitor == NULL || j->visitor->wants(j->visitor, key);
}

static inline struct json json_begin(struct buf *out, bool is_pretty) /* The writer borrows and appends to `out`. */
{
    return (struct json){.out = out, .is_pretty = is_pretty};
}

/* Begins an object or an array. `bracket` is '{' or '['. `key` is its name in the enclosing object, or NULL. */
void json_open(struct json *j, const char *key, char bracket);
/* Ends the innermost object or array. `bracket` is '}' or ']'. */
void json_close(struct json *j, char bracket);
void json_text(struct json *j, const char *key, const char *text); /* Writes null if `text` is NULL. */
void json_int(struct json *j, const char *key, int64_t n);
void json_uint(struct json *j, const char *key, uint64_t n);
void json_bool(struct json *j, const char *key, bool value);
/* Writes compact JSON that is already encoded: one value or several members. Do not use with is_pretty. */
void json_raw(struct json *j, const char *key, const char *raw, size_t len);
/* Escapes and writes an untrusted key, which must stay valid until the caller has begun the value with a NULL key. */
void json_name(struct json *j, const char *name);
/* Writes a string member with an untrusted key. */
void json_text_named(struct json *j, const char *name, const char *text);

#endif
