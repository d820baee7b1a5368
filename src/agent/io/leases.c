/* A round is one pipeline of requests. For each instance, their order keeps a failing or stopping instance from being
 * served for a moment, because the server handles the requests for one instance in order:
 *
 *     REPORT of failures, DRAIN OFF, REGISTER or RENEW, DRAIN, REPORT
 *
 * An identical REGISTER only renews the lease, so neither a new connection nor a new agent changes anything. Every
 * renewal repeats the reports, because a server that restarts or adopts the instance knows only its overall state. */
#include "agent/io/leases.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/io/clock.h"
#include "base/log.h"
#include "base/text/ascii.h"
#include "cli/keepalive.h"
#include "client/spec_request.h"
#include "model/registry/check.h"

/* The most requests for one instance. The server rejects one with more checks. */
#define LEASE_REQUESTS_MAX (2 * UINT8_MAX + 3)

#define HOLD_MS          300000 /* how long a container of an earlier agent is renewed without its engine */
#define PROBE_TIMEOUT_MS 100    /* The container is on this host. */
#define PROBE_BUDGET_MS  500    /* per round, so that probes cannot delay the other renewals much */

struct agent_lease {
    struct map_node node; /* The hash is manifest_key. */
    char service[SERVICE_NAME_MAX + 1], id[INSTANCE_ID_MAX + 1];
    const struct manifest_item *item; /* NULL if the instance is to be deregistered */
    struct instance_spec *spec;       /* counted; what this agent has last sent, or NULL */
    uint64_t reports_hash;            /* of the reports that were last sent */
    uint64_t refusal_hash;            /* of the error that was last logged, or 0 after a success */
    bool may_be_on_server;
    bool is_registered; /* The server has accepted `spec` on this connection. */
    bool is_drained;    /* by an agent, as opposed to an operator */
    bool is_suspect;    /* An earlier agent has left it critical or drained. */
    bool is_announced;  /* Its registration has been logged. */
    bool has_failed;    /* A request has failed in the latest round that had any. */

    /* For an instance that an earlier agent has left. */
    bool is_container;
    uint64_t hold_until_ms;            /* 0 if it is not to be renewed */
    char address[IP_ADDRESS_TEXT_MAX]; /* where it is probed before each renewal */
    char port[sizeof("65535")];
};

enum lease_request { SEND_REGISTER, SEND_RENEW, SEND_REPORT, SEND_EARLY_REPORT, SEND_DRAIN, SEND_UNDRAIN, SEND_REMOVE };

struct lease_round {
    struct leases *leases;
    struct client *client;
    struct buf requests;
    struct {
        struct agent_lease *lease;
        enum lease_request kind;
    } sent[CLIENT_PIPELINE + LEASE_REQUESTS_MAX];
    size_t n_sent;
    uint64_t probing_ms; /* spent so far */
    bool has_success;
    bool has_lost_lease;
    struct err trouble; /* the first error that concerns the server or the token rather than one instance */
};

/* ── the table ── */

static void lease_free(struct leases *l, struct agent_lease *a)
{
    map_remove(&l->by_key, &a->node);
    spec_unref(a->spec);
    free(a);
}

/* Returns the record of an instance, which is created if necessary, or NULL if memory ran out. */
static struct agent_lease *lease_get(struct leases *l, const char *service, const char *id)
{
    uint64_t key = manifest_key(service, id);
    struct agent_lease *a = map_entry(map_first(&l->by_key, key), offsetof(struct agent_lease, node));
    if (a != NULL)
        return a;
    a = calloc(1, sizeof(*a));
    if (a == NULL)
        return NULL;
    strcpy(a->service, service);
    strcpy(a->id, id);
    map_insert(&l->by_key, &a->node, key);
    return a;
}

int leases_init(struct leases *l)
{
    *l = (struct leases){.renew_ms = LEASES_RENEW_MS};
    return map_init(&l->by_key);
}

