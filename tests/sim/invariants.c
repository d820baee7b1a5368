/* See invariants.h. Each etcd change is checked when it commits. Time bounds (overdue leases, missing replies) are
 * checked every TICK_US. Values in etcd are parsed independently of the code under test. */
#include "tests/sim/invariants.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "tests/sim/etcd_log.h"

#define TICK_US        250000
#define ITERATIONS_MAX 200 /* A node that exceeds this many event loop iterations per TICK_US is in a busy loop. */
#define REVISION_SCALE 128 /* Number of client-visible revisions per etcd revision. */
#define PORT           8000
#define REPLY_MAX_US   UINT64_C(15000000) /* A running node must reply within this time. */
#define COMMIT_MAX_US  UINT64_C(8000000)  /* Time allowed for an owner's delete to commit in etcd. */
/* Time allowed for another node to adopt an instance once its owner's session is known to have ended. One second is
 * added per node, because each candidate may fail to act. */
#define ADOPTION_MAX_US UINT64_C(3000000)

/* ── trace ── */

__attribute__((format(printf, 3, 0))) static void append_trace(struct invariants *t, const char *source,
                                                               const char *fmt, va_list ap)
{
    char line[512];
    (void)vsnprintf(line, sizeof(line), fmt, ap);
    uint64_t ms = t->nodes->time->now_us / 1000;
    if (t->is_brief)
        buf_printf(&t->trace, "%6" PRIu64 "s  %-5s %s\n", ms / 1000, source, line);
    else
        buf_printf(&t->trace, "%4" PRIu64 ".%03u  %-6s %s\n", ms / 1000, (unsigned)(ms % 1000), source, line);
}

void invariants_trace(struct invariants *t, const char *source, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    append_trace(t, source, fmt, ap);
    va_end(ap);
}

void invariants_trace_detail(struct invariants *t, const char *source, const char *fmt, ...)
{
    va_list ap;
    if (t->is_brief)
        return;
    va_start(ap, fmt);
    append_trace(t, source, fmt, ap);
    va_end(ap);
}

void invariants_fail(struct invariants *t, const char *fmt, ...)
{
    va_list ap;
    if (t->violation[0] != '\0')
        return;
    va_start(ap, fmt);
    (void)vsnprintf(t->violation, sizeof(t->violation), fmt, ap);
    va_end(ap);
    invariants_trace(t, "WRONG", "%s", t->violation);
}

/* ── reading etcd's state ── */

static const struct etcd_store *etcd(const struct invariants *t)
{
    return etcd_model_store(t->nodes->etcd);
}

/* Returns true if the value is a registered instance, and false for NULL or a re-registration block. */
static bool is_instance(const struct etcd_kv *kv)
{
    char text[32];
    return kv != NULL && etcd_log_field(kv, "owner", text)[0] != '\0';
}

static const struct etcd_change *latest_change(const struct invariants *t, const struct tracked_instance *c)
{
    return etcd_store_last(etcd(t), c->key, c->key_len);
}

/* Returns true if the instance's state in etcd satisfied `predicate` at any time from revision `since` on. */
static bool was_true_since(const struct invariants *t, const struct tracked_instance *instance, int64_t since,
                           bool (*predicate)(const struct etcd_change *c, const struct tracked_request *r),
                           const struct tracked_request *r)
{
    for (const struct etcd_change *c = latest_change(t, instance);; c = etcd_store_previous(etcd(t), c)) {
        if (predicate(c, r))
            return true;
        if (c == NULL || c->kv.mod_revision <= since)
            return false;
    }
}

static bool is_registered(const struct etcd_change *c, const struct tracked_request *r)
{
    return etcd_log_is_instance(c) && etcd_log_number(&c->kv, "port") == PORT + r->variant;
}

static bool is_drained(const struct etcd_change *c, const struct tracked_request *r)
{
    char text[32];
    return etcd_log_is_instance(c) && (etcd_log_field(&c->kv, "draining", text)[0] != '\0') == !r->is_off;
}

static bool is_absent(const struct etcd_change *c, const struct tracked_request *r)
{
    (void)r;
    return !etcd_log_is_instance(c);
}

