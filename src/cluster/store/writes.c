/* Sends the registry's writes to etcd in batches, and tracks each one until etcd's watch shows whether it has
 * committed.
 *
 * A write is encoded and queued on submission. Once the registry has received all updates, the queue is sent in
 * transactions of up to ETCD_BATCH_OPS writes (transaction.c).
 *
 * The watch determines the outcome (events.c). `last` identifies the batch, and each write with an event has committed.
 * The others lost a conflict with an earlier event. etcd's response matters only if it is a failure.
 *
 * If the response or the session is lost, the transaction may have committed or may still do so. The node then rewrites
 * its node key (session.c). Once that event arrives, outstanding transactions with the old fence can no longer commit,
 * and their writes are resent. No write is therefore applied twice, and late transactions from a replaced process or an
 * expired session have no effect.
 *
 * After ETCD_WRITE_MS, a queued write is reported as failed and an in-flight write as "outcome unknown". If its event
 * arrives later, it is delivered like a change by another node. Its batch is in doubt until it is resolved. Meanwhile,
 * no other batch is sent and STORE_SYNC waits, so that the write cannot take effect after a later request (rule 10).
 *
 * Overload must not lead there, because etcd would then do work that is never acknowledged. The measured rate of
 * commits (pace.h) therefore limits the writes in flight, and writes that would time out are refused while queued.
 * Tokens take turns in the queue (lanes.h), so the refusals affect those that write the most. */
#include "cluster/store/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/must.h"
#include "base/xalloc.h"

#define BATCHES_MAX  8            /* Maximum transactions in flight. Further writes accumulate in the queue. */
#define SCAN_MAX     1000         /* Maximum queued writes examined to fill one batch. */
#define BATCH_BYTES  (512 * 1024) /* A batch ends with the value that reaches this size; etcd accepts 1.5 MiB. */
#define PIPELINE_MAX 1024         /* As many writes as one connection can have outstanding. */
#define MARGIN_MS    500 /* A queued write is refused unless it is expected to commit this long before its timeout. */

static const char overload_message[] = "etcd cannot keep up with the writes; nothing has changed, try again later";
static const char timeout_message[] = "timeout before etcd accepted the change";
static const char unknown_message[] = "etcd request timed out; the change may or may not have been applied";

void writes_init(struct write_queue *q)
{
    lanes_init(&q->queued);
    list_init(&q->resends);
    list_init(&q->abandoned);
    list_init(&q->batches);
    list_init(&q->resolved);
}

void writes_free(struct write_queue *q)
{
    lanes_rewind(&q->queued);
    LIST_FOR_EACH (struct lane, lane, &q->queued.turns, link)
        items_free(&lane->items);
    lanes_fini(&q->queued);
    items_free(&q->resends);
    items_free(&q->abandoned);
    list_splice(&q->batches, &q->resolved);
    LIST_FOR_EACH_SAFE (struct batch, b, &q->batches, link) {
        items_free(&b->writes);
        free(b);
    }
    map_fini(&q->by_path);
}

/* ── pending writes ── */

struct write *write_find(const struct cluster_store *s, const char *path)
{
    if (s->writes.by_path.len == 0)
        return NULL;
    MAP_FOR_EACH_HASH (struct write, w, &s->writes.by_path, by_path, context_hash(s->ctx, path))
        if (strcmp(w->path, path) == 0)
            return w;
    return NULL;
}

/* Removes the write from the map and its list. The caller must free it or queue it elsewhere. */
static void unlink_write(struct cluster_store *s, struct write *w)
{
    map_remove(&s->writes.by_path, &w->by_path);
    list_remove(&w->item.link);
}

/* Ends a pending write, and queues the result ERR_UNAVAILABLE for the registry. `kind` is UPDATE_FAILED or
 * UPDATE_OUTCOME_UNKNOWN. */
static void fail_write(struct cluster_store *s, struct write *w, enum store_update_kind kind, const char *text)
{
    unlink_write(s, w);
    if (kind == UPDATE_OUTCOME_UNKNOWN)
        s->counts.unknown_outcomes++;
    item_complete(s, &w->item, kind, ERR_UNAVAILABLE, text);
}

void write_committed(struct cluster_store *s, struct write *w, int64_t revision, size_t position)
{
    unlink_write(s, w);
    w->item.revision = revision;
    w->item.update.kind = UPDATE_DONE;
    w->item.update.revision = epoch_public_revision(s, revision, position);
    list_push(&s->updates.events, &w->item.link);
    s->counts.writes++;
}

