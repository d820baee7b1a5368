/* Compresses the domain names in the records of a DNS response.
 *
 * A name is compressed against the QNAME and against the first names in the response's RDATA. Suffixes must match in
 * case too, so that a client that randomises the case of its queries still receives the zone's spelling (RFC 4343
 * section 4.1). */
#include "nameserver/answer/compress.h"

#include <string.h>

#include "dns/wire.h"

#define MX_FIXED 2 /* The preference, which precedes the name in MX RDATA. */

static bool is_pointer(uint8_t first_byte)
{
    return first_byte > DNS_LABEL_MAX;
}

size_t compress_skip(const uint8_t *packet, size_t at, size_t skip)
{
    for (;;) {
        if (is_pointer(packet[at])) /* The server never writes a pointer to a pointer. */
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
    for (;;) {
        at = compress_skip(packet, at, 0);
        size_t len = 1U + packet[at];
        memcpy(out->wire + out->len, packet + at, len);
        out->len = (uint8_t)(out->len + len);
        if (packet[at] == 0)
            return;
        at += len;
    }
}

/* Returns true if the label at offset `at` starts the uncompressed `name`, in the same case. */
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
    while (len > 1 && !is_pointer(resp->packet[at])) {
        if (at > DNS_POINTER_MAX || resp->n_suffixes == RESPONSE_SUFFIXES)
            return;
        resp->suffixes[resp->n_suffixes++] = (struct response_suffix){(uint16_t)at, (uint8_t)len};
        len -= 1U + resp->packet[at];
        at += 1U + resp->packet[at];
    }
}

/* Writes a name, with a pointer in place of its longest suffix that occurred earlier. Records the labels that it spells
 * out as compression targets for later names. */
static void put_name(struct response *resp, struct wire_writer *w, const uint8_t *name, size_t len)
{
    size_t start = (size_t)(w->at - resp->packet);
    size_t head = 0; /* Bytes before the suffix. */
    size_t earlier = 0;
    for (; head < len; head += 1U + name[head]) {
        earlier = find_suffix(resp, name + head, len - head);
        if (earlier != 0)
            break;
    }
    wire_write(w, name, head);
    if (earlier != 0)
        wire_write_u16(w, compression_pointer(earlier));
    if (!w->failed)
        add_suffixes(resp, start, len);
}

bool compress_put_record(struct response *resp, const uint8_t *rr)
{
    if (resp->n_suffixes == 0)
        add_suffixes(resp, DNS_HEADER_LEN, response_qname_len(resp));
    uint8_t n_suffixes = resp->n_suffixes;

    uint16_t type = wire_get16(rr + RR_TYPE_AT);
    size_t end = RR_FIXED + (size_t)wire_get16(rr + RR_LEN_AT);
    size_t at = RR_FIXED;
    if (type == DNS_MX)
        at += MX_FIXED;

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
