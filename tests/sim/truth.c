/* See invariants.h. Each etcd change is checked when it commits. Time bounds (overdue leases, missing replies) are
 * checked every TICK_US. Values in etcd are parsed independently of the code under test. */
#include "tests/sim/truth.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "tests/sim/witness.h"

#define TICK_US    250000
#define TURNS_MAX  200 /* A node that exceeds this many event loop iterations per TICK_US is in a busy loop. */
#define PLACES     128 /* Number of client-visible revisions per etcd revision. */
#define PORT       8000
#define ANSWER_US  UINT64_C(15000000) /* A running node must reply within this time. */
#define DECIDED_US UINT64_C(8000000)  /* Time allowed for an owner's delete to commit in etcd. */
/* Time allowed for another node to adopt an instance once its owner's session is known to have ended. One second is
 * added per node, because each candidate may fail to act. */
#define ADOPTED_US UINT64_C(3000000)

/* ── trace ── */

static void tell(struct truth *t, const char *who, const char *fmt, va_list ap)
{
    char line[512];
    (void)vsnprintf(line, sizeof(line), fmt, ap);
    uint64_t ms = t->nodes->time->now_us / 1000;
    if (t->is_brief)
        buf_printf(&t->story, "%6" PRIu64 "s  %-5s %s\n", ms / 1000, who, line);
    else
        buf_printf(&t->story, "%4" PRIu64 ".%03u  %-6s %s\n", ms / 1000, (unsigned)(ms % 1000), who, line);
}

void truth_tell(struct truth *t, const char *who, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    tell(t, who, fmt, ap);
    va_end(ap);
}

void truth_detail(struct truth *t, const char *who, const char *fmt, ...)
{
    va_list ap;
    if (t->is_brief)
        return;
    va_start(ap, fmt);
    tell(t, who, fmt, ap);
    va_end(ap);
}

void truth_fail(struct truth *t, const char *fmt, ...)
{
    va_list ap;
    if (t->wrong[0] != '\0')
        return;
    va_start(ap, fmt);
    (void)vsnprintf(t->wrong, sizeof(t->wrong), fmt, ap);
    va_end(ap);
    truth_tell(t, "WRONG", "%s", t->wrong);
}

/* ── reading etcd's state ── */

static const struct etcd_store *etcd(const struct truth *t)
{
    return etcd_model_store(t->nodes->etcd);
}

/* Returns true if the value is a registered instance, and false for NULL or a re-registration block. */
static bool is_kept(const struct etcd_kv *kv)
{
    char text[32];
    return kv != NULL && witness_word(kv, "owner", text)[0] != '\0';
}

static const struct etcd_change *newest(const struct truth *t, const struct truth_cell *c)
{
    return etcd_store_last(etcd(t), c->key, c->key_len);
}

/* Returns true if the instance's state in etcd satisfied `predicate` at any time from revision `since` on. */
static bool was(const struct truth *t, const struct truth_cell *cell, int64_t since,
                bool (*is_so)(const struct etcd_change *c, const struct truth_request *r),
                const struct truth_request *r)
{
    for (const struct etcd_change *c = newest(t, cell);; c = etcd_store_before(etcd(t), c)) {
        if (is_so(c, r))
            return true;
        if (c == NULL || c->kv.mod_revision <= since)
            return false;
    }
}

static bool is_registered(const struct etcd_change *c, const struct truth_request *r)
{
    return witness_is_instance(c) && witness_number(&c->kv, "port") == PORT + r->variant;
}

static bool is_drained(const struct etcd_change *c, const struct truth_request *r)
{
    char text[32];
    return witness_is_instance(c) && (witness_word(&c->kv, "draining", text)[0] != '\0') == !r->is_off;
}

static bool is_absent(const struct etcd_change *c, const struct truth_request *r)
{
    (void)r;
    return !witness_is_instance(c);
}

static const struct etcd_kv *epoch(const struct truth *t)
{
    char key[64];
    int len = snprintf(key, sizeof(key), "%sepoch", t->nodes->options.prefix);
    const struct etcd_kv *kv = etcd_store_get(etcd(t), key, (size_t)len, INT64_MAX);
    return kv != NULL && witness_number(kv, "cluster") == etcd(t)->cluster ? kv : NULL;
}

