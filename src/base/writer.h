/* Writes structured values without knowing their format, so that an object is described once for JSON and for RESP.
 *
 *     struct writer w = writer_json(&json);
 *     writer_open_map(&w, NULL);
 *     writer_text(&w, "id", "a");
 *     writer_bool(&w, "served", true);
 *     writer_close_map(&w);
 *
 * The JSON back end is here, and the RESP back end is in api/resp/resp_backend.h. `key` is an ASCII constant inside a
 * map, and NULL elsewhere. */
#ifndef BASE_WRITER_H
#define BASE_WRITER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/json.h"

enum writer_container { WRITER_MAP, WRITER_ARRAY };

struct writer_backend {
    void (*open)(void *state, const char *key, enum writer_container container);
    void (*close)(void *state, enum writer_container container);
    void (*key)(void *state, const char *untrusted);
    void (*text)(void *state, const char *key, const char *text);
    void (*number)(void *state, const char *key, uint64_t n);
    void (*boolean)(void *state, const char *key, bool value);
};

struct writer {
    const struct writer_backend *backend;
    void *state;
    struct buf *out; /* the buffer to which the back end appends */
};

/* Returns a writer that continues the JSON text of `j`, which it borrows. Calls to both may be mixed. */
struct writer writer_json(struct json *j);

static inline void writer_open_map(struct writer *w, const char *key)
{
    w->backend->open(w->state, key, WRITER_MAP);
}

static inline void writer_close_map(struct writer *w)
{
    w->backend->close(w->state, WRITER_MAP);
}

static inline void writer_open_array(struct writer *w, const char *key)
{
    w->backend->open(w->state, key, WRITER_ARRAY);
}

static inline void writer_close_array(struct writer *w)
{
    w->backend->close(w->state, WRITER_ARRAY);
}

/* Writes a key that is not a constant and may need escaping. The caller then writes the value with a NULL key. */
static inline void writer_key(struct writer *w, const char *untrusted)
{
    w->backend->key(w->state, untrusted);
}

/* Writes a string, or null if `text` is NULL. */
static inline void writer_text(struct writer *w, const char *key, const char *text)
{
    w->backend->text(w->state, key, text);
}

static inline void writer_null(struct writer *w, const char *key)
{
    writer_text(w, key, NULL);
}

static inline void writer_number(struct writer *w, const char *key, uint64_t n)
{
    w->backend->number(w->state, key, n);
}

static inline void writer_bool(struct writer *w, const char *key, bool value)
{
    w->backend->boolean(w->state, key, value);
}

#endif
