/* Encodes the server's replies in RESP, the Redis protocol. Numbers are formatted without printf, because replies to
 * renewals are on the hot path. The only possible failure is recorded in the buffer's `failed` flag. */
#include "api/resp/resp_write.h"

#include <string.h>

#include "base/text/utf8.h"

size_t resp_number_line(char type, uint64_t n, char out[RESP_NUMBER_LINE_MAX])
{
    size_t n_digits = 1;

    for (uint64_t rest = n; rest >= 10; rest /= 10)
        n_digits++;
    out[0] = type;
    for (size_t at = n_digits; at > 0; at--) {
        out[at] = (char)('0' + n % 10);
        n /= 10;
    }
    out[n_digits + 1] = '\r';
    out[n_digits + 2] = '\n';
    return n_digits + 3;
}

/* Appends a line with a RESP type byte and a number, such as ":42\r\n" or "*3\r\n". */
static void write_number(struct resp_writer *w, char type, uint64_t n)
{
    char line[RESP_NUMBER_LINE_MAX];

    buf_append(w->out, line, resp_number_line(type, n, line));
}

void resp_simple(struct resp_writer *w, const char *text)
{
    buf_putc(w->out, '+');
    buf_puts(w->out, text);
    buf_append(w->out, "\r\n", 2);
}

void resp_error(struct resp_writer *w, const char *prefix, const char *text)
{
    const char *end = text + strlen(text);

    buf_putc(w->out, '-');
    buf_puts(w->out, prefix);
    buf_putc(w->out, ' ');
    while (text < end) {
        size_t char_len = utf8_char_len((const uint8_t *)text, (size_t)(end - text));
        bool is_control = (unsigned char)*text < 0x20 || *text == 0x7f;
        if (char_len == 0 || is_control) {
            buf_putc(w->out, '?');
            text++;
        } else {
            buf_append(w->out, text, char_len);
            text += char_len;
        }
    }
    buf_append(w->out, "\r\n", 2);
}

void resp_int(struct resp_writer *w, uint64_t n)
{
    write_number(w, ':', n);
}

void resp_bool(struct resp_writer *w, bool value)
{
    if (w->is_resp3)
        buf_append(w->out, value ? "#t\r\n" : "#f\r\n", 4);
    else
        resp_int(w, value);
}

/* Appends in one step, because a listing consists mostly of short strings. */
void resp_bulk(struct resp_writer *w, const char *data, size_t len)
{
    char header[RESP_NUMBER_LINE_MAX];
    size_t header_len = resp_number_line('$', len, header);
    size_t total = header_len + len + 2;
    uint8_t *to = buf_reserve(w->out, total);

    if (to == NULL)
        return;
    memcpy(to, header, header_len);
    if (len > 0)
        memcpy(to + header_len, data, len);
    to[total - 2] = '\r';
    to[total - 1] = '\n';
    w->out->len += total;
}

void resp_text(struct resp_writer *w, const char *text)
{
    if (text == NULL)
        resp_null(w);
    else
        resp_bulk(w, text, strlen(text));
}

void resp_null(struct resp_writer *w)
{
    buf_puts(w->out, w->is_resp3 ? "_\r\n" : "$-1\r\n");
}

void resp_array(struct resp_writer *w, size_t n)
{
    write_number(w, '*', n);
}

void resp_push(struct resp_writer *w, size_t n)
{
    write_number(w, w->is_resp3 ? '>' : '*', n);
}
