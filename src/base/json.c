/* Writes JSON text to a buffer. Constant keys are written verbatim; all other strings are escaped. */
#include "base/json.h"

#include <inttypes.h>

/* Starts a new, indented line in pretty output. Does nothing in compact output. */
static void put_newline(struct json *j)
{
    if (!j->is_pretty)
        return;
    buf_putc(j->out, '\n');
    for (unsigned i = 0; i < j->depth; i++)
        buf_append(j->out, "    ", 4);
}

/* Writes the comma and line break that precede a member or element, unless json_name has already done so for this
 * value. */
static void begin_member(struct json *j)
{
    if (j->name != NULL) {
        j->name = NULL;
        return;
    }
    if (j->has_member)
        buf_putc(j->out, ',');
    if (j->depth > 0)
        put_newline(j);
    j->has_member = true;
}

/* Writes the space after a colon in pretty output. */
static void put_space(struct json *j)
{
    if (j->is_pretty)
        buf_putc(j->out, ' ');
}

/* Writes the comma, indentation and key that precede a value. */
static void begin_value(struct json *j, const char *key)
{
    begin_member(j);
    if (key == NULL)
        return;
    size_t len = strlen(key);
    uint8_t *to = buf_reserve(j->out, len + 3);
    if (to == NULL)
        return;
    to[0] = to[len + 1] = '"';
    memcpy(to + 1, key, len);
    to[len + 2] = ':';
    j->out->len += len + 3;
    put_space(j);
}

/* Returns the key of the next value for a visitor: the one from json_name, or else `key`. */
static const char *take_key(struct json *j, const char *key)
{
    const char *name = j->name;
    j->name = NULL;
    return name != NULL ? name : key;
}

/* Returns false if there is no visitor, so that the caller must write text. */
static bool visit_scalar(struct json *j, const char *key, const char *text, int64_t number)
{
    if (j->visitor == NULL)
        return false;
    j->visitor->scalar(j->visitor, take_key(j, key), text, number);
    return true;
}

void json_name(struct json *j, const char *name)
{
    if (j->visitor == NULL) {
        begin_member(j);
        buf_json_string(j->out, name, strlen(name));
        buf_putc(j->out, ':');
        put_space(j);
    }
    j->name = name;
}

void json_open(struct json *j, const char *key, char bracket)
{
    if (j->visitor != NULL) {
        j->visitor->open(j->visitor, take_key(j, key));
        return;
    }
    begin_value(j, key);
    buf_putc(j->out, bracket);
    j->depth++;
    j->has_member = false;
}

void json_close(struct json *j, char bracket)
{
    if (j->visitor != NULL) {
        j->visitor->close(j->visitor);
        return;
    }
    j->depth--;
    if (j->has_member)
        put_newline(j);
    buf_putc(j->out, bracket);
    j->has_member = true;
}

void json_text(struct json *j, const char *key, const char *text)
{
    if (visit_scalar(j, key, text, 0))
        return;
    begin_value(j, key);
    if (text != NULL)
        buf_json_string(j->out, text, strlen(text));
    else
        buf_puts(j->out, "null");
}

void json_text_named(struct json *j, const char *name, const char *text)
{
    json_name(j, name);
    json_text(j, NULL, text);
}

void json_uint(struct json *j, const char *key, uint64_t n)
{
    if (visit_scalar(j, key, NULL, (int64_t)n))
        return;
    char digits[20];
    size_t at = sizeof(digits);
    begin_value(j, key);
    do
        digits[--at] = (char)('0' + n % 10);
    while ((n /= 10) > 0);
    buf_append(j->out, digits + at, sizeof(digits) - at);
}

void json_int(struct json *j, const char *key, int64_t n)
{
    if (visit_scalar(j, key, NULL, n))
        return;
    begin_value(j, key);
    buf_printf(j->out, "%" PRId64, n);
}

void json_bool(struct json *j, const char *key, bool value)
{
    if (visit_scalar(j, key, NULL, value))
        return;
    begin_value(j, key);
    buf_puts(j->out, value ? "true" : "false");
}

void json_raw(struct json *j, const char *key, const char *raw, size_t len)
{
    begin_value(j, key);
    buf_append(j->out, raw, len);
}
