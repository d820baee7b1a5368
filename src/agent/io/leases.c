/* Decides which instances the agent registers, drains or deregisters, and encodes their requests.
 *
 * Each instance of the manifest, and each that an earlier agent has left, has a lease. Before each round of requests,
 * this file derives the goals of the leases from the manifest.
 *
 * A leftover container is renewed only if its port accepts connections or its engine lists it, because it may have
 * ended with its engine. The agent does not wait for a second engine: the first may already have given a removed
 * container's address to another. */
#include "agent/io/leases.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/must.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "client/spec_request.h"
#include "model/registry/check.h"
#include "model/spec/skipped.h"
#include "platform/net/dial_blocking.h"
#include "platform/sys/sd_notify.h"

#define RETAIN_MS        300000 /* how long a container of an earlier agent is renewed without its engine */
#define PROBE_TIMEOUT_MS 100    /* The container is on this host. */
#define PROBE_BUDGET_MS  500    /* per round, so that probes cannot delay the other renewals much */
#define KEEP_DIR         "/run/rollcall-keep/"

struct agent_lease {
    struct map_node node; /* The hash is spec_key. */
    struct lease lease;
    struct port_check port_check; /* that of `lease` */
    char service[SERVICE_NAME_MAX + 1];
    const struct manifest_item *item;   /* NULL if the instance is to be deregistered */
    struct instance_spec *spec;         /* counted; what this agent has last wanted, or NULL */
    uint64_t reports_hash;              /* of the reports that were last seen */
    uint64_t refusal_hash;              /* of the error that was last logged, or 0 after a success */
    struct buf refusal;                 /* that error and its remedy, as a line for sd_notify */
    bool is_suspect;                    /* An earlier agent has left it critical or drained. */
    bool is_announced;                  /* Its registration has been logged. */
    bool has_unseen_crash;              /* It has crashed before its registration, which must be made up for. */
    bool has_result[LEASE_REPORTS_MAX]; /* for each check: the server may have a result, which a failure must replace */

    /* For an instance that an earlier agent has left. */
    bool is_container;
    uint64_t watched_endpoint;         /* the endpoint_hash of where it has seen a listener, or 0 */
    uint64_t retain_until_ms;          /* 0 if it is not to be renewed */
    char address[IP_ADDRESS_TEXT_MAX]; /* where it is probed before each renewal */
    char port[sizeof("65535")];
};

/* ── the table ── */

static void lease_free(struct leases *l, struct agent_lease *a)
{
    map_remove(&l->by_key, &a->node);
    list_remove(&a->lease.link);
    spec_unref(a->spec);
    buf_fini(&a->refusal);
    free(a);
}

/* Returns the record of an instance, which is created if necessary. */
static struct agent_lease *lease_get(struct leases *l, const char *service, const char *id)
{
    uint64_t key = spec_key(service, id);
    struct agent_lease *a = map_entry(map_first(&l->by_key, key), offsetof(struct agent_lease, node));
    if (a != NULL)
        return a;
    a = xcalloc(1, sizeof(*a));
    strcpy(a->service, service);
    a->lease = (struct lease){.service = a->service};
    strcpy(a->lease.id, id);
    strcpy(a->lease.holder, l->manifest->suffix); /* It outlasts a restart, as the registrations do. */
    map_insert(&l->by_key, &a->node, key);
    list_push(&l->client.leases, &a->lease.link);
    return a;
}

/* ── what an earlier agent has left ── */

/* Allows renewals of a container, if it can be probed. A host name is not resolved, because that could block. */
static void start_retention(struct agent_lease *a, const struct reply *listed)
{
    const char *addresses = reply_field_text(listed, "address", "");
    uint16_t port = (uint16_t)reply_field_number(listed, "port", 0);
    CSTR_COPY_UNTIL(a->address, addresses, ",");
    *decimal_put(a->port, port) = '\0';
    if (port != 0 && address_is_ip(a->address))
        a->retain_until_ms = clock_mono_ms() + RETAIN_MS;
}

/* Returns whether a retained container accepts a connection. After one failure, its address may become another's. */
static bool confirm_retention(struct leases *l, struct agent_lease *a)
{
    uint64_t start_ms = clock_mono_ms();
    if (start_ms >= a->retain_until_ms || l->probing_ms >= PROBE_BUDGET_MS)
        return false;
    bool is_open = dial_is_open(a->address, a->port, PROBE_TIMEOUT_MS);
    l->probing_ms += clock_mono_ms() - start_ms;
    if (!is_open)
        a->retain_until_ms = 0;
    return is_open;
}