static const struct etcd_kv *epoch(const struct invariants *t)
{
    char key[64];
    int len = snprintf(key, sizeof(key), "%sepoch", t->nodes->options.prefix);
    const struct etcd_kv *kv = etcd_store_get(etcd(t), key, (size_t)len, INT64_MAX);
    return kv != NULL && etcd_log_number(kv, "cluster") == etcd(t)->cluster ? kv : NULL;
}

/* ── lease checks ── */

static uint64_t lifetime_us(const struct invariants *t, const struct tracked_instance *c)
{
    return (c->lease_ms + c->lease_ms / 500 + t->nodes->registry.lease_slack_ms) * UINT64_C(1000);
}

static void record_lease(struct invariants *t, struct tracked_instance *instance, const struct tracked_request *r)
{
    const struct etcd_change *c = latest_change(t, instance);
    uint64_t lease_end_us = r->sent_us + instance->lease_ms * UINT64_C(1000);
    if (etcd_log_is_instance(c))
        instance->lease_end_us = lease_end_us > instance->lease_end_us ? lease_end_us : instance->lease_end_us;
    else if (c == NULL || (etcd_log_reason(etcd(t), c) == CHANGE_EXPIRED && c->at_us < lease_end_us))
        invariants_fail(t, "%s: a lease until %" PRIu64 " ms was acknowledged after it had ended", instance->name,
                        lease_end_us / 1000);
}

static void check_delete(struct invariants *t, struct tracked_instance *instance, const struct etcd_change *c)
{
    enum change_kind reason = etcd_log_reason(etcd(t), c);
    invariants_trace(t, "etcd", "%s gone: %s", instance->name, change_kind_name(reason));
    t->counts.expired += reason == CHANGE_EXPIRED;
    if (reason != CHANGE_DEREGISTERED && instance->lease_end_us > c->at_us)
        invariants_fail(t, "%s: ended (%s), but was guaranteed until %" PRIu64 " ms", instance->name,
                        change_kind_name(reason), instance->lease_end_us / 1000);
    instance->lease_end_us = 0;
}

static void check_write(struct invariants *t, struct tracked_instance *instance, const struct etcd_change *c)
{
    const struct etcd_change *before = etcd_store_previous(etcd(t), c);
    char owner[32] = "", state[32], former[32] = "";
    if (!c->is_cas || !c->is_fenced)
        invariants_fail(t, "%s: written without a compare-and-swap%s", instance->name,
                        c->is_cas ? " of the session" : "");
    if (!etcd_log_is_instance(c)) {
        if (etcd_log_is_instance(before))
            check_delete(t, instance, c);
        return;
    }
    (void)etcd_log_field(&c->kv, "owner", owner);
    if (etcd_log_is_instance(before))
        (void)etcd_log_field(&before->kv, "owner", former);
    bool is_same = strcmp(owner, former) == 0;
    if (instance->bound_to != NULL && strcmp(owner, instance->bound_to) != 0)
        invariants_fail(t, "%s: bound to node %s, but owned by %s", instance->name, instance->bound_to, owner);
    if (!is_same || etcd_log_number(&before->kv, "port") != etcd_log_number(&c->kv, "port"))
        instance->idle_us = instance->orphan_us = 0;
    t->counts.adopted += !is_same && former[0] != '\0';
    instance->owner = (unsigned)(owner[0] - 'a');
    invariants_trace(t, "etcd", "%s port %" PRIu64 " %s%s, owner %s", instance->name, etcd_log_number(&c->kv, "port"),
                     etcd_log_field(&c->kv, "state", state),
                     etcd_log_number(&c->kv, "lease_ms") == instance->lease_ms ? "" : " with another lease", owner);
}

static struct tracked_instance *instance_by_key(struct invariants *t, const struct etcd_kv *kv)
{
    for (size_t i = 0; i < TRACKED_INSTANCES; i++)
        if (t->instances[i].key_len == kv->key_len && memcmp(t->instances[i].key, kv->key, kv->key_len) == 0)
            return &t->instances[i];
    return NULL;
}

