#include "tests/sim/lone_node.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "nameserver/answer/db/db.h"
#include "base/minmax.h"
#include "base/must.h"
#include "tests/sim/lone_module.h"
#include "tests/lib/c/sample_result.h"

#define POSITIONS      128   /* Public revisions per etcd revision. */
#define ITERATIONS_MAX 20000 /* More at one time are a busy loop. */

static uint64_t offset(const struct lone_node *n)
{
    return store_cluster.first_revision(cluster_store(n->cluster));
}

const char *lone_node_format_revision(const struct lone_node *n, uint64_t revision, char out[LONE_NAME_SIZE])
{
    if (revision == 0)
        return "0";
    if (revision < offset(n))
        return "old";
    revision -= offset(n);
    (void)snprintf(out, LONE_NAME_SIZE, "%" PRIu64 ".%" PRIu64, revision / POSITIONS, revision % POSITIONS);
    return out;
}

uint64_t lone_node_parse_revision(const struct lone_node *n, const char *text)
{
    unsigned revision = 0;
    unsigned position = 0;
    if (sscanf(text, "%u.%u", &revision, &position) != 2)
        return strtoull(text, NULL, 10);
    return offset(n) + (uint64_t)revision * POSITIONS + position;
}

/* ── peers and probe targets ── */

/* Returns the index of the behaviour for `name`, or n_behaviours if there is none. */
static size_t find_behaviour(const struct lone_node *n, const char *name)
{
    size_t i = 0;
    while (i < n->n_behaviours && strcmp(n->behaviours[i].name, name) != 0)
        i++;
    return i;
}

struct peer_behaviour *lone_node_set_peer(struct lone_node *n, const char *name)
{
    size_t i = find_behaviour(n, name);
    must(i < LONE_NAMES_MAX);
    n->n_behaviours = MAX(n->n_behaviours, i + 1);
    n->behaviours[i] = (struct peer_behaviour){0};
    (void)snprintf(n->behaviours[i].name, LONE_NAME_SIZE, "%s", name);
    return &n->behaviours[i];
}

static const char *or_dash(const char *text)
{
    return text != NULL ? text : "-";
}

static void trace_request(struct lone_node *n, const struct peer_address *to, const struct proxy_request *q)
{
    char text[LONE_NAME_SIZE];
    const char *status = check_status_name(q->status);
    switch (q->kind) {
    case PEER_LEASE:
        trace(&n->trace, TOPIC_PROXY, "%s at %s with %s: %s/%s %s, note %s, check %s, actor %s", to->node, to->address,
              to->token, q->service, q->id, check_status_name(q->report.status), or_dash(q->report.note),
              or_dash(q->report.check), or_dash(actor_format(q->actor, (char[ACTOR_TEXT_MAX]){0})));
        break;
    case PEER_PROBE:
    case PEER_TAKEOVER:
        n->last_probe_request = *q;
        trace(&n->trace, TOPIC_SEND, "%s: %s %s/%s, serial %" PRIu64, to->node,
              q->kind == PEER_PROBE ? "probe" : "takeover", q->service, q->id, q->serial);
        break;
    case PEER_VERDICT:
        trace(&n->trace, TOPIC_SEND, "%s: verdict %s, serial %" PRIu64, to->node, status, q->serial);
        break;
    case PEER_STATE:
        trace(&n->trace, TOPIC_SEND, "%s: state %s/%s %s at %s%s%s", to->node, q->service, q->id, status,
              lone_node_format_revision(n, q->value, text), q->finding != 0 ? ", " : "",
              q->finding != 0 ? finding_rules[finding_of_number(q->finding)].name : "");
        break;
    case PEER_FAILED:
        trace(&n->trace, TOPIC_SEND, "%s: %s is %s", to->node, q->id, q->value != 0 ? "offline" : "failing");
        break;
    case PEER_HEARD:
        trace(&n->trace, TOPIC_SEND, "%s: heard %s/%s", to->node, q->service, q->id);
        break;
    case PEER_FIND_FEEDER: /* The simulated clusters cover feeds. */
    case PEER_WATCH:
        n->feed_serial = q->serial;
        break;
    default:
        trace(&n->trace, TOPIC_PING, "%s", to->node);
    }
}

