/* Logs one line of key=value pairs per event: `time=2026-01-31T23:59:59.123Z level=info event=ready ...`. Values that
 * contain spaces, quotes or control characters are quoted. Any thread may log. The timestamp is omitted for syslog and
 * the systemd journal; journal lines start with a priority such as "<6>" (sd-daemon(3)). Logging does not wait for a
 * slow reader: lines enter a bounded backlog, and are dropped and counted when it is full.
 *
 * Code outside the io/ directories may use only the levels and LOG_NUM, and logs through a callback. */
#ifndef BASE_LOG_H
#define BASE_LOG_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "base/err.h"

#define LOG_RETRY_MS 10 /* The interval at which to repeat log_flush. */

enum log_level { LOG_LEVEL_ERROR, LOG_LEVEL_WARN, LOG_LEVEL_INFO, LOG_LEVEL_DEBUG };
enum log_format { LOG_FORMAT_TEXT, LOG_FORMAT_JSON }; /* A JSON line is an object with string or null values. */

/* Logs to stderr, which is the default, and detects the systemd journal through $JOURNAL_STREAM. Call before
 * starting threads. */
void log_open_stderr(void);
/* If stderr is a pipe or a terminal, replaces it by a non-blocking descriptor for the same, where that is permitted. */
void log_unblock_stderr(void);
/* Logs to syslog under the constant name `ident`, with the daemon facility. Call before starting threads. */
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
/* Writes as much of the backlog as the destination accepts. Returns false if some remains, for a later call. */
bool log_flush(void);

/* Charges one event to a client that can cause any number of them, such as ("token", "ci"). Returns false if the client
 * has used up its budget, and the event must not be logged. Occasionally logs that fact. Debug level has no limit. */
bool log_admit(const char *key, const char *client) MUST_CHECK;

struct log_counts {
    uint64_t errors;     /* events at LOG_LEVEL_ERROR */
    uint64_t dropped;    /* lines that the destination did not accept */
    uint64_t suppressed; /* events that log_admit has refused */
};
struct log_counts log_counts(void);

/* Formats a number as a temporary string for use as an argument of log_event: LOG_NUM(port). */
#define LOG_NUM(n) log_num((char[24]){0}, (long long)(n))
static inline const char *log_num(char out[24], long long n)
{
    snprintf(out, 24, "%lld", n);
    return out;
}

#endif
