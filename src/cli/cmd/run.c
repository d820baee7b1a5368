/* rollcall run: runs an unmodified program and keeps it registered.
 *
 *     register as unready ──► start ──► wait for the port ──► register, renew ──► child exits ──► deregister
 *                                                              │ SIGTERM, SIGINT
 *                                                              ▼
 *                                                            drain ──► wait for DNS caches ──► forward the signal
 *
 * The child may exit at any time, even before its port opens. If the server is unreachable or rejects the
 * registration, the child keeps running and the registration is retried (keepalive.c). If --wait-port ends or
 * the first registration is invalid, the child is terminated and the command fails.
 *
 * The members of a clustered application resolve their own names before they listen, so the first registration precedes
 * the start. It omits the user's checks, whose failures would delay the first success or remove the instance. The
 * server decides whether it may replace another, so there is no race. */
#include <stdio.h>
#include <unistd.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/duration.h"
#include "base/hash.h"
#include "base/io/clock.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "cli/child.h"
#include "cli/cmd/table.h"
#include "cli/register/keepalive.h"
#include "client/signals.h"
#include "platform/net/dial_blocking.h"

#define DRAIN_WAIT_DEFAULT_MS 30000
#define WAIT_MAX_MS           (24 * 3600 * 1000)
#define PORT_HINT_MS          2000 /* print a progress message after this time, to reveal a mistyped port early */
#define PORT_WARNING_MS       30000
#define PROBE_INTERVAL_MS     50
#define PROBE_TIMEOUT_MS      500
#define KILL_AFTER_MS         10000 /* delay between SIGTERM and SIGKILL when terminating the child */
#define SAME_SIGNAL_MS        500   /* ignore a repeat within this time; timeout(1) signals process and group */
#define RUN_TIMEOUT_MS        2000  /* default for --timeout; short because requests delay signal handling */

enum { KEY_SERVICE = REGISTRATION_KEYS, KEY_ADDRESS, KEY_PORT, KEY_WAIT_PORT, KEY_DRAIN_WAIT };

const struct arg_row run_options[] = {
    {KEY_SERVICE, 0, "service", "SERVICE", "service name to register the program under"},
    {KEY_PORT, 'p', "port", "PORT", "port that the program listens on, such as 8080 or 8125/udp"},
    {KEY_ADDRESS, 'a', "address", "ADDRESS",
     "address to register (default: the one that reaches a remote server, or this host's default address)"},
    {KEY_WAIT_PORT, 0, "wait-port", "DURATION",
     "stop the program unless its port opens in this time; 0 does not wait (default: no limit)"},
    {KEY_DRAIN_WAIT, 0, "drain-wait", "DURATION",
     "maximum time between draining the instance and stopping the program (default: 30s)"},
    REGISTRATION_ROWS,
};

struct run {
    struct cli *cli;
    struct registration registration;
    struct own_address own_address;
    char local_address[ADDRESS_TEXT_MAX]; /* see find_local_address, or "" */
    const char *program;
    uint64_t wait_port_ms, drain_wait_ms;
    struct child child;
    struct keepalive keepalive;
    uint64_t stop_requested_ms; /* monotonic time at which the stop signal arrived */
    uint64_t stop_at_ms;        /* when to forward the stop signal, or UINT64_MAX if not draining */
    int stop_signal;            /* the SIGTERM or SIGINT received, or 0 */
};

/* ── command line ── */

static int duration_option(const struct cli *cli, const struct arg_row *row, const char *value, uint64_t *ms)
{
    int rc = duration_parse(value, ms);
    if (rc == 0 && *ms <= WAIT_MAX_MS)
        return CLI_OK;
    return cli_usage(cli, "invalid --%s \"%s\": expected a duration such as 500ms, 30s or 5m, at most 24h", row->name,
                     value);
}

static int parse_option(struct run *r, const struct arg_row *row, char *value)
{
    switch (row->key) {
    case KEY_SERVICE:
        registration_set_service(&r->registration, value);
        return CLI_OK;
    case KEY_ADDRESS:
        r->registration.address = value;
        return CLI_OK;
    case KEY_PORT:
        r->registration.port = value;
        return CLI_OK;
    case KEY_WAIT_PORT:
        return duration_option(r->cli, row, value, &r->wait_port_ms);
    case KEY_DRAIN_WAIT:
        return duration_option(r->cli, row, value, &r->drain_wait_ms);
    default:
        return registration_option(r->cli, &r->registration, row, value);
    }
}