/* ── lease checks ── */

static uint64_t kept_us(const struct truth *t, const struct truth_cell *c)
{
    return (c->lease_ms + c->lease_ms / 500 + t->nodes->registry.lease_slack_ms) * UINT64_C(1000);
}

static void keep_promise(struct truth *t, struct truth_cell *cell, const struct truth_request *r)
{
    const struct etcd_change *c = newest(t, cell);
    uint64_t until_us = r->sent_us + cell->lease_ms * UINT64_C(1000);
    if (witness_is_instance(c))
        cell->until_us = until_us > cell->until_us ? until_us : cell->until_us;
    else if (c == NULL || (witness_reason(etcd(t), c) == CHANGE_EXPIRED && c->at_us < until_us))
        truth_fail(t, "%s: a lease until %" PRIu64 " ms was acknowledged, and had ended", cell->name, until_us / 1000);
}

static void check_end(struct truth *t, struct truth_cell *cell, const struct etcd_change *c)
{
    enum change_kind reason = witness_reason(etcd(t), c);
    truth_tell(t, "etcd", "%s gone: %s", cell->name, change_kind_name(reason));
    t->counts.expired += reason == CHANGE_EXPIRED;
    if (reason != CHANGE_DEREGISTERED && cell->until_us > c->at_us)
        truth_fail(t, "%s: ended (%s), and was promised until %" PRIu64 " ms", cell->name, change_kind_name(reason),
                   cell->until_us / 1000);
    cell->until_us = 0;
}

static void check_write(struct truth *t, struct truth_cell *cell, const struct etcd_change *c)
{
    const struct etcd_change *before = etcd_store_before(etcd(t), c);
    char owner[32] = "", state[32], former[32] = "";
    if (!c->is_swap || !c->is_fenced)
        truth_fail(t, "%s: written without a compare-and-swap%s", cell->name, c->is_swap ? " of the session" : "");
    if (!witness_is_instance(c)) {
        if (witness_is_instance(before))
            check_end(t, cell, c);
        return;
    }
    (void)witness_word(&c->kv, "owner", owner);
    if (witness_is_instance(before))
        (void)witness_word(&before->kv, "owner", former);
    bool is_same = strcmp(owner, former) == 0;
    if (!is_same || witness_number(&before->kv, "port") != witness_number(&c->kv, "port"))
        cell->idle_us = cell->orphan_us = 0;
    t->counts.adopted += !is_same && former[0] != '\0';
    cell->owner = (unsigned)(owner[0] - 'a');
    truth_tell(t, "etcd", "%s port %" PRIu64 " %s%s, owner %s", cell->name, witness_number(&c->kv, "port"),
               witness_word(&c->kv, "state", state),
               witness_number(&c->kv, "lease_ms") == cell->lease_ms ? "" : " with another lease", owner);
}

static struct truth_cell *cell_of_key(struct truth *t, const struct etcd_kv *kv)
{
    for (size_t i = 0; i < TRUTH_CELLS; i++)
        if (t->cells[i].key_len == kv->key_len && memcmp(t->cells[i].key, kv->key, kv->key_len) == 0)
            return &t->cells[i];
    return NULL;
}

static struct truth_cell *cell_of(struct truth *t, const char *service, const char *id)
{
    for (size_t i = 0; i < TRUTH_CELLS; i++)
        if (strcmp(t->cells[i].service, service) == 0 && strcmp(t->cells[i].id, id) == 0)
            return &t->cells[i];
    must(false);
    return NULL;
}

/* ── reply checks ── */

static void check_reads(struct truth *t, const struct truth_request *r)
{
    const struct etcd_store *s = etcd(t);
    for (int64_t at = r->sent_revision; at <= s->revision; at++) {
        size_t n = 0;
        for (; n < TRUTH_CELLS; n++) {
            const struct truth_cell *c = &t->cells[n];
            const struct etcd_kv *kv = etcd_store_get(s, c->key, c->key_len, at);
            const struct service *service = registry_service(r->node->registry, c->service);
            const struct instance *i = service != NULL ? registry_instance(service, c->id) : NULL;
            bool is_same = !is_kept(kv) ? i == NULL : i != NULL && witness_number(kv, "port") == i->desc->port;
            if (!is_same)
                break;
        }
        if (n == TRUTH_CELLS)
            return;
    }
    truth_fail(t, "node %s: a consistent read is what etcd never had since revision %" PRId64, r->node->name,
               r->sent_revision);
}

