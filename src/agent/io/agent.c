/* The main program of rollcall-agent, which registers this host's services and checks their health. It connects the
 * sources, the inventory, the checker and the uplink, and runs the event loop. See "The agent" in
 * docs/design/host-setup.md.
 *
 * The agent is a program of its own, so that the other commands of `rollcall` do not load libcurl. */
#include "config.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "agent/container/io/containers.h"
#include "agent/io/checker.h"
#include "agent/io/directory.h"
#include "agent/io/identity.h"
#include "agent/io/leases.h"
#include "agent/io/preview.h"
#include "agent/io/uplink.h"
#include "base/io/clock.h"
#include "base/log.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "model/registry/check.h"
#include "platform/sys/random.h"
#include "platform/sys/sd_notify.h"

#define UNIT_STATE_DIRECTORY "/var/lib/rollcall-agent" /* A dry run shows what the running agent would do. */

struct agent {
    struct cli cli;
    struct agent_options options;
    char full_host_name[HOST_NAME_LEN_MAX + 1];
    char host_name[HOST_NAME_LEN_MAX + 1]; /* up to the first dot */
    uint64_t identity;
    struct identity_lock default_lock; /* held without --address, so that a second agent fails even without a server */
    struct identity_lock address_lock; /* held once the address is known */
    struct err failure;                /* why the event loop has ended, unless its code is 0 */
    struct ev_loop *loop;
    struct inventory *inventory;
    struct checker checker;
    struct directory *directory;
    struct container_source *containers;
    struct uplink *uplink;
    struct resolver_check resolver_check;
    struct lookup_result lookup;     /* its latest result */
    enum lookup_state network_state; /* containers_lookup_state, as the uplink knows it */
    ev_prepare before_wait;
    ev_timer listeners; /* runs while instances follow their listeners */
    ev_signal on_term, on_int, on_hup;
    bool has_facts, has_new_facts;
    bool must_leave; /* Deregister before exiting. */
};

/* ── identity ── */

static void find_host_name(struct agent *a)
{
    if (gethostname(a->full_host_name, sizeof(a->full_host_name) - 1) != 0 || a->full_host_name[0] == '\0')
        strcpy(a->full_host_name, "localhost");
    CSTR_COPY_UNTIL(a->host_name, a->full_host_name, ".");
}

/* Returns 0, or ERR_BLOCKED if another agent has the same IDs. `address` is NULL while it is unknown. */
static int lock_identity(struct agent *a, const char *address, struct err *e)
{
    if (a->options.is_dry_run)
        return 0;
    if (address == NULL)
        return identity_lock(&a->default_lock, a->loop, a->identity, "", e);
    return identity_lock(&a->address_lock, a->loop, a->identity, address, e);
}

/* ── callbacks ── */

static void log_rejection(const struct source_instance *instance, const char *reason)
{
    log_event(LOG_LEVEL_ERROR, "instance_rejected", "service", instance->service, "id", instance->spec->id, "source",
              instance->origin, "reason", reason, "impact", "it is not registered with the host's new address", NULL);
}

static void log_status(const char *service, const struct instance_spec *registered, size_t check,
                       const struct check_state *state)
{
    char label[CHECK_LABEL_MAX], text[CHECK_OUTPUT_MAX];
    const struct check_spec *spec = &registered->more->checks[check];
    bool is_normal = state->status == CHECK_PASSING || spec->has_tag;
    log_event(is_normal ? LOG_LEVEL_INFO : LOG_LEVEL_WARN, "check", "service", service, "id", registered->id, "check",
              check_label(spec, label) + strlen(CHECK_DELEGATED), "status", check_status_name(state->status), "output",
              check_output_public(state->output, state->public_len, text), NULL);
}

static bool needs_loopback(void *scan, const char *outer, const struct instance_spec *d, bool is_on_loopback)
{
    return port_scan_moves_spec(scan, outer, d, is_on_loopback);
}