static struct tracked_instance *instance_by_id(struct invariants *t, const char *service, const char *id)
{
    for (size_t i = 0; i < TRACKED_INSTANCES; i++)
        if (strcmp(t->instances[i].service, service) == 0 && strcmp(t->instances[i].id, id) == 0)
            return &t->instances[i];
    must(false);
    return NULL;
}

/* ── reply checks ── */

static void check_reads(struct invariants *t, const struct tracked_request *r)
{
    const struct etcd_store *s = etcd(t);
    for (int64_t at = r->sent_revision; at <= s->revision; at++) {
        size_t n = 0;
        for (; n < TRACKED_INSTANCES; n++) {
            const struct tracked_instance *c = &t->instances[n];
            const struct etcd_kv *kv = etcd_store_get(s, c->key, c->key_len, at);
            const struct service *service = registry_service(r->node->registry, c->service);
            const struct instance *i = service != NULL ? registry_instance(service, c->id) : NULL;
            bool is_same = !is_instance(kv) ? i == NULL : i != NULL && etcd_log_number(kv, "port") == i->spec->port;
            if (!is_same)
                break;
        }
        if (n == TRACKED_INSTANCES)
            return;
    }
    invariants_fail(t, "node %s: a consistent read matches no etcd state since revision %" PRId64, r->node->name,
                    r->sent_revision);
}

static bool claim_delete(struct invariants *t, struct tracked_instance *instance, const struct tracked_request *r)
{
    const struct etcd_change *found = NULL;
    for (const struct etcd_change *c = latest_change(t, instance); c != NULL && c->kv.mod_revision > r->sent_revision;
         c = etcd_store_previous(etcd(t), c)) {
        bool is_claimed = etcd_log_is_instance(c) || c->client_id != etcd_model_client_id(r->node->etcd) ||
                          etcd_log_reason(etcd(t), c) != CHANGE_DEREGISTERED;
        for (unsigned i = 0; i < instance->n_claimed; i++)
            is_claimed = is_claimed || instance->claimed[i] == c->kv.mod_revision;
        found = is_claimed ? found : c;
    }
    if (found != NULL)
        instance->claimed[instance->n_claimed++ % TRACKED_CLAIMS] = found->kv.mod_revision;
    return found != NULL;
}

/* Returns true if the instance exists or was deleted at most max_staleness before the request. Within that time, a node
 * that has not yet seen the delete may still acknowledge a renewal. */
static bool existed_recently(const struct invariants *t, const struct tracked_request *r)
{
    const struct etcd_change *c = latest_change(t, r->instance);
    uint64_t staleness_us = t->nodes->options.max_staleness_ms * UINT64_C(1000);
    return etcd_log_is_instance(c) || (c != NULL && c->at_us + staleness_us >= r->sent_us);
}

static void check_success(struct invariants *t, const struct tracked_request *r, const struct effect *x)
{
    bool is_valid = true;
    switch (r->type) {
    case EVENT_REGISTER:
        is_valid = was_true_since(t, r->instance, r->sent_revision, is_registered, r);
        record_lease(t, r->instance, r);
        break;
    case EVENT_RENEW:
        is_valid = existed_recently(t, r);
        record_lease(t, r->instance, r);
        break;
    case EVENT_REPORT:
        is_valid = existed_recently(t, r);
        break;
    case EVENT_DEREGISTER:
        is_valid = x->u.reply.removed ? claim_delete(t, r->instance, r)
                                      : was_true_since(t, r->instance, r->sent_revision, is_absent, r);
        break;
    case EVENT_DRAIN:
        is_valid = was_true_since(t, r->instance, r->sent_revision, is_drained, r);
        break;
    default:
        t->counts.reads++;
        check_reads(t, r);
        break;
    }
    if (!is_valid)
        invariants_fail(t, "request %td was acknowledged, but matches no etcd state since revision %" PRId64,
                        r - t->requests + 1, r->sent_revision);
}

