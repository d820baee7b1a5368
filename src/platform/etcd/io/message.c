/* Encodes the etcd client's requests as protobuf messages, and decodes etcd's responses.
 *
 * A request is built as a tree of protobuf-c structs in the arena and packed there. A response is unpacked into the
 * arena, and its arrays are converted to the structs of platform/etcd/etcd.h, which point to the unpacked bytes.
 *
 * Every protobuf field is optional, so the decoders check each pointer. An unpacked message can be much larger than its
 * encoding; unpacked_max limits its size. */
#include "platform/etcd/io/message.h"

#include <string.h>

#include "base/minmax.h"
#include "proto/etcd.pb-c.h"

#define REQUEST_MAX (64 << 20) /* Bytes of a transaction. Any other request has at most two keys or names. */

enum { COMPARE_MOD = 2 }; /* A value of etcd's enum CompareTarget. */
enum { EVENT_DELETE = 1 };

/* ── memory ── */

struct unpack_memory {
    struct arena *arena;
    size_t limit; /* in bytes */
};

static void *pb_alloc(void *arg, size_t n)
{
    struct unpack_memory *memory = arg;
    if (n > memory->limit || memory->arena->used > memory->limit - n)
        return NULL;
    return arena_alloc(memory->arena, n);
}

static void pb_free(void *arg, void *p)
{
    /* Nothing to do: the arena is freed as a whole. */
}

static void *alloc_message(struct arena *arena, const ProtobufCMessageDescriptor *type)
{
    void *m = arena_alloc(arena, type->sizeof_message);
    protobuf_c_message_init(type, m);
    return m;
}

/* Serialises the message into the arena. */
static struct etcd_bytes pack(struct arena *arena, const ProtobufCMessage *m)
{
    uint8_t *data = arena_alloc(arena, protobuf_c_message_get_packed_size(m));
    return (struct etcd_bytes){data, protobuf_c_message_pack(m, data)};
}

/* Returns the memory limit for unpacking a message of `len` bytes: 64 times its size plus 16 KiB, but at most 4 times
 * its size plus 64 MiB. The first limit allows for responses to puts, which are small but expand greatly. The second
 * applies above about 1 MiB, and keeps a large response from exhausting memory. */
static size_t unpacked_max(size_t len)
{
    size_t small_limit = 16384 + 64 * len;
    size_t large_limit = (64 << 20) + 4 * len;
    return MIN(small_limit, large_limit);
}

/* Resets the arena and parses a message into it. Returns NULL if the message is malformed or needs too much memory. */
static void *unpack(struct arena *arena, const ProtobufCMessageDescriptor *type, struct etcd_bytes in)
{
    struct unpack_memory memory = {arena, unpacked_max(in.len)};
    ProtobufCAllocator allocator = {.alloc = pb_alloc, .free = pb_free, .allocator_data = &memory};
    arena_reset(arena);
    return protobuf_c_message_unpack(type, &allocator, in.len, in.data);
}

static ProtobufCBinaryData bytes_of(const char *data, size_t len)
{
    return (ProtobufCBinaryData){.len = len, .data = (uint8_t *)(uintptr_t)data};
}

/* ── requests ── */

static void fill_range(Pb__RangeRequest *m, const struct etcd_range *r)
{
    m->key = bytes_of(r->key, r->key_len);
    if (r->end != NULL)
        m->range_end = bytes_of(r->end, r->end_len);
    m->revision = r->revision;
    m->limit = r->limit;
    m->min_mod_revision = r->min_mod_revision;
    m->serializable = r->is_serializable;
    m->keys_only = r->keys_only;
    m->count_only = r->count_only;
}

struct etcd_bytes etcd_encode_range(struct arena *arena, const struct etcd_range *r)
{
    Pb__RangeRequest m = PB__RANGE_REQUEST__INIT;
    arena_reset(arena);
    fill_range(&m, r);
    return pack(arena, &m.base);
}

static void fill_compare(Pb__Compare *m, const struct etcd_compare *c)
{
    m->key = bytes_of(c->key, c->key_len);
    m->target = COMPARE_MOD;
    m->target_union_case = PB__COMPARE__TARGET_UNION_MOD_REVISION;
    m->mod_revision = c->expected;
}