/* A pass over the writes that wait to be sent, in the order of sending. */
struct queue_pass {
    struct write_queue *queue;
    struct list *next_resend;
};

static struct queue_pass pass_begin(struct write_queue *q)
{
    lanes_rewind(&q->queued);
    return (struct queue_pass){.queue = q, .next_resend = q->resends.next};
}

/* Returns the next write, or NULL at the end. The caller may remove the write from the queue. */
static struct write *pass_next(struct queue_pass *pass)
{
    struct list *link = pass->next_resend;
    if (link == &pass->queue->resends)
        link = lanes_next(&pass->queue->queued);
    else
        pass->next_resend = link->next;
    if (link == NULL)
        return NULL;
    return CONTAINER_OF(link, struct write, item.link);
}

/* Takes the write out of its batch, so that it is sent again. */
static void move_to_resends(struct cluster_store *s, struct write *w)
{
    list_move(&s->writes.resends, &w->item.link);
    w->batch = NULL;
}

/* ── abandoned creates (rule 10) ──
 *
 * After a conflict, the registry evaluates the request again. The abandoned write can still commit if it is a create,
 * because it only requires the key to be absent, and other nodes may create and then delete the instance. One request
 * would then have two writes in flight, and the later one could restore an instance that was deregistered in between.
 * Further writes for that instance therefore wait until the abandoned write's batch is resolved. So does STORE_SYNC, on
 * which replies without a write depend. */

/* Returns true if a write whose outcome was reported as unknown may still commit. */
static bool has_batch_in_doubt(const struct write_queue *q)
{
    LIST_FOR_EACH (const struct batch, b, &q->batches, link)
        if (b->is_in_doubt)
            return true;
    return false;
}

bool writes_has_abandoned(const struct cluster_store *s)
{
    return !list_is_empty(&s->writes.abandoned) || has_batch_in_doubt(&s->writes);
}

/* Returns true if a create of `path` has lost a conflict but is still in flight, so that it may yet commit. */
static bool has_abandoned_create(const struct cluster_store *s, const char *path)
{
    LIST_FOR_EACH (const struct write, w, &s->writes.abandoned, item.link)
        if (strcmp(w->path, path) == 0)
            return true;
    return false;
}

void write_abandon(struct cluster_store *s, struct write *w)
{
    unlink_write(s, w);
    s->counts.conflicts++;
    bool is_create_in_flight = w->batch != NULL && w->compared == 0;
    if (is_create_in_flight)
        list_push(&s->writes.abandoned, &w->item.link);
    else
        item_free(&w->item);
}

/* ── submission ── */

/* Returns the owner that the write names: the node of a host-bound instance, or the operation's owner, or else this
 * node. Adds an unknown node to the table. */
static struct key_owner *owner_to_write(struct cluster_store *s, const struct store_op *op)
{
    if (op->kind == STORE_PUT && spec_is_bound(op->spec))
        return key_owner_find_or_add(s, attribute_text(op->spec, ATTRIBUTE_NODE));
    if (op->remote_owner != NULL)
        return key_owner_find_or_add(s, op->remote_owner->name);
    return s->keys.self;
}

/* Allocates a write of `op` to `path` below `directory`. A NULL value deletes the key. */
static struct write *write_new(struct cluster_store *s, const struct store_op *op, const char *directory,
                               const char *path, const char *value, size_t value_len)
{
    char key[KEY_MAX];
    size_t key_len = context_key(s->ctx, directory, path, key);
    struct write *w = xcalloc(1, sizeof(*w) + key_len + 1 + value_len);
    list_init(&w->item.link);
    memcpy(w->key, key, key_len + 1);
    w->key_len = key_len;
    w->path = w->key + key_len - strlen(path);
    if (value != NULL)
        w->value = memcpy(w->key + key_len + 1, value, value_len);
    w->value_len = value_len;

    w->base = op->base;
    w->is_forced = op->is_forced;
    w->writes_barrier = op->is_deregistration;
    w->item.deadline_ms = s->ctx->now_ms + ETCD_WRITE_MS;
    w->item.update.ticket = op->ticket;
    if (op->actor != NULL)
        w->item.actor = actor_copy(op->actor);
    return w;
}

