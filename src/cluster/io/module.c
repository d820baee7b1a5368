/* Makes a node of the configuration, and says what happens to it: in the log, to the supervisor, and to who asks for
 * names.
 *
 * The happy path: the first copy of the registry is there within a second of the start, the view never gets old, and
 * nothing is said.
 *
 * What can go wrong:
 * - etcd does not answer at the start: the log says every few seconds what is waited for, and the supervisor is asked
 *   for patience.
 * - It does not answer later: names are answered from the copy, which is marked as stale after a while. One line when
 *   that begins, one when it ends.
 * - Another process starts under the same name: this one has nothing to say any more, and ends. */
#include "config.h" /* _GNU_SOURCE */

#include "cluster/io/module.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/log.h"
#include "cluster/io/private.h"
#include "daemon/inputs.h"
#include "etcd/io/open.h"
#include "etcd/options.h"
#include "sys/sd_notify.h"

#define TELL_MS  5000       /* between two lines of a start that waits */
#define UNEVEN   100        /* instances: fewer are no load for anybody */
#define PATIENCE "30000000" /* microseconds that the supervisor is asked for, each time */

/* ── hooks ── */

static void on_log(void *arg, int level, const char *event, const char *what, const char *why)
{
    if (why != NULL && why[0] != '\0')
        log_event((enum log_level)level, event, "what", what, "why", why, NULL);
    else
        log_event((enum log_level)level, event, "what", what, NULL);
}

static bool knows_token(void *arg, const char *token)
{
    return cluster_knows_token(((struct node *)arg)->cluster, token);
}

static const char *token_of(void *arg, const char *name)
{
    return cluster_token_of(((struct node *)arg)->cluster, name);
}

/* ── life ── */

static void set_names(struct node *n, const struct node_parts *parts)
{
    const char *given = etcd_config(parts->inputs->config)->node;
    snprintf(n->address, sizeof(n->address), "%s", parts->address);
    if (given != NULL)
        snprintf(n->name, sizeof(n->name), "%s", given);
    else if (gethostname(n->name, sizeof(n->name) - 1) != 0)
        n->name[0] = '\0'; /* which the cluster refuses */
}

static int make_cluster(struct node *n, const struct node_parts *parts, struct err *e)
{
    const struct config *c = parts->inputs->config;
    const struct cluster_options o = {
        .prefix = etcd_config(c)->prefix,
        .node = n->name,
        .address = n->address,
        .session_ms = etcd_config(c)->session_s * 1000,
        .freshness_ms = etcd_config(c)->freshness_ms,
        .stale_ms = etcd_config(c)->stale_ms,
        .compact_ms = etcd_config(c)->compact_ms,
        .uneven = UNEVEN,
        .seed = parts->seed,
    };
    const struct cluster_parts with = {.etcd = n->etcd,
                                       .peers = n->peers,
                                       .wake = turn_wake,
                                       .wake_arg = parts->turn,
                                       .log = on_log,
                                       .kept = parts->kept,
                                       .kept_arg = parts->kept_arg};
    return cluster_new(&o, &with, &n->cluster, e);
}

int node_new(const struct node_parts *parts, struct node **out, struct err *e)
{
    struct node *n = calloc(1, sizeof(*n));
    if (n == NULL)
        return ERR_NOMEM;
    n->view = VIEW_NONE;
    n->time = turn_time(parts->turn);
    n->config = parts->inputs->config;
    n->hooks = (struct command_cluster){.arg = n, .knows_token = knows_token, .token_of = token_of};
    set_names(n, parts);
    const struct peers_options peers = {
        .loop = parts->loop, .time = n->time, .node = n->name, .knows_token = knows_token, .arg = n};
    int rc = etcd_open(parts->loop, parts->inputs, parts->seed ^ 1, &n->etcd, e);
    if (rc == 0)
        rc = peers_new(&peers, &n->peers);
    if (rc == 0)
        rc = make_cluster(n, parts, e);
    if (rc != 0) {
        node_free(n);
        return rc;
    }
    log_event(LOG_LEVEL_INFO, "joining", "node", n->name, "address", n->address, "prefix",
              etcd_config(n->config)->prefix, NULL);
    *out = n;
    return 0;
}

