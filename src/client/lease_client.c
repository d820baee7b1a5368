/* Keeps a set of instances registered over one connection, and fails over between servers.
 *
 * A round plans the requests of every lease, and sends them in pipelines. A refusal concerns one instance, and does not
 * stop the others. NOAUTH, a malformed reply, and UNAVAILABLE for all requests concern the server, so the next one is
 * tried, unless the server says that the others are no better off. */
#include "client/lease_client.h"

#include <sys/stat.h>

#include "base/clock.h"
#include "base/minmax.h"
#include "base/text/ascii.h"

#define FLUSH_AT           (CLIENT_PIPELINE / 2) /* requests */
#define OUTAGE_RETRY_MS    2000                  /* An outage refuses all clients, so none retries at once. */
#define TIMEOUT_FACTOR_MAX 4

/* While all servers are overloaded, moving would only add to their work. One may then be slow or unavailable for this
 * long after its latest success. */
#define PATIENCE_MS       10000
#define PATIENCE_RENEWALS 4

struct lease_round {
    struct lease_client *parent;
    struct buf requests;
    struct {
        struct lease *lease;
        enum lease_request request;
    } sent[FLUSH_AT + LEASE_PLAN_MAX + 2 * LEASE_REPORTS_MAX];
    size_t n_sent;
    bool has_success;
    struct err trouble; /* an error that concerns the server or the token rather than one instance */
};

/* ── ports ── */

static bool is_judged_by_port(const struct lease *l)
{
    return l->port != NULL && l->goal == LEASE_SERVED;
}

/* Runs the probes that are due. Returns whether the status of a port has changed. */
static bool probe_ports(struct lease_client *c)
{
    struct port_scan scan = {.is_read = false};
    uint64_t now_ms = clock_mono_ms();
    bool has_changed = false;
    c->probe_ms = UINT64_MAX;
    LIST_FOR_EACH (struct lease, l, &c->leases, link) {
        if (!is_judged_by_port(l))
            continue;
        enum check_status before = l->port->state.status;
        enum port_event event = l->port->due_ms <= now_ms ? port_check_probe(l->port, &scan, now_ms) : PORT_UNCHANGED;
        if (event != PORT_UNCHANGED)
            c->callbacks->on_port(c, l, event);
        l->has_new_reports |= l->port->state.status != before;
        has_changed |= l->port->state.status != before;
        c->probe_ms = clock_earlier(c->probe_ms, l->port->due_ms);
    }
    port_scan_fini(&scan);
    return has_changed;
}

/* Gives each port a current result, and decides whether its check is registered. */
static void plan_ports(struct lease_client *c)
{
    (void)probe_ports(c);
    LIST_FOR_EACH (struct lease, l, &c->leases, link)
        if (is_judged_by_port(l))
            port_check_plan(l, clock_mono_ms());
}

/* ── one round ── */

/* Appends the commands of a planned request, and returns their number. */
static size_t encode(struct lease_client *c, struct lease *l, enum lease_request request, struct buf *out)
{
    static const struct {
        const char *name, *keyword;
    } commands[] = {
        [SEND_RENEW] = {"RENEW", NULL},
        [SEND_DRAIN] = {"DRAIN", NULL},
        [SEND_DEREGISTER] = {"DEREGISTER", NULL},
        [SEND_DEREGISTER_CRASHED] = {"DEREGISTER", "CRASHED"},
    };

    if (request == SEND_REGISTER) {
        c->callbacks->encode_register(c, l, out);
        return 1;
    }
    if (request == SEND_FAILURES || request == SEND_REPORTS) {
        size_t n = l->port != NULL ? port_check_encode_report(l, request == SEND_FAILURES, out) : 0;
        if (c->callbacks->encode_reports != NULL)
            n += c->callbacks->encode_reports(c, l, request == SEND_FAILURES, out);
        return n;
    }

    const char *argv[6] = {commands[request].name, l->service, l->id, commands[request].keyword};
    size_t argc = argv[3] != NULL ? 4 : 3;
    if (l->names_holder) {
        argv[argc++] = "HOLDER";
        argv[argc++] = l->holder;
    }
    client_encode(out, argv, argc);
    return 1;
}

static void queue(struct lease_round *r, struct lease *l, bool is_renewal)
{
    const struct lease_plan plan = lease_plan(l, is_renewal);
    for (size_t i = 0; i < plan.n; i++) {
        for (size_t n = encode(r->parent, l, plan.requests[i], &r->requests); n > 0; n--) {
            r->sent[r->n_sent].lease = l;
            r->sent[r->n_sent].request = plan.requests[i];
            r->n_sent++;
        }
    }
}