static void follow_listeners(struct agent *a)
{
    struct port_scan scan = {.is_read = false};
    if (ev_is_active(&a->listeners))
        inventory_follow_listeners(a->inventory, needs_loopback, &scan);
    port_scan_fini(&scan);
}

static void on_listeners(struct ev_loop *loop, ev_timer *timer, int revents)
{
    follow_listeners(CONTAINER_OF(timer, struct agent, listeners));
}

static void on_facts(void *arg, const struct agent_facts *facts)
{
    struct agent *a = arg;
    if (lock_identity(a, facts->own.text, &a->failure) != 0) {
        ev_break(a->loop, EVBREAK_ALL);
        return;
    }
    strcpy(a->checker.token_file, facts->token_file);
    a->checker.domains = facts->domains;
    directory_set_facts(a->directory, facts);
    inventory_set_address(a->inventory, facts->own.text, facts->own.outer);
    a->listeners.repeat = facts->own.outer[0] != '\0' ? CHECK_ADAPTIVE_INTERVAL_MS / 1000.0 : 0;
    ev_timer_again(a->loop, &a->listeners);
    if (a->containers != NULL)
        containers_set_host_address(a->containers, facts->own.text, facts->own.is_configured);
    a->has_facts = a->has_new_facts = true;
}

/* A fault of the host's own lookups takes precedence over one that concerns only some containers. */
static void report_lookup(struct agent *a)
{
    struct lookup_result result = a->lookup;
    if (result.state == LOOKUP_FRESH)
        result.state = a->network_state;
    uplink_set_lookup(a->uplink, result);
}

static void on_lookup(void *arg, struct lookup_result result)
{
    struct agent *a = arg;
    a->lookup = result;
    report_lookup(a);
}

static void follow_networks(struct agent *a)
{
    if (a->containers == NULL || containers_lookup_state(a->containers) == a->network_state)
        return;
    a->network_state = containers_lookup_state(a->containers);
    report_lookup(a);
}

/* Ends each iteration, so that all of its changes reach the uplink as one manifest. */
static void before_wait(struct ev_loop *loop, ev_prepare *watcher, int revents)
{
    struct agent *a = watcher->data;
    checker_run(&a->checker);
    follow_networks(a);
    uplink_set_invalid_file(a->uplink, directory_has_invalid_file(a->directory));
    bool has_news = a->has_new_facts || inventory_has_changed(a->inventory);
    has_news |= a->containers != NULL && containers_have_news(a->containers);
    if (!a->has_facts || !has_news)
        return;
    a->has_new_facts = false;
    follow_listeners(a);
    struct manifest *m = inventory_manifest(a->inventory);
    if (a->containers != NULL)
        containers_add_skipped(a->containers, m);
    uplink_submit(a->uplink, m, directory_is_shared(a->directory));
}

static void on_signal(struct ev_loop *loop, ev_signal *watcher, int revents)
{
    struct agent *a = watcher->data;
    if (watcher->signum == SIGHUP) {
        log_event(LOG_LEVEL_INFO, "reload", NULL);
        directory_reload(a->directory);
        uplink_reload(a->uplink);
        return;
    }
    a->must_leave |= watcher->signum == SIGINT;
    ev_break(loop, EVBREAK_ALL);
}

/* ── startup ── */

static int start_sources(struct agent *a, struct err *e)
{
    /* A dry run must not change the saved copies of a running agent. */
    const struct directory_options files = {.path = a->options.services,
                                            .state_path = a->options.is_dry_run ? NULL : getenv("STATE_DIRECTORY"),
                                            .host_name = a->host_name,
                                            .script_refusal = a->checker.script_refusal,
                                            .script_user = a->checker.script_user,
                                            .is_dry_run = a->options.is_dry_run};
    if (a->options.has_named_services && access(a->options.services, F_OK) != 0 && errno == ENOENT)
        log_event(LOG_LEVEL_WARN, "services_dir_missing", "path", a->options.services, "impact",
                  "there are no service files until the directory is created", NULL);
    a->directory = directory_start(a->loop, a->inventory, &files);

    if (a->options.has_no_engine)
        return 0;
    const char *state_path = getenv("STATE_DIRECTORY");
    if (state_path == NULL && a->options.is_dry_run)
        state_path = UNIT_STATE_DIRECTORY;
    const struct containers_options engines = {.engines = (const char *const *)a->options.engines,
                                               .n_engines = a->options.n_engines,
                                               .state_path = state_path,
                                               .compose = a->options.compose,
                                               .image_labels = a->options.image_labels,
                                               .routable_only = a->options.routable_only,
                                               .has_address = a->options.address != NULL,
                                               .is_dry_run = a->options.is_dry_run};
    return containers_start(a->loop, a->inventory, &engines, &a->containers, e);
}

