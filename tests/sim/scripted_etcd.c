#include "tests/sim/scripted_etcd.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/must.h"

#define NESTED_SHOWN 4 /* A transaction with more operations is traced only with their number. */

struct call {
    struct list link;
    enum topic kind;
    uint64_t deadline_ms;
    bool is_executed, is_answered;
    struct arena arena;

    struct etcd_range range;
    const struct etcd_txn *txn;
    int64_t number; /* A TTL, a lease, a member's index or a revision. */
    union {
        etcd_range_done *range;
        etcd_txn_done *txn;
        etcd_lease_done *lease;
        etcd_status_done *status;
        etcd_done *plain;
    } done;
    void *arg;

    int code;
    const char *reason;
    struct etcd_range_result range_result;
    struct etcd_txn_result txn_result;
    int64_t lease, ttl_s;
    struct etcd_status status;
};

static struct scripted_etcd *scripted(struct etcd *etcd)
{
    return CONTAINER_OF(etcd, struct scripted_etcd, etcd);
}

/* ── describing calls ── */

static void describe_key(struct buf *out, const char *key, size_t len)
{
    size_t skipped = strlen(SCRIPTED_PREFIX);
    must(len >= skipped && memcmp(key, SCRIPTED_PREFIX, skipped) == 0);
    if (len > 60)
        buf_printf(out, "%.20s...(%zu bytes, the last is %u)", key + skipped, len, (uint8_t)key[len - 1]);
    else if (key[len - 1] == '\0')
        buf_printf(out, "%s\\0", key + skipped);
    else
        buf_append(out, key + skipped, len - skipped);
}

/* Describes a transaction as "if KEY@REVISION: put KEY, del KEY". */
static void describe_txn(struct buf *out, const struct etcd_txn *txn)
{
    buf_puts(out, "if");
    for (size_t i = 0; i < txn->n_compares; i++) {
        buf_putc(out, ' ');
        describe_key(out, txn->compares[i].key, txn->compares[i].key_len);
        buf_printf(out, "@%" PRId64, txn->compares[i].expected);
    }
    if (txn->n_then > NESTED_SHOWN) {
        buf_printf(out, ": %zu operations", txn->n_then);
        return;
    }
    for (size_t i = 0; i < txn->n_then; i++) {
        const struct etcd_op *op = &txn->then[i];
        buf_puts(out, i == 0 ? ": " : ", ");
        if (op->type == ETCD_TXN) {
            must(op->txn->n_compares >= 1 && op->txn->n_then == 1);
            buf_puts(out, op->txn->then->type == ETCD_PUT ? "put " : "del ");
            describe_key(out, op->txn->then->key, op->txn->then->key_len);
            buf_printf(out, "@%" PRId64, op->txn->compares->expected);
            if (op->txn->n_compares > 1 && op->txn->compares[1].expected != 0)
                buf_printf(out, " if barrier@%" PRId64, op->txn->compares[1].expected);
            continue;
        }
        buf_puts(out, op->type == ETCD_PUT ? "put " : "del ");
        describe_key(out, op->key, op->key_len);
        if (op->lease != 0)
            buf_printf(out, " with lease %" PRId64, op->lease);
    }
}

static void describe_range(struct buf *out, const struct etcd_range *range)
{
    describe_key(out, range->key, range->key_len);
    if (range->end != NULL)
        buf_putc(out, '*');
    if (range->revision != 0)
        buf_printf(out, " at %" PRId64, range->revision);
    if (range->min_mod_revision != 0)
        buf_printf(out, " changed from %" PRId64, range->min_mod_revision);
    if (range->limit != 0)
        buf_printf(out, " limit %" PRId64, range->limit);
    if (range->is_serializable)
        buf_puts(out, " serializable");
    if (range->keys_only)
        buf_puts(out, " without values");
}

/* ── the client's calls ── */

