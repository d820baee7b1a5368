/* Error messages may quote untrusted input. Control characters are therefore replaced, so that a message remains a
 * single line in the log and in a RESP error reply. */
#include "base/err.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/text/number.h"
#include "base/text/utf8.h"

static void replace_control_chars(char *text)
{
    uint8_t *at = (uint8_t *)text;
    const uint8_t *end = at + strlen(text);
    while (at < end) {
        size_t len = utf8_char_len(at, (size_t)(end - at));
        if (len > 0 && utf8_is_control(at, len))
            memset(at, '?', len);
        at += len > 0 ? len : 1;
    }
}

int err_set(struct err *e, int code, const char *fmt, ...)
{
    if (e == NULL)
        return code;
    va_list args;
    va_start(args, fmt);
    int n = vsnprintf(e->text, sizeof(e->text), fmt, args);
    va_end(args);
    if (n < 0)
        e->text[0] = '\0';
    replace_control_chars(e->text);
    e->code = code;
    return code;
}

unsigned err_line(const struct err *e)
{
    const char *end = strstr(e->text, ": ");
    if (end == NULL || memchr(e->text, '"', (size_t)(end - e->text)) != NULL)
        return 0;
    const char *digits = end;
    while (digits > e->text && isdigit((unsigned char)digits[-1]))
        digits--;
    return digits > e->text && digits[-1] == ':' ? (unsigned)number_at_start(digits) : 0;
}

const char *err_string(int code)
{
    switch (code) {
#define ERR_CASE(name, value, word, text)                                                                              \
    case value:                                                                                                        \
        return text;
        ERR_TABLE(ERR_CASE)
#undef ERR_CASE
    case 0:
        return "no error";
    default:
        return "unknown error";
    }
}

const char *err_prefix(int code)
{
    switch (code) {
#define ERR_CASE(name, value, word, text)                                                                              \
    case value:                                                                                                        \
        return word;
        ERR_TABLE(ERR_CASE)
#undef ERR_CASE
    default:
        return "UNAVAILABLE";
    }
}

int err_set_code(struct err *e, int code)
{
    return err_set(e, code, "%s", err_string(code));
}
