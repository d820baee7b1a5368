/* A name is compressed against the QNAME and against the first names in the response's RDATA. Suffixes must match in
 * case too, so that a client that randomises the case of its queries still receives the zone's spelling (RFC 4343
 * section 4.1). */
#include "answer/compress.h"

#include <string.h>

#include "dns/wire.h"

size_t compress_skip(const uint8_t *packet, size_t at, size_t skip)
{
    for (;;) {
        if (packet[at] > DNS_LABEL_MAX) /* The server never writes a pointer to a pointer. */
            at = wire_get16(packet + at) & DNS_POINTER_MAX;
        if (skip == 0)
            return at;
        skip -= 1U + packet[at];
        at += 1U + packet[at];
    }
}

void compress_expand(const uint8_t *packet, size_t at, struct dns_name *out)
{
    out->len = 0;
    for (size_t len = 0; len != 1; at += len) {
        at = compress_skip(packet, at, 0);
        len = 1U + packet[at];
        memcpy(out->wire + out->len, packet + at, len);
        out->len = (uint8_t)(out->len + len);
    }
}

static bool is_name_at(const uint8_t *packet, size_t at, const uint8_t *name)
{
    for (; *name != 0; name += 1 + *name) {
        if (packet[at] != *name || memcmp(packet + at + 1, name + 1, *name) != 0)
            return false;
        at = compress_skip(packet, at, 1U + *name);
    }
    return packet[at] == 0;
}

/* Returns the offset of an earlier occurrence of the name, or 0. */
static size_t find_suffix(const struct response *resp, const uint8_t *name, size_t len)
{
    for (size_t i = 0; i < resp->n_suffixes; i++)
        if (resp->suffixes[i].len == len && is_name_at(resp->packet, resp->suffixes[i].at, name))
            return resp->suffixes[i].at;
    return 0;
}

/* Offers the labels that are spelled out in the name at offset `at` to later names. `len` is its uncompressed size. */
static void add_suffixes(struct response *resp, size_t at, size_t len)
{
    while (len > 1 && resp->packet[at] <= DNS_LABEL_MAX && at <= DNS_POINTER_MAX &&
           resp->n_suffixes < RESPONSE_SUFFIXES) {
        resp->suffixes[resp->n_suffixes++] = (struct response_suffix){(uint16_t)at, (uint8_t)len};
        len -= 1U + resp->packet[at];
        at += 1U + resp->packet[at];
    }
}

static void put_name(struct response *resp, struct wire_writer *w, const uint8_t *name, size_t len)
{
    size_t start = (size_t)(w->at - resp->packet), head = 0, earlier = 0;
    while (head < len && (earlier = find_suffix(resp, name + head, len - head)) == 0)
        head += 1U + name[head];
    wire_write(w, name, head);
    if (earlier != 0)
        wire_write_u16(w, (uint16_t)(0xc000 | earlier));
    if (!w->failed)
        add_suffixes(resp, start, len);
}

bool compress_put_record(struct response *resp, const uint8_t *rr)
{
    if (resp->n_suffixes == 0)
        add_suffixes(resp, DNS_HEADER_LEN, resp->q->end - DNS_HEADER_LEN - 4U);
    uint8_t n_suffixes = resp->n_suffixes;
    uint16_t type = wire_get16(rr + 2);
    size_t at = RR_FIXED + (type == DNS_MX ? 2 : 0), end = RR_FIXED + (size_t)wire_get16(rr + RR_LEN_AT);
    struct wire_writer w = wire_writer(resp->at, response_room(resp));
    wire_write(&w, rr, at);
    for (unsigned i = 0; i < template_compressible_names(type); i++) {
        size_t len = dns_name_len(rr + at, end - at);
        put_name(resp, &w, rr + at, len);
        at += len;
    }
    wire_write(&w, rr + at, end - at);
    if (w.failed) {
        resp->n_suffixes = n_suffixes;
        return false;
    }
    wire_put16(resp->at + RR_LEN_AT, (uint16_t)(w.at - resp->at - RR_FIXED));
    resp->at = w.at;
    return true;
}