static struct call *begin_call(struct etcd *etcd, enum topic kind, uint32_t timeout_ms, void *arg)
{
    struct call *c = calloc(1, sizeof(*c));
    must(c != NULL);
    *c = (struct call){.kind = kind, .deadline_ms = scripted(etcd)->trace->now_ms + timeout_ms, .arg = arg};
    c->reason = "";
    list_push(&scripted(etcd)->calls, &c->link);
    return c;
}

static void end_call(struct etcd *etcd, const struct call *c)
{
    struct buf text = {0};
    if (c->kind == TOPIC_TXN)
        describe_txn(&text, c->txn);
    else if (c->kind == TOPIC_RANGE)
        describe_range(&text, &c->range);
    else if (c->kind != TOPIC_READ)
        buf_printf(&text, "%" PRId64, c->number);
    trace(scripted(etcd)->trace, c->kind, "%s", buf_cstr(&text));
    buf_fini(&text);
}

static void range(struct etcd *etcd, const struct etcd_range *r, uint32_t timeout_ms, etcd_range_done *done, void *arg)
{
    bool is_freshness_read = r->keys_only && r->end == NULL;
    struct call *c = begin_call(etcd, is_freshness_read ? TOPIC_READ : TOPIC_RANGE, timeout_ms, arg);
    c->range = *r;
    c->range.key = arena_copy(&c->arena, r->key, r->key_len);
    if (r->end != NULL)
        c->range.end = arena_copy(&c->arena, r->end, r->end_len);
    c->done.range = done;
    end_call(etcd, c);
}

static void txn(struct etcd *etcd, const struct etcd_txn *t, uint32_t timeout_ms, etcd_txn_done *done, void *arg)
{
    struct call *c = begin_call(etcd, TOPIC_TXN, timeout_ms, arg);
    c->txn = etcd_txn_copy(&c->arena, t);
    c->done.txn = done;
    end_call(etcd, c);
}

static void grant(struct etcd *etcd, int64_t ttl_s, uint32_t timeout_ms, etcd_lease_done *done, void *arg)
{
    struct call *c = begin_call(etcd, TOPIC_GRANT, timeout_ms, arg);
    c->number = ttl_s;
    c->done.lease = done;
    end_call(etcd, c);
}

static void keepalive(struct etcd *etcd, int64_t lease, uint32_t timeout_ms, etcd_lease_done *done, void *arg)
{
    struct call *c = begin_call(etcd, TOPIC_KEEPALIVE, timeout_ms, arg);
    c->number = lease;
    c->done.lease = done;
    end_call(etcd, c);
}

static void revoke_lease(struct etcd *etcd, int64_t lease, uint32_t timeout_ms, etcd_done *done, void *arg)
{
    struct call *c = begin_call(etcd, TOPIC_REVOKE, timeout_ms, arg);
    c->number = lease;
    c->done.plain = done;
    end_call(etcd, c);
}

static void status(struct etcd *etcd, size_t endpoint, uint32_t timeout_ms, etcd_status_done *done, void *arg)
{
    struct call *c = begin_call(etcd, TOPIC_MEMBER, timeout_ms, arg);
    c->number = (int64_t)endpoint;
    c->done.status = done;
    end_call(etcd, c);
}

static void compact(struct etcd *etcd, int64_t revision, uint32_t timeout_ms, etcd_done *done, void *arg)
{
    struct call *c = begin_call(etcd, TOPIC_COMPACT, timeout_ms, arg);
    c->number = revision;
    c->done.plain = done;
    end_call(etcd, c);
}

static struct etcd_watcher *watch(struct etcd *etcd, const struct etcd_watch *w, const struct etcd_watch_handler *h)
{
    struct scripted_etcd *e = scripted(etcd);
    must(!e->is_watching);
    trace(e->trace, TOPIC_WATCH, "from %" PRId64, w->from);
    e->is_watching = true;
    e->handler = *h;
    e->next_event = w->from;
    e->end_code = w->from <= e->store.compacted ? ERR_NOTFOUND : 0;
    return (struct etcd_watcher *)e;
}