static void assume_results(struct agent_lease *a)
{
    memset(a->has_result, true, sizeof(a->has_result));
}

static uint64_t endpoint_hash(const char *address, uint16_t port)
{
    return hash_text(address, port);
}

/* Returns whether the check is that of a port that has lost its listener, and not of one that is only suspected. */
static bool shows_lost_listener(const struct reply *listed, const struct reply *check)
{
    bool is_critical = check_status_parse(reply_field_text(check, "status", "")) == CHECK_CRITICAL;
    bool is_closed = finding_parse(reply_field_text(listed, "finding", "")) == FINDING_CLOSED;
    bool is_suspected = is_closed || reply_field(check, "witness") != NULL;
    return check_is_of_port(reply_field_text(check, "check", "")) && is_critical && !is_suspected;
}

static void adopt(struct leases *l, const struct reply *listed)
{
    const char *service = reply_field_text(listed, "service", "");
    const char *id = reply_field_text(listed, "id", "");
    const char *source = reply_field_text(listed, "source", NULL);
    if (source == NULL || stored_service_name_check(service, NULL) != 0 || instance_id_check(id, NULL) != 0)
        return;
    struct agent_lease *a = lease_get(l, service, id);
    const char *holder = reply_field_text(listed, "holder", "");
    if (a->lease.may_be_on_server) {
        a->lease.names_holder &= holder[0] != '\0'; /* A backup has no holders. */
        return;
    }

    a->lease.may_be_on_server = true;
    a->lease.names_holder = strcmp(holder, a->lease.holder) == 0;
    bool is_stopping = reply_field_is_true(listed, "stopping");
    a->is_suspect = is_stopping || strcmp(reply_field_text(listed, "state", ""), "critical") == 0;
    bool is_starting = strcmp(reply_field_text(listed, "state", ""), "starting") == 0;
    const struct reply *checks = reply_field_list(listed, "checks");
    if (!is_starting || checks->n != 1)
        assume_results(a);
    if (checks->n > 0 && shows_lost_listener(listed, &checks->items[0])) {
        uint16_t port = (uint16_t)reply_field_number(listed, "port", 0);
        a->watched_endpoint = endpoint_hash(reply_field_text(listed, "address", ""), port);
    }

    a->is_container = ascii_has_prefix(source, SOURCE_CONTAINER);
    if (a->is_container && !a->is_suspect)
        start_retention(a, listed);
}

