/* Sends REGISTER once, then RENEW every third of the lease, so that two renewals may be lost. With a
 * RENEW_TIMEOUT, it renews at least four times in that period, which leaves time for a failover.
 *
 * After NOLEASE (a server restart or a deregistration), the client registers again. Connection failures, UNAVAILABLE
 * and LIMIT are retried with backoff. With several cluster nodes, the first two also cause a failover to the next node,
 * and the timeout is at most a third of the lease. Any other error ends the command only before the first registration.
 * Afterwards it is retried on a new connection, for which the client reads client.conf and its token and CA files
 * again. */
#include "cli/keepalive.h"

#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/io/clock.h"
#include "cli/json.h"
#include "client/cmdline/screen.h"
#include "platform/sys/sd_notify.h"

#define DEREGISTER_TIMEOUT_MS 1000  /* if deregistration times out, the lease is left to expire */
#define PERMANENT_RENEW_MS    10000 /* interval for re-registering a permanent instance, in case the server lost it */

void keepalive_init(struct keepalive *k, struct cli *cli, const struct registration *r, FILE *messages)
{
    *k = (struct keepalive){
        .cli = cli,
        .registration = r,
        .messages = messages,
        .options = cli->client,
        .backoff = backoff_new(),
        .next_ms = clock_mono_ms(),
    };
    client_init(&k->client, &k->options);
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

/* Marks the instance as not registered, and schedules a retry with backoff, early enough to save the lease. Prints the
 * reason unless it repeats the previous one. Always returns CLI_OK. */
static int schedule_retry(struct keepalive *k, const char *reason)
{
    if (k->backoff.ms == 0 || strcmp(k->reason, reason) != 0) {
        (void)cli_fail(CLI_UNREACHABLE, "%s; retrying", reason);
        set_unit_status(k->was_registered ? "NOT RENEWED:" : "NOT REGISTERED:", reason);
    }
    snprintf(k->reason, sizeof(k->reason), "%s", reason);
    k->is_registered = false;
    uint64_t pause_ms = backoff_next_ms(&k->backoff);
    if (k->renew_ms > 0)
        pause_ms = clock_earlier(pause_ms, k->renew_ms);
    k->next_ms = clock_mono_ms() + pause_ms;
    return CLI_OK;
}

/* Handles an error of the client. Schedules a retry and returns CLI_OK if the error is transient or if all errors are
 * retried. Otherwise prints it and returns its exit status. */
static int handle_failure(struct keepalive *k, const struct err *e)
{
    bool is_transient = e->code == ERR_IO || e->code == ERR_UNAVAILABLE;
    if (is_transient || k->retries_all_errors)
        return schedule_retry(k, e->text);
    return cli_fail_err(e);
}

/* Handles and frees an error reply to REGISTER. Schedules a retry and returns CLI_OK, or prints the error and returns
 * CLI_REFUSED. Also disconnects and moves to the next server, unless the error is LIMIT, QUOTA, BLOCKED, or
 * UNAVAILABLE from the only server. */
static int handle_error_reply(struct keepalive *k, struct reply *r)
{
    bool is_unavailable = reply_is_unavailable(r);
    bool is_limited = reply_is_error(r, "LIMIT") || reply_is_error(r, "QUOTA");
    bool is_transient = is_unavailable || is_limited || reply_is_error(r, "BLOCKED");
    bool is_invalid = !k->was_registered && reply_is_error(r, "BADARG");
    bool has_other_nodes = client_server_count(&k->client) > 1;
    int status;
    if (!is_transient || (is_unavailable && has_other_nodes))
        client_failover(&k->client);
    if (is_transient || (k->retries_all_errors && !is_invalid))
        status = schedule_retry(k, r->text);
    else
        status = cli_fail(CLI_REFUSED, "%s", r->text);
    reply_fini(r);
    return status;
}

static void print_registered(const struct keepalive *k, int64_t lease_s, int64_t revision)
{
    struct buf out;
    buf_init(&out, 0);
    if (k->cli->is_json) {
        struct json j = json_line(&out);
        json_text(&j, "event", "registered");
        json_text(&j, "service", k->registration->service);
        json_text(&j, "id", k->id);
        json_int(&j, "lease_s", lease_s);
        json_int(&j, "revision", revision);
        json_line_end(&j);
    } else {
        buf_puts(&out, k->was_registered ? "registered again: " : "registered ");
        screen_text(&out, k->registration->service);
        buf_putc(&out, ' ');
        screen_text(&out, k->id);
        buf_printf(&out, lease_s > 0 ? ", lease %llds\n" : ", permanent\n", (long long)lease_s);
    }
    (void)screen_print_to(k->messages, &out);
    buf_fini(&out);
}

uint64_t keepalive_interval_ms(uint64_t lease_s, uint64_t renew_timeout_s)
{
    if (lease_s == 0)
        return PERMANENT_RENEW_MS;
    uint64_t interval_ms = lease_s * 1000 / 3;
    if (renew_timeout_s == 0)
        return interval_ms;
    return clock_earlier(interval_ms, renew_timeout_s * 1000 / 4);
}

/* Applies the reply to REGISTER: the instance ID, the lease in seconds and the revision. Schedules the renewal, and
 * prints a message unless the instance was registered already. From now on, all errors are retried. */
static void on_registered(struct keepalive *k, struct reply *r)
{
    bool is_new = !k->is_registered;
    snprintf(k->id, sizeof(k->id), "%s", r->items[0].text);
    k->has_lease = r->items[1].number > 0;
    uint64_t timeout_s = 0;
    if (k->registration->renew_timeout != NULL)
        timeout_s = strtoull(k->registration->renew_timeout, NULL, 10); /* The server has validated it. */
    k->renew_ms = keepalive_interval_ms((uint64_t)r->items[1].number, timeout_s);
    k->is_registered = true;
    k->backoff.ms = 0;
    k->next_ms = clock_mono_ms() + k->renew_ms;
    if (client_server_count(&k->client) > 1 && k->options.timeout_ms > k->renew_ms)
        k->options.timeout_ms = (uint32_t)k->renew_ms;
    if (is_new) {
        print_registered(k, r->items[1].number, r->items[2].number);
        set_unit_status("Registered as", k->id);
    }
    if (!k->was_registered)
        registration_warn_if_hidden(k->registration);
    k->was_registered = true;
    k->retries_all_errors = true;
}

/* Deregisters k->id after the instance has received another ID, which is derived from its new address. If that fails,
 * the lease is left to expire. */
static void remove_predecessor(struct keepalive *k)
{
    struct reply r;
    struct err e;
    const char *const argv[] = {"DEREGISTER", k->registration->service, k->id};
    if (client_call(&k->client, argv, 3, &r, &e) == 0)
        reply_fini(&r);
}

/* Takes over any changes in client.conf, and keeps the timeout. */
static void refresh_options(struct keepalive *k)
{
    uint32_t timeout_ms = k->options.timeout_ms;
    client_settings_reload(&k->cli->settings, &k->cli->client);
    k->options = k->cli->client;
    k->options.timeout_ms = timeout_ms;
}

/* Connects if necessary, and sends REGISTER. Returns CLI_OK after a success or when a retry is scheduled, and otherwise
 * the exit status of an error that has been printed. */
static int call_register(struct keepalive *k)
{
    const char *argv[CLIENT_ARGS_MAX + 4];
    struct reply r;
    struct err e = {.code = 0};
    if (k->client.fd < 0) {
        bool is_retry = k->backoff.ms > 0;
        if (is_retry)
            refresh_options(k);
        if (client_open(&k->client, &e) != 0)
            return handle_failure(k, &e);
    }
    if (k->own_address != NULL && own_address_update(k->own_address, &k->client, k->was_registered, &e) != 0)
        return handle_failure(k, &e);
    if (client_call(&k->client, argv, registration_argv(k->registration, argv), &r, &e) != 0)
        return handle_failure(k, &e);
    if (r.type == REPLY_ERROR)
        return handle_error_reply(k, &r);
    if (r.type != REPLY_LIST || r.n < 3 || r.items[0].type != REPLY_TEXT) {
        reply_fini(&r);
        client_failover(&k->client);
        (void)err_set(&e, ERR_FORMAT, "unexpected reply format; check that the client and server versions match");
        return handle_failure(k, &e);
    }
    if (k->was_registered && strcmp(k->id, r.items[0].text) != 0)
        remove_predecessor(k);
    on_registered(k, &r);
    reply_fini(&r);
    return CLI_OK;
}

/* Returns true if the registration's address is still right, and false if it has changed or the connection failed. */
static bool is_address_current(struct keepalive *k)
{
    struct err e;
    if (k->own_address == NULL)
        return true;
    const struct own_address before = *k->own_address;
    if (own_address_update(k->own_address, &k->client, true, &e) != 0)
        return false;
    return strcmp(before.text, k->own_address->text) == 0;
}

/* Sends RENEW and schedules the next renewal. If that fails for any reason, or the address has changed, registers
 * again at once. Returns CLI_OK unless that registration fails permanently. */
static int call_renew(struct keepalive *k)
{
    struct reply r;
    struct err e = {.code = 0};
    const char *const argv[] = {"RENEW", k->registration->service, k->id};
    if (client_call(&k->client, argv, 3, &r, &e) != 0) {
        k->is_registered = false; /* reconnect immediately, because the server may just have restarted */
        return call_register(k);
    }
    bool is_renewed = r.type == REPLY_NUMBER;
    reply_fini(&r);
    if (!is_renewed || !is_address_current(k)) {
        k->is_registered = false;
        return call_register(k);
    }
    k->next_ms = clock_mono_ms() + k->renew_ms;
    return CLI_OK;
}

int keepalive_step(struct keepalive *k)
{
    if (clock_mono_ms() < k->next_ms)
        return CLI_OK;
    bool can_renew = k->is_registered && k->has_lease && k->client.fd >= 0;
    if (can_renew)
        return call_renew(k);
    return call_register(k);
}

/* Sends DRAIN or DEREGISTER. The token may have been revoked, or the connection closed, since the last renewal, so a
 * failure on the open connection is retried on a new one. On CLI_OK, the caller frees `r`; other statuses have been
 * printed. */
static int call_at_exit(struct keepalive *k, const char *const *argv, size_t argc, struct reply *r)
{
    struct err e = {.code = 0};
    if (k->client.fd >= 0) {
        int rc = client_call(&k->client, argv, argc, r, &e);
        if (rc == 0 && r->type != REPLY_ERROR)
            return CLI_OK;
        if (rc == 0)
            reply_fini(r);
        else if (clock_mono_ms() >= k->client.wait.deadline_ms)
            return cli_fail_err(&e); /* A second timeout would only delay the exit. */
    }
    if (client_open(&k->client, &e) != 0)
        return cli_fail_err(&e);
    return cli_call(&k->client, argv, argc, r);
}

void keepalive_drain(struct keepalive *k, uint64_t *safe_ms)
{
    struct reply r;
    const char *const argv[] = {"DRAIN", k->registration->service, k->id};
    *safe_ms = 0;
    if (!k->was_registered)
        return;
    if (call_at_exit(k, argv, 3, &r) != CLI_OK)
        return;
    if (r.type == REPLY_NUMBER && r.number > 0)
        *safe_ms = clock_mono_ms() + (uint64_t)r.number * 1000;
    reply_fini(&r);
}

int keepalive_end(struct keepalive *k)
{
    struct reply r;
    int status = CLI_OK;
    const char *const argv[] = {"DEREGISTER", k->registration->service, k->id, "CRASHED"};
    if (k->options.timeout_ms > DEREGISTER_TIMEOUT_MS)
        k->options.timeout_ms = DEREGISTER_TIMEOUT_MS;
    if (k->was_registered) {
        status = call_at_exit(k, argv, k->has_crashed ? 4 : 3, &r);
        if (status == CLI_OK)
            reply_fini(&r);
    }
    client_close(&k->client);
    return status;
}
