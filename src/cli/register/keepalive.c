/* Keeps one instance registered for `rollcall run` and `rollcall register --keep`.
 *
 * Connection failures, UNAVAILABLE, LIMIT, QUOTA and BLOCKED are retried with backoff. Any other error ends the command
 * only before the first registration. Afterwards it is retried on a new connection, for which the client reads
 * client.conf and its token and CA files again. */
#include "cli/register/keepalive.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "client/cmdline/screen.h"
#include "platform/sys/sd_notify.h"

/* After a rollback, the service may have no instance until the next attempt. */
#define SUPERSEDED_RETRY_MS 500

static struct keepalive *keepalive_of(struct lease_client *c)
{
    return CONTAINER_OF(c, struct keepalive, client);
}

/* Sets the text that `systemctl status` shows. The unit stays active while the instance is not registered, so this is
 * where an operator sees the difference. */
static void set_unit_status(const char *state, const char *detail)
{
    char line[ERR_TEXT_MAX + 64];
    snprintf(line, sizeof(line), "STATUS=%s %s", state, detail);
    line[strcspn(line, "\n")] = '\0'; /* A second line would be another assignment. */
    sd_notify_send(line);
}

/* ── callbacks ── */

/* Judges a ready instance by its port, and starts over at a new address. */
static void update_port_check(struct keepalive *k)
{
    const struct registration *r = k->registration;
    if (r->is_unready || strcmp(k->port_address, r->address) == 0)
        return;
    CSTR_COPY(k->port_address, r->address);
    uint16_t port = (uint16_t)number_or(r->port, UINT16_MAX, 0);
    bool applies = port_check_init(&k->port, r->address, port, r->is_udp, registration_meta(r, PORT_CHECK_KEY));
    k->port.cover = registration_port_cover(r);
    k->lease.port = applies && k->port.cover != PORT_EXEMPT ? &k->port : NULL;
}

static int update_own_address(struct keepalive *k, struct err *e)
{
    const struct own_address before = *k->own_address;
    int rc = own_address_update(k->own_address, &k->client.client, k->was_registered, e);
    k->lease.has_new_spec |= strcmp(before.text, k->own_address->text) != 0;
    return rc;
}

static int prepare(struct lease_client *c, bool is_renewal, struct err *e)
{
    struct keepalive *k = keepalive_of(c);
    if (k->lease.goal != LEASE_SERVED)
        return 0;
    int rc = k->own_address != NULL ? update_own_address(k, e) : 0;
    update_port_check(k);
    return rc;
}

static void encode_register(struct lease_client *c, struct lease *l, struct buf *requests)
{
    struct keepalive *k = keepalive_of(c);
    const char *argv[REGISTRATION_ARGC_MAX + 4];
    size_t argc = registration_argv(k->registration, l->holder, argv);
    if (k->stated_id != NULL) {
        argv[argc++] = attribute_table[ATTRIBUTE_STATED_ID].keyword;
        argv[argc++] = k->stated_id;
    }
    bool has_port_check = port_check_text(l->port) != NULL;
    k->is_amendment = k->was_registered && k->reason[0] == '\0' && has_port_check != k->has_port_check;
    k->has_port_check = has_port_check;
    if (has_port_check) {
        argv[argc++] = attribute_table[ATTRIBUTE_CHECK].keyword;
        argv[argc++] = port_check_text(l->port);
    }
    client_encode(requests, argv, argc);
}

static void on_registered(struct keepalive *k, const struct reply *reply)
{
    if (k->id[0] != '\0' && strcmp(k->id, k->lease.id) != 0) { /* The ID is derived from a new address. */
        strcpy(k->replaced.id, k->id);
        k->replaced.may_be_on_server = true;
    } else if (k->is_amendment) {
        return;
    }

    strcpy(k->id, k->lease.id);
    k->reason[0] = '\0';
    if (k->registration->is_unready) {
        set_unit_status("Starting as", k->id);
        return;
    }

    struct buf out = {0};
    bool is_first = !k->was_registered;
    registration_describe(k->registration, reply, k->cli->is_json, is_first ? REGISTERED_FIRST : REGISTERED_AGAIN,
                          &out);
    screen_print_to(k->messages, &out);
    buf_fini(&out);

    set_unit_status("Registered as", k->lease.id);
    if (is_first) {
        registration_comment_on_name(k->registration, k->cli->is_json);
        registration_comment_on_checks(k->registration, &k->client.client);
    }

    k->was_registered = true;
    k->retries_all_errors = true;
}

static void on_outcome(struct lease_client *c, struct lease *l, enum lease_outcome outcome, const struct reply *reply)
{
    struct keepalive *k = keepalive_of(c);
    if (l == &k->replaced)
        l->may_be_on_server = false; /* After a failure, its lease is left to expire. */
    else if (outcome == OUTCOME_REGISTERED)
        on_registered(k, reply);
    else if (outcome == OUTCOME_DRAINED && reply->number > 0)
        k->safe_ms = clock_mono_ms() + (uint64_t)reply->number * 1000;
    else if (reply->type == REPLY_ERROR && outcome != OUTCOME_IGNORED)
        CSTR_COPY(k->error_reply, reply->text);
}

static void on_port(struct lease_client *c, struct lease *l, enum port_event event)
{
    if (event == PORT_UNCHECKED)
        cli_fail(CLI_OK, "warning: the port is not checked: %s", l->port->note);
    else if (event == PORT_CHANGED)
        cli_fail(CLI_OK, "the port check is %s: %s", check_status_name(l->port->state.status), l->port->note);
}

