/* The client of one backend. The real lease state machine plans its requests, and the agent's real inventory runs its
 * checks. This file stands in only for the blocking I/O around them in client/lease_client.c: it sends a plan as one
 * pipeline, waits for all replies, and backs off or moves to the next server after a failure. */
#include "tests/sim/world_private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "agent/inventory.h"
#include "base/backoff.h"
#include "base/io/backoff.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "client/client.h"
#include "client/lease.h"
#include "client/spec_request.h"

#define RENEW_MS     2500 /* A quarter of the default RENEW_TIMEOUT. It also limits timeouts and retries. */
#define CHECKS_MAX   2
#define PIPELINE_MAX (1 + 2 * CHECKS_MAX)

struct sent_request {
    enum lease_request request;
    enum event_type type;
    struct buf reply; /* Empty until it arrives. */
};

struct local_probe {
    struct vtimer timer;
    struct world_client *client;
    uint64_t id;
    struct probe_result result;
};

struct world_client {
    struct world *world;
    struct backend *backend;
    char address[IP_ADDRESS_TEXT_MAX];
    struct instance_spec *spec; /* As it is registered. */
    struct lease lease;

    unsigned server, process; /* `process` is 0 without a connection. */
    struct vtimer timer;      /* Starts the next round, or ends one that lacks replies. */
    struct vtimer heartbeat_timer;
    uint64_t due_ms;
    uint32_t backoff_ms;
    bool is_leaving; /* See struct lease_client. */
    struct sent_request sent[PIPELINE_MAX];
    unsigned n_sent, n_replies;
    uint64_t first_id; /* The request ID of sent[0]. */

    struct inventory *inventory; /* NULL without an agent. */
    struct manifest *manifest;
    bool awaits_results; /* After a reboot, the agent renews nothing that it has not checked. */
    struct vtimer check_timer;
    struct local_probe probes[CHECKS_MAX];
};

static uint64_t now_ms(const struct world_client *c)
{
    return world_time(c->world)->now_us / US_PER_MS;
}

static void arm_at(const struct world_client *c, struct vtimer *timer, uint64_t at_ms)
{
    vtimer_arm(timer, (MAX(at_ms, now_ms(c)) - now_ms(c)) * US_PER_MS);
}

/* ── requests ── */

static enum event_type send_command(struct world_client *c, struct buf *bytes, struct buf *reply)
{
    const struct world_request sender = {.id = c->first_id + c->n_sent,
                                         .server = c->server,
                                         .client_address = c->address,
                                         .secret = c->backend->options.is_outsider ? OUTSIDER_SECRET : OWN_SECRET};
    return world_server_submit(c->world, &sender, bytes, reply);
}

static void submit(struct world_client *c, enum lease_request request, struct buf *bytes)
{
    must(c->n_sent < PIPELINE_MAX);
    c->sent[c->n_sent].request = request;
    c->sent[c->n_sent].type = send_command(c, bytes, &c->sent[c->n_sent].reply);
    c->n_sent++;
}

static void submit_reports(struct world_client *c, enum lease_request request, struct buf *bytes)
{
    static const char *const positions[CHECKS_MAX] = {"1", "2"};
    for (size_t k = 0; c->manifest != NULL && k < c->spec->n_checks; k++) {
        struct check_report report = c->manifest->items[0].reports[k].stated;
        bool is_wanted = request == SEND_REPORTS || report.status == CHECK_CRITICAL;
        if (report.status == CHECK_NONE || !is_wanted)
            continue;
        struct report_command command;
        report.check = positions[k];
        client_encode(bytes, command.argv, report_command_init(&command, c->lease.service, c->lease.id, &report));
        submit(c, request, bytes);
    }
}

static void submit_planned(struct world_client *c, enum lease_request request)
{
    struct buf bytes = {0};
    const struct lease *l = &c->lease;
    if (request == SEND_REGISTER) {
        spec_request_encode(&bytes, l->service, c->spec, NULL, l->holder, false);
        submit(c, request, &bytes);
    } else if (request == SEND_RENEW) {
        client_encode(&bytes, (const char *const[]){"RENEW", l->service, l->id, "HOLDER", l->holder}, 5);
        submit(c, request, &bytes);
    } else {
        must(request == SEND_FAILURES || request == SEND_REPORTS);
        submit_reports(c, request, &bytes);
    }
    buf_fini(&bytes);
}

/* The next round notices a broken connection, and starts the heartbeats again. */
static void on_heartbeat_timer(struct vtimer *t)
{
    struct world_client *c = CONTAINER_OF(t, struct world_client, heartbeat_timer);
    bool is_connected = c->process != 0 && c->process == world_server_process(c->world, c->server);
    if (!is_connected || !backend_is_heard(c->backend) || c->n_sent > 0)
        return;
    struct buf bytes = {0};
    struct buf reply = {0};
    client_encode(&bytes, (const char *const[]){"HEARTBEAT", c->lease.holder}, 2);
    (void)send_command(c, &bytes, &reply);
    vtimer_arm(t, strtoull(buf_cstr(&reply) + 1, NULL, 10) * US_PER_MS);
    buf_fini(&bytes);
    buf_fini(&reply);
}

