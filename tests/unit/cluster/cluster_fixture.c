/* Simulates the node's event loop. Each iteration calls cluster_begin() and drains the store's updates. The next
 * iteration runs when the store requests a wakeup or reaches its next deadline. */
#include "tests/unit/cluster/cluster_fixture.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "model/registry/registry.h"
#include "model/spec/spec.h"

#define BOOT_MS 1000
#define WALL_US UINT64_C(1700000000000000)

void cluster_fixture_init(struct cluster_fixture *b, uint64_t seed)
{
    *b = (struct cluster_fixture){0};
    vtime_init(&b->time);
    b->etcd = etcd_model_new(&b->time, 3, seed);
}

void cluster_fixture_fini(struct cluster_fixture *b)
{
    cluster_fixture_run(b, 60000); /* Let in-flight requests complete. */
    etcd_model_free(b->etcd);
    vtime_fini(&b->time);
}

void cluster_fixture_run(struct cluster_fixture *b, uint64_t ms)
{
    uint64_t end_us = b->time.now_us + ms * 1000;
    while (vtime_step(&b->time, end_us))
        ;
}

const char *host_trace(struct host *h)
{
    static char text[16384];
    (void)snprintf(text, sizeof(text), "%s", buf_cstr(&h->trace));
    buf_reset(&h->trace);
    return text;
}

