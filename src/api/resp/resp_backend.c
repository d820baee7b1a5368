/* Writes structured values (base/writer.h) in RESP, the Redis protocol.
 *
 * RESP announces the length of a map or array before its elements, but a description does not count its fields. A
 * container therefore starts with the header of an empty one, and its length is filled in when it is closed. */
#include "api/resp/resp_backend.h"

#include <string.h>

#include "base/must.h"

#define EMPTY_HEADER_LEN 4 /* "*0\r\n" */

static void write_key(void *state, const char *key)
{
    struct resp_backend *b = state;

    resp_text(b->out, key);
    b->open[b->depth].n_elements++;
}

/* Writes the key, if there is one, and counts the value that the caller writes next. */
static void begin_value(struct resp_backend *b, const char *key)
{
    if (key != NULL)
        write_key(b, key);
    b->open[b->depth].n_elements++;
}

/* Starts a map or an array with the header of an empty array, which close_container corrects. */
static void open_container(void *state, const char *key, enum writer_container container)
{
    struct resp_backend *b = state;

    must(b->depth < RESP_BACKEND_DEPTH_MAX);
    begin_value(b, key);
    b->depth++;
    b->open[b->depth] = (struct resp_container){.header_at = b->out->out->len};
    resp_array(b->out, 0);
}

/* Replaces the empty header at offset `at`. A length of several digits moves the elements behind it. */
static void replace_header(struct buf *out, size_t at, const char *header, size_t len)
{
    size_t growth = len - EMPTY_HEADER_LEN;

    if (out->failed)
        return;
    if (growth > 0) {
        if (buf_reserve(out, growth) == NULL)
            return;
        size_t elements_at = at + EMPTY_HEADER_LEN;
        memmove(out->data + elements_at + growth, out->data + elements_at, out->len - elements_at);
        out->len += growth;
    }
    memcpy(out->data + at, header, len);
}

/* Ends the innermost map or array by writing its type and length over its placeholder header. In RESP2, a map becomes a
 * flat array. */
static void close_container(void *state, enum writer_container container)
{
    struct resp_backend *b = state;
    const struct resp_container *closed = &b->open[b->depth];
    char header[RESP_NUMBER_LINE_MAX];
    size_t len;

    must(b->depth > 0);
    if (container == WRITER_MAP && b->out->is_resp3)
        len = resp_number_line('%', closed->n_elements / 2, header);
    else
        len = resp_number_line('*', closed->n_elements, header);
    replace_header(b->out->out, closed->header_at, header, len);
    b->depth--;
}

static void write_text(void *state, const char *key, const char *text)
{
    struct resp_backend *b = state;

    begin_value(b, key);
    resp_text(b->out, text);
}

static void write_number(void *state, const char *key, uint64_t n)
{
    struct resp_backend *b = state;

    begin_value(b, key);
    resp_int(b->out, n);
}

static void write_boolean(void *state, const char *key, bool value)
{
    struct resp_backend *b = state;

    begin_value(b, key);
    resp_bool(b->out, value);
}

struct writer *resp_backend_init(struct resp_backend *b, struct resp_writer *out)
{
    static const struct writer_backend backend = {.open = open_container,
                                                  .close = close_container,
                                                  .key = write_key,
                                                  .text = write_text,
                                                  .number = write_number,
                                                  .boolean = write_boolean};

    *b = (struct resp_backend){.writer = {.backend = &backend, .state = b, .out = out->out}, .out = out};
    return &b->writer;
}
