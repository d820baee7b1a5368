#include "config.h" /* HAVE_FSTRM */

#include "nameserver/querylog/io/module.h"

#include <stdlib.h>

#include "base/io/clock.h"
#include "base/xalloc.h"
#include "nameserver/querylog/io/dnstap.h"
#include "platform/sys/random.h"

#define DRAIN_MS   5
#define DRAIN_WORK 16384 /* Maximum of entries times readers in one drain, so that renewals are not delayed. */

struct querylog_state {
    struct querylog_module_deps deps;
    struct query_ring **rings; /* one per worker, then NULL */
    struct querylog log;
    struct dnstap *dnstap; /* NULL if not configured */
    uint64_t dnstap_dropped, next_ms;
};

#define AT(member) METRIC_MEMBER(struct querylog_state, member)
static const struct metric rows[] = {
    {"querylog_readers", "rollcall_querylog_readers", "Clients that read the query log.", AT(log.n_readers)},
    {"querylog_entries", "rollcall_querylog_entries_total", "Responses logged.", AT(log.entries)},
    {NULL, "rollcall_querylog_dropped_total", "Query log entries dropped.", METRIC_FAMILY},
    {"querylog_dropped_worker", "stage=worker", "Entries dropped because the server was too busy to log them.",
     AT(log.worker_dropped)},
    {"querylog_dropped_reader", "stage=reader", "Entries dropped because a client read too slowly.",
     AT(log.reader_dropped)},
    {"querylog_dropped_dnstap", "stage=dnstap", "Entries dropped because the dnstap target was slow or failing.",
     AT(dnstap_dropped)},
};
const struct metric_table querylog_metrics = METRIC_TABLE(INFO_DNS, rows);

/* Called for each entry that is drained from a worker's ring. */
static void on_entry(void *self, const struct query_entry *entry)
{
    struct querylog_state *s = self;
    querylog_add(&s->log, entry);
    if (HAVE_FSTRM && s->dnstap != NULL)
        dnstap_add(s->dnstap, entry);
}

/* Passes entries from the workers' rings to the readers and to dnstap, and updates the totals of dropped ones. */
static void drain(struct querylog_state *s, size_t max_per_worker)
{
    s->log.worker_dropped = 0;
    for (struct query_ring **ring = s->rings; *ring != NULL; ring++) {
        query_ring_drain(*ring, max_per_worker, on_entry, s);
        s->log.worker_dropped += (*ring)->dropped;
    }
    if (HAVE_FSTRM && s->dnstap != NULL)
        s->dnstap_dropped = dnstap_dropped(s->dnstap);
}

/* Turns logging in the workers on or off, as the readers and dnstap require. It runs before replies are sent, so every
 * query that follows a reader's first reply is logged. A switch also drains the rings and starts or stops the periodic
 * drain. */
static void update_workers(struct querylog_state *s)
{
    bool is_on = s->log.n_readers > 0 || s->dnstap != NULL;
    bool was_on = s->next_ms != UINT64_MAX;
    if (is_on == was_on)
        return;
    for (struct query_ring **ring = s->rings; *ring != NULL; ring++)
        (*ring)->is_on = is_on;
    s->next_ms = is_on ? 0 : UINT64_MAX;
    drain(s, SIZE_MAX);
}

static void collect_callers(struct querylog_state *s)
{
    /* The queries that the old process of an upgrade answers are lost with it. */
    if (s->deps.lifecycle->upgrade == UPGRADE_TAKING_OVER)
        callers_note_gap(s->log.callers, clock_wall_us());
    querylog_collect_callers(&s->log, DRAIN_WORK / s->deps.n_workers);
}

/* At the start of an event loop iteration, drains the rings and expires idle readers if that is due. After the core has
 * run, turns the workers' logging on or off. */
static void on_event(void *self, enum module_event event)
{
    struct querylog_state *s = self;
    uint64_t now_ms = s->deps.time->mono_ms;
    if (event == MODULE_BEGIN)
        collect_callers(s);
    if (event == MODULE_BEGIN && now_ms >= s->next_ms) {
        /* Each entry costs one unit of work, plus one for each reader. */
        drain(s, DRAIN_WORK / (s->log.n_readers + 1) / s->deps.n_workers);
        querylog_expire(&s->log, now_ms);
        s->next_ms = now_ms + DRAIN_MS;
    } else if (event == MODULE_AFTER_CORE) {
        update_workers(s);
    }
}