static int start(struct agent *a, struct err *e)
{
    find_host_name(a);
    a->identity = identity_find(a->host_name, a->options.services);
    const struct inventory_options o = {.host_name = a->full_host_name,
                                        .identity = a->identity,
                                        .seed = random_u64(),
                                        .on_status = log_status,
                                        .on_rejected = log_rejection};
    ev_set_allocator(xrealloc_or_free);
    a->loop = xcheck(ev_loop_new(EVFLAG_AUTO | EVFLAG_NOENV));
    ev_init(&a->listeners, on_listeners);
    a->inventory = inventory_new(&o, clock_mono_ms());
    int rc = checker_init(&a->checker, a->loop, a->inventory, &a->options, e);
    if (rc == 0)
        rc = lock_identity(a, a->options.address, e);
    if (rc != 0)
        return rc;
    return start_sources(a, e);
}

static void stop(struct agent *a)
{
    containers_free(a->containers);
    directory_free(a->directory);
    checker_fini(&a->checker);
    inventory_free(a->inventory);
    identity_unlock(&a->address_lock, a->loop);
    identity_unlock(&a->default_lock, a->loop);
    if (a->loop != NULL)
        ev_loop_destroy(a->loop);
}

static void watch_signal(struct agent *a, ev_signal *watcher, int number)
{
    ev_signal_init(watcher, on_signal, number);
    watcher->data = a;
    ev_signal_start(a->loop, watcher);
}

/* Every check may keep a connection open. */
static void raise_file_limit(void)
{
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) != 0)
        return;
    files.rlim_cur = files.rlim_max;
    (void)setrlimit(RLIMIT_NOFILE, &files);
}

static int serve(struct agent *a)
{
    const char *host_name = node_name_is_valid(a->full_host_name) ? a->full_host_name : "localhost";
    const struct uplink_options o = {.loop = a->loop,
                                     .settings = &a->cli.settings,
                                     .client_options = &a->cli.client,
                                     .host_name = host_name,
                                     .address = a->options.address,
                                     .state_path = getenv("STATE_DIRECTORY"),
                                     .on_facts = on_facts,
                                     .arg = a};
    struct err e;

    raise_file_limit();
    log_unblock_stderr();
    watch_signal(a, &a->on_term, SIGTERM);
    watch_signal(a, &a->on_int, SIGINT);
    watch_signal(a, &a->on_hup, SIGHUP);

    log_event(LOG_LEVEL_INFO, "ready", "version", PACKAGE_VERSION, "services", a->options.services, "server",
              a->cli.client.server, NULL);
    if (uplink_start(&o, &a->uplink, &e) != 0)
        return cli_fail(CLI_REFUSED, "%s", e.text);

    ev_prepare_init(&a->before_wait, before_wait);
    a->before_wait.data = a;
    ev_prepare_start(a->loop, &a->before_wait);
    a->resolver_check = (struct resolver_check){.on_result = on_lookup, .arg = a};
    resolver_check_start(&a->resolver_check, a->loop);

    sd_notify_send("READY=1"); /* A server that is down must not delay the host's boot. */
    ev_run(a->loop, 0);

    resolver_check_stop(&a->resolver_check);
    sd_notify_send("STOPPING=1");
    if (a->failure.code != 0) {
        uplink_stop(a->uplink, false);
        return cli_fail(CLI_REFUSED, "%s", a->failure.text);
    }

    log_event(LOG_LEVEL_INFO, "stopping", "instances", a->must_leave ? "to be deregistered" : "kept for a restart",
              NULL);
    uplink_stop(a->uplink, a->must_leave);
    return CLI_OK;
}

