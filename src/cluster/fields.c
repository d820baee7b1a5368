/* Converts between structs and the `name value` lines in which the cluster stores its records in etcd. The input is
 * untrusted, because any etcd client may have written it. Parsing fails on a line without a value and on an invalid
 * number.
 *
 * Fields normally appear in table order, so each line needs only one string comparison. */
#include "cluster/fields.h"

#include <string.h>

#include "base/text/number.h"

#define DIGITS_MAX 20 /* Maximum decimal digits of a uint64_t. */

static void write_number(uint64_t n, struct buf *out)
{
    char digits[DIGITS_MAX];
    size_t first = DIGITS_MAX;
    do {
        first--;
        digits[first] = (char)('0' + n % 10);
        n /= 10;
    } while (n > 0);
    buf_append(out, digits + first, DIGITS_MAX - first);
}

void fields_format(const struct record_field *rows, size_t n, const void *from, struct buf *out)
{
    for (size_t i = 0; i < n; i++) {
        const char *member = (const char *)from + rows[i].offset;
        const char *text = NULL;
        uint64_t number = 0;
        if (rows[i].is_number)
            memcpy(&number, member, sizeof(number));
        else
            memcpy(&text, member, sizeof(text));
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

/* Finds the row for a field name, or returns NULL. The search starts at index `*next`, the most likely match, and a
 * match sets `*next` to the index after it. */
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

/* Terminates the line at `*text`, advances `*text` to the next one, and returns the line. */
static char *cut_line(char **text)
{
    char *line = *text;
    char *end = line + strcspn(line, "\n");
    *text = end;
    if (*end == '\n')
        *text = end + 1;
    *end = '\0';
    return line;
}

/* Sets the row's member of the struct `to`. Returns 0 or ERR_FORMAT. */
static int store_value(const struct record_field *row, const char *value, void *to, struct err *e)
{
    char *member = (char *)to + row->offset;
    uint64_t number;
    if (!row->is_number) {
        memcpy(member, &value, sizeof(value));
        return 0;
    }
    if (!number_parse(value, 0, UINT64_MAX, &number))
        return err_set(e, ERR_FORMAT, "invalid %s \"%.32s\": expected a number", row->name, value);
    memcpy(member, &number, sizeof(number));
    return 0;
}

int fields_parse(const struct record_field *rows, size_t n, char *text, void *to, char **rest, struct err *e)
{
    size_t next_row = 0;
    for (char *line = cut_line(&text); *line != '\0'; line = cut_line(&text)) {
        char *space = strchr(line, ' ');
        if (space == NULL)
            return err_set(e, ERR_FORMAT, "invalid field \"%.64s\": expected a name, a space and a value", line);
        *space = '\0';
        const struct record_field *row = find_row(rows, n, line, &next_row);
        if (row == NULL)
            continue;
        int rc = store_value(row, space + 1, to, e);
        if (rc != 0)
            return rc;
    }
    *rest = text;
    return 0;
}

int fields_parse_short(const struct record_field *rows, size_t n, const char *value, size_t len,
                       char scratch[FIELDS_SHORT_MAX], void *to)
{
    char *rest;
    if (len >= FIELDS_SHORT_MAX)
        return ERR_FORMAT;
    if (len > 0) /* An empty value may be NULL. */
        memcpy(scratch, value, len);
    scratch[len] = '\0';
    if (strlen(scratch) != len)
        return ERR_FORMAT;
    return fields_parse(rows, n, scratch, to, &rest, NULL);
}