static bool claim(struct truth *t, struct truth_cell *cell, const struct truth_request *r)
{
    const struct etcd_change *found = NULL;
    for (const struct etcd_change *c = newest(t, cell); c != NULL && c->kv.mod_revision > r->sent_revision;
         c = etcd_store_before(etcd(t), c)) {
        bool is_claimed = witness_is_instance(c) || c->by != etcd_model_number(r->node->etcd) ||
                          witness_reason(etcd(t), c) != CHANGE_DEREGISTERED;
        for (unsigned i = 0; i < cell->n_claimed; i++)
            is_claimed = is_claimed || cell->claimed[i] == c->kv.mod_revision;
        found = is_claimed ? found : c;
    }
    if (found != NULL)
        cell->claimed[cell->n_claimed++ % TRUTH_CLAIMS] = found->kv.mod_revision;
    return found != NULL;
}

/* Returns true if the instance exists or was deleted at most max_staleness before the request. Within that time, a node
 * that has not yet seen the delete may still acknowledge a renewal. */
static bool was_there(const struct truth *t, const struct truth_request *r)
{
    const struct etcd_change *c = newest(t, r->cell);
    uint64_t old_us = t->nodes->options.freshness_ms * UINT64_C(1000);
    return witness_is_instance(c) || (c != NULL && c->at_us + old_us >= r->sent_us);
}

static void check_success(struct truth *t, const struct truth_request *r, const struct effect *x)
{
    bool is_right = true;
    switch (r->type) {
    case EVENT_REGISTER:
        is_right = was(t, r->cell, r->sent_revision, is_registered, r);
        keep_promise(t, r->cell, r);
        break;
    case EVENT_RENEW:
        is_right = was_there(t, r);
        keep_promise(t, r->cell, r);
        break;
    case EVENT_REPORT:
        is_right = was_there(t, r);
        break;
    case EVENT_DEREGISTER:
        is_right = x->u.reply.removed ? claim(t, r->cell, r) : was(t, r->cell, r->sent_revision, is_absent, r);
        break;
    case EVENT_DRAIN:
        is_right = was(t, r->cell, r->sent_revision, is_drained, r);
        break;
    default:
        t->counts.reads++;
        check_reads(t, r);
        break;
    }
    if (!is_right)
        truth_fail(t, "request %td was acknowledged, and is not what etcd has had since revision %" PRId64,
                   r - t->requests + 1, r->sent_revision);
}

static void on_reply(void *arg, struct node *n, const struct effect *x)
{
    struct truth *t = arg;
    must(x->u.reply.request >= 1 && x->u.reply.request <= t->n_requests);
    struct truth_request *r = &t->requests[x->u.reply.request - 1];
    int code = x->u.reply.code;
    truth_detail(
        t, n->name, "%" PRIu64 ": %s%s%s", x->u.reply.request, code == 0 ? "ok" : err_word(code), code == 0 ? "" : ", ",
        code == 0 ? (r->type == EVENT_DEREGISTER && !x->u.reply.removed ? ", there was none" : "") : x->u.reply.text);
    if (code != 0)
        (void)snprintf(t->said, sizeof(t->said), "%s %s", err_word(code), x->u.reply.text);
    r->code = code;
    if (r->is_over || r->node != n)
        truth_fail(t, "request %" PRIu64 " has a second reply", x->u.reply.request);
    r->is_over = true;
    t->counts.waited_us = r->waited_us > t->counts.waited_us ? r->waited_us : t->counts.waited_us;
    if (r->cell != NULL)
        r->cell->idle_us = 0;
    if (r->is_void)
        return;
    t->counts.acknowledged += code == 0;
    t->counts.refused += code == ERR_UNAVAILABLE;
    if (code == 0)
        check_success(t, r, x);
    else if (code == ERR_NOLEASE ? !was(t, r->cell, r->sent_revision, is_absent, r) : code != ERR_UNAVAILABLE)
        truth_fail(t, "request %" PRIu64 ": %s is not true", x->u.reply.request, err_word(code));
}