static void handle_reply(struct lease_round *r, struct lease *l, enum lease_request request, const struct reply *reply)
{
    struct lease_client *c = r->parent;
    enum lease_outcome outcome = lease_on_reply(l, request, reply);
    r->has_success |= reply->type != REPLY_ERROR;
    c->is_outage |= reply_is_error(reply, LEASE_OUTAGE);
    if (outcome == OUTCOME_REGISTERED || c->heartbeat_ms == UINT64_MAX)
        c->heartbeat_ms = 0;
    if (outcome == OUTCOME_REGISTERED)
        c->renew_ms = clock_earlier(c->renew_ms, lease_interval_ms(l));
    else if (outcome == OUTCOME_REFUSED)
        c->has_refusal = true;
    else if (outcome == OUTCOME_NOAUTH)
        (void)err_set(&r->trouble, ERR_NOAUTH, "%s", reply->text);
    else if (outcome == OUTCOME_MALFORMED)
        (void)err_set(&r->trouble, ERR_FORMAT,
                      "unexpected reply format; check that the client and server versions match");
    else if (outcome == OUTCOME_UNAVAILABLE && r->trouble.code == 0)
        (void)err_set(&r->trouble, ERR_UNAVAILABLE, "%s", reply->text);
    c->callbacks->on_outcome(c, l, outcome, reply);
}

/* Sends the queued requests and handles their replies. Returns 0 or an error of the client. */
static int flush(struct lease_round *r, struct err *e)
{
    if (r->n_sent == 0)
        return 0;
    int rc = client_send(&r->parent->client, &r->requests, e);
    for (size_t i = 0; i < r->n_sent && rc == 0; i++) {
        struct reply reply;
        rc = client_receive(&r->parent->client, &reply, e);
        if (rc != 0)
            break;
        handle_reply(r, r->sent[i].lease, r->sent[i].request, &reply);
        reply_fini(&reply);
    }
    buf_reset(&r->requests);
    r->n_sent = 0;
    return rc;
}

/* Handles either the leases that the client wants, or the others. */
static int run_pass(struct lease_round *r, bool is_wanted, bool is_renewal, struct err *e)
{
    LIST_FOR_EACH (struct lease, l, &r->parent->leases, link) {
        if ((l->goal == LEASE_SERVED || l->goal == LEASE_DRAINED) == is_wanted)
            queue(r, l, is_renewal);
        int rc = r->n_sent >= FLUSH_AT ? flush(r, e) : 0;
        if (rc != 0)
            return rc;
    }
    return flush(r, e);
}

static int run_round(struct lease_round *r, bool is_renewal, struct err *e)
{
    int rc = r->parent->callbacks->prepare(r->parent, is_renewal, e);
    if (rc == ERR_UNAVAILABLE && ascii_has_prefix(e->text, LEASE_OUTAGE)) { /* All nodes are starting. */
        r->parent->is_outage = true;
        r->trouble = *e;
        return 0;
    }
    if (rc == 0) {
        plan_ports(r->parent);
        rc = run_pass(r, true, is_renewal, e);
    }
    if (rc == 0) /* This registers what the server has turned out to lack. */
        rc = run_pass(r, true, false, e);
    if (rc == 0) /* A replacement comes before the removal, so that the service is never empty. */
        rc = run_pass(r, false, is_renewal, e);
    buf_fini(&r->requests);
    return rc;
}

/* ── the connection ── */

void lease_client_init(struct lease_client *c, const struct lease_callbacks *callbacks,
                       struct client_settings *settings, const struct client_options *options)
{
    *c = (struct lease_client){.callbacks = callbacks,
                               .settings = settings,
                               .options = *options,
                               .timeout_ms = options->timeout_ms,
                               .used_index = SIZE_MAX,
                               .backoff = backoff_new(),
                               .probe_ms = UINT64_MAX,
                               .renew_ms = UINT64_MAX};
    c->options.stays_in_outage = true; /* Each move costs a takeover of every instance. */
    machine_identify(c->machine);
    list_init(&c->leases);
    client_init(&c->client, &c->options);
}

void lease_client_reload(struct lease_client *c)
{
    client_settings_reload(c->settings, &c->options);
}

/* A short lease leaves less time. */
static uint32_t patience_ms(const struct lease_client *c)
{
    return (uint32_t)MIN(c->renew_ms, PATIENCE_MS / PATIENCE_RENEWALS) * PATIENCE_RENEWALS;
}

static uint32_t patience_left_ms(const struct lease_client *c)
{
    return c->client.is_overloaded ? (uint32_t)clock_left_ms(c->patient_until_ms) : 0;
}

/* Returns whether to stay with a server that is unavailable, because the others are no better off. */
static bool is_worth_waiting(const struct lease_client *c)
{
    return c->is_outage || patience_left_ms(c) > 0;
}

/* A node that hangs must leave time for the next. If all have failed, they may only be slow. Each attempt adds
 * to their work, so a fleet whose timeouts did not grow would keep them overloaded. */
