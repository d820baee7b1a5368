/* Splits a container engine's response into JSON objects as it arrives. The reader only counts braces outside strings.
 * jansson validates each object that this yields. */
#include "agent/container/objects.h"

#include <string.h>

#include "base/text/cstr.h"

#define ESCAPED_NUL         "\\u0000"
#define ESCAPED_REPLACEMENT "\\ufffd"
#define ESCAPE_LEN          6

void object_reader_init(struct object_reader *r, object_fn *on_object, void *arg)
{
    *r = (struct object_reader){.on_object = on_object, .arg = arg};
    buf_init(&r->text, OBJECT_BYTES_MAX);
}

void object_reader_fini(struct object_reader *r)
{
    buf_fini(&r->text);
}

static void replace_nuls(char *text, size_t len)
{
    size_t at = 0;
    while (at + ESCAPE_LEN <= len) {
        char *escape = memchr(text + at, '\\', len - at - ESCAPE_LEN + 1);
        if (escape == NULL)
            return;
        if (memcmp(escape, ESCAPED_NUL, ESCAPE_LEN) == 0)
            memcpy(escape, ESCAPED_REPLACEMENT, ESCAPE_LEN);
        at = (size_t)(escape - text) + 2; /* The escaped character may be a backslash. */
    }
}

static void deliver(struct object_reader *r)
{
    json_t *object = NULL;
    if (!r->text.failed) {
        replace_nuls((char *)r->text.data, r->text.len);
        /* Some resource limits exceed the range of jansson's integers. */
        object = json_loadb((const char *)r->text.data, r->text.len, JSON_DECODE_INT_AS_REAL, NULL);
    }
    buf_reset(&r->text);
    if (object != NULL)
        r->on_object(r->arg, object);
    json_decref(object);
}

/* Advances by one character of an object. Returns true if it is the last. */
static bool step(struct object_reader *r, char c)
{
    if (r->is_escaped)
        r->is_escaped = false;
    else if (c == '"')
        r->is_in_string = !r->is_in_string;
    else if (r->is_in_string)
        r->is_escaped = c == '\\';
    else if (c == '{')
        r->depth++;
    else if (c == '}')
        r->depth--;
    return r->depth == 0;
}

void object_reader_feed(struct object_reader *r, const char *data, size_t len)
{
    size_t start = 0;
    for (size_t at = 0; at < len; at++) {
        bool is_between_objects = r->depth == 0 && data[at] != '{';
        if (is_between_objects) {
            start = at + 1;
        } else if (step(r, data[at])) {
            buf_append(&r->text, data + start, at + 1 - start);
            deliver(r);
            start = at + 1;
        }
    }
    if (start < len)
        buf_append(&r->text, data + start, len - start);
}

json_t *object_child(const json_t *object, const char *parent, const char *key)
{
    return json_object_get(json_object_get(object, parent), key);
}

const char *object_text(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return cstr_or_empty(text);
}