static void cancel(struct etcd_watcher *w)
{
    struct scripted_etcd *e = (struct scripted_etcd *)w;
    must(e->is_watching);
    trace(e->trace, TOPIC_WATCH, "cancelled");
    e->is_watching = false;
}

/* ── the server ── */

static struct etcd_author author(const struct scripted_etcd *e)
{
    return (struct etcd_author){.client_id = 1, .now_us = e->trace->now_ms * 1000};
}

void scripted_etcd_commit(struct scripted_etcd *e, const struct etcd_op *ops, size_t n)
{
    struct arena arena = {0};
    struct etcd_txn_result result;
    const struct etcd_author by = author(e);
    const char *reason;
    int rc = etcd_store_txn(&e->store, &(struct etcd_txn){.then = ops, .n_then = n}, &by, &arena, &result, &reason);
    must(rc == 0);
    arena_fini(&arena);
}

static enum call_mode mode_of(const struct scripted_etcd *e, const struct call *c)
{
    const struct call_rule *rule = &e->rules[c->kind];
    if (rule->key != NULL && strcmp(c->range.key + strlen(SCRIPTED_PREFIX), rule->key) != 0)
        return CALL_OK;
    return rule->mode;
}

static void fail(struct call *c, int code)
{
    c->code = code;
    c->reason = err_string(code);
}

static void execute_status(const struct scripted_etcd *e, struct call *c)
{
    if ((size_t)c->number >= e->n_members) {
        fail(c, ERR_BADARG);
        return;
    }
    c->status = e->members[c->number];
    if (c->status.version == NULL)
        fail(c, ERR_UNAVAILABLE);
}

static void execute(struct scripted_etcd *e, struct call *c)
{
    const struct etcd_author by = author(e);
    struct etcd_store_lease *lease = etcd_store_lease(&e->store, c->number);
    c->is_executed = true;
    if (mode_of(e, c) == CALL_FAILS) {
        fail(c, e->rules[c->kind].code);
    } else if (c->kind == TOPIC_READ || c->kind == TOPIC_RANGE) {
        c->code = etcd_store_range(&e->store, &c->range, e->store.revision, &c->arena, &c->range_result, &c->reason);
    } else if (c->kind == TOPIC_TXN) {
        c->code = etcd_store_txn(&e->store, c->txn, &by, &c->arena, &c->txn_result, &c->reason);
    } else if (c->kind == TOPIC_GRANT) {
        e->last_lease++;
        c->lease = etcd_store_grant(&e->store, e->last_lease, c->number, by.now_us)->id;
        c->ttl_s = c->number;
    } else if (c->kind == TOPIC_KEEPALIVE) {
        c->lease = c->number;
        c->ttl_s = lease != NULL ? lease->ttl_s : 0;
    } else if (c->kind == TOPIC_REVOKE && lease != NULL) {
        etcd_store_revoke(&e->store, lease, &by);
    } else if (c->kind == TOPIC_MEMBER) {
        execute_status(e, c);
    }
}

static void free_call(struct call *c)
{
    list_remove(&c->link);
    arena_fini(&c->arena);
    free(c);
}

static bool has_response(const struct scripted_etcd *e, const struct call *c)
{
    return c->is_executed && mode_of(e, c) != CALL_DELAYED;
}

/* Returns the first call that has a response or has timed out, or NULL. */
static struct call *find_answerable(const struct scripted_etcd *e)
{
    LIST_FOR_EACH (struct call, c, &e->calls, link)
        if (!c->is_answered && (has_response(e, c) || c->deadline_ms <= e->trace->now_ms))
            return c;
    return NULL;
}

static bool has_events(const struct scripted_etcd *e)
{
    return e->is_watching && e->event_mode == EVENTS_DELIVERED && e->next_event <= e->store.revision;
}