/* ── checks of each node's view ── */

static void on_asked(void *arg, struct node *n, const struct event *ev)
{
    struct truth *t = arg;
    (void)n;
    if (ev->service != NULL)
        cell_of(t, ev->service, ev->id)->idle_us = 0;
}

/* Verifies that a change reported by a node matches etcd at revision `at`. Changes from a full resync are unordered and
 * carry the newest revision seen so far, so theirs need not equal the key's revision. */
static void check_shown(struct truth *t, const struct node *n, const struct effect *x, const struct truth_cell *c,
                        int64_t at)
{
    const struct etcd_kv *kv = etcd_store_get(etcd(t), c->key, c->key_len, at);
    char text[32];
    bool is_there = kv != NULL && witness_word(kv, "owner", text)[0] != '\0', is_same = is_there != x->u.change.gone;
    if (is_there && is_same)
        is_same = (kv->mod_revision == at || x->u.change.is_quiet) &&
                  witness_number(kv, "port") == x->u.change.new_desc->port &&
                  strcmp(witness_word(kv, "state", text), instance_state_name(x->u.change.new_state)) == 0;
    if (at > etcd(t)->revision || (!is_same && !t->is_lossy))
        truth_fail(t, "node %s: %s is not what etcd had at revision %" PRId64, n->name, c->name, at);
}

static void on_change(void *arg, struct node *n, const struct effect *x)
{
    struct truth *t = arg;
    const struct etcd_kv *e = epoch(t);
    const struct description *d = x->u.change.new_desc != NULL ? x->u.change.new_desc : x->u.change.old_desc;
    if (d == NULL || x->u.change.service == NULL)
        return;
    struct truth_cell *c = cell_of(t, x->u.change.service->name, d->id);
    uint64_t revision = x->u.change.revision, *last = &t->revisions[n->index][c - t->cells];
    truth_detail(t, n->name, "shows %s %s -> %s", c->name, instance_state_name(x->u.change.old_state),
                 instance_state_name(x->u.change.new_state));
    if (t->lives[n->index] != n->life) {
        t->lives[n->index] = n->life;
        memset(t->revisions[n->index], 0, sizeof(t->revisions[0]));
    }
    if (revision < *last)
        truth_fail(t, "node %s: %s went back from revision %" PRIu64 " to %" PRIu64, n->name, c->name, *last, revision);
    *last = revision;
    if (e == NULL || revision <= witness_number(e, "offset"))
        return; /* The revision predates an etcd restore and cannot be verified. */
    check_shown(t, n, x, c, (int64_t)((revision - witness_number(e, "offset")) / PLACES));
}