/* Returns the monotonic time of the next drain, or UINT64_MAX while logging is off. */
static uint64_t next_ms(const void *self)
{
    return ((const struct querylog_state *)self)->next_ms;
}

/* Only validates [dns] dnstap; this module has no files to load. Returns 0 or ERR_BADARG. */
static int load(struct config *c, void **files, struct err *e)
{
    if (c->dns.dnstap == NULL)
        return 0;
    if (HAVE_FSTRM)
        return dnstap_check(c->dns.dnstap, e);
    return err_set(e, ERR_BADARG, "[dns] dnstap is set, but this server was built without libfstrm");
}

/* Copies the local domains, in lower case, for the readers' filters. Also called at startup. */
static void reloaded(void *self, const struct module_settings *settings)
{
    struct querylog_state *s = self;
    const struct config *c = settings->config;
    s->log.n_domains = c->dns.n_domains;
    for (size_t i = 0; i < s->log.n_domains; i++)
        s->log.domains[i] = c->dns.domains[i];
    if (c->own_subdomain.len > 0)
        s->log.domains[s->log.n_domains++] = c->own_subdomain;
    for (size_t i = 0; i < s->log.n_domains; i++)
        dns_name_fold_exact(&s->log.domains[i]);
}

static void start_callers(struct querylog_state *s)
{
    const struct caller_feed_hooks hooks = {.wall_us = clock_wall_us, .wake = main_loop_wake, .arg = s->deps.main_loop};
    s->log.registry = s->deps.registry;
    s->log.callers = callers_new(random_u64());
    callers_note_gap(s->log.callers, clock_wall_us());
    s->log.n_feeds = s->deps.n_workers;
    s->log.feeds = xcalloc(s->log.n_feeds, sizeof(struct caller_feed *));
    for (size_t i = 0; i < s->log.n_feeds; i++)
        s->log.feeds[i] = caller_feed_new(&hooks);
}

int querylog_module_start(struct querylog_state *s, const struct querylog_module_deps *deps,
                          const struct module_settings *settings, struct err *e)
{
    const struct config *c = settings->config;
    *s = (struct querylog_state){.deps = *deps, .log = {.seed = random_u64()}, .next_ms = UINT64_MAX};
    list_init(&s->log.readers);
    reloaded(s, settings);
    start_callers(s);
    s->rings = xcalloc(deps->n_workers + 1, sizeof(struct query_ring *)); /* The array ends with NULL. */
    for (unsigned i = 0; i < deps->n_workers; i++)
        s->rings[i] = query_ring_new();
    int rc = 0;
    if (HAVE_FSTRM && c->dns.dnstap != NULL)
        rc = dnstap_start(c->dns.dnstap, deps->node_name, &s->dnstap, e);
    update_workers(s);
    return rc;
}

struct querylog *querylog_module_log(struct querylog_state *s)
{
    return &s->log;
}

struct query_ring *const *querylog_module_rings(const struct querylog_state *s)
{
    return s->rings;
}

struct caller_feed *const *querylog_module_feeds(const struct querylog_state *s)
{
    return s->log.feeds;
}

static void collect(const void *self, struct metric_sink *sink)
{
    metrics_emit(sink, &querylog_metrics, self);
}

/* Frees all readers and rings. With dnstap, first passes the remaining entries to it and stops its thread. */
static void stop(void *self)
{
    struct querylog_state *s = self;
    querylog_expire(&s->log, UINT64_MAX);
    if (HAVE_FSTRM && s->dnstap != NULL) {
        drain(s, SIZE_MAX);
        dnstap_stop(s->dnstap);
    }
    for (struct query_ring **ring = s->rings; ring != NULL && *ring != NULL; ring++)
        free(*ring);
    free(s->rings);
    for (size_t i = 0; i < s->log.n_feeds; i++)
        caller_feed_free(s->log.feeds[i]);
    free(s->log.feeds);
    callers_free(s->log.callers);
}

const struct module querylog_module = {
    .size = sizeof(struct querylog_state),
    .load = load,
    .reloaded = reloaded,
    .on_event = on_event,
    .next_ms = next_ms,
    .collect = collect,
    .stop = stop,
};