/* ── rounds ── */

static void forget_requests(struct world_client *c)
{
    for (unsigned k = 0; k < c->n_sent; k++)
        buf_fini(&c->sent[k].reply);
    memset(c->sent, 0, sizeof(c->sent));
    c->n_sent = 0;
    c->n_replies = 0;
}

static void back_off(struct world_client *c)
{
    c->backoff_ms = backoff_double(c->backoff_ms, BACKOFF_MIN_MS, BACKOFF_MAX_MS);
    uint64_t delay_ms = backoff_jitter(world_rng(c->world), c->backoff_ms);
    c->due_ms = now_ms(c) + MIN(delay_ms, RENEW_MS);
    arm_at(c, &c->timer, c->due_ms);
}

static void disconnect(struct world_client *c)
{
    c->process = 0;
    c->is_leaving = false;
    c->server = (c->server + 1) % c->world->n_servers;
}

/* Returns whether the client has a connection, after trying every server if necessary. */
static bool connect_to_server(struct world_client *c)
{
    if (!backend_is_heard(c->backend)) {
        c->process = 0;
        return false;
    }
    if (c->process != 0 && c->process == world_server_process(c->world, c->server))
        return true;
    c->lease.is_registered = false;
    for (unsigned k = 0; k < c->world->n_servers; k++) {
        c->process = world_server_process(c->world, c->server);
        if (c->process != 0)
            return true;
        disconnect(c);
    }
    return false;
}

static void begin_round(struct world_client *c)
{
    bool is_renewal = now_ms(c) >= c->due_ms;
    bool is_backing_off = c->process == 0 && !is_renewal;
    if (c->n_sent > 0 || c->awaits_results || is_backing_off)
        return;
    if (c->is_leaving && is_renewal)
        disconnect(c);
    if (!connect_to_server(c)) {
        back_off(c);
        return;
    }
    if (is_renewal)
        c->due_ms = now_ms(c) + RENEW_MS;
    c->first_id = world_request_ids(c->world, PIPELINE_MAX);
    const struct lease_plan plan = lease_plan(&c->lease, is_renewal);
    for (size_t k = 0; k < plan.n; k++)
        submit_planned(c, plan.requests[k]);
    arm_at(c, &c->timer, c->n_sent > 0 ? now_ms(c) + RENEW_MS : c->due_ms);
}

static int read_reply(void *arg, void *to, size_t cap, struct err *e)
{
    const struct buf *bytes = arg;
    must(bytes->len <= cap);
    memcpy(to, bytes->data, bytes->len);
    return (int)bytes->len;
}

static void end_round(struct world_client *c)
{
    bool has_success = false;
    bool is_unavailable = false;
    for (unsigned k = 0; k < c->n_sent; k++) {
        struct reply_source source;
        struct reply reply;
        reply_source_init(&source, read_reply, &c->sent[k].reply);
        must(reply_read(&source, &reply, NULL) == 0);
        has_success |= reply.type != REPLY_ERROR;
        is_unavailable |= lease_on_reply(&c->lease, c->sent[k].request, &reply) == OUTCOME_UNAVAILABLE;
        reply_fini(&reply);
    }
    forget_requests(c);
    vtimer_arm(&c->heartbeat_timer, 0);
    if (!is_unavailable) {
        c->backoff_ms = 0;
        c->is_leaving = false;
        begin_round(c); /* This registers what the server has turned out to lack. */
        return;
    }
    c->is_leaving = !has_success;
    back_off(c);
}

static void on_timer(struct vtimer *t)
{
    struct world_client *c = CONTAINER_OF(t, struct world_client, timer);
    if (c->n_sent == 0) {
        begin_round(c);
    } else if (c->n_replies == c->n_sent) {
        end_round(c);
    } else {
        forget_requests(c);
        disconnect(c);
        back_off(c);
    }
}

void world_client_reply(struct world *w, const struct effect *reply)
{
    for (unsigned k = 0; k < w->n_backends; k++) {
        struct world_client *c = w->backends[k].client;
        if (c == NULL || reply->u.reply.request - c->first_id >= c->n_sent)
            continue;
        struct sent_request *sent = &c->sent[reply->u.reply.request - c->first_id];
        command_reply(sent->type, reply, &(struct resp_writer){.out = &sent->reply});
        if (++c->n_replies == c->n_sent)
            vtimer_arm(&c->timer, US_PER_MS);
    }
}

/* ── the agent's checks ── */

static void on_probe_done(struct vtimer *t)
{
    struct local_probe *p = CONTAINER_OF(t, struct local_probe, timer);
    struct world_client *c = p->client;
    inventory_done(c->inventory, p->id, &p->result, now_ms(c));
    vtimer_arm(&c->check_timer, 0);
    if (!inventory_has_changed(c->inventory))
        return;
    manifest_free(c->manifest);
    c->manifest = inventory_manifest(c->inventory);
    c->awaits_results &= c->manifest->items[0].awaits_result;
    c->lease.has_new_reports = true;
    begin_round(c);
}