static int make_txn(struct arena *arena, const struct etcd_txn *t, unsigned depth, Pb__TxnRequest **out);

/* Builds the protobuf message of one operation in the arena. `depth` is 0 in the outer transaction, and only that one
 * may contain others. Returns 0, or ERR_BADARG for deeper nesting. */
static int make_op(struct arena *arena, const struct etcd_op *op, unsigned depth, Pb__RequestOp **out)
{
    Pb__RequestOp *m = alloc_message(arena, &pb__request_op__descriptor);
    *out = m;
    switch (op->type) {
    case ETCD_PUT:
        m->request_case = PB__REQUEST_OP__REQUEST_PUT;
        m->put = alloc_message(arena, &pb__put_request__descriptor);
        m->put->key = bytes_of(op->key, op->key_len);
        m->put->value = bytes_of(op->value, op->value_len);
        m->put->lease = op->lease;
        return 0;
    case ETCD_DELETE:
        m->request_case = PB__REQUEST_OP__REQUEST_DELETE_RANGE;
        m->delete_range = alloc_message(arena, &pb__delete_request__descriptor);
        m->delete_range->key = bytes_of(op->key, op->key_len);
        return 0;
    case ETCD_GET:
        m->request_case = PB__REQUEST_OP__REQUEST_RANGE;
        m->range = alloc_message(arena, &pb__range_request__descriptor);
        fill_range(m->range, &(struct etcd_range){.key = op->key, .key_len = op->key_len});
        return 0;
    case ETCD_TXN:
        break;
    }
    if (depth > 0)
        return ERR_BADARG;
    m->request_case = PB__REQUEST_OP__REQUEST_TXN;
    return make_txn(arena, op->txn, depth + 1, &m->txn);
}

static int make_ops(struct arena *arena, const struct etcd_op *ops, size_t n, unsigned depth, Pb__RequestOp ***out)
{
    *out = arena_alloc(arena, n * sizeof(**out));
    for (size_t i = 0; i < n; i++) {
        int rc = make_op(arena, &ops[i], depth, &(*out)[i]);
        if (rc != 0)
            return rc;
    }
    return 0;
}

static int make_txn(struct arena *arena, const struct etcd_txn *t, unsigned depth, Pb__TxnRequest **out)
{
    Pb__TxnRequest *m = alloc_message(arena, &pb__txn_request__descriptor);
    *out = m;
    m->compare = arena_alloc(arena, t->n_compares * sizeof(*m->compare));
    for (size_t i = 0; i < t->n_compares; i++) {
        m->compare[i] = alloc_message(arena, &pb__compare__descriptor);
        fill_compare(m->compare[i], &t->compares[i]);
    }
    m->n_compare = t->n_compares;
    m->n_success = t->n_then;
    m->n_failure = t->n_otherwise;
    int rc = make_ops(arena, t->then, t->n_then, depth, &m->success);
    if (rc != 0)
        return rc;
    return make_ops(arena, t->otherwise, t->n_otherwise, depth, &m->failure);
}

int etcd_encode_txn(struct arena *arena, const struct etcd_txn *t, struct etcd_bytes *out)
{
    Pb__TxnRequest *m;
    arena_reset(arena);
    int rc = make_txn(arena, t, 0, &m);
    if (rc != 0)
        return rc;
    if (protobuf_c_message_get_packed_size(&m->base) > REQUEST_MAX)
        return ERR_SPACE;
    *out = pack(arena, &m->base);
    return 0;
}

struct etcd_bytes etcd_encode_compact(struct arena *arena, int64_t revision)
{
    Pb__CompactionRequest m = PB__COMPACTION_REQUEST__INIT;
    arena_reset(arena);
    m.revision = revision;
    return pack(arena, &m.base);
}

