/* Parses a client's request in RESP (the Redis protocol) or in inline format. Both yield an argument list, so commands
 * do not depend on the format.
 *
 * RESP arguments are slices of the input buffer and are not copied. Inline requests are split into a copy, because
 * quotes and escapes must be removed.
 *
 * For an incomplete request, the parser records the minimum length needed, so a long argument that trickles in is
 * parsed twice instead of once per byte. An oversized request or invalid framing closes the connection, because the
 * start of the next request is unknown. An invalid inline request, such as one with an unclosed quote, is skipped. */
#include "api/resp/resp.h"

#include <stdbool.h>
#include <string.h>
#include <strings.h>

#include "base/minmax.h"
#include "base/text/ascii.h"

#define LENGTH_MAX 1000000000 /* A larger number in a header counts as this, which exceeds every limit. */
#define HEADER_MAX 24         /* maximum length of a "*N\r\n" or "$L\r\n" header */

void resp_request_init(struct resp_request *rq)
{
    rq->n = 0;
    rq->consumed = 0;
    buf_init(&rq->unquoted, 0);
}

void resp_request_fini(struct resp_request *rq)
{
    buf_fini(&rq->unquoted);
}

/* Parses the number in the "*N\r\n" or "$L\r\n" header at data[*at], and advances *at past it. The caller has checked
 * the type byte. Returns 0, ERR_MORE or ERR_FORMAT. */
static int read_header(const char *data, size_t len, size_t *at, long *out)
{
    size_t available = len - *at;
    size_t end = *at + MIN(available, HEADER_MAX);
    size_t i = *at + 1;
    bool is_negative = i < end && data[i] == '-';
    long value = 0;

    if (is_negative)
        i++;
    size_t first_digit = i;
    for (; i < end && data[i] >= '0' && data[i] <= '9'; i++)
        if (value < LENGTH_MAX / 10)
            value = value * 10 + (data[i] - '0');
        else
            value = LENGTH_MAX;

    if (i == end) /* The digits reach the end of the input, or the size limit of a header. */
        return available < HEADER_MAX ? ERR_MORE : ERR_FORMAT;
    if (i == first_digit || data[i] != '\r')
        return ERR_FORMAT;
    if (i + 1 == len)
        return ERR_MORE;
    if (data[i + 1] != '\n')
        return ERR_FORMAT;

    *at = i + 2;
    *out = is_negative ? -value : value;
    return 0;
}

static int too_long(size_t max, struct err *e)
{
    return err_set(e, ERR_LIMIT, "the request is longer than %zu bytes", max);
}

/* Parses the bulk string ("$L\r\n...\r\n") at data[*at], and advances *at past it. `out` points into `data`. Returns 0,
 * ERR_FORMAT, ERR_LIMIT if the request would exceed `max` bytes, or ERR_MORE with the input length to wait for in
 * p->need. */
static int read_bulk(struct resp_progress *p, char *data, size_t len, size_t max, size_t *at, struct resp_arg *out,
                     struct err *e)
{
    long n;
    int r;

    if (*at == len) {
        p->need = len + 1;
        return ERR_MORE;
    }
    if (data[*at] != '$')
        return err_set(e, ERR_FORMAT, "framing: unexpected byte 0x%02x; expected '$' and an argument length",
                       (unsigned char)data[*at]);
    r = read_header(data, len, at, &n);
    if (r == ERR_MORE) {
        p->need = len + 1;
        return r;
    }
    if (r != 0 || n < 0)
        return err_set(e, ERR_FORMAT, "framing: '$' must be followed by the argument length and CR LF");

    /* The 2 bytes after the string are its CR LF. */
    if ((size_t)n + 2 > max || *at > max - (size_t)n - 2)
        return too_long(max, e);
    if (len - *at < (size_t)n + 2) {
        p->need = *at + (size_t)n + 2;
        return ERR_MORE;
    }

    out->text = data + *at;
    out->len = (size_t)n;
    *at += (size_t)n + 2;
    if (out->text[n] != '\r' || out->text[n + 1] != '\n')
        return err_set(e, ERR_FORMAT, "framing: an argument of %ld bytes must be followed by CR LF", n);
    return 0;
}

/* Parses a RESP request, an array of bulk strings, into `rq`. A count of 0 or less yields an empty request. Returns 0,
 * ERR_FORMAT, ERR_LIMIT, or ERR_MORE with the input length to wait for in p->need. */
static int parse_array(struct resp_progress *p, char *data, size_t len, size_t max, struct resp_request *rq,
                       struct err *e)
{
    size_t at = 0;
    long n = 0;
    int r = read_header(data, len, &at, &n);

    if (r == ERR_MORE) {
        p->need = len + 1;
        return r;
    }
    if (r != 0)
        return err_set(e, ERR_FORMAT, "framing: '*' must be followed by the number of arguments and CR LF");
    if (n > RESP_ARGS_MAX)
        return err_set(e, ERR_LIMIT, "too many arguments in the request: %ld, at most %d are allowed", n,
                       RESP_ARGS_MAX);

    for (long i = 0; i < n; i++) {
        r = read_bulk(p, data, len, max, &at, &rq->args[i], e);
        if (r != 0)
            return r;
    }
    rq->n = n > 0 ? (size_t)n : 0;
    rq->consumed = at;
    return 0;
}

static bool is_space(char c)
{
    return c == ' ' || c == '\t';
}

