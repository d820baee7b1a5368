/* Writes structured log lines: `time=... level=info event=state service=api id=a-1 new=passing`.
 *
 * A line is built on the stack and sent in one write(2) of less than PIPE_BUF bytes, so lines from different threads
 * never interleave. An overlong line is truncated and marked as such. Values may come from the network, so control
 * characters (including C1) and invalid UTF-8 are escaped to prevent forged lines and terminal escape sequences.
 *
 * If the destination would block, the line is dropped. A write happens only after poll(2) reports space, which for a
 * pipe means PIPE_BUF bytes, and a lock keeps other threads from using that space first. */
#include "base/log.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

#include "base/text/utf8.h"

#define LOG_LINE_MAX  2048
#define LOG_LINE_ROOM (LOG_LINE_MAX - 24) /* Leaves space for a quote, the truncation marker and the line end. */
#define LOG_TIME_MAX  32

static const struct log_level_row {
    const char *name;
    int syslog;
} log_levels[] = {
    [LOG_LEVEL_ERROR] = {"error", LOG_ERR},
    [LOG_LEVEL_WARN] = {"warn", LOG_WARNING},
    [LOG_LEVEL_INFO] = {"info", LOG_INFO},
    [LOG_LEVEL_DEBUG] = {"debug", LOG_DEBUG},
};

enum log_sink { LOG_SINK_STDERR, LOG_SINK_JOURNAL, LOG_SINK_SYSLOG };

/* The log is process-wide. This is the only global state in base/. */
static _Atomic enum log_level log_level = LOG_LEVEL_INFO;
static _Atomic enum log_sink log_sink = LOG_SINK_STDERR;
static _Atomic enum log_format log_format = LOG_FORMAT_TEXT;
static pthread_mutex_t log_lock = PTHREAD_MUTEX_INITIALIZER; /* Protects the dropped line counter and stderr. */
static uint64_t log_n_lost;

struct log_line {
    size_t len;
    bool is_truncated, is_json, has_pairs;
    char text[LOG_LINE_MAX];
};

/* Returns whether stderr is the systemd journal. $JOURNAL_STREAM holds the journal's device and inode, which must be
 * compared because a parent process may have redirected stderr. */
static bool is_journal(void)
{
    const char *stream = getenv("JOURNAL_STREAM");
    if (stream == NULL)
        return false;
    uint64_t device, inode;
    if (sscanf(stream, "%" SCNu64 ":%" SCNu64, &device, &inode) != 2)
        return false;
    struct stat st;
    if (fstat(STDERR_FILENO, &st) != 0)
        return false;
    return st.st_dev == device && st.st_ino == inode;
}

void log_open_stderr(void)
{
    atomic_store(&log_sink, is_journal() ? LOG_SINK_JOURNAL : LOG_SINK_STDERR);
}

void log_open_syslog(const char *ident)
{
    openlog(ident, LOG_PID | LOG_NDELAY, LOG_DAEMON);
    atomic_store(&log_sink, LOG_SINK_SYSLOG);
}

void log_set_level(enum log_level level)
{
    atomic_store_explicit(&log_level, level, memory_order_relaxed);
}

void log_set_format(enum log_format format)
{
    atomic_store(&log_format, format);
}

enum log_level log_get_level(void)
{
    return atomic_load_explicit(&log_level, memory_order_relaxed);
}

/* Appends `s` whole, or marks the line as truncated if it does not fit. A truncated line takes no more text. */
static void line_puts(struct log_line *l, const char *s)
{
    size_t len = strlen(s);
    if (l->is_truncated || l->len + len > LOG_LINE_ROOM) {
        l->is_truncated = true;
        return;
    }
    memcpy(l->text + l->len, s, len);
    l->len += len;
}

/* Appends to the space reserved at the end of the buffer, which is available even after truncation. */
static void line_put_reserved(struct log_line *l, const char *s)
{
    size_t len = strlen(s);
    memcpy(l->text + l->len, s, len);
    l->len += len;
}

/* Returns true if the value can be logged without quotes. */
static bool is_plain(const char *value)
{
    if (*value == '\0')
        return false;
    for (const unsigned char *p = (const unsigned char *)value; *p != '\0'; p++)
        if (*p <= ' ' || *p >= 0x7f || *p == '"' || *p == '\\' || *p == '=')
            return false;
    return true;
}

/* Escapes the character at `s` for use inside quotes. Sets *n to the number of input bytes consumed. */
static const char *quoted_char(const uint8_t *s, size_t len, bool is_json, size_t *n, char out[8])
{
    *n = utf8_char_len(s, len);
    bool is_invalid = *n == 0;
    bool is_c0 = s[0] < 0x20 || s[0] == 0x7f;
    bool is_c1 = *n == 2 && s[0] == 0xc2 && s[1] < 0xa0;
    if (is_json && is_invalid) {
        *n = 1;
        strcpy(out, "\\ufffd");
    } else if (is_json && (is_c0 || is_c1)) {
        snprintf(out, 8, "\\u%04x", s[*n - 1]); /* For these, the last byte is the code point. */
    } else if (is_invalid || is_c0 || is_c1) {
        *n = 1;
        snprintf(out, 8, "\\x%02x", s[0]);
    } else if (s[0] == '"' || s[0] == '\\') {
        snprintf(out, 8, "\\%c", s[0]);
    } else {
        memcpy(out, s, *n);
        out[*n] = '\0';
    }
    return out;
}