static void on_reply(void *arg, struct node *n, const struct effect *x)
{
    struct invariants *t = arg;
    must(x->u.reply.request >= 1 && x->u.reply.request <= t->n_requests);
    struct tracked_request *r = &t->requests[x->u.reply.request - 1];
    int code = x->u.reply.code;
    invariants_trace_detail(t, n->name, "%" PRIu64 ": %s%s%s", x->u.reply.request, code == 0 ? "ok" : err_prefix(code),
                            code == 0 ? "" : ", ",
                            code == 0 ? (r->type == EVENT_DEREGISTER && !x->u.reply.removed ? ", there was none" : "")
                                      : x->u.reply.text);
    if (code != 0)
        (void)snprintf(t->last_error, sizeof(t->last_error), "%s %s", err_prefix(code), x->u.reply.text);
    r->code = code;
    if (r->is_finished || r->node != n)
        invariants_fail(t, "request %" PRIu64 " has a second reply", x->u.reply.request);
    r->is_finished = true;
    t->counts.max_wait_us = r->waited_us > t->counts.max_wait_us ? r->waited_us : t->counts.max_wait_us;
    if (r->instance != NULL)
        r->instance->idle_us = 0;
    if (r->is_unverifiable)
        return;
    t->counts.acknowledged += code == 0;
    bool is_refused = code == ERR_UNAVAILABLE || code == ERR_BLOCKED;
    t->counts.refused += is_refused;
    if (code == 0)
        check_success(t, r, x);
    else if (code == ERR_NOLEASE ? !was_true_since(t, r->instance, r->sent_revision, is_absent, r) : !is_refused)
        invariants_fail(t, "request %" PRIu64 ": %s is not true", x->u.reply.request, err_prefix(code));
}

/* ── checks of each node's view ── */

static void on_request(void *arg, struct node *n, const struct event *ev)
{
    struct invariants *t = arg;
    (void)n;
    if (ev->service != NULL)
        instance_by_id(t, ev->service, ev->id)->idle_us = 0;
}

/* Verifies that a change reported by a node matches etcd at revision `at`. Changes from a full resync are unordered and
 * carry the newest revision seen so far, so theirs need not equal the key's revision. */
static void check_node_view(struct invariants *t, const struct node *n, const struct registry_change *x,
                            const struct tracked_instance *c, int64_t at)
{
    const struct etcd_kv *kv = etcd_store_get(etcd(t), c->key, c->key_len, at);
    char text[32];
    bool exists = kv != NULL && etcd_log_field(kv, "owner", text)[0] != '\0', is_same = exists != x->is_removed;
    enum instance_state state = x->new_state;
    bool keeps_overlay = state == x->old_state && instance_is_overlaid(x->instance);
    if (keeps_overlay) /* The write has changed only what is beneath it. */
        state = x->instance->stored.state;
    if (exists && is_same)
        is_same = (kv->mod_revision == at || x->is_quiet) && etcd_log_number(kv, "port") == x->new_spec->port &&
                  strcmp(etcd_log_field(kv, "state", text), instance_state_name(state)) == 0;
    if (at > etcd(t)->revision || (!is_same && !t->has_lossy_watches))
        invariants_fail(t, "node %s: %s differs from etcd at revision %" PRId64, n->name, c->name, at);
}

static void on_change(void *arg, struct node *n, const struct registry_change *x)
{
    struct invariants *t = arg;
    const struct etcd_kv *e = epoch(t);
    const struct instance_spec *d = x->new_spec != NULL ? x->new_spec : x->old_spec;
    if (d == NULL || x->service == NULL)
        return;
    struct tracked_instance *c = instance_by_id(t, x->service->name, d->id);
    uint64_t revision = x->revision, *last = &t->revisions[n->index][c - t->instances];
    invariants_trace_detail(t, n->name, "shows %s %s -> %s", c->name, instance_state_name(x->old_state),
                            instance_state_name(x->new_state));
    if (t->process_ids[n->index] != n->process_id) {
        t->process_ids[n->index] = n->process_id;
        memset(t->revisions[n->index], 0, sizeof(t->revisions[0]));
    }
    if (revision < *last)
        invariants_fail(t, "node %s: %s went back from revision %" PRIu64 " to %" PRIu64, n->name, c->name, *last,
                        revision);
    *last = revision;
    if (n->is_in_overlay) {
        if (x->kind != CHANGE_STATE)
            invariants_fail(t, "node %s: the overlay removed %s", n->name, c->name);
        return;
    }
    if (e == NULL || revision <= etcd_log_number(e, "offset"))
        return; /* The revision predates an etcd restore and cannot be verified. */
    check_node_view(t, n, x, c, (int64_t)((revision - etcd_log_number(e, "offset")) / REVISION_SCALE));
}

