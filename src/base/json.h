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
    struct buf *out;
    unsigned depth;
    bool is_pretty;
    bool has_member;    /* The innermost open object or array is not empty. */
    bool has_name;      /* json_name has written a key, and its value comes next. */
    const char *wanted; /* See json_is_wanted. */
};

/* Returns false if the reader of this output has no use for the member `key`, which may be NULL. That is so if
 * j->wanted is a text that does not contain the key. The caller may then save the work of writing the member. */
static inline bool json_is_wanted(const struct json *j, const char *key)
{
    return j->wanted == NULL || key == NULL || strstr(j->wanted, key) != NULL;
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
/* Escapes and writes an untrusted key. The caller then writes the value with a NULL key. */
void json_name(struct json *j, const char *name);
/* Writes a string member with an untrusted key. */
void json_text_named(struct json *j, const char *name, const char *text);

#endif