/* Returns a new write that puts an instance, deletes it, or replaces it with a re-registration block (a delete with
 * hold_ms). */
static struct write *encode_write(struct cluster_store *s, const struct store_op *op, const char *owner)
{
    char path[RECORD_PATH_MAX];
    record_path(op->service, op->id, path);
    if (op->kind == STORE_DELETE && op->hold_ms == 0)
        return write_new(s, op, KEY_INSTANCES, path, NULL, 0);
    buf_reset(&s->value);
    record_write(op, owner, s->ctx->wall_ms, &s->value);
    return write_new(s, op, KEY_INSTANCES, path, (const char *)s->value.data, s->value.len);
}

/* Returns the lane of the token that requested the operation, or else of the token that registered the instance. All
 * other writes share one lane. */
static struct list *lane_of(struct cluster_store *s, const struct store_op *op)
{
    const char *token = actor_token(op->actor);
    if (token[0] != '\0')
        return lanes_get(&s->writes.queued, token, strlen(token));
    const char *author = op->spec != NULL ? spec_token(op->spec) : NULL;
    if (author == NULL)
        author = "";
    return lanes_get(&s->writes.queued, author, strlen(author));
}

/* Indexes a new write by its path and queues it for sending. An earlier write to the same key is cancelled. */
static void add_pending(struct cluster_store *s, const struct store_op *op, struct write *w)
{
    struct write *earlier = write_find(s, w->path);
    if (earlier != NULL) /* A second write to a key means that the registry has abandoned the first. */
        write_abandon(s, earlier);
    map_insert(&s->writes.by_path, &w->by_path, context_hash(s->ctx, w->path));
    list_push(lane_of(s, op), &w->item.link);
}

void writes_submit(struct cluster_store *s, const struct store_op *op)
{
    struct key_owner *owner = owner_to_write(s, op);
    struct write *w = encode_write(s, op, owner->node->name);
    if (owner != s->keys.self)
        w->item.update.remote_owner = &owner->node->info;
    if (op->kind == STORE_DELETE) {
        w->reason = op->reason;
        if (op->hold_ms > 0)
            w->until_ms = s->ctx->wall_ms + op->hold_ms;
    } else {
        w->owner = owner;
        w->binding = key_binding_of(s, op->spec, verdict_of(op->state, op->finding));
    }
    add_pending(s, op, w);
}

void writes_submit_barrier(struct cluster_store *s, const struct store_op *op)
{
    char path[RECORD_PATH_MAX];
    record_path(op->service, op->id, path);
    struct write *w = write_new(s, op, KEY_INSTANCES, path, NULL, 0);
    w->is_barrier_only = true;
    add_pending(s, op, w);
}

void writes_submit_setting(struct cluster_store *s, const struct store_op *op)
{
    char path[KEY_MAX];
    setting_path(op->setting, path);
    struct write *w = write_new(s, op, KEY_SETTINGS, path, op->setting->value, op->setting->len);
    add_pending(s, op, w);
}

/* ── overload ── */

/* Returns the time for which the writes in flight may occupy etcd. The freshness reads queue behind them, and neither
 * those nor the transactions may come close to their limits. */
static size_t flight_ms(const struct cluster_store *s)
{
    return MIN(s->ctx->options.max_staleness_ms, CALL_MS) * 3 / 8;
}

/* Returns true if another batch may be sent. The limit starts at one full batch, plus one write per millisecond of
 * the round trip to a distant etcd. It grows as long as etcd commits within flight_ms. */
static bool has_room_in_flight(struct cluster_store *s)
{
    struct write_queue *q = &s->writes;
    size_t limit = pace_per_s(&q->pace, s->ctx->now_ms) * flight_ms(s) / 1000;
    size_t least = ETCD_BATCH_OPS + (size_t)s->freshness.round_trip_ms;
    return q->n_batches < BATCHES_MAX && q->n_in_flight < MAX(limit, least);
}

/* Refuses the queued writes that it is too late to send, and those that would time out even at twice the current rate,
 * which fluctuates. One pipeline's worth, and the node's own expiries and health changes, are exempt from the
 * latter. */