static void on_log(void *arg, struct node *n, const char *event, const char *subject, const char *reason)
{
    if (strcmp(event, "sync_completed") == 0 && n->synced_us == 0)
        n->synced_us = n->all->time->now_us;
    invariants_trace_detail(arg, n->name, "%s %s%s%s", event, subject, reason[0] != '\0' ? ": " : "", reason);
}

/* ── time bounds ── */

static bool is_fresh(const struct node *n)
{
    struct cluster_status s;
    if (!n->is_up || n->host.is_stopped)
        return false;
    cluster_status(n->cluster, &s);
    return s.is_fresh;
}

static bool has_session(const struct invariants *t, const struct node *n)
{
    char key[64];
    int len = snprintf(key, sizeof(key), "%snodes/%s", t->nodes->options.prefix, n->name);
    return etcd_store_get(etcd(t), key, (size_t)len, INT64_MAX) != NULL;
}

/* Returns true if another node must act: adopt the instance or, if it is host-bound, mark it as critical. */
static bool is_orphan(const struct invariants *t, const struct tracked_instance *c)
{
    char state[32];
    const struct node *owner = t->nodes->node[c->owner];
    bool is_passing = strcmp(etcd_log_field(&latest_change(t, c)->kv, "state", state), "passing") == 0;
    return !has_session(t, owner) && (c->bound_to == NULL || (!owner->is_up && is_passing));
}

/* Verifies that an unrenewed instance expires, and that an orphaned one is adopted, in time. Time during which the
 * owner cannot expire leases does not count, and at least half a lease remains after such a pause. */
static void check_expiry_and_adoption(struct invariants *t, struct tracked_instance *c, uint64_t elapsed_us,
                                      bool all_fresh)
{
    const struct node *owner = t->nodes->node[c->owner];
    uint64_t lifetime = lifetime_us(t, c);
    if (!etcd_log_is_instance(latest_change(t, c)) || t->has_lossy_watches)
        return;
    if (c->owner_process_id != owner->process_id) {
        c->owner_process_id = owner->process_id;
        c->idle_us = 0;
    }
    if ((!is_fresh(owner) || owner->n_pauses != c->owner_pauses) && c->idle_us > lifetime / 2)
        c->idle_us = lifetime / 2;
    c->owner_pauses = owner->n_pauses;
    c->idle_us += is_fresh(owner) ? elapsed_us : 0;
    c->orphan_us = !is_orphan(t, c) || !all_fresh ? 0 : c->orphan_us + elapsed_us;
    /* A failed write of a peer restarts its grace period. */
    uint64_t grace_us = c->bound_to != NULL ? 2 * t->nodes->options.grace_ms * UINT64_C(1000) : 0;
    if (c->idle_us > lifetime && c->idle_us - lifetime > t->counts.max_overdue_us)
        t->counts.max_overdue_us = c->idle_us - lifetime;
    if (c->bound_to == NULL && c->orphan_us > t->counts.max_orphan_us)
        t->counts.max_orphan_us = c->orphan_us;
    if (c->idle_us > lifetime + COMMIT_MAX_US)
        invariants_fail(t, "%s: not renewed for %" PRIu64 " ms", c->name, c->idle_us / 1000);
    if (c->orphan_us > grace_us + ADOPTION_MAX_US + t->nodes->n * UINT64_C(1000000))
        invariants_fail(t, "%s: has had no owner since %" PRIu64 " ms", c->name, c->orphan_us / 1000);
}

static void check_pending_requests(struct invariants *t, uint64_t elapsed_us)
{
    for (; t->first_pending < t->n_requests && t->requests[t->first_pending].is_finished; t->first_pending++)
        ;
    for (size_t i = t->first_pending; i < t->n_requests; i++) {
        struct tracked_request *r = &t->requests[i];
        if (r->is_finished)
            continue;
        if (!r->node->is_up || r->node->process_id != r->process_id) {
            r->is_finished = true;
            r->code = 1;
            t->counts.lost++;
        } else if (!r->node->host.is_stopped && (r->waited_us += elapsed_us) > REPLY_MAX_US) {
            invariants_fail(t, "request %zu has no reply after %" PRIu64 " ms", i + 1, r->waited_us / 1000);
        }
    }
}

