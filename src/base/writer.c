/* The JSON back end of the format-independent writer of structured values (writer.h). */
#include "base/writer.h"

static void open_container(void *json, const char *key, enum writer_container container)
{
    json_open(json, key, container == WRITER_MAP ? '{' : '[');
}

static void close_container(void *json, enum writer_container container)
{
    json_close(json, container == WRITER_MAP ? '}' : ']');
}

static void write_key(void *json, const char *untrusted)
{
    json_name(json, untrusted);
}

static void write_text(void *json, const char *key, const char *text)
{
    json_text(json, key, text);
}

static void write_number(void *json, const char *key, uint64_t n)
{
    json_uint(json, key, n);
}

static void write_boolean(void *json, const char *key, bool value)
{
    json_bool(json, key, value);
}

struct writer writer_json(struct json *j)
{
    static const struct writer_backend backend = {.open = open_container,
                                                  .close = close_container,
                                                  .key = write_key,
                                                  .text = write_text,
                                                  .number = write_number,
                                                  .boolean = write_boolean};
    return (struct writer){.backend = &backend, .state = j, .out = j->out};
}