static void refuse_excess(struct cluster_store *s)
{
    struct write_queue *q = &s->writes;
    uint64_t now_ms = s->ctx->now_ms;
    if (!pace_is_saturated(&q->pace, now_ms) || now_ms < q->review_ms)
        return;
    q->review_ms = now_ms + PACE_SLOT_MS;

    size_t per_s = pace_per_s(&q->pace, now_ms); /* Not 0, because a batch has just been counted. */
    uint64_t next_batch_ms = MIN((q->n_in_flight + ETCD_BATCH_OPS) * 1000 / per_s, CALL_MS);
    size_t n_ahead = q->n_in_flight;
    struct queue_pass pass = pass_begin(q);
    for (struct write *w = pass_next(&pass); w != NULL; w = pass_next(&pass)) {
        uint64_t needed_ms = next_batch_ms;
        bool keeps_place = n_ahead < PIPELINE_MAX || w->is_forced;
        if (!keeps_place)
            needed_ms = MAX(needed_ms, (uint64_t)n_ahead * 1000 / (2 * per_s));
        if (now_ms + needed_ms + MARGIN_MS <= w->item.deadline_ms) {
            n_ahead++;
            continue;
        }

        unlink_write(s, w);
        item_complete(s, &w->item, UPDATE_FAILED, ERR_LIMIT, overload_message);
        s->counts.refused++;
    }
}

/* ── the outcome of a batch ── */

/* Ends a batch whose outcome is settled, and frees its abandoned creates. It must have no other writes left. The batch
 * is freed now if etcd has responded, and otherwise when it does. */
static void resolve_batch(struct cluster_store *s, struct batch *b)
{
    must(list_is_empty(&b->writes));
    LIST_FOR_EACH_SAFE (struct write, w, &s->writes.abandoned, item.link)
        if (w->batch == b)
            item_free(&w->item);
    b->is_resolved = true;
    list_remove(&b->link);
    s->writes.n_batches--;
    s->writes.n_in_flight -= b->n_sent;
    if (b->has_response)
        free(b);
    else
        list_push(&s->writes.resolved, &b->link);
}

/* Fails the writes that are still in the batch, if there are any, and resolves the batch, which may free it. */
static void fail_rest_and_resolve(struct cluster_store *s, struct batch *b, enum store_update_kind kind,
                                  const char *text)
{
    LIST_FOR_EACH_SAFE (struct write, w, &b->writes, item.link)
        fail_write(s, w, kind, text);
    resolve_batch(s, b);
}

/* Resolves a batch that is too large for etcd. Its writes are sent again, or else refused for good. etcd's API does not
 * reveal its limits, so the size of a batch is found by trial. */
static void resolve_oversized(struct cluster_store *s, struct batch *b, bool can_split, const char *reason)
{
    LIST_FOR_EACH_SAFE (struct write, w, &b->writes, item.link) {
        if (can_split) {
            move_to_resends(s, w);
        } else {
            unlink_write(s, w);
            item_complete(s, &w->item, UPDATE_FAILED, ERR_SPACE, etcd_exceeded_limit(reason));
        }
    }
    resolve_batch(s, b);
}

/* Returns the etcd revision that the key must have for the write to commit, or 0 if the key must be absent. It is that
 * of the instance on which the registry based the write or, without one, that of a key that holds no instance. */
static int64_t expected_revision(const struct cluster_store *s, const struct write *w)
{
    int64_t base = epoch_etcd_revision(s, w->base);
    if (base != 0)
        return base;
    /* The registry knows of no instance, but the key may hold an expired re-registration block or an invalid value. */
    const struct key *k = key_find(s, w->path);
    if (k != NULL && k->owner == NULL && !k->is_lost)
        return k->revision;
    return 0;
}

static int64_t barrier_revision(const struct cluster_store *s, const struct write *w)
{
    return s->barriers.revisions[barrier_of(w->path)];
}

/* Returns the unresolved batch with this number, or NULL. */
static struct batch *find_batch(const struct cluster_store *s, uint64_t number)
{
    LIST_FOR_EACH (struct batch, b, &s->writes.batches, link)
        if (b->number == number)
            return b;
    return NULL;
}

/* Completes or requeues a write that had no event in its committed batch, if there is a reason for that. The expected
 * revision changes if a key that the registry treats as absent (an expired re-registration block or an invalid value)
 * has appeared or disappeared. */
static void settle_without_event(struct cluster_store *s, struct write *w)
{
    if (w->is_barrier_only) {
        write_committed(s, w, s->replica.received, 0);
    } else if (w->compared != expected_revision(s, w)) {
        move_to_resends(s, w);
    } else if (write_compares_barrier(w) && w->barrier_compared != barrier_revision(s, w)) {
        w->n_barred++;
        move_to_resends(s, w);
    }
}

