/* Parses the server's RESP replies for a client, by recursive descent.
 *
 * The peer is untrusted, so every length is checked against a limit. A list or a string grows as it arrives instead of
 * being allocated at the announced size.
 *
 * The client does not use hiredis, because that of Debian 12 lacks RESP3. */
#include "client/reply.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/number.h"
#include "base/xalloc.h"

#define LINE_MAX_BYTES  65536 /* length limit for a simple string or an error */
#define FIRST_ITEMS_MAX 128   /* items of a list that are allocated before any has arrived */
#define CRLF_LEN        2
#define SHORT_LINE_MAX  21 /* holds a number of 19 characters, CR and a NUL */

void reply_source_init(struct reply_source *s, int (*read)(void *arg, void *to, size_t cap, struct err *e), void *arg)
{
    s->read = read;
    s->arg = arg;
    s->at = s->end = 0;
}

/* Ensures that the buffer holds at least one unread byte. May block to read more. Returns 0, ERR_IO at the end of the
 * stream, or the error of the source. */
static int fill(struct reply_source *s, struct err *e)
{
    if (s->at < s->end)
        return 0;
    int n = s->read(s->arg, s->bytes, sizeof(s->bytes), e);
    if (n < 0)
        return n;
    if (n == 0)
        return err_set(e, ERR_IO, "the server closed the connection");
    s->at = 0;
    s->end = (size_t)n;
    return 0;
}

static int format_error(struct err *e)
{
    return err_set(e, ERR_FORMAT, "invalid protocol reply; check that the server is rollcalld");
}

/* Reads a line into `out`, NUL-terminated and without its CRLF. A line that does not fit is a format error. */
static int read_line(struct reply_source *s, char *out, size_t cap, size_t *len, struct err *e)
{
    size_t n = 0;
    for (;;) {
        int rc = fill(s, e);
        if (rc != 0)
            return rc;
        char c = s->bytes[s->at++];
        if (c == '\n')
            break;
        if (n + 1 == cap)
            return format_error(e);
        out[n++] = c;
    }
    if (n > 0 && out[n - 1] == '\r')
        n--;
    out[n] = '\0';
    *len = n;
    return 0;
}

/* Reads a simple string or an error, after its type byte. */
static int read_simple(struct reply_source *s, struct reply *out, enum reply_type type, struct err *e)
{
    char line[LINE_MAX_BYTES];
    int rc = read_line(s, line, sizeof(line), &out->len, e);
    if (rc != 0)
        return rc;
    out->text = xmalloc(out->len + 1);
    memcpy(out->text, line, out->len + 1);
    out->type = type;
    return 0;
}

/* Reads a line with a decimal integer. Returns 0, ERR_FORMAT or a read error. A magnitude above INT64_MAX is
 * clamped to it. */
static int read_number(struct reply_source *s, int64_t *out, struct err *e)
{
    char line[SHORT_LINE_MAX];
    size_t len = 0;
    int rc = read_line(s, line, sizeof(line), &len, e);
    if (rc != 0)
        return rc;
    bool is_negative = line[0] == '-';
    size_t first_digit = is_negative ? 1 : 0;
    uint64_t magnitude;
    if (!number_parse_bytes(line + first_digit, len - first_digit, 0, UINT64_MAX, &magnitude))
        return format_error(e);
    *out = (int64_t)MIN(magnitude, INT64_MAX);
    if (is_negative)
        *out = -*out;
    return 0;
}

/* Skips the rest of the line of a RESP3 null. */
static int read_null(struct reply_source *s, struct err *e)
{
    char line[SHORT_LINE_MAX];
    size_t len;
    return read_line(s, line, sizeof(line), &len, e);
}

static int read_bool(struct reply_source *s, struct reply *out, struct err *e)
{
    char line[SHORT_LINE_MAX];
    size_t len;
    int rc = read_line(s, line, sizeof(line), &len, e);
    if (rc != 0)
        return rc;
    if (strcmp(line, "t") != 0 && strcmp(line, "f") != 0)
        return format_error(e);
    out->type = REPLY_BOOL;
    out->number = line[0] == 't';
    return 0;
}