/* Parses the options into `r`, and leaves the command after `--` in a->operands. Prints an error and returns CLI_USAGE
 * if anything is invalid or missing. */
static int read_options(struct run *r, struct args *a)
{
    const struct arg_row *row;
    a->stops_at_operand = true;
    while ((row = cli_next_option(r->cli, a)) != NULL)
        if (parse_option(r, row, a->value) != CLI_OK)
            return CLI_USAGE;
    if (a->failed)
        return CLI_USAGE;

    struct registration *registration = &r->registration;
    bool has_endpoint = registration->port != NULL || registration->address != NULL;
    if (registration->service == NULL || !has_endpoint)
        return cli_usage(r->cli, "--service and --port are required");
    if (registration_set_endpoint(r->cli, registration, registration->address, registration->port) != CLI_OK)
        return CLI_USAGE;
    if (registration_has_address_as_service(registration))
        return cli_usage(r->cli, "--service takes a name; for the address, write --address %s", registration->service);
    if (registration->is_udp)
        r->wait_port_ms = 0;

    if (a->dashes < 0 && a->at < a->argc)
        return cli_usage(r->cli, "missing -- before the command \"%s\"", a->argv[a->at]);
    if (a->n_operands == 0)
        return cli_usage(r->cli, "missing command after --");
    return CLI_OK;
}

/* ── probing the child's port ── */

/* For a "v4,v6" pair, uses the first address. */
static bool is_port_open_at(const struct run *r, const char *address)
{
    char host[HOST_NAME_LEN_MAX + 1];
    CSTR_COPY_UNTIL(host, address, ",");
    return dial_is_open(host, r->registration.port, PROBE_TIMEOUT_MS);
}

/* With a local server, the program may listen only on loopback, or only on the address of its own name. */
static bool is_port_open(const struct run *r)
{
    if (r->local_address[0] != '\0' && is_port_open_at(r, r->local_address))
        return true;
    if (r->own_address.outer[0] != '\0' && is_port_open_at(r, r->own_address.outer))
        return true;
    return is_port_open_at(r, r->registration.address);
}

/* ── signals ── */

/* Drains the instance and stops renewing it. Schedules the signal for the child for when cached DNS responses have
 * expired, but no later than --drain-wait. */
static void begin_stop(struct run *r, int signo)
{
    uint64_t now_ms = clock_mono_ms();
    r->stop_signal = signo;
    r->stop_requested_ms = now_ms;
    keepalive_drain(&r->keepalive);
    r->stop_at_ms = MIN(r->keepalive.safe_ms, now_ms + r->drain_wait_ms);
    if (r->stop_at_ms < now_ms || r->registration.is_unready)
        r->stop_at_ms = now_ms;
}

/* Handles SIGTERM or SIGINT. The first one starts the drain. Another one during the drain ends it early, and one after
 * the drain goes to the child. A repeat within SAME_SIGNAL_MS of the first is ignored. */
static void handle_stop_signal(struct run *r, int signo)
{
    if (r->stop_signal == 0) {
        begin_stop(r, signo);
        return;
    }
    bool is_duplicate = clock_mono_ms() < r->stop_requested_ms + SAME_SIGNAL_MS;
    bool is_draining = r->stop_at_ms != UINT64_MAX;
    if (is_duplicate)
        return;
    if (is_draining)
        r->stop_at_ms = clock_mono_ms();
    else
        child_signal(&r->child, signo);
}

/* Handles a result of signals_wait, which is 0 after a timeout. SIGCHLD reaps the child, SIGTERM and SIGINT start or
 * hasten the shutdown, and other signals are forwarded to the child. */
static void handle_signal(struct run *r, int signo)
{
    if (signo == SIGCHLD)
        child_poll(&r->child);
    else if (signo == SIGTERM || signo == SIGINT)
        handle_stop_signal(r, signo);
    else if (signo != 0)
        child_signal(&r->child, signo);
}

/* ── phases ── */

/* Terminates the child with SIGTERM, then with SIGKILL after KILL_AFTER_MS, and waits until it has exited. Returns
 * `status` unchanged. */
static int terminate_child(struct run *r, int status)
{
    child_signal(&r->child, SIGTERM);
    uint64_t kill_at_ms = clock_mono_ms() + KILL_AFTER_MS;
    while (!r->child.has_exited) {
        int signo = signals_wait(kill_at_ms);
        if (signo == 0) {
            child_signal(&r->child, SIGKILL);
            kill_at_ms = UINT64_MAX;
        }
        child_poll(&r->child);
    }
    return status;
}

