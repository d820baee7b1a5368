/* Logs one line of key=value pairs per event: `time=2026-01-31T23:59:59.123Z level=info event=ready ...`. Values that
 * contain spaces, quotes or control characters are quoted. Any thread may log. The timestamp is omitted for syslog and
 * the systemd journal; journal lines start with a priority such as "<6>" (sd-daemon(3)).
 *
 * Code outside the io/ directories may use only the levels and LOG_NUM, and logs through a callback. */
#ifndef BASE_LOG_H
#define BASE_LOG_H

#include <stdbool.h>
#include <stdio.h>

#include "base/err.h"

enum log_level { LOG_LEVEL_ERROR, LOG_LEVEL_WARN, LOG_LEVEL_INFO, LOG_LEVEL_DEBUG };
enum log_format { LOG_FORMAT_TEXT, LOG_FORMAT_JSON }; /* A JSON line is an object with string or null values. */

/* Logs to stderr, which is the default, and detects the systemd journal through $JOURNAL_STREAM. If stderr would block,
 * lines are dropped and the next successful line reports their number. Call before starting threads. */
void log_open_stderr(void);
/* Logs to syslog under the name `ident`, with the daemon facility. Call before starting threads. */
void log_open_syslog(const char *ident);
/* Suppresses events that are less severe than `level`. May be called at any time. */
void log_set_level(enum log_level level);
void log_set_format(enum log_format format); /* May be called at any time. */
enum log_level log_get_level(void);

/* Logs one line. `event` is a snake_case constant. It is followed by pairs of key and value strings and a terminating
 * NULL. A NULL value is printed as "-".
 *
 *     log_event(LOG_LEVEL_INFO, "state", "service", name, "id", id, "new", "passing", NULL); */
void log_event(enum log_level level, const char *event, ...) __attribute__((sentinel));

/* Formats a number as a temporary string for use as an argument of log_event: LOG_NUM(port). */
#define LOG_NUM(n) log_num((char[24]){0}, (long long)(n))
static inline const char *log_num(char out[24], long long n)
{
    snprintf(out, 24, "%lld", n);
    return out;
}

#endif