void leases_fini(struct leases *l)
{
    MAP_FOR_EACH_SAFE (struct agent_lease, a, &l->by_key, node)
        lease_free(l, a);
    map_fini(&l->by_key);
    manifest_free(l->manifest);
}

void leases_set_manifest(struct leases *l, struct manifest *m)
{
    MAP_FOR_EACH (struct agent_lease, a, &l->by_key, node)
        a->item = NULL;
    manifest_free(l->manifest);
    l->manifest = m;
}

void leases_reconnected(struct leases *l)
{
    MAP_FOR_EACH (struct agent_lease, a, &l->by_key, node)
        a->is_registered = false;
}

static int link_items(struct leases *l, struct err *e)
{
    for (size_t i = 0; i < l->manifest->n; i++) {
        const struct manifest_item *item = &l->manifest->items[i];
        struct agent_lease *a = lease_get(l, item->service, item->spec->id);
        if (a == NULL)
            return err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
        a->item = item;
    }
    return 0;
}

/* ── what an earlier agent has left ── */

/* Allows renewals of a container, if it can be probed. A host name is not resolved, because that could block. */
static void start_hold(struct agent_lease *a, const struct reply *listed)
{
    const char *addresses = reply_field_text(listed, "address", "");
    uint16_t port = (uint16_t)reply_field_number(listed, "port", 0);
    snprintf(a->address, sizeof(a->address), "%.*s", (int)strcspn(addresses, ","), addresses);
    *decimal_put(a->port, port) = '\0';
    if (port != 0 && address_is_ip(a->address))
        a->hold_until_ms = clock_mono_ms() + HOLD_MS;
}

/* Returns whether a held container accepts a connection. After one failure, its address may become another's. */
static bool confirm_hold(struct lease_round *r, struct agent_lease *a)
{
    uint64_t start_ms = clock_mono_ms();
    if (start_ms >= a->hold_until_ms || r->probing_ms >= PROBE_BUDGET_MS)
        return false;
    int fd = client_connect(a->address, a->port, PROBE_TIMEOUT_MS, NULL);
    r->probing_ms += clock_mono_ms() - start_ms;
    if (fd < 0) {
        a->hold_until_ms = 0;
        return false;
    }
    close(fd);
    return true;
}

static void adopt(struct leases *l, const struct reply *listed)
{
    const char *service = reply_field_text(listed, "service", "");
    const char *id = reply_field_text(listed, "id", "");
    const char *source = reply_field_text(listed, "source", NULL);
    if (source == NULL || service_name_check(service, NULL) != 0 || instance_id_check(id, NULL) != 0)
        return;
    struct agent_lease *a = lease_get(l, service, id);
    if (a == NULL)
        return; /* Its lease will expire. */
    a->may_be_on_server = true;
    a->is_drained = ascii_has_prefix(source, SOURCE_STOPPING);
    a->is_suspect = a->is_drained || strcmp(reply_field_text(listed, "state", ""), "critical") == 0;
    a->is_container = ascii_has_prefix(attribute_source_origin(source), SOURCE_CONTAINER);
    if (a->is_container && !a->is_suspect)
        start_hold(a, listed);
}

static int survey(struct leases *l, struct client *c, struct err *e)
{
    struct reply r;
    int rc = client_call(c, (const char *const[]){"AGENT", l->manifest->suffix}, 2, &r, e);
    if (rc != 0)
        return rc;
    if (r.type == REPLY_ERROR)
        rc = err_set(e, ERR_UNAVAILABLE, "%s", r.text);
    else
        strcpy(l->surveyed, l->manifest->suffix);
    for (size_t i = 0; i < r.n; i++)
        adopt(l, &r.items[i]);
    reply_fini(&r);
    return rc;
}

/* ── replies ── */

static const char *source_of(const struct agent_lease *a)
{
    return a->spec != NULL ? attribute_text(a->spec, ATTRIBUTE_SOURCE) : NULL;
}

