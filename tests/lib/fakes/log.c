#include "tests/lib/fakes/log.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/log.h"

#define LINE_SIZE 1024
#define TEXT_SIZE 16384 /* What exceeds it is lost. */

void (*fake_log_listener)(const char *line);

static char names[TEXT_SIZE], lines[TEXT_SIZE];

static void append(char *to, size_t size, const char *text, const char *separator)
{
    size_t len = strlen(to);
    (void)snprintf(to + len, size - len, "%s%s", text, separator);
}

void __wrap_log_event(enum log_level level, const char *event, ...);

void __wrap_log_event(enum log_level level, const char *event, ...)
{
    char line[LINE_SIZE] = "";
    append(line, sizeof(line), event, "");
    va_list args;
    va_start(args, event);
    for (const char *key = va_arg(args, const char *); key != NULL; key = va_arg(args, const char *)) {
        const char *value = va_arg(args, const char *);
        if (strcmp(key, "impact") == 0)
            continue;
        append(line, sizeof(line), " ", key);
        append(line, sizeof(line), "=", value != NULL ? value : "-");
    }
    va_end(args);

    if (fake_log_listener != NULL)
        fake_log_listener(line);
    if (level == LOG_LEVEL_DEBUG)
        return;
    append(names, sizeof(names), event, "; ");
    append(lines, sizeof(lines), line, "\n");
}

void fake_log_reset(void)
{
    names[0] = '\0';
    lines[0] = '\0';
}

const char *fake_log_take(void)
{
    static char taken[TEXT_SIZE];
    strcpy(taken, names);
    names[0] = '\0';
    return taken;
}

bool fake_log_has(const char *text)
{
    return strstr(lines, text) != NULL;
}
