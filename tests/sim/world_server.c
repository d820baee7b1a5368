/* The world's servers. They are the nodes of node.h, plus what the daemon's I/O modules add: the protocol commands, the
 * alert tracker, DNS queries, and a disk that survives a restart. The disk is the store of a standalone server, and the
 * local snapshot of a cluster node. */
#include "tests/sim/world_private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "base/text/cstr.h"
#include "control/alerts/alerts.h"
#include "dns/wire.h"
#include "model/registry/backlog.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/sim/node.h"

#define ALERT_HISTORY 200
#define MAX_ANSWERS   8    /* The default of that option. It takes several queries to see a larger name. */
#define SETTLE_MS     6000 /* After this time, a restored alert is compared with the whole registry. */
#define LINE_MAX_LEN  65536
#define RR_FIXED_LEN  10 /* The type, class, TTL and length of a resource record. */

struct saved_instance {
    char service[SERVICE_NAME_MAX + 1];
    struct store_record record;
};

struct disk {
    struct saved_instance instances[BACKENDS_MAX];
    unsigned n_instances;
    struct buf nodes;
    uint64_t revision;
    uint32_t written_ms;
    bool exists;
};

struct server {
    unsigned n_faults;
    struct disk disk;
    enum answer_db_view view;
    struct alert_tracker *tracker;
    bool has_joined;
    uint32_t joined_ms;
    uint64_t nodes_version;
};

struct world_servers {
    struct vtime time;
    struct rng rng;
    struct nodes nodes;
    struct server server[SERVERS_MAX];
    struct access_tokens *tokens;
    struct alert_record *history[ALERT_HISTORY]; /* The saved alert events, which a cluster shares. */
    unsigned n_history;
    unsigned n_etcd_outages, n_etcd_overflows;
    uint64_t n_requests;
    struct resp_request request;
};

struct vtime *world_time(const struct world *w)
{
    return &w->servers->time;
}

struct rng *world_rng(const struct world *w)
{
    return &w->servers->rng;
}

uint64_t world_request_ids(struct world *w, unsigned n)
{
    uint64_t first = w->servers->n_requests + 1;
    w->servers->n_requests += n;
    return first;
}

/* ── what survives a restart ── */

static void clear_disk(struct disk *d)
{
    for (unsigned k = 0; k < d->n_instances; k++)
        spec_unref(d->instances[k].record.spec);
    buf_fini(&d->nodes);
    *d = (struct disk){.exists = false};
}

static int save_instance(const struct store_op *op, void *arg)
{
    struct disk *d = arg;
    must(op->kind == STORE_PUT && d->n_instances < BACKENDS_MAX);
    struct saved_instance *saved = &d->instances[d->n_instances++];
    CSTR_COPY(saved->service, op->service);
    saved->record = (struct store_record){.service = saved->service,
                                          .id = op->spec->id,
                                          .spec = spec_ref(op->spec),
                                          .state = op->state,
                                          .finding = op->finding,
                                          .evidence = op->evidence,
                                          .drains = op->drains};
    return 0;
}

static void write_disk(const struct world *w, const struct node *n, struct disk *d)
{
    clear_disk(d);
    must(registry_save(n->registry, n->time.now_ms, save_instance, d) == 0);
    if (n->cluster != NULL)
        cluster_save_nodes(n->cluster, &d->nodes);
    d->revision = registry_revision(n->registry);
    d->written_ms = w->now_ms;
    d->exists = true;
}

static void read_disk(const struct world *w, struct node *n, struct disk *d)
{
    for (unsigned k = 0; k < d->n_instances; k++) {
        struct store_record *record = &d->instances[k].record;
        record->downtime_ms = w->now_ms - d->written_ms;
        if (n->cluster != NULL)
            must(cluster_preload(n->cluster, record, d->revision) == 0);
        else
            must(core_restore(n->core, record, &n->time) == 0);
    }
    if (n->cluster != NULL)
        cluster_preload_nodes(n->cluster, buf_cstr(&d->nodes));
}

static void clear_history(struct world_servers *all)
{
    while (all->n_history > 0)
        alert_record_unref(all->history[--all->n_history]);
}

static void save_history(struct world_servers *all, const struct alert_tracker *tracker)
{
    clear_history(all);
    const struct alert_event *event = alert_history_next(tracker, 0);
    for (; event != NULL; event = alert_history_next(tracker, event->number))
        all->history[all->n_history++] = alert_record_new(event, event->spec);
}