void node_free(struct node *n)
{
    if (n != NULL) {
        cluster_free(n->cluster); /* which ends its watch */
        peers_free(n->peers);
        etcd_client_free(n->etcd);
        free(n);
    }
}

struct cluster *node_cluster(struct node *n)
{
    return n->cluster;
}

const struct command_cluster *node_hooks(const struct node *n)
{
    return &n->hooks;
}

/* ── turns ── */

/* What the start waits for, now and then. */
static void tell_waiting(struct node *n)
{
    struct cluster_status now;
    if (n->time->mono_ms < n->tell_ms)
        return;
    if (n->tell_ms != 0) { /* not at once: most starts take no time */
        cluster_status(n->cluster, &now);
        log_event(LOG_LEVEL_WARN, "waiting", "for", "the registry in etcd", "why",
                  now.failing[0] != '\0' ? now.failing : "it is being read", NULL);
        supervisor_tell("STATUS=waiting for etcd\nEXTEND_TIMEOUT_USEC=" PATIENCE);
    }
    n->tell_ms = n->time->mono_ms + TELL_MS;
}

/* A line when the answers become stale, and one when that is over. */
static void tell_age(struct node *n)
{
    struct cluster_status now;
    cluster_status(n->cluster, &now);
    if (n->is_stale) {
        n->stale_since_ms = n->time->mono_ms - now.age_ms;
        log_event(LOG_LEVEL_WARN, "stale", "age_ms", now.age_ms != UINT64_MAX ? LOG_NUM(now.age_ms) : "unknown", "why",
                  now.failing[0] != '\0' ? now.failing : "etcd does not answer", "now",
                  "names are answered as they were; nothing is registered and no lease ends here", NULL);
    } else {
        log_event(LOG_LEVEL_INFO, "fresh", "stale_ms", LOG_NUM(n->time->mono_ms - n->stale_since_ms), NULL);
    }
}

/* The registry is read; is it also known that nothing is newer? Without etcd's majority nobody can say, and then it has
 * to do. */
static bool may_be_ready(struct node *n, bool is_stale)
{
    if (n->copied_ms == 0)
        n->copied_ms = n->time->mono_ms;
    return !is_stale || n->time->mono_ms - n->copied_ms >= etcd_config(n->config)->freshness_ms;
}

static void set_view(struct node *n, struct answers *answers, enum answers_view view)
{
    if (view != n->view) {
        n->view = view;
        answers_set_view(answers, view);
    }
}

/* True if it is news that the node is ready. */
static bool follow_view(struct node *n, struct answers *answers)
{
    bool is_stale = cluster_is_stale(n->cluster), was_ready = n->is_ready;
    if (!cluster_is_ready(n->cluster)) {
        tell_waiting(n);
        return false;
    }
    set_view(n, answers, is_stale ? VIEW_STALE : VIEW_CURRENT);
    n->is_ready = was_ready || may_be_ready(n, is_stale);
    if (n->is_ready && is_stale != n->is_stale) {
        n->is_stale = is_stale;
        n->speaker = (struct speaker){.is_asking = n->speaker.is_asking};
        tell_age(n);
    }
    return n->is_ready && !was_ready;
}

enum node_news node_begin(struct node *n, struct answers *answers)
{
    cluster_begin(n->cluster, n->time->mono_ms, n->time->wall_us);
    if (cluster_is_superseded(n->cluster)) {
        log_event(
            LOG_LEVEL_ERROR, "superseded", "node", n->name, "why",
            "another process started under this name and has taken its place; two nodes need two names ([etcd] node)",
            NULL);
        return NODE_IS_SUPERSEDED;
    }
    return follow_view(n, answers) ? NODE_IS_READY : NODE_GOES_ON;
}

const char *node_name(const struct node *n)
{
    return n->name;
}

bool node_is_ready(const struct node *n)
{
    return n->is_ready;
}

void node_flush(struct node *n)
{
    peers_flush(n->peers);
}

uint64_t node_next_ms(const struct node *n)
{
    return cluster_next_ms(n->cluster);
}