/* Logs that an instance was rejected, unless the reason is the same as before. */
static void refuse(struct leases *l, struct agent_lease *a, const char *reason)
{
    /* The rest of a message may hold numbers that change, such as the use of a quota. */
    uint64_t hash = hash_bytes(reason, strcspn(reason, "0123456789"), 0);
    if (hash != a->refusal_hash)
        log_event(LOG_LEVEL_ERROR, "instance_rejected", "service", a->service, "id", a->id, "source", source_of(a),
                  "reason", reason, "impact", "the agent keeps trying", NULL);
    a->refusal_hash = hash;
    a->has_failed = true;
    l->has_refusal = true;
}

static void on_error(struct lease_round *r, struct agent_lease *a, enum lease_request kind, const struct reply *reply)
{
    if (a->has_failed || kind == SEND_EARLY_REPORT)
        return; /* An earlier error explains this one, or the report will be repeated after REGISTER. */
    if (reply_is_error(reply, "NOLEASE")) {
        a->is_registered = a->may_be_on_server = a->is_drained = false;
        r->has_lost_lease = true;
        return;
    }
    a->has_failed = true;
    bool is_unauthenticated = reply_is_error(reply, "NOAUTH");
    if (is_unauthenticated)
        (void)err_set(&r->trouble, ERR_NOAUTH, "%s", reply->text);
    else if (!reply_is_unavailable(reply))
        refuse(r->leases, a, reply->text);
    else if (r->trouble.code == 0)
        (void)err_set(&r->trouble, ERR_UNAVAILABLE, "%s", reply->text);
}

/* Logs a new registration. A program from Consul expects to send the heartbeats of a TTL check to the agent. */
static void announce(const struct agent_lease *a)
{
    bool has_ttl_check = false;
    for (size_t k = 0; k < a->spec->n_checks; k++)
        has_ttl_check |= a->spec->more->checks[k].type == CHECK_TTL && !a->spec->more->checks[k].is_delegated;
    log_event(LOG_LEVEL_INFO, "registered", "service", a->service, "id", a->id, "source", source_of(a), NULL);
    if (!has_ttl_check)
        return;
    char remedy[ERR_TEXT_MAX];
    snprintf(remedy, sizeof(remedy), "the program must run `rollcall report %s %s passing`", a->service, a->id);
    log_event(LOG_LEVEL_WARN, "ttl_check", "reason", "the agent does not receive heartbeats", "remedy", remedy, NULL);
}

static void on_registered(struct leases *l, struct agent_lease *a, const struct reply *reply)
{
    a->is_registered = a->may_be_on_server = true;
    a->is_suspect = false;
    if (reply->n >= 2) {
        uint32_t timeout_s = attribute_number(a->spec, ATTRIBUTE_RENEW_TIMEOUT);
        l->renew_ms = clock_earlier(l->renew_ms, keepalive_interval_ms((uint64_t)reply->items[1].number, timeout_s));
    }
    if (!a->is_announced)
        announce(a);
    a->is_announced = true;
}

static void on_success(struct lease_round *r, struct agent_lease *a, enum lease_request kind, const struct reply *reply)
{
    r->has_success = true;
    if (kind == SEND_REGISTER)
        on_registered(r->leases, a, reply);
    if (kind == SEND_DRAIN || kind == SEND_UNDRAIN)
        a->is_drained = kind == SEND_DRAIN;
    if (kind != SEND_REMOVE)
        return;
    a->may_be_on_server = false;
    if (reply->number > 0)
        log_event(LOG_LEVEL_INFO, "deregistered", "service", a->service, "id", a->id, NULL);
}

