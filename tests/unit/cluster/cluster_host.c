/* Simulates the node's event loop. Each iteration calls cluster_begin() and drains the store's updates. The next
 * iteration runs when the store requests a wakeup or reaches its next deadline. */
#include "tests/unit/cluster/cluster_host.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "registry/description.h"
#include "registry/registry.h"
#include "tests/lib/c/heap.h"

#define BOOT_MS 1000
#define WALL_US UINT64_C(1700000000000000)

void bench_init(struct bench *b, uint64_t seed)
{
    *b = (struct bench){0};
    vtime_init(&b->time);
    b->etcd = etcd_model_new(&b->time, 3, seed);
}

void bench_fini(struct bench *b)
{
    bench_run(b, 60000); /* Let in-flight requests complete. */
    etcd_model_free(b->etcd);
    vtime_fini(&b->time);
}

void bench_run(struct bench *b, uint64_t ms)
{
    uint64_t end_us = b->time.now_us + ms * 1000;
    while (vtime_step(&b->time, end_us))
        ;
}

const char *host_story(struct host *h)
{
    static char text[16384];
    (void)snprintf(text, sizeof(text), "%s", buf_cstr(&h->story));
    buf_reset(&h->story);
    return text;
}

static void PRINTF_LIKE(2, 3) tell(struct host *h, const char *fmt, ...)
{
    char text[256];
    va_list args;
    va_start(args, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    buf_printf(&h->story, "%s%s", h->story.len > 0 ? ", " : "", text);
}

/* ── Instance tracking ── */

struct known *host_find(struct host *h, const char *service, const char *id)
{
    char name[32];
    (void)snprintf(name, sizeof(name), "%s/%s", service, id);
    for (size_t i = 0; i < h->n_known; i++)
        if (strcmp(h->known[i].name, name) == 0)
            return &h->known[i];
    return NULL;
}

static void know(struct host *h, const char *name, uint64_t revision, struct owner *owner, struct description *desc)
{
    struct known *k = NULL;
    for (size_t i = 0; i < h->n_known && k == NULL; i++)
        k = strcmp(h->known[i].name, name) == 0 ? &h->known[i] : NULL;
    if (k == NULL) {
        must(h->n_known < HOST_KNOWN);
        k = &h->known[h->n_known++];
        *k = (struct known){0};
        (void)snprintf(k->name, sizeof(k->name), "%s", name);
    }
    struct description *old = k->desc;
    k->revision = revision;
    k->owner = owner;
    k->desc = desc != NULL ? description_ref(desc) : NULL;
    description_unref(old);
    if (desc == NULL && revision == 0)
        *k = h->known[--h->n_known]; /* The instance was deleted; stop tracking it. */
}

/* ── Submitting operations ── */

static struct description *describe(const char *id, const char *address)
{
    static const struct description_limits limits = {8, 8, 8, 8, 1000};
    struct description *d;
    int rc = description_new(&(struct description_input){.id = id, .address = address, .port = "80", .lease_ms = 30000},
                             &limits, &d, NULL);
    must(rc == 0);
    return d;
}

static uint64_t submit(struct host *h, struct store_op *op)
{
    const struct known *k = host_find(h, op->service, op->id);
    op->ticket = ++h->tickets;
    op->base = k != NULL ? k->revision : 0;
    must(op->ticket < sizeof(h->asked) / sizeof(h->asked[0]));
    (void)snprintf(h->asked[op->ticket], sizeof(h->asked[0]), "%s/%s", op->service, op->id);
    heap_resume();
    int rc = store_cluster.submit(cluster_store(h->cluster), op);
    heap_suspend();
    must(rc == 0 || rc == ERR_NOMEM);
    vtimer_arm(&h->turn, 0);
    return rc == 0 ? op->ticket : 0;
}

uint64_t host_put(struct host *h, const char *service, const char *id, const char *address)
{
    struct description *d = describe(id, address);
    uint64_t ticket = submit(
        h, &(struct store_op){.kind = STORE_PUT, .service = service, .id = id, .desc = d, .state = STATE_PASSING});
    know(h, h->asked[ticket], host_find(h, service, id) != NULL ? host_find(h, service, id)->revision : 0, NULL, d);
    description_unref(d);
    return ticket;
}

uint64_t host_delete(struct host *h, const char *service, const char *id, uint64_t hold_ms)
{
    return submit(
        h, &(struct store_op){
               .kind = STORE_DELETE, .service = service, .id = id, .hold_ms = hold_ms, .reason = CHANGE_EXPIRED});
}

uint64_t host_ask(struct host *h, enum store_op_kind kind, const char *service, const char *id)
{
    const struct known *k = host_find(h, service, id);
    return submit(h,
                  &(struct store_op){.kind = kind, .service = service, .id = id, .owner = k != NULL ? k->owner : NULL});
}

/* ── Handling store updates ── */

static void copied(struct host *h, const struct store_news *news)
{
    const struct store_record *r = news->record;
    char name[32];
    (void)snprintf(name, sizeof(name), "%s/%s", r->service, r->id);
    know(h, name, r->desc != NULL || r->hold_ms > 0 ? r->revision : 0, r->owner, r->desc);
    h->n_copied++;
    if (h->is_quiet)
        return;
    if (r->desc != NULL)
        tell(h, "%s of %s", name, r->owner != NULL ? r->owner->name : "its own");
    else if (r->hold_ms > 0)
        tell(h, "%s held %" PRIu64 " s", name, (r->hold_ms + 500) / 1000);
    else
        tell(h, "%s gone: %s", name, r->reason != 0 ? change_kind_name(r->reason) : "-");
}

static void done(struct host *h, const struct store_news *news)
{
    const char *name = h->asked[news->ticket];
    h->n_done += news->kind == NEWS_DONE;
    h->n_undecided += news->kind == NEWS_UNDECIDED;
    for (size_t i = 0; i < h->n_known && news->revision != 0; i++)
        if (strcmp(h->known[i].name, name) == 0)
            h->known[i].revision = news->revision;
    if (!h->is_quiet)
        tell(h, "%s %s", news->kind == NEWS_DONE ? "done" : news->kind == NEWS_FAILED ? "failed" : "undecided", name);
}

static void hear(struct host *h, const struct store_news *news)
{
    switch (news->kind) {
    case NEWS_DONE:
    case NEWS_FAILED:
    case NEWS_UNDECIDED:
        done(h, news);
        break;
    case NEWS_COPIED:
        copied(h, news);
        break;
    case NEWS_ORPHANED:
        if (!h->is_quiet)
            tell(h, "orphaned %s/%s", news->record->service, news->record->id);
        if (h->takes_orphans)
            (void)host_put(h, news->record->service, news->record->id, "10.0.0.9");
        break;
    case NEWS_PAUSED:
    case NEWS_RESUMED:
        tell(h, "%s", news->kind == NEWS_PAUSED ? "paused" : "resumed");
        break;
    }
}

static void on_turn(struct vtimer *t)
{
    struct host *h = CONTAINER_OF(t, struct host, turn);
    struct store_news news[4];
    uint64_t now_ms = h->boot_ms + t->time->now_us / 1000;
    heap_resume();
    cluster_begin(h->cluster, now_ms, WALL_US + t->time->now_us);
    for (size_t n; (n = store_cluster.poll(cluster_store(h->cluster), news, 4)) > 0;) {
        heap_suspend();
        for (size_t i = 0; i < n; i++)
            hear(h, &news[i]);
        heap_resume();
    }
    heap_suspend();
    uint64_t next_ms = cluster_next_ms(h->cluster);
    if (!vtimer_is_armed(t))
        vtimer_arm(t, next_ms > now_ms ? (next_ms - now_ms < 900 ? next_ms - now_ms : 900) * 1000 : 0);
}

static void on_news(void *arg)
{
    struct host *h = arg;
    vtimer_arm(&h->turn, 0);
}

static void on_log(void *arg, int level, const char *event, const char *what, const char *why)
{
    struct host *h = arg;
    (void)level;
    h->n_logged++;
    if (getenv("STORY") != NULL)
        fprintf(stderr, "%9.3f %s %s %s: %s\n", (double)h->bench->time.now_us / 1e6, h->name, event, what, why);
}

/* ── Key-value state ── */

static int on_kept(void *arg, const char *key, const void *value, size_t len)
{
    struct host *h = arg;
    int rc = kept_set(&h->told, key, value, len);
    if (rc == 0 && len == 0)
        kept_drop(&h->told, kept_find(&h->told, key));
    return rc;
}

int host_keep(struct host *h, const char *key, const char *value)
{
    heap_resume();
    int rc = store_cluster.keep(cluster_store(h->cluster), key, value, strlen(value));
    heap_suspend();
    return rc;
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

const char *host_told(const struct host *h)
{
    struct buf all;
    buf_init(&all, 0);
    (void)kept_each(&h->told, list_value, &all);
    return copy_text(&all);
}

const char *host_kept(const struct host *h)
{
    struct buf all;
    buf_init(&all, 0);
    (void)store_cluster.kept(cluster_store(h->cluster), list_value, &all, NULL);
    return copy_text(&all);
}

/* ── Simulated peers ── */

struct question {
    struct vtimer timer;
    peer_done *done;
    void *arg;
    int code;
};

static void on_answer(struct vtimer *t)
{
    struct question *q = CONTAINER_OF(t, struct question, timer);
    q->done(q->arg, q->code, q->code == 0 ? 30000 : 0, "so it says");
    free(q);
}

static void ask(struct peers *p, const struct peer_address *to, const struct peer_question *question,
                uint32_t timeout_ms, peer_done *done_, void *arg)
{
    struct host *h = (struct host *)(void *)p;
    struct question *q = malloc(sizeof(*q));
    must(q != NULL && timeout_ms > 0 && question->service != NULL);
    tell(h, "asks %s at %s", to->node, to->address);
    *q = (struct question){.done = done_, .arg = arg, .code = h->peer_code};
    vtimer_init(&q->timer, &h->bench->time, NULL, on_answer);
    vtimer_arm(&q->timer, 500);
}

/* ── Node lifecycle ── */

void host_start(struct host *h, struct bench *b, const char *name)
{
    static const struct peers_vtable peers = {ask};
    struct err e = {.text = ""};
    *h = (struct host){.peers = {&peers}, .bench = b, .name = name, .boot_ms = BOOT_MS};
    buf_init(&h->story, 0);
    vhost_init(&h->vhost);
    vtimer_init(&h->turn, &b->time, &h->vhost, on_turn);
    heap_suspend();
    h->etcd = etcd_model_connect(b->etcd, &h->vhost);
    etcd_border_init(&h->border, h->etcd);
    const struct cluster_options o = {.prefix = "/t/",
                                      .node = name,
                                      .address = "10.0.0.1:5380",
                                      .session_ms = 6000,
                                      .freshness_ms = 2000,
                                      .stale_ms = 10000,
                                      .compact_ms = 300000,
                                      .uneven = 100,
                                      .seed = 77 + (uint64_t)name[0] + b->time.now_us};
    const struct cluster_parts parts = {.etcd = &h->border.etcd,
                                        .peers = &h->peers,
                                        .wake = on_news,
                                        .wake_arg = h,
                                        .log = on_log,
                                        .log_arg = h,
                                        .kept = on_kept,
                                        .kept_arg = h};
    int rc = cluster_new(&o, &parts, &h->cluster, &e);
    must(rc == 0 && kept_init(&h->told) == 0);
    vtimer_arm(&h->turn, 0);
}

void host_end(struct host *h)
{
    etcd_model_end(h->etcd);
    cluster_free(h->cluster);
    etcd_model_disconnect(h->etcd);
    vtimer_disarm(&h->turn);
    buf_fini(&h->story);
    kept_fini(&h->told);
    for (size_t i = 0; i < h->n_known; i++)
        description_unref(h->known[i].desc);
}

/* ── Test helpers ── */

void host_join(struct host *h, struct bench *b, const char *name)
{
    host_start(h, b, name);
    bench_run(b, 100);
    must(cluster_is_ready(h->cluster));
    (void)host_story(h);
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
    for (size_t i = 0; cluster_node_at(h->cluster, i, &n); i++)
        if (strcmp(n.name, node) == 0)
            return n.n_instances;
    return 0;
}

void host_expect(struct host *h, const char *expected, int line)
{
    const char *story = host_story(h);
    if (strcmp(story, expected) == 0)
        return;
    fprintf(stderr, "line %d: %s was told\n  %s\nand should have been\n  %s\n", line, h->name, story, expected);
    exit(1); /* Later tests cannot run after a simulation is abandoned midway. */
}