/* Writes that have changed their key, or lost a conflict, have already left the batch with their events. */
bool batch_committed(struct cluster_store *s, uint64_t number)
{
    struct batch *b = find_batch(s, number);
    if (b == NULL)
        return true;
    LIST_FOR_EACH_SAFE (struct write, w, &b->writes, item.link)
        settle_without_event(s, w);
    size_t n_sent = b->n_sent;
    bool has_missed_event = !list_is_empty(&b->writes);
    fail_rest_and_resolve(s, b, UPDATE_OUTCOME_UNKNOWN, unknown_message); /* Normally no write is left to fail. */
    bool has_backlog = s->writes.by_path.len >= s->writes.n_in_flight + ETCD_BATCH_OPS;
    pace_record(&s->writes.pace, s->ctx->now_ms, n_sent, has_backlog);
    refuse_excess(s);
    return !has_missed_event;
}

/* Handles etcd's response to a batch, and frees the batch if it is already resolved. After a success, the watch
 * resolves it. After a lost response or a failed fence comparison, the node key is rewritten, which requeues the writes
 * if they have not committed. A batch that is too large is split. Any other error fails the writes. */
static void on_batch_done(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct batch *b = arg;
    struct cluster_store *s = b->store;
    bool has_committed = code == 0 && result->succeeded;
    bool was_fenced = code == 0 && !result->succeeded;
    bool can_split = etcd_batch_adapt(&s->writes.batching, b->n_sent, code);

    if (!can_split)
        context_record_outcome(s->ctx, code, reason);
    if (has_committed)
        context_clear_full(s->ctx);
    b->has_response = true;
    s->counts.transactions++;

    if (b->is_resolved) {
        list_remove(&b->link);
        free(b);
    } else if (code == ERR_UNAVAILABLE || was_fenced) {
        session_advance_fence(s->membership, b->fence);
    } else if (code == ERR_LIMIT) { /* etcd is full, so the node key cannot be rewritten to resolve the outcome. */
        fail_rest_and_resolve(s, b, UPDATE_OUTCOME_UNKNOWN, unknown_message);
    } else if (etcd_exceeded_limit(reason) != NULL) {
        resolve_oversized(s, b, can_split, reason);
    } else if (code != 0) { /* etcd rejected the request itself, so nothing was written. */
        fail_rest_and_resolve(s, b, UPDATE_FAILED, s->ctx->etcd_error);
    }
    context_wake(s->ctx);
}

void writes_requeue_in_flight(struct cluster_store *s)
{
    struct list resend;
    list_init(&resend);
    LIST_FOR_EACH_SAFE (struct batch, b, &s->writes.batches, link) {
        bool is_key_unchanged = b->fence == membership_self(s->membership)->key_revision;
        if (is_key_unchanged) { /* A resync has read it again, so the batch can still commit. */
            session_advance_fence(s->membership, b->fence);
            continue;
        }
        LIST_FOR_EACH (struct write, w, &b->writes, item.link)
            w->batch = NULL;
        list_splice(&resend, &b->writes);
        resolve_batch(s, b);
    }
    /* They left the queue before the writes that are still in it, so they go to the front. */
    list_splice(&resend, &s->writes.resends);
    list_splice(&s->writes.resends, &resend);
}

/* Reports the outcome of a write in flight as unknown. Its batch stays unresolved, because it may still commit. */
static void give_up_on_write(struct cluster_store *s, struct write *w)
{
    w->batch->is_in_doubt = true;
    fail_write(s, w, UPDATE_OUTCOME_UNKNOWN, unknown_message);
}

void writes_mark_unknown(struct cluster_store *s)
{
    LIST_FOR_EACH (struct batch, b, &s->writes.batches, link) {
        LIST_FOR_EACH_SAFE (struct write, w, &b->writes, item.link)
            give_up_on_write(s, w);
        session_advance_fence(s->membership, b->fence); /* The watch may never resolve the batch. */
    }
}

/* Ends the write if its deadline has passed, and returns whether it has. */
static bool expire_write(struct cluster_store *s, struct write *w)
{
    if (w->item.deadline_ms > s->ctx->now_ms)
        return false;
    if (w->batch != NULL)
        give_up_on_write(s, w);
    else
        fail_write(s, w, UPDATE_FAILED, timeout_message);
    return true;
}