/* Reads `len` bytes into the allocation *out, which starts as NULL. */
static int read_bytes(struct reply_source *s, char **out, size_t len, struct err *e)
{
    for (size_t received = 0; received < len;) {
        int rc = fill(s, e);
        if (rc != 0)
            return rc;
        size_t n = MIN(s->end - s->at, len - received);
        *out = xrealloc(*out, received + n);
        memcpy(*out + received, s->bytes + s->at, n);
        received += n;
        s->at += n;
    }
    return 0;
}

/* Reads a bulk string after its type byte, and subtracts its length from *budget, the bytes that the reply may still
 * use. Returns ERR_LIMIT if they do not suffice. A negative length leaves `out` null. */
static int read_bulk(struct reply_source *s, struct reply *out, uint64_t *budget, struct err *e)
{
    int64_t len = 0;
    int rc = read_number(s, &len, e);
    if (rc != 0 || len < 0)
        return rc;
    if ((uint64_t)len > *budget)
        return err_set(e, ERR_LIMIT, "the reply is too large");
    *budget -= (uint64_t)len;
    out->type = REPLY_TEXT;
    out->len = (size_t)len;
    rc = read_bytes(s, &out->text, out->len + CRLF_LEN, e);
    if (rc != 0)
        return rc;
    if (memcmp(out->text + out->len, "\r\n", CRLF_LEN) != 0)
        return format_error(e);
    out->text[out->len] = '\0';
    return 0;
}

static int read_value(struct reply_source *s, struct reply *out, unsigned depth, uint64_t *budget, struct err *e);