static int survey(struct leases *l, struct err *e)
{
    struct reply r;
    int rc = client_call(&l->client.client, (const char *const[]){"AGENT", l->manifest->suffix}, 2, &r, e);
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

/* ── the log ── */

static const char *source_of(const struct agent_lease *a)
{
    return a->spec != NULL ? attribute_text(a->spec, ATTRIBUTE_SOURCE) : NULL;
}

/* Logs that an instance was rejected, unless the reason is the same as before. */
static void refuse(struct agent_lease *a, const char *reason)
{
    /* The rest of a message may hold numbers that change, such as the use of a quota. */
    uint64_t hash = hash_bytes(reason, strcspn(reason, "0123456789"), 0);
    if (hash == a->refusal_hash)
        return;
    a->refusal_hash = hash;
    char remedy[ERR_TEXT_MAX];
    bool lacks_right = leases_find_remedy(reason, a->service, remedy);
    buf_reset(&a->refusal);
    buf_printf(&a->refusal, "STATUS=cannot register %s: %.*s", a->service, (int)strcspn(reason, "\r\n"), reason);
    if (lacks_right)
        buf_printf(&a->refusal, "; %s", remedy);
    log_event(LOG_LEVEL_ERROR, "instance_rejected", "service", a->service, "id", a->lease.id, "source", source_of(a),
              "reason", reason, "impact", "the agent keeps trying", lacks_right ? "remedy" : NULL, remedy, NULL);
}

bool leases_find_remedy(const char *error, const char *service, char out[ERR_TEXT_MAX])
{
    char token[64];
    if (sscanf(error, "NOPERM token \"%63[A-Za-z0-9._@-]", token) != 1)
        return false;
    if (service_name_is_in_dns(service))
        snprintf(out, ERR_TEXT_MAX, "on a server, run `sudo rollcall token grant %s write=%s`", token, service);
    else
        service_name_explain_dot(service, out); /* The right would not make it resolve. */
    return true;
}

void leases_warn_of_name(const char *service, const char *source)
{
    char reason[ERR_TEXT_MAX];
    if (!service_name_is_in_dns(service))
        log_event(LOG_LEVEL_WARN, "service_hidden", "service", service, "source", source, "reason",
                  service_name_explain_dot(service, reason), NULL);
}

/* Makes one current refusal the status of the agent's unit, where `rollcall doctor` reads it. */
static void update_status(struct leases *l)
{
    const char *status = "STATUS=";
    MAP_FOR_EACH (struct agent_lease, a, &l->by_key, node)
        if (a->item != NULL && a->refusal_hash != 0)
            status = buf_cstr(&a->refusal);
    uint64_t hash = hash_text(status, 0);
    if (hash != l->status_hash)
        sd_notify_send(status);
    l->status_hash = hash;
}

void leases_list_skipped(struct leases *l, struct buf *out)
{
    buf_puts(out, buf_cstr(&l->manifest->skipped));
    MAP_FOR_EACH (struct agent_lease, a, &l->by_key, node) {
        char name[SOURCE_MAX + 1];
        const char *source = ascii_after_prefix(cstr_or_empty(source_of(a)), SOURCE_CONTAINER);
        if (a->item == NULL || a->refusal_hash == 0 || source == NULL)
            continue;
        CSTR_COPY_UNTIL(name, source, " ");
        skipped_add(out, a->service, name, buf_cstr(&a->refusal) + strlen("STATUS="));
    }
    skipped_shorten(out);
}

/* Logs a new registration. A program from Consul expects to send the heartbeats of a TTL check to the agent. */
static void announce(const struct agent_lease *a)
{
    bool has_ttl_check = false;
    for (size_t k = 0; k < a->spec->n_checks; k++)
        has_ttl_check |= a->spec->more->checks[k].type == CHECK_TTL && !a->spec->more->checks[k].is_delegated;
    log_event(LOG_LEVEL_INFO, "registered", "service", a->service, "id", a->lease.id, "source", source_of(a), NULL);
    leases_warn_of_name(a->service, source_of(a));
    if (!has_ttl_check)
        return;
    char remedy[ERR_TEXT_MAX];
    snprintf(remedy, sizeof(remedy), "the program must run `rollcall report %s %s passing`", a->service, a->lease.id);
    log_event(LOG_LEVEL_WARN, "ttl_check", "reason", "the agent does not receive heartbeats", "remedy", remedy, NULL);
}

static void on_outcome(struct lease_client *c, struct lease *lease, enum lease_outcome outcome,
                       const struct reply *reply)
{
    struct agent_lease *a = CONTAINER_OF(lease, struct agent_lease, lease);
    if (a->has_unseen_crash && (outcome == OUTCOME_REGISTERED || outcome == OUTCOME_REFUSED)) {
        a->has_unseen_crash = false;
        lease->goal = LEASE_CRASHED; /* The same round then deregisters it. */
    }
    if (outcome == OUTCOME_REGISTERED) {
        if (!a->is_announced)
            announce(a);
        a->is_announced = true;
        a->is_suspect = false;
    } else if (outcome == OUTCOME_REMOVED && reply->number > 0) {
        log_event(LOG_LEVEL_INFO, "deregistered", "service", a->service, "id", a->lease.id, NULL);
    } else if (outcome == OUTCOME_REFUSED) {
        refuse(a, reply->text);
    }
}

static void on_port(struct lease_client *c, struct lease *lease, enum port_event event)
{
    struct agent_lease *a = CONTAINER_OF(lease, struct agent_lease, lease);
    port_check_log(&a->port_check, event, a->service, lease->id);
}

/* ── requests ── */

static void encode_register(struct lease_client *c, struct lease *lease, struct buf *requests)
{
    struct agent_lease *a = CONTAINER_OF(lease, struct agent_lease, lease);
    const char *port_check = port_check_text(lease->port);
    struct instance_spec *spec = port_check != NULL ? spec_with_port_check(a->spec, port_check) : spec_ref(a->spec);
    spec_request_encode(requests, a->service, spec, NULL, lease->holder, false);
    spec_unref(spec);
}

static size_t encode_reports(struct lease_client *c, struct lease *lease, bool only_failures, struct buf *requests)
{
    struct agent_lease *a = CONTAINER_OF(lease, struct agent_lease, lease);
    size_t n = 0;
    for (size_t k = 0; a->item != NULL && k < a->item->spec->n_checks; k++) {
        struct check_report stated = a->item->reports[k].stated;
        if (stated.status == CHECK_NONE || (only_failures && stated.status != CHECK_CRITICAL))
            continue;

        bool has_result = a->has_result[k] || a->item->spec->more->checks[k].initial != CHECK_NONE;
        if (stated.status == CHECK_CRITICAL && a->item->is_starting && !has_result)
            continue;
        a->has_result[k] = true;

        char position[sizeof("65535")];
        *decimal_put(position, (uint16_t)(k + 1)) = '\0';
        stated.check = position;
        stated.passed_age_ms = check_passed_age_ms(a->item->reports[k].passed_ms, clock_mono_ms());

        struct report_command command;
        size_t argc = report_command_init(&command, a->service, a->lease.id, &stated);
        client_encode(requests, command.argv, argc);
        n++;
    }
    return n;
}

/* ── goals ── */

static uint64_t hash_reports(const struct manifest_item *item)
{
    uint64_t hash = item->is_starting;
    for (size_t k = 0; k < item->spec->n_checks; k++) {
        const struct check_report *report = &item->reports[k].stated;
        hash = hash_text(cstr_or_empty(report->note), hash + report->status);
        hash += report->failing_s;
    }
    return hash;
}

/* Judges a new definition by its port. The state directory may not have what an earlier agent has seen, and a dead
 * daemon must not return to DNS for that reason. */
static void start_port_check(const struct leases *l, struct agent_lease *a)
{
    char address[ADDRESS_TEXT_MAX];
    bool applies = port_check_define(&a->port_check, a->spec, a->item->cover, l->state_path);
    a->lease.port = applies ? &a->port_check : NULL;
    if (a->lease.port != NULL && endpoint_hash(spec_address(a->spec, address), a->spec->port) == a->watched_endpoint)
        port_check_assume_listener(a->lease.port);
}

/* Notes what has changed in an instance of the manifest, and returns its goal. */
static enum lease_goal update_wanted(const struct leases *l, struct agent_lease *a)
{
    /* The server's results are old, and a renewal would end the RENEW_TIMEOUT that overrules them. */
    if (a->is_suspect && a->item->awaits_result)
        return LEASE_IDLE;

    if (a->spec == NULL || !spec_equal(a->spec, a->item->spec)) {
        if (a->spec != NULL && !spec_same_checks(a->spec, a->item->spec))
            assume_results(a);
        spec_unref(a->spec);
        a->spec = spec_ref(a->item->spec);
        a->lease.has_new_spec = true;
        a->lease.renew_timeout_s = attribute_number(a->spec, ATTRIBUTE_RENEW_TIMEOUT);
        start_port_check(l, a);
    }

    if (!spec_request_fits(a->spec) || a->spec->n_checks > LEASE_REPORTS_MAX) {
        refuse(a, "too many tags, metadata entries, ports and checks");
        return LEASE_IDLE;
    }
    if (!a->lease.has_failed)
        a->refusal_hash = 0;

    uint64_t reports_hash = hash_reports(a->item);
    a->lease.has_new_reports |= reports_hash != a->reports_hash;
    a->reports_hash = reports_hash;
    return a->item->is_draining ? LEASE_DRAINED : LEASE_SERVED;
}

/* Returns whether the instance's file is marked as one whose instances outlast this host; see rollcall-agent(8). */
static bool outlasts_host(const struct agent_lease *a)
{
    char path[sizeof(KEEP_DIR) + SOURCE_MAX];
    const char *name = ascii_after_prefix(cstr_or_empty(source_of(a)), "file ");
    if (name == NULL)
        return false;
    snprintf(path, sizeof(path), KEEP_DIR "%.*s", (int)strcspn(name, " "), name);
    return access(path, F_OK) == 0;
}

/* Returns whether the engine has the container of a leftover, but has not told enough to judge it. */
static bool is_uninspected(struct manifest *m, const struct agent_lease *a)
{
    char id[INSTANCE_ID_MAX + 1];
    CSTR_COPY_UNTIL(id, a->lease.id, "-");
    return strstr(buf_cstr(&m->uninspected), id) != NULL;
}

static enum lease_goal goal_of_unwanted(struct leases *l, struct agent_lease *a, bool is_renewal)
{
    struct manifest *m = l->manifest;
    if (a->has_unseen_crash)
        return LEASE_SERVED;            /* Without reports, it is only `starting`. */
    bool is_leftover = a->spec == NULL; /* A source that is still listing may yet want it. */
    bool awaits_inspection = is_leftover && a->is_container && is_uninspected(m, a);
    if (awaits_inspection && a->retain_until_ms != 0)
        a->retain_until_ms = clock_mono_ms() + RETAIN_MS;
    bool awaits_engine = awaits_inspection || (is_leftover && a->is_container && m->may_lack_containers);
    if (awaits_engine && is_renewal && confirm_retention(l, a))
        return LEASE_KEPT;
    bool awaits_listing = is_leftover && !m->is_complete;
    if (awaits_engine || awaits_listing || outlasts_host(a))
        return LEASE_IDLE;
    return manifest_crashes_contain(&m->crashes, a->node.hash) ? LEASE_CRASHED : LEASE_REMOVED;
}

/* Frees the records of instances that are gone, or that the token may not remove, whose leases then expire. */
static void forget_removed(struct leases *l)
{
    MAP_FOR_EACH_SAFE (struct agent_lease, a, &l->by_key, node) {
        bool has_tried_removal = a->lease.planned_goal == LEASE_REMOVED || a->lease.planned_goal == LEASE_CRASHED;
        bool is_refused = has_tried_removal && a->lease.has_failed && a->refusal_hash != 0;
        if (a->has_unseen_crash)
            a->has_unseen_crash = a->item == NULL && manifest_crashes_contain(&l->manifest->crashes, a->node.hash);
        bool is_wanted = a->item != NULL || a->has_unseen_crash;
        if (!is_wanted && (!a->lease.may_be_on_server || is_refused))
            lease_free(l, a);
    }
}

static int set_goals(struct lease_client *c, bool is_renewal, struct err *e)
{
    struct leases *l = CONTAINER_OF(c, struct leases, client);
    forget_removed(l);
    if (strcmp(l->surveyed, l->manifest->suffix) != 0) {
        int rc = survey(l, e);
        if (rc != 0)
            return rc;
    }
    l->probing_ms = 0;
    MAP_FOR_EACH (struct agent_lease, a, &l->by_key, node)
        a->lease.goal = a->item != NULL ? update_wanted(l, a) : goal_of_unwanted(l, a, is_renewal);
    update_status(l);
    return 0;
}

/* ── life cycle ── */

void leases_init(struct leases *l, struct client_settings *settings, const struct client_options *options)
{
    static const struct lease_callbacks callbacks = {.prepare = set_goals,
                                                     .encode_register = encode_register,
                                                     .encode_reports = encode_reports,
                                                     .on_outcome = on_outcome,
                                                     .on_port = on_port};
    *l = (struct leases){.manifest = NULL};
    lease_client_init(&l->client, &callbacks, settings, options);
    l->client.renew_ms = LEASES_RENEW_MS;
}

void leases_fini(struct leases *l)
{
    client_close(&l->client.client);
    MAP_FOR_EACH_SAFE (struct agent_lease, a, &l->by_key, node)
        lease_free(l, a);
    map_fini(&l->by_key);
    manifest_free(l->manifest);
}

/* Gives a lease to each instance that has come and crashed since the last round, or while no server responded. */
static void add_unseen_crashes(struct leases *l)
{
    const struct manifest_crashes *crashes = &l->manifest->crashes;
    for (; l->n_crashes_seen < crashes->n_added; l->n_crashes_seen++) {
        const struct manifest_crash *crash = &crashes->ring[l->n_crashes_seen % MANIFEST_CRASHES_MAX];
        if (crash->key == 0)
            continue;
        struct agent_lease *a = lease_get(l, crash->service, crash->spec->id);
        if (a->item != NULL || a->lease.may_be_on_server)
            continue;
        spec_unref(a->spec);
        a->spec = spec_ref(crash->spec);
        a->has_unseen_crash = true;
    }
}

void leases_survey_again(struct leases *l)
{
    l->surveyed[0] = '\0';
}

void leases_set_manifest(struct leases *l, struct manifest *m)
{
    MAP_FOR_EACH (struct agent_lease, a, &l->by_key, node)
        a->item = NULL;
    manifest_free(l->manifest);
    l->manifest = m;
    for (size_t i = 0; i < m->n; i++)
        lease_get(l, m->items[i].service, m->items[i].spec->id)->item = &m->items[i];
    add_unseen_crashes(l);
    forget_removed(l);
}