static void on_check_timer(struct vtimer *t)
{
    struct world_client *c = CONTAINER_OF(t, struct world_client, check_timer);
    struct inventory_probe due;
    while (inventory_due(c->inventory, now_ms(c), &due)) {
        struct local_probe *p = &c->probes[due.job.check];
        p->id = due.job.probe;
        vtimer_arm(&p->timer, backend_probe(c->world, c->backend, &due.job, &p->result) * US_PER_MS);
    }
    uint64_t next_ms = inventory_next_ms(c->inventory);
    if (next_ms != UINT64_MAX)
        arm_at(c, t, MAX(next_ms, now_ms(c) + 1));
}

static void ignore_status(const char *service, const struct instance_spec *registered, size_t check,
                          const struct check_state *state)
{
}

/* Hands c->spec to an agent, and replaces it with what the agent registers. */
static void start_agent(struct world_client *c, bool is_reboot)
{
    const struct inventory_options options = {.host_name = "app",
                                              .identity = c->backend->port,
                                              .seed = rng_u64(world_rng(c->world)),
                                              .on_status = ignore_status};
    const struct source_instance stated = {.service = c->lease.service, .spec = c->spec, .origin = "file"};
    c->inventory = inventory_new(&options, now_ms(c));
    inventory_set_address(c->inventory, c->address, "");
    must(source_put(inventory_add_source(c->inventory), "file", &stated, 1, NULL) == 0);
    c->manifest = inventory_manifest(c->inventory);
    spec_unref(c->spec);
    c->spec = spec_ref(c->manifest->items[0].spec);
    CSTR_COPY(c->lease.holder, c->manifest->suffix);
    c->awaits_results = is_reboot;
    c->lease.may_be_on_server = is_reboot;
    vtimer_arm(&c->check_timer, 0);
}

/* ── setup and teardown ── */

static void format_address(const struct backend *b, char out[IP_ADDRESS_TEXT_MAX])
{
    snprintf(out, IP_ADDRESS_TEXT_MAX, HOST_PREFIX "%d", __builtin_ffs((int)b->host));
}

static struct instance_spec *make_spec(const struct backend *b)
{
    static const char *const checks[CHECKS_MAX] = {"http:///health", "http:///role tag=" ROLE_TAG};
    const struct backend *target = b->options.claims != NULL ? b->options.claims : b;
    char address[IP_ADDRESS_TEXT_MAX];
    char port[sizeof("65535")];
    format_address(target, address);
    snprintf(port, sizeof(port), "%u", target->port);
    struct spec_input in = {.address = address,
                            .port = port,
                            .renew_timeout = RENEW_TIMEOUT_DEFAULT,
                            .priority = b->options.is_standby ? "10" : NULL,
                            .tags = &b->options.tag,
                            .n_tags = b->options.tag != NULL,
                            .checks = checks};
    if (!b->options.is_unchecked)
        in.n_checks = b->options.role == ROLE_NONE ? 1 : CHECKS_MAX;
    if (b->options.has_only_tag_check) {
        in.checks++;
        in.n_checks--;
    }
    struct instance_spec *spec;
    must(spec_new(&in, &spec_default_limits, &spec, NULL) == 0);
    return spec;
}

struct world_client *world_client_new(struct world *w, struct backend *b, bool is_reboot)
{
    struct world_client *c = calloc(1, sizeof(*c));
    must(c != NULL);
    c->world = w;
    c->backend = b;
    c->spec = make_spec(b);
    c->server = (unsigned)__builtin_ctz(b->host) % w->n_servers; /* Host 1 starts with server 1, and so on. */
    c->lease = (struct lease){.service = b->options.service, .goal = LEASE_SERVED};
    format_address(b, c->address);
    snprintf(c->lease.holder, sizeof(c->lease.holder), "%u-%u", b->port, w->now_ms);
    vtimer_init(&c->timer, world_time(w), NULL, on_timer);
    vtimer_init(&c->heartbeat_timer, world_time(w), NULL, on_heartbeat_timer);
    vtimer_init(&c->check_timer, world_time(w), NULL, on_check_timer);
    for (unsigned k = 0; k < CHECKS_MAX; k++) {
        c->probes[k].client = c;
        vtimer_init(&c->probes[k].timer, world_time(w), NULL, on_probe_done);
    }
    if (layout_has_agent(w->layout) && !b->options.is_unchecked && !b->options.has_no_agent)
        start_agent(c, is_reboot);
    CSTR_COPY(c->lease.id, c->spec->id);
    c->due_ms = now_ms(c) + (is_reboot ? 0 : rng_below(world_rng(w), RENEW_MS)); /* Clients do not renew in step. */
    arm_at(c, &c->timer, c->due_ms);
    return c;
}

void world_client_free(struct world_client *c)
{
    if (c == NULL)
        return;
    vtimer_disarm(&c->timer);
    vtimer_disarm(&c->heartbeat_timer);
    vtimer_disarm(&c->check_timer);
    for (unsigned k = 0; k < CHECKS_MAX; k++)
        vtimer_disarm(&c->probes[k].timer);
    forget_requests(c);
    manifest_free(c->manifest);
    inventory_free(c->inventory);
    spec_unref(c->spec);
    free(c);
}
