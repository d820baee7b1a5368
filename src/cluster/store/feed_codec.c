/* Encodes and decodes the response in which a cluster node relays etcd's data to a node that cannot reach etcd.
 * Integers are big-endian, and the figures are sizes in bytes.
 *
 *     response   length 4, epoch 8, etcd cluster 8, etcd revision 8, is_unavailable 1, has_more 1, count 4, events
 *     event      is_delete 1, create revision 8, mod revision 8, lease 8, length 4, key, length 4, value */
#include "cluster/store/feed.h"

#include <stdlib.h>

#include "base/text/ascii.h"
#include "base/xalloc.h"
#include "dns/wire.h"

#define LENGTH_SIZE 4
#define EVENT_MIN   33 /* The size of an event with an empty key and value. */

static void put32(struct buf *out, size_t value)
{
    uint8_t bytes[4];
    wire_put32(bytes, (uint32_t)value);
    buf_append(out, bytes, sizeof(bytes));
}

static void put64(struct buf *out, uint64_t value)
{
    put32(out, (uint32_t)(value >> 32));
    put32(out, (uint32_t)value);
}

static void put_string(struct buf *out, const char *text, size_t len)
{
    put32(out, len);
    if (len > 0)
        buf_append(out, text, len);
}

void feed_encode(const struct feed_response *r, struct buf *out)
{
    put32(out, 0); /* The length, which is known at the end. */
    put64(out, r->epoch);
    put64(out, r->header.cluster);
    put64(out, (uint64_t)r->header.revision);
    buf_putc(out, (char)r->is_unavailable);
    buf_putc(out, (char)r->has_more);
    put32(out, r->n);
    for (size_t i = 0; i < r->n; i++) {
        const struct etcd_kv *kv = &r->events[i].kv;
        buf_putc(out, (char)r->events[i].is_delete);
        put64(out, (uint64_t)kv->create_revision);
        put64(out, (uint64_t)kv->mod_revision);
        put64(out, (uint64_t)kv->lease);
        put_string(out, kv->key, kv->key_len);
        put_string(out, kv->value, kv->value_len);
    }
    if (!out->failed)
        wire_put32(out->data, (uint32_t)out->len);
}

static uint64_t take64(struct wire_reader *in)
{
    uint64_t high = wire_u32(in);
    return high << 32 | wire_u32(in);
}

static void take_event(struct wire_reader *in, struct etcd_event *out)
{
    out->is_delete = wire_u8(in) != 0;
    out->kv.create_revision = (int64_t)take64(in);
    out->kv.mod_revision = (int64_t)take64(in);
    out->kv.lease = (int64_t)take64(in);
    out->kv.key_len = wire_u32(in);
    out->kv.key = (const char *)wire_take(in, out->kv.key_len);
    out->kv.value_len = wire_u32(in);
    out->kv.value = (const char *)wire_take(in, out->kv.value_len);
}

int feed_decode(const uint8_t *data, size_t len, struct feed_response *out)
{
    if (len < LENGTH_SIZE || len < wire_get32(data))
        return ERR_MORE;

    struct wire_reader in = wire_reader(data + LENGTH_SIZE, len - LENGTH_SIZE);
    *out = (struct feed_response){0};
    out->epoch = take64(&in);
    out->header.cluster = take64(&in);
    out->header.revision = (int64_t)take64(&in);
    out->is_unavailable = wire_u8(&in) != 0;
    out->has_more = wire_u8(&in) != 0;
    out->n = wire_u32(&in);
    if (out->n > len / EVENT_MIN)
        return ERR_FORMAT;

    out->events = xcalloc(out->n, sizeof(*out->events));
    for (size_t i = 0; i < out->n; i++)
        take_event(&in, &out->events[i]);
    if (in.failed || in.at != in.end) {
        free(out->events);
        return ERR_FORMAT;
    }
    return 0;
}

void feed_from_hex(const char *hex, struct buf *out)
{
    for (const char *at = hex; *at != '\0'; at += 2) {
        int byte = ascii_hex_byte(at);
        if (byte < 0) {
            out->failed = true;
            return;
        }
        buf_putc(out, (char)byte);
    }
}
