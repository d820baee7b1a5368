/* JSON for tests, written with single quotes. Include it after <cmocka.h>. */
#ifndef TESTS_UNIT_AGENT_CONTAINER_QUOTED_JSON_H
#define TESTS_UNIT_AGENT_CONTAINER_QUOTED_JSON_H

#include <jansson.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"

#define N_OF(array) (sizeof(array) / sizeof((array)[0]))

PRINTF_LIKE(1, 2) static inline json_t *quoted_json(const char *format, ...)
{
    char text[4096];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    for (char *quote = strchr(text, '\''); quote != NULL; quote = strchr(quote, '\''))
        *quote = '"';
    json_error_t error;
    json_t *value = json_loads(text, JSON_DECODE_INT_AS_REAL, &error);
    if (value == NULL)
        fail_msg("%s in %s", error.text, text);
    return value;
}

#endif