void keepalive_init(struct keepalive *k, struct cli *cli, const struct registration *r, FILE *messages)
{
    static const struct lease_callbacks callbacks = {
        .prepare = prepare, .encode_register = encode_register, .on_outcome = on_outcome, .on_port = on_port};
    *k = (struct keepalive){
        .cli = cli,
        .registration = r,
        .messages = messages,
        .lease = {.service = r->service, .goal = LEASE_SERVED, .renew_timeout_s = registration_renew_timeout_s(r)},
        .replaced = {.service = r->service, .goal = LEASE_REMOVED},
    };
    snprintf(k->lease.holder, sizeof(k->lease.holder), "%d-%" PRIu64, (int)getpid(), clock_wall_us());
    if (r->holder != NULL)
        CSTR_COPY(k->lease.holder, r->holder);
    lease_client_init(&k->client, &callbacks, &cli->settings, &cli->client);
    list_push(&k->client.leases, &k->lease.link);
    list_push(&k->client.leases, &k->replaced.link);
}

/* ── registering and renewing ── */

/* Prints the reason unless it repeats the previous one, and schedules a retry. Returns CLI_OK. */
static int retry_later(struct keepalive *k, const char *reason)
{
    if (strcmp(k->reason, reason) != 0) {
        cli_fail(CLI_UNREACHABLE, "%s; retrying", reason);
        set_unit_status(k->was_registered ? "NOT RENEWED:" : "NOT REGISTERED:", reason);
    }
    CSTR_COPY(k->reason, reason);
    lease_client_back_off(&k->client);
    if (k->lease.is_superseded && k->client.client.fd >= 0)
        k->client.due_ms = MIN(k->client.due_ms, clock_mono_ms() + SUPERSEDED_RETRY_MS);
    return CLI_OK;
}

/* Schedules a retry and returns CLI_OK, or prints the refusal and returns CLI_REFUSED. */
static int handle_refusal(struct keepalive *k)
{
    const char *reply = k->error_reply;
    bool is_limited = ascii_has_prefix(reply, "LIMIT") || ascii_has_prefix(reply, "QUOTA");
    if (is_limited || ascii_has_prefix(reply, "BLOCKED"))
        return retry_later(k, reply);
    bool is_invalid = !k->was_registered && !k->registration->is_unready && ascii_has_prefix(reply, "BADARG");
    if (is_invalid || !k->retries_all_errors)
        return cli_fail(CLI_REFUSED, "%s", reply);
    client_failover(&k->client.client);
    return retry_later(k, reply);
}

static int connect_and_sync(struct keepalive *k, struct err *e)
{
    k->error_reply[0] = '\0';
    if (k->client.client.fd < 0) {
        lease_client_reload(&k->client);
        int rc = lease_client_open(&k->client, e);
        if (rc != 0)
            return rc;
    }
    return lease_client_sync(&k->client, e);
}

int keepalive_step(struct keepalive *k)
{
    struct err e = {.code = 0};
    (void)!lease_client_tend(&k->client, &e); /* The renewal that a failure causes reports it, if it lasts. */
    if (clock_mono_ms() < k->client.due_ms)
        return CLI_OK;
    bool is_renewal = k->lease.is_registered;
    int rc = connect_and_sync(k, &e);
    if (rc == ERR_IO && is_renewal) /* The server may just have restarted. */
        rc = connect_and_sync(k, &e);
    if (rc == 0)
        return k->error_reply[0] == '\0' ? CLI_OK : handle_refusal(k);
    bool is_transient = rc == ERR_IO || rc == ERR_UNAVAILABLE;
    if (is_transient || k->retries_all_errors)
        return retry_later(k, e.text);
    return cli_fail_err(&e);
}

void keepalive_restart(struct keepalive *k)
{
    if (!k->lease.is_registered) /* The connection may have been idle for long. */
        client_close(&k->client.client);
    k->lease.goal = LEASE_SERVED;
    k->lease.has_new_spec = true;
    k->lease.is_superseded = false;
    k->client.due_ms = 0;
}

/* ── stopping ── */

/* Reaches the goal at once, through `command`. Prints any error and returns the exit status. */
static int reach_goal(struct keepalive *k, enum lease_goal goal, const char *command)
{
    struct err e = {.code = 0};
    k->lease.goal = goal;
    k->error_reply[0] = '\0';
    int rc = k->lease.may_be_on_server ? lease_client_sync_now(&k->client, &e) : 0;
    k->client.due_ms = UINT64_MAX;
    if (k->lease.has_failed && k->error_reply[0] != '\0')
        return cli_fail(CLI_REFUSED, "%s failed: %s", command, k->error_reply);
    return rc == 0 ? CLI_OK : cli_fail_err(&e);
}

void keepalive_drain(struct keepalive *k)
{
    (void)reach_goal(k, LEASE_DRAINED, "DRAIN");
}

int keepalive_end(struct keepalive *k, bool has_crashed)
{
    k->client.timeout_ms = MIN(k->client.timeout_ms, LEASE_EXIT_TIMEOUT_MS);
    int status = reach_goal(k, has_crashed ? LEASE_CRASHED : LEASE_REMOVED, "DEREGISTER");
    client_close(&k->client.client);
    return status;
}
