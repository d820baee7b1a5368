/* Splits a zone file into logical lines.
 *
 * ldns is too permissive for this: an unclosed parenthesis silently consumes the rest of the file, an unclosed quote is
 * accepted, and errors are reported at a record's last line. This file therefore checks the lexical structure, reports
 * accurate line numbers, and passes on only valid single lines. */
#include "dns/zone_text.h"

#include <string.h>
#include <strings.h>

void zone_text_init(struct zone_text *t, const char *text, size_t len)
{
    *t = (struct zone_text){.at = text, .end = text + len, .line = 1};
    buf_init(&t->record, ZONE_LINE_MAX);
}

void zone_text_fini(struct zone_text *t)
{
    buf_fini(&t->record);
}

static bool is_space(char c)
{
    return c == ' ' || c == '\t' || c == '\r';
}

static int syntax_error(struct zone_text *t, size_t line, const char *message)
{
    t->error = message;
    t->error_line = line;
    return ERR_FORMAT;
}

/* Returns the next input byte, or '\n' at the end of the input, so that the final newline is optional. */
static char peek(const struct zone_text *t)
{
    return t->at < t->end ? *t->at : '\n';
}

static void skip_comment(struct zone_text *t)
{
    while (peek(t) != '\n')
        t->at++;
}

/* Copies a backslash and the character that it escapes. */
static int take_escape(struct zone_text *t, bool is_quoted)
{
    buf_putc(&t->record, *t->at++);
    if (t->at == t->end || (!is_quoted && (*t->at == '\n' || *t->at == '\r')))
        return syntax_error(t, t->line,
                            "a line ends with a backslash; use parentheses to continue a record on the next line");
    t->line += *t->at == '\n';
    buf_putc(&t->record, *t->at++);
    return 0;
}

/* Copies a quoted string. It is a word of its own, unless it is the value in key="value". */
static int take_quoted(struct zone_text *t)
{
    const struct buf *r = &t->record;
    if (r->len > 0 && r->data[r->len - 1] != ' ' && r->data[r->len - 1] != '=')
        buf_putc(&t->record, ' ');
    buf_putc(&t->record, *t->at++);
    while (peek(t) != '"') {
        if (peek(t) == '\n')
            return syntax_error(t, t->line, "a quoted string is not closed on its line");
        if (*t->at == '\\') {
            int rc = take_escape(t, true);
            if (rc != 0)
                return rc;
        } else {
            buf_putc(&t->record, *t->at++);
        }
    }
    buf_putc(&t->record, *t->at++);
    buf_putc(&t->record, ' ');
    return 0;
}

/* Reads one logical line and consumes its terminating newline. */
static int take_line(struct zone_text *t)
{
    size_t depth = 0, opened_line = 0;
    int rc = 0;
    while (rc == 0 && !t->record.failed) {
        char c = peek(t);
        if (c == '\n' && t->at == t->end && depth > 0)
            return syntax_error(t, opened_line, "a parenthesis is opened but never closed");
        if (c == '\n' && depth == 0)
            break;
        if (c == ';') {
            skip_comment(t);
        } else if (c == '\\') {
            rc = take_escape(t, false);
        } else if (c == '"') {
            rc = take_quoted(t);
        } else if (c == '(') {
            opened_line = depth++ == 0 ? t->line : opened_line;
            buf_putc(&t->record, ' ');
            t->at++;
        } else if (c == ')') {
            if (depth-- == 0)
                return syntax_error(t, t->line, "unmatched closing parenthesis");
            buf_putc(&t->record, ' ');
            t->at++;
        } else {
            t->line += c == '\n';
            buf_putc(&t->record, c == '\n' || is_space(c) ? ' ' : c);
            t->at++;
        }
    }
    if (rc == 0) {
        t->at += t->at < t->end;
        t->line++;
    }
    return rc;
}

/* Rejects NUL bytes, which would truncate a logical line. */
static int check_bytes(struct zone_text *t)
{
    size_t line = t->line;
    for (const char *p = t->at; p < t->end; p++) {
        if (*p == '\0')
            return syntax_error(t, line, "invalid NUL byte; the file must be ASCII or UTF-8 text");
        line += *p == '\n';
    }
    return 0;
}

int zone_text_next(struct zone_text *t)
{
    if (t->line == 1 && check_bytes(t) != 0)
        return ERR_FORMAT;
    while (t->at < t->end) {
        buf_reset(&t->record);
        t->record_line = t->line;
        int rc = take_line(t);
        if (rc != 0)
            return rc;
        if (t->record.failed && t->record.len == ZONE_LINE_MAX)
            return syntax_error(t, t->record_line, "record too long: RDATA is limited to 65535 bytes");
        if (t->record.failed)
            return ERR_NOMEM;
        const char *text = buf_cstr(&t->record);
        if (strspn(text, " ") < t->record.len)
            return 1;
    }
    return 0;
}

bool zone_word_next(const char **at, struct zone_word *w)
{
    const char *p = *at + strspn(*at, " ");
    bool is_quoted = false;
    w->at = p;
    for (; *p != '\0' && (is_quoted || *p != ' '); p++)
        if (*p == '\\' && p[1] != '\0')
            p++;
        else if (*p == '"')
            is_quoted = !is_quoted;
    w->len = (size_t)(p - w->at);
    *at = p;
    return w->len > 0;
}

struct zone_word zone_word_unquote(struct zone_word w)
{
    return w.len >= 2 && w.at[0] == '"' ? (struct zone_word){w.at + 1, w.len - 2} : w;
}

bool zone_word_is(const struct zone_word *w, const char *text)
{
    return strlen(text) == w->len && strncasecmp(w->at, text, w->len) == 0;
}

int zone_word_number(const struct zone_word *w, uint64_t max, uint64_t *out)
{
    uint64_t n = 0;
    for (size_t i = 0; i < w->len; i++) {
        if (w->at[i] < '0' || w->at[i] > '9')
            return ERR_BADARG;
        n = n * 10 + (uint64_t)(w->at[i] - '0');
        if (n > max)
            return ERR_BADARG;
    }
    *out = n;
    return w->len > 0 ? 0 : ERR_BADARG;
}

/* Returns the number of seconds for a TTL unit letter, or 0 if the letter is not a unit. */
static uint64_t ttl_unit_s(char c)
{
    switch (c | 0x20) {
    case 's':
        return 1;
    case 'm':
        return 60;
    case 'h':
        return 3600;
    case 'd':
        return 86400;
    case 'w':
        return 604800;
    default:
        return 0;
    }
}

int zone_word_ttl(const struct zone_word *w, uint32_t *ttl_s)
{
    uint64_t total = 0;
    size_t i = 0;
    while (i < w->len) {
        struct zone_word digits = {.at = w->at + i};
        while (i + digits.len < w->len && w->at[i + digits.len] >= '0' && w->at[i + digits.len] <= '9')
            digits.len++;
        uint64_t n;
        if (zone_word_number(&digits, UINT32_MAX, &n) != 0)
            return ERR_BADARG;
        i += digits.len;
        uint64_t unit_s = i < w->len ? ttl_unit_s(w->at[i++]) : 1;
        total += n * unit_s;
        if (unit_s == 0 || total > UINT32_MAX)
            return ERR_BADARG;
    }
    *ttl_s = (uint32_t)total;
    return w->len > 0 ? 0 : ERR_BADARG;
}