struct etcd_bytes etcd_encode_watch(struct arena *arena, const struct etcd_watch *w)
{
    Pb__WatchCreateRequest create = PB__WATCH_CREATE_REQUEST__INIT;
    Pb__WatchRequest m = PB__WATCH_REQUEST__INIT;
    arena_reset(arena);
    create.key = bytes_of(w->key, w->key_len);
    if (w->end != NULL)
        create.range_end = bytes_of(w->end, w->end_len);
    create.start_revision = w->from;
    m.create_request = &create;
    return pack(arena, &m.base);
}

struct etcd_bytes etcd_encode_grant(struct arena *arena, int64_t ttl_s)
{
    Pb__LeaseGrantRequest m = PB__LEASE_GRANT_REQUEST__INIT;
    arena_reset(arena);
    m.ttl = ttl_s;
    return pack(arena, &m.base);
}

struct etcd_bytes etcd_encode_lease(struct arena *arena, int64_t lease)
{
    Pb__LeaseRequest m = PB__LEASE_REQUEST__INIT;
    arena_reset(arena);
    m.id = lease;
    return pack(arena, &m.base);
}

struct etcd_bytes etcd_encode_login(struct arena *arena, const char *user, const char *password)
{
    arena_reset(arena);
    Pb__AuthenticateRequest *m = alloc_message(arena, &pb__authenticate_request__descriptor);
    m->name = (char *)(uintptr_t)user;
    m->password = (char *)(uintptr_t)password;
    return pack(arena, &m->base);
}

/* ── responses ──
 *
 * Each struct that a decoder allocates corresponds to an unpacked one of about the same size or more, so unpacked_max
 * also bounds the converted result. */

static struct etcd_header header_of(const Pb__Header *h)
{
    if (h == NULL)
        return (struct etcd_header){0};
    return (struct etcd_header){.cluster = h->cluster_id, .member = h->member_id, .revision = h->revision};
}

/* Returns the field's bytes, which are not NUL-terminated, or "" if it is empty. protobuf-c represents an empty field
 * as NULL, which memcpy and memchr do not accept even with a length of 0. */
static const char *text_of(ProtobufCBinaryData bytes)
{
    if (bytes.data == NULL)
        return "";
    return (const char *)bytes.data;
}

static struct etcd_kv kv_of(const Pb__KeyValue *kv)
{
    return (struct etcd_kv){.key = text_of(kv->key),
                            .key_len = kv->key.len,
                            .value = text_of(kv->value),
                            .value_len = kv->value.len,
                            .create_revision = kv->create_revision,
                            .mod_revision = kv->mod_revision,
                            .lease = kv->lease};
}

int etcd_decode_range(struct arena *arena, struct etcd_bytes in, struct etcd_range_result *out)
{
    const Pb__RangeResponse *m = unpack(arena, &pb__range_response__descriptor, in);
    if (m == NULL)
        return ERR_FORMAT;
    struct etcd_kv *kvs = arena_alloc(arena, m->n_kvs * sizeof(*kvs));
    for (size_t i = 0; i < m->n_kvs; i++)
        kvs[i] = kv_of(m->kvs[i]);
    *out = (struct etcd_range_result){
        .header = header_of(m->header), .kvs = kvs, .n = m->n_kvs, .count = m->count, .more = m->more};
    return 0;
}

/* Converts the result of an operation that is not a transaction. `range` is NULL unless it is an ETCD_GET, which has at
 * most one key. */
static struct etcd_op_result plain_result(struct arena *arena, const Pb__RangeResponse *range, bool is_delete)
{
    if (range == NULL)
        return (struct etcd_op_result){.type = is_delete ? ETCD_DELETE : ETCD_PUT};
    if (range->n_kvs == 0)
        return (struct etcd_op_result){.type = ETCD_GET};
    struct etcd_kv *kv = arena_alloc(arena, sizeof(*kv));
    *kv = kv_of(range->kvs[0]);
    return (struct etcd_op_result){.type = ETCD_GET, .kv = kv};
}

/* Converts the result of a nested transaction. */
static struct etcd_op_result inner_result(struct arena *arena, const Pb__InnerTxnResponse *m)
{
    struct etcd_txn_result *txn = arena_alloc(arena, sizeof(*txn));
    struct etcd_op_result *ops = arena_alloc(arena, m->n_responses * sizeof(*ops));
    for (size_t i = 0; i < m->n_responses; i++)
        ops[i] = plain_result(arena, m->responses[i]->range, m->responses[i]->delete_range != NULL);
    *txn = (struct etcd_txn_result){
        .header = header_of(m->header), .succeeded = m->succeeded, .ops = ops, .n = m->n_responses};
    return (struct etcd_op_result){.type = ETCD_TXN, .txn = txn};
}

