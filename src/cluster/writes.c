/* Tracks the registry's writes from submission until their watch events arrive.
 *
 * A write is encoded and queued on submission. Once the registry has received all updates, the queue is sent in
 * transactions of up to BATCH_OPS writes:
 *
 *     compare  MOD(nodes/SELF) == fence
 *     then     put `last`: writer, batch number, reason for deletes
 *              one nested transaction per write:  compare MOD(key) == base,  then put or delete
 *              put `actors`, if clients requested any of the writes: a delete has no value that could name them
 *
 * The watch determines the outcome (events.c). `last` identifies the batch, and each write with an event has committed.
 * The others lost a conflict with an earlier event. etcd's response matters only if it is a failure.
 *
 * If the response or the session is lost, the transaction may have committed or may still do so. The node then rewrites
 * its node key (session.c). Once that event arrives, outstanding transactions with the old fence can no longer commit,
 * and their writes are resent. No write is therefore applied twice, and late transactions from a replaced process or an
 * expired session have no effect.
 *
 * After WRITE_MS, a queued write is reported as failed and an in-flight write as "outcome unknown". If its event
 * arrives later, it is delivered like a change by another node. */
#include "cluster/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "cluster/fields.h"

#define BATCH_OPS   100          /* Writes per transaction. With `last` and `actors`, must fit ETCD_TXN_OPS. */
#define BATCHES_MAX 8            /* Maximum transactions in flight. Further writes accumulate in the queue. */
#define SCAN_MAX    1000         /* Maximum queued writes examined to fill one batch. */
#define BATCH_BYTES (512 * 1024) /* Approximate limit on value bytes per batch; etcd accepts 1.5 MiB. */

static const char timeout_message[] = "timeout before etcd accepted the change";
static const char unknown_message[] = "etcd request timed out; the change may or may not have been applied";

/* ── pending writes ── */

struct write *write_find(const struct cluster *c, const char *path)
{
    if (c->writes.len == 0)
        return NULL;
    struct map_node *n = map_first(&c->writes, cluster_hash(c, path));
    while (n != NULL && strcmp(CONTAINER_OF(n, struct write, node)->path, path) != 0)
        n = map_next(n);
    return n != NULL ? CONTAINER_OF(n, struct write, node) : NULL;
}

/* Removes the write from the map and its list. The caller must free it or queue it elsewhere. */
static void unlink_write(struct cluster *c, struct write *w)
{
    map_remove(&c->writes, &w->node);
    list_remove(&w->item.link);
}

/* ── abandoned creates (rule 10) ──
 *
 * After a conflict, the registry evaluates the request again. The abandoned write can still commit if it is a create,
 * because it only requires the key to be absent, and other nodes may create and then delete the instance. One request
 * would then have two writes in flight, and the later one could restore an instance that was deregistered in between.
 * Further writes for that instance therefore wait until the abandoned write's batch is resolved. So does STORE_SYNC, on
 * which replies without a write depend. */

bool writes_has_abandoned(const struct cluster *c)
{
    return !list_is_empty(&c->abandoned);
}

static bool is_blocked(const struct cluster *c, const struct write *w)
{
    struct list *at = c->abandoned.next;
    while (at != &c->abandoned && strcmp(CONTAINER_OF(at, struct write, item.link)->path, w->path) != 0)
        at = at->next;
    return at != &c->abandoned;
}

/* Frees the abandoned creates of a batch whose outcome is resolved. */
static void free_abandoned(struct cluster *c, const struct batch *b)
{
    LIST_FOR_EACH_SAFE (struct write, w, &c->abandoned, item.link)
        if (w->batch == b)
            item_free(&w->item);
}

void write_abandon(struct cluster *c, struct write *w)
{
    unlink_write(c, w);
    c->counts.conflicts++;
    if (w->batch != NULL && w->compared == 0)
        list_push(&c->abandoned, &w->item.link);
    else
        item_free(&w->item);
}

static void fail_write(struct cluster *c, struct write *w, enum store_update_kind kind, const char *text)
{
    unlink_write(c, w);
    c->counts.unknown_outcomes += kind == UPDATE_OUTCOME_UNKNOWN;
    item_complete(c, &w->item, kind, ERR_UNAVAILABLE, text);
}

void write_committed(struct cluster *c, struct write *w, int64_t revision, size_t position)
{
    unlink_write(c, w);
    w->item.revision = revision;
    w->item.update.kind = UPDATE_DONE;
    w->item.update.revision = epoch_public(c, revision, position);
    list_push(&c->events, &w->item.link);
    c->counts.writes++;
}