/* Sends the queued requests and handles their replies. Returns 0 or an error of the client. */
static int flush(struct lease_round *r, struct err *e)
{
    int rc = client_send(r->client, &r->requests, e);
    for (size_t i = 0; i < r->n_sent && rc == 0; i++) {
        struct reply reply;
        rc = client_receive(r->client, &reply, e);
        if (rc != 0)
            break;
        if (reply.type == REPLY_ERROR)
            on_error(r, r->sent[i].lease, r->sent[i].kind, &reply);
        else
            on_success(r, r->sent[i].lease, r->sent[i].kind, &reply);
        reply_fini(&reply);
    }
    buf_reset(&r->requests);
    r->n_sent = 0;
    return rc;
}

/* ── requests ── */

static void expect_reply(struct lease_round *r, struct agent_lease *a, enum lease_request kind)
{
    r->sent[r->n_sent].lease = a;
    r->sent[r->n_sent].kind = kind;
    r->n_sent++;
}

/* Queues a request that names the instance, with one more argument unless `extra` is NULL. */
static void queue(struct lease_round *r, struct agent_lease *a, enum lease_request kind, const char *command,
                  const char *extra)
{
    client_encode(&r->requests, (const char *const[]){command, a->service, a->id, extra}, extra != NULL ? 4 : 3);
    expect_reply(r, a, kind);
}

/* Queues the reports of the instance. SEND_EARLY_REPORT selects only those of failures. */
static void queue_reports(struct lease_round *r, struct agent_lease *a, enum lease_request kind)
{
    for (size_t k = 0; k < a->item->spec->n_checks; k++) {
        const struct manifest_report *report = &a->item->reports[k];
        if (report->status == CHECK_NONE || (kind == SEND_EARLY_REPORT && report->status != CHECK_CRITICAL))
            continue;
        char position[sizeof("65535")];
        *decimal_put(position, (uint16_t)(k + 1)) = '\0';
        const char *note = report->output != NULL ? report->output : "";
        const char *const argv[] = {"REPORT", a->service, a->id,   check_status_name(report->status),
                                    note,     "CHECK",    position};
        client_encode(&r->requests, argv, sizeof(argv) / sizeof(argv[0]));
        expect_reply(r, a, kind);
    }
}

static uint64_t hash_reports(const struct manifest_item *item)
{
    uint64_t hash = 0;
    for (size_t k = 0; k < item->spec->n_checks; k++) {
        const char *output = item->reports[k].output != NULL ? item->reports[k].output : "";
        hash = hash_bytes(output, strlen(output), hash + item->reports[k].status);
    }
    return hash;
}

/* Returns whether a REGISTER could put an instance into DNS that does not belong there. */
static bool must_wait(const struct agent_lease *a)
{
    if (a->item->is_draining && !a->may_be_on_server)
        return true;
    /* The server's results are old, and a renewal would end the RENEW_TIMEOUT that overrules them. */
    return a->is_suspect && a->item->awaits_result;
}

/* Queues REGISTER or RENEW, after what must precede it. */
static void queue_renewal(struct lease_round *r, struct agent_lease *a)
{
    if (a->may_be_on_server)
        queue_reports(r, a, SEND_EARLY_REPORT);
    if (a->is_drained && !a->item->is_draining)
        queue(r, a, SEND_UNDRAIN, "DRAIN", "OFF");
    if (a->is_registered) {
        queue(r, a, SEND_RENEW, "RENEW", NULL);
    } else {
        spec_request_encode(&r->requests, a->service, a->spec, NULL, false);
        expect_reply(r, a, SEND_REGISTER);
        a->may_be_on_server = true; /* The reply may get lost. */
    }
    if (a->item->is_draining)
        queue(r, a, SEND_DRAIN, "DRAIN", NULL);
}