static void on_request(struct peers *peers, const struct peer_address *to, const struct proxy_request *q,
                       uint32_t timeout_ms, peer_done_fn *done, void *arg)
{
    struct lone_node *n = CONTAINER_OF(peers, struct lone_node, peers);
    must(to->address != NULL && to->token != NULL);
    must(q->kind == PEER_LEASE || strcmp(q->from, cluster_nodes(n->cluster)->self->name) == 0);
    trace_request(n, to, q);
    size_t i = find_behaviour(n, to->node);
    const struct peer_behaviour *b = &n->behaviours[i < n->n_behaviours ? i : 0];
    must(n->n_outstanding < LONE_CALLS_MAX);
    struct outstanding *o = &n->outstanding[n->n_outstanding++];
    *o = (struct outstanding){.due_ms = n->trace.now_ms, .code = b->code, .done = done, .arg = arg};
    if (b->is_slow)
        o->due_ms += timeout_ms;
    if (b->code == ERR_IO && q->kind != PEER_PING)
        o->code = ERR_UNAVAILABLE;
}

/* Delivers the results that are due, in the order of their requests. */
static void deliver_outstanding(struct lone_node *n)
{
    size_t n_old = n->n_outstanding;
    size_t n_kept = 0;
    for (size_t i = 0; i < n->n_outstanding; i++) {
        const struct outstanding o = n->outstanding[i];
        if (i >= n_old || o.due_ms > n->trace.now_ms)
            n->outstanding[n_kept++] = o;
        else
            o.done(o.arg, o.code, o.code == 0 ? 30000 : 0, "the peer's message");
    }
    n->n_outstanding = n_kept;
}

static void on_probe(void *arg, const struct probe_job *job)
{
    struct lone_node *n = arg;
    if ((job->probe & CORE_PEER_PROBE) != 0)
        trace(&n->trace, TOPIC_PROBE, "%s/%s: %s, connect timeout %" PRIu32 " ms", job->service, job->id,
              job->check_spec->text, job->connect_timeout_ms);
    must(n->n_probes < LONE_CALLS_MAX);
    struct running_probe *p = &n->probes[n->n_probes++];
    p->probe = job->probe;
    (void)snprintf(p->id, sizeof(p->id), "%s", job->id);
}

size_t lone_node_end_probes(struct lone_node *n, const char *pattern, enum check_status status, const char *output)
{
    const struct probe_result result = sample_result(status, output);
    size_t n_running = n->n_probes;
    n->n_probes = 0;
    for (size_t i = 0; i < n_running; i++) {
        const struct running_probe p = n->probes[i];
        if (fnmatch(pattern, p.id, 0) == 0)
            core_probe_done(n->core, p.probe, &result, &n->time);
        else
            n->probes[n->n_probes++] = p;
    }
    return n_running - n->n_probes;
}

/* ── in place of a registry ── */

struct known_record lone_node_record(const struct lone_node *n, const char *path)
{
    struct known_record r = {0};
    const struct kv_entry *entry = kv_find(&n->records, path);
    if (entry != NULL)
        memcpy(&r, entry->data, sizeof(r));
    return r;
}

static void remember(struct lone_node *n, const char *path, struct known_record r)
{
    int rc = kv_set(&n->records, path, &r, sizeof(r));
    must(rc == 0);
}

static void describe_record(const struct store_record *r, struct buf *out)
{
    if (r->setting != NULL && r->setting->value != NULL)
        buf_printf(out, "set to %zu bytes", r->setting->len);
    else if (r->spec != NULL)
        buf_printf(out, "%s, owner %s", instance_state_name(r->state),
                   r->remote_owner != NULL ? r->remote_owner->name : "self");
    else if (r->hold_ms > 0)
        buf_printf(out, "blocked for %" PRIu64 " ms", r->hold_ms);
    else
        buf_puts(out, "gone");
    if (r->reason != 0)
        buf_printf(out, ", %s", change_kind_name(r->reason));
    if (r->health_reason != NULL)
        buf_printf(out, ", because %s", r->health_reason);
    if (r->drains)
        buf_puts(out, ", draining");
    if (r->has_passed)
        buf_puts(out, ", has passed");
    if (r->has_failed_since)
        buf_puts(out, ", has failed since");
    if (r->actor != NULL)
        buf_printf(out, ", by %s", actor_format(r->actor, (char[ACTOR_TEXT_MAX]){0}));
}