/* Raises the alert `crashed` for a program that has never been ready, through its unready instance. Without one, it
 * uses an ID of its own, because a running predecessor may have the program's. `status` is 0 if its port did not open.
 * Errors are ignored. */
static void report_failed_start(const struct run *r, int status)
{
    const struct registration *g = &r->registration;
    const struct lease *lease = &r->keepalive.lease;
    char id[INSTANCE_ID_MAX + 1], source[SOURCE_MAX + 1];

    if (lease->is_registered)
        strcpy(id, lease->id);
    else
        snprintf(id, sizeof(id), "failed-start-%08x", (unsigned)hash_text(g->port, hash_text(g->address, 0)));
    if (status == 0)
        snprintf(source, sizeof(source), "%.100s (its port did not open)", r->program);
    else
        snprintf(source, sizeof(source), "%.100s (exit status %d)", r->program, status);

    const char *const registration[] = {"REGISTER", g->service, g->address,    g->port, "ID", id,       "SOURCE",
                                        source,     "CHECK",    CHECK_UNREADY, "TTL",   "1m", "HOLDER", lease->holder};
    const char *const crash[] = {"DEREGISTER", g->service, id, "CRASHED", "HOLDER", lease->holder};

    struct client_options options = r->cli->client;
    options.timeout_ms = MIN(options.timeout_ms, LEASE_EXIT_TIMEOUT_MS);
    struct client c;
    struct reply reply;
    struct err e;
    client_init(&c, &options);
    if (client_open(&c, &e) == 0 && client_call(&c, registration, ARRAY_LEN(registration), &reply, &e) == 0) {
        reply_fini(&reply);
        if (client_call(&c, crash, ARRAY_LEN(crash), &reply, &e) == 0)
            reply_fini(&reply);
    }
    client_close(&c);
}

/* Prints where the program listens, and returns true, if that is another address. */
static bool report_other_listener(const struct registration *g)
{
    struct port_check p;
    struct port_scan scan = {.is_read = false};
    if (port_check_init(&p, g->address, (uint16_t)number_or(g->port, UINT16_MAX, 0), false, NULL))
        (void)port_check_probe(&p, &scan, clock_mono_ms());
    port_scan_fini(&scan);
    if (p.listener == LISTENER_ELSEWHERE)
        cli_fail(CLI_OK, "warning: the program is not served: %s", p.note);
    return p.listener == LISTENER_ELSEWHERE;
}

/* Reports what has become due between two durations of the wait for the port. */
static void report_wait(const struct run *r, uint64_t from_ms, uint64_t to_ms)
{
    const struct registration *g = &r->registration;
    if (from_ms < PORT_HINT_MS && to_ms >= PORT_HINT_MS && !report_other_listener(g))
        cli_fail(CLI_OK, "waiting for %s port %s to open", g->address, g->port);
    if (from_ms < PORT_WARNING_MS && to_ms >= PORT_WARNING_MS && !report_other_listener(g))
        cli_fail(CLI_OK, "warning: the program is not served until its TCP port opens; for UDP, use --port %s/udp",
                 g->port);
    bool server_raises_alert = r->keepalive.lease.is_registered;
    if (from_ms < START_ALLOWANCE_MS && to_ms >= START_ALLOWANCE_MS && !server_raises_alert)
        report_failed_start(r, 0);
}

/* Keeps the instance registered as unready until the port opens, the child exits or a stop signal arrives, and returns
 * CLI_OK in all three cases. Prints an error and returns CLI_REFUSED after --wait-port; a value of 0 skips the wait. */
static int wait_for_port(struct run *r)
{
    uint64_t began_ms = clock_mono_ms();
    uint64_t reported_ms = 0;
    while (r->wait_port_ms > 0 && !is_port_open(r)) {
        uint64_t waited_ms = clock_mono_ms() - began_ms;
        if (waited_ms >= r->wait_port_ms)
            return cli_fail(CLI_REFUSED, "timed out waiting for %s port %s to accept connections; stopping the program",
                            r->registration.address, r->registration.port);
        report_wait(r, reported_ms, waited_ms);
        reported_ms = waited_ms;
        (void)keepalive_step(&r->keepalive); /* No error is permanent yet. */
        handle_signal(r, signals_wait(clock_mono_ms() + PROBE_INTERVAL_MS));
        if (r->child.has_exited || r->stop_signal != 0)
            return CLI_OK;
    }

    if (r->wait_port_ms > 0)
        r->own_address.port = r->registration.port;
    r->registration.is_unready = false;
    keepalive_restart(&r->keepalive);
    return CLI_OK;
}