static void PRINTF_LIKE(2, 3) append_trace(struct host *h, const char *fmt, ...)
{
    char text[256];
    va_list args;
    va_start(args, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    buf_printf(&h->trace, "%s%s", h->trace.len > 0 ? ", " : "", text);
}

/* ── Instance tracking ── */

struct tracked_instance *host_find(struct host *h, const char *service, const char *id)
{
    char name[32];
    (void)snprintf(name, sizeof(name), "%s/%s", service, id);
    for (size_t i = 0; i < h->n_tracked; i++)
        if (strcmp(h->tracked[i].name, name) == 0)
            return &h->tracked[i];
    return NULL;
}

static void track(struct host *h, const char *name, uint64_t revision, struct node_info *owner,
                  struct instance_spec *spec)
{
    struct tracked_instance *k = NULL;
    for (size_t i = 0; i < h->n_tracked && k == NULL; i++)
        k = strcmp(h->tracked[i].name, name) == 0 ? &h->tracked[i] : NULL;
    if (k == NULL) {
        must(h->n_tracked < HOST_TRACKED_MAX);
        k = &h->tracked[h->n_tracked++];
        *k = (struct tracked_instance){0};
        (void)snprintf(k->name, sizeof(k->name), "%s", name);
    }
    struct instance_spec *old = k->spec;
    k->revision = revision;
    k->owner = owner;
    k->spec = spec != NULL ? spec_ref(spec) : NULL;
    spec_unref(old);
    if (spec == NULL && revision == 0)
        *k = h->tracked[--h->n_tracked]; /* The instance was deleted; stop tracking it. */
}

/* ── Submitting operations ── */

static struct instance_spec *make_spec(const char *id, const char *address)
{
    static const struct spec_limits limits = {8, 8, 8, 8, 1000, false};
    struct instance_spec *d;
    int rc = spec_new(&(struct spec_input){.id = id, .address = address, .port = "80", .lease_ms = 30000}, &limits, &d,
                      NULL);
    must(rc == 0);
    return d;
}

static uint64_t submit(struct host *h, struct store_op *op)
{
    const struct tracked_instance *k = host_find(h, op->service, op->id);
    op->ticket = ++h->tickets;
    op->base = k != NULL ? k->revision : 0;
    must(op->ticket < sizeof(h->submitted) / sizeof(h->submitted[0]));
    (void)snprintf(h->submitted[op->ticket], sizeof(h->submitted[0]), "%s/%s", op->service, op->id);
    int rc = store_cluster.submit(cluster_store(h->cluster), op);
    must(rc == 0);
    vtimer_arm(&h->tick, 0);
    return op->ticket;
}

uint64_t host_put(struct host *h, const char *service, const char *id, const char *address)
{
    struct instance_spec *d = make_spec(id, address);
    uint64_t ticket = submit(
        h, &(struct store_op){.kind = STORE_PUT, .service = service, .id = id, .spec = d, .state = STATE_PASSING});
    track(h, h->submitted[ticket], host_find(h, service, id) != NULL ? host_find(h, service, id)->revision : 0, NULL,
          d);
    spec_unref(d);
    return ticket;
}

uint64_t host_delete(struct host *h, const char *service, const char *id, uint64_t hold_ms)
{
    return submit(
        h, &(struct store_op){
               .kind = STORE_DELETE, .service = service, .id = id, .hold_ms = hold_ms, .reason = CHANGE_EXPIRED});
}

uint64_t host_submit(struct host *h, enum store_op_kind kind, const char *service, const char *id)
{
    const struct tracked_instance *k = host_find(h, service, id);
    return submit(
        h, &(struct store_op){.kind = kind, .service = service, .id = id, .remote_owner = k != NULL ? k->owner : NULL});
}

/* ── Handling store updates ── */

static void on_replicated(struct host *h, const struct store_update *update)
{
    const struct store_record *r = update->record;
    char name[32];
    (void)snprintf(name, sizeof(name), "%s/%s", r->service, r->id);
    track(h, name, r->spec != NULL || r->hold_ms > 0 ? r->revision : 0, r->remote_owner, r->spec);
    h->n_replicated++;
    if (h->is_quiet)
        return;
    if (r->spec != NULL)
        append_trace(h, "%s of %s", name, r->remote_owner != NULL ? r->remote_owner->name : "its own");
    else if (r->hold_ms > 0)
        append_trace(h, "%s held %" PRIu64 " s", name, (r->hold_ms + 500) / 1000);
    else
        append_trace(h, "%s gone: %s", name, r->reason != 0 ? change_kind_name(r->reason) : "-");
}

static void done(struct host *h, const struct store_update *update)
{
    const char *name = h->submitted[update->ticket];
    h->n_done += update->kind == UPDATE_DONE;
    h->n_unknown += update->kind == UPDATE_OUTCOME_UNKNOWN;
    for (size_t i = 0; i < h->n_tracked && update->revision != 0; i++)
        if (strcmp(h->tracked[i].name, name) == 0)
            h->tracked[i].revision = update->revision;
    if (!h->is_quiet)
        append_trace(h, "%s %s",
                     update->kind == UPDATE_DONE     ? "done"
                     : update->kind == UPDATE_FAILED ? "failed"
                                                     : "undecided",
                     name);
}

static void handle_update(struct host *h, const struct store_update *update)
{
    switch (update->kind) {
    case UPDATE_DONE:
    case UPDATE_FAILED:
    case UPDATE_OUTCOME_UNKNOWN:
        done(h, update);
        break;
    case UPDATE_REPLICATED:
        on_replicated(h, update);
        break;
    case UPDATE_ORPHANED:
    case UPDATE_STRANDED:
        if (!h->is_quiet)
            append_trace(h, "orphaned %s/%s", update->record->service, update->record->id);
        if (h->adopts_orphans)
            (void)host_put(h, update->record->service, update->record->id, "10.0.0.9");
        break;
    case UPDATE_PAUSED:
    case UPDATE_RESUMED:
        append_trace(h, "%s", update->kind == UPDATE_PAUSED ? "paused" : "resumed");
        break;
    }
}

static void on_tick(struct vtimer *t)
{
    struct host *h = CONTAINER_OF(t, struct host, tick);
    struct store_update update[4];
    uint64_t now_ms = h->boot_ms + t->time->now_us / 1000;
    cluster_begin(h->cluster, now_ms, WALL_US + t->time->now_us);
    for (size_t n; (n = store_cluster.poll(cluster_store(h->cluster), update, 4)) > 0;)
        for (size_t i = 0; i < n; i++)
            handle_update(h, &update[i]);
    uint64_t next_ms = cluster_next_ms(h->cluster);
    if (!vtimer_is_armed(t))
        vtimer_arm(t, next_ms > now_ms ? (next_ms - now_ms < 900 ? next_ms - now_ms : 900) * 1000 : 0);
}

static void on_wake(void *arg)
{
    struct host *h = arg;
    vtimer_arm(&h->tick, 0);
}

static void on_log(void *arg, int level, const char *event, const char *subject, const char *reason)
{
    struct host *h = arg;
    (void)level;
    h->n_logged++;
    if (getenv("ROLLCALL_TEST_TRACE") != NULL)
        fprintf(stderr, "%9.3f %s %s %s: %s\n", (double)h->fixture->time.now_us / 1e6, h->name, event, subject, reason);
}

/* ── Key-value state ── */

static void on_kv(void *arg, const char *key, const void *value, size_t len)
{
    struct host *h = arg;
    int rc = kv_set(&h->received_kv, key, value, len);
    must(rc == 0);
    if (len == 0)
        kv_remove(&h->received_kv, kv_find(&h->received_kv, key));
}

int host_set_kv(struct host *h, const char *key, const char *value)
{
    return store_cluster.kv_put(cluster_store(h->cluster), key, value, strlen(value));
}

static int list_value(void *arg, const char *key, const void *value, size_t len)
{
    buf_printf(arg, "%s%s=%.*s", ((struct buf *)arg)->len > 0 ? " " : "", key, (int)len, (const char *)value);
    return 0;
}

static const char *copy_text(struct buf *from)
{
    static char text[4096];
    (void)snprintf(text, sizeof(text), "%s", buf_cstr(from));
    buf_fini(from);
    return text;
}

const char *host_received_kv(const struct host *h)
{
    struct buf all;
    buf_init(&all, 0);
    (void)kv_each(&h->received_kv, list_value, &all);
    return copy_text(&all);
}

const char *host_stored_kv(const struct host *h)
{
    struct buf all;
    buf_init(&all, 0);
    (void)store_cluster.kv_load(cluster_store(h->cluster), list_value, &all, NULL);
    return copy_text(&all);
}

/* ── Simulated peers ── */

struct pending_request {
    struct vtimer timer;
    peer_done_fn *done;
    void *arg;
    int code;
};

static void on_peer_reply(struct vtimer *t)
{
    struct pending_request *q = CONTAINER_OF(t, struct pending_request, timer);
    q->done(q->arg, q->code, q->code == 0 ? 30000 : 0, "so it says");
    free(q);
}

static void send_request(struct peers *p, const struct peer_address *to, const struct proxy_request *request,
                         uint32_t timeout_ms, peer_done_fn *done_, void *arg)
{
    struct host *h = (struct host *)(void *)p;
    struct pending_request *q = malloc(sizeof(*q));
    must(q != NULL && timeout_ms > 0 && request->service != NULL);
    *q = (struct pending_request){.done = done_, .arg = arg, .code = h->peer_code};
    if (strcmp(to->node, h->name) == 0)
        q->code = ERR_UNAVAILABLE; /* An earlier process with the same name never responds. */
    else
        append_trace(h, "asks %s at %s", to->node, to->address);
    vtimer_init(&q->timer, &h->fixture->time, NULL, on_peer_reply);
    vtimer_arm(&q->timer, 500);
}

/* ── Node lifecycle ── */

void host_start(struct host *h, struct cluster_fixture *b, const char *name)
{
    static const struct peers_vtable peers = {send_request};
    struct err e = {.text = ""};
    *h = (struct host){.peers = {&peers}, .fixture = b, .name = name, .boot_ms = BOOT_MS};
    buf_init(&h->trace, 0);
    vhost_init(&h->vhost);
    vtimer_init(&h->tick, &b->time, &h->vhost, on_tick);
    h->etcd = etcd_model_connect(b->etcd, &h->vhost);
    struct rng process = {.state = 77 + (uint64_t)name[0] + b->time.now_us};
    uint64_t high = rng_u64(&process);
    uint64_t low = rng_u64(&process);
    const struct cluster_options o = {.prefix = "/t/",
                                      .node = name,
                                      .address = "10.0.0.1:5380",
                                      .session_ms = 6000,
                                      .max_staleness_ms = 2000,
                                      .stale_ms = 10000,
                                      .grace_ms = 15000,
                                      .compact_ms = 300000,
                                      .max_proxied = 10000,
                                      .imbalance = 100,
                                      .token_bits = {high, low},
                                      .seed = process.state};
    const struct cluster_deps deps = {.etcd = h->etcd,
                                      .peers = &h->peers,
                                      .wake = on_wake,
                                      .wake_arg = h,
                                      .log = on_log,
                                      .log_arg = h,
                                      .kv_changed = on_kv,
                                      .kv_arg = h};
    int rc = cluster_new(&o, &deps, &h->cluster, &e);
    must(rc == 0);
    kv_init(&h->received_kv);
    vtimer_arm(&h->tick, 0);
}

void host_kill(struct host *h)
{
    etcd_model_shutdown(h->etcd);
    cluster_free(h->cluster);
    etcd_model_disconnect(h->etcd);
    vtimer_disarm(&h->tick);
    buf_fini(&h->trace);
    kv_fini(&h->received_kv);
    for (size_t i = 0; i < h->n_tracked; i++)
        spec_unref(h->tracked[i].spec);
}

/* ── Test helpers ── */

void host_join(struct host *h, struct cluster_fixture *b, const char *name)
{
    host_start(h, b, name);
    cluster_fixture_run(b, 100);
    must(cluster_is_ready(h->cluster));
    (void)host_trace(h);
}

void host_put_many(struct host *h, const char *id, unsigned n)
{
    char numbered[16];
    for (unsigned i = 0; i < n; i++) {
        (void)snprintf(numbered, sizeof(numbered), "%s%u", id, i);
        host_put(h, "web", numbered, "10.0.0.1");
    }
}

struct cluster_status host_status(const struct host *h)
{
    struct cluster_status s;
    cluster_status(h->cluster, &s);
    return s;
}

size_t host_owned(const struct host *h, const char *node)
{
    struct cluster_node n;
    for (const void *at = NULL; cluster_node_next(h->cluster, &at, &n);)
        if (strcmp(n.name, node) == 0)
            return n.n_instances;
    return 0;
}

void host_expect(struct host *h, const char *expected, int line)
{
    const char *trace = host_trace(h);
    if (strcmp(trace, expected) == 0)
        return;
    fprintf(stderr, "line %d: %s received\n  %s\nbut expected\n  %s\n", line, h->name, trace, expected);
    exit(1); /* Later tests cannot run after a simulation is abandoned midway. */
}