/* Ends the expired writes of a lane, which is in the order of their deadlines. */
static void expire_lane(struct cluster_store *s, struct lane *lane)
{
    LIST_FOR_EACH_SAFE (struct write, w, &lane->items, item.link)
        if (!expire_write(s, w))
            return;
}

/* Ends the expired writes of a list that mixes several lanes. It is no longer than the batches in flight. */
static void expire_list(struct cluster_store *s, struct list *writes)
{
    LIST_FOR_EACH_SAFE (struct write, w, writes, item.link)
        expire_write(s, w);
}

void writes_expire(struct cluster_store *s)
{
    expire_list(s, &s->writes.resends);
    lanes_rewind(&s->writes.queued);
    LIST_FOR_EACH (struct lane, lane, &s->writes.queued.turns, link)
        expire_lane(s, lane);
    LIST_FOR_EACH (struct batch, b, &s->writes.batches, link)
        expire_list(s, &b->writes);
}

/* ── sending ── */

/* Returns true for a delete whose key is already missing from etcd, as after a restore. */
static bool is_already_deleted(const struct cluster_store *s, const struct write *w)
{
    if (w->value != NULL || w->compared != 0 || w->is_barrier_only)
        return false;
    const struct key *k = key_find(s, w->path);
    return k == NULL || k->is_lost;
}

/* Reports a delete whose key is already missing from etcd as done, at the replica's current revision, and forgets the
 * key. If it were sent, it would produce no watch event. */
static void complete_needless_delete(struct cluster_store *s, struct write *w)
{
    key_free(s, key_find(s, w->path));
    unlink_write(s, w);
    w->item.update.revision = epoch_public_revision(s, s->replica.received, 0);
    item_complete(s, &w->item, UPDATE_DONE, 0, NULL);
}

/* Moves queued writes into the batch, up to its limits, and completes the deletes of missing keys at once. A write
 * stays queued while an abandoned create of its key is in flight. All deletes in one batch must have the same reason,
 * which the key `last` records. */
static void fill_batch(struct cluster_store *s, struct batch *b)
{
    size_t n_bytes = 0;
    size_t n_barriers = 0;
    struct queue_pass pass = pass_begin(&s->writes);
    for (size_t n_scanned = 0; n_scanned < SCAN_MAX; n_scanned++) {
        if (b->n_sent + n_barriers >= etcd_batch_ops(&s->writes.batching) || n_bytes >= BATCH_BYTES)
            return;
        struct write *w = pass_next(&pass);
        if (w == NULL)
            return;
        if (has_abandoned_create(s, w->path))
            continue;

        w->compared = expected_revision(s, w);
        w->barrier_compared = barrier_revision(s, w);
        if (is_already_deleted(s, w)) {
            complete_needless_delete(s, w);
            continue;
        }

        bool has_other_reason = w->reason != 0 && b->reason != 0 && w->reason != b->reason;
        if (has_other_reason)
            continue;

        if (w->reason != 0)
            b->reason = w->reason;
        if (w->writes_barrier)
            n_barriers++;
        b->n_sent++;
        n_bytes += w->value_len;
        w->batch = b;
        list_move(&b->writes, &w->item.link);
    }
}

static bool has_queued_writes(struct write_queue *q)
{
    lanes_rewind(&q->queued); /* frees the empty lanes */
    return !list_is_empty(&q->resends) || !list_is_empty(&q->queued.turns);
}

void writes_send(struct cluster_store *s)
{
    struct write_queue *q = &s->writes;
    int64_t fence = session_fence(s->membership);
    if (fence == 0 || !replica_is_watching(s) || has_batch_in_doubt(q))
        return;
    while (has_queued_writes(q) && has_room_in_flight(s)) {
        struct batch *b = xmalloc(sizeof(*b));
        q->last_batch++;
        *b = (struct batch){.store = s, .number = q->last_batch, .fence = fence};
        list_init(&b->writes);
        fill_batch(s, b);
        if (list_is_empty(&b->writes)) {
            free(b);
            return;
        }

        list_push(&q->batches, &b->link);
        q->n_batches++;
        q->n_in_flight += b->n_sent;
        transaction_send(s, b, on_batch_done);
    }
}