static void on_log(void *arg, struct node *n, const char *event, const char *what, const char *why)
{
    if (strcmp(event, "sync_completed") == 0 && n->copied_us == 0)
        n->copied_us = n->all->time->now_us;
    truth_detail(arg, n->name, "%s %s%s%s", event, what, why[0] != '\0' ? ": " : "", why);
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

static bool has_session(const struct truth *t, const struct node *n)
{
    char key[64];
    int len = snprintf(key, sizeof(key), "%snodes/%s", t->nodes->options.prefix, n->name);
    return etcd_store_get(etcd(t), key, (size_t)len, INT64_MAX) != NULL;
}

/* Verifies that an unrenewed instance expires, and that an orphaned one is adopted, in time. Time during which the
 * owner cannot expire leases does not count, and at least half a lease remains after such a pause. */
static void check_bound(struct truth *t, struct truth_cell *c, uint64_t passed_us, bool is_calm)
{
    const struct node *owner = t->nodes->node[c->owner];
    uint64_t kept = kept_us(t, c);
    if (!witness_is_instance(newest(t, c)) || t->is_lossy)
        return;
    if (c->owner_life != owner->life) {
        c->owner_life = owner->life;
        c->idle_us = 0;
    }
    if ((!is_fresh(owner) || owner->n_pauses != c->owner_pauses) && c->idle_us > kept / 2)
        c->idle_us = kept / 2;
    c->owner_pauses = owner->n_pauses;
    c->idle_us += is_fresh(owner) ? passed_us : 0;
    c->orphan_us = has_session(t, owner) || !is_calm ? 0 : c->orphan_us + passed_us;
    if (c->idle_us > kept && c->idle_us - kept > t->counts.late_us)
        t->counts.late_us = c->idle_us - kept;
    if (c->orphan_us > t->counts.alone_us)
        t->counts.alone_us = c->orphan_us;
    if (c->idle_us > kept + DECIDED_US)
        truth_fail(t, "%s: nobody has renewed it for %" PRIu64 " ms", c->name, c->idle_us / 1000);
    if (c->orphan_us > ADOPTED_US + t->nodes->n * UINT64_C(1000000))
        truth_fail(t, "%s: nobody keeps it, since %" PRIu64 " ms", c->name, c->orphan_us / 1000);
}

static void check_waiting(struct truth *t, uint64_t passed_us)
{
    for (; t->first_open < t->n_requests && t->requests[t->first_open].is_over; t->first_open++)
        ;
    for (size_t i = t->first_open; i < t->n_requests; i++) {
        struct truth_request *r = &t->requests[i];
        if (r->is_over)
            continue;
        if (!r->node->is_up || r->node->life != r->life) {
            r->is_over = true;
            r->code = 1;
            t->counts.lost++;
        } else if (!r->node->host.is_stopped && (r->waited_us += passed_us) > ANSWER_US) {
            truth_fail(t, "request %zu has no reply after %" PRIu64 " ms", i + 1, r->waited_us / 1000);
        }
    }
}

static void check_turns(struct truth *t, struct node *n)
{
    uint64_t turns = n->n_turns - n->n_seen;
    if (turns > TURNS_MAX)
        truth_fail(t, "node %s: %" PRIu64 " turns in a quarter of a second", n->name, turns);
    n->n_seen = n->n_turns;
}

/* If the change creates or deletes a node key, adds a trace line that the node has joined or left. */
static void tell_node(struct truth *t, const struct etcd_change *c)
{
    size_t prefix = strlen(t->nodes->options.prefix) + strlen("nodes/");
    const struct etcd_change *before = etcd_store_before(etcd(t), c);
    if (c->kv.key_len != prefix + 1 || memcmp(c->kv.key + strlen(t->nodes->options.prefix), "nodes/", 6) != 0)
        return;
    bool was_there = before != NULL && !before->is_delete;
    if (was_there == c->is_delete)
        truth_tell(t, "etcd", "node %c %s", c->kv.key[prefix], c->is_delete ? "is gone" : "is here");
}

void truth_look(struct truth *t)
{
    const struct etcd_store *s = etcd(t);
    for (; t->seen < s->n; t->seen++) {
        struct truth_cell *c = cell_of_key(t, &s->log[t->seen].kv);
        if (c != NULL)
            check_write(t, c, &s->log[t->seen]);
        else
            tell_node(t, &s->log[t->seen]);
    }
    uint64_t passed_us = t->nodes->time->now_us - t->ticked_us;
    if (passed_us < TICK_US)
        return;
    t->ticked_us += passed_us;
    bool is_calm = true, has_fresh = false; /* all_fresh: every running node is up to date with etcd. */
    for (unsigned i = 0; i < t->nodes->n; i++) {
        struct node *n = t->nodes->node[i];
        has_fresh = has_fresh || is_fresh(n);
        is_calm = is_calm && (is_fresh(n) || !n->is_up || n->host.is_stopped);
        for (struct node *each = n; each != NULL; each = each->before)
            check_turns(t, each);
    }
    for (size_t i = 0; i < TRUTH_CELLS; i++)
        check_bound(t, &t->cells[i], passed_us, is_calm && has_fresh);
    check_waiting(t, passed_us);
}

/* Returns true if the node may still differ from etcd because of a restore. After its resync, a node keeps instances
 * that the restore lost for two session durations, so that their owners can write them back. */
static bool is_puzzled(const struct truth *t, const struct node *n)
{
    uint64_t known_us = 3 * t->nodes->options.session_ms * UINT64_C(1000) + DECIDED_US;
    return t->was_restored && (n->copied_us == 0 || t->nodes->time->now_us < n->copied_us + known_us);
}

void truth_restored(struct truth *t)
{
    t->was_restored = true;
    t->seen = etcd(t)->n;
    for (unsigned i = 0; i < t->nodes->n; i++)
        for (struct node *n = t->nodes->node[i]; n != NULL; n = n->before)
            n->copied_us = 0;
    for (size_t i = t->first_open; i < t->n_requests; i++)
        t->requests[i].is_void = true;
    for (size_t i = 0; i < TRUTH_CELLS; i++) {
        struct truth_cell *c = &t->cells[i];
        const struct etcd_change *last = newest(t, c);
        char owner[32];
        c->until_us = c->idle_us = c->orphan_us = 0;
        if (witness_is_instance(last))
            c->owner = (unsigned)(witness_word(&last->kv, "owner", owner)[0] - 'a');
    }
}

static bool is_same(const struct truth_cell *c, const struct node *n, const struct etcd_kv *kv)
{
    char owner[32], state[32], draining[32];
    const struct service *service = registry_service(n->registry, c->service);
    const struct instance *i = service != NULL ? registry_instance(service, c->id) : NULL;
    if (!is_kept(kv) || i == NULL)
        return !is_kept(kv) && i == NULL;
    return witness_number(kv, "port") == i->desc->port &&
           strcmp(witness_word(kv, "state", state), instance_state_name(i->state)) == 0 &&
           (witness_word(kv, "draining", draining)[0] != '\0') == i->is_draining &&
           strcmp(witness_word(kv, "owner", owner), i->owner != NULL ? i->owner->name : n->name) == 0;
}

void truth_steady(struct truth *t, size_t from)
{
    const struct etcd_store *s = etcd(t);
    for (; from < s->n; from++) {
        const struct etcd_change *c = &s->log[from], *before = etcd_store_before(s, c);
        bool is_held = c->is_delete && !witness_is_instance(before);
        if (!is_held && strcmp(c->kv.key + strlen(t->nodes->options.prefix), "last") != 0)
            truth_fail(t, "renewals were written to etcd: %s", c->kv.key);
    }
}

void truth_settled(struct truth *t)
{
    for (unsigned i = 0; i < t->nodes->n; i++) {
        const struct node *n = t->nodes->node[i];
        if (!is_fresh(n))
            truth_fail(t, "node %s: it should be well", n->name);
        for (const struct node *former = n->before; former != NULL; former = former->before)
            if (former->is_up)
                truth_fail(t, "node %s: an earlier process of that name still runs", n->name);
        for (size_t at = 0; n->is_up && at < TRUTH_CELLS; at++) {
            const struct truth_cell *c = &t->cells[at];
            if (!is_same(c, n, etcd_store_get(etcd(t), c->key, c->key_len, INT64_MAX)))
                truth_fail(t, "node %s: %s is not what etcd has", n->name, c->name);
        }
    }
}

/* ── requests ── */

uint64_t truth_sent(struct truth *t, const struct truth_request *r)
{
    must(t->n_requests < TRUTH_REQUESTS);
    struct truth_request *own = &t->requests[t->n_requests++];
    *own = *r;
    own->life = r->node->life;
    own->sent_us = t->nodes->time->now_us;
    own->sent_revision = etcd(t)->revision;
    own->is_void = t->is_lossy || is_puzzled(t, r->node);
    return t->n_requests;
}

void truth_init(struct truth *t, struct nodes *nodes)
{
    static const char *const services[] = {"web", "db"}, *const ids[] = {"x", "y", "z"};
    static const uint32_t leases_ms[] = {4000, 7000, 15000};
    *t = (struct truth){.nodes = nodes};
    buf_init(&t->story, 0);
    for (size_t i = 0; i < TRUTH_CELLS; i++) {
        struct truth_cell *c = &t->cells[i];
        c->service = services[i / 3];
        c->id = ids[i % 3];
        c->lease_ms = leases_ms[i % 3];
        (void)snprintf(c->name, sizeof(c->name), "%s/%s", c->service, c->id);
        char name[sizeof(c->name)]; /* without optimisation, gcc reports an overlap of c->name and c->key */
        strcpy(name, c->name);
        c->key_len = (size_t)snprintf(c->key, sizeof(c->key), "%sinstances/%s", nodes->options.prefix, name);
    }
    nodes->hooks = (struct node_hooks){t, on_asked, on_reply, on_change, on_log};
}

void truth_fini(struct truth *t)
{
    buf_fini(&t->story);
}