static void check_busy_loop(struct invariants *t, struct node *n)
{
    uint64_t iterations = n->n_iterations - n->n_iterations_checked;
    if (iterations > ITERATIONS_MAX)
        invariants_fail(t, "node %s: %" PRIu64 " turns in a quarter of a second", n->name, iterations);
    n->n_iterations_checked = n->n_iterations;
}

/* If the change creates or deletes a node key, adds a trace line that the node has joined or left. */
static void trace_membership(struct invariants *t, const struct etcd_change *c)
{
    size_t prefix = strlen(t->nodes->options.prefix) + strlen("nodes/");
    const struct etcd_change *before = etcd_store_previous(etcd(t), c);
    if (c->kv.key_len != prefix + 1 || memcmp(c->kv.key + strlen(t->nodes->options.prefix), "nodes/", 6) != 0)
        return;
    bool existed = before != NULL && !before->is_delete;
    if (existed == c->is_delete)
        invariants_trace(t, "etcd", "node %c %s", c->kv.key[prefix], c->is_delete ? "is gone" : "is here");
}

void invariants_check(struct invariants *t)
{
    const struct etcd_store *s = etcd(t);
    for (; t->n_checked < s->n; t->n_checked++) {
        struct tracked_instance *c = instance_by_key(t, &s->log[t->n_checked].kv);
        if (c != NULL)
            check_write(t, c, &s->log[t->n_checked]);
        else
            trace_membership(t, &s->log[t->n_checked]);
    }
    uint64_t elapsed_us = t->nodes->time->now_us - t->ticked_us;
    if (elapsed_us < TICK_US)
        return;
    t->ticked_us += elapsed_us;
    bool all_fresh = true, has_fresh = false; /* all_fresh: every running node is up to date with etcd. */
    for (unsigned i = 0; i < t->nodes->n; i++) {
        struct node *n = t->nodes->node[i];
        has_fresh = has_fresh || is_fresh(n);
        all_fresh = all_fresh && (is_fresh(n) || !n->is_up || n->host.is_stopped);
        for (struct node *each = n; each != NULL; each = each->previous)
            check_busy_loop(t, each);
    }
    for (size_t i = 0; i < TRACKED_INSTANCES; i++)
        check_expiry_and_adoption(t, &t->instances[i], elapsed_us, all_fresh && has_fresh);
    check_pending_requests(t, elapsed_us);
}

/* Returns true if the node may still differ from etcd because of a restore. After its resync, a node keeps instances
 * that the restore lost for two session durations, so that their owners can write them back. */
static bool is_recovering(const struct invariants *t, const struct node *n)
{
    uint64_t recovery_us = 3 * t->nodes->options.session_ms * UINT64_C(1000) + COMMIT_MAX_US;
    return t->was_restored && (n->synced_us == 0 || t->nodes->time->now_us < n->synced_us + recovery_us);
}

void invariants_on_restore(struct invariants *t)
{
    t->was_restored = true;
    t->n_checked = etcd(t)->n;
    for (unsigned i = 0; i < t->nodes->n; i++)
        for (struct node *n = t->nodes->node[i]; n != NULL; n = n->previous)
            n->synced_us = 0;
    for (size_t i = t->first_pending; i < t->n_requests; i++)
        t->requests[i].is_unverifiable = true;
    for (size_t i = 0; i < TRACKED_INSTANCES; i++) {
        struct tracked_instance *c = &t->instances[i];
        const struct etcd_change *last = latest_change(t, c);
        char owner[32];
        c->lease_end_us = c->idle_us = c->orphan_us = 0;
        if (etcd_log_is_instance(last))
            c->owner = (unsigned)(etcd_log_field(&last->kv, "owner", owner)[0] - 'a');
    }
}