/* Begins to track alerts, from the history that a running peer or the last server has saved. */
static void join(struct world *w, struct node *n)
{
    struct world_servers *all = w->servers;
    struct server *s = &all->server[n->index];
    for (unsigned k = 0; k < w->n_servers; k++)
        if (all->server[k].has_joined)
            save_history(all, all->server[k].tracker);
    for (unsigned k = 0; k < all->n_history; k++)
        alert_history_merge(s->tracker, &all->history[k]->event, 0, 0);
    alert_tracker_recall(s->tracker, n->time.wall_us);
    s->has_joined = true;
    s->joined_ms = w->now_ms;
    w->server_event_ms = w->now_ms;
}

/* ── node callbacks ── */

static struct server *server_of(const struct world *w, const struct node *n)
{
    return &w->servers->server[n->index];
}

static void set_view(struct server *s, struct node *n, enum answer_db_view view)
{
    if (view != s->view)
        answer_db_set_view(n->answer_db, view);
    s->view = view;
}

static bool may_write(void *arg, const struct registrant *registrant, const char *service)
{
    return access_may_still_write(arg, registrant, service);
}

static void on_started(void *arg, struct node *n)
{
    struct world *w = arg;
    struct server *s = server_of(w, n);
    registry_set_rights(n->registry, may_write, w->servers->tokens);
    s->tracker = alert_tracker_new(ALERT_HISTORY, 1, n->registry);
    s->view = VIEW_CURRENT;
    s->nodes_version = UINT64_MAX;
    set_view(s, n, VIEW_NONE);
    if (n->cluster == NULL)
        read_disk(w, n, &s->disk);
}

static void follow_cluster(struct world *w, struct node *n)
{
    struct server *s = server_of(w, n);
    const struct node_list *nodes = cluster_nodes(n->cluster);
    if (nodes->version != s->nodes_version)
        publish_nodes(n->publisher, nodes);
    s->nodes_version = nodes->version;
    if (s->view == VIEW_NONE && s->disk.exists && cluster_may_preload(n->cluster)) {
        read_disk(w, n, &s->disk);
        set_view(s, n, VIEW_SAVED);
    }
}

static void on_ticked(void *arg, struct node *n)
{
    struct world *w = arg;
    struct server *s = server_of(w, n);
    if (n->cluster != NULL)
        follow_cluster(w, n);
    if (n->cluster != NULL && !cluster_is_ready(n->cluster))
        return;
    set_view(s, n, VIEW_CURRENT);
    if (w->flooded_ms != 0)
        registry_note_busy_loop(n->registry, n->time.now_ms - (w->now_ms - w->flooded_ms), n->time.now_ms);
    if (!s->has_joined)
        join(w, n);
    alert_tracker_tick(s->tracker, n->time.wall_us);
    alert_tracker_verify(s->tracker, w->now_ms >= s->joined_ms + SETTLE_MS, n->time.wall_us);
}

static void on_exiting(void *arg, struct node *n)
{
    struct world *w = arg;
    struct server *s = server_of(w, n);
    if (s->has_joined) {
        write_disk(w, n, &s->disk);
        save_history(w->servers, s->tracker);
    }
    alert_tracker_free(s->tracker);
    s->tracker = NULL;
    s->has_joined = false;
}

static void on_change(void *arg, struct node *n, const struct registry_change *change)
{
    const struct server *s = server_of(arg, n);
    if (s->tracker != NULL)
        alert_tracker_change(s->tracker, change, n->time.wall_us);
}

static void on_reply(void *arg, struct node *n, const struct effect *reply)
{
    world_client_reply(arg, reply);
}

static uint32_t on_probe(void *arg, const struct probe_job *job, struct probe_result *out)
{
    return backend_probe(arg, world_target(arg, job), job, out);
}

/* ── requests, queries and alerts ── */

unsigned world_server_process(const struct world *w, unsigned server)
{
    const struct node *n = w->servers->nodes.node[server];
    return n->is_up && server_of(w, n)->has_joined ? n->process_id : 0;
}