/* ── --dry-run ── */

/* Asks the server for the facts. Without a server, the files can still be validated. */
static void fetch_facts(struct agent *a, struct client *c)
{
    struct agent_facts facts = {.server_files_hash = 0};
    struct err e;
    int rc = client_open(c, &e);
    if (rc == 0)
        rc = facts_update(&facts, a->options.address, c, &e);
    if (rc != 0) {
        bool is_misconfigured = rc == ERR_NOAUTH || rc == ERR_BADARG;
        client_close(c);
        strcpy(facts.own.text, a->options.address != NULL ? a->options.address : SOURCE_HOST_ADDRESS);
        log_event(is_misconfigured ? LOG_LEVEL_ERROR : LOG_LEVEL_WARN, "server_failed", "reason", e.text, "address",
                  facts.own.text, NULL);
    }
    on_facts(a, &facts);
}

/* Logs each service of a sorted manifest that the token may not write. The server checks the right before it looks for
 * the lease, so renewing an ID that does not exist reveals the right and changes nothing. */
static void verify_rights(const struct manifest *m, struct client *c)
{
    char id[INSTANCE_ID_MAX + 1], remedy[ERR_TEXT_MAX];
    snprintf(id, sizeof(id), "dry-run-%016" PRIx64, random_u64());
    for (size_t i = 0; i < m->n && c->fd >= 0; i++) {
        const char *service = m->items[i].service;
        struct reply r;
        struct err e;
        if (i > 0 && strcmp(service, m->items[i - 1].service) == 0)
            continue;
        if (client_call(c, (const char *const[]){"RENEW", service, id}, 3, &r, &e) != 0) {
            log_event(LOG_LEVEL_WARN, "server_failed", "reason", e.text, "impact", "the token's rights are unknown",
                      NULL);
            return;
        }
        if (reply_is_error(&r, "NOPERM") || reply_is_error(&r, "NOAUTH"))
            log_event(LOG_LEVEL_ERROR, "service_rejected", "service", service, "reason", r.text,
                      leases_find_remedy(r.text, service, remedy) ? "remedy" : NULL, remedy, NULL);
        reply_fini(&r);
    }
}

static int dry_run(struct agent *a)
{
    struct buf out = {0};
    struct client c;
    client_init(&c, &a->cli.client);
    fetch_facts(a, &c);
    /* A directory that cannot be listed would never be complete. */
    while (!inventory_is_complete(a->inventory) && !directory_has_failed(a->directory))
        ev_run(a->loop, EVRUN_ONCE);
    follow_listeners(a);
    struct manifest *m = inventory_manifest(a->inventory);
    preview_write(m, a->cli.is_json, &out);
    for (size_t i = 0; i < m->n; i++)
        leases_warn_of_name(m->items[i].service, attribute_text(m->items[i].spec, ATTRIBUTE_SOURCE));
    verify_rights(m, &c);
    client_close(&c);
    manifest_free(m);
    int status = cli_print(&out);
    return log_counts().errors > 0 ? CLI_REFUSED : status;
}

static int run(struct agent *a, int argc, char **argv)
{
    struct err e;
    int status = agent_options_parse(&a->cli, argc - 1, argv + 1, &a->options);
    if (status != CLI_OK)
        return status;
    signal(SIGPIPE, SIG_IGN);
    log_open_stderr();
    if (start(a, &e) != 0)
        return cli_fail(e.code == ERR_BADARG ? CLI_USAGE : CLI_REFUSED, "%s", e.text);
    return a->options.is_dry_run ? dry_run(a) : serve(a);
}

int main(int argc, char **argv)
{
    struct agent a = {.network_state = LOOKUP_FRESH};
    cli_init(&a.cli);
    int status = run(&a, argc, argv);
    stop(&a);
    cli_fini(&a.cli);
    log_flush();
    return status;
}