static void limit_timeout(struct lease_client *c)
{
    size_t n_servers = client_server_count(&c->client);
    size_t n_rounds = MIN(c->n_unanswered / n_servers, TIMEOUT_FACTOR_MAX);
    c->options.timeout_ms = c->timeout_ms * (uint32_t)MAX(n_rounds, 1);
    if (n_servers > 1 && n_rounds == 0)
        c->options.timeout_ms = (uint32_t)clock_earlier(c->timeout_ms, c->renew_ms);
    uint32_t left_ms = patience_left_ms(c);
    if (left_ms <= c->options.timeout_ms)
        return;
    if (!c->watches_host)
        client_watch_host(&c->client, c->options.timeout_ms);
    c->watches_host = true;
    c->options.timeout_ms = left_ms;
}

/* Chooses at the start, and after losing a server that has worked. Further attempts go through the list in order. If
 * the first did too, a rolling restart would gather all clients at one server. */
static void choose_server(struct lease_client *c)
{
    if (c->has_chosen || client_server_count(&c->client) == 1)
        return;
    bool has_failed_over = c->client.server_index != c->used_index;
    client_choose_server(&c->client, has_failed_over ? c->used_index : SIZE_MAX);
}

static uint64_t token_change_ns(const struct lease_client *c)
{
    struct stat st;
    if (c->options.password_file == NULL || stat(c->options.password_file, &st) != 0 || !S_ISREG(st.st_mode))
        return 0;
    return (uint64_t)st.st_ctim.tv_sec * 1000000000 + (uint64_t)st.st_ctim.tv_nsec;
}

/* Returns whether the token file has changed, and the server accepts it. A second connection tests that, so that a
 * wrong file cannot cost the leases. */
static bool has_valid_new_token(struct lease_client *c)
{
    struct client trial;
    struct err e;
    uint64_t changed_ns = token_change_ns(c);
    if (changed_ns == c->token_changed_ns)
        return false;

    client_init(&trial, &c->options);
    trial.server_index = c->client.server_index;
    int rc = client_open(&trial, &e);
    client_close(&trial);
    if (rc != ERR_IO && rc != ERR_UNAVAILABLE)
        c->token_changed_ns = changed_ns;
    return rc == 0;
}

int lease_client_open(struct lease_client *c, struct err *e)
{
    c->token_changed_ns = token_change_ns(c);
    choose_server(c);
    LIST_FOR_EACH (struct lease, l, &c->leases, link)
        l->is_registered = false;
    c->due_ms = c->heartbeat_ms = c->patient_until_ms = 0;
    c->is_leaving = c->is_outage = c->watches_host = false;
    limit_timeout(c);
    int rc = client_open(&c->client, e);
    c->patient_until_ms = clock_mono_ms() + patience_ms(c) / 2; /* Another node may still own the leases. */
    c->has_chosen = rc != ERR_IO;                               /* If no server has responded, the choice was blind. */
    if (rc != ERR_IO)
        return rc;
    if (!c->client.has_begun_tls) /* A longer wait for servers that are unreachable would only delay the next SYN. */
        c->n_unanswered = 0;
    c->n_unanswered += client_server_count(&c->client);
    return rc;
}

/* Returns whether to leave the server after the round's trouble. A node that handles some requests is kept. The others
 * may concern a blocked ID, or a store that is only slow. */
static bool should_fail_over(const struct lease_round *r)
{
    const struct lease_client *c = r->parent;
    if (r->trouble.code != ERR_UNAVAILABLE)
        return true;
    return !r->has_success && !is_worth_waiting(c) && client_server_count(&c->client) > 1;
}

int lease_client_sync(struct lease_client *c, struct err *e)
{
    struct lease_round r = {.parent = c};
    uint64_t started_ms = clock_mono_ms();
    bool is_renewal = started_ms >= c->due_ms;
    if (is_renewal)
        c->has_refusal = c->is_outage = false;

    limit_timeout(c);
    int rc = run_round(&r, is_renewal, e);
    bool was_prompt = clock_mono_ms() - started_ms < c->renew_ms / 2;
    if (rc == ERR_IO)
        c->n_unanswered++;
    else if (is_renewal && was_prompt)
        c->n_unanswered = 0;
    if (r.has_success)
        c->patient_until_ms = clock_mono_ms() + patience_ms(c);

    bool must_fail_over = rc != 0;
    if (rc == 0 && r.trouble.code != 0) {
        *e = r.trouble;
        rc = e->code;
        must_fail_over = should_fail_over(&r);
    }
    if (must_fail_over && r.trouble.code == ERR_UNAVAILABLE)
        c->is_leaving = true;
    else if (must_fail_over && c->client.fd >= 0)
        client_failover(&c->client);
    if (rc != 0)
        return rc;

    if (is_renewal && (r.has_success || !c->has_refusal)) {
        c->backoff.ms = 0;
        c->used_index = c->client.server_index;
        c->has_chosen = false;
    }

    uint64_t next_ms = c->renew_ms == UINT64_MAX ? UINT64_MAX : started_ms + c->renew_ms;
    if (is_renewal || next_ms < c->due_ms) /* A new lease may be shorter than the others. */
        c->due_ms = next_ms;
    return 0;
}