enum event_type world_server_submit(struct world *w, const struct world_request *request, struct buf *bytes,
                                    struct buf *reply)
{
    struct world_servers *all = w->servers;
    struct node *n = all->nodes.node[request->server];
    n->host.on_wake(&n->host);
    struct command_cluster cluster = {.nodes = NULL};
    struct command_server server = {.registry = n->registry,
                                    .publisher = n->publisher,
                                    .suspicions = core_suspicions(n->core),
                                    .options = &all->nodes.registry,
                                    .time = &n->time,
                                    .tokens = all->tokens};
    if (n->cluster != NULL) {
        cluster.nodes = cluster_nodes(n->cluster);
        server.cluster = &cluster;
    }
    struct command_client client;
    command_client_init(&client, request->id);
    CSTR_COPY(client.access.address, request->client_address);
    access_login(&client.access, all->tokens, request->secret);

    struct resp_request *parsed = &all->request;
    must(resp_parse(&(struct resp_progress){0}, (char *)bytes->data, bytes->len, LINE_MAX_LEN, parsed, NULL) == 0);
    must(resp_terminate(parsed, true, NULL) == 0);
    struct command_call call = {
        .server = &server, .client = &client, .argv = parsed->args, .argc = parsed->n, .reply.out = reply};
    if (command_run(command_find(&parsed->args[0]), &call) == COMMAND_EVENT) {
        call.event.request = request->id;
        node_submit(n, &call.event);
        command_event_release(&call.event);
    } else if (reply->data[0] == '-') {
        fprintf(stderr, "the server has rejected %s: %s", parsed->args[0].text, buf_cstr(reply));
        abort();
    }
    command_client_fini(&client);
    buf_consume(bytes, parsed->consumed);
    return call.event.type;
}

static unsigned resolve_once(const struct world *w, unsigned server, const struct name *name)
{
    const struct node *n = w->servers->nodes.node[server];
    if (!n->is_up)
        return NO_ANSWER;
    char domain_name[sizeof(name->text) + sizeof(".service.local")];
    uint8_t packet[DNS_UDP_MAX];
    snprintf(domain_name, sizeof(domain_name), "%s.service.local", name->text);
    size_t query_len = test_query_encode(packet, &(struct test_query){.name = domain_name, .type = DNS_A});
    struct answer_item item = {.packet = packet, .len = query_len, .cap = sizeof(packet)};
    answer_batch(answer_db_reader(n->answer_db, 0), &(struct answer_request){.now_ms = node_boot_ms(n)}, &item, 1);
    const struct test_header header = test_header_parse(packet);
    if ((header.flags & DNS_RCODE_MASK) == DNS_SERVFAIL)
        return NO_ANSWER;
    unsigned hosts = 0;
    const uint8_t *record = packet + query_len;
    for (unsigned k = 0; k < header.an; k++) {
        const uint8_t *type = record + sizeof(uint16_t); /* The owner is a pointer to the question. */
        const uint8_t *address = type + RR_FIXED_LEN;
        must(wire_get16(type) == DNS_A);
        hosts |= HOST(address[3]);
        record = address + sizeof(uint32_t);
    }
    return hosts;
}

unsigned world_server_resolve(const struct world *w, unsigned server, const struct name *name)
{
    unsigned hosts = resolve_once(w, server, name);
    bool may_have_more = __builtin_popcount(hosts) == MAX_ANSWERS;
    for (unsigned k = 0; may_have_more && k < HOSTS_MAX && hosts != HOSTS(1, HOSTS_MAX); k++)
        hosts |= resolve_once(w, server, name);
    return hosts;
}

static bool has_critical_alert(const struct alert_tracker *tracker, const char *service, const char *subject)
{
    const struct alert_event *event = alert_latest(tracker, service, subject);
    return event != NULL && alert_kind_is_failure(event->kind) && event->severity == SEVERITY_CRITICAL;
}

const struct alert_tracker *world_history(const struct world *w, unsigned server)
{
    return w->servers->server[server].tracker;
}

int64_t world_ms_of(const struct world *w, uint64_t wall_us)
{
    uint64_t now_us = NODE_WALL_US + w->servers->time.now_us;
    return (int64_t)w->now_ms - (int64_t)(now_us - wall_us) / 1000;
}

bool world_server_pages(const struct world *w, unsigned server, const struct name *name)
{
    const struct alert_tracker *tracker = w->servers->server[server].tracker;
    if (has_critical_alert(tracker, name->service, NULL))
        return true;
    return cstr_equal(name->tag, ROLE_TAG) && has_critical_alert(tracker, name->service, SHORTAGE_OF_TAG ROLE_TAG);
}

