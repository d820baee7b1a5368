/* Copying and comparing NUL-terminated strings. */
#ifndef BASE_TEXT_CSTR_H
#define BASE_TEXT_CSTR_H

#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"

/* Copies as much of `text` as fits into an array of characters, which always ends with a NUL. */
#define CSTR_COPY(array, text) ((void)snprintf(array, ARRAY_LEN(array), "%s", text))

/* Returns whether two strings, either of which may be NULL, are equal. NULL equals only NULL. */
static inline bool cstr_equal(const char *a, const char *b)
{
    if (a == NULL || b == NULL)
        return a == b;
    return strcmp(a, b) == 0;
}

#endif