/* Decodes an escape in double quotes. `s` points after the backslash and before `end`. Returns the bytes consumed. */
static size_t unescape(const char *s, const char *end, char *out)
{
    static const char letters[] = "nrtba";
    static const char controls[] = "\n\r\t\b\a";

    if (*s == 'x' && end - s >= 3) {
        int byte = ascii_hex_byte(s + 1);
        if (byte >= 0) {
            *out = (char)byte;
            return 3;
        }
    }
    const char *letter = memchr(letters, *s, strlen(letters));
    *out = letter != NULL ? controls[letter - letters] : *s;
    return 1;
}

/* Copies a quoted string to *to and advances it; `s` points after the opening quote. Returns the position after the
 * closing quote, or NULL if there is none. */
static const char *copy_quoted(const char *s, const char *end, char quote, char **to)
{
    while (s < end) {
        char c = *s++;
        if (c == quote)
            return s;
        bool is_escape = c == '\\' && s < end;
        if (is_escape && quote == '"')
            s += unescape(s, end, &c);
        else if (is_escape && *s == '\'') /* the only escape within single quotes */
            c = *s++;
        **to = c;
        (*to)++;
    }
    return NULL;
}

/* Copies one argument and a NUL to *to and advances it. Returns the position after the argument, or NULL if a quote is
 * unclosed or text directly follows a closing quote. */
static const char *copy_arg(const char *s, const char *end, char **to)
{
    while (s < end && !is_space(*s)) {
        char c = *s++;
        if (c != '"' && c != '\'') {
            **to = c;
            (*to)++;
            continue;
        }
        s = copy_quoted(s, end, c, to);
        if (s == NULL)
            return NULL;
        if (s < end && !is_space(*s))
            return NULL;
    }
    **to = '\0';
    (*to)++;
    return s;
}

/* Splits an inline request into rq->args, which point into rq->unquoted. */
static int split_line(const char *line, size_t len, struct resp_request *rq, struct err *e)
{
    const char *s = line;
    const char *end = line + len;
    char *to;

    buf_reset(&rq->unquoted);
    to = (char *)buf_reserve(&rq->unquoted, len + 1); /* enough, as each NUL but the last replaces a separator */
    for (;;) {
        char *word = to;
        while (s < end && is_space(*s))
            s++;
        if (s == end)
            return 0;
        if (rq->n == RESP_ARGS_MAX)
            return err_set(e, ERR_LIMIT, "too many arguments in the request: at most %d", RESP_ARGS_MAX);
        s = copy_arg(s, end, &to);
        if (s == NULL)
            return err_set(e, ERR_BADARG, "unbalanced quotes: word %zu must end with the quote that opened it",
                           rq->n + 1);
        rq->args[rq->n++] = (struct resp_arg){.text = word, .len = (size_t)(to - word) - 1};
    }
}

/* Ignores case. The prefix must not end in a letter, so that its last byte rules out most lines at little cost. */
static bool starts_with(const char *text, const char *end, const char *prefix)
{
    size_t len = strlen(prefix);
    if ((size_t)(end - text) < len || text[len - 1] != prefix[len - 1])
        return false;
    return strncasecmp(text, prefix, len) == 0;
}

/* Recognizes the request line of HTTP, such as "POST / HTTP/1.1", and its Host header. A web page chooses the path and
 * the host name, so quotes must have no meaning here. */
static bool is_http(const char *line, size_t len)
{
    const char *end = line + len;
    const char *before_path = memchr(line, ' ', len);

    if (starts_with(line, end, "host:"))
        return true;
    if (before_path == NULL)
        return false;
    const char *after_path = memchr(before_path + 1, ' ', (size_t)(end - before_path) - 1);
    return after_path != NULL && starts_with(after_path, end, " HTTP/1.");
}

/* Parses an inline request into `rq`. Returns ERR_MORE, with the progress in `p`, until its newline has arrived. Sets
 * rq->consumed even if the line cannot be split, so that the caller can skip it, but not if it exceeds `max` or
 * is HTTP, whose body must not run. */
static int parse_line(struct resp_progress *p, char *data, size_t len, size_t max, struct resp_request *rq,
                      struct err *e)
{
    size_t end;
    const char *nl = memchr(data + p->scanned, '\n', len - p->scanned);

    if (nl == NULL && len >= max)
        return too_long(max, e);
    if (nl == NULL) {
        p->scanned = len;
        p->need = len + 1;
        return ERR_MORE;
    }

    end = (size_t)(nl - data);
    if (end >= max)
        return too_long(max, e);
    if (is_http(data, end))
        return err_set(e, ERR_BADARG, "this port speaks the rollcall protocol (RESP), not HTTP");
    rq->consumed = end + 1;
    if (end > 0 && data[end - 1] == '\r')
        end--;
    return split_line(data, end, rq, e);
}

int resp_parse(struct resp_progress *p, char *data, size_t len, size_t max, struct resp_request *rq, struct err *e)
{
    int r;

    rq->n = 0;
    rq->consumed = 0;
    if (len == 0 || len < p->need)
        return ERR_MORE;
    rq->is_inline = data[0] != '*';
    if (rq->is_inline)
        r = parse_line(p, data, len, max, rq, e);
    else
        r = parse_array(p, data, len, max, rq, e);
    if (r != ERR_MORE)
        *p = (struct resp_progress){0};
    return r;
}

int resp_terminate(struct resp_request *rq, bool is_text, struct err *e)
{
    for (size_t i = 0; i < rq->n; i++) {
        struct resp_arg *a = &rq->args[i];
        if (is_text && memchr(a->text, '\0', a->len) != NULL)
            return err_set(e, ERR_BADARG, "word %zu of the request contains a NUL byte", i + 1);
        a->text[a->len] = '\0';
    }
    return 0;
}
