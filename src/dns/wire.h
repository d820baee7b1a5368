/* Cursors for reading and writing big-endian wire data. Errors are sticky, so the caller checks `failed` once at the
 * end. A read past the end returns zeros, and a write past the end is ignored. */
#ifndef DNS_WIRE_H
#define DNS_WIRE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "dns/proto.h"

/* The wire_get and wire_put functions access unaligned big-endian integers without bounds checks. */
static inline uint16_t wire_get16(const uint8_t *p)
{
    return (uint16_t)(p[0] << 8 | p[1]);
}

static inline uint32_t wire_get32(const uint8_t *p)
{
    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
}

static inline uint64_t wire_get64(const uint8_t *p)
{
    return (uint64_t)wire_get32(p) << 32 | wire_get32(p + 4);
}

static inline void wire_put16(uint8_t *p, uint16_t v)
{
    p[0] = (uint8_t)(v >> 8);
    p[1] = (uint8_t)v;
}

static inline void wire_put32(uint8_t *p, uint32_t v)
{
    wire_put16(p, (uint16_t)(v >> 16));
    wire_put16(p + 2, (uint16_t)v);
}

struct wire_reader {
    const uint8_t *at, *end;
    bool failed;
};

static inline struct wire_reader wire_reader(const void *data, size_t len) /* The reader borrows `data`. */
{
    return (struct wire_reader){.at = data, .end = (const uint8_t *)data + len};
}

/* Consumes and returns the next `n` bytes. Sets `failed` and returns NULL if fewer remain. */
static inline const uint8_t *wire_take(struct wire_reader *r, size_t n)
{
    if (r->failed || (size_t)(r->end - r->at) < n) {
        r->failed = true;
        return NULL;
    }
    r->at += n;
    return r->at - n;
}

/* Consumes and returns one byte. Sets `failed` and returns 0 if none remains. */
static inline uint8_t wire_u8(struct wire_reader *r)
{
    const uint8_t *p = wire_take(r, 1);
    return p != NULL ? *p : 0;
}

/* Consumes and returns a big-endian integer. Sets `failed` and returns 0 if fewer than two bytes remain. */
static inline uint16_t wire_u16(struct wire_reader *r)
{
    const uint8_t *p = wire_take(r, 2);
    return p != NULL ? wire_get16(p) : 0;
}

/* Consumes and returns a big-endian integer. Sets `failed` and returns 0 if fewer than four bytes remain. */
static inline uint32_t wire_u32(struct wire_reader *r)
{
    const uint8_t *p = wire_take(r, 4);
    return p != NULL ? wire_get32(p) : 0;
}

/* Skips a possibly compressed name without following its pointer. Sets `failed` if it is malformed or incomplete. */
static inline void wire_skip_name(struct wire_reader *r)
{
    for (int labels = 0; labels <= 127; labels++) { /* A 255-byte name has at most 127 labels. */
        uint8_t n = wire_u8(r);
        if (n == 0)
            return; /* Reached the root label or the end of the data. */
        if (n >= DNS_POINTER_FLAG >> 8) {
            wire_u8(r);
            return;
        }
        if (n > DNS_LABEL_MAX)
            break;
        wire_take(r, n);
    }
    r->failed = true;
}

/* Consumes a record and sets *rdata. Returns a pointer to its fixed fields (TYPE onwards), or NULL if malformed. */
static inline const uint8_t *wire_take_record(struct wire_reader *r, const uint8_t **rdata)
{
    wire_skip_name(r);
    const uint8_t *fixed = wire_take(r, DNS_RR_FIXED);
    if (fixed == NULL) {
        *rdata = NULL;
        return NULL;
    }
    *rdata = wire_take(r, wire_get16(fixed + DNS_RR_RDLENGTH_AT));
    return *rdata != NULL ? fixed : NULL;
}

struct wire_writer {
    uint8_t *at, *end;
    bool failed;
};

/* Returns a writer that fills the `cap` bytes at `data`, which it borrows. */
static inline struct wire_writer wire_writer(void *data, size_t cap)
{
    return (struct wire_writer){.at = data, .end = (uint8_t *)data + cap};
}

/* Appends `n` bytes. If they do not fit or the writer has already failed, sets `failed` and writes nothing. */
static inline void wire_write(struct wire_writer *w, const void *data, size_t n)
{
    if (w->failed || (size_t)(w->end - w->at) < n) {
        w->failed = true;
        return;
    }
    memcpy(w->at, data, n);
    w->at += n;
}

static inline void wire_write_u8(struct wire_writer *w, uint8_t v)
{
    wire_write(w, &v, 1);
}

static inline void wire_write_u16(struct wire_writer *w, uint16_t v)
{
    uint8_t b[2];
    wire_put16(b, v);
    wire_write(w, b, 2);
}

static inline void wire_write_u32(struct wire_writer *w, uint32_t v)
{
    uint8_t b[4];
    wire_put32(b, v);
    wire_write(w, b, 4);
}

#endif
