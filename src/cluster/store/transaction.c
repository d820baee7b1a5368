/* Builds the etcd transaction that commits a batch of the registry's writes.
 *
 *     compare  MOD(nodes/SELF) == fence
 *     then     put `last`: writer, batch number, reason for deletes
 *              one nested transaction per write:  compare MOD(key) == base,  then put or delete
 *              put the barriers of the deregistrations, which the creates also compare (barrier.h)
 *              put `actors`, if clients requested any of the writes: a delete has no value that could name them
 *
 * `actors` has a line for each write, because one actor for each transaction would prevent batching. */
#include "cluster/store/private.h"

#include "base/array.h"
#include "base/text/cstr.h"
#include "cluster/fields.h"

#define BARRED_MAX 3 /* A create that its barrier has stopped this often is sent without it. */

static const struct record_field last_rows[] = {
    {"node", offsetof(struct last_writer, node), false},
    {"incarnation", offsetof(struct last_writer, incarnation), true},
    {"batch", offsetof(struct last_writer, batch), true},
    {"reason", offsetof(struct last_writer, reason), true},
    {"epoch", offsetof(struct last_writer, epoch), true},
};
#define N_LAST_ROWS ARRAY_LEN(last_rows)

struct last_writer last_writer_parse(const struct cluster_store *s, const struct etcd_kv *kv)
{
    char scratch[FIELDS_SHORT_MAX];
    struct last_writer last = {0};
    if (fields_parse_short(last_rows, N_LAST_ROWS, kv->value, kv->value_len, scratch, &last) != 0)
        return (struct last_writer){0};
    bool is_this_node = cstr_equal(last.node, s->ctx->options.node);
    bool is_this_process = is_this_node && last.incarnation == session_status(s->membership)->incarnation;
    if (!is_this_process)
        last.batch = 0;
    if (last.reason > CHANGE_CRASHED)
        last.reason = 0;
    last.node = NULL; /* It points into `scratch`. */
    return last;
}

/* A barrier is shared, so without BARRED_MAX a client that keeps deregistering another instance could block the
 * write. */
bool write_compares_barrier(const struct write *w)
{
    bool puts_instance = w->owner != NULL;
    bool is_create = w->base == 0 || w->compared == 0;
    return puts_instance && is_create && w->n_barred < BARRED_MAX;
}

/* Storage for the operations of one write. */
struct guarded_write {
    struct etcd_compare compares[2];
    struct etcd_op change;
    struct etcd_txn txn;
    char barrier[BARRIER_KEY_SIZE];
};

/* Returns the operation that applies the write if its key and, for a create, its barrier have the expected revisions.
 * It points to `storage`. */
static struct etcd_op guard_write(const struct cluster_store *s, const struct write *w, struct guarded_write *storage)
{
    storage->compares[0] = (struct etcd_compare){w->key, w->key_len, w->compared};
    storage->change = (struct etcd_op){.type = w->value != NULL ? ETCD_PUT : ETCD_DELETE,
                                       .key = w->key,
                                       .key_len = w->key_len,
                                       .value = w->value,
                                       .value_len = w->value_len};
    storage->txn =
        (struct etcd_txn){.compares = storage->compares, .n_compares = 1, .then = &storage->change, .n_then = 1};
    if (write_compares_barrier(w)) {
        size_t len = barrier_key(s->ctx, barrier_of(w->path), storage->barrier);
        storage->compares[1] = (struct etcd_compare){storage->barrier, len, w->barrier_compared};
        storage->txn.n_compares = 2;
    }
    return (struct etcd_op){.type = ETCD_TXN, .txn = &storage->txn};
}

/* Fills `ops` with the operations of the batch's writes, and returns their number. They point to `storage`, which has
 * an element for each write. */
static size_t build_operations(const struct cluster_store *s, const struct batch *b, struct guarded_write *storage,
                               struct etcd_op *ops)
{
    bool is_written[BARRIERS] = {false}; /* A transaction may write each key only once. */
    size_t n = 0;
    LIST_FOR_EACH (const struct write, w, &b->writes, item.link) {
        uint16_t barrier = barrier_of(w->path);
        if (!w->is_barrier_only)
            ops[n++] = guard_write(s, w, storage);
        if (w->writes_barrier && !is_written[barrier]) {
            size_t len = barrier_key(s->ctx, barrier, storage->barrier);
            ops[n++] = (struct etcd_op){.type = ETCD_PUT, .key = storage->barrier, .key_len = len, .value = ""};
            is_written[barrier] = true;
        }
        storage++;
    }
    return n;
}

/* Formats the values of `last` and `actors` into s->value, one after the other. Returns the length of the first. */
static size_t format_last_and_actors(struct cluster_store *s, const struct batch *b)
{
    char by[ACTOR_TEXT_MAX];
    const struct last_writer last = {.node = s->ctx->options.node,
                                     .incarnation = session_status(s->membership)->incarnation,
                                     .batch = b->number,
                                     .reason = b->reason,
                                     .epoch = s->epoch.offset};
    buf_reset(&s->value);
    fields_format(last_rows, N_LAST_ROWS, &last, &s->value);
    size_t last_len = s->value.len;
    LIST_FOR_EACH (const struct write, w, &b->writes, item.link)
        if (w->item.actor != NULL && !w->is_barrier_only)
            buf_printf(&s->value, "%s %s\n", w->path, actor_format(w->item.actor, by));
    return last_len;
}

void transaction_send(struct cluster_store *s, struct batch *b, etcd_txn_done *done)
{
    struct etcd *etcd = s->ctx->deps.etcd;
    struct guarded_write guarded[ETCD_BATCH_OPS];
    struct etcd_op ops[ETCD_BATCH_OPS + 3]; /* With `last`, the barrier of the final write, and `actors`. */
    char node_key[KEY_MAX], last_key[KEY_MAX], actors_key[KEY_MAX];

    size_t last_len = format_last_and_actors(s, b);
    size_t n_ops = 0;
    ops[n_ops++] = (struct etcd_op){.type = ETCD_PUT,
                                    .key = last_key,
                                    .key_len = context_key(s->ctx, KEY_LAST, "", last_key),
                                    .value = (char *)s->value.data,
                                    .value_len = last_len};
    n_ops += build_operations(s, b, guarded, ops + n_ops);
    if (s->value.len > last_len)
        ops[n_ops++] = (struct etcd_op){.type = ETCD_PUT,
                                        .key = actors_key,
                                        .key_len = context_key(s->ctx, KEY_ACTORS, "", actors_key),
                                        .value = (char *)s->value.data + last_len,
                                        .value_len = s->value.len - last_len};

    const struct etcd_compare fence = session_compare(s->membership, b->fence, node_key);
    const struct etcd_txn txn = {.compares = &fence, .n_compares = 1, .then = ops, .n_then = n_ops};
    etcd->vtable->txn(etcd, &txn, CALL_MS, done, b);
}