/* Returns the HOLDER of the instances that the server has, or NULL. They all have the same. */
static const char *served_holder(const struct lease_client *c)
{
    LIST_FOR_EACH (const struct lease, l, &c->leases, link)
        if (l->goal == LEASE_SERVED && l->may_be_on_server)
            return l->holder;
    return NULL;
}

/* Sends HEARTBEAT and schedules the next. Returns 0 or an error of the client. */
static int send_heartbeat(struct lease_client *c, const char *holder, struct err *e)
{
    uint64_t sent_ms = clock_mono_ms();
    const char *const argv[] = {"HEARTBEAT", holder, "WITHLOAD", "MACHINE", c->machine};
    size_t argc = c->machine[0] != '\0' ? 5 : 3;

    struct reply reply;
    limit_timeout(c);
    int rc = client_call(&c->client, argv, argc, &reply, e);
    if (rc != 0)
        return rc;

    bool has_load = reply.n == 2; /* A heartbeat that ends a former machine's drain gets only the interval. */
    int64_t interval_ms = has_load ? reply.items[0].number : reply.number;
    if (has_load)
        c->client.is_overloaded = reply.items[1].number != 0;
    if (interval_ms > 0)
        c->heartbeat_ms = sent_ms + (uint64_t)interval_ms;
    reply_fini(&reply);
    return 0;
}

int lease_client_tend(struct lease_client *c, struct err *e)
{
    if (clock_mono_ms() >= c->probe_ms && probe_ports(c) && c->client.fd >= 0)
        c->due_ms = 0;
    if (c->is_leaving && c->client.fd >= 0 && clock_mono_ms() >= c->due_ms)
        client_failover(&c->client);
    if (c->client.fd >= 0 && clock_mono_ms() >= c->due_ms && has_valid_new_token(c))
        client_close(&c->client);

    if (c->client.fd < 0 || clock_mono_ms() < c->heartbeat_ms)
        return 0;
    c->heartbeat_ms = UINT64_MAX;
    const char *holder = served_holder(c);
    if (holder == NULL)
        return 0;

    int rc = send_heartbeat(c, holder, e);
    if (rc != 0) {
        c->n_unanswered++;
        c->due_ms = 0;
    } else if (c->due_ms > c->heartbeat_ms && c->due_ms != UINT64_MAX) {
        c->due_ms -= (c->due_ms - c->heartbeat_ms) % HEARTBEAT_BATCH_MS;
    }
    return rc;
}

uint64_t lease_client_next_ms(const struct lease_client *c)
{
    uint64_t next_ms = clock_earlier(c->due_ms, c->probe_ms);
    return c->client.fd >= 0 ? clock_earlier(next_ms, c->heartbeat_ms) : next_ms;
}

void lease_client_back_off(struct lease_client *c)
{
    uint64_t now_ms = clock_mono_ms();
    bool is_staying = c->client.fd >= 0 && is_worth_waiting(c);
    uint64_t delay_ms = is_staying ? OUTAGE_RETRY_MS : backoff_next_ms(&c->backoff);
    uint64_t retry_ms = now_ms + clock_earlier(delay_ms, c->renew_ms);
    bool awaits_renewal = c->client.fd >= 0 && c->due_ms > now_ms; /* Failed changes must not postpone it. */
    c->due_ms = awaits_renewal ? clock_earlier(c->due_ms, retry_ms) : retry_ms;
}

int lease_client_sync_now(struct lease_client *c, struct err *e)
{
    size_t n_servers = client_server_count(&c->client);
    c->has_chosen = true; /* Each server gets one attempt. */
    for (size_t n_left = c->client.fd >= 0 ? n_servers : n_servers - 1;; n_left--) {
        c->n_unanswered = MIN(c->n_unanswered, n_servers);
        int rc = c->client.fd < 0 ? lease_client_open(c, e) : 0;
        if (rc != 0)
            return rc;

        c->client.is_overloaded = false;
        uint64_t timeout_at_ms = clock_mono_ms() + c->options.timeout_ms;
        c->due_ms = 0;
        rc = lease_client_sync(c, e);
        bool is_done = rc == 0 && !c->has_refusal;
        bool is_hung = n_servers == 1 && clock_mono_ms() >= timeout_at_ms; /* A second timeout only delays the exit. */
        if (is_done || is_hung || n_left == 0)
            return rc;
        if (c->client.fd >= 0)
            client_failover(&c->client);
    }
}