/* Returns SERVICE/ID, or the key of a setting. */
static const char *path_of(const struct store_record *r, char out[2 * LONE_NAME_SIZE])
{
    if (r->setting != NULL)
        return r->setting->key;
    (void)snprintf(out, 2 * LONE_NAME_SIZE, "%s/%s", r->service, r->id);
    return out;
}

static void on_replicated(struct lone_node *n, const struct store_update *u, struct buf *out)
{
    const struct store_record *r = u->record;
    char text[2 * LONE_NAME_SIZE];
    const char *path = path_of(r, text);
    must(r->revision == u->revision);
    bool exists = r->spec != NULL || r->hold_ms > 0 || (r->setting != NULL && r->setting->value != NULL);
    remember(n, path, (struct known_record){exists ? r->revision : 0, r->remote_owner});
    buf_printf(out, "%s ", path);
    describe_record(r, out);
}

static void on_result(struct lone_node *n, const struct store_update *u, struct buf *out)
{
    static const char *const words[] = {
        [UPDATE_DONE] = "done", [UPDATE_FAILED] = "failed", [UPDATE_OUTCOME_UNKNOWN] = "unknown"};
    const char *path = n->tickets[u->ticket];
    buf_printf(out, "%s %s", path, words[u->kind]);
    if (u->revision != 0)
        remember(n, path, (struct known_record){u->revision, u->remote_owner});
    if (u->remote_owner != NULL)
        buf_printf(out, ", owner %s", u->remote_owner->name);
    if (u->lease_ms != 0)
        buf_printf(out, ", lease %" PRIu32 " ms", u->lease_ms);
    if (u->code != 0)
        buf_printf(out, ": %s %s", err_prefix(u->code), u->text);
}

static void on_update(struct lone_node *n, const struct store_update *u)
{
    char revision[LONE_NAME_SIZE];
    char path[2 * LONE_NAME_SIZE];
    struct buf text = {0};
    if (u->kind == UPDATE_PAUSED || u->kind == UPDATE_RESUMED)
        buf_puts(&text, u->kind == UPDATE_PAUSED ? "paused" : "resumed");
    else if (u->kind == UPDATE_ORPHANED || u->kind == UPDATE_STRANDED)
        buf_printf(&text, "%s %s", path_of(u->record, path), u->kind == UPDATE_ORPHANED ? "orphaned" : "stranded");
    else if (u->kind == UPDATE_REPLICATED)
        on_replicated(n, u, &text);
    else
        on_result(n, u, &text);
    if (u->revision != 0)
        buf_printf(&text, " (%s)", lone_node_format_revision(n, u->revision, revision));
    trace(&n->trace, TOPIC_UPDATE, "%s", buf_cstr(&text));
    buf_fini(&text);
}

static void poll_store(struct lone_node *n)
{
    struct store_update update;
    while (n->is_polling && store_cluster.poll(cluster_store(n->cluster), &update, 1) > 0)
        on_update(n, &update);
}

/* ── the event loop ── */

static void trace_node_list(struct lone_node *n)
{
    const struct node_list *list = cluster_nodes(n->cluster);
    char revision[LONE_NAME_SIZE];
    struct buf text = {0};
    if (list->version == n->nodes_version)
        return;
    n->nodes_version = list->version;
    for (const struct node_info *o = list->self; o != NULL; o = o->next) {
        must(list->find(list, o->name) == o);
        buf_printf(&text, "%s=%s%s%s%s ", o->name, o->host, o->is_live ? ",live" : "", o->is_down ? ",down" : "",
                   o->is_listed ? "" : ",unlisted");
    }
    trace(&n->trace, TOPIC_NODES, "%s(%s)", buf_cstr(&text), lone_node_format_revision(n, list->revision, revision));
    buf_fini(&text);
}

void lone_node_begin(struct lone_node *n)
{
    n->is_woken = false;
    n->time.mono_ms = LONE_BOOT_MS + n->trace.now_ms;
    n->time.now_ms = n->time.mono_ms;
    n->time.wall_us = (LONE_WALL_MS + n->trace.now_ms + (uint64_t)n->clock_error_ms) * 1000;
    if (n->is_in_module) {
        lone_module_event(MODULE_BEGIN);
    } else if (n->core == NULL) {
        cluster_begin(n->cluster, n->time.mono_ms, n->time.wall_us);
    } else {
        cluster_begin(n->cluster, n->time.mono_ms, n->time.wall_us);
        core_begin(n->core, &n->time);
        cluster_run_checks(n->cluster, n->core, &n->time);
    }
    poll_store(n);
    trace_node_list(n);
}