static void enqueue(struct cluster *c, struct write *w)
{
    list_remove(&w->item.link);
    list_push(&c->queued, &w->item.link);
    w->batch = NULL;
}

int writes_submit(struct cluster *c, const struct store_op *op)
{
    char path[RECORD_PATH_MAX], key[KEY_MAX];
    struct node *owner = op->owner != NULL ? CONTAINER_OF(op->owner, struct node, owner) : c->self;
    bool is_instance = op->kind != STORE_DELETE;
    if (op->kind == STORE_PUT && spec_is_bound(op->spec))
        owner = node_find_or_add(c, attribute_text(op->spec, ATTRIBUTE_NODE));
    if (owner == NULL)
        return ERR_NOMEM;
    buf_reset(&c->value);
    if (is_instance || op->hold_ms > 0)
        record_write(op, owner->owner.name, c->wall_ms, &c->value);
    (void)record_path(op->service, op->id, path);
    size_t key_len = key_name(c, "instances/", path, key);
    struct write *w = !c->value.failed ? calloc(1, sizeof(*w) + key_len + 1 + c->value.len) : NULL;
    if (w == NULL || (op->actor != NULL && (w->item.actor = strdup(op->actor)) == NULL)) {
        free(w);
        return ERR_NOMEM;
    }
    if (write_find(c, path) != NULL) /* A second write to an instance means that the registry abandoned the first. */
        write_abandon(c, write_find(c, path));
    list_init(&w->item.link);
    w->item.deadline_ms = c->now_ms + WRITE_MS;
    w->item.update.ticket = op->ticket;
    w->item.update.owner = owner != c->self ? &owner->owner : NULL;
    w->binding = key_binding_of(c, is_instance ? op->spec : NULL, op->state);
    w->base = op->base;
    w->owner = is_instance ? owner : NULL;
    w->until_ms = !is_instance && op->hold_ms > 0 ? c->wall_ms + op->hold_ms : 0;
    w->reason = !is_instance ? op->reason : 0;
    memcpy(w->key, key, key_len + 1);
    w->key_len = key_len;
    w->path = w->key + key_len - strlen(path);
    w->value = c->value.len > 0 ? memcpy(w->key + key_len + 1, c->value.data, c->value.len) : NULL;
    w->value_len = c->value.len;
    map_insert(&c->writes, &w->node, cluster_hash(c, w->path));
    enqueue(c, w);
    return 0;
}

/* ── batches ── */

static const struct record_field last_rows[] = {
    {"node", offsetof(struct last_writer, node), false},
    {"incarnation", offsetof(struct last_writer, incarnation), true},
    {"batch", offsetof(struct last_writer, batch), true},
    {"reason", offsetof(struct last_writer, reason), true},
    {"epoch", offsetof(struct last_writer, epoch), true},
};
#define N_LAST_ROWS (sizeof(last_rows) / sizeof(last_rows[0]))

void last_read(const struct cluster *c, const struct etcd_kv *kv, struct last_writer *out)
{
    char scratch[FIELDS_SHORT_MAX];
    *out = (struct last_writer){0};
    if (fields_parse_short(last_rows, N_LAST_ROWS, kv->value, kv->value_len, scratch, out) != 0)
        *out = (struct last_writer){0};
    if (out->incarnation != c->incarnation || out->node == NULL || strcmp(out->node, c->options.node) != 0)
        out->batch = 0;
    out->reason = out->reason <= CHANGE_REMOVED ? out->reason : 0;
    out->node = NULL; /* It points into the local buffer `scratch`. */
}

/* Marks a batch as resolved. It must have no writes left, and it is freed once etcd has also responded. */
static void resolve_batch(struct cluster *c, struct batch *b)
{
    must(list_is_empty(&b->writes));
    free_abandoned(c, b);
    b->is_resolved = true;
    list_remove(&b->link);
    c->n_batches--;
    if (b->has_response)
        free(b);
    else
        list_push(&c->resolved, &b->link);
}

static void mark_batch_unknown(struct cluster *c, struct batch *b)
{
    while (!list_is_empty(&b->writes))
        fail_write(c, CONTAINER_OF(b->writes.next, struct write, item.link), UPDATE_OUTCOME_UNKNOWN, unknown_message);
    resolve_batch(c, b);
}

/* Returns the etcd revision that the key must have for the write to commit, or 0 if the key must be absent. */
static int64_t expected_revision(const struct cluster *c, const struct write *w)
{
    int64_t base = epoch_revision(c, w->base);
    const struct key *k = base == 0 ? key_find(c, w->path) : NULL;
    return k != NULL && k->owner == NULL ? k->mod : base;
}