bool scripted_etcd_prepare(struct scripted_etcd *e)
{
    LIST_FOR_EACH_SAFE (struct call, c, &e->calls, link) {
        if (!c->is_executed && mode_of(e, c) != CALL_HELD)
            execute(e, c);
        if (c->is_executed && c->is_answered)
            free_call(c);
    }
    if (e->event_mode == EVENTS_DROPPED)
        e->next_event = e->store.revision + 1;
    bool has_watch_ended = e->is_watching && e->end_code != 0;
    return has_watch_ended || has_events(e) || find_answerable(e) != NULL;
}

static void answer(const struct scripted_etcd *e, struct call *c)
{
    struct call response = *c;
    c->is_answered = true;
    if (!has_response(e, c))
        response = (struct call){.code = ERR_UNAVAILABLE, .reason = "timeout"};
    int code = response.code;
    if (c->kind == TOPIC_READ || c->kind == TOPIC_RANGE)
        c->done.range(c->arg, code, response.reason, code == 0 ? &response.range_result : NULL);
    else if (c->kind == TOPIC_TXN)
        c->done.txn(c->arg, code, response.reason, code == 0 ? &response.txn_result : NULL);
    else if (c->kind == TOPIC_GRANT || c->kind == TOPIC_KEEPALIVE)
        c->done.lease(c->arg, code, response.reason, response.lease, response.ttl_s);
    else if (c->kind == TOPIC_MEMBER)
        c->done.status(c->arg, code, response.reason, response.status.endpoint != NULL ? &response.status : NULL);
    else
        c->done.plain(c->arg, code, response.reason);
}

/* Delivers all outstanding events in one call. */
static void deliver_events(struct scripted_etcd *e)
{
    const struct etcd_header header = {.cluster = e->store.cluster, .revision = e->store.revision};
    struct etcd_event *events = calloc(e->store.n + 1, sizeof(*events));
    size_t n = 0;
    must(events != NULL);
    for (const struct etcd_change *c = e->store.log; c < e->store.log + e->store.n; c++) {
        bool is_watched = strncmp(c->kv.key, SCRIPTED_PREFIX, strlen(SCRIPTED_PREFIX)) == 0;
        if (is_watched && c->kv.mod_revision >= e->next_event)
            events[n++] = (struct etcd_event){c->is_delete, c->kv};
    }
    e->next_event = e->store.revision + 1;
    if (n > 0)
        e->handler.events(e->handler.arg, &header, events, n);
    free(events);
}

void scripted_etcd_deliver(struct scripted_etcd *e)
{
    struct call *c = find_answerable(e);
    if (e->is_watching && e->end_code != 0) {
        e->is_watching = false;
        e->handler.ended(e->handler.arg, e->end_code, err_string(e->end_code));
    } else if (has_events(e)) {
        deliver_events(e);
    } else if (c != NULL) {
        answer(e, c);
    }
}

uint64_t scripted_etcd_next_ms(const struct scripted_etcd *e)
{
    uint64_t next_ms = UINT64_MAX;
    LIST_FOR_EACH (const struct call, c, &e->calls, link)
        if (!c->is_answered)
            next_ms = MIN(next_ms, c->deadline_ms);
    return next_ms;
}

void scripted_etcd_init(struct scripted_etcd *e, struct trace *trace)
{
    static const struct etcd_vtable vtable = {range,     txn,          watch,  cancel, grant,
                                              keepalive, revoke_lease, status, compact};
    *e = (struct scripted_etcd){.etcd = {&vtable}, .trace = trace};
    list_init(&e->calls);
    etcd_store_init(&e->store, 1);
}

void scripted_etcd_fini(struct scripted_etcd *e)
{
    must(!e->is_watching);
    LIST_FOR_EACH_SAFE (struct call, c, &e->calls, link)
        free_call(c);
    etcd_store_fini(&e->store);
}