/* Queues what an instance of the manifest needs. A request that has failed waits for the next renewal. */
static void queue_wanted(struct lease_round *r, struct agent_lease *a, bool is_renewal)
{
    if (must_wait(a))
        return;
    bool has_new_spec = a->spec == NULL || !spec_equal(a->spec, a->item->spec);
    if (has_new_spec) {
        spec_unref(a->spec);
        a->spec = spec_ref(a->item->spec);
        a->is_registered = false;
    }
    if (!spec_request_fits(a->spec) || a->spec->n_checks > UINT8_MAX) {
        refuse(r->leases, a, "too many tags, metadata entries, ports and checks");
        return;
    }
    uint64_t reports_hash = hash_reports(a->item);
    bool is_lost = !a->is_registered && !a->has_failed;
    bool must_renew = is_renewal || has_new_spec || is_lost;
    bool must_report = a->is_registered && reports_hash != a->reports_hash;
    if (!must_renew && !must_report)
        return;
    if (!a->has_failed)
        a->refusal_hash = 0;
    a->has_failed = false;
    a->reports_hash = reports_hash;
    if (must_renew)
        queue_renewal(r, a);
    queue_reports(r, a, SEND_REPORT);
}

static void queue_unwanted(struct lease_round *r, struct agent_lease *a, bool is_renewal)
{
    bool is_leftover = a->spec == NULL; /* A source that is still listing may yet want it. */
    const struct manifest *m = r->leases->manifest;
    if (!a->may_be_on_server)
        return;
    if (is_leftover && a->is_container && m->may_lack_containers) {
        if (is_renewal && confirm_hold(r, a))
            queue(r, a, SEND_RENEW, "RENEW", NULL);
        return;
    }
    if (is_leftover && !m->is_complete)
        return;
    bool is_first_attempt = a->is_registered || !a->has_failed;
    if (!is_first_attempt && !is_renewal)
        return;
    a->is_registered = a->has_failed = false;
    bool has_crashed = manifest_crashes_contain(&m->crashes, a->node.hash);
    queue(r, a, SEND_REMOVE, "DEREGISTER", has_crashed ? "CRASHED" : NULL);
}

/* Handles either the instances of the manifest or the others. */
static int run_pass(struct lease_round *r, bool is_wanted, bool is_renewal, struct err *e)
{
    MAP_FOR_EACH (struct agent_lease, a, &r->leases->by_key, node) {
        if (is_wanted && a->item != NULL)
            queue_wanted(r, a, is_renewal);
        if (!is_wanted && a->item == NULL)
            queue_unwanted(r, a, is_renewal);
        int rc = r->n_sent >= CLIENT_PIPELINE / 2 ? flush(r, e) : 0;
        if (rc != 0)
            return rc;
    }
    return flush(r, e);
}

/* Frees the records of instances that are gone, or that the token may not remove, whose leases then expire. */
static void forget_removed(struct leases *l)
{
    MAP_FOR_EACH_SAFE (struct agent_lease, a, &l->by_key, node) {
        bool is_refused = a->has_failed && a->refusal_hash != 0;
        if (a->item == NULL && (!a->may_be_on_server || is_refused))
            lease_free(l, a);
    }
}

int leases_round(struct leases *l, struct client *c, bool is_renewal, struct err *e)
{
    struct lease_round r = {.leases = l, .client = c};
    if (is_renewal)
        l->has_refusal = false;
    int rc = link_items(l, e);
    if (rc == 0 && strcmp(l->surveyed, l->manifest->suffix) != 0)
        rc = survey(l, c, e);
    if (rc == 0) /* A replacement comes before the removal, so that the service is never empty. */
        rc = run_pass(&r, true, is_renewal, e);
    if (rc == 0 && r.has_lost_lease)
        rc = run_pass(&r, true, false, e);
    if (rc == 0)
        rc = run_pass(&r, false, is_renewal, e);
    buf_fini(&r.requests);
    if (rc != 0)
        return rc;
    forget_removed(l);
    l->must_retry = r.trouble.code != 0;
    *e = r.trouble;
    /* A node that handles some requests is kept. The others may concern a blocked ID, or a store that is only slow. */
    if (r.trouble.code == ERR_UNAVAILABLE && r.has_success)
        return 0;
    return r.trouble.code;
}
