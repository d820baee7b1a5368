/* Lifecycle, store interface and status of a cluster node. private.h describes its components. */
#include "cluster/private.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "access/access.h"
#include "base/hash.h"

#define PREFIX_MAX      128
#define ADDRESS_MAX     256
#define LEAVE_MS        1000
#define LOG_INTERVAL_MS 10000
#define RETRY_MIN_MS    50
#define RETRY_MAX_MS    2000

/* ── shared helpers ── */

void cluster_log(struct cluster *c, enum log_level level, const char *event, const char *subject, const char *reason)
{
    if (c->deps.log != NULL)
        c->deps.log(c->deps.log_arg, level, event, subject, reason);
}

void cluster_wake(struct cluster *c)
{
    c->deps.wake(c->deps.wake_arg);
}

bool cluster_can_write(const struct cluster *c)
{
    return !c->is_paused && c->counts.error[0] == '\0' && session_fence(c) != 0;
}

uint64_t jitter(struct cluster *c, uint64_t ms)
{
    return ms / 2 + rng_below(&c->rng, (uint32_t)ms + 1);
}

void retry_later(struct cluster *c, struct retry *r)
{
    uint32_t longer = 2 * r->wait_ms;
    r->wait_ms = longer < RETRY_MIN_MS ? RETRY_MIN_MS : longer > RETRY_MAX_MS ? RETRY_MAX_MS : longer;
    r->at_ms = due_in(c, jitter(c, r->wait_ms));
}

/* Logs etcd failures and recoveries. They can alternate quickly, so at most one failure is logged per interval. */
static void log_etcd(struct cluster *c, bool is_failing)
{
    bool is_too_soon = c->error_logged_ms != 0 && c->now_ms - c->error_logged_ms < LOG_INTERVAL_MS;
    if (is_failing == c->is_error_logged || (is_failing && is_too_soon))
        return;
    c->is_error_logged = is_failing;
    if (is_failing)
        c->error_logged_ms = c->now_ms;
    cluster_log(c, is_failing ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, is_failing ? "etcd_failing" : "etcd_recovered", "etcd",
                c->counts.error);
}

bool etcd_succeeded(struct cluster *c, int code, const char *reason)
{
    if (code != 0) {
        (void)snprintf(c->counts.error, sizeof(c->counts.error), "%s", reason[0] != '\0' ? reason : err_string(code));
        c->full_ms = code == ERR_LIMIT ? c->now_ms : 0;
    } else if (c->full_ms != 0) { /* A full etcd still serves reads, so this success is not a recovery. */
        return true;
    } else if (c->counts.error[0] != '\0') { /* etcd has recovered: cancel the backoffs. */
        c->counts.error[0] = '\0';
        retry_reset(&c->session.retry);
        retry_reset(&c->replica.retry);
        retry_reset(&c->leader.retry);
    }
    log_etcd(c, code != 0);
    return code == 0;
}

void etcd_clear_full(struct cluster *c)
{
    if (c->full_ms == 0)
        return;
    c->full_ms = 0;
    (void)etcd_succeeded(c, 0, "");
}

uint64_t cluster_hash(const struct cluster *c, const char *name)
{
    return hash_bytes(name, strlen(name), c->options.seed);
}

struct map_node *find_named(const struct cluster *c, const struct map *m, const char *name, size_t name_at)
{
    struct map_node *n = map_first(m, cluster_hash(c, name));
    while (n != NULL && strcmp((const char *)n + name_at, name) != 0)
        n = map_next(n);
    return n;
}

size_t key_name(const struct cluster *c, const char *name, const char *path, char out[KEY_MAX])
{
    return (size_t)snprintf(out, KEY_MAX, "%s%s%s", c->options.prefix, name, path);
}

/* ── lifecycle ── */

static int check_options(const struct cluster_options *o, struct err *e)
{
    size_t len = strnlen(o->prefix, PREFIX_MAX + 1);
    if (node_name_check(o->node, e) != 0)
        return ERR_BADARG;
    bool is_valid = len > 0 && len <= PREFIX_MAX && o->prefix[len - 1] == '/';
    for (size_t i = 0; i < len; i++)
        is_valid = is_valid && o->prefix[i] > ' ' && o->prefix[i] <= '~';
    if (!is_valid)
        return err_set(e, ERR_BADARG,
                       "invalid prefix \"%.64s\": expected at most %d printable characters that end with a slash",
                       o->prefix, PREFIX_MAX);
    if (strlen(o->address) >= ADDRESS_MAX || strpbrk(o->address, "\n ") != NULL)
        return err_set(e, ERR_BADARG, "invalid address \"%.64s\": expected address:port", o->address);
    return 0;
}