/* Writes that lost a conflict were already removed by the conflicting event. A remaining write was rejected because a
 * key that the registry treats as absent (an expired re-registration block or an invalid value) appeared or
 * disappeared, and it is requeued. A rejection without such a cause triggers a resync. */
void batch_committed(struct cluster *c, uint64_t number)
{
    bool has_missed_event = false;
    struct list *batch = c->batches.next;
    while (batch != &c->batches && CONTAINER_OF(batch, struct batch, link)->number != number)
        batch = batch->next;
    if (batch == &c->batches)
        return;
    struct batch *b = CONTAINER_OF(batch, struct batch, link);
    LIST_FOR_EACH_SAFE (struct write, w, &b->writes, item.link)
        if (w->compared == expected_revision(c, w))
            has_missed_event = true;
        else
            enqueue(c, w);
    mark_batch_unknown(c, b);
    if (has_missed_event)
        replica_resync(c, "etcd reported a write conflict, but the watch did not deliver the conflicting change");
}

static void batch_done(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct batch *b = arg;
    struct cluster *c = b->cluster;
    bool is_ok = etcd_succeeded(c, code, reason);
    if (is_ok && result->succeeded)
        etcd_clear_full(c);
    b->has_response = true;
    c->counts.transactions++;
    if (b->is_resolved) {
        list_remove(&b->link);
        free(b);
    } else if (code == ERR_UNAVAILABLE || (is_ok && !result->succeeded)) {
        session_advance_fence(c, b->fence);
    } else if (code == ERR_LIMIT) { /* etcd is full, so the node key cannot be rewritten to resolve the outcome. */
        mark_batch_unknown(c, b);
    } else if (!is_ok) { /* etcd rejected the request itself, so nothing was written. */
        while (!list_is_empty(&b->writes))
            fail_write(c, CONTAINER_OF(b->writes.next, struct write, item.link), UPDATE_FAILED, c->counts.error);
        resolve_batch(c, b);
    }
    cluster_wake(c);
}

/* Returns true for a delete whose key is already missing from etcd, as after a restore, and stops tracking the key. */
static bool is_already_deleted(struct cluster *c, const struct write *w)
{
    struct key *k = w->value == NULL && w->compared == 0 ? key_find(c, w->path) : NULL;
    bool is_deleted = w->value == NULL && w->compared == 0 && (k == NULL || k->is_lost);
    if (is_deleted)
        key_free(c, k);
    return is_deleted;
}

/* Moves queued writes into the batch and returns their number. All deletes in one batch must have the same reason. */
static size_t fill_batch(struct cluster *c, struct batch *b, struct write *writes[BATCH_OPS])
{
    size_t n = 0, scanned = 0, bytes = 0;
    for (struct list *at = c->queued.next, *next; at != &c->queued && scanned < SCAN_MAX; at = next, scanned++) {
        struct write *w = CONTAINER_OF(at, struct write, item.link);
        next = at->next;
        if (is_blocked(c, w))
            continue;
        w->compared = expected_revision(c, w);
        if (is_already_deleted(c, w)) { /* Deleting an absent key produces no watch event, so complete the write now. */
            unlink_write(c, w);
            w->item.update.revision = epoch_public(c, c->received, 0); /* Use the replica's current revision. */
            item_complete(c, &w->item, UPDATE_DONE, 0, NULL);
            continue;
        }
        if (w->reason != 0 && b->reason != 0 && w->reason != b->reason)
            continue;
        if (n == BATCH_OPS || (n > 0 && bytes + w->value_len > BATCH_BYTES))
            break;
        b->reason = w->reason != 0 ? w->reason : b->reason;
        bytes += w->value_len;
        w->batch = b;
        list_remove(at);
        list_push(&b->writes, at);
        writes[n++] = w;
    }
    return n;
}