void lone_node_end(struct lone_node *n)
{
    if (n->core != NULL)
        core_tick(n->core, &n->time);
    if (n->is_in_module) {
        lone_module_event(MODULE_FLUSH);
        must(n->n_flushed == n->n_outstanding);
    }
    poll_store(n);
}

/* Returns the transcript's time at which the node wants its next iteration. */
static uint64_t wakeup_ms(const struct lone_node *n)
{
    if (n->is_woken)
        return 0;
    uint64_t cluster_ms = n->is_in_module ? lone_module_next_ms() : cluster_next_ms(n->cluster);
    uint64_t core_ms = n->core != NULL ? core_next_ms(n->core) : UINT64_MAX;
    uint64_t next_ms = MIN(cluster_ms, core_ms);
    return MAX(next_ms, LONE_BOOT_MS) - LONE_BOOT_MS;
}

static uint64_t outstanding_ms(const struct lone_node *n)
{
    uint64_t next_ms = UINT64_MAX;
    for (size_t i = 0; i < n->n_outstanding; i++)
        next_ms = MIN(next_ms, n->outstanding[i].due_ms);
    return next_ms;
}

/* Runs one iteration if there is a reason for it now. Returns false if there is none. */
static bool iterate(struct lone_node *n)
{
    bool is_woken = wakeup_ms(n) <= n->trace.now_ms;
    bool has_etcd_input = scripted_etcd_prepare(&n->etcd);
    bool has_other_input = outstanding_ms(n) <= n->trace.now_ms;
    if (!is_woken && !has_etcd_input && !has_other_input)
        return false;
    lone_node_begin(n);
    if (has_etcd_input)
        scripted_etcd_deliver(&n->etcd);
    else if (has_other_input)
        deliver_outstanding(n);
    lone_node_end(n);
    return true;
}

void lone_node_run(struct lone_node *n, uint64_t until_ms)
{
    while (n->cluster != NULL) {
        for (unsigned i = 0; iterate(n); i++)
            must(i < ITERATIONS_MAX);
        const uint64_t times_ms[] = {wakeup_ms(n), outstanding_ms(n), scripted_etcd_next_ms(&n->etcd)};
        uint64_t next_ms = MIN(MIN(times_ms[0], times_ms[1]), times_ms[2]);
        if (next_ms > until_ms)
            break;
        n->trace.now_ms = next_ms;
    }
    n->trace.now_ms = until_ms;
}

/* ── lifecycle ── */

static void on_wake(void *arg)
{
    struct lone_node *n = arg;
    n->is_woken = true;
}

static void on_log(void *arg, int level, const char *event, const char *subject, const char *reason)
{
    struct lone_node *n = arg;
    trace(&n->trace, TOPIC_LOG, "%s %s%s%s", event, subject, reason[0] != '\0' ? ": " : "", reason);
}

static void on_kv_changed(void *arg, const char *key, const void *value, size_t len)
{
    struct lone_node *n = arg;
    trace(&n->trace, TOPIC_KV, "%s=%.*s", key, (int)MIN(len, 20), (const char *)value);
}

static void on_changed(void *arg)
{
}

static void on_change(void *arg, const struct registry_change *effect)
{
    struct lone_node *n = arg;
    const struct instance *i = effect->instance;
    if (n->is_in_module)
        lone_module_on_change(effect);
    if (i == NULL || effect->is_removed)
        return;
    char finding[32] = "";
    if (finding_is_notable(i->verdict.finding))
        snprintf(finding, sizeof(finding), " (%s)", finding_rules[i->verdict.finding].name);
    if (effect->old_state != effect->new_state || effect->has_new_finding)
        trace(&n->trace, TOPIC_CHANGE, "%s/%s %s%s%s", i->service->name, i->spec->id,
              instance_state_name(effect->new_state), finding, instance_is_overlaid(i) ? " in the overlay" : "");
}

static void on_setting(void *arg, const struct setting_change *setting)
{
    struct lone_node *n = arg;
    if (n->is_in_module)
        lone_module_on_setting(setting);
}

