/* Table-driven formatting and parsing of etcd values. The input is untrusted, because any etcd client may have written
 * it. Parsing fails on a line without a value and on an invalid number.
 *
 * Fields normally appear in table order, so each line needs only one string comparison. */
#include "cluster/fields.h"

#include <string.h>

#define DIGITS_MAX 20 /* Maximum decimal digits of a uint64_t. */

static void write_number(uint64_t n, struct buf *out)
{
    char digits[DIGITS_MAX], *at = digits + DIGITS_MAX;
    do {
        *--at = (char)('0' + n % 10);
        n /= 10;
    } while (n > 0);
    buf_append(out, at, (size_t)(digits + DIGITS_MAX - at));
}

void fields_format(const struct record_field *rows, size_t n, const void *from, struct buf *out)
{
    for (size_t i = 0; i < n; i++) {
        const char *text = NULL;
        uint64_t number = 0;
        const char *at = (const char *)from + rows[i].offset;
        if (rows[i].is_number)
            memcpy(&number, at, sizeof(number));
        else
            memcpy(&text, at, sizeof(text));
        if (text == NULL && number == 0)
            continue;
        buf_puts(out, rows[i].name);
        buf_putc(out, ' ');
        if (rows[i].is_number)
            write_number(number, out);
        else
            buf_puts(out, text);
        buf_putc(out, '\n');
    }
}

static bool read_number(const char *text, uint64_t *out)
{
    uint64_t n = 0;
    size_t len = strnlen(text, DIGITS_MAX + 1);
    if (len == 0 || len > DIGITS_MAX)
        return false;
    for (size_t i = 0; i < len; i++)
        if (text[i] < '0' || text[i] > '9' || __builtin_mul_overflow(n, (uint64_t)10, &n) ||
            __builtin_add_overflow(n, (uint64_t)(text[i] - '0'), &n))
            return false;
    *out = n;
    return true;
}

/* Finds the row for a field name, or returns NULL. The search starts at index `*next`, the most likely match. */
static const struct record_field *find_row(const struct record_field *rows, size_t n, const char *name, size_t *next)
{
    for (size_t i = 0; i < n; i++) {
        const struct record_field *row = &rows[(*next + i) % n];
        if (strcmp(row->name, name) == 0) {
            *next = (size_t)(row - rows) + 1;
            return row;
        }
    }
    return NULL;
}

int fields_parse(const struct record_field *rows, size_t n, char *text, void *to, char **rest, struct err *e)
{
    size_t next = 0;
    while (*text != '\0' && *text != '\n') {
        char *line = text, *end = strchr(text, '\n');
        if (end != NULL)
            *end = '\0';
        text = end != NULL ? end + 1 : text + strlen(text);
        char *value = strchr(line, ' ');
        if (value == NULL)
            return err_set(e, ERR_FORMAT, "invalid field \"%.64s\": expected a name, a space and a value", line);
        *value++ = '\0';
        const struct record_field *row = find_row(rows, n, line, &next);
        uint64_t number;
        if (row == NULL)
            continue;
        if (!row->is_number)
            memcpy((char *)to + row->offset, &value, sizeof(value));
        else if (read_number(value, &number))
            memcpy((char *)to + row->offset, &number, sizeof(number));
        else
            return err_set(e, ERR_FORMAT, "invalid %s \"%.32s\": expected a number", line, value);
    }
    *rest = *text == '\n' ? text + 1 : text;
    return 0;
}

int fields_parse_short(const struct record_field *rows, size_t n, const char *value, size_t len,
                       char scratch[FIELDS_SHORT_MAX], void *to)
{
    char *rest;
    if (len >= FIELDS_SHORT_MAX || (len > 0 && memchr(value, '\0', len) != NULL))
        return ERR_FORMAT;
    if (len > 0)
        memcpy(scratch, value, len);
    scratch[len] = '\0';
    return fields_parse(rows, n, scratch, to, &rest, NULL);
}