static struct etcd_op_result result_of(struct arena *arena, const Pb__ResponseOp *op)
{
    if (op->txn != NULL)
        return inner_result(arena, op->txn);
    return plain_result(arena, op->range, op->delete_range != NULL);
}

int etcd_decode_txn(struct arena *arena, struct etcd_bytes in, struct etcd_txn_result *out)
{
    const Pb__TxnResponse *m = unpack(arena, &pb__txn_response__descriptor, in);
    if (m == NULL)
        return ERR_FORMAT;
    struct etcd_op_result *ops = arena_alloc(arena, m->n_responses * sizeof(*ops));
    for (size_t i = 0; i < m->n_responses; i++)
        ops[i] = result_of(arena, m->responses[i]);
    *out = (struct etcd_txn_result){
        .header = header_of(m->header), .succeeded = m->succeeded, .ops = ops, .n = m->n_responses};
    return 0;
}

int etcd_decode_watch(struct arena *arena, struct etcd_bytes in, struct etcd_watch_response *out)
{
    const Pb__WatchResponse *m = unpack(arena, &pb__watch_response__descriptor, in);
    if (m == NULL)
        return ERR_FORMAT;
    struct etcd_event *events = arena_alloc(arena, m->n_events * sizeof(*events));
    for (size_t i = 0; i < m->n_events; i++) {
        if (m->events[i]->kv == NULL)
            return ERR_FORMAT;
        events[i] = (struct etcd_event){.is_delete = m->events[i]->type == EVENT_DELETE, .kv = kv_of(m->events[i]->kv)};
    }
    *out = (struct etcd_watch_response){.header = header_of(m->header),
                                        .is_cancelled = m->canceled,
                                        .compacted = m->compact_revision,
                                        .reason = m->cancel_reason,
                                        .events = events,
                                        .n = m->n_events};
    return 0;
}

int etcd_decode_lease(struct arena *arena, struct etcd_bytes in, struct etcd_lease *out)
{
    const Pb__LeaseResponse *m = unpack(arena, &pb__lease_response__descriptor, in);
    if (m == NULL)
        return ERR_FORMAT;
    *out = (struct etcd_lease){.id = m->id, .ttl_s = m->ttl};
    return 0;
}

int etcd_decode_status(struct arena *arena, struct etcd_bytes in, struct etcd_status *out)
{
    const Pb__StatusResponse *m = unpack(arena, &pb__status_response__descriptor, in);
    if (m == NULL)
        return ERR_FORMAT;
    *out = (struct etcd_status){.header = header_of(m->header),
                                .version = m->version,
                                .db_bytes = m->db_size,
                                .db_in_use_bytes = m->db_size_in_use,
                                .leader = m->leader,
                                .raft_term = m->raft_term};
    for (size_t i = 0; i < m->n_errors; i++)
        out->has_no_space |= strstr(m->errors[i], "NOSPACE") != NULL;
    return 0;
}

int etcd_decode_alarms(struct arena *arena, struct etcd_bytes in, bool *has_no_space)
{
    enum { ALARM_NOSPACE = 1 };
    const Pb__AlarmResponse *m = unpack(arena, &pb__alarm_response__descriptor, in);
    if (m == NULL)
        return ERR_FORMAT;
    *has_no_space = false;
    for (size_t i = 0; i < m->n_alarms; i++)
        if (m->alarms[i]->type == ALARM_NOSPACE)
            *has_no_space = true;
    return 0;
}

int etcd_decode_login(struct arena *arena, struct etcd_bytes in, const char **token)
{
    const Pb__AuthenticateResponse *m = unpack(arena, &pb__authenticate_response__descriptor, in);
    if (m == NULL)
        return ERR_FORMAT;
    *token = m->token;
    return 0;
}