static bool is_same(const struct tracked_instance *c, const struct node *n, const struct etcd_kv *kv)
{
    char owner[32], state[32], draining[32];
    const struct service *service = registry_service(n->registry, c->service);
    const struct instance *i = service != NULL ? registry_instance(service, c->id) : NULL;
    if (!is_instance(kv) || i == NULL)
        return !is_instance(kv) && i == NULL;
    return etcd_log_number(kv, "port") == i->spec->port &&
           strcmp(etcd_log_field(kv, "state", state), instance_state_name(i->verdict.state)) == 0 &&
           (etcd_log_field(kv, "draining", draining)[0] != '\0') == i->drains &&
           strcmp(etcd_log_field(kv, "owner", owner), i->remote_owner != NULL ? i->remote_owner->name : n->name) == 0;
}

void invariants_check_no_writes(struct invariants *t, size_t from)
{
    const struct etcd_store *s = etcd(t);
    for (; from < s->n; from++) {
        const struct etcd_change *c = &s->log[from], *before = etcd_store_previous(s, c);
        bool is_block_removal = c->is_delete && !etcd_log_is_instance(before);
        if (!is_block_removal && strcmp(c->kv.key + strlen(t->nodes->options.prefix), "last") != 0)
            invariants_fail(t, "renewals were written to etcd: %s", c->kv.key);
    }
}

void invariants_check_converged(struct invariants *t)
{
    for (unsigned i = 0; i < t->nodes->n; i++) {
        const struct node *n = t->nodes->node[i];
        if (!is_fresh(n))
            invariants_fail(t, "node %s: expected to be healthy", n->name);
        for (const struct node *former = n->previous; former != NULL; former = former->previous)
            if (former->is_up)
                invariants_fail(t, "node %s: an earlier process of that name still runs", n->name);
        for (size_t at = 0; n->is_up && at < TRACKED_INSTANCES; at++) {
            const struct tracked_instance *c = &t->instances[at];
            if (!is_same(c, n, etcd_store_get(etcd(t), c->key, c->key_len, INT64_MAX)))
                invariants_fail(t, "node %s: %s differs from etcd", n->name, c->name);
            const struct instance *bound = c->bound_to != NULL ? registry_find(n->registry, c->service, c->id) : NULL;
            if (bound != NULL && bound->verdict.state == STATE_CRITICAL)
                invariants_fail(t, "node %s: %s has not returned with its node", n->name, c->name);
        }
    }
}

/* ── requests ── */

uint64_t invariants_track_request(struct invariants *t, const struct tracked_request *r)
{
    must(t->n_requests < TRACKED_REQUESTS);
    struct tracked_request *tracked = &t->requests[t->n_requests++];
    *tracked = *r;
    tracked->process_id = r->node->process_id;
    tracked->sent_us = t->nodes->time->now_us;
    tracked->sent_revision = etcd(t)->revision;
    tracked->is_unverifiable = t->has_lossy_watches || is_recovering(t, r->node);
    return t->n_requests;
}

void invariants_init(struct invariants *t, struct nodes *nodes)
{
    static const char *const services[] = {"web", "db"}, *const ids[] = {"x", "y", "z"};
    static const uint32_t leases_ms[] = {4000, 7000, 15000};
    *t = (struct invariants){.nodes = nodes};
    buf_init(&t->trace, 0);
    for (size_t i = 0; i < TRACKED_INSTANCES; i++) {
        struct tracked_instance *c = &t->instances[i];
        c->service = services[i / 3];
        c->id = ids[i % 3];
        c->bound_to = i == 4 ? "a" : NULL; /* db/y */
        c->lease_ms = leases_ms[i % 3];
        (void)snprintf(c->name, sizeof(c->name), "%s/%s", c->service, c->id);
        char name[sizeof(c->name)]; /* without optimisation, gcc reports an overlap of c->name and c->key */
        strcpy(name, c->name);
        c->key_len = (size_t)snprintf(c->key, sizeof(c->key), "%sinstances/%s", nodes->options.prefix, name);
    }
    nodes->callbacks =
        (struct node_callbacks){.arg = t, .request = on_request, .reply = on_reply, .change = on_change, .log = on_log};
}

void invariants_fini(struct invariants *t)
{
    buf_fini(&t->trace);
}