/* Appends a value, quoted and escaped if necessary. NULL becomes "-", or null in JSON. An overlong value is cut short
 * but keeps its closing quote. */
static void put_value(struct log_line *l, const char *value)
{
    if (value == NULL) {
        line_puts(l, l->is_json ? "null" : "-");
        return;
    }
    if (!l->is_json && is_plain(value)) {
        line_puts(l, value);
        if (!l->is_truncated)
            return;
        l->is_truncated = false; /* The value does not fit. Write as much as possible in quotes. */
    }
    size_t len = strlen(value);
    char one[8];
    line_puts(l, "\"");
    bool is_open = !l->is_truncated;
    for (size_t i = 0, n; i < len && !l->is_truncated; i += n)
        line_puts(l, quoted_char((const uint8_t *)value + i, len - i, l->is_json, &n, one));
    if (is_open)
        line_put_reserved(l, "\"");
}

/* Appends a separator, a key and its value. Appends nothing if no part of the value fits. */
static void put_pair(struct log_line *l, const char *key, const char *value)
{
    size_t pair_at = l->len;
    if (l->is_json)
        line_puts(l, l->has_pairs ? ",\"" : "{\"");
    else if (l->has_pairs)
        line_puts(l, " ");
    l->has_pairs = true;
    line_puts(l, key);
    line_puts(l, l->is_json ? "\":" : "=");
    size_t value_at = l->len;
    if (!l->is_truncated)
        put_value(l, value);
    if (l->len == value_at)
        l->len = pair_at; /* A key without a value would be a syntax error. */
}

/* Writes the line prefix: a timestamp for stderr, a priority for the journal, and nothing for syslog. */
static void put_prefix(struct log_line *l, enum log_sink sink, enum log_level level)
{
    char text[LOG_TIME_MAX];
    struct timespec now;
    struct tm utc;
    if (sink == LOG_SINK_JOURNAL) {
        snprintf(text, sizeof(text), "<%d>", log_levels[level].syslog);
        line_puts(l, text);
    } else if (sink == LOG_SINK_STDERR) {
        clock_gettime(CLOCK_REALTIME, &now);
        gmtime_r(&now.tv_sec, &utc);
        size_t len = strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%S", &utc);
        snprintf(text + len, sizeof(text) - len, ".%03dZ", (int)(now.tv_nsec / 1000000));
        put_pair(l, "time", text);
    }
}

/* Writes the line to stderr. Returns false if that would block or fails, as with a full disk or a broken pipe. */
static bool try_write(const struct log_line *l, enum log_sink sink)
{
    ssize_t len = (ssize_t)l->len;
    if (sink == LOG_SINK_JOURNAL) {
        ssize_t n = send(STDERR_FILENO, l->text, l->len, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (n >= 0 || errno != ENOTSOCK)
            return n == len;
    }
    struct pollfd fd = {.fd = STDERR_FILENO, .events = POLLOUT};
    if (poll(&fd, 1, 0) != 1 || (fd.revents & POLLOUT) == 0)
        return false;
    return write(STDERR_FILENO, l->text, l->len) == len;
}

/* Ends the line and writes it to stderr without blocking. A line that cannot be written is counted, and the next one
 * that has room reports the count. Preserves errno. */
static void write_line(struct log_line *l, enum log_sink sink)
{
    int saved = errno;
    pthread_mutex_lock(&log_lock);
    size_t len = l->len;
    if (log_n_lost > 0)
        put_pair(l, "dropped_lines", LOG_NUM(log_n_lost));
    if (l->is_truncated)
        l->len = len;
    bool has_lost_count = l->len > len;
    line_put_reserved(l, l->is_json ? "}\n" : "\n");
    if (!try_write(l, sink))
        log_n_lost++;
    else if (has_lost_count)
        log_n_lost = 0;
    pthread_mutex_unlock(&log_lock);
    errno = saved;
}

void log_event(enum log_level level, const char *event, ...)
{
    if (level > log_get_level())
        return;

    enum log_sink sink = atomic_load(&log_sink);
    struct log_line l = {.is_json = atomic_load(&log_format) == LOG_FORMAT_JSON};
    put_prefix(&l, sink, level);
    put_pair(&l, "level", log_levels[level].name);
    put_pair(&l, "event", event);
    va_list args;
    va_start(args, event);
    for (const char *key = va_arg(args, const char *); key != NULL; key = va_arg(args, const char *))
        put_pair(&l, key, va_arg(args, const char *));
    va_end(args);
    if (l.is_truncated)
        line_put_reserved(&l, l.is_json ? ",\"truncated\":\"yes\"" : " truncated=yes");

    if (sink == LOG_SINK_SYSLOG)
        syslog(log_levels[level].syslog, "%.*s%s", (int)l.len, l.text, l.is_json ? "}" : "");
    else
        write_line(&l, sink);
}