static void send_batch(struct cluster *c, struct batch *b, struct write *const writes[], size_t n)
{
    struct etcd_compare compares[BATCH_OPS + 1];
    struct etcd_op changes[BATCH_OPS], ops[BATCH_OPS + 2];
    struct etcd_txn txns[BATCH_OPS];
    char self[KEY_MAX], last[KEY_MAX], actors[KEY_MAX];
    const struct last_writer writer = {c->options.node, c->incarnation, b->number, b->reason, c->epoch.offset, NULL, 0};
    buf_reset(&c->value);
    fields_format(last_rows, N_LAST_ROWS, &writer, &c->value);
    size_t last_len = c->value.len;
    for (size_t i = 0; i < n; i++)
        if (writes[i]->item.actor != NULL)
            buf_printf(&c->value, "%s %s\n", writes[i]->path, writes[i]->item.actor);
    ops[n + 1] = (struct etcd_op){.type = ETCD_PUT,
                                  .key = actors,
                                  .key_len = key_name(c, "actors", "", actors),
                                  .value = (char *)c->value.data + last_len,
                                  .value_len = c->value.len - last_len};
    ops[0] = (struct etcd_op){.type = ETCD_PUT,
                              .key = last,
                              .key_len = key_name(c, "last", "", last),
                              .value = (char *)c->value.data,
                              .value_len = last_len};
    compares[0] = (struct etcd_compare){ETCD_MOD, self, key_name(c, "nodes/", c->options.node, self), b->fence};
    for (size_t i = 0; i < n; i++) {
        const struct write *w = writes[i];
        changes[i] = (struct etcd_op){.type = w->value != NULL ? ETCD_PUT : ETCD_DELETE,
                                      .key = w->key,
                                      .key_len = w->key_len,
                                      .value = w->value,
                                      .value_len = w->value_len};
        compares[i + 1] = (struct etcd_compare){ETCD_MOD, w->key, w->key_len, w->compared};
        txns[i] = (struct etcd_txn){.compares = &compares[i + 1], .n_compares = 1, .then = &changes[i], .n_then = 1};
        ops[i + 1] = (struct etcd_op){.type = ETCD_TXN, .txn = &txns[i]};
    }
    const struct etcd_txn txn = {
        .compares = compares, .n_compares = 1, .then = ops, .n_then = n + 1 + (c->value.len > last_len)};
    c->deps.etcd->vtable->txn(c->deps.etcd, &txn, CALL_MS, batch_done, b);
}

void writes_send(struct cluster *c)
{
    struct write *writes[BATCH_OPS];
    while (!list_is_empty(&c->queued) && c->n_batches < BATCHES_MAX && replica_is_watching(c) &&
           session_fence(c) != 0) {
        struct batch *b = calloc(1, sizeof(*b));
        if (b == NULL)
            return; /* Later event loop iterations retry until the writes time out. */
        *b = (struct batch){.cluster = c, .number = ++c->last_batch, .fence = session_fence(c)};
        list_init(&b->link);
        list_init(&b->writes);
        size_t n = fill_batch(c, b, writes);
        if (n == 0) {
            free(b);
            return;
        }
        list_push(&c->batches, &b->link);
        c->n_batches++;
        send_batch(c, b, writes, n);
    }
}

/* ── failure handling ── */

void writes_fenced(struct cluster *c)
{
    struct list resend;
    list_init(&resend);
    while (!list_is_empty(&c->batches)) {
        struct batch *b = CONTAINER_OF(c->batches.next, struct batch, link);
        LIST_FOR_EACH (struct write, w, &b->writes, item.link)
            w->batch = NULL;
        list_splice(&resend, &b->writes);
        resolve_batch(c, b);
    }
    list_splice(&resend, &c->queued);
    list_splice(&c->queued, &resend);
}

void writes_mark_unknown(struct cluster *c)
{
    if (writes_has_abandoned(c))
        session_advance_fence(c, c->session.key); /* A new fence keeps the abandoned creates from committing. */
    while (!list_is_empty(&c->batches))
        mark_batch_unknown(c, CONTAINER_OF(c->batches.next, struct batch, link));
}

static void expire_writes(struct cluster *c, struct list *writes, enum store_update_kind kind, const char *text)
{
    while (!list_is_empty(writes)) {
        struct write *w = CONTAINER_OF(writes->next, struct write, item.link);
        if (w->item.deadline_ms > c->now_ms)
            return;
        fail_write(c, w, kind, text);
    }
}

void writes_begin(struct cluster *c)
{
    expire_writes(c, &c->queued, UPDATE_FAILED, timeout_message);
    LIST_FOR_EACH (struct batch, batch, &c->batches, link)
        expire_writes(c, &batch->writes, UPDATE_OUTCOME_UNKNOWN, unknown_message);
}

void writes_free(struct cluster *c)
{
    MAP_FOR_EACH_SAFE (struct write, w, &c->writes, node)
        item_free(&w->item);
    while (writes_has_abandoned(c))
        item_free(&CONTAINER_OF(c->abandoned.next, struct write, item.link)->item);
    list_splice(&c->batches, &c->resolved);
    while (!list_is_empty(&c->batches)) {
        struct batch *b = CONTAINER_OF(c->batches.next, struct batch, link);
        list_remove(&b->link);
        free(b);
    }
    map_fini(&c->writes);
}
