/* Formats error messages and describes error codes.
 *
 * Error messages may quote untrusted input. They pass through visible_copy, so that a message shows its cause, and
 * remains a single line in the log and in a RESP error reply. */
#include "base/err.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/text/utf8.h"
#include "base/text/visible.h"

PRINTF_LIKE(3, 0) static void set_message(struct err *e, int code, const char *fmt, va_list args)
{
    char text[ERR_TEXT_MAX + 4]; /* A character that is cut here does not fit into the message. */
    if (vsnprintf(text, sizeof(text), fmt, args) < 0)
        text[0] = '\0';
    visible_copy(e->text, sizeof(e->text), text);
    e->code = code;
    e->file[0] = '\0';
    e->line = 0;
    e->os_errno = 0;
}

int err_set(struct err *e, int code, const char *fmt, ...)
{
    if (e == NULL)
        return code;
    va_list args;
    va_start(args, fmt);
    set_message(e, code, fmt, args);
    va_end(args);
    return code;
}

int err_in_file(struct err *e, int code, const char *file, int os_errno, const char *fmt, ...)
{
    if (e == NULL)
        return code;
    va_list args;
    va_start(args, fmt);
    set_message(e, code, fmt, args);
    va_end(args);

    CSTR_COPY(e->file, file);
    e->os_errno = os_errno;
    return code;
}

/* Copies as much of the end of a path as fits into `cap` bytes in its visible form, with "..." for the rest. */
static void copy_end_of_path(char *out, size_t cap, const char *path)
{
    char shown[ERR_TEXT_MAX * sizeof("<U+0000>")];
    size_t len = strlen(path);
    visible_copy(shown, sizeof(shown), path + len - MIN(len, ERR_TEXT_MAX));

    const char *start = shown, *omission = "";
    if (strlen(shown) >= cap) {
        omission = "...";
        start += strlen(shown) - (cap - sizeof("..."));
        while (utf8_char_len((const uint8_t *)start, strlen(start)) == 0) /* It is inside a character. */
            start++;
    }
    stpcpy(stpcpy(out, omission), start);
}

int err_at_line(struct err *e, int code, const char *file, unsigned line, const char *fmt, ...)
{
    if (e == NULL)
        return code;
    struct err reason;
    va_list args;
    va_start(args, fmt);
    set_message(&reason, code, fmt, args);
    va_end(args);

    /* A long path must not push the line and the reason out of the message. */
    char path[ERR_TEXT_MAX];
    size_t rest_len = (size_t)snprintf(NULL, 0, ":%u: %s", line, reason.text);
    copy_end_of_path(path, sizeof(path) - MIN(rest_len, ERR_TEXT_MAX - ERR_FILE_MAX), file);

    err_in_file(e, code, file, 0, "%s:%u: %s", path, line, reason.text);
    e->line = line;
    return code;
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