static void create_core(struct lone_node *n)
{
    const struct service_policy policy = {.ttl_s = 5, .max_answers = 8, .check = n->default_check};
    const struct registry_options options = {.lease_default_ms = 10000,
                                             .lease_min_ms = 1000,
                                             .lease_max_ms = 60000,
                                             .max_services = 100,
                                             .max_instances = 10000,
                                             .expiry_slice = 10000,
                                             .is_shared = true,
                                             .lease_slack_ms = n->options.max_staleness_ms};
    struct publish_domain domain = {0};
    const struct publish_options publishing = {
        .domains = &domain, .n_domains = 1, .ttl_min_s = 1, .ttl_s = 5, .answer = {.version = "", .server_id = ""}};
    uint64_t now_ms = LONE_BOOT_MS + n->trace.now_ms;
    must(dns_name_parse("service.local", &domain.apex, NULL) == 0);
    dns_name_fold_exact(&domain.apex);
    n->registry = registry_new(&options, &policy, 0, 1, now_ms);
    n->answer_db = answer_db_new(1, 1);
    n->publisher = publisher_new(n->answer_db, n->registry);
    publish_configure(n->publisher, &publishing, now_ms);
    n->health = health_new(4000, 1, now_ms);
    n->changelog = changelog_new(100, 0);
    const struct core_deps deps = {.registry = n->registry,
                                   .publisher = n->publisher,
                                   .health = n->health,
                                   .changelog = n->changelog,
                                   .store_vtable = &store_cluster,
                                   .store = cluster_store(n->cluster)};
    const struct core_callbacks callbacks = {
        .arg = n, .probe = on_probe, .changed = on_changed, .change = on_change, .setting = on_setting};
    n->core = core_new(&deps, &callbacks);
}

int lone_node_start(struct lone_node *n, bool has_registry, struct err *e)
{
    const struct cluster_deps deps = {.etcd = &n->etcd.etcd,
                                      .peers = &n->peers,
                                      .wake = on_wake,
                                      .wake_arg = n,
                                      .log = on_log,
                                      .log_arg = n,
                                      .kv_changed = on_kv_changed,
                                      .kv_arg = n};
    struct cluster_options o = n->options;
    struct rng process = {.state = o.seed};
    o.token_bits[0] = rng_u64(&process);
    o.token_bits[1] = rng_u64(&process);
    o.seed = process.state;
    int rc = cluster_new(&o, &deps, &n->cluster, e);
    if (rc != 0)
        return rc;
    if (has_registry)
        create_core(n);
    n->is_polling = !has_registry;
    n->is_woken = true;
    return 0;
}

int lone_node_start_module(struct lone_node *n, const char *config, struct err *e)
{
    n->is_in_module = true;
    int rc = lone_module_start(n, config, e);
    if (rc != 0)
        return rc;
    create_core(n);
    lone_module_connect();
    n->is_woken = true;
    return 0;
}

void lone_node_init(struct lone_node *n)
{
    static const struct peers_vtable peers_vtable = {on_request};
    memset(n, 0, sizeof(*n));
    n->peers.vtable = &peers_vtable;
    n->options = (struct cluster_options){.prefix = SCRIPTED_PREFIX,
                                          .node = "a",
                                          .address = "10.0.0.1:5380",
                                          .session_ms = 6000,
                                          .max_staleness_ms = 3000,
                                          .stale_ms = 10000,
                                          .grace_ms = 15000,
                                          .max_proxied = 80,
                                          .imbalance = 100,
                                          .seed = 1};
    kv_init(&n->records);
    scripted_etcd_init(&n->etcd, &n->trace);
    (void)lone_node_set_peer(n, "*");
}

void lone_node_fini(struct lone_node *n)
{
    memset(n->trace.levels, 0, sizeof(n->trace.levels));
    if (n->is_in_module)
        lone_module_stop();
    else
        cluster_stop_checks(n->cluster);
    if (n->core != NULL) {
        core_free(n->core);
        changelog_free(n->changelog);
        health_free(n->health);
        publisher_free(n->publisher);
        answer_db_free(n->answer_db);
        registry_free(n->registry);
    }
    if (n->is_in_module)
        lone_module_free();
    else
        cluster_free(n->cluster);
    scripted_etcd_fini(&n->etcd);
    kv_fini(&n->records);
    free(n->default_check);
}
