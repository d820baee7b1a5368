/* Fuzzes the decoders for etcd responses. The first byte selects the message type. Every decoded byte is read, so that
 * a sanitizer detects invalid pointers and lengths. The memory in use must be proportional to the input. */
#include "tests/fuzz/harness.h"

#include <string.h>

#include "base/must.h"
#include "platform/etcd/io/message.h"

static volatile uint8_t sum;

static void read_bytes(const char *bytes, size_t len)
{
    for (size_t i = 0; i < len; i++)
        sum ^= (uint8_t)bytes[i];
}

static void read_kv(const struct etcd_kv *kv)
{
    if (kv == NULL)
        return;
    read_bytes(kv->key, kv->key_len);
    read_bytes(kv->value, kv->value_len);
}

static void read_txn(const struct etcd_txn_result *t, unsigned depth)
{
    must(depth < 2);
    for (size_t i = 0; i < t->n; i++) {
        read_kv(t->ops[i].kv);
        if (t->ops[i].type == ETCD_TXN)
            read_txn(t->ops[i].txn, depth + 1);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena s = {0};
    struct etcd_bytes in = {data + 1, size - 1};
    struct etcd_range_result range;
    struct etcd_txn_result txn;
    struct etcd_watch_response update;
    struct etcd_lease lease;
    struct etcd_status status;
    const char *token;
    if (size == 0)
        return 0;
    switch (data[0] % 6) {
    case 0:
        if (etcd_decode_range(&s, in, &range) == 0)
            for (size_t i = 0; i < range.n; i++)
                read_kv(&range.kvs[i]);
        break;
    case 1:
        if (etcd_decode_txn(&s, in, &txn) == 0)
            read_txn(&txn, 0);
        break;
    case 2:
        if (etcd_decode_watch(&s, in, &update) == 0) {
            read_bytes(update.reason, strlen(update.reason));
            for (size_t i = 0; i < update.n; i++)
                read_kv(&update.events[i].kv);
        }
        break;
    case 3:
        sum ^= (uint8_t)etcd_decode_lease(&s, in, &lease);
        break;
    case 4:
        if (etcd_decode_status(&s, in, &status) == 0)
            read_bytes(status.version, strlen(status.version));
        sum ^= (uint8_t)etcd_decode_alarms(&s, in, &status.has_no_space);
        break;
    case 5:
        if (etcd_decode_login(&s, in, &token) == 0)
            read_bytes(token, strlen(token));
        break;
    }
    must(s.used <= 2 * (16384 + 64 * size));
    arena_fini(&s);
    return 0;
}