/* ── faults ── */

static void count_server_fault(struct world *w, struct node *n, enum fault_kind kind, int change)
{
    struct server *s = server_of(w, n);
    bool was_wanted = s->n_faults == 0;
    s->n_faults += (unsigned)change;
    bool is_wanted = s->n_faults == 0;
    if (is_wanted == was_wanted)
        return;
    w->server_event_ms = w->now_ms;
    if (is_wanted)
        node_start(n);
    else if (kind == SERVER_STOPS && n->cluster != NULL)
        node_leave(n);
    else
        node_kill(n);
}

void world_servers_count_fault(struct world *w, struct fault fault, int change)
{
    struct world_servers *all = w->servers;
    if (fault.kind == ETCD_DOWN) {
        all->n_etcd_outages += (unsigned)change;
        etcd_model_set_quorum(all->nodes.etcd, all->n_etcd_outages == 0);
    } else if (fault.kind == ETCD_FULL) {
        all->n_etcd_overflows += (unsigned)change;
        etcd_model_faults(all->nodes.etcd)->is_full = all->n_etcd_overflows > 0;
    } else {
        for (unsigned k = 0; k < w->n_servers; k++)
            if ((fault.victims & SERVER(k + 1)) != 0)
                count_server_fault(w, all->nodes.node[k], fault.kind, change);
    }
    w->is_store_writable = all->n_etcd_outages == 0 && all->n_etcd_overflows == 0;
}

/* ── setup and teardown ── */

static void set_default_options(struct nodes *nodes, bool is_cluster)
{
    nodes->options = (struct cluster_options){.prefix = "/rollcall/",
                                              .session_ms = 6 * SECOND,
                                              .max_staleness_ms = 2 * SECOND,
                                              .stale_ms = 10 * SECOND,
                                              .grace_ms = 15 * SECOND,
                                              .max_proxied = 1000,
                                              .imbalance = 100};
    nodes->registry = (struct registry_options){.lease_default_ms = 30 * SECOND,
                                                .lease_min_ms = SECOND,
                                                .lease_max_ms = 24 * 3600 * SECOND,
                                                .max_services = NAMES_MAX,
                                                .max_instances = BACKENDS_MAX,
                                                .expiry_slice = 1000,
                                                .is_shared = is_cluster};
}

void world_servers_start(struct world *w)
{
    static const char tokens[] = "apps " OWN_SECRET " write=*\noutsider " OUTSIDER_SECRET " write=other\n";
    const struct access_sources sources = {.path = "tokens", .text = tokens, .len = strlen(tokens)};
    struct world_servers *all = calloc(1, sizeof(*all));
    must(all != NULL);
    w->servers = all;
    w->is_store_writable = true;
    all->rng.state = w->seed;
    vtime_init(&all->time);
    resp_request_init(&all->request);
    must(access_tokens_new(&sources, &all->tokens, NULL) == 0);
    all->nodes.time = &all->time;
    all->nodes.callbacks = (struct node_callbacks){.arg = w,
                                                   .reply = on_reply,
                                                   .change = on_change,
                                                   .probe_in_detail = on_probe,
                                                   .started = on_started,
                                                   .ticked = on_ticked,
                                                   .exiting = on_exiting};
    set_default_options(&all->nodes, layout_is_cluster(w->layout));
    if (layout_is_cluster(w->layout))
        all->nodes.etcd = etcd_model_new(&all->time, SERVERS_MAX, rng_u64(&all->rng));
    nodes_init(&all->nodes, w->n_servers, rng_u64(&all->rng));
    for (unsigned k = 0; k < w->n_servers; k++)
        node_start(all->nodes.node[k]);
}

void world_servers_free(struct world *w)
{
    struct world_servers *all = w->servers;
    nodes_fini(&all->nodes);
    if (all->nodes.etcd != NULL) {
        etcd_model_set_quorum(all->nodes.etcd, true);
        while (vtime_step(&all->time, UINT64_MAX)) /* Requests that are in flight to etcd are freed when they end. */
            ;
        etcd_model_free(all->nodes.etcd);
    }
    for (unsigned k = 0; k < w->n_servers; k++)
        clear_disk(&all->server[k].disk);
    clear_history(all);
    access_tokens_free(all->tokens);
    resp_request_fini(&all->request);
    vtime_fini(&all->time);
    free(all);
}