/* Copies the string `from` to `*at`, advances `*at` past it and returns the copy. */
static const char *copy_string(char **at, const char *from)
{
    size_t size = strlen(from) + 1;
    const char *out = memcpy(*at, from, size);
    *at += size;
    return out;
}

static int copy_options(struct cluster *c, const struct cluster_options *o)
{
    char *at = c->strings = malloc(strlen(o->prefix) + strlen(o->node) + strlen(o->address) + 3);
    if (at == NULL)
        return ERR_NOMEM;
    c->options = *o;
    c->options.prefix = copy_string(&at, o->prefix);
    c->options.node = copy_string(&at, o->node);
    c->options.address = copy_string(&at, o->address);
    c->prefix_len = strlen(o->prefix);
    return 0;
}

static void init_lists(struct cluster *c)
{
    struct list *const lists[] = {&c->nodes,   &c->unowned, &c->queued, &c->batches, &c->resolved,
                                  &c->proxied, &c->results, &c->events, &c->syncs,   &c->abandoned};
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++)
        list_init(lists[i]);
    for (size_t i = 0; i < READS_MAX; i++) {
        c->reads[i].cluster = c;
        list_init(&c->reads[i].syncs);
    }
}

int cluster_new(const struct cluster_options *o, const struct cluster_deps *deps, struct cluster **out, struct err *e)
{
    int rc = check_options(o, e);
    struct cluster *c = rc == 0 ? calloc(1, sizeof(*c)) : NULL;
    if (c == NULL)
        return rc != 0 ? rc : err_set(e, ERR_NOMEM, "out of memory");
    c->vtable = &store_cluster;
    c->deps = *deps;
    c->rng.state = o->seed;
    c->replica.needs_resync = c->is_paused = true;
    init_lists(c);
    uint64_t token[] = {rng_u64(&c->rng), rng_u64(&c->rng)};
    (void)snprintf(c->token, sizeof(c->token), "%016" PRIx64 "%016" PRIx64, token[0], token[1]);
    if (cluster_kv_init(c) != 0 || copy_options(c, o) != 0 || map_init(&c->nodes_by_name) != 0 ||
        map_init(&c->keys) != 0 || map_init(&c->writes) != 0 || (c->self = node_find_or_add(c, o->node)) == NULL) {
        cluster_free(c);
        return err_set(e, ERR_NOMEM, "out of memory");
    }
    node_list_init(c);
    *out = c;
    return 0;
}

static void free_items(struct list *items)
{
    while (!list_is_empty(items))
        item_free(CONTAINER_OF(items->next, struct item, link));
}

void cluster_free(struct cluster *c)
{
    if (c == NULL)
        return;
    replica_stop(c);
    item_free(c->delivering);
    writes_free(c);
    free_items(&c->proxied);
    free_items(&c->results);
    free_items(&c->events);
    free_items(&c->syncs);
    for (size_t i = 0; i < READS_MAX; i++)
        free_items(&c->reads[i].syncs);
    keys_free(c);
    cluster_kv_free(c);
    nodes_free(c);
    record_reader_fini(&c->reader);
    buf_fini(&c->value);
    free(c->strings);
    free(c);
}

static void on_revoked(void *arg, int code, const char *reason)
{
    struct cluster *c = arg;
    (void)code, (void)reason; /* If the revocation failed, the session expires by itself. */
    c->leave_ms = c->now_ms;
    cluster_wake(c);
}

/* Advances cluster_leave. A pending key-value write may finish first, because writes fail without the session. */
static void leave_begin(struct cluster *c)
{
    void (*done)(void *) = c->on_left;
    if (done == NULL)
        return;
    if (!c->is_revoking && c->session.lease != 0 && (!c->kv.is_pending || is_due(c, c->leave_ms - LEAVE_MS / 2))) {
        c->is_revoking = true;
        c->deps.etcd->vtable->revoke(c->deps.etcd, c->session.lease, LEAVE_MS, on_revoked, c);
    }
    if (!is_due(c, c->leave_ms))
        return;
    c->on_left = NULL;
    done(c->leave_arg);
}

void cluster_begin(struct cluster *c, uint64_t boot_ms, uint64_t wall_us)
{
    c->now_ms = boot_ms;
    c->wall_us = wall_us;
    c->wall_ms = wall_us / 1000;
    c->next_ms = UINT64_MAX;
    writes_begin(c);
    session_begin(c);
    replica_begin(c);
    view_begin(c);
    liveness_begin(c);
    adopt_begin(c);
    leader_begin(c);
    audit_begin(c);
    members_begin(c);
    cluster_kv_begin(c);
    leave_begin(c);
}