/* Keeps the instance registered and handles signals until the child exits. After a drain, forwards the stop signal when
 * it is due. Returns CLI_OK, or the status of a permanent registration error while the child still runs. */
static int supervise(struct run *r)
{
    while (!r->child.has_exited) {
        int status = keepalive_step(&r->keepalive);
        if (status != CLI_OK)
            return status;
        handle_signal(r, signals_wait(clock_earlier(lease_client_next_ms(&r->keepalive.client), r->stop_at_ms)));
        if (clock_mono_ms() >= r->stop_at_ms) {
            child_signal(&r->child, r->stop_signal);
            r->stop_at_ms = UINT64_MAX;
        }
    }
    return CLI_OK;
}

/* Sets the address at which the port is awaited to the local address of a connection to the server, which needs no
 * credentials. The keepalive then finds the address to register. Returns false if no server is reachable. */
static bool find_local_address(struct run *r)
{
    struct client c;
    struct err e;
    const struct client_options *o = &r->cli->client;
    const struct client_options bare = {.server = o->server,
                                        .timeout_ms = o->timeout_ms,
                                        .interrupt_fd = o->interrupt_fd,
                                        .checks_listener = o->checks_listener};
    client_init(&c, &bare);
    bool is_reachable = client_open_transport(&c, &e) == 0;
    if (!is_reachable)
        client_close(&c); /* fall back to the loopback address until the server is reachable */
    client_local_address(&c, r->local_address);
    client_close(&c);
    r->registration.address = strcpy(r->own_address.text, r->local_address);
    r->registration.default_id = r->own_address.id;
    r->own_address.followed_port = (uint16_t)number_or(r->registration.port, UINT16_MAX, 0);
    r->own_address.is_udp = r->registration.is_udp;
    r->keepalive.own_address = &r->own_address;
    return is_reachable;
}

/* Returns true if the child has failed, and nobody has asked it or this process to stop. */
static bool has_crashed(const struct run *r)
{
    bool was_asked_to_stop = r->stop_signal != 0 || r->child.status == 128 + SIGTERM || r->child.status == 128 + SIGINT;
    return r->child.has_exited && r->child.status != 0 && !was_asked_to_stop;
}

int cli_cmd_run(struct cli *cli, struct args *a)
{
    struct run r = {
        .cli = cli,
        .wait_port_ms = UINT64_MAX,
        .drain_wait_ms = DRAIN_WAIT_DEFAULT_MS,
        .stop_at_ms = UINT64_MAX,
    };
    if (cli->client.timeout_ms == CLI_TIMEOUT_MS)
        cli->client.timeout_ms = RUN_TIMEOUT_MS;
    int status = read_options(&r, a);
    if (status != CLI_OK)
        return status;

    a->operands[a->n_operands] = NULL; /* argv has room, because the operands overwrote the options */
    cli->client.interrupt_fd = signals_block();
    r.program = a->operands[0];

    r.registration.is_unready = true;
    registration_add_renew_timeout(&r.registration);
    keepalive_init(&r.keepalive, cli, &r.registration, stderr); /* stdout belongs to the child */
    r.keepalive.retries_all_errors = true;
    if (registration_value(&r.registration, ATTRIBUTE_STATED_ID) == NULL)
        r.keepalive.stated_id = registration_value(&r.registration, ATTRIBUTE_ID);
    if (r.registration.address != NULL || find_local_address(&r))
        (void)keepalive_step(&r.keepalive); /* The program may resolve its own name first. */

    status = child_start(&r.child, a->operands);
    if (status != CLI_OK)
        r.child = (struct child){.has_exited = true, .status = status};
    else
        status = wait_for_port(&r);
    bool has_failed_to_start = status != CLI_OK;
    if (status == CLI_OK)
        status = supervise(&r);

    bool is_crash = has_crashed(&r);
    if (has_failed_to_start || (is_crash && !r.keepalive.was_registered))
        report_failed_start(&r, r.child.status);
    if (status != CLI_OK)
        status = terminate_child(&r, status);
    (void)keepalive_end(&r.keepalive, is_crash);

    /* A requested stop is a success. Supervisors would report the status 128 + SIGTERM as a failure. */
    bool is_stopped = r.stop_signal == SIGTERM && r.child.status == 128 + SIGTERM;
    if (status != CLI_OK || is_stopped)
        return status;
    return r.child.status;
}
