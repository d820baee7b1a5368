/* Copying and comparing NUL-terminated strings. */
#ifndef BASE_TEXT_CSTR_H
#define BASE_TEXT_CSTR_H

#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"

/* The value of a macro as a string literal. */
#define CSTR_OF(macro)     CSTR_QUOTE(macro)
#define CSTR_QUOTE(tokens) #tokens

/* Copies as much of `text` as fits into an array of characters, which always ends with a NUL. */
#define CSTR_COPY(array, text) ((void)snprintf(array, ARRAY_LEN(array), "%s", text))

/* Like CSTR_COPY, for at most the first `len` bytes of `text`. */
#define CSTR_COPY_N(array, text, len) ((void)snprintf(array, ARRAY_LEN(array), "%.*s", (int)(len), text))
/* Like CSTR_COPY, for the part of `text` before the first of the characters in `stop`. */
#define CSTR_COPY_UNTIL(array, text, stop) cstr_copy_until(array, ARRAY_LEN(array), text, stop)

/* Copies `len` bytes and appends a NUL. The caller must have checked that `out` holds len + 1 bytes. */
static inline void cstr_from_bytes(char *out, const void *bytes, size_t len)
{
    memcpy(out, bytes, len);
    out[len] = '\0';
}

/* Copies at most `max` bytes of `text`, and a NUL, whose address it returns. Several times faster than snprintf. */
static inline char *cstr_put(char *out, const char *text, size_t max)
{
    size_t len = strnlen(text, max);
    cstr_from_bytes(out, text, len);
    return out + len;
}

/* Like CSTR_COPY_UNTIL, for a buffer of `cap` bytes. */
static inline void cstr_copy_until(char *out, size_t cap, const char *text, const char *stop)
{
    size_t len = strcspn(text, stop);
    cstr_from_bytes(out, text, len < cap ? len : cap - 1);
}

/* Copies `text` to *at, which must have room, and moves *at past the copy. Returns the copy. */
static inline char *cstr_pack(char **at, const char *text)
{
    size_t size = strlen(text) + 1;
    char *copy = memcpy(*at, text, size);
    *at += size;
    return copy;
}

/* Returns whether `text` is NULL or "". */
static inline bool cstr_is_empty(const char *text)
{
    return text == NULL || text[0] == '\0';
}

/* Returns `text`, or "" if it is NULL. */
static inline const char *cstr_or_empty(const char *text)
{
    return text != NULL ? text : "";
}

/* Compares two items of an array of string pointers, for qsort and bsearch. */
static inline int cstr_compare_items(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Returns whether two strings, either of which may be NULL, are equal. NULL equals only NULL. */
static inline bool cstr_equal(const char *a, const char *b)
{
    if (a == NULL || b == NULL)
        return a == b;
    return strcmp(a, b) == 0;
}

/* Returns whether `item` is an element of the comma-separated `list`. */
static inline bool cstr_list_contains(const char *list, const char *item)
{
    while (*list != '\0') {
        size_t len = strcspn(list, ",");
        if (len == strlen(item) && memcmp(list, item, len) == 0)
            return true;
        list += len + strspn(list + len, ",");
    }
    return false;
}

#endif