uint64_t cluster_next_ms(const struct cluster *c)
{
    return c->next_ms;
}

void cluster_leave(struct cluster *c, void (*done)(void *arg), void *arg)
{
    c->has_left = c->is_paused = true;
    c->on_left = done;
    c->leave_arg = arg;
    c->leave_ms = c->session.lease != 0 ? due_in(c, LEAVE_MS) : c->now_ms;
    cluster_wake(c);
}

/* ── store interface ── */

struct store *cluster_store(struct cluster *c)
{
    return (struct store *)(void *)c;
}

static int submit(struct store *s, const struct store_op *op)
{
    struct cluster *c = (struct cluster *)(void *)s;
    switch (op->kind) {
    case STORE_PUT:
    case STORE_STATE:
    case STORE_DELETE:
        return op->reason == CHANGE_REMOVED && !checks_may_remove(c) ? ERR_UNAVAILABLE : writes_submit(c, op);
    case STORE_PROXY:
        return nodes_proxy(c, op);
    case STORE_SYNC:
        return view_sync(c, op);
    case STORE_HEALTH:
        break; /* The health of static (file-defined) instances is not shared with other nodes. */
    }
    return 0;
}

static uint64_t revision(const struct store *s)
{
    const struct cluster *c = (const struct cluster *)(const void *)s;
    return c->received > 0 ? epoch_public(c, c->received, 0) : 0;
}

static uint64_t first_revision(const struct store *s)
{
    return ((const struct cluster *)(const void *)s)->epoch.offset;
}

static void store_status(struct store *s, struct store_status *out)
{
    const struct cluster *c = (const struct cluster *)(void *)s;
    *out = (struct store_status){.registry_id = c->epoch.offset, /* Changes when etcd is replaced or restored. */
                                 .writes = c->counts.writes,
                                 .commits = c->counts.transactions,
                                 .waiting = c->writes.len};
    (void)snprintf(out->error, sizeof(out->error), "%s", c->counts.error);
}

const struct store_vtable store_cluster = {
    .name = "etcd",
    .is_durable = true,
    .is_shared = true,
    .revision = revision,
    .first_revision = first_revision,
    .submit = submit,
    .poll = updates_poll,
    .status = store_status,
    .kv_put = cluster_kv_put,
    .kv_load = cluster_kv_load,
};

/* ── status ── */

bool cluster_is_ready(const struct cluster *c)
{
    return c->is_ready;
}

bool cluster_is_stale(const struct cluster *c)
{
    return c->options.stale_ms > 0 && (c->fresh_ms == 0 || c->now_ms - c->fresh_ms > c->options.stale_ms);
}

bool cluster_is_superseded(const struct cluster *c)
{
    return c->is_superseded;
}

void cluster_status(const struct cluster *c, struct cluster_status *out)
{
    *out = c->counts;
    out->is_fresh = !c->is_paused;
    out->is_stale = cluster_is_stale(c);
    out->applied_revision = c->replica.needs_resync ? 0 : epoch_public(c, updates_delivered(c), SIZE_MAX);
    out->is_full = c->full_ms != 0;
    out->age_ms = c->fresh_ms != 0 ? c->now_ms - c->fresh_ms : UINT64_MAX;
    out->etcd_revision = c->newest > c->received ? c->newest : c->received;
    out->lag = c->newest_last > c->received ? c->newest_last - c->received : 0;
    out->leader = c->leader.node != NULL ? c->leader.node->name : NULL;
}

bool cluster_node_next(const struct cluster *c, const void **cursor, struct cluster_node *out)
{
    struct list *at = (*cursor != NULL ? (const struct list *)*cursor : &c->nodes)->next;
    while (at != &c->nodes && !node_is_listed(c, CONTAINER_OF(at, struct node, link)))
        at = at->next;
    if (at == &c->nodes)
        return false;
    const struct node *n = CONTAINER_OF(at, struct node, link);
    *cursor = at;
    *out = (struct cluster_node){
        .name = n->name,
        .address = n->mod != 0 ? n->address : "",
        .is_live = n->mod != 0,
        .is_leader = n == c->leader.node,
        .is_self = n == c->self,
        .n_instances = n->n_keys,
    };
    return true;
}

bool cluster_verify_token(const struct cluster *c, const char *token)
{
    return access_secret_equals(c->token, token);
}

const char *cluster_token_of(const struct cluster *c, const char *node)
{
    const struct node *n = node_find(c, node);
    return n != NULL ? n->token : NULL;
}