/* Reads an array, or a map if out->is_map is set. A negative length means null. */
static int read_list(struct reply_source *s, struct reply *out, unsigned depth, uint64_t *budget, struct err *e)
{
    int64_t items_per_entry = out->is_map ? 2 : 1;
    int64_t count = 0;
    size_t cap = 0;
    int rc = read_number(s, &count, e);
    if (rc != 0 || count < 0)
        return rc;
    if (count > REPLY_ITEMS_MAX / items_per_entry || depth == REPLY_DEPTH_MAX)
        return err_set(e, ERR_LIMIT, "the reply is too large");

    size_t n_items = (size_t)(count * items_per_entry);
    out->type = REPLY_LIST;
    while (out->n < n_items) {
        out->items = array_reserve(out->items, sizeof(*out->items), out->n, &cap, MIN(n_items, FIRST_ITEMS_MAX));
        struct reply *item = &out->items[out->n++];
        *item = (struct reply){.type = REPLY_NULL};
        rc = read_value(s, item, depth + 1, budget, e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Reads any value into `out`, which starts as REPLY_NULL. After an error, the caller frees what has been read. */
static int read_value(struct reply_source *s, struct reply *out, unsigned depth, uint64_t *budget, struct err *e)
{
    int rc = fill(s, e);
    if (rc != 0)
        return rc;
    char type = s->bytes[s->at++];
    switch (type) {
    case '+':
        return read_simple(s, out, REPLY_TEXT, e);
    case '-':
        return read_simple(s, out, REPLY_ERROR, e);
    case ':':
        out->type = REPLY_NUMBER;
        return read_number(s, &out->number, e);
    case '#':
        return read_bool(s, out, e);
    case '_':
        return read_null(s, e);
    case '$':
        return read_bulk(s, out, budget, e);
    case '*':
    case '>':
    case '~':
        return read_list(s, out, depth, budget, e);
    case '%':
        out->is_map = true;
        return read_list(s, out, depth, budget, e);
    default:
        return format_error(e);
    }
}

int reply_read(struct reply_source *s, struct reply *out, struct err *e)
{
    uint64_t budget = REPLY_BYTES_MAX;
    *out = (struct reply){.type = REPLY_NULL};
    int rc = read_value(s, out, 0, &budget, e);
    if (rc != 0)
        reply_fini(out);
    return rc;
}

int reply_read_head(struct reply_source *s, struct reply *out, size_t *n, struct err *e)
{
    int64_t count = 0;
    *n = 0;
    *out = (struct reply){.type = REPLY_NULL};
    int rc = fill(s, e);
    if (rc != 0)
        return rc;
    if (s->bytes[s->at] != '*')
        return reply_read(s, out, e);
    s->at++;
    rc = read_number(s, &count, e);
    if (rc != 0 || count < 0)
        return rc;
    if (count > REPLY_ITEMS_MAX)
        return err_set(e, ERR_LIMIT, "the reply is too large");
    out->type = REPLY_LIST;
    *n = (size_t)count;
    return 0;
}

void reply_fini(struct reply *r)
{
    for (size_t i = 0; i < r->n; i++)
        reply_fini(&r->items[i]);
    free(r->items);
    free(r->text);
    *r = (struct reply){.type = REPLY_NULL};
}

/* ── accessors ── */

void reply_trim_padding(struct reply *list)
{
    while (list->n > 0 && list->items[list->n - 1].type == REPLY_NULL)
        list->n--;
}

struct reply reply_take(struct reply *r)
{
    struct reply taken = *r;
    *r = (struct reply){.type = REPLY_NULL};
    return taken;
}

void reply_append(struct reply *list, struct reply *item)
{
    list->items = xreallocarray(list->items, list->n + 1, sizeof(*list->items));
    list->items[list->n++] = reply_take(item);
}

void reply_move_items(struct reply *list, struct reply *from)
{
    if (from->n > 0) {
        list->items = xreallocarray(list->items, list->n + from->n, sizeof(*list->items));
        memcpy(list->items + list->n, from->items, from->n * sizeof(*list->items));
        list->n += from->n;
        from->n = 0;
    }
    reply_fini(from);
}

bool reply_is_error(const struct reply *r, const char *code)
{
    return r->type == REPLY_ERROR && ascii_has_prefix(r->text, code);
}

bool reply_is_unavailable(const struct reply *r)
{
    return reply_is_error(r, "UNAVAILABLE");
}

int reply_to_error(const struct reply *r, struct err *e)
{
    return err_set(e, reply_is_error(r, "NOAUTH") ? ERR_NOAUTH : ERR_UNAVAILABLE, "%s", r->text);
}

int reply_expect(struct reply *r, enum reply_type type, const char *command, struct err *e)
{
    if (r->type == type)
        return 0;
    int rc;
    if (r->type == REPLY_ERROR)
        rc = reply_to_error(r, e);
    else
        rc = err_set(e, ERR_FORMAT, "invalid reply to %s: expected a %s", command,
                     type == REPLY_LIST ? "list" : "string");
    reply_fini(r);
    return rc;
}

const char *reply_text(const struct reply *r, const char *fallback)
{
    return r != NULL && r->type == REPLY_TEXT ? r->text : fallback;
}

const struct reply *reply_field(const struct reply *map, const char *name)
{
    size_t len = strlen(name);
    for (size_t i = 0; map != NULL && i + 1 < map->n; i += 2) {
        const struct reply *key = &map->items[i];
        if (key->type == REPLY_TEXT && key->len == len && memcmp(key->text, name, len) == 0)
            return &map->items[i + 1];
    }
    return NULL;
}

const char *reply_field_text(const struct reply *map, const char *name, const char *fallback)
{
    return reply_text(reply_field(map, name), fallback);
}

const struct reply *reply_field_list(const struct reply *map, const char *name)
{
    static const struct reply empty = {.type = REPLY_LIST};
    const struct reply *r = reply_field(map, name);
    return r != NULL && r->type == REPLY_LIST ? r : &empty;
}

int64_t reply_field_number(const struct reply *map, const char *name, int64_t fallback)
{
    const struct reply *r = reply_field(map, name);
    return r != NULL && r->type == REPLY_NUMBER ? r->number : fallback;
}

bool reply_field_is_true(const struct reply *map, const char *name)
{
    const struct reply *r = reply_field(map, name);
    return r != NULL && r->type == REPLY_BOOL && r->number != 0;
}
